/** Turns a read_committed read into messages, and defines the records of the relocation log. */

import { id, type Offset, type PartitionId, type PartitionIndex, type TopicId } from '../../model/ids.ts';
import { DECOMPRESSED_BYTES_MAX, MIB } from '../../model/limits.ts';
import type { MessageContent, StoredMessage, TopicSequence } from '../../model/message.ts';
import { RELOCATION_LOG } from '../../model/queues/queue.ts';
import { type AppendRun, appendTimeOf } from '../../records/append-runs.ts';
import {
  BATCH_CHECKED_FROM,
  BATCH_HEADER_BYTES,
  batchEnd,
  batchesIn,
  codecOf,
  headerOf,
  readAttributes,
  readBaseOffset,
  readBatchBytes,
  readNextOffset,
  readProducerId,
} from '../../records/batch.ts';
import { isControl, isTransactional } from '../../records/control.ts';
import { copyOf, isPayload } from '../../records/payload.ts';
import { headerText, textHeader } from '../../records/properties.ts';
import { type Decompress, type RecordHeader, Records } from '../../records/record.ts';
import { topicSequenceOf } from './order.ts';
import type { Decoded } from './record-cache.ts';

export interface LogRead {
  readonly log: PartitionId;
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  readonly first: number;
  readonly bytes: Uint8Array;
  readonly aborted: readonly (readonly [producer: number, first: number])[];
  readonly appendRuns?: readonly AppendRun[] | undefined;
  /** The batches may carry topic sequence numbers. */
  readonly isSequenced?: boolean;
}

/** A batch that the shard's batcher has sent, with the messages that it was built from. */
export interface Encoded {
  readonly header: Uint8Array;
  readonly records: readonly { readonly message: MessageContent; readonly timestamp: number }[];
  readonly topicSequence: TopicSequence | null;
}

/** The records section of each of a read's leading batches. */
export type BatchBodies = readonly (Uint8Array | 'uncompressed' | 'unreadable')[];

type Decoding = Omit<Decoded, 'next' | 'messages' | 'memoryBytes'> & {
  next: number;
  messages: StoredMessage[];
  memoryBytes: number;
};

/** A batch's topic sequence number, and the offset of the record whose last header it is. */
interface Stamp {
  readonly topicSequence: TopicSequence;
  readonly offset: number;
}

/** Heap estimates. Decoding stops at the limit, because a small batch can hold very many records. */
export const SPAN_BYTES = 2_048;
export const MESSAGE_BYTES = 320;
export const HEADER_BYTES = 180;
const TOPIC_SEQUENCE_BYTES = 200;
const BODY_BYTES = 400;
export const NUMBER_BYTES = 8;
export const DECODED_BYTES_MAX = 2 * MIB;
export const NO_BATCH = new Uint8Array(0);
const ORIGIN = 'callboard.origin';

export function hasCompressedBatch(bytes: Uint8Array): boolean {
  for (let at = 0, end = batchEnd(bytes, 0); end > 0; at = end, end = batchEnd(bytes, at))
    if (codecOf(readAttributes(bytes, at)) !== 'none') return true;
  return false;
}

/** Runs in a pool thread. Stops early once the output is large. */
export function decompressBodies(bytes: Uint8Array, decompress: Decompress): BatchBodies {
  const bodies: BatchBodies[number][] = [];
  let total = 0;
  for (const batch of batchesIn(bytes)) {
    const codec = codecOf(readAttributes(batch)) ?? 'none';
    const body =
      codec === 'none' ? null : decompress(codec, batch.subarray(BATCH_HEADER_BYTES), DECOMPRESSED_BYTES_MAX);
    if (body?.ok === false) return [...bodies, 'unreadable'];
    bodies.push(body?.value ?? 'uncompressed');
    total += body?.value.length ?? 0;
    if (total >= MIB) break;
  }
  return bodies;
}

/** The messages are views of the read's bytes. Covers at least one offset. Unreadable records get a span of their own. */
export const decodeSpan = (read: LogRead, bodies?: BatchBodies): Decoded => decode(read, bodies, undefined);

/**
 * Like {@link decodeSpan}, for up to `count` messages of an uncompressed read. Only they are copied and decoded, so the
 * read's memory may be released afterwards. Their batches are mere headers.
 */
export const decodeExcerpt = (read: LogRead, count: number): Decoded => ({
  ...decode(read, undefined, count),
  excerptCount: count,
});

function decode(read: LogRead, bodies: BatchBodies | undefined, excerptCount: number | undefined): Decoded {
  const { log, first, bytes } = read;
  const memoryBytes = SPAN_BYTES + (excerptCount === undefined ? bytes.length : 0);
  const span: Decoding = { log, first, next: first, lost: false, messages: [], memoryBytes };
  let { aborted } = read;
  let bytesMax = span.memoryBytes + DECODED_BYTES_MAX;
  for (let at = 0, end = batchEnd(bytes, 0), index = 0; end > 0; at = end, end = batchEnd(bytes, at), index++) {
    const batch = end - at === bytes.length ? bytes : bytes.subarray(at, end);
    const body = bodies === undefined ? 'uncompressed' : bodies[index];
    if (body === undefined || span.messages.length === excerptCount) break;
    if (body === 'unreadable') return endBefore(span, batch);
    if (isControl(batch)) aborted = notCovering(aborted, batch);
    else if (!isTransactional(batch) || notCovering(aborted, batch).length === aborted.length) {
      const section = body === 'uncompressed' ? batch.subarray(BATCH_HEADER_BYTES) : body;
      const records = new Records(batch, section);
      records.skipBefore(first);
      const isAll = excerptCount === undefined || records.detach(excerptCount - span.messages.length);
      const ownBytes = excerptCount === undefined && body === 'uncompressed' ? 0 : records.bodyBytes + BODY_BYTES;
      span.memoryBytes += ownBytes;
      bytesMax += ownBytes;
      const stamp = read.isSequenced ? stampOf(new Records(batch, section)) : null;
      const kept = excerptCount === undefined ? batch : headerOf(batch);
      if (!addMessages(span, read, kept, records, stamp, bytesMax)) return span;
      if (records.damaged) return endBefore(span, batch);
      if (!isAll) return span;
    }
    span.next = Math.max(span.next, readNextOffset(batch));
  }
  return span;
}

/**
 * Like {@link decodeSpan}, but undefined unless the read is exactly this batch. The messages keep the publishers' arrays,
 * and the read's memory may be released afterwards. Of a large batch, only the header is copied.
 */
export function spanOfEncoded(read: LogRead, encoded: Encoded | undefined, needsBatch = false): Decoded | undefined {
  const { log, topic, partition, first, bytes } = read;
  if (encoded === undefined || readBatchBytes(encoded.header) !== bytes.length || readBaseOffset(bytes) !== first)
    return undefined;
  // These bytes have the checksum and the producer's sequence.
  for (let at = BATCH_CHECKED_FROM - 4; at < BATCH_HEADER_BYTES; at++)
    if (bytes[at] !== encoded.header[at]) return undefined;
  const { records, topicSequence } = encoded;
  if (read.isSequenced ? topicSequence === null : topicSequence !== null) return undefined;
  const batch = isPayload(bytes) && !needsBatch ? headerOf(bytes) : copyOf(bytes);
  let memoryBytes = SPAN_BYTES + batch.length + (topicSequence === null ? 0 : TOPIC_SEQUENCE_BYTES);
  const appendedAt = appendTimeOf(bytes, read.appendRuns);
  let pinned: ArrayBufferLike | undefined;
  const messages = records.map(({ message: { key, value, headers }, timestamp }, index): StoredMessage => {
    const offset = id<Offset>(first + index);
    // A publisher's arrays are views of a socket read, which they keep in memory.
    const buffer = value?.buffer ?? pinned;
    memoryBytes += MESSAGE_BYTES + headers.length * HEADER_BYTES + (buffer === pinned ? 0 : (buffer?.byteLength ?? 0));
    pinned = buffer;
    const stored = {
      topic,
      partition,
      offset,
      timestamp,
      key,
      value,
      headers,
      log,
      logOffset: offset,
      batch,
      topicSequence,
    };
    return withAppendTime(stored, appendedAt);
  });
  return { log, first, next: first + messages.length, lost: false, messages, memoryBytes };
}

/** A copy of the message at the read's first offset, without its batch. Undefined if it is missing or compressed. */
export function copyMessage(read: LogRead): StoredMessage | undefined {
  const [message] = hasCompressedBatch(read.bytes) ? [] : decodeExcerpt(read, 1).messages;
  return message?.logOffset === read.first ? message : undefined;
}

const withAppendTime = (message: StoredMessage, appendedAt: number): StoredMessage =>
  appendedAt > message.timestamp ? { ...message, appendedAt } : message;

function stampOf(records: Records): Stamp | null {
  const topicSequence = records.next() ? topicSequenceOf(records.headers) : null;
  return topicSequence && { topicSequence, offset: records.offset };
}

/** Returns false if it stopped because the span has reached `bytesMax`. */
function addMessages(
  span: Decoding,
  { log, topic, partition, appendRuns }: LogRead,
  batch: Uint8Array,
  records: Records,
  stamp: Stamp | null,
  bytesMax: number,
): boolean {
  const topicSequence = stamp?.topicSequence ?? null;
  if (topicSequence !== null) span.memoryBytes += TOPIC_SEQUENCE_BYTES + NUMBER_BYTES * topicSequence.ends.length;
  const appendedAt = appendTimeOf(batch, appendRuns);
  while (records.next()) {
    const { offset, timestamp, sharedKey: key, value, sharedHeaders } = records;
    const headers = offset === stamp?.offset ? sharedHeaders.slice(0, -1) : sharedHeaders;
    const message = {
      topic,
      partition,
      offset,
      timestamp,
      key,
      value,
      headers,
      log,
      logOffset: offset,
      batch,
      topicSequence,
    };
    span.messages.push(log === RELOCATION_LOG ? withOrigin(message) : withAppendTime(message, appendedAt));
    span.next = offset + 1;
    span.memoryBytes += MESSAGE_BYTES + headers.length * HEADER_BYTES;
    if (span.memoryBytes >= bytesMax) return false;
  }
  return true;
}

/** The aborted transactions that the batch does not belong to. */
function notCovering(aborted: LogRead['aborted'], batch: Uint8Array): LogRead['aborted'] {
  return aborted.filter(([producer, start]) => producer !== readProducerId(batch) || start > readBaseOffset(batch));
}

/** Ends a span at an unreadable batch. If that leaves it empty, it stands for the lost batch. */
function endBefore(span: Decoded, batch: Uint8Array): Decoded {
  return span.next > span.first ? span : { ...span, next: readNextOffset(batch), lost: true };
}

/** The headers of a message's copy in the relocation log. The last one says where and when it was published. */
export function relocatedHeaders({ headers, topic, partition, offset, timestamp }: StoredMessage): RecordHeader[] {
  return [...headers, textHeader(ORIGIN, [topic, partition, offset, timestamp].join())];
}

/** The headers of such a copy for a cluster in which its topic has another id. Null if it has none. */
export function withOriginTopic(
  headers: readonly RecordHeader[],
  idOf: (topic: TopicId) => TopicId | undefined,
): RecordHeader[] | null {
  const [before, ...rest] = (headerText(headers.slice(-1), ORIGIN) ?? '').split(',');
  const topic = idOf(Number(before) as TopicId);
  return topic === undefined ? null : [...headers.slice(0, -1), textHeader(ORIGIN, [topic, ...rest].join())];
}

function withOrigin(copy: StoredMessage): StoredMessage {
  const [topic = 0, partition = 0, offset = 0, timestamp = 0] = (headerText(copy.headers, ORIGIN) ?? '')
    .split(',')
    .map(Number);
  return {
    ...copy,
    topic: id(topic),
    partition: id(partition),
    offset: id(offset),
    timestamp,
    headers: copy.headers.slice(0, -1),
  };
}
