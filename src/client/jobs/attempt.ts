/** One attempt at a job: what its handler gets, and the report that goes with each settlement. */

import { JOB } from '../../model/job.ts';
import { KIB } from '../../model/limits.ts';
import { retryDelayMs } from '../../model/queue-settings.ts';
import { CallboardError, toError } from '../errors.ts';
import { abortMessage } from '../handlers.ts';
import type { World } from '../ports.ts';
import { errorText } from '../queue/content.ts';
import { jobIdOf } from '../queue/entries.ts';
import { type AttemptReport, DEFAULT_JOB_NAME } from '../queue/job-lookup.ts';
import { amendSettlements, type QueueMessage } from '../queue/queue-message.ts';
import type { Decision } from '../queue/settler.ts';
import { isInstance, thrownMessage, thrownStack } from '../thrown.ts';
import { toJson, validBackoff } from './record.ts';
import { type RunningJob, UnrecoverableError } from './types.ts';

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

/** By name, so that the classes of both module formats, and BullMQ's, count. */
function isUnrecoverable(error: unknown): boolean {
  try {
    return Object(error).name === 'UnrecoverableError';
  } catch {
    return false;
  }
}

export class Attempt implements RunningJob {
  readonly id: string;
  readonly name: string;
  readonly key: string | undefined;
  readonly attempt: number;
  readonly message: QueueMessage;
  data: unknown;
  readonly #world: World;
  readonly #startedAt: number;
  #progress: string | undefined;
  #result: string | undefined;
  readonly #log: string[] = [];
  #logBytes = 0;
  #droppedLines = 0;
  #hasNews = false;
  #cancelReport: (() => void) | null = null;

  constructor(message: QueueMessage, world: World) {
    this.id = jobIdOf(message.topic, message);
    this.name = message.header(JOB.name) ?? DEFAULT_JOB_NAME;
    this.key = message.key?.toString();
    this.attempt = message.deliveryCount;
    this.message = message;
    this.#world = world;
    this.#startedAt = Math.floor(world.clock.now());
    amendSettlements(message, (decision, error) => this.#amend(decision, error));
  }

  get signal(): AbortSignal {
    return this.message.signal;
  }

  readonly progress = (value: unknown): void => {
    const json = toJson('progress', value);
    const bytes = Buffer.byteLength(json);
    if (bytes > PROGRESS_BYTES_MAX)
      throw new CallboardError(
        'INVALID_OPTION',
        `progress has ${bytes} bytes of JSON; the limit is ${PROGRESS_BYTES_MAX}`,
      );
    this.#progress = json;
    this.#reportLater();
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
    this.data = unrecoverably(() => this.message.json());
    const result = await handler(this);
    const json = result === undefined ? undefined : unrecoverably(() => toJson('the result', result));
    const bytes = Buffer.byteLength(json ?? '');
    if (bytes > RESULT_BYTES_MAX)
      throw new UnrecoverableError(`the result has ${bytes} bytes of JSON; the limit is ${RESULT_BYTES_MAX}`);
    this.#result = json;
  }

  #reportLater(): void {
    this.#hasNews = true;
    if (this.message.settled) return;
    const delayMs = Math.max(REPORT_DELAY_MS, this.#logBytes / REPORT_BYTES_PER_MS);
    this.#cancelReport ??= this.#world.clock.after(delayMs, () => {
      this.#cancelReport = null;
      if (!this.#hasNews || this.message.settled || this.signal.aborted) return;
      this.message.extend().catch((thrown) => {
        const error = toError(thrown);
        if (error.retryable) this.#reportLater();
        else if (!this.message.settled) abortMessage(this.message, error);
      });
    });
  }

  #amend(decision: Decision, error: unknown): Decision {
    const { action } = decision;
    if (action === 'extend') return this.#hasNews ? { ...decision, report: this.#report() } : decision;
    this.#cancelReport?.();
    if (action === 'release') return decision;
    if (action === 'ack') return { action, report: this.#report() };
    const message = errorText(error);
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
      log: log.length > 0 ? JSON.stringify(log) : undefined,
      result: error === undefined ? this.#result : undefined,
      error: JSON.stringify(error),
    };
    const members = Object.entries(fields).flatMap(([name, json]) => (json === undefined ? [] : `"${name}":${json}`));
    this.#hasNews = false;
    return Buffer.from(`{${members.join()}}`);
  }
}

function unrecoverably<T>(work: () => T): T {
  try {
    return work();
  } catch (cause) {
    throw new UnrecoverableError(thrownMessage(cause), { cause });
  }
}
