/** Describes a queue's messages for programs and people, from what the queue, its scheduler and its topics have. */

import { tryParseJson } from '../../base/json.ts';
import type { RecordOrigin } from '../../model/components/plugins.ts';
import type { PublishedMessage } from '../../model/message.ts';
import { attemptsIn } from '../../model/queues/attempt-history.ts';
import { addressOf, JOB, type JobOutcome, ownIdOf } from '../../model/queues/job.ts';
import type { HeldMessage, MessageState } from '../../model/queues/queue.ts';
import { DEAD_LETTER, headerNumber, headerText } from '../../records/properties.ts';
import type { Message } from '../message.ts';
import { ReceivedMessage } from '../received-message.ts';
import { buffersOf } from './content.ts';

export interface AttemptError {
  /** 1 for the first. */
  readonly attempt: number;
  readonly message: string;
  /** Only for jobs. */
  readonly stack?: string;
}

/** What the workers of a job have reported. */
export interface JobDetails {
  readonly name: string;
  readonly progress?: unknown;
  readonly log: readonly string[];
  /** Set once the job is completed, unless its handler has returned nothing. */
  readonly result?: unknown;
  /** The start of the latest attempt that has reported, in Unix ms on the worker's clock. */
  readonly startedAt?: number;
}

/** A message of a queue, and what has become of it. Times are Unix ms. */
export interface QueueEntry {
  /** Names it for `get`, `cancel` and `retry`. In a job queue it is the job's id. */
  readonly id: string;
  readonly state: MessageState;
  /** Its offset is -1 before it is in its topic. That of a finished message is the copy in the results or dead-letter topic. */
  readonly message: ReceivedMessage;
  /** The attempts that have started. */
  readonly attempts: number;
  /** Those of the latest failed attempts, oldest first. */
  readonly errors: readonly AttemptError[];
  /** When it entered the queue. */
  readonly queuedAt?: number;
  /** The end of its delay, or of its wait for a retry. */
  readonly dueAt?: number;
  readonly finishedAt?: number;
  /** For a dead letter: `rejected`, `delivery-limit`, `expired` or `overflow`. */
  readonly reason?: string;
  /**
   * Set if `get` finds a failed job that has outlasted the records of its id in the queue's other topics. A later job with
   * the id may then have finished and been deleted, so the failure does not show that the work is still undone.
   */
  readonly mayBeOutdated?: true;
  /** Who is running it. Unknown after a failover. */
  readonly worker?: RecordOrigin;
  /** Only in a job queue. */
  readonly job?: JobDetails;
}

/** An entry that lacks the reports of its job. */
export interface Draft extends QueueEntry {
  readonly run?: string | undefined;
  /** That of an unfinished job in a list. */
  readonly position?: number;
}

const received = (topic: string, message: PublishedMessage): ReceivedMessage =>
  new ReceivedMessage({ ...message, topic, ...buffersOf(message) });

/** The history has short forms, and `error` is the whole of the latest that a worker gave. */
function errorsOf(history: string, error: string, attempts: number): AttemptError[] {
  const errors = attemptsIn(history);
  const latest = errors.findLast(({ message }) => message !== '' && error.startsWith(message));
  if (latest !== undefined) latest.message = error;
  return errors.length === 0 && error !== '' && attempts > 0 ? [{ attempt: attempts, message: error }] : errors;
}

export function heldEntry(id: string, topic: string, held: HeldMessage): Draft {
  const { state, attempts, until, history, error, worker, run, timestamp } = held;
  return {
    id,
    state,
    message: received(topic, held),
    attempts,
    errors: errorsOf(history, error, attempts),
    ...(state !== 'delayed' && { queuedAt: timestamp }),
    ...((state === 'delayed' || state === 'retrying') && { dueAt: until }),
    ...(worker && { worker }),
    run,
  };
}

export const jobIdOf = (
  topic: string,
  message: Pick<PublishedMessage, 'headers'> & Pick<Message, 'partition' | 'offset'>,
): string => ownIdOf(message.headers) ?? addressOf(topic, message);

/** Any client may write to these topics, so a header can be anything. */
export function parsedHeader<T>({ headers }: Pick<PublishedMessage, 'headers'>, name: string): Partial<T> {
  return Object(tryParseJson(headerText(headers, name) ?? '{}'));
}

/** @param copy a record of a dead-letter topic or a results topic. */
export function finishedEntry(id: string, topic: string, copy: PublishedMessage, state: MessageState): Draft {
  const { headers, timestamp } = copy;
  const outcome = parsedHeader<JobOutcome>(copy, JOB.outcome);
  const number = (value: unknown): number | undefined => (Number.isSafeInteger(value) ? (value as number) : undefined);
  const attempts = number(outcome.attempts) ?? headerNumber(headers, DEAD_LETTER.deliveries) ?? 0;
  const history = String(outcome.history ?? headerText(headers, DEAD_LETTER.history) ?? '');
  const queuedAt = number(outcome.queuedAt);
  const reason = headerText(headers, DEAD_LETTER.reason);
  return {
    id,
    state,
    message: received(topic, copy),
    attempts,
    errors: errorsOf(history, headerText(headers, DEAD_LETTER.error) ?? '', attempts),
    ...(queuedAt !== undefined && { queuedAt }),
    finishedAt: timestamp,
    ...(reason !== undefined && { reason }),
    run: typeof outcome.run === 'string' ? outcome.run.slice(0, 40) : undefined,
  };
}
