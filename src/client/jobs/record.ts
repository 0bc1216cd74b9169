/** Turns a job into a message, and the description of a message into that of a job. */

import { inspect } from 'node:util';
import { parseBackoff, showBackoff } from '../../model/queues/backoff.ts';
import { isJobId, JOB, JOB_ATTEMPTS_MAX, JOB_ID_CHARS_MAX } from '../../model/queues/job.ts';
import type { Backoff } from '../../model/queues/queue.ts';
import { isIntegerIn, mergeQueueSettings, PRIORITY_MAX } from '../../model/queues/queue-settings.ts';
import { headerNumber, PROPERTY } from '../../records/properties.ts';
import { CallboardError, invalidOption } from '../errors.ts';
import type { OutgoingMessage } from '../message.ts';
import { advice, CALL_NAMES, type OptionRules, rulesOf } from '../option-check.ts';
import { duration } from '../options.ts';
import type { QueueEntry } from '../queue/entries.ts';
import type { ReceivedMessage } from '../received-message.ts';
import type { Reporter } from '../reporter.ts';
import { thrownMessage } from '../thrown.ts';
import type { JobInfo, JobOptions } from './types.ts';

export interface JobMessage extends OutgoingMessage {
  readonly headers: Record<string, string>;
}

export const JOB_OPTION_NAMES = {
  id: 1,
  attempts: 1,
  backoff: 1,
  delayMs: 1,
  priority: 1,
  key: 1,
  replace: 1,
  runMsMax: 1,
  stallsMax: 1,
} as const;

/** What BullMQ's users would write. */
export const JOB_RULES: Omit<OptionRules, 'names'> = {
  strict: true,
  advised: {
    jobId: 'use id',
    ...advice(
      'deduplication debounce',
      'use id, and replace: true to debounce; to throttle, see docs/guides/job-patterns.md#replacing-and-debouncing in the callboard package',
    ),
    ...advice('timeout ttl', 'use runMsMax, or the timeoutMs of work() for all jobs'),
    maxStalledCount: 'use stallsMax',
    ...advice('opts options', 'give the options beside name and data'),
    ...advice('repeat cron everyMs', 'use schedule()'),
    ...advice('removeOnComplete removeOnFail', 'give keepCompleted and keepFailed to client.jobs()'),
  },
};
export const ADD_OPTIONS = rulesOf<JobOptions & typeof CALL_NAMES>({ ...JOB_OPTION_NAMES, ...CALL_NAMES }, JOB_RULES);

/** The longest that a timer can wait. */
export const RUN_MS_MAX = 2 ** 31 - 1;

function wholeNumber(name: string, value: number, min: number, max: number): string {
  if (isIntegerIn(value, min, max)) return String(value);
  throw invalidOption(
    `${name} must be a whole number from ${min} to ${max}, not ${typeof value === 'string' ? 'text' : value}`,
  );
}

/** Undefined unless a queue would accept it. */
export function validBackoff(given: unknown): Backoff | undefined {
  const fixed = typeof given === 'number' ? { type: 'fixed', delayMs: given } : given;
  const backoff = (typeof fixed === 'string' ? parseBackoff(fixed) : fixed) as Backoff | undefined;
  return backoff !== undefined && mergeQueueSettings(undefined, { backoff }, true).ok ? backoff : undefined;
}

/** A Set or a Map becomes `{}`, so only such text is worth a second look. */
function warnOfCollections(what: string, value: unknown, reporter: Reporter): void {
  JSON.stringify(value, (_, member) => {
    const kind = member instanceof Set ? 'Set' : member instanceof Map ? 'Map' : '';
    if (kind !== '' && member.size > 0)
      reporter.mistake(
        `${kind} in ${what}`,
        () => `${what} has a ${kind}, which JSON stores as {}; convert it to an array or an object`,
      );
    return member;
  });
}

export function toJson(what: string, value: unknown, reporter?: Reporter): string {
  try {
    const json = JSON.stringify(value ?? null);
    if (reporter && json?.includes('{}')) warnOfCollections(what, value, reporter);
    if (json !== undefined) return json;
  } catch (cause) {
    throw new CallboardError('INVALID_OPTION', `${what} cannot be written as JSON: ${thrownMessage(cause)}`, { cause });
  }
  throw invalidOption(`${what} cannot be written as JSON: it is a ${typeof value}`);
}

/** The message has no id yet. @throws CallboardError INVALID_OPTION */
export function jobMessage(
  topic: string,
  name: string,
  data: unknown,
  options: JobOptions,
  reporter?: Reporter,
): JobMessage {
  const { attempts, backoff, priority, key, runMsMax, stallsMax } = options;
  if (!isJobId(name))
    throw invalidOption(
      `a job's name must be a string of 1 to ${JOB_ID_CHARS_MAX} characters without control characters`,
    );
  if (key !== undefined && typeof key !== 'string') throw invalidOption(`key must be a string, not a ${typeof key}`);
  const headers: Record<string, string> = { [JOB.name]: name };
  if (attempts !== undefined) headers[JOB.attempts] = wholeNumber('attempts', attempts, 1, JOB_ATTEMPTS_MAX);
  if (priority !== undefined) headers[PROPERTY.priority] = wholeNumber('priority', priority, 0, PRIORITY_MAX);
  if (stallsMax !== undefined) headers[JOB.stalls] = wholeNumber('stallsMax', stallsMax, 0, JOB_ATTEMPTS_MAX);
  if (runMsMax !== undefined)
    headers[JOB.runMs] = wholeNumber('runMsMax', Math.ceil(duration('runMsMax', runMsMax)), 1, RUN_MS_MAX);
  if (backoff !== undefined) {
    const valid = validBackoff(backoff);
    if (valid === undefined)
      throw invalidOption(
        `backoff must be ms, or text such as 5s, 1s..10min or 1s,5s,1min, of at most 7 days, not ${inspect(backoff)}`,
      );
    headers[JOB.backoff] = showBackoff(valid);
  }
  return { topic, value: toJson("the job's data", data, reporter), headers, ...(key !== undefined && { key }) };
}

function dataOf(message: ReceivedMessage): unknown {
  try {
    return message.json();
  } catch {
    return message.text();
  }
}

export function jobInfo({ message, job, ...facts }: QueueEntry): JobInfo {
  const { name = '', progress, log = [], result, startedAt } = job ?? {};
  const priority = headerNumber(message.headers, PROPERTY.priority) ?? 0;
  return {
    ...facts,
    name,
    data: dataOf(message),
    key: message.key?.toString(),
    priority,
    progress,
    log,
    result,
    startedAt,
  };
}
