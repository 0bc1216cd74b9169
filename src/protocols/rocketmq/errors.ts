/** RocketMQ's error codes for remoting and gRPC, and the faults that map to them. */
import type { Fault, FaultCode, Result } from '../../model/faults.ts';

const CODES = {
  internal: [1, 50001],
  busy: [2, 42900],
  unsupported: [3, 50500],
  illegalMessage: [13, 40016],
  tooLarge: [13, 41301],
  propertiesTooLarge: [13, 43101],
  illegalDelay: [13, 40012],
  wrongType: [13, 40014],
  unavailable: [14, 50002],
  unauthenticated: [16, 40100],
  forbidden: [16, 40300],
  unknownTopic: [17, 40402],
  notFound: [22, 40400],
  illegalFilter: [23, 40010],
  unknownSubscription: [24, 40400],
  staleSubscription: [25, 42800],
  unknownGroup: [26, 40403],
  invalid: [29, 40000],
  illegalTopic: [29, 40002],
  illegalGroup: [29, 40003],
  illegalTransaction: [29, 40008],
  offline: [206, 40400],
  unanswered: [207, 50400],
  staleHandle: [208, 40013],
} as const satisfies Record<string, readonly [remoting: number, grpc: number]>;
type ErrorKind = keyof typeof CODES;

const KIND_OF_FAULT: Partial<Record<FaultCode, ErrorKind>> = {
  AUTHENTICATION_REQUIRED: 'unauthenticated',
  AUTHENTICATION_FAILED: 'unauthenticated',
  BANNED: 'forbidden',
  TOPIC_DENIED: 'forbidden',
  GROUP_DENIED: 'forbidden',
  TRANSACTION_DENIED: 'forbidden',
  ACCESS_DENIED: 'forbidden',
  TOPIC_INTERNAL: 'forbidden',
  UNKNOWN_TOPIC: 'unknownTopic',
  INCONSISTENT_PROTOCOL: 'illegalFilter',
  UNKNOWN_GROUP: 'unknownGroup',
  CORRUPT_BATCH: 'illegalMessage',
  INVALID_RECORD: 'illegalMessage',
  REJECTED_RECORD: 'illegalMessage',
  BATCH_TOO_LARGE: 'tooLarge',
  DELAY_TOO_LONG: 'illegalDelay',
  UNKNOWN_SCHEDULED: 'notFound',
  UNKNOWN_QUEUE: 'staleHandle',
  STALE_LEASE: 'staleHandle',
  OVERLOADED: 'busy',
  TOO_MANY_REQUESTS: 'busy',
  QUEUE_FULL: 'busy',
  SCHEDULER_FULL: 'busy',
  DATA_DAMAGED: 'internal',
  INTERNAL: 'internal',
};

/** Ends a request with an error response. Any other exception is a bug, and crashes the connection. */
export class RocketmqError extends Error {
  readonly kind: ErrorKind;

  constructor(kind: ErrorKind, message: string) {
    super(message);
    this.kind = kind;
  }

  get remotingCode(): number {
    return CODES[this.kind][0];
  }

  get grpcCode(): number {
    return CODES[this.kind][1];
  }
}

export const errorOf = ({ code, message, retryable }: Fault): RocketmqError =>
  new RocketmqError(KIND_OF_FAULT[code] ?? (retryable ? 'unavailable' : 'invalid'), message);

export const invalid = (message: string): RocketmqError => new RocketmqError('invalid', message);

export function unwrap<T>(result: Result<T>): T {
  if (!result.ok) throw errorOf(result.fault);
  return result.value;
}

/** Throws the fault of one part of a reply. */
export function succeeded<T extends object>(part: T | undefined): Exclude<T, { fault: Fault }> {
  if (part === undefined) throw new RocketmqError('internal', 'a reply is incomplete');
  if ('fault' in part && part.fault !== undefined) throw errorOf(part.fault as Fault);
  return part as Exclude<T, { fault: Fault }>;
}
