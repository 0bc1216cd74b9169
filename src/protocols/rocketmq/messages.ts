/** The remoting encodings of properties, of a producer's batch, and of delivered messages. */
import { mayKeep } from '../../records/payload.ts';
import { invalid } from './errors.ts';
import { hostHex } from './names.ts';
import { Reader } from './reader.ts';
import type { RocketMessage } from './records.ts';

const NAME_END = '\u0001';
const VALUE_END = '\u0002';
const ENCODED_PROPERTIES_BYTES_MAX = 32_767;
export const BATCH_MESSAGES_MAX = 10_000;
/** Version 2 has a two-byte topic length, and needs a 5.x client. */
const MAGIC = { v1: -626843481, v2: -626843477 };
/** Everything before the body. */
const FIXED_BYTES = 88;

export function decodeProperties(text: string): Map<string, string> {
  const properties = new Map<string, string>();
  for (const pair of text.split(VALUE_END)) {
    const split = pair.indexOf(NAME_END);
    if (split > 0) properties.set(pair.slice(0, split), pair.slice(split + 1));
  }
  return properties;
}

/** Omits the headers of other protocols that contain a separator or do not fit. */
export function encodeProperties(properties: Iterable<readonly [string, string]>): string {
  let text = '';
  let room = ENCODED_PROPERTIES_BYTES_MAX;
  for (const [name, value] of properties) {
    const pair = name + NAME_END + value;
    const bytes = Buffer.byteLength(pair) + 1;
    if (bytes > room || name.includes(NAME_END) || pair.includes(VALUE_END)) continue;
    text += pair + VALUE_END;
    room -= bytes;
  }
  return text;
}

export function decodeBatch(bytes: Buffer): Pick<RocketMessage, 'flag' | 'body' | 'properties'>[] {
  const reader = new Reader(bytes);
  const messages = [];
  do {
    if (messages.length === BATCH_MESSAGES_MAX)
      throw invalid(`a batch may have at most ${BATCH_MESSAGES_MAX} messages`);
    // The size is redundant, and clients leave the magic number and checksum at 0.
    reader.skip(12);
    messages.push({
      flag: reader.int32(),
      body: reader.bytes(reader.int32()),
      properties: decodeProperties(reader.text(reader.uint16())),
    });
  } while (reader.remaining > 0);
  return messages;
}

export interface Placement {
  readonly topic: string;
  readonly queueId: number;
  readonly offset: number;
  readonly physical: bigint;
  readonly storedAt: number;
  readonly storeHostHex: string;
  readonly bodyCrc: number;
  /** Properties of this delivery. */
  readonly added: Readonly<Record<string, string>>;
}

export function encodeMessage(message: RocketMessage, placement: Placement): Uint8Array[] {
  const { topic } = placement;
  const { body } = message;
  const properties = encodeProperties([...Object.entries(placement.added), ...message.properties]);
  const propertyBytes = Buffer.byteLength(properties);
  const topicLengthBytes = topic.length > 127 ? 2 : 1;
  const length = FIXED_BYTES + body.length + topicLengthBytes + topic.length + 2 + propertyBytes;
  const isKept = mayKeep(body);
  const out = Buffer.allocUnsafe(isKept ? length - body.length : length);
  let at = out.writeInt32BE(length, 0);
  at = out.writeInt32BE(topicLengthBytes === 1 ? MAGIC.v1 : MAGIC.v2, at);
  at = out.writeInt32BE(placement.bodyCrc & 0x7fff_ffff, at);
  at = out.writeInt32BE(placement.queueId, at);
  at = out.writeInt32BE(message.flag, at);
  at = out.writeBigInt64BE(BigInt(placement.offset), at);
  at = out.writeBigInt64BE(placement.physical, at);
  at = out.writeInt32BE(0, at); // system flags
  at = out.writeBigInt64BE(BigInt(message.bornAt), at);
  at += out.write(hostHex(message.bornHost), at, 'hex');
  at = out.writeBigInt64BE(BigInt(placement.storedAt), at);
  at += out.write(placement.storeHostHex, at, 'hex');
  at = out.writeInt32BE(message.reconsumeTimes, at);
  at = out.writeBigInt64BE(0n, at); // offset of the half message
  at = out.writeInt32BE(body.length, at);
  const bodyAt = at;
  if (!isKept) out.set(body, at);
  at = out.writeUIntBE(topic.length, isKept ? at : at + body.length, topicLengthBytes);
  at += out.write(topic, at, 'latin1');
  out.write(properties, out.writeUInt16BE(propertyBytes, at));
  return isKept ? [out.subarray(0, bodyAt), body, out.subarray(bodyAt)] : [out];
}
