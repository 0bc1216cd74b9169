/** Hooks around sending and consuming. They run in list order, except that `afterSend` runs in reverse. */

import { type CallboardError, toError } from './errors.ts';
import { checkMembers, checkMessage, type OutgoingMessage, type Sent } from './message.ts';
import type { ReceivedMessage } from './received-message.ts';
import type { Reporter } from './reporter.ts';

/** `sent` is absent for `schedule` and `request`, which do not learn an offset. */
export interface SendOutcome {
  readonly sent?: Sent;
  readonly error?: CallboardError;
}

/** Hooks that observe or change the messages that a client sends and receives. */
export interface Interceptor {
  /** Synchronously returns the message to send instead, or undefined to keep it. Throwing fails the send. */
  beforeSend?(message: OutgoingMessage): OutgoingMessage | undefined;
  /** Receives the message as this interceptor's `beforeSend` left it. An exception becomes a process warning. */
  afterSend?(message: OutgoingMessage, outcome: SendOutcome): void;
  /** Returning false skips the message, which counts as processed. An exception becomes a process warning. */
  beforeConsume?(message: ReceivedMessage): unknown;
  /** Wraps the handler of `run` or `respond`. It must await `next`, whose rejection is the handler's error. */
  aroundHandler?(message: ReceivedMessage, next: () => Promise<void>): Promise<void>;
}

export interface InterceptorOptions {
  /** Those given to `connect` run before those of a producer, consumer, reader or queue worker. */
  readonly interceptors?: readonly Interceptor[] | undefined;
}

const HOOKS = ['beforeSend', 'afterSend', 'beforeConsume', 'aroundHandler'] as const;

/** An interceptor may have members of its own, so only one without any hook is taken for a mistake. */
export function checkInterceptors(reporter: Reporter, { interceptors }: InterceptorOptions): void {
  if (Array.isArray(interceptors) && interceptors.some((one) => HOOKS.every((hook) => one?.[hook] === undefined)))
    reporter.mistake('interceptor', () => `an interceptor has none of the hooks ${HOOKS.join(', ')}`);
}

export interface InterceptedSend {
  readonly message: OutgoingMessage;
  /** Runs the `afterSend` hooks. Later calls do nothing. */
  finish(outcome: SendOutcome): void;
}

/** @throws CallboardError if a hook throws or returns an invalid message. */
export function beginSend(
  interceptors: readonly Interceptor[],
  original: OutgoingMessage,
  reporter?: Reporter,
): InterceptedSend {
  const entered: [Interceptor, OutgoingMessage][] = [];
  const finish = (outcome: SendOutcome): void => {
    for (const [interceptor, seen] of entered.splice(0).reverse())
      warnOnError(() => interceptor.afterSend?.(seen, outcome));
  };
  let message = original;
  try {
    for (const interceptor of interceptors) {
      message = interceptor.beforeSend?.(message) ?? message;
      entered.push([interceptor, message]);
    }
    const invalid = checkMessage(message) ?? checkMembers(message, reporter);
    if (invalid !== null) throw invalid;
    return { message, finish };
  } catch (thrown) {
    const error = toError(thrown);
    finish({ error });
    throw error;
  }
}

/** Runs the send hooks around an operation that does not go through a producer. */
export function interceptSend<T>(
  interceptors: readonly Interceptor[],
  original: OutgoingMessage,
  send: (message: OutgoingMessage) => Promise<T>,
  outcomeOf: (result: T) => SendOutcome = () => ({}),
): Promise<T> {
  if (interceptors.length === 0) return send(original);
  try {
    const { message, finish } = beginSend(interceptors, original);
    const sending = send(message);
    sending.then(
      (result) => finish(outcomeOf(result)),
      (thrown) => finish({ error: toError(thrown) }),
    );
    return sending;
  } catch (error) {
    return Promise.reject(error);
  }
}

export function isSkipped({ interceptors }: InterceptorOptions, message: ReceivedMessage): boolean {
  return (
    interceptors?.some((interceptor) => warnOnError(() => interceptor.beforeConsume?.(message)) === false) ?? false
  );
}

type HandlerOf<M> = (message: M) => void | Promise<void>;

export function wrapHandler<M extends ReceivedMessage>(
  { interceptors = [] }: InterceptorOptions,
  handler: HandlerOf<M>,
): HandlerOf<M> {
  return interceptors
    .filter((interceptor) => interceptor.aroundHandler !== undefined)
    .reduceRight<HandlerOf<M>>(
      (next, interceptor) => (message) => interceptor.aroundHandler?.(message, async () => next(message)),
      handler,
    );
}

/** For hooks that run after the point of no return, where an exception would lose a message or its acknowledgement. */
function warnOnError(hook: () => unknown): unknown {
  try {
    return hook();
  } catch (thrown) {
    process.emitWarning(toError(thrown));
    return undefined;
  }
}
