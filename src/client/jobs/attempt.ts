/** One attempt at a job: what its handler gets, and the report that goes with each settlement. */

import { KIB } from '../../model/limits.ts';
import {
  DEFAULT_JOB_NAME,
  headerDuration,
  isJobId,
  JOB,
  JOB_ATTEMPTS_MAX,
  JOB_ID_CHARS_MAX,
} from '../../model/queues/job.ts';
import { isIntegerIn, LEASE_MS_MAX, retryDelayMs } from '../../model/queues/queue-settings.ts';
import { headerNumber, PROPERTY } from '../../records/properties.ts';
import { CallboardError, invalidOption, toError } from '../errors.ts';
import { abortMessage, abortReasonOf } from '../handlers.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { type Duration, duration } from '../options.ts';
import type { World } from '../ports.ts';
import { errorText } from '../queue/content.ts';
import { jobIdOf } from '../queue/entries.ts';
import type { AttemptReport } from '../queue/job-lookup.ts';
import { amendSettlements, type QueueMessage } from '../queue/queue-message.ts';
import { type Decision, wasOvertaken, wasReplaced, wasReportRefused } from '../queue/settler.ts';
import type { Reporter } from '../reporter.ts';
import { isInstance, thrownMessage, thrownStack } from '../thrown.ts';
import { ignore } from '../wait.ts';
import { toJson, validBackoff } from './record.ts';
import type { JobEvent, RunningJob, WorkerListeners } from './types.ts';
import { isUnrecoverable, UnrecoverableError } from './unrecoverable.ts';

/** With the longest error, these stay below REPORT_BYTES_MAX. They count JSON. */
const RESULT_BYTES_MAX = 64 * KIB;
const PROGRESS_BYTES_MAX = 4 * KIB;
const LOG_BYTES_MAX = 16 * KIB;
const LINE_CHARS_MAX = 2_000;
const STACK_CHARS_MAX = 4_000;
const REPORT_DELAY_MS = 250;
/** Each report repeats the log, so a long one is stored less often. */
const REPORT_BYTES_PER_MS = 4;

const jsonBytes = (text: string): number => Buffer.byteLength(JSON.stringify(text)) + 1;

/** A producer of another protocol learns of its mistake only if the job fails. */
function checkHeaders(message: QueueMessage): void {
  const check = (name: string, isValid: (text: string) => boolean, wanted: string): void => {
    const text = message.header(name);
    if (typeof text === 'string' && !isValid(text))
      throw new UnrecoverableError(`the header ${name} must be ${wanted}, not ${JSON.stringify(text.slice(0, 40))}`);
  };
  for (const name of [JOB.delay, JOB.runMs])
    check(name, () => headerDuration(message, name) !== undefined, 'ms, or a duration such as 5min');
  for (const name of [JOB.stalls, PROPERTY.priority])
    check(name, () => headerNumber(message.headers, name) !== undefined, 'a whole number');
  const isAttempts = (): boolean => isIntegerIn(headerNumber(message.headers, JOB.attempts), 1, JOB_ATTEMPTS_MAX);
  check(JOB.attempts, isAttempts, `a whole number from 1 to ${JOB_ATTEMPTS_MAX}`);
  check(JOB.backoff, (text) => validBackoff(text) !== undefined, 'a backoff such as 5s or 1s..10min');
  check(JOB.ifExists, (text) => text === 'keep' || text === 'replace', 'keep or replace');
  check(PROPERTY.messageId, (text) => text.length <= JOB_ID_CHARS_MAX, `at most ${JOB_ID_CHARS_MAX} characters long`);
  check(PROPERTY.messageId, (text) => text === '' || isJobId(text), 'text without control characters');
}

/** What the message of a job tells about an attempt. */
export function factsOf(message: QueueMessage) {
  const own = Math.min(JOB_ATTEMPTS_MAX, headerNumber(message.headers, JOB.attempts) ?? 0);
  const limit = own || message.deliveriesMax;
  const attemptsMax = limit < 0 ? Number.POSITIVE_INFINITY : limit;
  const attempt = message.deliveryCount;
  const name = message.header(JOB.name) ?? DEFAULT_JOB_NAME;
  return { id: jobIdOf(message.topic, message), name, attempt, attemptsMax, isLastAttempt: attempt >= attemptsMax };
}

const nacks = new WeakMap<QueueMessage, Decision>();

/** Whether the response to the message's nack has shown that its job was cancelled or replaced. */
export function wasRetryRefused(message: QueueMessage): boolean {
  const nack = nacks.get(message);
  return nack !== undefined && (wasOvertaken(nack) || wasReplaced(nack));
}

export class Attempt implements RunningJob {
  readonly id: string;
  readonly name: string;
  readonly key: string | undefined;
  readonly attempt: number;
  readonly attemptsMax: number;
  readonly isLastAttempt: boolean;
  readonly message: QueueMessage;
  data: unknown;
  readonly #world: World;
  readonly #reporter: Reporter;
  readonly #listeners: WorkerListeners;
  readonly #startedAt: number;
  #progress: string | undefined;
  #result: string | undefined;
  readonly #log: string[] = [];
  #logBytes = 0;
  #droppedLines = 0;
  #hasNews = false;
  #hasProgressed = false;
  #postponedMs: number | undefined;
  /** For the listeners. */
  #outcome: { result?: unknown; error?: unknown } = {};
  #hasStalled = false;
  #cancelReport: (() => void) | null = null;

  constructor(
    message: QueueMessage,
    { options: { world }, reporter }: ReconnectingConnection,
    listeners: WorkerListeners,
  ) {
    const facts = factsOf(message);
    this.id = facts.id;
    this.name = facts.name;
    this.key = message.key?.toString();
    this.attempt = facts.attempt;
    this.attemptsMax = facts.attemptsMax;
    this.isLastAttempt = facts.isLastAttempt;
    this.message = message;
    this.#world = world;
    this.#reporter = reporter;
    this.#listeners = listeners;
    this.#startedAt = Math.floor(world.clock.now());
    amendSettlements(message, {
      amend: (decision, error) => this.#amend(decision, error),
      sent: (decision, committed) => this.#sent(decision, committed),
    });
  }

  get signal(): AbortSignal {
    return this.message.signal;
  }

  readonly progress = (value: unknown): void => {
    const json = toJson('progress', value, this.#reporter);
    const bytes = Buffer.byteLength(json);
    if (bytes > PROGRESS_BYTES_MAX)
      throw invalidOption(`progress has ${bytes} bytes of JSON; the limit is ${PROGRESS_BYTES_MAX}`);
    this.#progress = json;
    this.#hasProgressed = true;
    this.#reportLater();
    this.#listeners.onProgress?.({ ...this.#event, progress: value });
  };

  readonly postpone = (delayMs: Duration): never => {
    const ms = Math.ceil(duration('delayMs', delayMs));
    if (ms > LEASE_MS_MAX) throw invalidOption(`a job can be postponed by at most 7 days, not ${delayMs}`);
    this.#postponedMs = ms;
    throw new CallboardError('ABORTED', `job ${this.id} is postponed`, { hint: 'Let the handler end.' });
  };

  readonly log = (line: string): void => {
    const text = typeof line === 'string' ? line : thrownMessage(line);
    const kept = text.length > LINE_CHARS_MAX ? `${text.slice(0, LINE_CHARS_MAX)}…` : text;
    this.#log.push(kept);
    this.#logBytes += jsonBytes(kept);
    for (; this.#logBytes > LOG_BYTES_MAX; this.#droppedLines++)
      this.#logBytes -= jsonBytes(this.#log.shift() as string);
    this.#reportLater();
  };

  /** Another attempt would not help with data or a result that does not fit, and would repeat the handler's effects. */
  async run(handler: (job: RunningJob) => unknown): Promise<void> {
    checkHeaders(this.message);
    this.data = unrecoverably(() => this.message.json());
    let result: unknown;
    try {
      result = await handler(this);
    } catch (error) {
      if (this.#postponedMs === undefined) throw error;
    } finally {
      // A worker that is closed by force sends no settlement, which would end this timer.
      this.#cancelReport?.();
    }
    if (this.#postponedMs !== undefined) return;
    this.#result = resultJsonOf(result, this.#reporter);
    this.#outcome = { result };
  }

  get #event(): JobEvent {
    const { id, name, data, key, attempt } = this;
    return { id, name, data, key, attempt };
  }

  #sent(decision: Decision, committed: Promise<void>): void {
    const { action, reason = '' } = decision;
    if (action === 'nack') nacks.set(this.message, decision);
    if (action === 'extend' && decision.report) committed.then(() => this.#repeatIfRefused(decision), ignore);
    const { onCompleted, onFailed, onStalled } = this.#listeners;
    if (!onCompleted && !onFailed && !onStalled) return;
    const { result, error } = this.#outcome;
    const stored = (): void => {
      if (wasOvertaken(decision)) return;
      if (action === 'ack') onCompleted?.({ ...this.#event, result });
      else if (action === 'nack' || action === 'reject') {
        const failure = { error: isInstance(error, Error) ? error : { message: reason } };
        onFailed?.({
          ...this.#event,
          ...failure,
          isFinal: action === 'reject' || this.isLastAttempt || wasReplaced(decision),
        });
      }
    };
    const refused = ({ code, message }: CallboardError): void => {
      if (code !== 'STALE_LEASE' || message.endsWith('was cancelled') || this.#hasStalled) return;
      if (action === 'extend' && this.message.settled) return;
      this.#hasStalled = true;
      onStalled?.(this.#event);
    };
    committed.then(stored, refused).catch(ignore);
  }

  /** Each report has the whole progress and log, so the next renewal of the lease makes up for a refused one. */
  #repeatIfRefused(decision: Decision): void {
    if (!wasReportRefused(decision)) return;
    this.#hasNews = true;
    this.#hasProgressed = this.#progress !== undefined;
  }

  #reportLater(): void {
    this.#hasNews = true;
    if (this.message.settled) return;
    const delayMs = Math.max(REPORT_DELAY_MS, this.#logBytes / REPORT_BYTES_PER_MS);
    this.#cancelReport ??= this.#world.clock.after(delayMs, () => {
      this.#cancelReport = null;
      if (!this.#hasNews || this.message.settled || this.#isLost) return;
      this.message.extend().catch((thrown) => {
        const error = toError(thrown);
        if (error.retryable) this.#reportLater();
        else if (!this.message.settled) abortMessage(this.message, whyLost(error, this.message));
      });
    });
  }

  /** An abort for another reason, such as closing, lets the handler go on reporting. */
  get #isLost(): boolean {
    const code = abortReasonOf(this.message)?.code;
    return code !== undefined && code !== 'CLOSED';
  }

  #amend(decision: Decision, error: unknown): Decision {
    const { action } = decision;
    if (action === 'extend') return this.#hasNews ? { ...decision, report: this.#report() } : decision;
    this.#cancelReport?.();
    if (this.#postponedMs !== undefined)
      return { action: 'release', delayMs: this.#postponedMs, report: this.#report() };
    if (action === 'release') return decision;
    if (action === 'ack') return { action, report: this.#report() };
    const message = errorText(error);
    this.#outcome = { error };
    const stack = isInstance(error, Error) ? thrownStack(error).slice(0, STACK_CHARS_MAX) : undefined;
    const failure = { reason: message, report: this.#report({ message, stack }) };
    if (action === 'reject' || isUnrecoverable(error)) return { action: 'reject', ...failure };
    const backoff = validBackoff(this.message.header(JOB.backoff) ?? undefined);
    const delayMs = backoff && retryDelayMs(backoff, this.attempt, this.#world.random.next());
    return { action, ...failure, ...(delayMs !== undefined && { delayMs }) };
  }

  #report(error?: AttemptReport['error']): Uint8Array {
    const log =
      this.#droppedLines > 0 ? [`(${this.#droppedLines} earlier lines were not kept)`, ...this.#log] : this.#log;
    const fields: Record<keyof AttemptReport, string | undefined> = {
      startedAt: String(this.#startedAt),
      progress: this.#progress,
      hasProgressed: this.#hasProgressed ? 'true' : undefined,
      log: log.length > 0 ? JSON.stringify(log) : undefined,
      result: error === undefined ? this.#result : undefined,
      error: JSON.stringify(error),
    };
    const members = Object.entries(fields).flatMap(([name, json]) => (json === undefined ? [] : `"${name}":${json}`));
    this.#hasNews = false;
    this.#hasProgressed = false;
    return Buffer.from(`{${members.join()}}`);
  }
}

export const cancellationOf = (message: QueueMessage): CallboardError =>
  new CallboardError('JOB_CANCELLED', `job ${factsOf(message).id} was cancelled`);

/** A renewal may be the first to bring the news of a cancellation. */
export const whyLost = (error: CallboardError, message: QueueMessage): CallboardError =>
  error.code === 'STALE_LEASE' && error.message.endsWith('was cancelled') ? cancellationOf(message) : error;

function unrecoverably<T>(work: () => T): T {
  try {
    return work();
  } catch (cause) {
    throw new UnrecoverableError(thrownMessage(cause), { cause });
  }
}

/** @throws UnrecoverableError if the result cannot be stored. */
export function resultJsonOf(result: unknown, reporter?: Reporter): string | undefined {
  const json = result === undefined ? undefined : unrecoverably(() => toJson('the result', result, reporter));
  const bytes = Buffer.byteLength(json ?? '');
  if (bytes <= RESULT_BYTES_MAX) return json;
  throw new UnrecoverableError(`the result has ${bytes} bytes of JSON; the limit is ${RESULT_BYTES_MAX}`);
}
