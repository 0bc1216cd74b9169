/** Maps RocketMQ's names and message ids to topics, groups and offsets. */
import { id, type PartitionId } from '../../model/ids.ts';
import {
  ROCKETMQ_DEAD_LETTER_PREFIX as DEAD_LETTER_PREFIX,
  ROCKETMQ_RETRY_PREFIX as RETRY_PREFIX,
} from '../../model/queues/named-queue.ts';
import { formatHandle, parseHandle, type ScheduleHandle } from '../../model/queues/schedule.ts';
import { checkName } from '../../model/topics/topic.ts';
import { invalid, RocketmqError } from './errors.ts';

/** The whole cluster is one logical broker, so that queue ids are partition numbers. */
export const BROKER_NAME = 'callboard';
/** Producers use the route of this topic for one that does not exist yet. */
export const TEMPLATE_TOPIC = 'TBW102';

const STORED_BAR = '.-7C-.';
/** Fields of every send response. Clients trace a send only if they get both. */
export const TRACING = { MSG_REGION: 'DefaultRegion', TRACE_ON: 'true' } as const;

/** Stored names cannot have `%` or `|`, and RocketMQ's cannot have `.`. Does not validate the name. */
export const storedSpelling = (name: string): string => name.replaceAll('%', '.').replaceAll('|', STORED_BAR);

function storedName(what: 'topic' | 'group', name: string): string {
  const checked = checkName(what, storedSpelling(name));
  if (!checked.ok) throw new RocketmqError(what === 'topic' ? 'illegalTopic' : 'illegalGroup', checked.fault.message);
  return checked.value;
}

export const topicName = (name: string): string => storedName('topic', name);
export const groupName = (name: string): string => storedName('group', name);
export const wireName = (stored: string): string => stored.replaceAll(STORED_BAR, '|').replaceAll('.', '%');

/** Tools read `tagsSet` to tell whether a message was filtered. */
export function wireSubscription(subscription: {
  topic: string;
  expressionType: string;
  subString: string;
  subVersion: number;
}): object {
  const { topic, expressionType, subString, subVersion } = subscription;
  const tags = expressionType === 'TAG' ? subString.split('||').map((tag) => tag.trim()) : [];
  const tagsSet = tags.filter((tag) => tag !== '' && tag !== '*');
  return { topic: wireName(topic), expressionType, subString, subVersion, tagsSet };
}

export const retryTopic = (group: string): string => RETRY_PREFIX + group;
export const deadLetterTopic = (group: string): string => DEAD_LETTER_PREFIX + group;
export const groupOfDeadLetterTopic = (topic: string): string | null =>
  topic.startsWith(DEAD_LETTER_PREFIX) ? topic.slice(DEAD_LETTER_PREFIX.length) : null;
export const groupOfRetryTopic = (topic: string): string | null =>
  topic.startsWith(RETRY_PREFIX) ? topic.slice(RETRY_PREFIX.length) : null;

export const messageQueue = (topic: string, queueId: number) => ({
  brokerName: BROKER_NAME,
  queueId,
  topic: wireName(topic),
});

/** Added to the scheduler's id of a delayed message, which has no offset yet. */
const WAITING = 2 ** 39;

export const hasPhysicalOffset = (log: number, offset: number): boolean => log < 2 ** 23 && offset < WAITING;

/**
 * The stand-in for RocketMQ's commit log offset: 23 bits of partition id, the bit {@link WAITING} and 39 bits of offset.
 * A record beyond those gets 0, which names no message.
 */
export const physicalOffset = (log: number, offset: number, isWaiting = false): bigint =>
  hasPhysicalOffset(log, offset) ? (BigInt(log) << 40n) | BigInt(offset + (isWaiting ? WAITING : 0)) : 0n;

export const splitPhysicalOffset = (physical: bigint) => ({
  log: id<PartitionId>(Number(physical >> 40n)),
  offset: Number(BigInt.asUintN(39, physical)),
  isWaiting: (physical & BigInt(WAITING)) !== 0n,
});

/** An IPv4 address and port as 16 hex digits. Other addresses become 0.0.0.0. */
export function hostHex(address: string): string {
  const bytes = Buffer.alloc(8);
  const [, ip = '', port = 0] = /(?:^|:)(\d{1,3}(?:\.\d{1,3}){3})\]?(?::(\d{1,5}))?$/.exec(address) ?? [];
  bytes.set(ip.split('.').map(Number));
  bytes.writeUInt16BE(Number(port) & 0xffff, 6);
  return bytes.toString('hex').toUpperCase();
}

export const offsetMessageId = (storeHostHex: string, physical: bigint): string =>
  storeHostHex + physical.toString(16).toUpperCase().padStart(16, '0');

/** Clients parse the first five items to find the broker. */
export const formatRecallHandle = (topic: string, messageId: string, handle: ScheduleHandle): string =>
  Buffer.from(`v1 ${wireName(topic)} ${BROKER_NAME} ${handle.deliverAt} ${messageId} ${formatHandle(handle)}`).toString(
    'base64url',
  );

export function parseRecallHandle(text: string): { messageId: string; handle: ScheduleHandle } {
  const items = Buffer.from(text, 'base64url').toString().split(' ');
  const handle = parseHandle(items.at(-1) ?? '');
  if (handle === null) throw invalid('the recall handle must be one that a send returned');
  return { messageId: items.slice(4, -1).join(' '), handle };
}

/** Identifies the lease on a popped message. */
export interface Receipt {
  readonly partition: number;
  readonly offset: number;
  readonly leaseId: number;
  /** The message is in the group's retry topic, although it was delivered under the name of its first topic. */
  readonly isRetry?: boolean;
}

/** The layout is RocketMQ's, because remoting clients take handles apart. The lease id is in the place of the pop time. */
export const formatReceipt = ({ partition, offset, leaseId, isRetry }: Receipt, invisibleMs: number): string =>
  `${offset} ${leaseId} ${invisibleMs} 0 ${isRetry ? 1 : 0} ${BROKER_NAME} ${partition} ${offset}`;

export function parseReceipt(text: string): Receipt {
  const match = /^\d+ (\d{1,15}) \d+ \d+ (\d) \S+ (\d{1,9}) (\d{1,15})$/.exec(text);
  if (match === null) throw new RocketmqError('staleHandle', 'the receipt handle is malformed');
  return {
    leaseId: Number(match[1]),
    isRetry: match[2] === '1',
    partition: Number(match[3]),
    offset: Number(match[4]),
  };
}
