/** Reads and moves a queue's messages by position, outside of delivery. */

import { denyIndirect, onTopic } from '../../src/core/access/indirect.ts';
import { LANE_POSITIONS, laneOf } from '../../src/core/delivery/backlog.ts';
import { DEFERRED_START } from '../../src/core/delivery/deferred.ts';
import { deliveryOf } from '../../src/core/delivery/dispatch.ts';
import type { IndexEntry } from '../../src/core/delivery/index/entry.ts';
import { Page } from '../../src/core/delivery/index/page.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import type { Lookup } from '../../src/core/delivery/record-cache.ts';
import type { Principal } from '../../src/model/access/access.ts';
import { storageRefusal } from '../../src/model/budgets/app-storage.ts';
import { THROTTLE_MS_MAX } from '../../src/model/budgets/quota.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { MIB } from '../../src/model/limits.ts';
import { contentBytes, type StoredMessage } from '../../src/model/message.ts';
import { writeRefusal } from '../../src/model/mirror/link.ts';
import type { Delivery } from '../../src/model/queues/queue.ts';
import type { RecordReader, Waiter } from '../delivery/record-reader.ts';
import { gather } from '../messaging/gather.ts';
import type { Recheck } from './rights.ts';
import type { Moves, Reads } from './roles.ts';

const PEEK_BYTES = MIB;
const OLDEST_MS_MAX = 1_000;
const MOVE_RETRY_MS = 20;
const MOVE_TIMEOUT_MS = 20_000;

export interface Browsing {
  readonly from: number;
  readonly messagesMax: number;
  entriesFrom(position: number): Generator<IndexEntry | Page, undefined>;
}

/** An index lists only committed records, whereas the positions of a partition queue go on beyond the end of its log. */
export function lookupEntry(
  reader: RecordReader,
  queue: Queue,
  { position, log, logOffset }: IndexEntry,
  waiter: Waiter,
): Lookup {
  return queue.window.backlog.indexed || position >= DEFERRED_START
    ? reader.lookupCommitted(log, logOffset, waiter)
    : reader.lookup(log, logOffset, waiter);
}

/** Visits messages in the order of their positions. Ends with the next position, or with null at the end of the queue. */
export function browse(
  { reader, pages, state }: Reads,
  queue: Queue,
  { from, messagesMax, entriesFrom }: Browsing,
  then: (next: number | null) => void,
  visit: (message: StoredMessage, entry: IndexEntry) => void,
): void {
  let count = 0;
  let bytes = 0;
  pages.browse(queue, from, (waiter, cursor) => {
    let entries = entriesFrom(cursor.position);
    for (let entry = entries.next().value; entry !== undefined; entry = entries.next().value) {
      // Only its log knows where a partition queue ends.
      const isAtEnd = (): boolean =>
        !queue.window.backlog.indexed &&
        queue.window.deferredFrom === Number.POSITIVE_INFINITY &&
        !(entry instanceof Page) &&
        reader.lookup(entry.log, entry.logOffset, waiter) === 'end';
      if (count >= messagesMax || bytes >= PEEK_BYTES) {
        then(isAtEnd() ? null : cursor.position);
        return true;
      }
      if (entry instanceof Page) {
        if (!state.has(queue)) break;
        pages.load(queue, entry, waiter);
        return false;
      }
      const found = lookupEntry(reader, queue, entry, waiter);
      if (found === 'loading') return false;
      cursor.position = found === 'end' ? DEFERRED_START : entry.position + 1;
      if (found === 'end') entries = entriesFrom(DEFERRED_START);
      else if (!('next' in found)) {
        visit(found, entry);
        count++;
        bytes += contentBytes(found);
      } else if (!queue.window.backlog.indexed && found.next > cursor.position) {
        cursor.position = found.next;
        entries = entriesFrom(found.next);
      }
    }
    then(null);
    return true;
  });
}

export function peek(
  engine: Reads,
  queue: Queue,
  from: number,
  messagesMax: number,
  then: (messages: Delivery[]) => void,
): void {
  const messages: Delivery[] = [];
  const { window } = queue;
  const browsing = { from, messagesMax, entriesFrom: (position: number) => window.from(position) };
  browse(
    engine,
    queue,
    browsing,
    () => then(messages),
    (message, entry) => {
      const deliveries = (window.get(entry.position) ?? entry.past)?.deliveries ?? 0;
      messages.push(deliveryOf(message, entry, 0, deliveries, deliveries > 0));
    },
  );
}

/** Reads the first message of each priority. Reports undefined if there is none, or if reading takes too long. */
export function oldestTimestamp(engine: Reads, queue: Queue, then: (timestamp: number | undefined) => void): void {
  const { backlog } = queue.window;
  const starts = backlog.indexed ? backlog.lanes.map(({ end }) => laneOf(end) * LANE_POSITIONS) : [0];
  const timestamps: number[] = [];
  let isOpen = true;
  const finish = (): void => {
    if (isOpen) then(timestamps.length === 0 ? undefined : Math.max(0, Math.min(...timestamps)));
    isOpen = false;
    timer.cancel();
  };
  const timer = engine.client.after(OLDEST_MS_MAX, finish);
  const settle = gather(starts.length, finish);
  for (const [index, start] of starts.entries())
    peek(engine, queue, start, 1, (messages) => {
      timestamps.push(...messages.map(({ timestamp }) => timestamp));
      settle(index, null);
    });
}

export interface Removal {
  readonly positions: readonly number[];
  /** The topic that receives the messages. */
  readonly moveTo: string | undefined;
  /** The user who asks for the move. It may wait for long, so the rights are checked for each message. */
  readonly principal: Principal | undefined;
  /** Checked after each wait. */
  readonly recheck: Recheck;
  /** Checked right before a message is removed. */
  mayRemove?(position: number): boolean;
  /** The id of the undo entry that keeps the messages. */
  readonly undo?: string | undefined;
}

/** Finishes messages, each atomically with its move. Reports the removed positions, and the fault that ended it early. */
export function removeMessages(
  engine: Moves,
  queue: Queue,
  removal: Removal,
  then: (removed: number[], failure: Fault | null) => void,
): void {
  const { reader, pages, client, mover, deadLetters, security } = engine;
  const { window } = queue;
  const remaining = removal.positions.toSorted((a, b) => b - a);
  const removed: number[] = [];
  const deadline = engine.now + MOVE_TIMEOUT_MS;
  const pacedUntil = engine.now + THROTTLE_MS_MAX;
  let target: TopicId | undefined;
  let failure: Fault | null = null;
  /** Returns false if the move has to wait or has failed. */
  const move = (name: string, message: StoredMessage, retry: () => void): boolean => {
    const rights = [onTopic('read', client.topics.get(message.topic)?.name), onTopic('write', name)];
    failure = denyIndirect(
      security,
      removal.principal,
      target === undefined && !client.topics.get(name) ? [...rights, onTopic('create', name, true)] : rights,
    );
    failure ??= writeRefusal(client.topics.get(name) ?? { name }) ?? storageRefusal(client.metadata.documents, name);
    if (failure !== null) {
      client.after(0, retry);
      return false;
    }
    if (target === undefined) {
      deadLetters.ensureTarget(name, removal.principal, message, (topic) => {
        if (topic.ok) target = topic.value.id;
        else failure = topic.fault;
        client.after(0, retry);
      });
      return false;
    }
    if (client.writes.isWaiting(removal.principal?.user) && engine.now < pacedUntil) {
      client.after(MOVE_RETRY_MS, retry);
      return false;
    }
    const copy = {
      topic: target,
      key: message.key,
      value: message.value,
      headers: message.headers,
      valueFrom: message,
    };
    const refusal = engine.guard.deny(removal.principal, message, copy) ?? mover.move(copy);
    if (refusal === null) {
      client.writes.charge(removal.principal?.user, contentBytes(message));
      return true;
    }
    if (!refusal.retryable || engine.now >= deadline) failure = refusal;
    client.after(MOVE_RETRY_MS, retry);
    return false;
  };
  pages.browse(queue, 0, (waiter, cursor) => {
    failure ??= engine.state.has(queue) ? removal.recheck() : engine.whyDeleted(queue);
    for (; remaining.length > 0 && failure === null; remaining.pop()) {
      const position = remaining.at(-1) as number;
      const { entry, index } = window.find(position) ?? {};
      cursor.position = position;
      if (entry === undefined || removal.mayRemove?.(position) === false) continue;
      if (entry instanceof Page) {
        pages.load(queue, entry, waiter);
        return false;
      }
      const message = lookupEntry(reader, queue, entry, waiter);
      if (message === 'loading') return false;
      if (message === 'end' || 'next' in message) continue;
      if (!window.backlog.indexed) {
        // Deleted records at the head would count as unfinished messages.
        const { log, position: next } = window.backlog.peek();
        const head = next < position ? reader.lookup(log, next, waiter) : 'end';
        if (head === 'loading') return false;
        const gap = head !== 'end' && 'next' in head ? head : undefined;
        if (gap?.isKept) engine.hidden.hide(queue, log, gap.next);
        else if (gap) window.skip(next, gap.next - 1);
        queue.wake();
      }
      const isFar = queue.isFar(position, index);
      if (isFar && !queue.canReach(position) && engine.full)
        failure = fault(
          'INVALID_REQUEST',
          `more than ${queue.settings.unackedMax} unfinished messages precede position ${position}; remove earlier ones first`,
        );
      if (failure !== null) break;
      if (removal.moveTo !== undefined && !move(removal.moveTo, message, waiter.wake)) return false;
      if (removal.undo !== undefined) engine.keeper.keepOne(queue, removal.undo, entry, index?.shelf);
      queue.takeOut(position, index, 'acked', isFar);
      removed.push(position);
    }
    then(removed, failure);
    return true;
  });
}
