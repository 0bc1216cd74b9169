/**
 * The jobs that wait in a scheduler: those that an earlier release has stored there, and the delayed messages of other
 * protocols. They arrive as records when they are due.
 *
 * The table of ids includes such jobs, and lookups also ask the schedulers until none of these jobs is left.
 */
import { denyIndirect, moveRights, onTopic } from '../../../src/core/access/indirect.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { fault } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { isForeign, JOBS_PER_REQUEST_MAX, ownIdOf, resultsTopicOf, tokenOf } from '../../../src/model/queues/job.ts';
import { type HeldMessage, NO_OFFSET } from '../../../src/model/queues/queue.ts';
import { HELD, type ScheduleHandle } from '../../../src/model/queues/schedule.ts';
import { BATCH_HEADER_BYTES } from '../../../src/records/batch.ts';
import { Records } from '../../../src/records/record.ts';
import type { ReplyOf, RequestOf } from '../../../src/requests/request.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { homeSchedulerOf, schedulerOf } from '../../scheduler/contract.ts';
import type { Caller } from '../consumers.ts';
import type { Commits, Moves, Queues } from '../roles.ts';
import { finishedTokens } from './finished-jobs.ts';
import { isWritten, plainlyHeld } from './held.ts';
import {
  all,
  askScheduler,
  attempt,
  IN_TRANSIT,
  partitionsOfQueue,
  Refusal,
  refuseIf,
  type TopicPartition,
} from './steps.ts';

export interface ScheduledJob {
  readonly held: HeldMessage;
  readonly scheduler: PartitionId;
  readonly handle: ScheduleHandle;
}

const schedulersOf = (engine: Queues, queue: Queue): (readonly [PartitionId, TopicPartition])[] =>
  partitionsOfQueue(engine, queue).flatMap((topicPartition) =>
    [...new Set([schedulerOf(topicPartition), homeSchedulerOf(topicPartition.topic)])].map(
      (log) => [log, topicPartition] as const,
    ),
  );

function* jobsIn({ handles, batch }: ReplyOf<'listScheduled'>, scheduler: PartitionId): Generator<ScheduledJob> {
  const records = handles.length === 0 ? null : new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
  for (const handle of handles) {
    if (!records?.next()) return;
    const { topic, partition, deliverAt } = handle;
    const { key, value, headers } = records;
    const message = { topic, partition, offset: NO_OFFSET, timestamp: deliverAt, key, value, headers };
    yield { held: { ...plainlyHeld(message, 'delayed'), until: deliverAt }, scheduler, handle };
  }
}

export function* countScheduled(engine: Queues, queue: Queue): Task<number> {
  const topics = engine.state.bindingsOf(queue);
  const logs = [...new Set(schedulersOf(engine, queue).map(([log]) => log))];
  const replies = yield* all(logs.map((log) => askScheduler(engine, log, { call: 'countScheduled' })));
  const parts = replies.flatMap(({ parts }) => parts).filter(({ topic }) => topics.includes(topic));
  return parts.reduce((sum, { messages }) => sum + messages, 0);
}

export function* forEachScheduled(engine: Queues, queue: Queue, visit: (message: HeldMessage) => void): Task {
  for (const [scheduler, { topic, partition }] of schedulersOf(engine, queue)) {
    const call = { call: 'listScheduled', topic, partition, countMax: JOBS_PER_REQUEST_MAX } as const;
    for (let page = yield* askScheduler(engine, scheduler, call); page.handles.length > 0; ) {
      for (const { held } of jobsIn(page, scheduler)) visit(held);
      const { deliverAt, id } = page.handles.at(-1) as ScheduleHandle;
      page = yield* askScheduler(engine, scheduler, { ...call, after: { deliverAt, id } });
    }
  }
}

/** Of several with one id, it takes one that the queue has accepted. Without `withValues`, the jobs have only their headers. */
export function* findScheduled(
  engine: Queues,
  queue: Queue,
  ids: readonly string[],
  { withValues = false }: { readonly withValues?: boolean } = {},
): Task<{ jobs: Map<string, ScheduledJob>; answered: number }> {
  const jobs = new Map<string, ScheduledJob>();
  function* search([scheduler, { topic, partition }]: readonly [PartitionId, TopicPartition]): Task<number> {
    let done = 0;
    do {
      const messageIds = ids.slice(done, done + JOBS_PER_REQUEST_MAX);
      const call = { call: 'listScheduled', topic, partition, messageIds, countMax: 0 } as const;
      const reply = yield* askScheduler(engine, scheduler, call);
      for (const job of jobsIn(reply, scheduler)) {
        const id = ownIdOf(job.held.headers) ?? '';
        const held = withValues ? job.held : { ...job.held, key: null, value: null, headers: copyOfIds(job.held) };
        if (!jobs.has(id) || !isForeign(held)) jobs.set(id, { ...job, held });
      }
      done += reply.answered ?? messageIds.length;
    } while (!withValues && done < ids.length);
    return done;
  }
  const counts = yield* all(schedulersOf(engine, queue).map(search));
  return { jobs, answered: Math.min(ids.length, ...counts) };
}

/** A view would keep its whole batch alive. */
const copyOfIds = ({ headers }: HeldMessage): HeldMessage['headers'] =>
  headers.map(({ key, value }) => ({ key, value: value && new Uint8Array(value.subarray(0, 1_024)) }));

export class ScheduledJobs {
  readonly #engine: Moves & Commits;
  /** By queue and id. */
  readonly #cancelling = new Set<string>();

  constructor(engine: Moves & Commits) {
    this.#engine = engine;
  }

  *change(
    queue: Queue,
    action: RequestOf<'changeMessage'>['action'],
    job: ScheduledJob,
    caller: Caller,
  ): Task<boolean> {
    const { client, security } = this.#engine;
    const { scheduler, handle } = job;
    const right = onTopic('delete', client.topics.get(handle.topic)?.name);
    refuseIf(caller.principal && denyIndirect(security, caller.principal, [right]));
    if (action === 'retry' && (handle.deliverAt === HELD || handle.deliverAt === 0)) return false;
    try {
      if (action === 'cancel') yield* this.cancel(queue, job);
      else if (action === 'remove')
        yield* askScheduler(this.#engine, scheduler, { call: 'cancelScheduled', ...handle });
      else yield* askScheduler(this.#engine, scheduler, { call: 'reschedule', ...handle, to: 0 });
      return true;
    } catch (error) {
      throw error instanceof Refusal && error.fault.code === 'UNKNOWN_SCHEDULED' ? new Refusal(IN_TRANSIT) : error;
    }
  }

  /** Holds the job, records it and then deletes it, so that it can be repeated after any step. */
  *cancel(queue: Queue, { scheduler, handle, held: message }: ScheduledJob): Task {
    const engine = this.#engine;
    const { client, security, deadLetters } = engine;
    const { name } = queue.ref;
    const id = ownIdOf(message.headers) as string;
    const key = `${queue.id}/${id}`;
    // A job that is held and cannot be recorded would neither run nor end.
    const rights = moveRights(security, name, [client.topics.get(handle.topic)?.name], resultsTopicOf(name));
    refuseIf(denyIndirect(security, deadLetters.runAsOf(queue), rights));
    refuseIf(this.#cancelling.has(key) ? fault('UNAVAILABLE', 'the job is being cancelled') : null);
    this.#cancelling.add(key);
    try {
      yield* askScheduler(engine, scheduler, { call: 'reschedule', ...handle, to: HELD });
      const letter = { message, reason: 'cancelled', error: '', history: '', deliveryCount: 0 } as const;
      const isRecorded =
        handle.deliverAt === HELD &&
        (yield* finishedTokens(engine, queue, 'cancelled', [id])).has(tokenOf(message) ?? '');
      for (let attempts = 1; !isRecorded && !(yield* isWritten(engine, queue, letter, attempts)); ) attempts++;
      yield* wait((then) => engine.whenCommitted(then));
      yield* askScheduler(engine, scheduler, { call: 'cancelScheduled', ...handle, deliverAt: HELD });
    } finally {
      this.#cancelling.delete(key);
    }
  }

  /** Cancels the scheduler's job with this id, if it still has one. */
  *cancelById(queue: Queue, id: string): Task {
    const job = (yield* findScheduled(this.#engine, queue, [id], { withValues: true })).jobs.get(id);
    if (job !== undefined) yield* this.cancel(queue, job);
  }

  /** The client of an interrupted cancellation may never ask again. A held message without a token is a transaction's. */
  resumeCancellations(queue: Queue, jobs: ReadonlyMap<string, ScheduledJob>): void {
    for (const [id, { handle, held }] of jobs)
      if (handle.deliverAt === HELD && tokenOf(held) !== undefined) attempt(this.cancelById(queue, id), () => {});
  }
}
