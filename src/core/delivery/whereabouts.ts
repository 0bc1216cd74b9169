/**
 * Tells what a queue has done with a message. A queue keeps nothing about a finished message, so its fate follows from
 * what the queue's totals rule out.
 */
import type { PartitionId } from '../../model/ids.ts';
import { type QueueSettings, RELOCATION_LOG } from '../../model/queues/queue.ts';
import { oneOfStates, type TraceState, type Whereabouts } from '../../model/queues/trace.ts';
import type { Enqueued } from './consumer.ts';
import { deferredKindOf } from './deferred.ts';
import type { IndexEntry, LogUsage } from './index/entry.ts';
import type { Queue } from './queue.ts';
import { isDeadShelf, isStalledShelf, subjectOf } from './shelves.ts';
import type { Slot } from './window.ts';

export interface Inquiry {
  readonly message: Enqueued;
  readonly now: number;
  readonly passesFilter: boolean;
  /** For an indexed queue: every message with a later timestamp was routed to it as it would be now. */
  readonly routedSince: number;
  /** The queue may have replaced one that acknowledged the message. */
  readonly isRecreated?: boolean;
  /** Set if a lane or a shelf has the message. */
  readonly indexed?: { readonly entry: IndexEntry; readonly shelf: string | undefined } | undefined;
}

const FILTERED: Whereabouts = { state: 'skipped', reason: "it does not match the queue's filter" };

const BLOCKED: Whereabouts = { state: 'waiting', reason: 'an earlier message with its key is unfinished' };

const STALLED: Whereabouts = {
  state: 'waiting',
  reason: 'an earlier message of its topic has had to wait for the remote store',
};

const movesExpired = ({ deadLetterExpired, deadLetterTopic }: QueueSettings): boolean =>
  deadLetterExpired && deadLetterTopic !== '';

/** Null if the message is finished, or never was in the queue. */
export function unfinishedState(queue: Queue, inquiry: Inquiry): Whereabouts | null {
  const { window } = queue;
  const { backlog } = window;
  const { log, logOffset } = inquiry.message;
  if (inquiry.indexed !== undefined) {
    const { entry, shelf } = inquiry.indexed;
    if (shelf === undefined) return waiting(queue, inquiry, entry);
    if (deferredKindOf(shelf) !== undefined) return stateOfDeferred(queue, shelf, entry);
    if (isStalledShelf(shelf)) return STALLED;
    if (!isDeadShelf(shelf)) return BLOCKED;
    return queue.refused > 0
      ? { state: 'parked', reason: 'its dead letter cannot be moved' }
      : { state: 'dead-lettered', reason: `${subjectOf(shelf)}; it is being moved` };
  }
  if (!backlog.indexed) {
    const slot = window.get(logOffset);
    return slot ? stateOfSlot(queue, slot, inquiry) : backlog.has(logOffset) ? waiting(queue, inquiry) : null;
  }
  for (const slot of window.slotsAt([logOffset]))
    if (slot.entry.log === log && slot.entry.logOffset === logOffset) return stateOfSlot(queue, slot, inquiry);
  return null;
}

function waiting(queue: Queue, { message, now, passesFilter }: Inquiry, entry?: IndexEntry): Whereabouts {
  const expiresAt = entry && queue.window.backlog.indexed ? entry.expiresAt : queue.expiryOf(message);
  if (!passesFilter) return FILTERED;
  if (queue.deadlineOf(expiresAt, message) < now)
    return { state: 'expired', reason: 'it is removed when its turn comes' };
  if (!queue.stopped) return { state: 'waiting' };
  return {
    state: 'waiting',
    reason: queue.settings.paused ? 'the queue is paused' : 'a parked message blocks the queue',
  };
}

function stateOfDeferred({ window }: Queue, shelf: string, entry: IndexEntry): Whereabouts {
  const { deliveries = 0, error = '' } = entry.past ?? {};
  const history = { ...(deliveries > 0 && { deliveries }), ...(error && { error }) };
  const state = deferredKindOf(shelf);
  if (state === 'delayed' || state === 'retrying') return { state, ...history, until: window.dueTimeOf(entry, shelf) };
  if (state === 'following') return { state: 'waiting', reason: 'a job with its id is running' };
  return { state: 'waiting', ...history, ...(subjectOf(shelf) && { reason: 'no free worker handles its name' }) };
}

function stateOfSlot(queue: Queue, slot: Slot, inquiry: Inquiry): Whereabouts {
  const { state, deliveries, until, error, holder, reason } = slot;
  const history = { ...(deliveries > 0 && { deliveries }), ...(error && { error }), ...(until > 0 && { until }) };
  if (reason === 'completed') return { state: 'acknowledged', ...history };
  if (reason === 'cancelled') return { state: 'dropped', reason: 'it was cancelled', ...history };
  switch (state) {
    case 'ready':
      return { ...waiting(queue, inquiry, slot.entry), ...history };
    case 'blocked':
      return { ...BLOCKED, ...history };
    case 'leased':
      return { state, ...history, ...(holder && { holder }) };
    case 'delayed':
      return { state: 'retrying', ...history };
    case 'parked':
      return {
        state,
        reason: reason ? 'its dead letter cannot be moved' : 'it reached the delivery limit',
        ...history,
      };
    case 'dead':
      return { state: 'dead-lettered', reason: `${reason}; it is being moved`, ...history };
  }
}

/** The state of a message for which {@link unfinishedState} is null. */
export function finishedState(queue: Queue, inquiry: Inquiry): Whereabouts {
  if (!inquiry.passesFilter) return FILTERED;
  const { acked, expired, deadLettered, dropped } = queue.totals;
  const expiresAt = queue.expiryOf(inquiry.message);
  const hadIt = hasHad(queue, inquiry);
  const candidates: [TraceState, boolean][] = [
    ['acknowledged', acked > 0 || inquiry.isRecreated === true],
    ['dead-lettered', deadLettered > 0],
    ['expired', expired > 0 && !movesExpired(queue.settings) && expiresAt > 0 && expiresAt <= inquiry.now],
    ['dropped', dropped > 0],
    ['waiting', mayBeRelocated(queue, inquiry.message.log, inquiry.message.logOffset)],
  ];
  const possible = hadIt === false ? [] : candidates.flatMap(([state, isPossible]) => (isPossible ? state : []));
  if (possible.length > 0) return oneOfStates(hadIt ? possible : [...possible, 'skipped']);
  if (hadIt) return { state: 'unknown', reason: 'the queue does not have it, and has finished no message' };
  const start = queue.window.backlog.indexed ? 'the binding or subscription was made' : 'the queue starts';
  return { state: 'skipped', reason: `it was stored before ${start}` };
}

/** Whether the message was ever the queue's. Undefined if that is no longer known. */
function hasHad({ window, began, totals, settings }: Queue, { message, routedSince }: Inquiry): boolean | undefined {
  const { backlog } = window;
  if (backlog.indexed) return message.timestamp > routedSince || undefined;
  if (began !== undefined) return message.logOffset >= began;
  // A queue of an earlier release reaches back at least as far as the number of messages that it has finished.
  const finished = totals.acked + totals.deadLettered + totals.dropped + (movesExpired(settings) ? 0 : totals.expired);
  const unfinished = [...window.slots].filter(({ entry }) => entry.position > message.logOffset).length;
  return backlog.next - message.logOffset - unfinished <= finished || undefined;
}

/** An entry that refers to a copy in the relocation log no longer names its record. The oldest are relocated first. */
function mayBeRelocated({ window }: Queue, log: PartitionId, offset: number): boolean {
  const isInUse = (range: { log: PartitionId; before: number }): boolean => {
    const usage: LogUsage = { lowest: range.before, bytes: 0 };
    window.measure(range, usage);
    return usage.bytes > 0;
  };
  return isInUse({ log: RELOCATION_LOG, before: Number.POSITIVE_INFINITY }) && !isInUse({ log, before: offset });
}
