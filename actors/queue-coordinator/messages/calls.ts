/** Handles the requests about single messages of a native queue, and about jobs. */
import { denyIndirect, onTopic } from '../../../src/core/access/indirect.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import type { Slot } from '../../../src/core/delivery/window.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import { MIB } from '../../../src/model/limits.ts';
import { contentBytes, type StoredMessage } from '../../../src/model/message.ts';
import { isForeign, isUnchecked, resultsTopicOf, tokenOf } from '../../../src/model/queues/job.ts';
import { retryTopicOf } from '../../../src/model/queues/named-queue.ts';
import type { HeldMessage, MessageState } from '../../../src/model/queues/queue.ts';
import type { MessageRequest } from '../../../src/requests/calls/queue-messages.ts';
import type { QueueReply } from '../../../src/requests/calls/queues.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { type Task, wait } from '../../messaging/task.ts';
import type { Caller } from '../consumers.ts';
import type { JobHooks } from '../engine.ts';
import { runOf } from '../job-records.ts';
import type { Commits, Moves } from '../roles.ts';
import type { Router } from '../router.ts';
import { settle } from '../settling.ts';
import { countUnstored, findUnstored } from './finished-jobs.ts';
import { endHeld, factsOf, heldMessage, listHeld, locateHeld, plainlyHeld, retryHeld } from './held.ts';
import { JobAdder } from './job-adder.ts';
import { JobIntake } from './job-intake.ts';
import { findHolders, type Holder, type Holders, isUnfinished } from './job-search.ts';
import { JobWatchers } from './job-watchers.ts';
import { KeptOutcomes } from './kept-outcomes.ts';
import { findScheduled, type ScheduledJob, ScheduledJobs } from './scheduled-jobs.ts';
import {
  awaitMoves,
  catchUp,
  checkExists,
  IN_TRANSIT,
  latestRecords,
  partitionsOfQueue,
  type RecordSummary,
  refuseIf,
  serve,
} from './steps.ts';

const FOUND_BYTES_MAX = 4 * MIB;
/** A job can move to another shelf while its page is loaded. */
const CHANGE_ATTEMPTS_MAX = 20;

export class MessageCalls implements JobHooks {
  readonly #engine: Moves & Commits;
  readonly #router: Router;
  readonly #scheduled: ScheduledJobs;
  readonly #intake: JobIntake;
  readonly #adder: JobAdder;
  readonly #watchers: JobWatchers;

  constructor(engine: Moves & Commits, router: Router) {
    this.#engine = engine;
    this.#router = router;
    this.#scheduled = new ScheduledJobs(engine);
    this.#intake = new JobIntake(engine, router, this.#scheduled);
    this.#adder = new JobAdder(engine, router, this.#intake, this.#scheduled);
    this.#watchers = new JobWatchers(engine, router);
    router.screen = this.#intake;
  }

  // ---- JobHooks

  tend(queue: Queue): number {
    this.#watchers.tend(queue);
    if (queue.remains !== undefined) return Number.POSITIVE_INFINITY;
    this.#intake.idsOf(queue).tend();
    return queue.duplicates?.age(this.#engine.now) ?? Number.POSITIVE_INFINITY;
  }

  ended(queue: Queue, message: StoredMessage, state: MessageState | null, slot?: Slot): void {
    this.#watchers.ended(queue, message, state, slot);
    if (queue.remains === undefined) this.#intake.idsOf(queue).remove(message);
  }

  deleted(queue: Queue): void {
    this.#intake.leave(queue);
    this.#watchers.dismiss(this.#engine.whyDeleted(queue), queue);
  }

  refilled(queue: Queue): void {
    this.#intake.leave(queue);
  }

  dismissWatchers(reason: Fault): void {
    this.#watchers.dismiss(reason);
  }

  // ---- requests

  /** Leaves each lease half of its remaining time. */
  settleJobs(queue: Queue, request: RequestOf<'settle'>, caller: Caller): void {
    const engine = this.#engine;
    const msMax = (): number =>
      request.settlements.reduce(
        (ms, { first }) => Math.min(ms, ((queue.window.get(first)?.until || Infinity) - engine.now) / 2),
        Infinity,
      );
    this.#intake.whenScreened(queue, msMax, () => {
      const refusal = engine.state.has(queue) ? caller.recheck() : engine.whyDeleted(queue);
      if (refusal === null) settle(engine, queue, request, caller);
      else caller.respond(refusal);
    });
  }

  handle(queue: Queue, request: MessageRequest, caller: Caller): void {
    const isAboutJobs = request.call === 'changeMessage' ? 'id' in request : request.call !== 'browseQueue';
    if (isAboutJobs && !queue.settings.jobs)
      caller.respond(fault('INVALID_REQUEST', `queue ${queue.ref.name} is not a job queue`));
    else if (request.call === 'addJobs') this.#adder.add(queue, request, caller);
    else if (request.call === 'confirmJobs') this.#intake.confirm(queue, request, caller);
    else if (request.call === 'awaitJobs') this.#watchers.poll(queue, request, caller);
    else if (request.call === 'browseQueue') serve(this.#browse(queue, request, caller), caller);
    else if (request.call === 'findJobs') serve(this.#find(queue, request, caller), caller);
    else if (request.call === 'countJobs') serve(this.#count(queue, caller), caller);
    else serve(this.#change(queue, request, caller), caller);
  }

  /** A topic may have been bound, or a right revoked, while the request waited. */
  #recheck(queue: Queue, { recheck, principal }: Caller, messages: readonly HeldMessage[] = []): void {
    const { security, client } = this.#engine;
    const topics = [...new Set(messages.map(({ topic }) => topic))];
    const rights = topics.map((topic) => onTopic('read', client.topics.get(topic)?.name));
    checkExists(this.#engine, queue);
    refuseIf(recheck() ?? (principal && denyIndirect(security, principal, rights)));
  }

  *#browse(queue: Queue, request: RequestOf<'browseQueue'>, caller: Caller): Task<QueueReply> {
    if (request.among?.length === 0 && request.state !== undefined)
      return { call: request.call, messages: [], count: yield* this.#countUnstored(queue, request.state) };
    const { name } = queue.ref;
    // A dead letter that is missing here because of a redrive must be in its retry topic by the time of the response.
    const retryTopics = name.endsWith('.dlq') ? [retryTopicOf(name.slice(0, -'.dlq'.length))] : [];
    if (request.among !== undefined) {
      const count = request.among.filter((at) => queue.window.find(at)).length;
      if (count < request.among.length) yield* awaitMoves(this.#engine, retryTopics);
      return { call: request.call, messages: [], count };
    }
    yield* catchUp(this.#engine, this.#router, queue);
    const page = yield* listHeld(this.#engine, queue, request);
    if (request.state === undefined && !(yield* awaitMoves(this.#engine, retryTopics)))
      refuseIf(fault('DISK_FULL', 'redriven dead letters are waiting for disk space'));
    this.#recheck(queue, caller, page.messages);
    return { call: request.call, ...page };
  }

  /** Unless a disk is full, it waits until the records of the finished jobs are stored, and returns 0. */
  *#countUnstored(queue: Queue, state: MessageState): Task<number> {
    if (!queue.settings.jobs || (state !== 'completed' && state !== 'cancelled' && state !== 'failed')) return 0;
    const topic = state === 'failed' ? queue.settings.deadLetterTopic : resultsTopicOf(queue.ref.name);
    yield* awaitMoves(this.#engine, [topic]);
    return this.#engine.mover.lacksSpace ? yield* countUnstored(this.#engine, queue, state) : 0;
  }

  *#count(queue: Queue, caller: Caller): Task<QueueReply> {
    yield* catchUp(this.#engine, this.#router, queue);
    const counts = yield* new KeptOutcomes(this.#engine, queue, caller.principal).count();
    this.#recheck(queue, caller);
    return { call: 'countJobs', ...(counts && { counts }) };
  }

  /** Searches the places in the order in which a job passes them, so that none is missed. It covers a prefix of the ids. */
  *#locate(queue: Queue, wanted: readonly string[]) {
    const engine = this.#engine;
    const { jobs: scheduled, answered } = yield* findScheduled(engine, queue, wanted, { withValues: true });
    const ids = wanted.slice(0, answered);
    this.#scheduled.resumeCancellations(queue, scheduled);
    yield* catchUp(engine, this.#router, queue);
    // A scheduler keeps a job until it learns of the append.
    const due = ids.filter((id) => (scheduled.get(id)?.held.until ?? Infinity) <= engine.now);
    for (const [id, record] of yield* latestRecords(engine, queue, due))
      if (record.token !== undefined && record.token === tokenOf((scheduled.get(id) as ScheduledJob).held))
        scheduled.delete(id);
    if (due.length > 0) yield* catchUp(engine, this.#router, queue);
    const routed = new Map(
      partitionsOfQueue(engine, queue).map(({ log }) => [log, this.#router.routedTo(queue.id, log)]),
    );
    const holders: Holders = yield* findHolders(engine, queue, this.#intake.idsOf(queue), ids);
    return { ids, scheduled, holders, routed };
  }

  *#find(queue: Queue, request: RequestOf<'findJobs'>, caller: Caller, isSecondLook = false): Task<QueueReply> {
    const { call, ids: wanted } = request;
    const engine = this.#engine;
    const { ids, scheduled, holders, routed } = yield* this.#locate(queue, wanted);
    const chosen = ids.map((id) => {
      const all = holders.get(id) ?? [];
      const holder = all.findLast(isUnfinished) ?? (scheduled.has(id) ? undefined : all.at(-1));
      return holder && { entry: holder.entry, facts: factsOf(queue, holder) };
    });
    const found: (HeldMessage | undefined)[] = [];
    for (let bytes = 0; found.length < ids.length && bytes < FOUND_BYTES_MAX; ) {
      const { entry, facts } = chosen[found.length] ?? {};
      const record = entry && (yield* wait<StoredMessage | null>((then) => engine.reader.read(entry, then)));
      const held = record && facts ? heldMessage(engine, queue, record, facts) : undefined;
      found.push(held ?? scheduled.get(ids[found.length] as string)?.held);
      bytes += record ? contentBytes(record) : 0;
    }
    const gone = ids.slice(0, found.length).filter((_, index) => found[index] === undefined);
    const latest = yield* latestRecords(engine, queue, gone);
    const topics = gone.length > 0 ? [resultsTopicOf(queue.ref.name), queue.settings.deadLetterTopic] : [];
    const unstored = (yield* awaitMoves(engine, topics)) ? null : yield* findUnstored(engine, queue, gone);
    const messages: HeldMessage[] = [];
    const runs: string[] = [];
    for (const [index, held] of found.entries()) {
      const id = ids[index] as string;
      const ending = unstored?.get(id);
      // A record that was added during the lookup does not hide the job before it.
      const [newest, isPaused] = [latest.get(id), this.#router.paused];
      const isRouted = newest !== undefined && newest.logOffset < (routed.get(newest.log) ?? 0);
      const record = isRouted ? newest : undefined;
      if (ending === null) break;
      // The record may be older than the lookup, if it was behind a transaction that has ended meanwhile.
      if (held === undefined && newest && !isRouted && !isPaused && !isSecondLook)
        return yield* this.#find(queue, request, caller, true);
      // A job that was added behind a running one may have ended first.
      const isLast = record !== undefined && this.#hasBecomeJob(queue, record) && !record.replaces;
      const run = isLast ? runOf(engine.client.topics, record) : '';
      // The id may have been used again by a job whose end is stored.
      const isEarlier = run !== '' && ending?.run !== undefined && ending.run !== run;
      const message =
        held ?? (newest && !isRouted && isPaused ? yield* this.#unrouted(newest) : isEarlier ? undefined : ending);
      if (message !== undefined) messages.push(message);
      runs.push(held?.run ?? run);
    }
    const isGone = request.withFinished && wanted.length === 1 && runs.length === 1 && messages.length === 0;
    const finished = isGone && (yield* new KeptOutcomes(engine, queue, caller.principal).find(wanted[0] as string));
    this.#recheck(queue, caller, finished || messages);
    return finished ? { call, messages: finished, runs, isFinished: true } : { call, messages, runs };
  }

  /** False if the record may have been dropped as a duplicate. */
  #hasBecomeJob({ duplicates }: Queue, record: RecordSummary): boolean {
    return !isUnchecked(record) || (!isForeign(record) && duplicates?.holderOf(record.log, record.logOffset) === null);
  }

  *#unrouted(record: RecordSummary): Task<HeldMessage | undefined> {
    const { reader, client } = this.#engine;
    const message = yield* wait<StoredMessage | null>((then) => reader.read(record, then));
    return message ? { ...plainlyHeld(message, 'waiting'), run: runOf(client.topics, message) } : undefined;
  }

  *#change(queue: Queue, request: RequestOf<'changeMessage'>, caller: Caller): Task<QueueReply> {
    const engine = this.#engine;
    const { call, action, id, position } = request;
    if (id !== undefined) {
      const changed = yield* this.#changeJob(queue, request, id, caller);
      const remaining = action === 'remove' && (yield* this.#remainingStates(queue, id, changed, caller));
      return { call, changed, ...(remaining && { remaining }) };
    }
    const present = yield* locateHeld(engine, queue, position as number);
    return { call, changed: yield* this.#changeAt(queue, request, present, caller) };
  }

  /** It must not fail after a change, which a repeated request would not report. */
  *#remainingStates(queue: Queue, id: string, isChanged: boolean, caller: Caller): Task<MessageState[] | undefined> {
    const engine = this.#engine;
    const holders = isChanged ? undefined : yield* findHolders(engine, queue, this.#intake.idsOf(queue), [id]);
    const finished = yield* new KeptOutcomes(engine, queue, caller.principal).statesOf(id);
    return finished && holders?.get(id)?.some(isUnfinished) ? ['running', ...finished] : finished;
  }

  #changeAt(
    queue: Queue,
    { action, undo }: RequestOf<'changeMessage'>,
    position: number,
    caller: Caller,
  ): Task<boolean> {
    const recheck = (): void => this.#recheck(queue, caller);
    return action === 'retry'
      ? retryHeld(this.#engine, queue, position, recheck)
      : endHeld(this.#engine, queue, position, action, recheck, action === 'remove' ? undo : undefined);
  }

  /** An id has two unfinished jobs if one waits behind the other. The later one goes first, so that it does not start. */
  *#changeJob(queue: Queue, request: RequestOf<'changeMessage'>, id: string, caller: Caller): Task<boolean> {
    const { action } = request;
    const engine = this.#engine;
    const located = yield* this.#locate(queue, [id]);
    const scheduled = located.scheduled.get(id);
    let { holders } = located;
    let changed = false;
    for (let attempts = 0; ; attempts++) {
      const all = holders.get(id) ?? [];
      if (attempts === 0 && scheduled !== undefined && !all.some(isUnfinished)) {
        this.#recheck(queue, caller);
        return yield* this.#scheduled.change(queue, action, scheduled, caller);
      }
      const candidates: readonly Holder[] = all.some(isUnfinished)
        ? all.filter(isUnfinished)
        : changed
          ? []
          : all.slice(-1);
      const holder = candidates.findLast((one) => isSubjectOf(action, one, queue));
      if (holder === undefined) return changed;
      refuseIf(attempts < CHANGE_ATTEMPTS_MAX ? null : IN_TRANSIT);
      const isDone: boolean = yield* this.#changeAt(queue, request, holder.entry.position, caller);
      changed ||= isDone;
      if (isDone && (action === 'retry' || candidates.length === 1)) return true;
      holders = yield* findHolders(engine, queue, this.#intake.idsOf(queue), [id]);
    }
  }
}

function isSubjectOf(
  action: RequestOf<'changeMessage'>['action'],
  { state, entry }: Holder,
  { window }: Queue,
): boolean {
  const slot = window.get(entry.position);
  if (state === 'failed') return action === 'retry' ? slot !== undefined : slot?.state === 'parked';
  if (action === 'retry') return state === 'delayed' || state === 'retrying';
  return isUnfinished({ state }) && (action === 'cancel' || state !== 'running');
}
