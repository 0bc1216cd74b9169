/** Lists the messages that a queue holds by their state, and cancels, removes or retries one by its position. */
import { DEFERRED_START, deferredKindOf } from '../../../src/core/delivery/deferred.ts';
import type { IndexEntry } from '../../../src/core/delivery/index/entry.ts';
import { Page } from '../../../src/core/delivery/index/page.ts';
import type { QueueIndex } from '../../../src/core/delivery/index/queue-index.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { isDeadShelf, subjectOf } from '../../../src/core/delivery/shelves.ts';
import type { Slot } from '../../../src/core/delivery/window.ts';
import { fault } from '../../../src/model/faults.ts';
import type { PublishedMessage, StoredMessage } from '../../../src/model/message.ts';
import { JOB } from '../../../src/model/queues/job.ts';
import type { HeldMessage, MessageState } from '../../../src/model/queues/queue.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { type Found, IndexScan, OffsetRanges } from '../backlog/index-scan.ts';
import { browse, lookupEntry } from '../browsing.ts';
import type { DeadLetterWriter } from '../dead-letter-writer.ts';
import { runOf } from '../job-records.ts';
import type { Moves, Queues, Reads } from '../roles.ts';
import { checkExists, pause, Refusal, refuseIf } from './steps.ts';

const MOVE_RETRY_MS = 20;
const MOVE_ATTEMPTS_MAX = 250;

function stateOfSlot({ state, reason }: Slot): MessageState {
  if (reason === 'completed' || reason === 'cancelled') return reason;
  if (state === 'parked' || state === 'dead') return 'failed';
  return state === 'leased' ? 'running' : state === 'delayed' ? 'retrying' : 'waiting';
}

function mayHaveSlots({ counts }: Queue['window'], state: MessageState): boolean {
  if (state === 'waiting') return counts.ready + counts.blocked > 0;
  if (state === 'retrying') return counts.delayed > 0;
  return state === 'failed' ? counts.parked + counts.dead > 0 : state !== 'delayed';
}

function stateOnShelf(shelf: string | undefined): MessageState {
  const kind = deferredKindOf(shelf);
  if (kind === 'delayed' || kind === 'retrying') return kind;
  if (shelf === undefined || !isDeadShelf(shelf)) return 'waiting';
  const reason = subjectOf(shelf);
  return reason === 'completed' || reason === 'cancelled' ? reason : 'failed';
}

export function stateOf({ window }: Queue, { entry, index }: Found): MessageState {
  const slot = window.get(entry.position);
  return slot === undefined ? stateOnShelf(index?.shelf) : stateOfSlot(slot);
}

const deadShelves = ({ window }: Queue, state: MessageState | undefined): QueueIndex[] =>
  [...(window.shelves?.dead.byName.values() ?? [])].filter(({ shelf }) => stateOnShelf(shelf) === state);

/** Counts the messages that have ended in this state and wait for the mover, unless they are reported as parked. */
export function countEnding(queue: Queue, state: MessageState): number {
  const { window } = queue;
  const shelves = window.counts.dead === 0 && queue.refused > 0 ? [] : deadShelves(queue, state);
  const slots = [...window.dead].filter((slot) => stateOfSlot(slot) === state);
  return shelves.flatMap(({ pieces }) => pieces).reduce((sum, { length }) => sum + length, slots.length);
}

/** Counts the jobs that are reported as parked although they have not failed, because their result may not be stored. */
export function countParkedResults(queue: Queue, state: 'completed' | 'cancelled'): number {
  if (queue.refused === 0) return 0;
  const shelves = queue.parkedOnShelves > 0 ? deadShelves(queue, state) : [];
  const slots = [...queue.window.slots].filter((slot) => slot.state === 'parked' && slot.reason === state);
  return shelves.flatMap(({ pieces }) => pieces).reduce((sum, { length }) => sum + length, slots.length);
}

/** A message of which nothing is known but its state. */
export function plainlyHeld(message: PublishedMessage, state: MessageState): HeldMessage {
  const { topic, partition, offset, timestamp, key, value, headers } = message;
  const untried = { attempts: 0, until: 0, error: '', history: '' };
  return { topic, partition, offset, timestamp, key, value, headers, position: -1, state, ...untried };
}

type Facts = Omit<HeldMessage, keyof PublishedMessage | 'run'> & { readonly report?: Uint8Array | null };

/** What the queue knows of a message without its record. One that was deferred goes by the position that it had. */
export function factsOf(queue: Queue, found: Found, state = stateOf(queue, found)): Facts {
  const { window } = queue;
  const { position, past } = found.entry;
  const slot = window.get(position);
  if (slot !== undefined) {
    const { deliveries: attempts, until, error, history, holder, report } = slot;
    return {
      position,
      state,
      attempts,
      until,
      error,
      history,
      report,
      ...(state === 'running' && holder && { worker: holder }),
    };
  }
  const { deliveries: attempts = 0, error = '', history = '', home = position } = past ?? {};
  const dueAt = window.dueTimeOf(found.entry, found.index?.shelf);
  const until = state === 'delayed' || state === 'retrying' ? Math.max(0, Math.ceil(dueAt)) : 0;
  return {
    position: position >= DEFERRED_START && !queue.settings.jobs ? home : position,
    state,
    attempts,
    until,
    error,
    history,
  };
}

export function heldMessage(
  engine: Queues,
  queue: Queue,
  message: StoredMessage,
  { report, ...facts }: Facts,
): HeldMessage {
  return {
    ...plainlyHeld(message, facts.state),
    ...facts,
    ...(queue.settings.jobs && { run: runOf(engine.client.topics, message) }),
    ...(report && { headers: [...message.headers, { key: JOB.report, value: report }] }),
  };
}

/** The present position of a message, which differs while it is deferred. */
export function* locateHeld(engine: Reads, queue: Queue, position: number): Task<number> {
  const { backlog, shelves } = queue.window;
  if (queue.window.find(position) !== undefined || !(shelves?.retrying.length || shelves?.returning.length))
    return position;
  const ranges = backlog.indexed
    ? new OffsetRanges().add(0, Number.MAX_SAFE_INTEGER)
    : new OffsetRanges().add(position);
  const isIts = (entry: IndexEntry): boolean => entry.position >= DEFERRED_START && entry.past?.home === position;
  const [found] = yield* new IndexScan(engine, queue, ranges, isIts, (index) => index.end > DEFERRED_START).complete();
  return found?.entry.position ?? position;
}

/** Without a state, it lists messages of any. `next` is absent at the end. */
export function* listHeld(
  engine: Reads,
  queue: Queue,
  { state, from: start, messagesMax }: RequestOf<'browseQueue'>,
): Task<{ messages: HeldMessage[]; next?: number }> {
  const { window } = queue;
  const from = state === undefined && messagesMax === 1 && start > 0 ? yield* locateHeld(engine, queue, start) : start;
  const indexesOf = () => {
    const shelves = window.shelves?.all.filter(({ shelf }) => stateOnShelf(shelf) === state) ?? [];
    return state === 'waiting' ? [window.backlog, ...shelves] : shelves;
  };
  const entriesFrom = (position: number) =>
    state === undefined
      ? window.from(position)
      : window.from(position, mayHaveSlots(window, state) ? (slot) => stateOfSlot(slot) === state : null, indexesOf());
  const filter = engine.filterOf(queue);
  const messages: HeldMessage[] = [];
  const next = yield* wait<number | null>((then) =>
    browse(engine, queue, { from, messagesMax, entriesFrom }, then, (message, entry) => {
      if (filter?.(message, queue) === false) return;
      const found = { entry, ...(state === undefined && (window.find(entry.position) as Found | undefined)) };
      messages.push(heldMessage(engine, queue, message, factsOf(queue, found, state)));
    }),
  );
  return { messages, ...(next !== null && { next }) };
}

/**
 * Returns false if the message is finished, or is on its way to another topic.
 * @param action only `cancel` ends a running message, and `remove` leaves no record of a job.
 */
export function* endHeld(
  engine: Moves,
  queue: Queue,
  position: number,
  action: 'cancel' | 'replace' | 'remove',
  recheck?: () => void,
  undo?: string,
): Task<boolean> {
  for (let attempts = 1; ; attempts++) {
    const found = yield* load(engine, queue, position);
    checkExists(engine, queue);
    recheck?.();
    const slot = queue.window.get(position);
    if (found === null || isDeadShelf(found.index?.shelf ?? '')) return false;
    if (slot !== undefined && (slot.state === 'dead' || slot.reason === 'completed' || slot.reason === 'cancelled'))
      return false;
    if (slot?.state === 'leased' && action !== 'cancel') return false;
    if (slot === undefined && !queue.window.backlog.indexed && engine.full)
      throw new Refusal(engine.init.queueBudget.refusal('QUEUE_FULL', 'another cancelled message'));
    const { error, history, attempts: deliveryCount } = factsOf(queue, found);
    const letter = { message: found.message, reason: 'cancelled', error, history, deliveryCount } as const;
    const isRecorded = queue.settings.jobs && action !== 'remove';
    if (isRecorded && !(yield* isWritten(engine, queue, letter, attempts))) continue;
    if (queue.settings.jobs) engine.jobs?.ended(queue, found.message, isRecorded ? 'cancelled' : null, slot);
    if (undo !== undefined && !isRecorded && slot?.state !== 'leased')
      engine.keeper.keepOne(queue, undo, found.entry, found.index?.shelf);
    queue.cancel(position, found.index);
    return true;
  }
}

/** Makes a message ready that is delayed, waits for a retry or has failed. */
export function* retryHeld(engine: Reads, queue: Queue, position: number, recheck: () => void): Task<boolean> {
  const found = position >= DEFERRED_START ? yield* load(engine, queue, position) : null;
  recheck();
  const slot = queue.window.get(position);
  return found?.index ? queue.hurry(found.entry, found.index) : slot !== undefined && queue.retryNow(slot);
}

/** Returns true without waiting, or false after a pause. */
export function* isWritten(
  engine: Moves,
  queue: Queue,
  letter: Parameters<DeadLetterWriter['write']>[1],
  attempts: number,
): Task<boolean> {
  const outcome = engine.deadLetters.write(queue, letter);
  if (outcome === 'refused') refuseIf(engine.deadLetters.refusalOf(queue));
  if (outcome !== 'later') return true;
  refuseIf(attempts < MOVE_ATTEMPTS_MAX ? null : fault('OVERLOADED', 'too many messages are waiting to be moved'));
  yield* pause(engine, MOVE_RETRY_MS);
  return false;
}

/** The result holds for the rest of the turn. */
function load(
  { pages, reader, state }: Reads,
  queue: Queue,
  position: number,
): Task<(Found & { readonly message: StoredMessage }) | null> {
  return wait((then) =>
    pages.browse(queue, position, (waiter) => {
      const { entry, index } = (state.has(queue) && queue.window.find(position)) || {};
      if (entry instanceof Page) {
        pages.load(queue, entry, waiter);
        return false;
      }
      const message = entry === undefined ? 'end' : lookupEntry(reader, queue, entry, waiter);
      if (message === 'loading') return false;
      then(
        message === 'end' || 'next' in message
          ? null
          : { message, entry: entry as IndexEntry, ...(index && { index }) },
      );
      return true;
    }),
  );
}
