/**
 * A message on its way to an actor. In the repartition topic it keeps its value and headers, and the record's key holds the
 * rest. Part of the data format.
 */
import type { Message } from '../../client/message.ts';
import { ReceivedMessage } from '../../client/received-message.ts';
import type { PartitionId, PartitionIndex } from '../../model/ids.ts';
import type { MessageContent } from '../../model/message.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { partitionOfKey } from '../../records/key-hash.ts';
import type { Output } from '../worker/publisher.ts';

export interface Envelope {
  readonly key: string;
  /** As it was in its own topic. An alarm is a message whose topic is the repartition topic. */
  readonly message: ReceivedMessage;
}

/** Byte positions in the record's key. After them come the topic, the actor's key, and the message's key if it differs. */
const [KEY_KIND, TOPIC_BYTES, KEY_BYTES, PARTITION, OFFSET, TIMESTAMP, TEXTS] = [0, 1, 2, 4, 8, 16, 24];
const [SAME_KEY, NO_KEY, OTHER_KEY] = [1, 2, 3];

/** @param key the actor's. Pass `message.key` itself if they are the same. */
export function seal(
  key: Uint8Array,
  message: Omit<Message, keyof MessageContent> & MessageContent,
  target: Topic,
  now: number,
): Output {
  const { topic, value, headers } = message;
  const other = message.key === key ? null : message.key;
  const keyAt = TEXTS + topic.length;
  const sealed = Buffer.allocUnsafe(keyAt + key.length + (other?.length ?? 0));
  if (message.key === null) sealed[KEY_KIND] = NO_KEY;
  else sealed[KEY_KIND] = other === null ? SAME_KEY : OTHER_KEY;
  sealed[TOPIC_BYTES] = topic.length;
  sealed.writeUInt16LE(key.length, KEY_BYTES);
  sealed.writeInt32LE(message.partition, PARTITION);
  sealed.writeDoubleLE(message.offset, OFFSET);
  sealed.writeDoubleLE(message.timestamp, TIMESTAMP);
  sealed.write(topic, TEXTS, 'latin1');
  sealed.set(key, keyAt);
  if (other !== null) sealed.set(other, keyAt + key.length);
  const partition = partitionOfKey(key, target.partitions.length) as PartitionIndex;
  return {
    key: sealed,
    value,
    headers,
    timestamp: now,
    target,
    partition,
    log: target.partitions[partition] as PartitionId,
  };
}

export const partitionOfActor = (key: string, partitions: number): number =>
  partitionOfKey(Buffer.from(key), partitions);

/** Undefined for a record that the plugin has not written. */
export function unseal({ key: sealed, value, headers }: Message): Envelope | undefined {
  if (sealed === null || sealed.length <= TEXTS) return undefined;
  const kind = sealed[KEY_KIND] as number;
  const keyAt = TEXTS + (sealed[TOPIC_BYTES] as number);
  const keyEnd = keyAt + sealed.readUInt16LE(KEY_BYTES);
  if (kind < SAME_KEY || kind > OTHER_KEY || keyEnd === keyAt || keyEnd > sealed.length) return undefined;
  const message = new ReceivedMessage({
    topic: sealed.toString('latin1', TEXTS, keyAt),
    partition: sealed.readInt32LE(PARTITION),
    offset: sealed.readDoubleLE(OFFSET),
    timestamp: sealed.readDoubleLE(TIMESTAMP),
    key: kind === NO_KEY ? null : sealed.subarray(kind === SAME_KEY ? keyAt : keyEnd),
    value,
    headers,
  });
  return { key: sealed.toString('utf8', keyAt, keyEnd), message };
}

/** A message in its actor's queue. */
export interface Queued {
  message: ReceivedMessage;
  /** Its offset in the repartition topic, or for an alarm the alarm's time. */
  readonly id: number;
  /** In steady time. */
  readonly arrivedAt: number;
  /** Set once the message has its own memory. */
  isDetached?: true;
}

type Base64 = string | null;
type StoredMessage = Omit<Message, keyof MessageContent> &
  Pick<Queued, 'id' | 'arrivedAt'> & { key: Base64; value: Base64; headers: [string, Base64][] };

const toText = (bytes: Buffer | null): Base64 => bytes?.toString('base64') ?? null;
const toBytes = (text: Base64): Buffer | null => (text === null ? null : Buffer.from(text, 'base64'));

/** The JSON form in which an actor's record holds a copy of a waiting message. */
export const storedOf = ({
  message: { topic, partition, offset, timestamp, key, value, headers },
  id,
  arrivedAt,
}: Queued): StoredMessage => ({
  ...{ id, arrivedAt, topic, partition, offset, timestamp },
  key: toText(key),
  value: toText(value),
  headers: headers.map((header) => [header.key, toText(header.value)]),
});

export function queuedOf(stored: unknown): Queued {
  const { id, arrivedAt, key, value, headers, ...place } = stored as StoredMessage;
  const content = {
    key: toBytes(key),
    value: toBytes(value),
    headers: headers.map(([name, text]) => ({ key: name, value: toBytes(text) })),
  };
  return { id, arrivedAt, message: new ReceivedMessage({ ...place, ...content }) };
}
