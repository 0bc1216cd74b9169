/** Lists the messages that a queue holds by their state, and cancels one by its position. */
import { Page } from '../../../src/core/delivery/index/page.ts';
import type { QueueIndex } from '../../../src/core/delivery/index/queue-index.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { isDeadShelf, subjectOf } from '../../../src/core/delivery/shelves.ts';
import type { Slot } from '../../../src/core/delivery/window.ts';
import { fault } from '../../../src/model/faults.ts';
import { JOB } from '../../../src/model/job.ts';
import type { PublishedMessage, StoredMessage } from '../../../src/model/message.ts';
import type { HeldMessage, MessageState } from '../../../src/model/queue.ts';
import type { BrowseRequest } from '../../../src/requests/queues.ts';
import { type Task, wait } from '../../messaging/task.ts';
import { browse, lookupEntry } from '../browsing.ts';
import type { DeadLetterWriter } from '../dead-letter-writer.ts';
import type { Engine } from '../engine.ts';
import { runOf } from '../job-records.ts';
import { checkExists, pause, Refusal, refuseIf } from './steps.ts';

const MOVE_RETRY_MS = 20;
const MOVE_ATTEMPTS_MAX = 250;

function stateOfSlot({ state, reason }: Slot): MessageState {
  if (reason === 'completed' || reason === 'cancelled') return reason;
  if (state === 'parked' || state === 'dead') return 'failed';
  return state === 'leased' ? 'running' : state === 'delayed' ? 'retrying' : 'waiting';
}

function stateOnShelf(shelf: string | undefined): MessageState {
  if (shelf === undefined || !isDeadShelf(shelf)) return 'waiting';
  const reason = subjectOf(shelf);
  return reason === 'completed' || reason === 'cancelled' ? reason : 'failed';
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

/** A message of which nothing is known but its state. */
export function plainlyHeld(message: PublishedMessage, state: MessageState, position = -1): HeldMessage {
  const { topic, partition, offset, timestamp, key, value, headers } = message;
  const untried = { attempts: 0, until: 0, error: '', history: '' };
  return { topic, partition, offset, timestamp, key, value, headers, position, state, ...untried };
}

export function heldMessage(
  { topics }: Engine['client'],
  queue: Queue,
  message: StoredMessage,
  position: number,
  shelf?: string,
): HeldMessage {
  const slot = queue.window.get(position);
  const plain = {
    ...plainlyHeld(message, stateOnShelf(shelf), position),
    ...(queue.settings.jobs && { run: runOf(topics, message) }),
  };
  if (slot === undefined) return plain;
  const { deliveries: attempts, until, error, history, holder, report } = slot;
  const state = stateOfSlot(slot);
  return {
    ...plain,
    ...{ state, attempts, until, error, history },
    ...(report !== null && { headers: [...message.headers, { key: JOB.report, value: report }] }),
    ...(state === 'running' && holder && { worker: holder }),
  };
}

/** Without a state, it lists messages of any. `next` is absent at the end. */
export function* listHeld(
  engine: Engine,
  queue: Queue,
  { state, from, messagesMax }: BrowseRequest,
): Task<{ messages: HeldMessage[]; next?: number }> {
  const { window } = queue;
  const indexesOf = () =>
    state === 'waiting'
      ? [window.backlog, ...(window.shelves?.blocked.byName.values() ?? [])]
      : deadShelves(queue, state);
  const entriesFrom = (position: number) =>
    state === undefined
      ? window.from(position)
      : window.from(position, (slot) => stateOfSlot(slot) === state, indexesOf());
  const filter = engine.filterOf(queue);
  const messages: HeldMessage[] = [];
  const next = yield* wait<number | null>((then) =>
    browse(engine, queue, { from, messagesMax, entriesFrom }, then, (message, { position }) => {
      if (filter?.(message, queue) === false) return;
      const held = heldMessage(
        engine.client,
        queue,
        message,
        position,
        state === undefined ? window.find(position)?.index?.shelf : undefined,
      );
      messages.push(state === undefined ? held : { ...held, state });
    }),
  );
  return { messages, ...(next !== null && { next }) };
}

/** Returns false if the message is finished, or is on its way to another topic. */
export function* cancelHeld(engine: Engine, queue: Queue, position: number, recheck: () => void): Task<boolean> {
  for (let attempts = 1; ; attempts++) {
    const found = yield* load(engine, queue, position);
    checkExists(engine, queue);
    recheck();
    const slot = queue.window.get(position);
    if (found === null || stateOnShelf(found.index?.shelf) !== 'waiting') return false;
    if (slot !== undefined && (slot.state === 'dead' || slot.reason === 'completed' || slot.reason === 'cancelled'))
      return false;
    if (slot === undefined && !queue.window.backlog.indexed && engine.full)
      throw new Refusal(engine.init.queueBudget.refusal('QUEUE_FULL', 'another cancelled message'));
    const letter = { message: found.message, reason: 'cancelled', ...pastOf(slot) } as const;
    if (!queue.settings.jobs || (yield* isWritten(engine, queue, letter, attempts))) {
      queue.cancel(position, found.index);
      return true;
    }
  }
}

const pastOf = (slot: Slot | undefined) => ({
  error: slot?.error ?? '',
  history: slot?.history ?? '',
  deliveryCount: slot?.deliveries ?? 0,
});

/** Returns true without waiting, or false after a pause. */
export function* isWritten(
  engine: Engine,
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
  { pages, reader, state }: Engine,
  queue: Queue,
  position: number,
): Task<{ message: StoredMessage; index: QueueIndex | undefined } | null> {
  return wait((then) =>
    pages.browse(queue, position, (waiter) => {
      const { entry, index } = (state.has(queue) && queue.window.find(position)) || {};
      if (entry instanceof Page) {
        pages.load(queue, entry, waiter);
        return false;
      }
      const message = entry === undefined ? 'end' : lookupEntry(reader, queue, entry, waiter);
      if (message === 'loading') return false;
      then(message === 'end' || 'next' in message ? null : { message, index });
      return true;
    }),
  );
}
