/** Builds what a job queue writes to its results topic and its dead-letter topic. */
import type { Ending } from '../../src/core/delivery/window.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import type { NewMessage, PublishedMessage, RecordLocation, StoredMessage } from '../../src/model/message.ts';
import { firstIdOf, type LogOwners } from '../../src/model/mirror/state.ts';
import { addressOf, JOB, type JobOutcome, ownIdOf, RESULT_PARTITIONS, reportIdOf } from '../../src/model/queues/job.ts';
import { isCompacted, type Topic } from '../../src/model/topics/topic.ts';
import { PROPERTY, textHeader } from '../../src/records/properties.ts';
import type { RecordHeader } from '../../src/records/record.ts';

/** A message that leaves its queue for another topic. Only a delayed job has no place in a log. */
export interface Letter {
  readonly message: StoredMessage | PublishedMessage;
  readonly reason: Ending;
  readonly error: string;
  readonly deliveryCount: number;
  readonly history?: string;
  readonly report?: Uint8Array | null;
}

/** A topic of that name may be older than the queue. */
export function checkResultsTopic({ id, name, partitions, settings }: Topic, bound: TopicId): Fault | undefined {
  if (id === bound) return fault('INVALID_REQUEST', `a job queue cannot be bound to its own results, ${name}`);
  const count = Object.keys(RESULT_PARTITIONS).length;
  if (partitions.length >= count && !isCompacted(settings) && settings.keyIndex) return undefined;
  const needed = `${count} partitions, keyIndex and no compaction`;
  return fault('INVALID_SETTING', `topic ${name} exists, but the results of a job queue need ${needed}`);
}

export const isResult = (reason: Ending): reason is 'completed' | 'cancelled' =>
  reason === 'completed' || reason === 'cancelled';

/** Tells apart the jobs that have had the same id. Part of the storage format. */
export const runOf = (topics: LogOwners, { log, logOffset }: RecordLocation): string =>
  `${firstIdOf(topics, log)}:${logOffset}`;

/** A job that is redriven still has the outcome of its earlier run. */
export function withOutcome(
  headers: readonly RecordHeader[],
  { message, reason, deliveryCount, history, report }: Letter,
  topicName: string,
  topics: LogOwners,
): RecordHeader[] {
  const isStored = 'log' in message;
  const outcome: JobOutcome = {
    state: isResult(reason) ? reason : 'failed',
    run: isStored ? runOf(topics, message) : undefined,
    attempts: deliveryCount,
    queuedAt: isStored ? message.timestamp : undefined,
    history: history || undefined,
  };
  const all = headers.filter(({ key }) => key !== JOB.outcome && key !== JOB.report);
  if (ownIdOf(headers) === undefined) all.push(textHeader(PROPERTY.messageId, addressOf(topicName, message)));
  all.push(textHeader(JOB.outcome, JSON.stringify(outcome)));
  if (report) all.push({ key: JOB.report, value: report });
  return all;
}

export const reportRecord = (topic: TopicId, run: string, attempt: number, report: Uint8Array): NewMessage => ({
  topic,
  partition: RESULT_PARTITIONS.reports,
  key: null,
  value: null,
  headers: [textHeader(PROPERTY.messageId, reportIdOf(run, attempt)), { key: JOB.report, value: report }],
});
