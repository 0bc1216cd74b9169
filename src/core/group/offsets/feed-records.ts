/**
 * Encodes a feed's entries as Kafka's `__consumer_offsets` does: OffsetCommitKey (version 1) with OffsetCommitValue, and
 * GroupMetadataKey (version 2) with GroupMetadataValue. Values have version 3, the last without tagged fields.
 */

import { writeBigInt64, writeInt16, writeInt32 } from '../../../base/bytes.ts';
import { join } from '../../../base/copy.ts';
import type { Crc32c } from '../../../base/crc.ts';
import { utf8Bytes, writeUtf8 } from '../../../base/text.ts';
import type { Epoch, Offset } from '../../../model/ids.ts';
import { KIB, MIB } from '../../../model/limits.ts';
import { BATCH_HEADER_BYTES, stampBatch } from '../../../records/batch.ts';
import { BatchBuilder } from '../../../records/batch-builder.ts';
import { epochMarkerBatch } from '../../../records/control.ts';
import { totalLength } from '../../../records/payload.ts';
import type { Generation } from '../generation.ts';
import type { Groups } from '../groups.ts';
import type { Change, OffsetsFeed } from './feed.ts';

const OFFSET_KEY = 1;
const GROUP_KEY = 2;
const VALUE_VERSION = 3;
/** The feed has no history of epochs, so clients must not validate their position by one. */
const NO_EPOCH = -1 as Epoch;
/** A read ends at either limit, so that it does not hold up the coordinator. */
const READ_BYTES_MAX = 256 * KIB;
const READ_ENTRIES_MAX = 5_000;
/** The record of a larger generation is left out. */
const GENERATION_BYTES_MAX = MIB;
/** A record's fields other than its key and value. */
const RECORD_OVERHEAD_BYTES = 24;

export interface FeedRead {
  readonly offset: number;
  readonly bytesMax: number;
  mayDescribe(group: string): boolean;
}

/**
 * Returns batches, and the offset after them. If the read ends with entries that are left out, a control batch takes the
 * reader past them. An empty batch would too, but librdkafka takes a response with nothing else for an oversized message.
 */
export function readFeed(feed: OffsetsFeed, groups: Groups, read: FeedRead, crc32c: Crc32c) {
  const bytesMax = Math.min(read.bytesMax, READ_BYTES_MAX) - 2 * BATCH_HEADER_BYTES - RECORD_OVERHEAD_BYTES;
  const builder = new BatchBuilder();
  const batches: Uint8Array[] = [];
  let [bytes, entries, covered, next] = [0, 0, read.offset, feed.end];
  const close = (): void => {
    const base = covered - builder.count;
    if (builder.count > 0) batches.push(stamped(builder.finish(crc32c), base));
  };
  for (const { offset, change } of feed.from(read.offset)) {
    const record = read.mayDescribe(change.group) ? recordOf(change, groups) : null;
    const size = record === null ? 0 : sizeOf(record) + (offset === covered ? 0 : BATCH_HEADER_BYTES);
    if (++entries > READ_ENTRIES_MAX || (bytes > 0 && bytes + size > bytesMax)) {
      next = offset;
      break;
    }
    if (record === null) continue;
    if (offset !== covered) close();
    builder.add(Math.floor(change.at), record.key, record.value);
    bytes += size;
    covered = offset + 1;
  }
  close();
  if (covered < next) batches.push(stamped(epochMarkerBatch(crc32c), next - 1));
  return { bytes: join(batches), next };
}

function stamped(batch: Uint8Array, base: number): Uint8Array {
  stampBatch(batch, 0, base as Offset, NO_EPOCH);
  return batch;
}

interface FeedRecord {
  readonly key: Uint8Array;
  readonly value: Uint8Array | null;
}

const sizeOf = ({ key, value }: FeedRecord): number => RECORD_OVERHEAD_BYTES + key.length + (value?.length ?? 0);

/** Returns null for a generation that is over or too large. */
function recordOf(change: Change, groups: Groups): FeedRecord | null {
  const { group } = change;
  if ('topic' in change) {
    const key = join([int16(OFFSET_KEY), string(group), string(change.topic), int32(change.partition)]);
    if (change.committed === null) return { key, value: null };
    const { offset, exact, leaderEpoch, metadata, at } = change.committed;
    const fields = [int64(exact ?? offset), int32(leaderEpoch), string(metadata), int64(Math.floor(at))];
    return { key, value: join([int16(VALUE_VERSION), ...fields]) };
  }
  const key = join([int16(GROUP_KEY), string(group)]);
  if (change.generation === null) return { key, value: null };
  const generation = groups.get(group)?.generation;
  if (generation?.number !== change.generation) return null;
  const fields = generationFields(generation, change.at);
  return totalLength(fields) > GENERATION_BYTES_MAX ? null : { key, value: join(fields) };
}

function generationFields({ protocolType, number, protocol, leader, members }: Generation, at: number): Uint8Array[] {
  return [
    int16(VALUE_VERSION),
    string(protocolType),
    int32(number),
    string(protocol || null),
    string(leader || null),
    int64(Math.floor(at)),
    int32(members.size),
    ...[...members.values()].flatMap((member) => [
      ...[member.id, member.instance, member.client, `/${member.host}`].map(string),
      int32(member.rebalanceMs),
      int32(member.sessionMs),
      ...[member.metadata, member.assignment].flatMap((bytes) => [int32(bytes.length), bytes]),
    ]),
  ];
}

function field<T>(length: number, write: (bytes: Uint8Array, at: number, value: T) => void, value: T): Uint8Array {
  const bytes = new Uint8Array(length);
  write(bytes, 0, value);
  return bytes;
}

const int16 = (value: number): Uint8Array => field(2, writeInt16, value);
const int32 = (value: number): Uint8Array => field(4, writeInt32, value);
const int64 = (value: number | string): Uint8Array => field(8, writeBigInt64, BigInt(value));

function string(text: string | null): Uint8Array {
  if (text === null) return int16(-1);
  const length = utf8Bytes(text);
  const bytes = field(2 + length, writeInt16, length);
  writeUtf8(bytes, 2, text, length);
  return bytes;
}
