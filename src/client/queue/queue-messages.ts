/** Lists the messages of a native queue by their state, and opens, cancels or retries one. */

import { isJobId, JOB_ID_CHARS_MAX, JOBS_PER_REQUEST_MAX, parseAddress } from '../../model/job.ts';
import { MIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import { MESSAGE_STATES, type MessageState, type QueueRef } from '../../model/queue.ts';
import { parseHandle, type ScheduleHandle } from '../../model/schedule.ts';
import { CallboardError, toError } from '../errors.ts';
import type { CallOptions } from '../network/call.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { callOptions, checkOptions, DESTRUCTIVE_CALL_OPTIONS } from '../option-check.ts';
import { oneOf } from '../options.ts';
import type { Topics } from '../topics.ts';
import { DeadLetters } from './dead-letters.ts';
import type { Draft, QueueEntry } from './entries.ts';
import { describeDeadLetter, describeHeld, readDelayed, type Source, sourcesOf } from './entry-sources.ts';
import { findJobs, withReports } from './job-lookup.ts';
import { QueueView } from './queue-view.ts';

export interface ListMessagesOptions extends CallOptions {
  readonly state: MessageState;
  /** From the previous page. */
  readonly cursor?: string | undefined;
  /** Up to 1,000; default 50. A page of large messages is shorter. */
  readonly limit?: number | undefined;
}

/**
 * Only a job queue has the last two. In other queues, `waiting` and a `failed` above 20 count offsets, like `ready` in a
 * queue's description, so a failover can add one.
 */
export type MessageCounts = Record<Exclude<MessageState, 'completed' | 'cancelled'>, number> &
  Partial<Record<'completed' | 'cancelled', number>>;

/** Where a message without a job id is. */
type Place =
  | { readonly handle: ScheduleHandle }
  | { readonly queue: QueueRef; readonly position: number; readonly isDeadLetter?: true };

const LIST_OPTIONS = callOptions('state cursor limit', { strict: true });
const LIMIT_DEFAULT = 50;
const PAGE_BYTES = 4 * MIB;
/** A page may stay short, or even empty, where a filter or a shared dead-letter topic hides many messages. */
const READS_MAX = 32;
const RANK_LENGTH = 3;
const COUNTED_MAX = 20;
const FINAL_STATES: readonly MessageState[] = ['completed', 'cancelled', 'failed'];

const compare = (one: readonly number[], other: readonly number[]): number =>
  one.slice(0, RANK_LENGTH).reduce((order, number, index) => order || number - (other[index] ?? 0), 0);

function parseCursor(state: MessageState, cursor: string | undefined): number[] {
  if (cursor === undefined) return [];
  if (new RegExp(`^${state}(\\.\\d{1,16}){3,5}$`).test(cursor)) return cursor.split('.').slice(1).map(Number);
  throw new CallboardError('INVALID_OPTION', `cursor must come from a list of ${state} messages`);
}

/** It is `admin.queues.messages`. Its methods need the right to read the queue and its topics. */
export class QueueMessages {
  readonly #connection: ReconnectingConnection;
  readonly #topics: Topics;

  /** Use `client.admin().queues.messages` instead. */
  constructor(connection: ReconnectingConnection, topics: Topics) {
    this.#connection = connection;
    this.#topics = topics;
  }

  /**
   * Returns a page, and a cursor if there may be more. Each partition's messages come in the order of their delivery, and
   * completed and cancelled jobs latest first.
   */
  async list(queue: string, options: ListMessagesOptions): Promise<{ messages: QueueEntry[]; cursor?: string }> {
    checkOptions(this.#connection.reporter, 'list()', options, LIST_OPTIONS);
    const state = oneOf('state', options?.state, MESSAGE_STATES);
    const { limit = LIMIT_DEFAULT } = options;
    if (!Number.isInteger(limit) || limit < 1 || limit > JOBS_PER_REQUEST_MAX)
      throw new CallboardError(
        'INVALID_OPTION',
        `limit must be a whole number from 1 to ${JOBS_PER_REQUEST_MAX}, not ${limit}`,
      );
    const start = parseCursor(state, options.cursor);
    const view = await QueueView.open(this.#connection, this.#topics, queue, options);
    const sources = (await sourcesOf(view, state))
      .filter(({ rank, count }) => count > 0 && compare(rank, start) >= 0)
      .sort((one, other) => compare(one.rank, other.rank));
    const drafts: Draft[] = [];
    let reads = 0;
    let bytes = 0;
    for (const source of sources) {
      let from: readonly number[] | undefined = compare(source.rank, start) === 0 ? start.slice(RANK_LENGTH) : [];
      while (from !== undefined) {
        if (drafts.length >= limit || bytes >= PAGE_BYTES || reads++ >= READS_MAX)
          return { messages: await withReports(view, drafts), cursor: [state, ...source.rank, ...from].join('.') };
        const page = await source.read(from, limit - drafts.length);
        drafts.push(...page.drafts);
        for (const { message } of page.drafts) bytes += contentBytes(message);
        from = page.next;
      }
    }
    return { messages: await withReports(view, drafts) };
  }

  async counts(queue: string, options: CallOptions = {}): Promise<MessageCounts> {
    const view = await this.#open('counts()', queue, options);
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
      if (!view.isJobs || !FINAL_STATES.includes(state)) return [state, await countListed(state)] as const;
      // On a full disk, finished jobs wait in their coordinator. The sum is exact if none was stored meanwhile.
      const request = {
        call: 'browseQueue',
        queue: { name: queue },
        state,
        among: [],
        from: 0,
        messagesMax: 1,
      } as const;
      for (let before = -1, reads = 1; ; reads++) {
        const { count: unstored = 0 } = await view.call(request);
        const listed = await countListed(state);
        if (unstored === 0 || listed === before || reads === READS_MAX) return [state, listed + unstored] as const;
        before = listed;
      }
    };
    return Object.fromEntries(await Promise.all(states.map(count))) as MessageCounts;
  }

  /** Resolves with undefined if the queue does not have the message, or no longer. */
  async get(queue: string, id: string, options: CallOptions = {}): Promise<QueueEntry | undefined> {
    const view = await this.#open('get()', queue, options, id);
    const draft = (view.isJobs ? (await findJobs(view, [id])).get(id) : undefined) ?? (await read(view, id));
    return draft && (await withReports(view, [draft]))[0];
  }

  /**
   * Ends an unfinished message, and aborts its signal if it is running. Resolves with false if it had finished otherwise.
   * Cancelling a delayed message also keeps it from the other readers of its topic.
   */
  async cancel(queue: string, id: string, options: CallOptions = {}): Promise<boolean> {
    const view = await this.#open('cancel()', queue, options, id);
    if (view.isJobs) {
      if ((await view.call({ call: 'changeMessage', queue: { name: queue }, action: 'cancel', id })).changed)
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

  /** Makes a delayed, retrying or failed message ready now. A failed one gets all its attempts again. False for any other. */
  async retry(queue: string, id: string, options: CallOptions = {}): Promise<boolean> {
    const view = await this.#open('retry()', queue, options, id);
    const redrive = async (partition: number, offset: number): Promise<boolean> =>
      (await new DeadLetters(this.#connection, this.#topics).redrive(queue, {
        ...options,
        ids: [`${partition}:${offset}`],
      })) > 0;
    if (view.isJobs) {
      if ((await view.call({ call: 'changeMessage', queue: { name: queue }, action: 'retry', id })).changed)
        return true;
      const job = (await findJobs(view, [id])).get(id);
      if (job !== undefined)
        return (
          job.state === 'failed' && job.finishedAt !== undefined && redrive(job.message.partition, job.message.offset)
        );
    }
    const place = await placeOf(view, id);
    if (place === undefined) return false;
    if ('handle' in place)
      return whileScheduled(view.call({ call: 'reschedule', ...place.handle, to: 0, relative: true }));
    const { queue: part, position } = place;
    if (place.isDeadLetter && 'topic' in part) return redrive(part.partition, position);
    return (await view.call({ call: 'changeMessage', queue: part, position, action: 'retry' })).changed;
  }

  async #open(where: string, queue: string, options: CallOptions, ...ids: unknown[]): Promise<QueueView> {
    checkOptions(this.#connection.reporter, where, options, DESTRUCTIVE_CALL_OPTIONS);
    ids.forEach(checkId);
    return QueueView.open(this.#connection, this.#topics, queue, options);
  }
}

/** Reads a short source, because a marker in a dead-letter topic would count as a failure for ever. */
async function countFew({ count, read }: Source): Promise<number> {
  const page = count === 0 || count > COUNTED_MAX ? undefined : await read([], count + 1);
  return page === undefined || page.next !== undefined ? count : page.drafts.length;
}

export function checkId(id: unknown): void {
  if (!isJobId(id))
    throw new CallboardError(
      'INVALID_OPTION',
      `id must be a string of 1 to ${JOB_ID_CHARS_MAX} characters without control characters, not ${typeof id === 'string' ? JSON.stringify(id.slice(0, 40)) : `a value of type ${typeof id}`}`,
    );
}

const whileScheduled = (call: Promise<unknown>): Promise<boolean> =>
  call.then(
    () => true,
    (error) => (toError(error).code === 'UNKNOWN_SCHEDULED' ? false : Promise.reject(error)),
  );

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
    return { queue: (await view.unresolved(deadLetters, partition)).queue, position, isDeadLetter: true };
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
