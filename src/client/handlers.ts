/** Tracks the running handlers of a consumer or queue worker: their timeouts, and the signals of their messages. */

import { CallboardError, invalidOption } from './errors.ts';
import type { Message } from './message.ts';
import { advice, checkOptions, type OptionRules, rulesOf, SIGNAL_OPTION } from './option-check.ts';
import { type Duration, duration, positive } from './options.ts';
import type { Clock } from './ports.ts';
import type { Reporter } from './reporter.ts';
import { isInstance } from './thrown.ts';

export interface WorkerCloseOptions {
  /** How long running handlers may go on before their signals abort; default 0. No further handler starts. */
  readonly graceMs?: Duration;
  /** Ends the wait for the handlers. */
  readonly signal?: AbortSignal;
}

const CLOSE_OPTIONS: OptionRules = { ...SIGNAL_OPTION, names: new Set(['signal', 'graceMs']) };

/** Checks the options of a `close`, and returns its grace period in ms. */
export function graceOf(reporter: Reporter, options: WorkerCloseOptions): number {
  checkOptions(reporter, 'close()', options, CLOSE_OPTIONS);
  return duration('graceMs', options.graceMs ?? 0);
}

export interface HandlerOptions {
  /** Handlers that run at once; default 1. A group consumer runs this many per partition, and 1 preserves order. */
  readonly concurrency?: number;
  /**
   * A handler that takes longer counts as having thrown TIMED_OUT, and `message.signal` aborts. The handler itself keeps
   * running unless it heeds that signal. By default there is no limit.
   */
  readonly timeoutMs?: Duration;
  /** Aborting makes `run` resolve once the running handlers finish. */
  readonly signal?: AbortSignal;
}

export interface BatchOptions extends HandlerOptions {
  /** Most messages in a batch; default 100. A batch holds what has arrived, and does not wait to fill up. */
  readonly messagesMax?: number;
}

const RUN_NAMES = { concurrency: 1, timeoutMs: 1, signal: 1 } as const;
const RUN_RULES = {
  refused: advice('autoCommit autoAck noAck', 'run() settles each message; use for await to do that yourself'),
  advised: {
    ...advice('onError prefetch retry settings', 'it is an option of client.queue() or client.consumer()'),
    ...advice('batchSize size max', 'use runBatch() with messagesMax'),
  },
};
export const RUN_OPTIONS: OptionRules = rulesOf<HandlerOptions>(RUN_NAMES, RUN_RULES);
export const BATCH_OPTIONS: OptionRules = rulesOf<BatchOptions>({ ...RUN_NAMES, messagesMax: 1 }, RUN_RULES);
export const BATCH_MESSAGES_DEFAULT = 100;

export function checkHandler(where: string, handler: unknown): void {
  if (typeof handler !== 'function')
    throw invalidOption(
      `${where} takes a function and then its options, such as (message) => {}, not a value of type ${typeof handler}`,
    );
}

export const handlerTimeout = ({ timeoutMs }: HandlerOptions): number | undefined =>
  timeoutMs === undefined ? undefined : positive('timeoutMs', duration('timeoutMs', timeoutMs));

/** Few handlers use the signal, so it is created on demand. */
const controllers = new WeakMap<Message, AbortController>();

function controllerOf(message: Message): AbortController {
  const controller = controllers.get(message) ?? new AbortController();
  controllers.set(message, controller);
  return controller;
}

/** The messages whose handlers have taken the signal, and so may fail because of it. */
const heeded = new WeakSet<Message>();

export function signalOf(message: Message): AbortSignal {
  heeded.add(message);
  return controllerOf(message).signal;
}

export const abortReasonOf = (message: Message): CallboardError | undefined => controllers.get(message)?.signal.reason;
export const abortMessage = (message: Message, reason: CallboardError): void => controllerOf(message).abort(reason);

/**
 * Whether a handler may have failed only because its consumer is closing, or no longer has the message. Libraries throw all
 * kinds of errors when a signal aborts.
 */
export function wasInterrupted(messages: readonly Message[], thrown: unknown): boolean {
  return messages.some((message) => {
    const reason = abortReasonOf(message);
    if (reason === undefined || reason.code === 'TIMED_OUT') return false;
    const name = isInstance(thrown, Error) ? thrown.name : '';
    return thrown === reason || name === 'AbortError' || (heeded.has(message) && name !== 'UnrecoverableError');
  });
}

/** Whether the messages of a failed batch can be tried one by one. After a timeout their signals have aborted. */
export const maySplit = (messages: readonly Message[], thrown: unknown): boolean =>
  messages.length > 1 && controllers.get(messages[0] as Message)?.signal.reason !== (thrown ?? null);

interface Running {
  readonly messages: readonly Message[];
  giveUp(error: unknown): void;
}

export class RunningHandlers {
  readonly #clock: Clock;
  readonly #running = new Set<Running>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Settles like `work`, unless it times out or is abandoned first. */
  run(messages: readonly Message[], timeoutMs: number | undefined, work: () => Promise<void>): Promise<void> {
    return new Promise((resolve, reject) => {
      const end = (): void => {
        cancelTimeout?.();
        this.#running.delete(running);
      };
      const giveUp = (error: unknown): void => {
        end();
        reject(error);
      };
      const running = { messages, giveUp };
      const cancelTimeout =
        timeoutMs === undefined
          ? undefined
          : this.#clock.after(timeoutMs, () => {
              const { topic, partition, offset } = messages[0] as Message;
              const text = `the handler of ${topic}/${partition} offset ${offset} did not finish within ${timeoutMs} ms`;
              const error = new CallboardError('TIMED_OUT', text, {
                hint: "Raise the timeoutMs of run() or work(), or the job's runMsMax.",
              });
              giveUp(error);
              for (const message of messages) abortMessage(message, error);
            });
      this.#running.add(running);
      work().then(() => resolve(end()), giveUp);
    });
  }

  /** Aborts the signals of the messages that are being handled. */
  interrupt(reason: CallboardError, applies: (message: Message) => boolean = () => true): void {
    for (const { messages } of [...this.#running])
      for (const message of messages.filter(applies)) abortMessage(message, reason);
  }

  /** Also stops waiting for the handlers. */
  abandon(reason: CallboardError): void {
    this.interrupt(reason);
    for (const { giveUp } of [...this.#running]) giveUp(reason);
  }
}
