/** The fields of `apache.rocketmq.v2` that the broker uses. Messages that it only echoes are declared as bytes. */
import type { GrpcMethod } from '../../../model/rocketmq/options.ts';
import { bool, bytes, float, int, message, millis, string, type ValueOf } from './protobuf.ts';

export const CODE = { ok: 20_000, multipleResults: 30_000, messageNotFound: 40_401 } as const;
export const MESSAGE_TYPE = { NORMAL: 1, FIFO: 2, DELAY: 3, TRANSACTION: 4 } as const;
export const ENCODING = { identity: 1, gzip: 2 } as const;
export const RESOLUTION = { commit: 1, rollback: 2 } as const;
export const PERMISSION = { none: 1, read: 2, write: 3, readWrite: 4 } as const;
export const CLIENT_TYPE = { pushConsumer: 2 } as const;
export const SQL_FILTER = 2;
/** Not CRC32: the Java and Node.js clients disagree on its text form. */
export const MD5_DIGEST = 2;

const status = message({ code: [1, int], message: [2, string] });
const resource = message({ namespace: [1, string], name: [2, string] });
const filter = message({ type: [1, int], expression: [2, string] });
const broker = message({ name: [1, string], endpoints: [3, bytes] });
const queue = message({
  topic: [1, resource],
  id: [2, int],
  permission: [3, int],
  broker: [4, broker],
  acceptedTypes: [5, int, 'repeated'],
});

const system = message({
  tag: [1, string],
  keys: [2, string, 'repeated'],
  messageId: [3, string],
  digest: [4, message({ type: [1, int], checksum: [2, string] })],
  encoding: [5, int],
  type: [6, int],
  bornAt: [7, millis],
  bornHost: [8, string],
  storedAt: [9, millis],
  deliverAt: [11, millis],
  receiptHandle: [12, string],
  queueId: [13, int],
  queueOffset: [14, int],
  invisibleMs: [15, millis],
  deliveryAttempt: [16, int],
  messageGroup: [17, string],
  traceContext: [18, string],
  firstCheckMs: [19, millis],
  deadLetter: [20, message({ topic: [1, string], messageId: [2, string] })],
});
const grpcMessage = message({
  topic: [1, resource],
  properties: [2, message({ name: [1, string], value: [2, string] }), 'repeated'],
  system: [3, system],
  body: [4, bytes],
});

const settings = message({
  clientType: [1, int],
  backoff: [
    3,
    message({
      attemptsMax: [1, int],
      exponential: [2, message({ initialMs: [1, millis], maxMs: [2, millis], multiplier: [3, float] })],
      custom: [3, message({ delaysMs: [1, millis, 'repeated'] })],
    }),
  ],
  publishing: [5, message({ topics: [1, resource, 'repeated'], bodyBytesMax: [2, int], validateType: [3, bool] })],
  subscription: [
    6,
    message({
      group: [1, resource],
      entries: [2, message({ topic: [1, resource], filter: [2, filter] }), 'repeated'],
      fifo: [3, bool],
      batchSize: [4, int],
      waitMs: [5, millis],
    }),
  ],
  metric: [8, message({ on: [1, bool] })],
});
const telemetry = message({
  status: [1, status],
  settings: [2, settings],
  stacks: [3, message({ nonce: [1, string], text: [2, string] })],
  verified: [4, message({ nonce: [1, string] })],
  check: [5, message({ message: [1, grpcMessage], transactionId: [2, string] })],
  printStacks: [6, message({ nonce: [1, string] })],
  verify: [7, message({ nonce: [1, string], message: [2, grpcMessage] })],
});

/** Every response has its status in field 1, so this also encodes the error response of any method. */
export const statusOnly = message({ status: [1, status] });
const ackEntry = message({ messageId: [1, string], receiptHandle: [2, string], status: [3, status] });
const sendEntry = message({
  status: [1, status],
  messageId: [2, string],
  transactionId: [3, string],
  offset: [4, int],
  recallHandle: [5, string],
});

/** The request and response of each method. */
export const METHODS = {
  QueryRoute: [
    message({ topic: [1, resource], endpoints: [2, bytes] }),
    message({ status: [1, status], queues: [2, queue, 'repeated'] }),
  ],
  Heartbeat: [message({ group: [1, resource], clientType: [2, int] }), statusOnly],
  SendMessage: [
    message({ messages: [1, grpcMessage, 'repeated'] }),
    message({ status: [1, status], entries: [2, sendEntry, 'repeated'] }),
  ],
  QueryAssignment: [
    message({ topic: [1, resource], group: [2, resource], endpoints: [3, bytes] }),
    message({ status: [1, status], assignments: [2, message({ queue: [1, queue] }), 'repeated'] }),
  ],
  ReceiveMessage: [
    message({
      group: [1, resource],
      queue: [2, queue],
      filter: [3, filter],
      batchSize: [4, int],
      invisibleMs: [5, millis],
      autoRenew: [6, bool],
      waitMs: [7, millis],
      attemptId: [8, string],
    }),
    message({ status: [1, status], message: [2, grpcMessage], deliveredAt: [3, millis] }),
  ],
  AckMessage: [
    message({ group: [1, resource], topic: [2, resource], entries: [3, ackEntry, 'repeated'] }),
    message({ status: [1, status], entries: [2, ackEntry, 'repeated'] }),
  ],
  ForwardMessageToDeadLetterQueue: [
    message({ group: [1, resource], topic: [2, resource], receiptHandle: [3, string] }),
    statusOnly,
  ],
  EndTransaction: [message({ topic: [1, resource], transactionId: [3, string], resolution: [4, int] }), statusOnly],
  Telemetry: [telemetry, telemetry],
  NotifyClientTermination: [message({ group: [1, resource] }), statusOnly],
  ChangeInvisibleDuration: [
    message({ group: [1, resource], topic: [2, resource], receiptHandle: [3, string], invisibleMs: [4, millis] }),
    message({ status: [1, status], receiptHandle: [2, string] }),
  ],
  RecallMessage: [
    message({ topic: [1, resource], recallHandle: [2, string] }),
    message({ status: [1, status], messageId: [2, string] }),
  ],
} as const satisfies Record<GrpcMethod, unknown>;

export type GrpcRequest<M extends GrpcMethod> = ValueOf<(typeof METHODS)[M][0]>;
export type GrpcResponse<M extends GrpcMethod> = ValueOf<(typeof METHODS)[M][1]>;
export type GrpcMessage = ValueOf<typeof grpcMessage>;
export type GrpcResource = ValueOf<typeof resource>;
export type GrpcStatus = ValueOf<typeof status>;
