/**
 * The bytes of each internal request that count against its client's produce and fetch quotas. The types demand a row for
 * every call whose request or reply contains bytes, so a new call cannot miss its charge. Null says that they are not messages.
 *
 * Kafka, native and RocketMQ clients ask for their messages, so each of their reads is counted. MQTT and AMQP push
 * messages, so an app's connection counts all its output instead. While the app is over its fetch rate, that connection
 * gives the coordinators no credit for further deliveries.
 */
import { contentBytes, type MessageContent } from '../model/message.ts';
import type { AcquireReply } from './queues.ts';
import type { CallName, ProduceRequest, Reply, Request, TopicKey } from './request.ts';
import type { OfCall } from './rights.ts';

type HasBytes<T, Depth extends readonly 0[] = []> = T extends Uint8Array
  ? true
  : T extends string | number | boolean | null | undefined
    ? never
    : Depth['length'] extends 6
      ? never
      : HasBytes<T extends readonly (infer Item)[] ? Item : T[keyof T], [...Depth, 0]>;
type CallsWithBytes<T> = T extends { readonly call: infer Call extends CallName }
  ? true extends HasBytes<T>
    ? Call
    : never
  : never;
/** @template Textual the calls that carry messages as text. */
type Charges<T, Textual extends CallName> = {
  readonly [Call in CallsWithBytes<T> | Textual]: ((value: OfCall<T, Call>) => number) | null;
};

const sumOf = <T>(items: readonly T[], bytesOf: (item: T) => number): number =>
  items.reduce((sum, item) => sum + bytesOf(item), 0);
const ofBatch = ({ batch }: { readonly batch: Uint8Array }): number => batch.length;
const ofMessages = ({ messages }: { readonly messages: readonly MessageContent[] }): number =>
  sumOf(messages, contentBytes);
const ofLeased = (part: Pick<AcquireReply, 'messages'> & Partial<Pick<AcquireReply, 'batches'>>): number =>
  ofMessages(part) + sumOf(part.batches ?? [], ({ length }) => length);

export const producedBytes = ({ parts }: ProduceRequest<TopicKey>): number => sumOf(parts, ofBatch);

const WRITES: Charges<Request, 'amqp'> = {
  produce: producedBytes,
  schedule: ofBatch,
  repeat: ofBatch,
  prepareMessage: ofBatch,
  enqueue: ofMessages,
  addJobs: ofMessages,
  // A report is a job's result, progress or log.
  settle: ({ settlements }) => sumOf(settlements, ({ report }) => report?.length ?? 0),
  // The payload is in base64.
  amqp: ({ action, json }) => (action === 'publish' ? Math.ceil(0.75 * json.length) : 0),
  // A restore has an administrator's rights, and must not wait for a quota that it has just restored.
  restore: null,
  appendAt: null,
  alterScram: null,
  joinGroup: null,
  syncGroup: null,
};

const READS: Charges<Reply, 'amqp' | 'mqttRetained'> = {
  fetch: ({ parts }) => sumOf(parts, ({ bytes }) => bytes.length),
  receive: ({ parts }) => sumOf(parts, ofLeased),
  acquire: ofLeased,
  findMessages: ofMessages,
  peekQueue: ofMessages,
  browseQueue: ofMessages,
  findJobs: ofMessages,
  awaitJobs: ofMessages,
  listScheduled: ofBatch,
  listRepeats: ({ repeats }) => sumOf(repeats, contentBytes),
  claimChecks: ({ checks }) => sumOf(checks, contentBytes),
  amqp: ({ json }) => json.length,
  mqttRetained: ({ items }) => sumOf(items, ({ payload }) => payload?.length ?? 0),
  // Backups and mirrors copy the whole cluster.
  backup: null,
  readLog: null,
  mirrorSource: null,
  joinGroup: null,
  syncGroup: null,
  inspectGroup: null,
};

type Rows<T> = Partial<Record<string, ((value: T) => number) | null>>;

export const writtenBytes = (request: Request): number => (WRITES as Rows<Request>)[request.call]?.(request) ?? 0;

export const readBytes = (reply: Reply | null): number => (reply && (READS as Rows<Reply>)[reply.call]?.(reply)) ?? 0;

/** Whether the reply may contain messages. */
export function readsMessages(request: Request): boolean {
  if (request.call === 'amqp') return request.action === 'get';
  if (request.call === 'fetch') return request.close !== true;
  return Boolean((READS as Rows<Reply>)[request.call]);
}
