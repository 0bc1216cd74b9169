/** A scheduler's persistent state: the waiting messages and the move in flight of each target partition. */

import { unreachable } from '../../../base/assert.ts';
import type { Delegation } from '../../../model/access/access.ts';
import { HeapBudget } from '../../../model/budgets/heap-account.ts';
import { HeapCharge } from '../../../model/budgets/heap-charge.ts';
import type { PartitionIndex, TopicId } from '../../../model/ids.ts';
import { type DueKey, HELD, SCHEDULED_PER_REQUEST_MAX } from '../../../model/queues/schedule.ts';
import { lastSequence } from '../../../records/batch.ts';
import { type DueEntry, packEntries, unpackEntries } from './due-index.ts';
import { HalfMessages, type HalfRecord } from './half-messages.ts';
import { History } from './history.ts';
import { type RepeatRecord, Repeats } from './repeats.ts';
import { SeenIds, type SeenRecord } from './seen-ids.ts';
import { SenderMemory, type SenderRun, Senders } from './senders.ts';
import { WaitingMessages } from './waiting.ts';

export interface TargetId {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}

/** What a retried request needs to rebuild its handles. */
export interface Receipt {
  readonly firstId: number;
  /** The time that the request's delays count from; 0 for absolute times. */
  readonly baseTime: number;
  /** A digit per message, 1 for a duplicate, which has no id. Absent if there is none. */
  readonly dropped?: string;
}

interface StoredEntries {
  readonly entries: Uint8Array;
  readonly hashes?: readonly number[];
}

export const storedEntries = (entries: readonly DueEntry[]): StoredEntries => ({
  entries: packEntries(entries),
  ...(entries.some(({ hash }) => hash) && { hashes: entries.map(({ hash = 0 }) => hash) }),
});

function entriesIn({ entries, hashes }: StoredEntries): DueEntry[] {
  const unpacked = unpackEntries(entries);
  return hashes === undefined ? unpacked : unpacked.map((entry, index) => ({ ...entry, hash: hashes[index] ?? 0 }));
}

/** A step of the clock does not move a date. */
interface DateMark {
  readonly isDate?: boolean;
}

export type TargetChange =
  | ({ readonly type: 'scheduled'; readonly delegation?: Delegation } & DateMark & StoredEntries)
  | ({ readonly type: 'relocated' | 'moveStarted' } & StoredEntries)
  | ({ readonly type: 'cancelled' } & DueKey)
  | ({ readonly type: 'rescheduled'; readonly to: number } & DateMark & DueKey)
  /** `sequenceReset`: the partition lost its tail, so the move is resent in a new producer epoch. */
  | { readonly type: 'moveFinished' | 'sequenceReset' | 'topicDeleted' }
  /** Only in snapshots. */
  | ({ readonly type: 'block' } & StoredEntries)
  /** It may be repeated, so it also carries the recorded users. */
  | {
      readonly type: 'target';
      readonly nextId: number;
      readonly epoch: number;
      readonly sequence: number;
      /** Only in snapshots. */
      readonly senders?: readonly SenderRun[];
      /** For the waiting messages that have no recorded user. */
      readonly assigned?: Delegation;
      /** This user's messages get `assigned` too. */
      readonly replaced?: string;
    };

export type ScheduleRecord =
  | HalfRecord
  | RepeatRecord
  | SeenRecord
  | (TargetId & TargetChange)
  | ({ readonly type: 'receipt'; readonly token: string } & Receipt)
  | {
      readonly type: 'payloadEnd';
      readonly offset: number;
      /** The clock has stepped by this much, and everything but dates moves with it. */
      readonly shiftMs?: number;
      /** Only in snapshots. */
      readonly shifts?: readonly number[];
    };

const RECORD_TYPES: readonly unknown[] = [
  'scheduled',
  'relocated',
  'moveStarted',
  'cancelled',
  'rescheduled',
  'moveFinished',
  'sequenceReset',
  'topicDeleted',
  'block',
  'target',
  'receipt',
  'payloadEnd',
  'half',
  'decided',
  'repeat',
  'repeatTicked',
  'repeatRemoved',
  'idsSeen',
  'idsExpired',
] satisfies ScheduleRecord['type'][];

/** Returns null for an unknown record type. The batch checksum covers the fields. */
export const decodeScheduleRecord = (value: unknown): ScheduleRecord | null =>
  RECORD_TYPES.includes((value as ScheduleRecord | null)?.type) ? (value as ScheduleRecord) : null;

/** With its timer. */
const TARGET_BYTES = 1_350;
const MOVING_ENTRY_BYTES = 100;
/** Keeps a record below the batch limit even with MQTT names of 64 KiB. */
const RUNS_PER_RECORD = 64;
/** A handle stays valid for this many shifts. */
const SHIFTS_MAX = 16;

/** Kept while its topic exists, even if empty, because ids and producer sequences must not restart. */
export interface Target {
  readonly id: TargetId;
  readonly waiting: WaitingMessages;
  readonly senders: Senders;
  /** The messages being appended to the partition. They can no longer be cancelled. */
  moving: readonly DueEntry[];
  nextId: number;
  /** Producer epoch and base sequence of the current or next move. */
  epoch: number;
  sequence: number;
}

const keyOf = ({ topic, partition }: TargetId): string => `${topic}/${partition}`;

const bytesOf = (target: Target | undefined): number =>
  target === undefined ? 0 : TARGET_BYTES + target.waiting.memoryBytes + MOVING_ENTRY_BYTES * target.moving.length;

export class Schedule {
  readonly charge: HeapCharge;
  readonly halves = new HalfMessages();
  readonly repeats = new Repeats();
  readonly seen = new SeenIds();
  readonly senderMemory = new SenderMemory();
  readonly #targets = new Map<string, Target>();
  readonly #receipts = new History<Receipt>(({ dropped = '' }) => dropped);
  readonly #budget: HeapBudget;
  #targetBytes = 0;
  #count = 0;
  #payloadEnd = 0;
  /** Newest first. */
  #shifts: readonly number[] = [];

  constructor(budget = new HeapBudget()) {
    this.#budget = budget;
    this.charge = new HeapCharge(budget);
  }

  /** Number of waiting messages. */
  get count(): number {
    return this.#count;
  }

  /** One past the highest payload offset ever referenced. */
  get payloadEnd(): number {
    return this.#payloadEnd;
  }

  /** The payload log may be deleted up to this offset. */
  get lowestOffset(): number {
    return this.targets().reduce(
      (lowest, { waiting, moving }) => Math.min(lowest, waiting.lowestOffset, ...moving.map(({ offset }) => offset)),
      this.#payloadEnd,
    );
  }

  target(id: TargetId): Target | undefined {
    return this.#targets.get(keyOf(id));
  }

  targets(): Target[] {
    return [...this.#targets.values()];
  }

  /** The handle with its message's present due time, or undefined if that no longer waits. */
  find<Handle extends TargetId & DueKey>(handle: Handle): Handle | undefined {
    let { deliverAt } = handle;
    for (const ms of [0, ...this.#shifts]) {
      deliverAt += ms;
      if (this.target(handle)?.waiting.has({ deliverAt, id: handle.id })) return { ...handle, deliverAt };
    }
    return undefined;
  }

  receipt(token: string): Receipt | undefined {
    return this.#receipts.entries.get(token);
  }

  apply(record: ScheduleRecord): void {
    if (record.type === 'payloadEnd') {
      this.#payloadEnd = record.offset;
      this.#shifts = record.shifts ?? this.#shifts;
      if (record.shiftMs !== undefined) this.#shift(record.shiftMs);
    } else if (record.type === 'half' || record.type === 'decided') this.halves.apply(record);
    else if (record.type === 'repeat' || record.type === 'repeatTicked' || record.type === 'repeatRemoved')
      this.repeats.apply(record);
    else if (record.type === 'idsSeen' || record.type === 'idsExpired') this.seen.apply(record);
    else if (record.type === 'receipt') this.#receipts.set(record.token, record);
    else {
      this.#targetBytes -= bytesOf(this.target(record));
      const target = this.target(record) ?? this.#addTarget(record);
      this.#count -= target.waiting.count;
      this.#change(target, record);
      if (record.type !== 'topicDeleted') this.#count += target.waiting.count;
      this.#targetBytes += bytesOf(this.target(record));
    }
    this.recharge();
  }

  /** Brings the charge up to date, after forgetting the outcomes for which there is no room. */
  recharge(): void {
    const { halves, repeats, seen, senderMemory } = this;
    const { freeBytes } = this.#budget;
    this.#receipts.trim(freeBytes);
    halves.decisions.trim(freeBytes);
    this.charge.set(
      this.#targetBytes + this.#receipts.bytes + halves.bytes + repeats.bytes + seen.bytes + senderMemory.bytes,
    );
  }

  *snapshot(): Generator<ScheduleRecord> {
    yield { type: 'payloadEnd', offset: this.#payloadEnd, ...(this.#shifts.length > 0 && { shifts: this.#shifts }) };
    yield* this.halves.snapshot();
    yield* this.repeats.all();
    yield* this.seen.snapshot();
    for (const [token, receipt] of this.#receipts.entries) yield { ...receipt, type: 'receipt', token };
    for (const { id, waiting, senders, moving, nextId, epoch, sequence } of this.#targets.values()) {
      yield { ...id, type: 'target', nextId, epoch, sequence };
      if (moving.length > 0) yield { ...id, type: 'moveStarted', ...storedEntries(moving) };
      for (const block of waiting.delays.snapshot()) yield { ...id, type: 'block', ...block };
      // Earlier releases have one index, and would append a block to it out of order.
      for (const block of waiting.dates.snapshot()) yield { ...id, type: 'scheduled', isDate: true, ...block };
      const { runs } = senders;
      for (let at = 0; at < runs.length; at += RUNS_PER_RECORD)
        yield {
          ...id,
          type: 'target',
          nextId,
          epoch,
          sequence,
          senders: runs.slice(at, at + RUNS_PER_RECORD).map((run) => ({ ...run })),
        };
    }
  }

  #shift(ms: number): void {
    this.#shifts = [ms, ...this.#shifts].slice(0, SHIFTS_MAX);
    this.seen.shift(ms);
    this.halves.shift(ms);
    for (const target of this.#targets.values()) {
      this.#targetBytes -= bytesOf(target);
      target.waiting.delays.shift(ms);
      this.#targetBytes += bytesOf(target);
    }
  }

  #addTarget({ topic, partition }: TargetId): Target {
    const target = {
      id: { topic, partition },
      waiting: new WaitingMessages(),
      senders: new Senders(this.senderMemory),
      moving: [],
      nextId: 0,
      epoch: 0,
      sequence: 0,
    };
    this.#targets.set(keyOf(target.id), target);
    return target;
  }

  #change(target: Target, change: TargetChange): void {
    const { waiting, senders } = target;
    switch (change.type) {
      case 'scheduled': {
        const entries = entriesIn(change);
        const first = entries[0]?.id ?? target.nextId;
        const { delegation } = change;
        for (const entry of entries) this.#insert(target, entry, change.isDate);
        if (delegation !== undefined && target.nextId > first)
          senders.add({ first, end: target.nextId, waiting: target.nextId - first, delegation });
        break;
      }
      case 'relocated':
        // Messages that were moved, cancelled or rescheduled during the copy keep their old state.
        for (const entry of entriesIn(change)) {
          const isDate = waiting.dates.has(entry);
          if (waiting.remove(entry) !== null) this.#insert(target, entry, isDate);
        }
        break;
      case 'cancelled':
        if (waiting.remove(change) !== null) senders.remove(change.id);
        this.halves.decide({ ...target.id, id: change.id }, false);
        break;
      case 'rescheduled': {
        const entry = waiting.remove(change);
        if (entry !== null) waiting.insert({ ...entry, deliverAt: change.to }, change.isDate);
        if (change.to !== HELD) this.halves.decide({ ...target.id, id: change.id }, true);
        break;
      }
      case 'moveStarted':
        target.moving = entriesIn(change);
        for (const entry of target.moving) if (waiting.remove(entry) !== null) senders.remove(entry.id);
        break;
      case 'moveFinished':
        target.sequence = lastSequence(target.sequence, target.moving.length);
        target.moving = [];
        break;
      case 'sequenceReset':
        target.epoch++;
        target.sequence = 0;
        break;
      case 'topicDeleted':
        for (const { id } of waiting.from({ deliverAt: HELD, id: 0 })) this.halves.decide({ ...target.id, id }, false);
        senders.clear();
        this.#targets.delete(keyOf(target.id));
        break;
      case 'block':
        waiting.delays.restore(change.entries, change.hashes);
        break;
      case 'target':
        target.nextId = change.nextId;
        target.epoch = change.epoch;
        target.sequence = change.sequence;
        for (const run of change.senders ?? []) senders.add(run);
        if (change.assigned !== undefined)
          senders.assign(waiting.from({ deliverAt: 0, id: 0 }), change.assigned, change.replaced);
        break;
      default:
        unreachable(change);
    }
  }

  #insert(target: Target, entry: DueEntry, isDate: boolean | undefined): void {
    target.waiting.insert(entry, isDate);
    target.nextId = Math.max(target.nextId, entry.id + 1);
    this.#payloadEnd = Math.max(this.#payloadEnd, entry.offset + 1);
  }
}

/** Takes the leading entries whose payloads fit `bytesMax`, and always the first one. */
export function takeEntries(
  entries: Iterable<DueEntry>,
  bytesMax: number,
  countMax = SCHEDULED_PER_REQUEST_MAX,
): DueEntry[] {
  const taken: DueEntry[] = [];
  let bytes = 0;
  for (const entry of entries) {
    bytes += entry.size;
    if (taken.length >= countMax || (bytes > bytesMax && taken.length > 0)) break;
    taken.push(entry);
  }
  return taken;
}
