/**
 * Reads Produce requests and writes successful responses without the general codec, which builds several objects for each
 * batch. The declaration in calls/produce.ts defines the format, and a property test compares the two.
 */
import type { PartitionIndex } from '../../model/ids.ts';
import type { ProduceReply, TopicKey } from '../../requests/calls/produce.ts';
import { produce } from './calls/produce.ts';
import { HEAD_BYTES, type Head } from './codec/frame.ts';
import { Reader } from './codec/reader.ts';
import type { Writer } from './codec/writer.ts';

export const FIRST_BY_ID = 13;

export interface SentBatch {
  /** The topic's name, or its UUID from version {@link FIRST_BY_ID} on. */
  readonly label: string;
  /** The label, until the caller has resolved a UUID. */
  topic: TopicKey;
  readonly partition: PartitionIndex;
  /** A view of the frame. Null records are read as empty. */
  readonly batch: Uint8Array;
}

export interface ProduceFrame extends Head {
  readonly client: string;
  readonly transactionalId: string | null;
  readonly acks: number;
  readonly timeoutMs: number;
  /** Those of all topics, in request order. */
  readonly batches: readonly SentBatch[];
}

export type StoredPart = Extract<ProduceReply['parts'][number], { readonly baseOffset: number }>;

/** Returns null for a malformed request. */
export function readProduce({ key, version, correlation }: Head, frame: Uint8Array): ProduceFrame | null {
  const isFlexible = version >= produce.flexible;
  const reader = new Reader(frame, HEAD_BYTES);
  const client = reader.text(Math.max(0, reader.stringLength(false)));
  if (isFlexible) reader.skipTagged();
  const idLength = version >= 3 ? reader.stringLength(isFlexible) : -1;
  const transactionalId = idLength === -1 ? null : reader.text(idLength);
  const acks = reader.int16();
  const timeoutMs = reader.int32();
  const batches = readBatches(reader, isFlexible, version >= FIRST_BY_ID);
  if (isFlexible) reader.skipTagged();
  return reader.failed ? null : { key, version, correlation, client, transactionalId, acks, timeoutMs, batches };
}

function readBatches(reader: Reader, isFlexible: boolean, isById: boolean): SentBatch[] {
  let batches: SentBatch[] | null = null;
  for (let topics = readCount(reader, isFlexible, isById ? 18 : isFlexible ? 3 : 6); topics > 0; topics--) {
    const label = isById ? reader.uuid() : reader.text(reader.stringLength(isFlexible));
    for (let left = readCount(reader, isFlexible, isFlexible ? 6 : 8); left > 0; left--) {
      const sent = readBatch(reader, isFlexible, label);
      // A literal, because the first push to an empty array reserves room for 17 elements.
      if (batches === null) batches = [sent];
      else batches.push(sent);
    }
    if (isFlexible) reader.skipTagged();
  }
  return batches ?? [];
}

function readBatch(reader: Reader, isFlexible: boolean, label: string): SentBatch {
  const partition = reader.int32() as PartitionIndex;
  const length = reader.length(isFlexible);
  const batch = reader.view(length === -1 ? 0 : length);
  if (isFlexible) reader.skipTagged();
  return { label, topic: label, partition, batch };
}

/** @param least the smallest size of an element. */
function readCount(reader: Reader, isFlexible: boolean, least: number): number {
  const count = reader.count(isFlexible, least);
  return count < 0 ? reader.fail() : count;
}

/** The end of the run of batches that belong to the same topic as the one at `from`. */
function endOfTopic(batches: readonly SentBatch[], from: number): number {
  let end = from + 1;
  while (end < batches.length && batches[end]?.label === batches[from]?.label) end++;
  return end;
}

/** Encodes the response to a request whose batches were all stored, as `parts`. */
export function writeStored(
  writer: Writer,
  { version, correlation, batches }: ProduceFrame,
  parts: readonly StoredPart[],
  throttleMs: number,
): readonly Uint8Array[] {
  const isFlexible = version >= produce.flexible;
  writer.begin();
  writer.int32(correlation);
  if (isFlexible) writer.varint(0);
  let topics = 0;
  for (let at = 0; at < batches.length; at = endOfTopic(batches, at)) topics++;
  writer.length(isFlexible, topics);
  for (let at = 0; at < batches.length; ) {
    const { label } = batches[at] as SentBatch;
    const end = endOfTopic(batches, at);
    if (version >= FIRST_BY_ID) writer.uuid(label);
    else writer.string(isFlexible, label);
    writer.length(isFlexible, end - at);
    for (; at < end; at++) writePart(writer, version, parts[at] as StoredPart);
    if (isFlexible) writer.varint(0);
  }
  if (version >= 1) writer.int32(throttleMs);
  if (isFlexible) writer.varint(0);
  return writer.finish();
}

function writePart(writer: Writer, version: number, part: StoredPart): void {
  const isFlexible = version >= produce.flexible;
  writer.int32(part.partition);
  writer.int16(0);
  writer.int64(part.baseOffset);
  if (version >= 2) writer.int64(part.appendedAt ?? -1);
  if (version >= 5) writer.int64(part.beginOffset);
  if (version < 8) return;
  // No record errors, no error message and no tagged fields.
  writer.length(isFlexible, 0);
  writer.stringLength(isFlexible, -1);
  if (isFlexible) writer.varint(0);
}
