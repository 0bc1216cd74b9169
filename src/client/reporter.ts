/** Tells the program about mistakes and failures that no promise or callback carries. */

import { type CallboardError, toError } from './errors.ts';
import type { Clock } from './ports.ts';
import { emitWarning, systemClock } from './system.ts';
import { isInstance, thrownDetails, thrownStack } from './thrown.ts';

/** `console`, pino and winston all fit. */
export interface Logger {
  info(message: string): void;
  warn(message: string): void;
  error(message: string): void;
}

/** Where the errors of a producer, consumer or worker go. */
export interface ErrorSink {
  /** For errors that the client retries by itself. */
  readonly transient: (error: CallboardError) => void;
  /** For errors of the program's callbacks, and messages that were given up. */
  readonly failed: (error: CallboardError) => void;
}

const WARN_INTERVAL_MS = 10_000;
/** Option names may come from data, so the set of warnings is bounded. */
const MISTAKES_MAX = 200;

export class Reporter {
  readonly #logger: Logger | undefined;
  readonly #clock: Clock;
  readonly #mistakes = new Set<string>();

  constructor(logger?: Logger, clock = systemClock) {
    this.#logger = logger;
    this.#clock = clock;
  }

  /** Warns once about a mistake in the program. `describe` runs only for the first with this key. */
  mistake(key: string, describe: () => string): void {
    if (this.#mistakes.has(key) || this.#mistakes.size >= MISTAKES_MAX) return;
    this.#mistakes.add(key);
    if (this.#logger === undefined) emitWarning(describe(), 'CALLBOARD_OPTION');
    else this.#log('warn', describe());
  }

  status(level: 'info' | 'warn', text: string): void {
    this.#log(level, text);
  }

  /** Errors go to `onError`, or else to the logger. Without both, failures become rate-limited process warnings. */
  sink(source: string, onError: ((error: CallboardError) => void) | undefined): ErrorSink {
    if (onError !== undefined) {
      const guarded = this.guard(`onError of ${source}`, onError);
      return { transient: guarded, failed: guarded };
    }
    let quietUntil = -Infinity;
    let omitted = 0;
    const failed = (error: CallboardError): void => {
      const now = this.#clock.monotonicMs();
      const text = (): string => `${source}: ${describeFailure(error)}`;
      if (this.#logger !== undefined) this.#log('error', text());
      else if (now < quietUntil) omitted++;
      else {
        const more = omitted > 0 ? ` ${omitted} more were not shown.` : '';
        emitWarning(
          `${text()}\nPass onError, or a logger to connect, to receive every error.${more}`,
          'CALLBOARD_ERROR',
        );
        [quietUntil, omitted] = [now + WARN_INTERVAL_MS, 0];
      }
    };
    const transient = (error: CallboardError): void => {
      if (error.code === 'LOCAL_FAILURE') failed(error);
      else this.#log('warn', `${source}: ${error.code}: ${error.message}`);
    };
    return { transient, failed };
  }

  /** Wraps a callback that runs in the middle of the client's bookkeeping, so that its exception is only reported. */
  guard<Given extends unknown[]>(source: string, callback: (...given: Given) => void): (...given: Given) => void {
    const { failed } = this.sink(source, undefined);
    return (...given) => {
      try {
        callback(...given);
      } catch (thrown) {
        failed(toError(thrown));
      }
    };
  }

  #log(level: keyof Logger, text: string): void {
    try {
      this.#logger?.[level](`callboard: ${text}`);
    } catch (error) {
      emitWarning(`the logger threw: ${thrownDetails(error)}`, 'CALLBOARD_ERROR');
    }
  }
}

function describeFailure({ code, message, cause, job }: CallboardError): string {
  const text = code === 'LOCAL_FAILURE' && isInstance(cause, Error) ? thrownStack(cause) : `${code}: ${message}`;
  if (job === undefined) return text;
  return `job ${job.id} (${JSON.stringify(job.name)}), ${job.isFinal ? 'final ' : ''}attempt ${job.attempt}: ${text}`;
}
