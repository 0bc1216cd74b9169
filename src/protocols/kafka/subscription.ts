/**
 * Parses the classic consumer protocol: subscribed topics, owned partitions and assignments. Other fields are ignored.
 *
 *     subscription: | version int16 | topics: count int32, each | length int16 | UTF-8 | | user data | from version 1: partitions | ... |
 *     assignment:   | version int16 | partitions | user data |
 *     partitions:   | count int32, each | length int16 | UTF-8 | partitions: count int32, each int32 | |
 *     user data:    | length int32, -1: null | bytes |
 */
import { writeInt16, writeInt32 } from '../../base/bytes.ts';
import { utf8Bytes, writeUtf8 } from '../../base/text.ts';
import type { NamedPartitions } from '../../model/groups/group.ts';
import { NAME_CHARS_MAX } from '../../model/limits.ts';
import { Reader } from './codec/reader.ts';

/** The protocol type of consumer groups. */
export const CONSUMER = 'consumer';
/** First subscription version that includes owned partitions. */
const OWNED_SINCE = 1;

interface Subscribed {
  readonly topics: readonly string[];
  /** Null if the metadata is not a valid subscription. */
  readonly owned: readonly NamedPartitions[] | null;
}
const NO_SUBSCRIPTION: Subscribed = { topics: [], owned: null };

const decoder = new TextDecoder('utf-8', { ignoreBOM: true });

/** Parses a subscription. If only the fields after the topic list are malformed, the topics are still returned. */
export function parseSubscription(protocolType: string, metadata: Uint8Array): Subscribed {
  if (protocolType !== CONSUMER) return NO_SUBSCRIPTION;
  const reader = new Reader(metadata);
  const version = reader.int16();
  const count = reader.count(false, 2);
  const topics: string[] = [];
  for (let n = 0; n < count; n++) {
    const name = readName(reader);
    if (name === null) return NO_SUBSCRIPTION;
    // Skip names that are too long to belong to any topic.
    if (name !== '') topics.push(name);
  }
  if (reader.failed || count < 0) return NO_SUBSCRIPTION;
  skipUserData(reader);
  // Some clients declare version 1 but omit the owned partitions.
  const owned = version >= OWNED_SINCE && reader.left > 0 ? readPartitions(reader) : [];
  return { topics, owned: reader.failed || version < 0 ? null : owned };
}

/** Parses an assignment, or returns null if it is malformed. Zero bytes mean an empty assignment. */
export function readAssignment(bytes: Uint8Array): readonly NamedPartitions[] | null {
  if (bytes.length === 0) return [];
  const reader = new Reader(bytes);
  const version = reader.int16();
  const places = readPartitions(reader);
  return reader.failed || version < 0 ? null : places;
}

/** Encodes version 0, which all clients can read. Later versions add no fields. */
export function writeAssignment(places: readonly NamedPartitions[]): Uint8Array {
  const lengths = places.map(({ topic }) => utf8Bytes(topic));
  const sizes = places.map(({ partitions }, index) => 2 + (lengths[index] ?? 0) + 4 + 4 * partitions.length);
  const bytes = new Uint8Array(sizes.reduce((sum, size) => sum + size, 2 + 4 + 4));
  writeInt32(bytes, 2, places.length);
  let at = 6;
  for (const [index, { topic, partitions }] of places.entries()) {
    const length = lengths[index] ?? 0;
    writeInt16(bytes, at, length);
    writeUtf8(bytes, at + 2, topic, length);
    writeInt32(bytes, at + 2 + length, partitions.length);
    for (const [place, partition] of partitions.entries()) writeInt32(bytes, at + 6 + length + 4 * place, partition);
    at += sizes[index] ?? 0;
  }
  writeInt32(bytes, at, -1);
  return bytes;
}

/** Returns null if the name is malformed, and '' if it exceeds the topic name limit. */
function readName(reader: Reader): string | null {
  const length = reader.stringLength(false);
  if (reader.failed || length < 0 || length > reader.left) return null;
  const { position } = reader;
  reader.position += length;
  return length > NAME_CHARS_MAX ? '' : decoder.decode(reader.bytes.slice(position, position + length));
}

function readPartitions(reader: Reader): NamedPartitions[] {
  const places: NamedPartitions[] = [];
  const topics = reader.count(false, 6);
  for (let n = 0; n < topics && !reader.failed; n++) {
    const topic = readName(reader);
    if (topic === null) reader.fail();
    const count = reader.count(false, 4);
    const partitions: number[] = [];
    for (let each = 0; each < count; each++) partitions.push(reader.int32());
    if (topic !== null && topic !== '') places.push({ topic, partitions });
  }
  return places;
}

function skipUserData(reader: Reader): void {
  const length = reader.left === 0 ? -1 : reader.int32();
  if (length > 0) reader.view(length);
}
