/** POP consumption, which gRPC consumers also use. A group has one partition queue for each queue of a topic. */
import { KIB, WAIT_MS_MAX } from '../../src/model/limits.ts';
import type { Delivery, PartitionQueueRef, Settlement } from '../../src/model/queue.ts';
import type { Topic } from '../../src/model/topic.ts';
import { invalid, RocketmqError, succeeded } from '../../src/protocols/rocketmq/errors.ts';
import { deadLetterTopic, type Receipt } from '../../src/protocols/rocketmq/names.ts';
import type { AcquireRequest } from '../../src/requests/queues.ts';
import type { Task } from '../messaging/task.ts';
import { type Caller, queueOf, queuesOf } from './caller.ts';
import { groupConfig, requireConsumable, topicConfig } from './configs.ts';
import { askRegistry } from './memberships.ts';
import { allSettled, attempt, run } from './outcomes.ts';
import { remember } from './session.ts';

const MESSAGES_MAX = 1_024;
const ANNOUNCE_MS = 30_000;
const BYTES_MAX = 256 * KIB;
/** Each attempt is a round trip to a coordinator, so further queues are only polled together. */
const SINGLE_ATTEMPTS_MAX = 16;
/** Heap estimate for polling one queue. */
const POLL_BYTES = 2 * KIB;

export interface Pop {
  readonly group: string;
  readonly topic: Topic;
  /** -1 for any queue. */
  readonly queueId: number;
  readonly messagesMax: number;
  readonly invisibleMs: number;
  readonly waitMs: number;
  /** In the syntax of the queue setting. */
  readonly filter: string;
  /** Where a group starts that has neither popped nor committed an offset. */
  readonly from: 'begin' | 'end';
  /** Delivers each queue's messages one at a time. */
  readonly ordered?: boolean;
}

interface Consumed {
  /** Rotates the queues. */
  pops: number;
  announced?: { readonly filter: string; readonly at: number };
  /** The offsets from earlier pulls, by queue. */
  readonly committed: ReadonlyMap<number, number>;
}

export const receiptOf = ({ partition, offset, leaseId }: Delivery): Receipt => ({ partition, offset, leaseId });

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
export function releaseAll({ session }: Caller, group: string, messages: readonly Delivery[]): void {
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

  *pop(caller: Caller, pop: Pop): Task<Delivery[]> {
    const { group, topic } = pop;
    const { session } = caller;
    requireConsumable(caller, group, topic);
    if (pop.invisibleMs < 1) throw invalid('the invisible time must be at least 1 ms');
    const bytes = topic.partitions.length * POLL_BYTES;
    if (!session.reserve(bytes)) throw new RocketmqError('busy', 'too many queues are being polled');
    const messages: Delivery[] = [];
    try {
      const requests = yield* this.#requests(caller, pop);
      yield* session.throttled(takeReady(caller, requests, messages));
      if (messages.length === 0) yield* poll(caller, requests, Math.min(pop.waitMs, WAIT_MS_MAX), messages);
      requireConsumable(caller, group, topic);
      return messages.splice(0, pop.messagesMax);
    } finally {
      session.release(bytes);
      releaseAll(caller, group, messages);
    }
  }

  *#requests(caller: Caller, pop: Pop): Task<AcquireRequest[]> {
    const { group, topic, queueId, filter } = pop;
    const key = `${group} ${topic.id}`;
    let state = this.#consumed.get(key);
    if (state === undefined) {
      const { parts } = yield* caller.session.call({ call: 'committed', group, places: queuesOf(topic) });
      const committed = new Map(
        parts.filter(({ offset }) => offset >= 0).map(({ partition, offset }) => [partition, offset]),
      );
      state = remember(this.#consumed, key, { pops: 0, committed });
    }
    if (state.announced?.filter !== filter || caller.now - state.announced.at > ANNOUNCE_MS) {
      yield* announce(caller, pop);
      state.announced = { filter, at: caller.now };
    }
    const config = groupConfig(caller, group);
    const ordered = pop.ordered ? 'all' : config.consumeMessageOrderly ? 'key' : 'none';
    const settings = {
      filter,
      ordered,
      deliveriesMax: config.retryMaxTimes + 1,
      deadLetterTopic: deadLetterTopic(group),
    } as const;
    const places =
      queueId < 0 ? queuesOf(topic).slice(0, topicConfig(caller, topic).readQueueNums) : [queueOf(topic, queueId)];
    places.push(...places.splice(0, state.pops++ % places.length));
    const owner = caller.session.connection.requestContext.freshId();
    return places.map((place) => ({
      call: 'acquire',
      queue: { name: group, ...place } satisfies PartitionQueueRef,
      declare: { settings, from: state.committed.get(place.partition) ?? pop.from, principal: caller.principal },
      owner,
      messagesMax: Math.min(pop.messagesMax, MESSAGES_MAX),
      bytesMax: BYTES_MAX,
      leaseMs: pop.invisibleMs,
      waitMs: 0,
    }));
  }
}

/** Fails if another connection pops the topic for this group with a different filter. */
function* announce({ session, principal }: Caller, { group, topic, filter }: Pop): Task {
  const { context, socket } = session.connection;
  const subscriptions = [{ topic: topic.name, expressionType: 'SQL92', subString: filter, subVersion: 0 }];
  const member = {
    clientId: `${context.node} ${context.self.name}`,
    clientAddr: socket.remote,
    user: principal.user,
    consumer: { subscriptions },
  };
  yield* askRegistry(session, { type: 'join', roster: `pop:${group} ${topic.id}`, member });
}

function* takeReady({ session }: Caller, requests: readonly AcquireRequest[], messages: Delivery[]): Task {
  for (const request of requests.slice(0, SINGLE_ATTEMPTS_MAX)) {
    const reply = yield* attempt(session.call(request));
    if (!(reply instanceof RocketmqError) && messages.push(...reply.messages) > 0) return;
  }
}

/** The first delivery ends the other polls. An unavailable queue is an error only if no other one delivers. */
function* poll({ session }: Caller, requests: readonly AcquireRequest[], waitMs: number, messages: Delivery[]): Task {
  const waiting = new Set(requests);
  function* pollOne(request: AcquireRequest): Task {
    const reply = yield* session.call({ ...request, waitMs, bytesMax: Math.ceil(BYTES_MAX / requests.length) });
    waiting.delete(request);
    if (messages.push(...reply.messages) === 0) return;
    for (const { queue, owner = '' } of waiting) run(session.call({ call: 'cancelAcquire', queue, owner }));
    waiting.clear();
  }
  const error = (yield* allSettled(requests.map(pollOne))).find((outcome) => outcome instanceof RocketmqError);
  if (error !== undefined && messages.length === 0) throw error;
}
