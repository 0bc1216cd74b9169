/** Writes the merged state of the schedulers, and copies the payloads of the source's messages. */
import type { Schedule, ScheduleRecord } from '../../../src/core/delivery/schedule/schedule.ts';
import { payloadOffsets, ScheduleMerge } from '../../../src/core/delivery/schedule/translation.ts';
import { id, type PartitionId, SCHEDULER_PARTITIONS, type TopicId } from '../../../src/model/ids.ts';
import type { Task } from '../../messaging/task.ts';
import { damage, NOT_COPIED, type Side } from './side.ts';
import { SnapshotWriter } from './snapshot-writer.ts';
import { schedulerFor } from './survey.ts';

class Output extends SnapshotWriter<ScheduleRecord> {
  readonly merge = new ScheduleMerge();
}

const payloadsOf = (scheduler: PartitionId): PartitionId => id(scheduler + SCHEDULER_PARTITIONS);

export function* installSchedules(source: Side, own: Side, logs: readonly PartitionId[], token: string): Task {
  const outputs = logs.map((log) => new Output(own.host, log, token));
  for (const output of outputs)
    yield* own.withSchedule(output.log, function* (schedule) {
      for (const record of output.merge.keep(schedule)) yield* output.add(record);
    });
  for (const log of outputs.length > 0 ? source.schedulerLogs : [])
    yield* source.withSchedule(log, function* (schedule) {
      for (const output of outputs) yield* adopt(source, log, schedule, output);
    });
  for (const output of outputs) {
    yield* output.add(output.merge.finish());
    yield* output.finish();
  }
}

function* adopt(source: Side, log: PartitionId, schedule: Schedule, output: Output): Task {
  const topicOf = (topic: TopicId): TopicId | undefined => {
    const local = source.topicOf(topic)?.id;
    return local !== undefined && schedulerFor(log, topic, local) === output.log ? local : undefined;
  };
  const offsets = payloadOffsets(schedule, { topicOf });
  const copies = yield* source.copyRecords(payloadsOf(log), offsets, payloadsOf(output.log));
  if (copies.includes(NOT_COPIED)) throw damage(`the copy of log ${payloadsOf(log)} lacks a delayed message`);
  for (const record of output.merge.adopt(schedule, { topicOf }, offsets, copies)) yield* output.add(record);
}
