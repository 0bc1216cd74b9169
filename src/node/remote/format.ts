/**
 * The formats of data and index objects. See docs/contributing/remote-objects.md.
 *
 * So that a search need not download it, an archive's data object ends with one more frame, which has the distinct
 * CRC-32C hashes of its records' terms, preceded by the number of those hashes. A record's terms are what a search can
 * match: its key, its message id and each word in its `keys` header.
 *
 * A search skips an object whose frame lacks the wanted hash, but only if the index marks the object with
 * `hasAllTerms`. The frame of an object without that mark covers only the records' keys, so it could hide a match. An
 * object with more than 500,000 hashes, or with a batch that cannot be decoded, has no such frame, and is never skipped
 * in this way.
 */
import { crc32c } from '@node-rs/crc32';
import { PartitionStream } from '../../client/fetch/partition-stream.ts';
import type { Message } from '../../client/message.ts';
import { id } from '../../model/ids.ts';
import type { RemoteHead, RemoteRecords } from '../../model/topics/remote.ts';
import { type ByteRange, StoreError } from '../../object-stores/store.ts';
import { batchesIn, readNextOffset, readProducerId } from '../../records/batch.ts';
import { isControl } from '../../records/control.ts';

/** Offsets from `base` up to, but not including, `end`. */
export interface Span {
  readonly base: number;
  readonly end: number;
  readonly maxTimestamp: number;
}

/** The unit of download and verification. */
export interface Block extends Span {
  readonly range: ByteRange;
}

/** Summarizes a data object, or all those in an index page. */
export interface Summary extends Span {
  readonly name: string;
  readonly bytes: number;
  readonly agesFrom: number;
  /** -1 if unknown. Only the archive decodes records to find it. */
  readonly minTimestamp: number;
}

export interface DataObject extends Summary {
  readonly blocks: readonly Block[];
  /** Where the archive's key hashes are. Without them, a search reads every block. */
  readonly keys?: ByteRange;
  /** Set if the hashes also cover message ids and the `keys` header. Up to release 0.4.0, they did not. */
  readonly hasAllTerms?: boolean;
}

/** The root lists the older pages and the newest data objects. A page has the same form, without pages. */
export interface Index {
  readonly pages: readonly Summary[];
  readonly objects: readonly DataObject[];
}

export function uint32s(values: readonly number[]): Buffer {
  const bytes = Buffer.alloc(4 * values.length);
  for (const [index, value] of values.entries()) bytes.writeUInt32BE(value, 4 * index);
  return bytes;
}

/** Prepends a checksum that also covers the frame's location, so that intact bytes from elsewhere do not pass. */
export function frame(key: string, position: number, parts: readonly Uint8Array[]): Uint8Array[] {
  return [uint32s([parts.reduce((crc, part) => crc32c(part, crc), crc32c(`${key}@${position}`))]), ...parts];
}

export function unframe(key: string, position: number, bytes: Buffer): Buffer {
  const content = bytes.subarray(4);
  if (bytes.length < 4 || bytes.readUInt32BE(0) !== crc32c(content, crc32c(`${key}@${position}`)))
    throw new StoreError('corrupt', `${key} fails its checksum at byte ${position}`);
  return content;
}

export function encodeBlock(reads: readonly RemoteRecords[]): Uint8Array[] {
  const distinct = new Map(reads.flatMap(({ aborted }) => aborted.map((entry) => [entry[1], entry] as const)));
  const header = Buffer.from(JSON.stringify([...distinct.values()]));
  return [uint32s([header.length]), header, ...reads.map(({ bytes }) => bytes)];
}

/** Returns whole batches from the one that contains `offset`; at least one, even if it exceeds `bytesMax`. */
export function decodeBlock(block: Buffer, offset: number, bytesMax = Number.POSITIVE_INFINITY): RemoteRecords {
  let start = 4 + block.readUInt32BE(0);
  let aborted: RemoteRecords['aborted'] = JSON.parse(block.toString('utf8', 4, start));
  let length = 0;
  let next = offset;
  for (const batch of batchesIn(block.subarray(start))) {
    const end = readNextOffset(batch);
    if (end <= offset) {
      start += batch.length;
      // A client that is told of a transaction without seeing its marker would drop the producer's next one too.
      if (isControl(batch))
        aborted = aborted.filter(([producer, first]) => producer !== readProducerId(batch) || first >= end);
    } else if (length > 0 && length + batch.length > bytesMax) break;
    else {
      length += batch.length;
      next = end;
    }
  }
  return {
    bytes: block.subarray(start, start + length),
    aborted: aborted.filter(([, first]) => first < next),
    next: id(next),
  };
}

/** Yields the messages from `offset` on, except aborted ones. @throws CallboardError if a batch cannot be decoded. */
export function* messagesIn(head: RemoteHead, { bytes, aborted }: RemoteRecords, offset: number): Generator<Message> {
  const stream = new PartitionStream(head.topicName, head.topic, id(head.index), id(offset));
  stream.add(bytes, aborted);
  for (let message = stream.take(); message !== null; message = stream.take()) yield message;
}

export const hashKey = (key: Uint8Array): number => (key.length === 0 ? 0 : crc32c(key));

export const totalBytes = (entries: readonly Summary[]): number => entries.reduce((sum, { bytes }) => sum + bytes, 0);
export const newestOf = (spans: readonly Span[]): number =>
  spans.reduce((max, span) => Math.max(max, span.maxTimestamp), -1);
