/**
 * Decides, as a record is routed, whether it becomes a job, replaces one, waits behind one, or is dropped because its id is
 * in use. An id that is not in the queue's table needs no lookup. For the others, routing waits.
 */

import { assert } from '../../../src/base/assert.ts';
import type { EnqueueOptions } from '../../../src/core/delivery/consumer.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { indexIn, type Span } from '../../../src/core/delivery/record-cache.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import {
  headerDuration,
  idHashOf,
  isForeign,
  isRedriven,
  isUnchecked,
  JOB,
  JOB_DELAY_MS_MAX,
  JOBS_PER_REQUEST_MAX,
  ownIdOf,
  replaces,
  tokenOf,
} from '../../../src/model/queues/job.ts';
import { retryTopicOf } from '../../../src/model/queues/named-queue.ts';
import { REPEAT_HEADER } from '../../../src/model/queues/repeat.ts';
import { isOrdered } from '../../../src/model/topics/ordered-topics.ts';
import { headerBytes, headerNumber } from '../../../src/records/properties.ts';
import type { QueueReply } from '../../../src/requests/calls/queues.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { RETRY_MS } from '../../delivery/broker-client.ts';
import type { Waiter } from '../../delivery/record-reader.ts';
import type { Task } from '../../messaging/task.ts';
import type { Caller } from '../consumers.ts';
import type { Commits, Moves } from '../roles.ts';
import type { Router, Screen } from '../router.ts';
import { endHeld } from './held.ts';
import { JobIds } from './job-ids.ts';
import { type Holder, type Holders, isUnfinished, JobSearch } from './job-search.ts';
import { findScheduled, type ScheduledJob, type ScheduledJobs } from './scheduled-jobs.ts';
import { attempt, IN_TRANSIT, partitionsOfQueue, Refusal, refuseIf } from './steps.ts';

/** The token of the job that a record repeats, or the position of the running job that it waits for. */
type Verdict = string | number;

/** The lookup for the records of one log from `from` up to `end`. */
interface Inquiry {
  readonly from: number;
  readonly end: number;
  readonly ids: ReadonlySet<string>;
  readonly search: JobSearch;
  /** Null until the schedulers have been asked. */
  scheduled: Map<string, ScheduledJob> | null;
  /** Set while a task prepares the decision. */
  waiter: Waiter | null;
  /** A record is damaged. A repeated job does less harm than a queue that stops. */
  isAbandoned: boolean;
}

interface Intake {
  readonly ids: JobIds;
  readonly inquiries: Map<PartitionId, Inquiry>;
  /** For the records that are routed right after {@link JobIntake.screenedTo}. */
  verdicts: Map<StoredMessage, Verdict> | null;
  /** After a start: the offset up to which the home log goes first. */
  homeEnd?: number | undefined;
  /** Set once the queue has had foreign records with ids. True while routing is too far behind to wait for. */
  lags?: boolean;
}

const TOKEN_CHARS_MAX = 64;
const WAIT_MS_MAX = 5_000;
const POLL_MS = 10;
const FORESEEN_MAX = 20_000;
const NOBODY: Holders = new Map();
const FORGOTTEN = fault(
  'OFFSET_OUT_OF_RANGE',
  'the job is stored, but the queue no longer knows whether its id was free',
);

const delayOf = (message: StoredMessage): number =>
  isRedriven(message) ? 0 : Math.min(JOB_DELAY_MS_MAX, headerDuration(message, JOB.delay) ?? 0);
/** Only the outbox gives dates, and it never replaces a job. */
function dateOf(message: StoredMessage): number | undefined {
  const date = headerNumber(message.headers, JOB.dueAt);
  return date !== undefined && delayOf(message) > 0 && !replaces(message)
    ? Math.min(date, JOB_DELAY_MS_MAX)
    : undefined;
}
const shortToken = (token = ''): string => (token.length > TOKEN_CHARS_MAX ? '' : token);

export class JobIntake implements Screen {
  /** Told about each record with a token that is dropped. */
  onDuplicate: (queue: Queue, token: string, holder: string) => void = () => {};
  readonly #engine: Moves & Commits;
  readonly #router: Router;
  readonly #scheduled: ScheduledJobs;
  readonly #intakes = new Map<Queue, Intake>();

  constructor(engine: Moves & Commits, router: Router, scheduled: ScheduledJobs) {
    this.#engine = engine;
    this.#router = router;
    this.#scheduled = scheduled;
  }

  idsOf(queue: Queue): JobIds {
    return this.#intakeOf(queue).ids;
  }

  /** Call once the queue is deleted. */
  leave(queue: Queue): void {
    this.#intakes.get(queue)?.ids.close();
    this.#intakes.delete(queue);
  }

  #intakeOf(queue: Queue): Intake {
    let intake = this.#intakes.get(queue);
    if (intake === undefined) {
      intake = { ids: new JobIds(this.#engine, queue), inquiries: new Map(), verdicts: null };
      if (this.#engine.state.has(queue)) this.#intakes.set(queue, intake);
    }
    return intake;
  }

  screenedTo(queue: Queue, span: Span, from: number, waiter: Waiter): number {
    const { log, messages } = span;
    const intake = this.#intakeOf(queue);
    const first = indexIn(span, from);
    let inquiry = intake.inquiries.get(log);
    const { end, doubtful } = this.#select(
      queue,
      intake,
      messages,
      first,
      inquiry?.from === from ? inquiry.end : span.next,
    );
    const ids = new Set(doubtful.flatMap(({ headers }) => ownIdOf(headers) ?? []));
    // Records of other logs may have taken further ids meanwhile.
    if (inquiry !== undefined && (inquiry.from !== from || [...ids].some((id) => !inquiry?.ids.has(id)))) {
      inquiry.search.close();
      intake.inquiries.delete(log);
      inquiry = undefined;
    }
    intake.verdicts = null;
    if (!this.#mayRoute(queue, intake, log)) {
      this.#engine.client.after(POLL_MS, () => waiter.wake());
      return from;
    }
    if (doubtful.length === 0) return end;
    inquiry ??= this.#inquire(queue, intake, { from, end }, ids);
    intake.inquiries.set(log, inquiry);
    const holders = inquiry.isAbandoned
      ? NOBODY
      : inquiry.waiter || !inquiry.scheduled
        ? null
        : inquiry.search.attempt();
    const work = holders === null ? this.#lookUp(queue, inquiry) : this.#makeWay(queue, inquiry, doubtful, holders);
    if (work !== null) {
      this.#prepare(inquiry, work, waiter);
      return from;
    }
    intake.ids.doubt();
    intake.verdicts = decide(doubtful, holders as Holders, inquiry);
    return end;
  }

  /**
   * The next records, and those among them whose ids may be in use. One that may replace a job must be the first, because
   * that job is cancelled before the record is routed.
   */
  #select(queue: Queue, intake: Intake, messages: readonly StoredMessage[], first: number, limit: number) {
    const { ids } = intake;
    queue.extend();
    const seen = new Map<number, StoredMessage>();
    const doubtful = new Set<StoredMessage>();
    let end = limit;
    for (let at = first; at < messages.length && end === limit; at++) {
      const message = messages[at] as StoredMessage;
      const hash = idHashOf(message);
      if (message.logOffset >= limit) break;
      const isChecked = hash === 0 || (!ids.mayBeScheduled && !isUnchecked(message));
      const earlier = isChecked ? undefined : seen.get(hash);
      const mayBeTaken = !isChecked && (earlier !== undefined || ids.offsetsOf(hash)?.length !== 0);
      if (at - first >= JOBS_PER_REQUEST_MAX || (mayBeTaken && at > first && replaces(message)))
        end = message.logOffset;
      else if (mayBeTaken) doubtful.add(earlier ?? message).add(message);
      if (hash !== 0 && !seen.has(hash)) seen.set(hash, message);
    }
    return { end, doubtful: [...doubtful].sort((one, other) => one.logOffset - other.logOffset) };
  }

  /** The log to which clients add jobs, if a successor can route it before the others. */
  #homeOf(queue: Queue): PartitionId | undefined {
    const { state, client } = this.#engine;
    const { name } = queue.ref;
    const topics = state.bindingsOf(queue).map((topic) => client.topics.get(topic));
    if (!topics.every((topic) => topic?.name === name || topic?.name === retryTopicOf(name))) return undefined;
    const topic = topics.find((one) => one?.name === name);
    return topic === undefined || isOrdered(topic.settings) ? undefined : topic.partitions[0];
  }

  /** A predecessor may have confirmed a job of the home log without a commit. No record of another log may take its id. */
  #mayRoute(queue: Queue, intake: Intake, log: PartitionId): boolean {
    const home = this.#engine.rerouting ? this.#homeOf(queue) : undefined;
    if (home === undefined || home === log) return true;
    if (intake.homeEnd === undefined) {
      intake.homeEnd = Number.POSITIVE_INFINITY;
      this.#engine.reader.find(home, 'end', (end) => {
        intake.homeEnd = end.type === 'found' ? end.offset : undefined;
      });
    }
    return (this.#router.routedTo(queue.id, home) ?? 0) >= (intake.homeEnd ?? Number.POSITIVE_INFINITY);
  }

  #inquire(queue: Queue, intake: Intake, range: Pick<Inquiry, 'from' | 'end'>, ids: ReadonlySet<string>): Inquiry {
    const search = new JobSearch(this.#engine, queue, intake.ids, [...ids]);
    const scheduled = intake.ids.mayBeScheduled && ids.size > 0 ? null : new Map();
    return { ...range, ids, search, scheduled, waiter: null, isAbandoned: false };
  }

  #prepare(inquiry: Inquiry, work: Task<undefined>, waiter: Waiter): void {
    const isBusy = inquiry.waiter !== null;
    inquiry.waiter = waiter;
    if (isBusy) return;
    const wake = (): void => {
      inquiry.waiter?.wake();
      inquiry.waiter = null;
    };
    attempt(work, (failure) => {
      inquiry.isAbandoned ||= failure?.code === 'DATA_DAMAGED';
      if (failure === undefined) wake();
      else this.#engine.client.after(RETRY_MS, wake);
    });
  }

  *#lookUp(queue: Queue, inquiry: Inquiry): Task<undefined> {
    if (inquiry.scheduled === null) {
      const { jobs } = yield* findScheduled(this.#engine, queue, [...inquiry.ids]);
      this.#scheduled.resumeCancellations(queue, jobs);
      // One that is due may have finished before its scheduler has learnt of the append. It is screened when it arrives.
      inquiry.scheduled = new Map(
        [...jobs].filter(([, { held }]) => !isForeign(held) && held.until > this.#engine.now),
      );
    }
    yield* inquiry.search.complete();
    return undefined;
  }

  /** Cancels a job that the first record replaces. A successor then finds the id free, and so decides the same. */
  #makeWay(queue: Queue, inquiry: Inquiry, [first]: StoredMessage[], holders: Holders): Task<undefined> | null {
    const id = first !== undefined && replaces(first) ? ownIdOf(first.headers) : undefined;
    if (id === undefined) return null;
    const waiting = holders.get(id)?.find((holder) => isUnfinished(holder) && holder.state !== 'running');
    return waiting !== undefined || inquiry.scheduled?.has(id) ? this.#replace(queue, inquiry, id, waiting) : null;
  }

  *#replace(queue: Queue, inquiry: Inquiry, id: string, waiting: Holder | undefined): Task<undefined> {
    const engine = this.#engine;
    if (waiting === undefined) {
      inquiry.scheduled = null;
      yield* this.#scheduled.cancelById(queue, id);
      return undefined;
    }
    try {
      yield* endHeld(engine, queue, waiting.entry.position, 'replace');
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      // Its record cannot be stored, and the queue must go on.
      refuseIf((yield* endHeld(engine, queue, waiting.entry.position, 'remove')) ? null : IN_TRANSIT);
    }
    return undefined;
  }

  admit(queue: Queue, message: StoredMessage): EnqueueOptions | null {
    assert(queue.isExtended, 'a record must be screened before it is admitted');
    const intake = this.#intakeOf(queue);
    const { log, logOffset, headers } = message;
    const verdict = intake.verdicts?.get(message);
    const idHash = idHashOf(message);
    if (queue.duplicates?.open(log, logOffset)) queue.changed = true;
    if (intake.lags === undefined && idHash !== 0 && isForeign(message) && !headerBytes(headers, REPEAT_HEADER.name))
      intake.lags = false;
    if (typeof verdict === 'string') {
      if (isForeign(message)) return null;
      queue.duplicates?.add(log, logOffset, verdict);
      queue.changed = true;
      queue.wake();
      this.onDuplicate(queue, tokenOf(message) ?? '', verdict);
      return null;
    }
    if (idHash !== 0) intake.ids.add(idHash, logOffset);
    return { idHash, delayMs: delayOf(message), dueAt: dateOf(message), behind: verdict };
  }

  reset(): void {
    for (const intake of this.#intakes.values()) {
      for (const { search } of intake.inquiries.values()) search.close();
      intake.inquiries.clear();
      intake.homeEnd = undefined;
    }
  }

  /** Tells a client what has become of its records. Unless an id was in the table, that needs no commit. */
  confirm(queue: Queue, request: RequestOf<'confirmJobs'>, caller: Caller, hasWaited = false): void {
    const engine = this.#engine;
    const { topic, partition, offsets } = request;
    const log = engine.client.topics.get(topic)?.partitions[partition];
    const isBound = log !== undefined && engine.state.followers.get(topic)?.has(queue.id);
    if (!engine.state.has(queue) || (hasWaited && !isBound))
      caller.respond(fault('UNKNOWN_QUEUE', `queue ${queue.ref.name} is not bound to topic ${topic}`));
    else if (isBound && (this.#router.routedTo(queue.id, log) ?? 0) > Math.max(...offsets))
      this.#respond(queue, log, offsets, caller);
    else if (hasWaited)
      this.#foresee(queue, log as PartitionId, offsets, (areFree) =>
        areFree ? caller.commit({ call: 'confirmJobs', added: offsets.map(() => true) }) : caller.respond(IN_TRANSIT),
      );
    else
      this.#router.barrierOf(queue, (failure) =>
        failure === null ? this.confirm(queue, request, caller, true) : caller.respond(failure),
      );
  }

  /** Routing waits for an open transaction. An id is free all the same if no job and no earlier record has it. */
  #foresee(queue: Queue, log: PartitionId, offsets: readonly number[], then: (areFree: boolean) => void): void {
    const { reader } = this.#engine;
    const ids = this.idsOf(queue);
    const seen = new Set<number>();
    const wanted = new Set(offsets);
    const last = Math.max(...offsets);
    let next = this.#router.routedTo(queue.id, log) ?? 0;
    let areFree = partitionsOfQueue(this.#engine, queue).length === 1 && last - next < FORESEEN_MAX;
    areFree &&= offsets.every((offset) => offset >= next || queue.duplicates?.holderOf(log, offset) === null);
    reader.until((waiter) => {
      while (areFree && next <= last) {
        const message = reader.uncommitted.lookup(log, next, waiter);
        if (message === 'loading') return false;
        if (message === 'end') areFree = false;
        else if ('next' in message) next = message.next;
        else {
          const hash = idHashOf(message);
          areFree = !wanted.has(next++) || (!seen.has(hash) && ids.offsetsOf(hash)?.length === 0);
          seen.add(hash);
        }
      }
      then(areFree);
      return true;
    });
  }

  #respond(queue: Queue, log: PartitionId, offsets: readonly number[], { respond, commit }: Caller): void {
    const engine = this.#engine;
    const holders = offsets.map((offset) => queue.duplicates?.holderOf(log, offset));
    const added = holders.map((holder) => holder === null);
    const tokens = added.includes(false) && { tokens: holders.map((holder) => holder ?? '') };
    const reply: QueueReply | Fault = holders.includes(undefined)
      ? FORGOTTEN
      : { call: 'confirmJobs', added, ...tokens };
    if (tokens || !this.idsOf(queue).isSettled || this.#homeOf(queue) !== log) commit(reply);
    // A successor may have given the id to a record of another log.
    else if (partitionsOfQueue(engine, queue).length > 1) engine.whenConfirmed((failure) => respond(failure ?? reply));
    else respond(reply);
  }

  /** Call before jobs finish, which frees their ids. It waits for the records that are committed by now, within `msMax`. */
  whenScreened(queue: Queue, msMax: () => number, then: () => void): void {
    const intake = this.#intakeOf(queue);
    if (intake.lags !== false) {
      then();
      return;
    }
    let isWaiting = true;
    const end = (lags: boolean): void => {
      intake.lags = lags;
      timer.cancel();
      if (isWaiting) then();
      isWaiting = false;
    };
    const timer = this.#engine.client.after(Math.max(0, Math.floor(Math.min(WAIT_MS_MAX, msMax()))), () => end(true));
    this.#router.barrierOf(queue, () => end(false));
  }
}

function decide(
  records: readonly StoredMessage[],
  holders: Holders,
  { scheduled }: Inquiry,
): Map<StoredMessage, Verdict> {
  const verdicts = new Map<StoredMessage, Verdict>();
  const admitted = new Map<string, string>();
  for (const record of records) {
    const id = ownIdOf(record.headers);
    if (id === undefined) continue;
    const token = tokenOf(record);
    const latest = holders.get(id)?.findLast(isUnfinished);
    const delayed = scheduled?.get(id)?.held;
    const other = latest
      ? shortToken(latest.token)
      : delayed && tokenOf(delayed) !== token && shortToken(tokenOf(delayed));
    const holder = admitted.get(id) ?? other;
    const follows = latest?.state === 'running' && !admitted.has(id) && replaces(record);
    if (follows) verdicts.set(record, latest.entry.position);
    if (typeof holder === 'string' && !follows) verdicts.set(record, holder);
    else admitted.set(id, shortToken(token));
  }
  return verdicts;
}
