/** POP consumption, which gRPC consumers also use. A group has one partition queue for each queue of a topic. */

import { fnv1a } from '../../src/base/text.ts';
import { KIB, WAIT_MS_MAX } from '../../src/model/limits.ts';
import { contentBytes } from '../../src/model/message.ts';
import { type Delivery, isRedelivery, type PartitionQueueRef, type Settlement } from '../../src/model/queues/queue.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { invalid, RocketmqError, succeeded } from '../../src/protocols/rocketmq/errors.ts';
import { deadLetterTopic, type Receipt } from '../../src/protocols/rocketmq/names.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import type { Task } from '../messaging/task.ts';
import { type Caller, queueOf, queuesOf } from './caller.ts';
import { groupConfig, requireConsumable, topicConfig } from './configs.ts';
import { allSettled, attempt, run } from './outcomes.ts';
import { advance, type Position, popQueueAt, popQueuesAt, startPositions } from './positions.ts';
import { remember } from './session.ts';

const MESSAGES_MAX = 1_024;
/** For a request that asks for 0 messages. */
export const MESSAGES_DEFAULT = 32;
const ATTEMPT_ID_CHARS_MAX = 256;
const ATTEMPTS_KEPT = 128;
const BYTES_MAX = 256 * KIB;
/** Each attempt is a round trip to a coordinator, so further queues are only polled together. */
const SINGLE_ATTEMPTS_MAX = 16;
/** Heap estimate for polling one queue. */
const POLL_BYTES = 2 * KIB;
/** How long the other queues are still polled after one has failed. */
const POLL_AFTER_ERROR_MS = 1_000;

export interface Pop {
  readonly group: string;
  readonly topic: Topic;
  /** Also pops the group's retry topic, which has the messages that its earlier push consumers sent back. */
  readonly retries?: Topic | undefined;
  /** -1 for any queue. */
  readonly queueId: number;
  readonly messagesMax: number;
  readonly invisibleMs: number;
  readonly waitMs: number;
  /** In the syntax of the queue setting. */
  readonly filter: string;
  /** Where a group starts that has neither popped nor committed an offset. See {@link startPositions} for `last`. */
  readonly from: 'begin' | 'last';
  /** Leases each queue's messages to one request at a time. */
  readonly ordered?: boolean;
  /** An ordered consumer repeats it if it has lost the response, and gets the same messages again. */
  readonly attemptId?: string | undefined;
  /** For gRPC, where several members of a group may share a connection, and a client can cancel a request. */
  readonly clientId?: string;
  readonly isCancelled?: () => boolean;
}

interface Consumed {
  /** Rotates the queues. */
  pops: number;
  /** Where the queues start that the group has not popped yet. The others start at their beginning. */
  readonly starts: Map<number, number>;
  /** The values of `queueId` for which the POP queues have caught up with the committed offsets. */
  readonly caughtUp: Set<number>;
  /** The next pop must ask all queues, so that each gets its start and holds the group's unconsumed messages. */
  lacksQueues: boolean;
}

export const receiptOf = ({ partition, offset, leaseId }: Delivery): Receipt => ({ partition, offset, leaseId });

const isFromQueueOf = (one: Delivery | undefined, other: Delivery): boolean =>
  one?.topic === other.topic && one.partition === other.partition;

/** Returns the lease id, which `renewId` changes. */
export function* settle(
  caller: Caller,
  group: string,
  topic: Topic,
  { partition, offset, leaseId }: Receipt,
  how: Pick<Settlement, 'action' | 'delayMs' | 'renewId'>,
): Task<number> {
  caller.require('read', 'group', group);
  caller.require('read', 'topic', topic.name);
  const queue = { name: group, ...queueOf(topic, partition) };
  const { outcomes } = yield* caller.session.call({
    call: 'settle',
    queue,
    settlements: [{ first: offset, last: offset, leaseId, ...how }],
  });
  return succeeded(outcomes[0]).leaseId;
}

/** Returns messages that the client will not get, without counting the delivery. */
function releaseAll({ session }: Caller, group: string, messages: readonly Delivery[]): void {
  for (const { topic, partition, offset, leaseId } of messages)
    run(
      session.call({
        call: 'settle',
        queue: { name: group, topic, partition },
        settlements: [{ first: offset, last: offset, leaseId, action: 'release' }],
      }),
    );
}

export class Popper {
  /** By group and topic. */
  readonly #consumed = new Map<string, Consumed>();
  /** The queue that served each recent attempt. */
  readonly #attempts = new Map<string, number>();
  /** The pops in progress, except those whose consumers have left. */
  readonly #wanted = new Set<Pop>();

  /**
   * Makes the waiting pops of a consumer that has left release whatever they get. They are not answered at once, because
   * the Java client unregisters before it stops popping, and would send new ones.
   */
  abandon(matches: (pop: Pop) => boolean): void {
    for (const pop of this.#wanted) if (matches(pop)) this.#wanted.delete(pop);
  }

  /** Call when the connection pulls for a group, which leaves the group's POP queues behind. */
  pulled(group: string, topic: Topic): void {
    if (this.#consumed.size > 0) this.#consumed.get(`${group} ${topic.id}`)?.caughtUp.clear();
  }

  *pop(caller: Caller, pop: Pop): Task<Delivery[]> {
    this.#wanted.add(pop);
    const outcome = yield* attempt(this.#take(caller, pop));
    this.#wanted.delete(pop);
    if (!(outcome instanceof RocketmqError)) return outcome;
    requireConsumable(caller, pop.group, pop.topic);
    // The queues were deleted with their group, or with a topic that this shard still knows. The next pop finds out which.
    if (outcome.kind === 'staleHandle') return [];
    throw outcome;
  }

  /** Call it after each wait. Throws if a new request would be refused. */
  #mayDeliver(caller: Caller, pop: Pop): boolean {
    const { session } = caller;
    requireConsumable(caller, pop.group, pop.topic);
    return (
      this.#wanted.has(pop) && session.connection.open && !pop.isCancelled?.() && !session.isGroupPaused(pop.group)
    );
  }

  *#take(caller: Caller, pop: Pop): Task<Delivery[]> {
    const { group, topic } = pop;
    const { session } = caller;
    const { context } = session.connection;
    requireConsumable(caller, group, topic);
    if (pop.invisibleMs < 1) throw invalid('the invisible time must be at least 1 ms');
    const deadline = context.monotonic() + Math.min(pop.waitMs, WAIT_MS_MAX);
    const mayDeliver = (): boolean => this.#mayDeliver(caller, pop);
    if (!(yield* session.awaitReadAllowed(group, deadline, mayDeliver))) return [];
    const bytes = topic.partitions.length * POLL_BYTES;
    if (!session.reserve(bytes)) throw new RocketmqError('busy', 'too many queues are being polled');
    const messages: Delivery[] = [];
    try {
      const state = yield* this.#stateOf(caller, pop);
      if (!mayDeliver()) return [];
      const asksAll = state.lacksQueues;
      state.lacksQueues = false;
      const requests = this.#requests(caller, pop, state, yield* announce(caller, pop));
      if (pop.retries !== undefined) {
        const retryPop = { ...pop, topic: pop.retries, filter: '', attemptId: '' };
        const more = this.#requests(
          caller,
          retryPop,
          yield* this.#stateOf(caller, retryPop),
          yield* announce(caller, retryPop),
        );
        // Retries come first once in each rotation, so that a backlog cannot starve them.
        requests.splice(state.pops % (requests.length + 1) === 0 ? 0 : requests.length, 0, ...more);
      }
      if (!asksAll) yield* session.throttled(takeReady(caller, requests, messages, mayDeliver));
      const waitMs = Math.max(0, Math.ceil(deadline - context.monotonic()));
      if (requests.length === 0) yield* session.sleep(waitMs);
      else if (messages.length === 0 && mayDeliver())
        yield* poll(caller, requests, Math.min(waitMs, WAIT_MS_MAX), messages);
      if (!mayDeliver()) return [];
      const { resumes, owner = '', messagesMax } = requests.find(({ resumes }) => resumes) ?? requests[0] ?? {};
      // A last attempt must come alone, so a redelivery is not combined with the messages of other queues.
      const firstOther = messages.some(isRedelivery)
        ? messages.findIndex((one) => !isFromQueueOf(messages[0], one))
        : -1;
      const taken = messages.splice(0, firstOther < 0 ? messagesMax : firstOther);
      if (resumes && taken[0] !== undefined) remember(this.#attempts, owner, taken[0].partition, ATTEMPTS_KEPT);
      session.delivered(
        caller.principal.user,
        topic.id,
        group,
        taken.length,
        taken.reduce((sum, one) => sum + contentBytes(one), 0),
      );
      return taken;
    } finally {
      session.release(bytes);
      releaseAll(caller, group, messages);
    }
  }

  *#stateOf(caller: Caller, pop: Pop): Task<Consumed> {
    const key = `${pop.group} ${pop.topic.id}`;
    const state =
      this.#consumed.get(key) ??
      remember(this.#consumed, key, { pops: 0, starts: new Map(), caughtUp: new Set(), lacksQueues: false });
    if (!state.caughtUp.has(pop.queueId)) yield* catchUp(caller, pop, state);
    return state;
  }

  #requests(caller: Caller, pop: Pop, state: Consumed, filter: string): RequestOf<'acquire'>[] {
    const { group, attemptId = '' } = pop;
    const { session, principal } = caller;
    if (attemptId.length > ATTEMPT_ID_CHARS_MAX)
      throw invalid(`the attempt id has ${attemptId.length} characters; the limit is ${ATTEMPT_ID_CHARS_MAX}`);
    const config = groupConfig(caller, group);
    const ordered = pop.ordered ? 'all' : config.consumeMessageOrderly ? 'key' : 'none';
    const settings = {
      filter,
      ordered,
      deliveriesMax: config.retryMaxTimes + 1,
      deadLetterTopic: deadLetterTopic(group),
    } as const;
    const resumes = ordered !== 'none' && attemptId !== '';
    const owner = resumes ? `${principal.user} ${attemptId}` : session.connection.requestContext.freshId();
    const topicPartitions = placesOf(caller, pop);
    // A repeated attempt starts at the queue that served it, or on another connection at the same queue as before.
    const first = resumes ? (this.#attempts.get(owner) ?? fnv1a(owner)) : state.pops;
    state.pops++;
    topicPartitions.push(...topicPartitions.splice(0, first % topicPartitions.length));
    return topicPartitions.map((topicPartition) => ({
      call: 'acquire',
      queue: { name: group, ...topicPartition } satisfies PartitionQueueRef,
      declare: { settings, from: state.starts.get(topicPartition.partition) ?? 'begin', principal, reorders: true },
      owner,
      messagesMax: Math.min(pop.messagesMax || MESSAGES_DEFAULT, MESSAGES_MAX),
      bytesMax: Math.min(BYTES_MAX, session.quotas?.fetchBytesMax ?? BYTES_MAX),
      leaseMs: pop.invisibleMs,
      waitMs: 0,
      takesRuns: true,
      resumes,
    }));
  }
}

const placesOf = (caller: Caller, { topic, queueId }: Pop): TopicIdPartition[] =>
  queueId < 0 ? queuesOf(topic).slice(0, topicConfig(caller, topic).readQueueNums) : [queueOf(topic, queueId)];

/**
 * Advances the POP queues to the group's committed offsets, and finds the starts of the missing ones. An unavailable queue
 * does not hold up the others, and is left to the next pop.
 */
function* catchUp(caller: Caller, pop: Pop, state: Consumed): Task {
  const { group, topic } = pop;
  const { session } = caller;
  const places = queuesOf(topic);
  const found = yield* allSettled(
    placesOf(caller, pop).map((topicPartition) => popQueueAt(caller, group, topicPartition)),
  );
  const queues = found.flatMap((one) => (one === null || one instanceof RocketmqError ? [] : one));
  const { parts } = yield* session.call({ call: 'committed', group, places, isRocketmq: true });
  let starts: readonly Position[] = parts.filter(({ offset }) => offset >= 0);
  const mayBeNew = pop.from === 'last' && starts.length + queues.length === 0;
  if (mayBeNew && (yield* popQueuesAt(caller, group, places)).length === 0) {
    const joinedAt = session.memberships.get(`consumer:${group}`)?.member.joinedAt ?? caller.now;
    starts = yield* startPositions(caller, places, joinedAt);
  }
  for (const { partition, offset } of starts) state.starts.set(partition, offset);
  const advanced = yield* allSettled(
    queues.map((one) => advance(caller, one, parts[one.queue.partition]?.offset ?? -1)),
  );
  state.lacksQueues = found.includes(null);
  const hasFailed = [...found, ...advanced].some((outcome) => outcome instanceof RocketmqError);
  if (!hasFailed || parts.every(({ offset }) => offset <= 0)) state.caughtUp.add(pop.queueId);
}

/** Returns the filter that applies, which is the newest among the connections that pop the topic for the group. */
function* announce({ session, principal }: Caller, { group, topic, filter }: Pop): Task<string> {
  const memberList = `pop:${group} ${topic.id}` as const;
  const subscription = { topic: topic.name, expressionType: 'SQL92', subString: filter, subVersion: 0 };
  yield* session.memberships.joinAsConnection(memberList, principal.user, subscription);
  return session.memberships.get(memberList)?.newest[0]?.subString ?? filter;
}

function* takeReady(
  { session }: Caller,
  requests: readonly RequestOf<'acquire'>[],
  messages: Delivery[],
  mayDeliver: () => boolean,
): Task {
  for (const request of requests.slice(0, SINGLE_ATTEMPTS_MAX)) {
    if (!mayDeliver()) return;
    const reply = yield* attempt(session.call(request));
    if (!(reply instanceof RocketmqError) && messages.push(...reply.messages) > 0) return;
  }
}

/**
 * The first delivery ends the other polls. An unavailable queue is an error only if no other one delivers soon, because
 * its messages have to wait for the client's next request.
 */
function* poll(
  { session }: Caller,
  requests: readonly RequestOf<'acquire'>[],
  waitMs: number,
  messages: Delivery[],
): Task {
  const waiting = new Set(requests);
  let hasFailed = false;
  function cancelOthers(): void {
    for (const { queue, owner = '' } of waiting) run(session.call({ call: 'cancelAcquire', queue, owner }));
    waiting.clear();
  }
  function* pollOne(request: RequestOf<'acquire'>): Task {
    const bytesMax = Math.ceil(request.bytesMax / requests.length);
    const reply = yield* attempt(session.call({ ...request, waitMs, bytesMax }));
    // A closing connection fails its long polls, but the coordinators would serve them until its actor has stopped.
    if (!session.connection.open) cancelOthers();
    waiting.delete(request);
    if (reply instanceof RocketmqError) {
      if (!hasFailed) run(session.sleep(POLL_AFTER_ERROR_MS), cancelOthers);
      hasFailed = true;
      throw reply;
    }
    if (messages.push(...reply.messages) > 0 || reply.isBusy) cancelOthers();
  }
  const error = (yield* allSettled(requests.map(pollOne))).find((outcome) => outcome instanceof RocketmqError);
  if (error !== undefined && messages.length === 0) throw error;
}
