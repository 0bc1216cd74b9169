/**
 * Jobs are the messages of a queue with the setting `jobs`. The queue copies each finished job to its results topic, or
 * to its dead-letter topic. The header names, the partitions and the JSON are part of the storage format.
 */

import { hashKey } from '../../records/key-hash.ts';
import { headerBytes, headerText, PROPERTY } from '../../records/properties.ts';
import type { RecordHeader } from '../../records/record.ts';
import { id, type PartitionIndex } from '../ids.ts';
import { KIB } from '../limits.ts';
import { parseQuantity, TIME_UNITS } from '../units.ts';
import { deadLetterTopicOf } from './named-queue.ts';

export const JOB = {
  name: 'job.name',
  /** Overrides the queue's `deliveriesMax`. */
  attempts: 'job.attempts',
  /** Overrides the queue's `backoff`, in the syntax of the command line. The worker applies it. */
  backoff: 'job.backoff',
  /** The job is `delayed` for this many ms, from when the queue reads its record. */
  delay: 'job.delay',
  /** The date in Unix ms for which `delay` stands. The outbox sets it, so that a step of the clock does not shift `run_at`. */
  dueAt: 'job.due-at',
  /** What to do if an unfinished job has the id: `keep` that job, or `replace` it. */
  ifExists: 'job.if-exists',
  /** The time limit of an attempt in ms, and the option `stallsMax`. The worker applies them. */
  runMs: 'job.run-ms',
  stalls: 'job.stalls',
  /** In a report: a {@link ReportEvent}, and the address of the job's record. */
  event: 'job.event',
  source: 'job.source',
  /** Identifies the `add` call that made a job. */
  token: 'job.token',
  /** A {@link JobOutcome}, as JSON. */
  outcome: 'job.outcome',
  /** The worker's report on one attempt. The broker does not read it. */
  report: 'job.report',
} as const;

/** `failed` is for a job that is parked or replaced, and so has no dead letter. */
export type ReportEvent = 'progress' | 'retrying' | 'postponed' | 'failed' | 'stalled';

export interface JobOutcome {
  readonly state: 'completed' | 'failed' | 'cancelled';
  /** Tells apart the jobs that have had the same id. Absent if the job was cancelled during its delay. */
  readonly run?: string | undefined;
  readonly attempts: number;
  /** The timestamp of the job's record. */
  readonly queuedAt?: number | undefined;
  /** See attempt-history.ts. */
  readonly history?: string | undefined;
}

export const resultsTopicOf = (queue: string): string => `${queue}.results`;

/** The topics to which a job queue with the default settings copies its finished jobs. */
export const outcomeTopicsOf = (queue: string): string[] => [resultsTopicOf(queue), deadLetterTopicOf(queue)];

/** A job queue takes the topic of its name, which must not be one that another queue needs. */
export const jobQueueNameProblem = (name: string): string | undefined =>
  /\.(dlq|retry|results)$/.test(name) ? 'the name must not end in .dlq, .retry or .results' : undefined;

/** Each kind of record has a partition of its own, so that listing one does not read the others. */
export const RESULT_PARTITIONS = {
  completed: id<PartitionIndex>(0),
  cancelled: id<PartitionIndex>(1),
  /** Reports on attempts that did not finish their job. */
  reports: id<PartitionIndex>(2),
} as const;

/** The name of a job that has no `job.name` header. */
export const DEFAULT_JOB_NAME = 'default';
export const JOB_NAMES_PER_WORKER_MAX = 1_000;
/** A longer `job.delay` counts as this, which is 1,000 years. */
export const JOB_DELAY_MS_MAX = 1_000 * 365 * 86_400_000;
export const JOB_ID_CHARS_MAX = 256;
export const JOBS_PER_REQUEST_MAX = 1_000;
export const JOB_ATTEMPTS_MAX = 1_000_000;
export const REPORT_BYTES_MAX = 128 * KIB;
/** All reports of one request. */
export const REPORTS_BYTES_MAX = 512 * KIB;

export const isJobId = (text: unknown): text is string =>
  typeof text === 'string' && text.length > 0 && text.length <= JOB_ID_CHARS_MAX && !/[\p{Cc}\p{Cs}\ufffd]/u.test(text);

export const addressOf = (topic: string, { partition, offset }: { partition: number; offset: number }): string =>
  `${topic}:${partition}:${offset}`;

export function parseAddress(text: string): { topic: string; partition: PartitionIndex; offset: number } | null {
  const [, topic, partition, offset] = /^([\w.-]+):(\d{1,5}):(\d{1,15})$/.exec(text) ?? [];
  return topic === undefined ? null : { topic, partition: id(Number(partition)), offset: Number(offset) };
}

/** A job without a usable `message-id` header has its address as its id. */
export function ownIdOf(headers: readonly RecordHeader[]): string | undefined {
  const text = headerText(headers, PROPERTY.messageId);
  return isJobId(text) ? text : undefined;
}

export const tokenOf = ({ headers }: { readonly headers: readonly RecordHeader[] }): string | undefined =>
  headerText(headers, JOB.token);

type Headed = { readonly headers: readonly RecordHeader[] };

/** A redriven job has the outcome of its earlier run, and its delay and its rule for its id no longer apply. */
export const isRedriven = ({ headers }: Headed): boolean => headers.some(({ key }) => key === JOB.outcome);

export const replaces = (message: Headed): boolean =>
  headerText(message.headers, JOB.ifExists) === 'replace' && !isRedriven(message);

/** The ms of a header such as `500` or `1h`. Undefined if it is missing or is not a duration. */
export function headerDuration({ headers }: Headed, name: string): number | undefined {
  const text = headerText(headers, name);
  const ms = text === undefined || text.length > 40 ? undefined : parseQuantity(text, TIME_UNITS);
  return ms !== undefined && ms >= 0 ? ms : undefined;
}

/** Whether the record comes from an ordinary producer or from a redrive, neither of which learns what becomes of it. */
export const isForeign = (message: Headed): boolean =>
  !message.headers.some(({ key }) => key === JOB.token) || isRedriven(message);

/** Whether the record's id may be in use. The other ids are random, or were checked by a coordinator of 0.3.0. */
export const isUnchecked = (message: Headed): boolean =>
  isForeign(message) || message.headers.some(({ key }) => key === JOB.ifExists);

/** The hash that the key index has for the record's `message-id`, or 0. */
export function idHashOf({ headers }: Headed): number {
  const bytes = headerBytes(headers, PROPERTY.messageId);
  return bytes === undefined ? 0 : hashKey(bytes);
}

/** The `message-id` of a report in the results topic. */
export const reportIdOf = (run: string, attempt: number): string => `${run}/${attempt}`;

/** The partition id and the offset of the job's record. See `runOf`. */
export function parseReportId(text: string): readonly [log: number, offset: number] | null {
  const [, log, offset] = /^(\d{1,15}):(\d{1,15})\/\d+$/.exec(text) ?? [];
  return log === undefined ? null : [Number(log), Number(offset)];
}
