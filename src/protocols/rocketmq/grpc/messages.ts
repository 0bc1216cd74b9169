/** Converts gRPC messages to and from the form that remoting uses, so that both store the same records. */
import { quoteShort } from '../../../base/text.ts';
import { invalid, RocketmqError } from '../errors.ts';
import { groupName, topicName } from '../names.ts';
import { type RocketMessage, SHARDING_KEY } from '../records.ts';
import { ENCODING, type GrpcMessage, type GrpcResource, MD5_DIGEST, MESSAGE_TYPE } from './schema.ts';

/** Properties that have a field of their own in gRPC, or that control a send. */
const SYSTEM = new Set([
  'TAGS',
  'KEYS',
  'UNIQ_KEY',
  SHARDING_KEY,
  'TRACE_CONTEXT',
  'TRAN_MSG',
  'PGROUP',
  'DELAY',
  'TIMER_DELIVER_MS',
  'TIMER_DELAY_MS',
  'TIMER_DELAY_SEC',
  'CHECK_IMMUNITY_TIME_IN_SECONDS',
]);
const HOST_CHARS_MAX = 255;

/** A namespace is a prefix, as it is for remoting clients. */
const fullName = ({ namespace, name = '' }: GrpcResource = {}): string =>
  namespace && name && !name.startsWith('%') ? `${namespace}%${name}` : name;
export const topicOf = (resource: GrpcResource | undefined): string => topicName(fullName(resource));
export const groupOf = (resource: GrpcResource | undefined): string => groupName(fullName(resource));

/** The resource by which a client of `namespace` knows a topic. */
export function resourceOf(wireName: string, namespace: string | undefined): GrpcResource {
  const prefix = namespace ? `${namespace}%` : '';
  return { namespace, name: wireName.startsWith(prefix) ? wireName.slice(prefix.length) : wireName };
}

/** @param body the decompressed body. */
export function fromGrpc({ system = {}, properties: pairs = [] }: GrpcMessage, body: Uint8Array): RocketMessage {
  if ((system.type ?? 0) > MESSAGE_TYPE.TRANSACTION)
    throw new RocketmqError('unsupported', 'lite and priority messages are not supported');
  const properties = new Map<string, string>();
  for (const { name = '', value = '' } of pairs) {
    if (SYSTEM.has(name)) throw invalid(`the property name ${quoteShort(name)} is reserved`);
    properties.set(name, value);
  }
  const mapped = {
    UNIQ_KEY: system.messageId,
    TAGS: system.tag,
    KEYS: system.keys?.join(' '),
    [SHARDING_KEY]: system.messageGroup,
    TRACE_CONTEXT: system.traceContext,
    TIMER_DELIVER_MS: system.deliverAt,
    TRAN_MSG: system.type === MESSAGE_TYPE.TRANSACTION,
    CHECK_IMMUNITY_TIME_IN_SECONDS: Math.ceil((system.firstCheckMs ?? 0) / 1_000),
  };
  for (const [name, value] of Object.entries(mapped)) if (value) properties.set(name, String(value));
  return {
    body,
    properties,
    flag: 0,
    bornAt: system.bornAt ?? 0,
    bornHost: (system.bornHost ?? '').slice(0, HOST_CHARS_MAX),
    reconsumeTimes: 0,
  };
}

export function messageTypeOf({ properties }: RocketMessage): keyof typeof MESSAGE_TYPE {
  if (properties.get('TRAN_MSG') === 'true') return 'TRANSACTION';
  if (properties.has('TIMER_DELIVER_MS')) return 'DELAY';
  return properties.has(SHARDING_KEY) ? 'FIFO' : 'NORMAL';
}

/** @param delivery further fields. Its `messageId` applies if the message has none. */
export function toGrpc(
  topic: GrpcResource | undefined,
  message: RocketMessage,
  bodyMd5: string,
  delivery: GrpcMessage['system'],
): GrpcMessage {
  const { properties, body, bornAt, bornHost } = message;
  const messageId = properties.get('UNIQ_KEY') ?? delivery?.messageId;
  const deliverAt = properties.get('TIMER_DELIVER_MS') ?? '';
  const origin = properties.get('DLQ_ORIGIN_TOPIC');
  return {
    topic,
    body,
    properties: [...properties].filter(([name]) => !SYSTEM.has(name)).map(([name, value]) => ({ name, value })),
    system: {
      ...delivery,
      messageId,
      bornAt,
      bornHost,
      tag: properties.get('TAGS'),
      keys: properties.get('KEYS')?.split(' '),
      messageGroup: properties.get(SHARDING_KEY),
      traceContext: properties.get('TRACE_CONTEXT'),
      deliverAt: /^\d{1,14}$/.test(deliverAt) ? Number(deliverAt) : undefined,
      deadLetter: origin === undefined ? undefined : { topic: origin, messageId },
      type: MESSAGE_TYPE[messageTypeOf(message)],
      encoding: ENCODING.identity,
      digest: { type: MD5_DIGEST, checksum: bodyMd5.toUpperCase() },
    },
  };
}
