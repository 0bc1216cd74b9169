/** Adds another cluster's delayed, repeating and half messages and its deduplication ids to a scheduler's snapshot. */
import { assert } from '../../../base/assert.ts';
import { partitionPoint } from '../../../base/collections.ts';
import { type IdMap, unknownRecord } from '../translation.ts';
import { packEntries, unpackEntries } from './due-index.ts';
import type { Schedule, ScheduleRecord } from './schedule.ts';

type Topics = Pick<IdMap, 'topicOf'>;

/** The ascending offsets of the payloads that the adopted topics need. */
export function payloadOffsets(schedule: Schedule, ids: Topics): Float64Array {
  const targets = schedule.targets().filter(({ id }) => ids.topicOf(id.topic) !== undefined);
  const offsets = new Float64Array(
    targets.reduce((sum, { waiting, moving }) => sum + waiting.count + moving.length, 0),
  );
  let count = 0;
  for (const { waiting, moving } of targets)
    for (const entries of [moving, waiting.from({ deliverAt: 0, id: 0 })])
      for (const { offset } of entries) offsets[count++] = offset;
  return offsets.sort();
}

/** Returns null for a record that is left behind. */
function translate(record: ScheduleRecord, ids: Topics, copyOf: (offset: number) => number): ScheduleRecord | null {
  const topic = 'topic' in record ? ids.topicOf(record.topic) : undefined;
  switch (record.type) {
    case 'scheduled':
    case 'relocated':
    case 'moveStarted':
    case 'block': {
      if (topic === undefined) return null;
      const entries = unpackEntries(record.entries).map((entry) => ({ ...entry, offset: copyOf(entry.offset) }));
      return { ...record, topic, entries: packEntries(entries) };
    }
    // A copy of a topic knows no producer.
    case 'target':
      return topic === undefined ? null : { ...record, topic, epoch: 0, sequence: 0 };
    case 'cancelled':
    case 'rescheduled':
    case 'moveFinished':
    case 'sequenceReset':
    case 'topicDeleted':
    case 'half':
    case 'decided':
    case 'repeat':
    case 'repeatTicked':
    case 'repeatRemoved':
    case 'idsSeen':
      return topic === undefined ? null : { ...record, topic };
    // These describe the source's scheduler as a whole.
    case 'receipt':
    case 'payloadEnd':
    case 'idsExpired':
      return null;
    default:
      return unknownRecord('scheduler', record);
  }
}

/** A read-only topic has no scheduled messages of its own, so nothing is replaced. */
export class ScheduleMerge {
  #payloadEnd = 0;

  keep(schedule: Schedule): Iterable<ScheduleRecord> {
    this.#payloadEnd = Math.max(this.#payloadEnd, schedule.payloadEnd);
    return schedule.snapshot();
  }

  /** @param copies where the payloads at the {@link payloadOffsets} are in this scheduler's payload log. */
  *adopt(schedule: Schedule, ids: Topics, offsets: Float64Array, copies: Float64Array): Generator<ScheduleRecord> {
    const copyOf = (offset: number): number => {
      const at = partitionPoint(offsets.length, (index) => (offsets[index] as number) < offset);
      assert(offsets[at] === offset, 'a delayed message must keep its own payload');
      return copies[at] as number;
    };
    this.#payloadEnd = Math.max(this.#payloadEnd, (copies.at(-1) ?? -1) + 1);
    for (const record of schedule.snapshot()) {
      const translated = translate(record, ids, copyOf);
      if (translated !== null) yield translated;
    }
  }

  finish(): ScheduleRecord {
    return { type: 'payloadEnd', offset: this.#payloadEnd };
  }
}
