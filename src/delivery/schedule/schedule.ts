/** A scheduler's persistent state: the waiting messages and the move in flight of each target partition. */
import { unreachable } from '../../model/assert.ts';
import { lastSequence } from '../../model/batch.ts';
import type { PartitionIndex, TopicId } from '../../model/ids.ts';
import { type DueKey, HELD, SCHEDULED_PER_REQUEST_MAX } from '../../model/schedule.ts';
import { type DueEntry, DueIndex, packEntries, unpackEntries } from './due-index.ts';
import { HalfMessages, type HalfRecord } from './half-messages.ts';

export interface TargetId {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}

/** What a retried request needs to rebuild its handles. */
export interface Receipt {
  readonly firstId: number;
  /** The time that the request's delays count from; 0 for absolute times. */
  readonly baseTime: number;
}

/** `entries` are packed with {@link packEntries}. */
export type TargetChange =
  | { readonly type: 'scheduled' | 'relocated' | 'moveStarted'; readonly entries: Uint8Array }
  | ({ readonly type: 'cancelled' } & DueKey)
  | ({ readonly type: 'rescheduled'; readonly to: number } & DueKey)
  /** `sequenceReset`: the partition lost its tail, so the move is resent in a new producer epoch. */
  | { readonly type: 'moveFinished' | 'sequenceReset' | 'topicDeleted' }
  /** Only in snapshots. */
  | { readonly type: 'block'; readonly entries: Uint8Array }
  | { readonly type: 'target'; readonly nextId: number; readonly epoch: number; readonly sequence: number };

export type ScheduleRecord =
  | HalfRecord
  | (TargetId & TargetChange)
  | ({ readonly type: 'receipt'; readonly token: string } & Receipt)
  | { readonly type: 'payloadEnd'; readonly offset: number };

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
] satisfies ScheduleRecord['type'][];

/** Returns null for an unknown record type. The batch checksum covers the fields. */
export const decodeScheduleRecord = (value: unknown): ScheduleRecord | null =>
  RECORD_TYPES.includes((value as ScheduleRecord | null)?.type) ? (value as ScheduleRecord) : null;

/** A retry is recognized among this many of the latest requests. */
const RECEIPTS_MAX = 10_000;

/** Kept while its topic exists, even if empty, because ids and producer sequences must not restart. */
export interface Target {
  readonly id: TargetId;
  readonly waiting: DueIndex;
  /** The messages being appended to the partition. They can no longer be cancelled. */
  moving: readonly DueEntry[];
  nextId: number;
  /** Producer epoch and base sequence of the current or next move. */
  epoch: number;
  sequence: number;
}

const keyOf = ({ topic, partition }: TargetId): string => `${topic}/${partition}`;

export class Schedule {
  readonly halves = new HalfMessages();
  readonly #targets = new Map<string, Target>();
  readonly #receipts = new Map<string, Receipt>();
  #count = 0;
  #payloadEnd = 0;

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

  receipt(token: string): Receipt | undefined {
    return this.#receipts.get(token);
  }

  apply(record: ScheduleRecord): void {
    if (record.type === 'payloadEnd') this.#payloadEnd = record.offset;
    else if (record.type === 'half' || record.type === 'decided') this.halves.apply(record);
    else if (record.type === 'receipt') {
      this.#receipts.set(record.token, record);
      if (this.#receipts.size > RECEIPTS_MAX) this.#receipts.delete(this.#receipts.keys().next().value as string);
    } else {
      const target = this.target(record) ?? this.#addTarget(record);
      this.#count -= target.waiting.count;
      this.#change(target, record);
      if (record.type !== 'topicDeleted') this.#count += target.waiting.count;
    }
  }

  *snapshot(): Generator<ScheduleRecord> {
    yield { type: 'payloadEnd', offset: this.#payloadEnd };
    yield* this.halves.snapshot();
    for (const [token, { firstId, baseTime }] of this.#receipts) yield { type: 'receipt', token, firstId, baseTime };
    for (const { id, waiting, moving, nextId, epoch, sequence } of this.#targets.values()) {
      yield { ...id, type: 'target', nextId, epoch, sequence };
      if (moving.length > 0) yield { ...id, type: 'moveStarted', entries: packEntries(moving) };
      for (const entries of waiting.snapshot()) yield { ...id, type: 'block', entries };
    }
  }

  #addTarget({ topic, partition }: TargetId): Target {
    const target = { id: { topic, partition }, waiting: new DueIndex(), moving: [], nextId: 0, epoch: 0, sequence: 0 };
    this.#targets.set(keyOf(target.id), target);
    return target;
  }

  #change(target: Target, change: TargetChange): void {
    const { waiting } = target;
    switch (change.type) {
      case 'scheduled':
        for (const entry of unpackEntries(change.entries)) this.#insert(target, entry);
        break;
      case 'relocated':
        // Messages that were moved, cancelled or rescheduled during the copy keep their old state.
        for (const entry of unpackEntries(change.entries))
          if (waiting.remove(entry) !== null) this.#insert(target, entry);
        break;
      case 'cancelled':
        waiting.remove(change);
        this.halves.decide({ ...target.id, id: change.id }, false);
        break;
      case 'rescheduled': {
        const entry = waiting.remove(change);
        if (entry !== null) waiting.insert({ ...entry, deliverAt: change.to });
        if (change.to !== HELD) this.halves.decide({ ...target.id, id: change.id }, true);
        break;
      }
      case 'moveStarted':
        target.moving = unpackEntries(change.entries);
        for (const entry of target.moving) waiting.remove(entry);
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
        this.#targets.delete(keyOf(target.id));
        break;
      case 'block':
        waiting.restore(change.entries);
        break;
      case 'target':
        target.nextId = change.nextId;
        target.epoch = change.epoch;
        target.sequence = change.sequence;
        break;
      default:
        unreachable(change);
    }
  }

  #insert(target: Target, entry: DueEntry): void {
    target.waiting.insert(entry);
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
