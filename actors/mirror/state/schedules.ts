/** Adds the source's delayed, repeating and half messages and its deduplication ids to this cluster's schedulers. */

import { packEntries, partitionPoint, unpackEntries } from '../../../src/core/delivery/schedule/due-index.ts';
import type { Schedule, ScheduleRecord, Target } from '../../../src/core/delivery/schedule/schedule.ts';
import { assert } from '../../../src/model/assert.ts';
import { id, type PartitionId, SCHEDULER_PARTITIONS, type TopicId } from '../../../src/model/ids.ts';
import type { Task } from '../../messaging/task.ts';
import { damage, NOT_COPIED, type Side } from './side.ts';
import { SnapshotWriter } from './snapshot-writer.ts';
import { schedulerFor } from './survey.ts';

class Output extends SnapshotWriter<ScheduleRecord> {
  payloadEnd = 0;
}

const payloadsOf = (scheduler: PartitionId): PartitionId => id(scheduler + SCHEDULER_PARTITIONS);

/** A read-only topic has no scheduled messages of its own, so nothing is replaced. */
export function* installSchedules(source: Side, own: Side, logs: readonly PartitionId[], token: string): Task {
  const outputs = logs.map((log) => new Output(own.host, log, token));
  for (const output of outputs)
    yield* own.withSchedule(output.log, function* (schedule) {
      output.payloadEnd = schedule.payloadEnd;
      for (const record of schedule.snapshot()) yield* output.add(record);
    });
  for (const log of outputs.length > 0 ? source.schedulerLogs : [])
    yield* source.withSchedule(log, function* (schedule) {
      for (const output of outputs) yield* adopt(source, log, schedule, output);
    });
  for (const output of outputs) {
    yield* output.add({ type: 'payloadEnd', offset: output.payloadEnd });
    yield* output.finish();
  }
}

function payloadOffsets(targets: readonly Target[]): Float64Array {
  const offsets = new Float64Array(
    targets.reduce((sum, { waiting, moving }) => sum + waiting.count + moving.length, 0),
  );
  let count = 0;
  for (const { waiting, moving } of targets)
    for (const entries of [moving, waiting.from({ deliverAt: 0, id: 0 })])
      for (const { offset } of entries) offsets[count++] = offset;
  return offsets.sort();
}

function* adopt(source: Side, log: PartitionId, schedule: Schedule, output: Output): Task {
  const localOf = (topic: TopicId): TopicId | undefined => {
    const local = source.topicOf(topic)?.id;
    return local !== undefined && schedulerFor(log, topic, local) === output.log ? local : undefined;
  };
  const offsets = payloadOffsets(schedule.targets().filter((target) => localOf(target.id.topic) !== undefined));
  const copies = yield* source.copyRecords(payloadsOf(log), offsets, payloadsOf(output.log));
  if (copies.includes(NOT_COPIED)) throw damage(`the copy of log ${payloadsOf(log)} lacks a delayed message`);
  output.payloadEnd = Math.max(output.payloadEnd, (copies.at(-1) ?? -1) + 1);
  const copyOf = (offset: number): number => {
    const at = partitionPoint(offsets.length, (index) => (offsets[index] as number) < offset);
    assert(offsets[at] === offset, 'a delayed message must keep its own payload');
    return copies[at] as number;
  };
  for (const record of schedule.snapshot()) {
    if (!('topic' in record)) continue;
    const topic = localOf(record.topic);
    if (topic === undefined) continue;
    if ('entries' in record) {
      const entries = unpackEntries(record.entries).map((entry) => ({ ...entry, offset: copyOf(entry.offset) }));
      yield* output.add({ ...record, topic, entries: packEntries(entries) });
    }
    // A copy of a topic knows no producer.
    else yield* output.add({ ...record, topic, ...(record.type === 'target' && { epoch: 0, sequence: 0 }) });
  }
}
