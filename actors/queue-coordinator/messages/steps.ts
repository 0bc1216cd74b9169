/** The waits of requests about single messages, as steps of a task. */
import type { Address, Message } from '../../../runtime/actor.ts';
import type { Answer, Refused, Unnumbered } from '../../../runtime/ask.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { type Fault, fault, type Result } from '../../../src/model/faults.ts';
import { id, type PartitionId, type PartitionIndex, type TopicId } from '../../../src/model/ids.ts';
import type { RecordLocation } from '../../../src/model/message.ts';
import { JOB, JOBS_PER_REQUEST_MAX, ownIdOf, replaces, tokenOf } from '../../../src/model/queues/job.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { RecordHeader } from '../../../src/records/record.ts';
import type { QueueReply } from '../../../src/requests/calls/queues.ts';
import type { SchedulingReply, SchedulingRequest } from '../../../src/requests/calls/scheduling.ts';
import type { ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { type LookupRequest, type LookupResponse, lookupAddress } from '../../lookup/contract.ts';
import { gatherEach } from '../../messaging/gather.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import { catching, runTask, type Task, TaskFailure, wait } from '../../messaging/task.ts';
import { type SchedulerRequest, type SchedulerResponse, schedulerAddress } from '../../scheduler/contract.ts';
import type { Caller } from '../consumers.ts';
import type { Queues } from '../roles.ts';
import type { Router } from '../router.ts';

const MOVES_MS_MAX = 5_000;

export const IN_TRANSIT = fault('UNAVAILABLE', 'the job is on its way into the queue');

export interface TopicPartition {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly log: PartitionId;
}

export const partitionsOf = ({ id: topic, partitions }: Topic): TopicPartition[] =>
  partitions.map((log, index) => ({ topic, partition: id(index), log }));

export const partitionsOfQueue = ({ state, client }: Queues, queue: Queue): TopicPartition[] =>
  state
    .bindingsOf(queue)
    .flatMap((topic) => client.topics.get(topic) ?? [])
    .flatMap(partitionsOf);

/** Ends a task with an expected failure. */
export class Refusal extends TaskFailure {}

export function refuseIf(reason: Fault | null | undefined): void {
  if (reason) throw new Refusal(reason);
}

export function unwrap<T>(result: Result<T>): T {
  if (result.ok) return result.value;
  throw new Refusal(result.fault);
}

export function attempt<T>(task: Task<T>, done: (outcome: T | Fault) => void): void {
  runTask(catching(Refusal, task), (outcome) => done(outcome instanceof Refusal ? outcome.fault : outcome));
}

export const serve = (task: Task<QueueReply>, { commit }: Caller): void => attempt(task, commit);

export function checkExists(engine: Queues, queue: Queue): void {
  refuseIf(engine.state.has(queue) ? null : engine.whyDeleted(queue));
}

export const pause = ({ client }: Queues, ms: number): Task => wait((then) => void client.after(ms, () => then()));

/** Runs the tasks at the same time, and fails once all have ended if one has. */
export function* all<T>(tasks: readonly Task<T>[]): Task<T[]> {
  const outcomes = yield* wait<readonly (T | Refusal)[]>((then) =>
    gatherEach(tasks, (task, done) => runTask(catching(Refusal, task), done), then),
  );
  for (const outcome of outcomes) if (outcome instanceof Refusal) throw outcome;
  return outcomes as T[];
}

export function* ask<To extends Message, Reply extends Answer>(
  { client }: Queues,
  to: Address<To>,
  message: Unnumbered<To>,
): Task<Exclude<Reply, Refused>> {
  const response = yield* wait<Reply | Refused>((then) => client.ask<To, Reply>(to, message, then));
  if (response.type === 'refused') throw new Refusal((response as Refused).fault);
  return response as Exclude<Reply, Refused>;
}

export function* searchTopic(
  engine: Queues,
  { topic, partition, log }: TopicPartition,
  query: Partial<RequestOf<'findMessages'>>,
): Task<ReplyOf<'findMessages'>> {
  const { metadata, topics } = engine.client;
  const indexed = topics.get(topic)?.settings.keyIndex === true;
  const { reply } = yield* ask<LookupRequest, LookupResponse>(engine, leaderAddress(metadata, log, lookupAddress), {
    type: 'search',
    log,
    indexed,
    ask: { call: 'findMessages', topic, partition, countMax: 1, ...query },
  });
  return reply;
}

/** Of the headers, it has the names of those that tell how the record was added. */
export interface RecordSummary extends RecordLocation {
  readonly timestamp: number;
  readonly token: string | undefined;
  readonly replaces: boolean;
  readonly headers: readonly RecordHeader[];
}

const TELLING: ReadonlySet<string> = new Set([JOB.token, JOB.outcome, JOB.ifExists]);

/** The latest record with each id in the queue's topics. */
export function* latestRecords(engine: Queues, queue: Queue, ids: readonly string[]): Task<Map<string, RecordSummary>> {
  const latest = new Map<string, RecordSummary>();
  function* search(topicPartition: TopicPartition): Task {
    for (let done = 0; done < ids.length; ) {
      const reply = yield* searchTopic(engine, topicPartition, {
        latest: ids.slice(done, done + JOBS_PER_REQUEST_MAX),
      });
      for (const message of reply.messages) {
        const { offset: logOffset, timestamp } = message;
        const jobId = ownIdOf(message.headers) ?? '';
        const headers = message.headers.flatMap(({ key }) => (TELLING.has(key) ? { key, value: null } : []));
        if (timestamp >= (latest.get(jobId)?.timestamp ?? Number.NEGATIVE_INFINITY))
          latest.set(jobId, {
            log: topicPartition.log,
            logOffset,
            timestamp,
            token: tokenOf(message),
            replaces: replaces(message),
            headers,
          });
      }
      done += reply.answered ?? 0;
    }
  }
  if (ids.length > 0) yield* all(partitionsOfQueue(engine, queue).map(search));
  return latest;
}

/** Waits until an indexed queue has every message that is committed. Returns false if new jobs still wait for disk space. */
export function* catchUp(engine: Queues, router: Router, queue: Queue): Task<boolean> {
  if (!queue.window.backlog.indexed) return true;
  const hasAll = yield* awaitMoves(engine, queue.settings.jobs ? engine.state.bindingsOf(queue) : []);
  refuseIf(yield* wait((then) => router.barrierOf(queue, then)));
  return hasAll;
}

export function* askScheduler<R extends SchedulingRequest>(
  engine: Queues,
  log: PartitionId,
  call: R,
): Task<Extract<SchedulingReply, { call: R['call'] }>> {
  const to = leaderAddress(engine.client.metadata, log, schedulerAddress);
  const { reply } = yield* ask<SchedulerRequest, SchedulerResponse>(engine, to, { type: 'scheduling', ask: call });
  return reply as Extract<SchedulingReply, { call: R['call'] }>;
}

/**
 * Waits until this coordinator's pending moves to the topics have arrived, so that the caller finds them there.
 * Returns false if it has not waited for some, because a full disk refuses them.
 */
export function* awaitMoves({ client, mover }: Queues, topics: readonly (TopicId | string)[]): Task<boolean> {
  let hasSpace = true;
  for (const name of topics) {
    const topic = client.topics.get(name);
    if (topic === undefined || !mover.isMovingTo(topic.id)) continue;
    const hasArrived = yield* wait<boolean>((then) => {
      let waiter: typeof then | null = then;
      const end = (outcome: boolean): void => {
        const call = waiter;
        waiter = null;
        timer.cancel();
        call?.(outcome);
      };
      const timer = client.after(MOVES_MS_MAX, () => end(false));
      mover.whenMovedOrRefused((refused) => {
        hasSpace &&= refused.length === 0;
        end(true);
      }, topic.id);
    });
    refuseIf(hasArrived ? null : fault('UNAVAILABLE', `topic ${topic.name} does not accept the queue's messages now`));
  }
  return hasSpace;
}
