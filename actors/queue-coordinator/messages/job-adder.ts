/**
 * Serves `addJobs`, which the outbox connector sends. It repeats a request whose response is lost, so
 * each round first looks for its tokens. The new jobs go through the mover, and the queue decides about their records.
 */

import { assert } from '../../../src/base/assert.ts';
import { admit } from '../../../src/core/delivery/admission.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { checkDueTime } from '../../../src/core/delivery/schedule/admission.ts';
import { FreeSpace } from '../../../src/core/log/free-space.ts';
import { storageRefusal } from '../../../src/model/budgets/app-storage.ts';
import { BROKER_ORIGIN } from '../../../src/model/components/plugins.ts';
import { type Fault, fault, type Result, TOPIC_GONE } from '../../../src/model/faults.ts';
import { MIB } from '../../../src/model/limits.ts';
import { contentBytes, type NewMessage } from '../../../src/model/message.ts';
import { writeRefusal } from '../../../src/model/mirror/link.ts';
import { isForeign, isUnchecked, JOB, JOBS_PER_REQUEST_MAX, ownIdOf, tokenOf } from '../../../src/model/queues/job.ts';
import { textHeader } from '../../../src/records/properties.ts';
import type { QueueReply } from '../../../src/requests/calls/queues.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { type Task, wait } from '../../messaging/task.ts';
import type { Caller } from '../consumers.ts';
import type { Commits, Moves } from '../roles.ts';
import type { Router } from '../router.ts';
import { finishedTokens } from './finished-jobs.ts';
import type { JobIntake } from './job-intake.ts';
import { findHolders, isUnfinished } from './job-search.ts';
import { findScheduled, type ScheduledJobs } from './scheduled-jobs.ts';
import { attempt, catchUp, checkExists, latestRecords, pause, refuseIf, unwrap } from './steps.ts';

interface NewJob {
  readonly id: string;
  /** A request that is sent again has the same one. */
  readonly token: string | undefined;
  readonly message: NewMessage;
}

interface Addition {
  readonly caller: Caller;
  readonly jobs: readonly NewJob[];
}

const WAITING_BYTES_MAX = 8 * MIB;
const TOKEN_CHARS_MAX = 64;
const IF_FREE = textHeader(JOB.ifExists, 'keep');
const JOB_BYTES = 600;
const MOVE_RETRY_MS = 5;
const MOVE_MS_MAX = 5_000;

const bytesOf = ({ messages }: RequestOf<'addJobs'>): number =>
  messages.reduce((sum, message) => sum + JOB_BYTES + contentBytes(message), 0);

export class JobAdder {
  readonly #engine: Moves & Commits;
  readonly #router: Router;
  readonly #intake: JobIntake;
  readonly #scheduled: ScheduledJobs;
  /** Has an entry for each queue with a round in progress. */
  readonly #waiting = new Map<Queue, Addition[]>();
  /** For those rounds, by the token of a job that is not added: that of the job with its id. */
  readonly #refused = new Map<Queue, Map<string, string>>();
  #bytes = 0;

  constructor(engine: Moves & Commits, router: Router, intake: JobIntake, scheduled: ScheduledJobs) {
    this.#engine = engine;
    this.#router = router;
    this.#intake = intake;
    this.#scheduled = scheduled;
    intake.onDuplicate = (queue, token, holder) => this.#refused.get(queue)?.set(token, holder);
  }

  add(queue: Queue, request: RequestOf<'addJobs'>, { commit, ...rest }: Caller): void {
    const bytes = bytesOf(request);
    if (this.#bytes > 0 && (this.#bytes + bytes > WAITING_BYTES_MAX || this.#engine.full)) {
      rest.respond(fault('OVERLOADED', 'too many jobs are waiting to be added'));
      return;
    }
    const charge = (sign: number): void => {
      this.#bytes += sign * bytes;
      assert(this.#bytes >= 0, 'a request to add jobs has ended twice');
      this.#engine.state.charge(sign * bytes);
    };
    const finish = (reply: QueueReply | Fault): void => {
      charge(-1);
      commit(reply);
    };
    charge(1);
    attempt(this.#admit(queue, request), (jobs) => {
      if (!Array.isArray(jobs)) return finish(jobs);
      const addition = { jobs, caller: { ...rest, commit: finish } };
      if (this.#waiting.get(queue)?.push(addition) !== undefined) return;
      this.#waiting.set(queue, [addition]);
      this.#nextRound(queue);
    });
  }

  *#admit(
    queue: Queue,
    { topic: topicId, messages, delaysMs, origin = BROKER_ORIGIN }: RequestOf<'addJobs'>,
  ): Task<NewJob[]> {
    const { client, state } = this.#engine;
    if (client.topics.get(topicId) === undefined) yield* wait((then) => client.topics.refresh(topicId, () => then()));
    const topic = client.topics.get(topicId);
    refuseIf(topic === undefined ? TOPIC_GONE : writeRefusal(topic));
    refuseIf(storageRefusal(client.metadata.documents, topic?.name) ?? FreeSpace.of(client.metadata).refusalOf(topic));
    if (!state.followers.get(topicId)?.has(queue.id))
      refuseIf(fault('UNKNOWN_QUEUE', `queue ${queue.ref.name} is not bound to topic ${topic?.name}`));
    const addressed = messages.map((message) => ({ ...message, topic: topicId }));
    const results = yield* wait<readonly Result<NewMessage>[]>((then) => client.intercept(addressed, then, origin));
    const now = this.#engine.now;
    for (const delayMs of delaysMs)
      refuseIf(checkDueTime(now + delayMs, now, this.#engine.init.requests.settings?.delayMsMax() ?? Infinity));
    return results.map(unwrap).map((given, index) => {
      const delayMs = delaysMs[index] ?? 0;
      const delay = delayMs > 0 ? [textHeader(JOB.delay, delayMs)] : [];
      const message = { ...given, headers: [...given.headers, IF_FREE, ...delay] };
      const admitted = admit(message, topic, this.#engine.now, 0);
      const jobId = ownIdOf(message.headers);
      refuseIf('code' in admitted ? admitted : null);
      refuseIf(
        jobId === undefined ? fault('INVALID_RECORD', 'a job needs a message-id header of 1 to 256 characters') : null,
      );
      return { id: jobId as string, token: tokenOf(message), message };
    });
  }

  /** A request that shares an id with an earlier one waits for the next round. */
  #nextRound(queue: Queue): void {
    const waiting = this.#waiting.get(queue);
    assert(waiting !== undefined, 'a queue has one round of adds at a time');
    const ids = new Set<string>();
    const round: Addition[] = [];
    while (waiting[0]?.jobs.every(({ id }) => !ids.has(id)) && ids.size < JOBS_PER_REQUEST_MAX) {
      round.push(waiting[0]);
      for (const { id } of (waiting.shift() as Addition).jobs) ids.add(id);
    }
    if (round.length === 0) {
      this.#waiting.delete(queue);
      this.#refused.delete(queue);
      return;
    }
    attempt(this.#round(queue, round, [...ids]), (replies) => {
      for (const [index, { caller }] of round.entries())
        caller.commit(Array.isArray(replies) ? (replies[index] as QueueReply | Fault) : replies);
      this.#nextRound(queue);
    });
  }

  *#round(queue: Queue, round: readonly Addition[], ids: readonly string[]): Task<(QueueReply | Fault)[]> {
    const jobs = round.flatMap((addition) => addition.jobs);
    const refused = new Map<string, string>();
    this.#refused.set(queue, refused);
    const { known, holders } = yield* this.#lookUp(queue, jobs, ids, refused);
    const refusals = new Map<NewJob, string>();
    const failures = new Map<Addition, Fault>();
    for (const addition of round) {
      const fresh: NewJob[] = [];
      for (const job of addition.jobs) {
        const holder = holders.get(job.id);
        if (job.token !== undefined && known.has(job.token)) continue;
        if (holder !== undefined) refusals.set(job, holder);
        else holders.set(job.id, fresh[fresh.push(job) - 1]?.token ?? '');
      }
      const failure = yield* wait<Fault | undefined>((then) =>
        attempt(this.#store(queue, addition.caller, fresh), then),
      );
      if (failure !== undefined) failures.set(addition, failure);
    }
    yield* this.#awaitIntake(queue);
    const holderOf = (job: NewJob): string | undefined => {
      const holder = refusals.get(job) ?? refused.get(job.token ?? '');
      return holder === job.token ? undefined : holder;
    };
    return round.map((addition) => failures.get(addition) ?? replyOf(addition.jobs.map(holderOf)));
  }

  /** The queue has not checked the ids of jobs that are still in the mover, so their outcome is unknown, and the client asks again. */
  *#awaitIntake(queue: Queue): Task {
    const hasAll = yield* catchUp(this.#engine, this.#router, queue);
    refuseIf(hasAll ? null : fault('UNAVAILABLE', `new jobs of queue ${queue.ref.name} are waiting for disk space`));
  }

  /** The tokens of the jobs that were added before, and for each id in use, the token of its job. */
  *#lookUp(queue: Queue, jobs: readonly NewJob[], ids: readonly string[], refused: Map<string, string>) {
    const engine = this.#engine;
    const table = this.#intake.idsOf(queue);
    const known = new Set<string | undefined>();
    const holders = new Map<string, string>();
    if (table.mayBeScheduled) {
      const { jobs: scheduled } = yield* findScheduled(engine, queue, ids);
      this.#scheduled.resumeCancellations(queue, scheduled);
      for (const [id, { held }] of scheduled) {
        known.add(tokenOf(held));
        if (!isForeign(held) && held.until > engine.now) holders.set(id, tokenOf(held) ?? '');
      }
    }
    yield* this.#awaitIntake(queue);
    for (const [id, all] of yield* findHolders(engine, queue, table, ids)) {
      for (const { token } of all) known.add(token);
      if (all.some(isUnfinished)) holders.set(id, all.findLast(isUnfinished)?.token ?? '');
    }
    const latest = yield* latestRecords(engine, queue, ids);
    for (const record of latest.values()) {
      const holder = queue.duplicates?.holderOf(record.log, record.logOffset);
      known.add(record.token);
      if (typeof holder === 'string') refused.set(record.token ?? '', holder);
    }
    // A dropped duplicate may hide a job's record.
    const doubtful = jobs.filter(({ id, token }) => {
      const record = latest.get(id);
      return !known.has(token) && record !== undefined && isUnchecked(record);
    });
    for (const state of doubtful.length > 0 ? (['cancelled', 'completed', 'failed'] as const) : [])
      for (const token of yield* finishedTokens(engine, queue, state, [...new Set(doubtful.map(({ id }) => id))]))
        known.add(token);
    return { known, holders };
  }

  *#store(queue: Queue, caller: Caller, jobs: readonly NewJob[]): Task<undefined> {
    checkExists(this.#engine, queue);
    refuseIf(caller.recheck());
    for (const { message } of jobs) yield* this.#move(message);
    return undefined;
  }

  *#move(message: NewMessage): Task {
    const engine = this.#engine;
    const deadline = engine.now + MOVE_MS_MAX;
    const move = (): Fault | null => engine.mover.move(message, undefined, 'new');
    for (let refusal = move(); refusal !== null; refusal = move()) {
      refuseIf(refusal.retryable && engine.now < deadline ? null : refusal);
      yield* pause(engine, MOVE_RETRY_MS);
    }
  }
}

/** @param holders for each job that was not added, the token of the one with its id. */
function replyOf(holders: readonly (string | undefined)[]): QueueReply {
  const added = holders.map((holder) => holder === undefined);
  const tokens = holders.map((holder = '') => (holder.length > TOKEN_CHARS_MAX ? '' : holder));
  return { call: 'addJobs', added, ...(added.includes(false) && { tokens }) };
}
