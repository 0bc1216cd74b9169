/** Lists the messages of a native queue by their state, and opens, cancels, retries or removes them. */

import { MIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import { dropping, type Impact, NO_IMPACT, seenAt } from '../../model/operations/impact.ts';
import { notSeen } from '../../model/operations/impact-text.ts';
import {
  isJobId,
  JOB_ID_CHARS_MAX,
  JOBS_PER_REQUEST_MAX,
  parseAddress,
  RESULT_PARTITIONS,
} from '../../model/queues/job.ts';
import { MESSAGE_STATES, type MessageState, type QueueRef, REMOVABLE_STATES } from '../../model/queues/queue.ts';
import { parseHandle, type ScheduleHandle } from '../../model/queues/schedule.ts';
import { CallboardError, invalidOption, onCode } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { type DestructiveOptions, limitsOf, Operation } from '../operation.ts';
import {
  callOptions,
  checkOptions,
  DESTRUCTIVE_OPTIONS,
  destructiveOptions,
  STRICT_CALL_OPTIONS,
} from '../option-check.ts';
import { type Duration, duration, oneOf, requiredName } from '../options.ts';
import type { Topics } from '../topics.ts';
import { DeadLetters } from './dead-letters.ts';
import type { Draft, QueueEntry } from './entries.ts';
import {
  describeDeadLetter,
  describeHeld,
  heldSources,
  readDelayed,
  resultsOf,
  type Source,
  type SourcePage,
  sourcesOf,
} from './entry-sources.ts';
import {
  FINAL_STATES,
  findAllFinished,
  findByAddress,
  findFailed,
  findJobs,
  jobNameOf,
  withReports,
} from './job-lookup.ts';
import { addCounts, boundNotes, EXAMINED_MAX, exactly, type MatchCount, NO_MATCHES } from './match-count.ts';
import { type ListOrder, Outcomes } from './outcomes.ts';
import { QueueView } from './queue-view.ts';

export interface ListMessagesOptions extends CallOptions {
  readonly state: MessageState;
  /** Only the jobs of this name. A page covers up to 6,400 jobs, so it may be empty and still have a cursor. */
  readonly name?: string | undefined;
  /** For completed, cancelled and failed messages; default `newest`. The others come in the order of their queue. */
  readonly order?: ListOrder | undefined;
  /** From the previous page. */
  readonly cursor?: string | undefined;
  /** Asks for a page of up to this many, at most 1,000. A page of large messages is shorter. By default the list is whole. */
  readonly limit?: number | undefined;
}

/** A running message cannot be removed. */
export type CleanState = Exclude<MessageState, 'running'>;

export interface CleanOptions extends CallOptions {
  /** Only those that finished, or were added if they are unfinished, at least this long ago. By default all. */
  readonly olderThanMs?: Duration | undefined;
}

export interface RetryFailedOptions extends CallOptions {
  /** Only the jobs of this name. */
  readonly name?: string | undefined;
}

/**
 * Only a job queue has the last two. In other queues, `waiting` and a `failed` above 20 count offsets, like `ready` in a
 * queue's description, so a failover can add one.
 */
export type MessageCounts = Record<Exclude<MessageState, 'completed' | 'cancelled'>, number> &
  Partial<Record<'completed' | 'cancelled', number>>;

/** The messages of a state that a count or a clean takes. If it is bounded, they are those from before a time. */
interface Selection {
  readonly view: QueueView;
  readonly isBounded: boolean;
  readonly before: number;
  isOld(draft: Draft): boolean;
}

/** Where a message without a job id is. */
type Place =
  | { readonly handle: ScheduleHandle }
  | { readonly queue: QueueRef; readonly position: number; readonly isDeadLetter?: true };

const LIST_OPTIONS = callOptions('state name order cursor limit', { strict: true });
const COUNT_OPTIONS = callOptions('olderThanMs', { strict: true });
const CLEAN_OPTIONS = destructiveOptions('olderThanMs');
const OTHER_READERS = 'A delayed message is not in its topic yet, so no other reader of the topic gets it either.';
const RETRY_OPTIONS = callOptions('name', { strict: true });
const ORDERS = ['newest', 'oldest'] as const;
/** How many messages are read at a time for a filter or a change. */
const SCANNED_PER_READ = 200;
const CHANGES_AT_ONCE = 100;
const PAGE_BYTES = 4 * MIB;
/** A page may stay short, or even empty, where a filter or a shared dead-letter topic hides many messages. */
const READS_MAX = 32;
const RANK_LENGTH = 3;
const COUNTED_MAX = 20;

const compare = (one: readonly number[], other: readonly number[]): number =>
  one.slice(0, RANK_LENGTH).reduce((order, number, index) => order || number - (other[index] ?? 0), 0);

/** A cursor names its order only if that differs from the state's usual one. */
const cursorLabel = (state: MessageState, order: ListOrder): string =>
  (order === 'newest') === (state === 'completed' || state === 'cancelled') ? state : `${state}-${order}`;

function parseCursor(state: MessageState, { cursor, order }: ListMessagesOptions): [ListOrder, number[]] {
  const isFinal = FINAL_STATES.includes(state);
  if (order !== undefined && !isFinal)
    throw invalidOption(
      `order is only for ${FINAL_STATES.join(', ')}; ${state} messages come in the order of their queue`,
    );
  const orders = order !== undefined ? [oneOf('order', order, ORDERS)] : isFinal ? ORDERS : (['oldest'] as const);
  if (cursor === undefined) return [orders[0] as ListOrder, []];
  const own = orders.find((one) => new RegExp(`^${cursorLabel(state, one)}(\\.\\d{1,16}){3,5}$`).test(cursor));
  if (own !== undefined) return [own, cursor.split('.').slice(1).map(Number)];
  throw invalidOption(`cursor must come from a list of ${state} messages${order ? ' in this order' : ''}`);
}

function nameFilter(view: QueueView, name: string | undefined): (draft: Draft) => boolean {
  if (name === undefined) return () => true;
  requiredName('name', name);
  if (view.isJobs) return ({ message }) => jobNameOf(message) === name;
  throw invalidOption(`queue ${view.name} is not a job queue, so its messages have no name`);
}

/** On a full disk, finished jobs wait in their coordinator, and this is their number. Otherwise it waits until they are stored. */
async function countUnstored(view: QueueView, state: MessageState): Promise<number> {
  if (!view.isJobs || !FINAL_STATES.includes(state)) return 0;
  const queue = { name: view.name };
  return (await view.call({ call: 'browseQueue', queue, state, among: [], from: 0, messagesMax: 1 })).count ?? 0;
}

/** It is `admin.queues.messages`. Its methods need the right to read the queue and its topics. */
export class QueueMessages {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;
  readonly #keeps: boolean;

  /**
   * Use `client.admin().queues.messages` instead.
   * @param keeps an operator's removals can be undone, and an application's cannot.
   */
  constructor(connection: ReconnectingConnection, topics: Topics, keeps: boolean) {
    this.#keeps = keeps;
    this.#connection = connection;
    this.#topics = topics;
  }

  /**
   * Returns the messages in one state. With `limit` it returns a page, and a cursor if there may be more. Each partition's
   * unfinished messages come in the order of their delivery, and finished ones latest first. Parked messages precede the
   * other failed ones.
   */
  async list(queue: string, options: ListMessagesOptions): Promise<{ messages: QueueEntry[]; cursor?: string }> {
    checkOptions(this.#connection.reporter, 'list()', options, LIST_OPTIONS);
    if (options?.limit !== undefined) return this.#page(queue, options, options.limit);
    const messages: QueueEntry[] = [];
    let cursor = options?.cursor;
    do {
      const page = await this.#page(queue, { ...options, cursor }, JOBS_PER_REQUEST_MAX);
      messages.push(...page.messages);
      cursor = page.cursor;
    } while (cursor !== undefined);
    return { messages };
  }

  async #page(
    queue: string,
    options: ListMessagesOptions,
    limit: number,
  ): Promise<{ messages: QueueEntry[]; cursor?: string }> {
    const state = oneOf('state', options.state, MESSAGE_STATES);
    if (!Number.isInteger(limit) || limit < 1 || limit > JOBS_PER_REQUEST_MAX)
      throw invalidOption(`limit must be a whole number from 1 to ${JOBS_PER_REQUEST_MAX}, not ${limit}`);
    const [order, start] = parseCursor(state, options);
    const view = await QueueView.open(this.#connection, this.#topics, queue, options);
    const matches = nameFilter(view, options.name);
    await countUnstored(view, state);
    const sources = (await sourcesOf(view, state, order))
      .filter(({ rank, count }) => count > 0 && compare(rank, start) >= 0)
      .sort((one, other) => compare(one.rank, other.rank));
    const drafts: Draft[] = [];
    let reads = 0;
    let bytes = 0;
    for (const source of sources) {
      let from: readonly number[] | undefined = compare(source.rank, start) === 0 ? start.slice(RANK_LENGTH) : [];
      while (from !== undefined) {
        if (drafts.length >= limit || bytes >= PAGE_BYTES || reads++ >= READS_MAX)
          return {
            messages: await withReports(view, drafts),
            cursor: [cursorLabel(state, order), ...source.rank, ...from].join('.'),
          };
        const wanted = limit - drafts.length;
        let page = await source.read(from, options.name === undefined ? wanted : SCANNED_PER_READ);
        // A cursor can only continue behind a whole read, so one with too many matches is repeated with fewer messages.
        while (page.drafts.filter(matches).length > wanted)
          page = await source.read(from, page.drafts.indexOf(page.drafts.filter(matches)[wanted] as Draft));
        const found = page.drafts.filter(matches);
        drafts.push(...found);
        for (const { message } of found) bytes += contentBytes(message);
        from = page.next;
      }
    }
    return { messages: await withReports(view, drafts) };
  }

  async counts(queue: string, options: CallOptions = {}): Promise<MessageCounts> {
    const view = await this.#open('counts()', queue, options);
    const { counts } = view.isJobs ? await view.call({ call: 'countJobs', queue: { name: queue } }) : {};
    if (counts !== undefined) return counts;
    const states = MESSAGE_STATES.filter((state) => view.isJobs || (state !== 'completed' && state !== 'cancelled'));
    const countListed = async (state: MessageState): Promise<number> => {
      let sum = 0;
      for (const source of await sourcesOf(view, state))
        if (source.markers !== undefined && source.count > 0)
          sum += Math.max(0, source.count - (await source.markers()));
        else sum += state === 'failed' ? await countFew(source) : source.count;
      return sum;
    };
    const count = async (state: MessageState) => {
      // The sum is exact if no job was stored meanwhile.
      for (let before = -1, reads = 1; ; reads++) {
        const unstored = await countUnstored(view, state);
        const listed = await countListed(state);
        if (unstored === 0 || listed === before || reads === READS_MAX) return [state, listed + unstored] as const;
        before = listed;
      }
    };
    return Object.fromEntries(await Promise.all(states.map(count))) as MessageCounts;
  }

  /**
   * Resolves with undefined if the queue does not have the message, or no longer. A job's id names the latest job with that id.
   * Here, in `retry` and in `remove`, the `topic:partition:offset` of a finished job's `message` names that job alone.
   */
  async get(queue: string, id: string, options: CallOptions = {}): Promise<QueueEntry | undefined> {
    const view = await this.#open('get()', queue, options, id);
    const [, finished] = (await findByAddress(view, id)) ?? [];
    const draft =
      finished ?? (view.isJobs ? (await findJobs(view, [id])).get(id) : undefined) ?? (await read(view, id));
    return draft && (await withReports(view, [draft]))[0];
  }

  /**
   * Ends an unfinished message, and aborts its signal if it is running. Resolves with false if it had finished otherwise.
   * Cancelling a delayed message also keeps it from the other readers of its topic.
   */
  cancel(queue: string, id: string, options: DestructiveOptions = {}): Promise<boolean> {
    return this.#end('cancel', queue, id, options);
  }

  /** Makes a delayed, retrying or failed message ready now. A failed one gets all its attempts again. False for any other. */
  async retry(queue: string, id: string, options: CallOptions = {}): Promise<boolean> {
    const view = await this.#open('retry()', queue, options, id);
    const redrive = async (partition: number, offset: number): Promise<boolean> =>
      (await new DeadLetters(this.#connection, this.#topics).redrive(queue, {
        ...options,
        ids: [`${partition}:${offset}`],
      })) > 0;
    const [, finished] = (await findByAddress(view, id)) ?? [];
    if (finished) return finished.state === 'failed' && redrive(finished.message.partition, finished.message.offset);
    if (view.isJobs) {
      if ((await view.call({ call: 'changeMessage', queue: { name: queue }, action: 'retry', id })).changed)
        return true;
      const job = (await findJobs(view, [id])).get(id);
      if (job !== undefined && job.finishedAt === undefined) return false;
      // A failed job stays listed when a later one with its id has finished.
      const failed = job?.state === 'failed' ? job : await findFailed(view, id);
      if (failed !== undefined) return redrive(failed.message.partition, failed.message.offset);
      if (job !== undefined) return false;
    }
    const place = await placeOf(view, id);
    if (place === undefined) return false;
    if ('handle' in place)
      return whileScheduled(view.call({ call: 'reschedule', ...place.handle, to: 0, relative: true }));
    const { queue: part, position } = place;
    if (place.isDeadLetter && 'topic' in part) return redrive(part.partition, position);
    return (await view.call({ call: 'changeMessage', queue: part, position, action: 'retry' })).changed;
  }

  /** Retries all failed messages, and returns their number. A job stays failed while its id is in use. */
  async retryFailed(queue: string, options: RetryFailedOptions = {}): Promise<number> {
    checkOptions(this.#connection.reporter, 'retryFailed()', options, RETRY_OPTIONS);
    const { name: jobName, timeoutMs, signal } = options;
    const view = await QueueView.open(this.#connection, this.#topics, queue, options);
    const matches = nameFilter(view, jobName);
    await countUnstored(view, 'failed');
    // The dead letters go first, because a parked message may become one when it fails again.
    const deadLetters = new DeadLetters(this.#connection, this.#topics);
    const redriven = await deadLetters.redrive(queue, { jobName, timeoutMs, signal });
    return redriven + (await changeAll(view, await heldSources(view, 'failed'), 'retry', matches));
  }

  /**
   * Removes a message that is not running, without a record. In a job queue, it also removes all finished jobs that have
   * had the id, unless `keepFinished` is set. Resolves with false if there is none, or the latest is running. A delayed message is also kept from the other readers of its topic.
   */
  remove(
    queue: string,
    id: string,
    options: DestructiveOptions & { readonly keepFinished?: boolean | undefined } = {},
  ): Promise<boolean> {
    const { keepFinished, ...rest } = options;
    return this.#end('remove', queue, id, rest, keepFinished);
  }

  async #end(
    action: 'cancel' | 'remove',
    queue: string,
    id: string,
    options: DestructiveOptions,
    keepFinished = false,
  ): Promise<boolean> {
    checkOptions(this.#connection.reporter, `${action}()`, options, DESTRUCTIVE_OPTIONS);
    checkId(id);
    const view = await QueueView.open(this.#connection, this.#topics, queue, options);
    view.operation = new Operation(this.#connection, options, this.#keeps && action === 'remove');
    const isEnded = await (action === 'cancel' ? cancel(view, id) : remove(view, id, keepFinished));
    const isInScheduler = isEnded && !view.isJobs && parseHandle(id) !== null;
    view.operation.finish((impact) => (isInScheduler ? ofScheduler(queue, 1) : impact));
    return isEnded;
  }

  /** Counts the messages that {@link clean} would remove. It reads at most 1,000 of them. */
  async count(queue: string, state: CleanState, options: CleanOptions = {}): Promise<MatchCount> {
    checkOptions(this.#connection.reporter, 'count()', options, COUNT_OPTIONS);
    return countSelected(await this.#select(queue, state, options), state);
  }

  /**
   * Removes the messages of any state but `running`, and returns their number. After an error, some may be removed. A dry
   * run counts like {@link count}.
   */
  async clean(queue: string, state: CleanState, options: CleanOptions & DestructiveOptions = {}): Promise<number> {
    checkOptions(this.#connection.reporter, 'clean()', options, CLEAN_OPTIONS);
    const selection = await this.#select(queue, state, options);
    const { view } = selection;
    const areResults = state === 'completed' || state === 'cancelled';
    const [part] = areResults ? [] : await view.parts();
    const operation = new Operation(this.#connection, options, this.#keeps);
    view.operation = operation;
    // The broker refuses this if the queue is protected, or its messages could not be kept.
    if (part) await view.call({ call: 'removeMessages', queue: part.queue, positions: [], validateOnly: true });
    operation.saw('time', view.now);
    // A message can also enter the state later, or bring an earlier timestamp.
    const shown = seenAt(options.seen, 'count');
    const excess = shown === undefined ? 0 : (await countSelected(selection, state)).count - shown;
    if (excess > 0) throw CallboardError.from(notSeen(excess));
    const found = operation.isDryRun
      ? await countSelected(selection, state)
      : exactly(await this.#clean(selection, state, options));
    operation.saw('count', found.countMax);
    const isInScheduler = state === 'delayed' && !view.isJobs && found.count > 0;
    if (operation.isDryRun && isInScheduler) await checkScheduled(view);
    operation.finish((): Impact => {
      const notes = boundNotes(found);
      if (areResults) return { ...NO_IMPACT, deleted: found.count, notes };
      return isInScheduler
        ? ofScheduler(queue, found.count)
        : dropping({ kind: 'queue', name: queue }, found.count, ...notes);
    });
    return found.count;
  }

  async #clean(
    { view, isBounded, before, isOld }: Selection,
    state: CleanState,
    options: DestructiveOptions,
  ): Promise<number> {
    if (state === 'completed' || state === 'cancelled') {
      const topic = await resultsOf(view, state);
      if (topic === undefined || (isBounded && before <= 0)) return 0;
      const outcomes = await Outcomes.open(view, topic, RESULT_PARTITIONS[state]);
      const [younger, end] = await outcomes.offsetsFrom(before);
      return outcomes.removeAll(outcomes.start, isBounded ? younger : end);
    }
    if (state !== 'failed') return changeAll(view, await sourcesOf(view, state), 'remove', isOld);
    const letters = { ...limitsOf(options), ...(isBounded && { before: Math.max(0, before) }) };
    const count = await new DeadLetters(this.#connection, this.#topics, view.operation).delete(view.name, letters);
    return count + (await changeAll(view, await heldSources(view, state), 'remove', isOld));
  }

  async #select(queue: string, state: CleanState, options: CleanOptions & DestructiveOptions): Promise<Selection> {
    oneOf('state', state, REMOVABLE_STATES);
    const ageMs = duration('olderThanMs', options.olderThanMs ?? 0);
    const view = await QueueView.open(this.#connection, this.#topics, queue, options);
    if (state === 'delayed' && ageMs > 0 && !view.isJobs)
      throw invalidOption('olderThanMs cannot be used with the delayed messages of a plain queue');
    const seenTime = seenAt(options.seen, 'time');
    const isBounded = ageMs > 0 || seenTime !== undefined;
    const before = (seenTime ?? view.now) - ageMs + Number(seenTime !== undefined && ageMs === 0);
    // A message in a scheduler has no time but the one at which it is due.
    const isOld = ({ message }: Draft): boolean =>
      message.offset < 0 ? ageMs === 0 : !isBounded || message.timestamp < before;
    await countUnstored(view, state);
    return { view, isBounded, before, isOld };
  }

  async #open(where: string, queue: string, options: CallOptions, ...ids: unknown[]): Promise<QueueView> {
    checkOptions(this.#connection.reporter, where, options, STRICT_CALL_OPTIONS);
    ids.forEach(checkId);
    return QueueView.open(this.#connection, this.#topics, queue, options);
  }
}

async function countSelected({ view, isBounded, before, isOld }: Selection, state: CleanState): Promise<MatchCount> {
  let total = NO_MATCHES;
  let budget = EXAMINED_MAX;
  for (const source of await sourcesOf(view, state)) {
    const all = { count: source.count, countMax: source.count };
    const known = !isBounded ? all : ((await source.countOlder?.(before)) ?? { ...all, count: 0 });
    // Only its messages tell how much of a log of outcomes is markers, or belongs to other queues.
    const mayHaveOthers = source.count <= budget && (state === 'failed' || source.markers !== undefined);
    const examined = mayHaveOthers || known.count < known.countMax ? Math.min(budget, source.count) : 0;
    budget -= examined;
    const matches = await countMatches(source, examined, isOld);
    const countMax = Math.min(known.countMax, matches + source.count - examined);
    const count = examined === source.count ? matches : Math.min(countMax, Math.max(known.count, matches));
    total = addCounts(total, { count, countMax: Math.max(count, countMax) });
  }
  return total;
}

const ofScheduler = (name: string, count: number): Impact => ({
  ...dropping({ kind: 'queue', name }, count, OTHER_READERS),
  deleted: count,
});

/** The dry run of one cancellation checks the right to delete from the topic. */
async function checkScheduled(view: QueueView): Promise<void> {
  const source = (await sourcesOf(view, 'delayed')).find(({ count }) => count > 0);
  const [first] = (await source?.read([], 1))?.drafts ?? [];
  if (first !== undefined) await changeByPlace(view, first.id, 'remove');
}

async function cancel(view: QueueView, id: string): Promise<boolean> {
  if (view.isJobs) {
    if ((await view.call({ call: 'changeMessage', queue: { name: view.name }, action: 'cancel', id })).changed)
      return true;
    // The response to a first request may have been lost.
    const job = (await findJobs(view, [id])).get(id);
    if (job !== undefined) return job.state === 'cancelled';
  }
  const place = await placeOf(view, id);
  if (place === undefined || 'isDeadLetter' in place) return false;
  if ('handle' in place) return whileScheduled(view.call({ call: 'cancelScheduled', ...place.handle }));
  return (await view.call({ call: 'changeMessage', ...place, action: 'cancel' })).changed;
}

async function remove(view: QueueView, id: string, keepFinished: boolean): Promise<boolean> {
  if (!view.isJobs || keepFinished) return change(view, id, 'remove');
  const [kept, job] = (await findByAddress(view, id)) ?? [];
  if (kept && job) return kept.remove(job.message.offset).then(() => true);
  const { changed, remaining } = await view.call({
    call: 'changeMessage',
    queue: { name: view.name },
    action: 'remove',
    id,
  });
  const isRemoved = changed || (await changeByPlace(view, id, 'remove'));
  if (remaining === undefined) await Promise.all(FINAL_STATES.map((state) => countUnstored(view, state)));
  const finished = await findAllFinished(view, id, remaining, remaining !== undefined);
  for (const [outcomes, { message }] of finished) await outcomes.remove(message.offset);
  if (isRemoved || finished.length === 0) return isRemoved;
  if (remaining?.includes('running') === false) return true;
  const { messages } = await view.call({ call: 'findJobs', queue: { name: view.name }, ids: [id] });
  return messages[0]?.state !== 'running';
}

/** Retries or removes an unfinished or parked message. It also removes the dead letter of a plain queue. */
async function change(view: QueueView, id: string, action: 'retry' | 'remove'): Promise<boolean> {
  if (view.isJobs && (await view.call({ call: 'changeMessage', queue: { name: view.name }, action, id })).changed)
    return true;
  return changeByPlace(view, id, action);
}

async function changeByPlace(view: QueueView, id: string, action: 'retry' | 'remove'): Promise<boolean> {
  const place = await placeOf(view, id);
  if (place === undefined) return false;
  if ('handle' in place)
    return action === 'remove' && whileScheduled(view.call({ call: 'cancelScheduled', ...place.handle }));
  const { queue, position, isDeadLetter } = place;
  if (!isDeadLetter) return (await view.call({ call: 'changeMessage', queue, position, action })).changed;
  // Other queues may share the dead-letter topic.
  if ((await read(view, id)) === undefined) return false;
  return (await view.call({ call: 'removeMessages', queue, positions: [position] })).count > 0;
}

/** Reads no more messages than each source had at first, so that it does not chase a producer. Reading an empty one checks the rights. */
async function changeAll(
  view: QueueView,
  sources: readonly Source[],
  action: 'retry' | 'remove',
  matches: (draft: Draft) => boolean,
): Promise<number> {
  // By its position, a job needs no lookup, and a later one with its id is spared.
  const changeOne = async ({ id, position }: Draft): Promise<boolean> =>
    position === undefined || action === 'retry'
      ? change(view, id, action)
      : (await view.call({ call: 'changeMessage', queue: { name: view.name }, position, action })).changed;
  let count = 0;
  for (const source of sources)
    for (let left = Math.max(1, source.count), from: SourcePage['next'] = []; left > 0 && from !== undefined; ) {
      const { drafts, next }: SourcePage = await source.read(from, Math.min(left, CHANGES_AT_ONCE));
      const changed = await Promise.all(drafts.filter(matches).map(changeOne));
      count += changed.filter(Boolean).length;
      [left, from] = [left - drafts.length, next];
    }
  return count;
}

/** Examines the first `limit` messages. It reads at least one, which checks the rights. */
async function countMatches(source: Source, limit: number, matches: (draft: Draft) => boolean): Promise<number> {
  let count = 0;
  for (let left = Math.max(1, limit), from: SourcePage['next'] = []; left > 0 && from !== undefined; ) {
    const { drafts, next }: SourcePage = await source.read(from, Math.min(left, SCANNED_PER_READ));
    count += drafts.filter(matches).length;
    [left, from] = [left - Math.max(1, drafts.length), next];
  }
  return Math.min(limit, count);
}

/** Reads a short source, because a marker in a dead-letter topic would count as a failure for ever. */
async function countFew({ count, read }: Source): Promise<number> {
  const page = count === 0 || count > COUNTED_MAX ? undefined : await read([], count + 1);
  return page === undefined || page.next !== undefined ? count : page.drafts.length;
}

export function checkId(id: unknown): void {
  if (!isJobId(id))
    throw invalidOption(
      `id must be a string of 1 to ${JOB_ID_CHARS_MAX} characters without control characters, not ${typeof id === 'string' ? `${JSON.stringify(id.slice(0, 40))}${id.length > 40 ? `… with ${id.length} characters` : ''}` : `a value of type ${typeof id}`}`,
    );
}

const whileScheduled = (call: Promise<unknown>): Promise<boolean> =>
  call.then(() => true, onCode('UNKNOWN_SCHEDULED', false));

/** An id is a handle of the scheduler, a position in an indexed queue, or the address of a record. */
async function placeOf(view: QueueView, id: string): Promise<Place | undefined> {
  const handle = parseHandle(id);
  if (handle !== null) return (await view.sources()).has(handle.topic) ? { handle } : undefined;
  const { name, definition, isJobs } = view;
  if (/^\d{1,16}$/.test(id) && Number.isSafeInteger(Number(id)))
    return definition.kind === 'indexed' && !isJobs ? { queue: { name }, position: Number(id) } : undefined;
  const address = isJobs ? null : parseAddress(id);
  if (address === null) return undefined;
  const { partition, offset: position } = address;
  const deadLetters = address.topic === definition.settings.deadLetterTopic ? await view.deadLetters() : undefined;
  if (deadLetters?.partitions[partition] !== undefined)
    return { queue: (await Outcomes.open(view, deadLetters, partition)).queue, position, isDeadLetter: true };
  for (const { queue } of await view.parts())
    if ('topic' in queue && queue.partition === partition && (await view.nameOf(queue.topic)) === address.topic)
      return { queue, position };
  return undefined;
}

async function read(view: QueueView, id: string): Promise<Draft | undefined> {
  const place = await placeOf(view, id);
  if (place === undefined) return undefined;
  if ('handle' in place) {
    const { topic, partition, deliverAt, id: number } = place.handle;
    const after = number > 0 ? { deliverAt, id: number - 1 } : { deliverAt: Math.max(0, deliverAt - 1), id: 2 ** 48 };
    return (await readDelayed(view, { topic, partition }, after, 1)).drafts.find((draft) => draft.id === id);
  }
  const { queue, position } = place;
  const [held] = (await view.call({ call: 'browseQueue', queue, from: position, messagesMax: 1 })).messages;
  if (held?.position !== position) return undefined;
  const deadLetters = place.isDeadLetter && (await view.deadLetters());
  return deadLetters ? describeDeadLetter(view, deadLetters, held) : describeHeld(view, queue, held);
}
