/** The client's single error class. `code` is either a fault code from the node or a client-side code. */

import { type Fault, type FaultCode, fault } from '../model/faults.ts';
import { sectionOfError } from '../model/manual/error-sections.ts';
import { isInstance, thrownMessage } from './thrown.ts';

/** Codes for errors that originate in the client. */
export type ClientCode =
  | 'ABORTED'
  | 'CLOSED'
  | 'CLUSTER_REPLACED'
  | 'DISCONNECTED'
  | 'INVALID_OPTION'
  | 'UNSUPPORTED_HERE'
  | 'RESPONDER_FAILED'
  | 'NO_RESPONDERS'
  | 'ALREADY_DECIDED'
  | 'OUTCOME_UNKNOWN'
  | 'TABLE_FULL'
  | 'JOB_FAILED'
  | 'JOB_CANCELLED'
  | 'UNKNOWN_JOB'
  | 'LOCAL_FAILURE';

const clientKinds: Record<ClientCode, { readonly retryable: boolean; readonly hint: string }> = {
  ABORTED: {
    retryable: false,
    hint: 'The call was cancelled by its signal; requests already sent may have taken effect.',
  },
  CLOSED: { retryable: false, hint: 'Open a new client, producer or consumer.' },
  CLUSTER_REPLACED: {
    retryable: true,
    hint: 'Send the message again, or open a new reader. Offsets and leases of the previous cluster no longer apply.',
  },
  DISCONNECTED: {
    retryable: true,
    hint: 'Check that the node is running and the address is correct; the client reconnects automatically.',
  },
  INVALID_OPTION: { retryable: false, hint: 'Correct the named option.' },
  JOB_CANCELLED: { retryable: false, hint: 'Add the job again to run it.' },
  JOB_FAILED: { retryable: false, hint: "The job's errors are in get(id), and retry(id) runs it again." },
  UNKNOWN_JOB: { retryable: false, hint: 'The job was never added, was removed, or is no longer kept.' },
  LOCAL_FAILURE: { retryable: false, hint: 'See the cause: a file, a callback or a handler of this program failed.' },
  OUTCOME_UNKNOWN: {
    retryable: false,
    hint: 'The transaction may have committed. Restart its consumer, which resumes at the committed offsets.',
  },
  ALREADY_DECIDED: {
    retryable: false,
    hint: 'A check-back or an operator decided the message first.',
  },
  NO_RESPONDERS: { retryable: true, hint: 'Start a responder for the topic with client.respond().' },
  RESPONDER_FAILED: { retryable: false, hint: 'The handler of the request threw this error.' },
  TABLE_FULL: {
    retryable: false,
    hint: 'Open the table with a higher memoryBytes, or look keys up with client.find().',
  },
  UNSUPPORTED_HERE: { retryable: false, hint: 'Use a newer Node, or another option.' },
};

/** The type of every error that the client throws. */
export class CallboardError extends Error {
  override readonly name = 'CallboardError';
  /** A stable error code. Match on this, not on the message. */
  readonly code: FaultCode | ClientCode;
  /** True if the same call may succeed later. */
  readonly retryable: boolean;
  /** A one-sentence suggested fix. */
  readonly hint: string;
  /** The manual's section on this code. Open the path below the portal's address, or in the `callboard` package. */
  readonly manual: string;
  /** In `onError`: the job whose handler has failed. If `isFinal` is true, it gets no further attempt. */
  declare readonly job?: {
    readonly id: string;
    readonly name: string;
    readonly attempt: number;
    readonly isFinal: boolean;
  };
  /** The same for a message of a plain queue, or for one that a consumer group has had to give up. */
  declare readonly delivery?: {
    readonly topic: string;
    readonly partition: number;
    readonly offset: number;
    readonly deliveryCount: number;
    readonly isFinal: boolean;
  };
  /** With RESPONDER_FAILED: how the responder has answered. */
  declare readonly reply?: {
    /** A keyed actor has refused the request itself, so trying again would not help. Otherwise its handler has failed. */
    readonly isRefused: boolean;
    /** This is the outcome of an earlier request with the same `requestId`. */
    readonly isRepeated: boolean;
  };

  constructor(
    code: FaultCode | ClientCode,
    message: string,
    options: { readonly cause?: unknown; readonly hint?: string } = {},
  ) {
    super(message, options.cause === undefined || options.cause === null ? undefined : { cause: options.cause });
    const kind = isClientCode(code) ? clientKinds[code] : fault(code, message);
    this.code = code;
    this.retryable = kind.retryable;
    this.hint = options.hint || kind.hint;
    this.manual = sectionOfError(code, this.hint) ?? 'docs/guides/client.md#errors';
  }

  /** Converts a fault returned by the node. */
  static from(refusal: Fault): CallboardError {
    return new CallboardError(refusal.code, refusal.message, { hint: refusal.hint });
  }
}

function isClientCode(code: FaultCode | ClientCode): code is ClientCode {
  return Object.hasOwn(clientKinds, code);
}

/** Creates the error for an argument or option that the caller must correct. */
export const isTopicGone = ({ code }: CallboardError): boolean =>
  code === 'UNKNOWN_TOPIC' || code === 'UNKNOWN_PARTITION';

/** The node knows only the id of a deleted topic. */
export const withTopicName = ({ code, message, hint }: CallboardError, name: string): CallboardError =>
  new CallboardError(
    code,
    message.replace(/^the topic(?= was deleted)/, () => `topic ${name}`),
    { hint },
  );

export const invalidOption = (message: string): CallboardError => new CallboardError('INVALID_OPTION', message);

/** Returns a rejection handler that turns an error with this code into `value`, and rethrows any other. */
export function onCode<const T>(code: CallboardError['code'], value: T): (error: unknown) => T {
  return (error) => {
    if (toError(error).code !== code) throw error;
    return value;
  };
}

/** Creates an ABORTED error whose cause is the signal's reason. */
export function aborted(signal: AbortSignal): CallboardError {
  return new CallboardError('ABORTED', 'the call was aborted', { cause: signal.reason });
}

/** Copies an error, which several calls may share, and gives it the stack that `origin` has captured. */
export function withStackOf(origin: Error, error: CallboardError): CallboardError {
  const copy = new CallboardError(error.code, error.message, error);
  copy.stack = `${copy.name}: ${copy.message}\n${origin.stack?.replace(/^Error\n/, '')}`;
  return copy;
}

/** Wraps any other thrown value, such as one from a user callback, as LOCAL_FAILURE. */
export function toError(thrown: unknown): CallboardError {
  if (isInstance(thrown, CallboardError)) return thrown;
  return new CallboardError('LOCAL_FAILURE', thrownMessage(thrown), { cause: thrown });
}

/** Why the client has given up a connection that was still open. Other nodes are then running. */
export const NODE_IS_DOWN = 'the cluster reports the node as down';
