/** Builds a data object from a partition's committed batches. */
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { CallboardError } from '../../client/errors.ts';
import { isFarFuture } from '../../core/log/partition/segment-age.ts';
import { termsOf } from '../../filter/query.ts';
import { id } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { OBJECT_BYTES, type RemoteHead, type RemoteRecords } from '../../model/topics/remote.ts';
import type { ByteRange } from '../../object-stores/store.ts';
import { batchesIn, readMaxTimestamp, readNextOffset } from '../../records/batch.ts';
import { type Block, type DataObject, encodeBlock, frame, hashKey, messagesIn, newestOf, uint32s } from './format.ts';

/** Kafka's default fetch size for a partition. */
const BLOCK_BYTES = MIB;
/** An object with more distinct keys and ids gets no key index. */
const KEYS_MAX = 500_000;

export type ReadPartition = (head: RemoteHead, offset: number, bytesMax: number) => Promise<RemoteRecords>;

/** Stops before `limit` if the object is full. */
export async function buildObject(head: RemoteHead, name: string, read: ReadPartition, base: number, limit: number) {
  const content: Uint8Array[] = [];
  let keys = head.kind === 'archive' ? new Set<number>() : null;
  let objectBytes = 0;
  let agesFrom = 0;
  let minTimestamp = Number.MAX_SAFE_INTEGER;

  async function addBlock(base: number): Promise<Block> {
    const reads: RemoteRecords[] = [];
    const now = brokerNow();
    let end = base;
    let maxTimestamp = -1;
    for (let size = 0; end < limit && size < BLOCK_BYTES / 2; ) {
      const { bytes, aborted } = await read(head, end, BLOCK_BYTES - size);
      let length = 0;
      for (const batch of batchesIn(bytes)) {
        if (end >= limit) break;
        const time = readMaxTimestamp(batch);
        maxTimestamp = Math.max(maxTimestamp, time);
        if (!isFarFuture(time, now)) agesFrom = Math.max(agesFrom, time);
        length += batch.length;
        end = readNextOffset(batch);
      }
      if (length === 0) throw new Error(`the partition returned no records at offset ${end}`);
      const records: RemoteRecords = { bytes: bytes.subarray(0, length), aborted, next: id(end) };
      indexKeys(records);
      reads.push(records);
      size += length;
    }
    return { base, end, maxTimestamp, range: addFrame(encodeBlock(reads)) };
  }

  function indexKeys(records: RemoteRecords): void {
    if (keys === null) return;
    try {
      for (const message of messagesIn(head, records, 0)) {
        minTimestamp = Math.min(minTimestamp, message.timestamp);
        for (const term of termsOf(message)) {
          if (keys.add(hashKey(term)).size <= KEYS_MAX) continue;
          keys = null;
          return;
        }
      }
    } catch (error) {
      // A batch that cannot be decoded is archived all the same.
      if (!(error instanceof CallboardError)) throw error;
      keys = null;
    }
  }

  function addFrame(parts: readonly Uint8Array[]): ByteRange {
    const position = objectBytes;
    for (const part of frame(`${head.folder}/${name}`, position, parts)) {
      content.push(part);
      objectBytes += part.length;
    }
    return [position, objectBytes - position];
  }

  const blocks: Block[] = [];
  let end = base;
  while (end < limit && objectBytes < OBJECT_BYTES) {
    const block = await addBlock(end);
    blocks.push(block);
    end = block.end;
  }
  const search =
    keys === null
      ? { minTimestamp: -1 }
      : { minTimestamp, hasAllTerms: true, keys: addFrame([uint32s([keys.size, ...keys])]) };
  const object: DataObject = {
    name,
    base,
    end,
    bytes: objectBytes,
    maxTimestamp: newestOf(blocks),
    agesFrom,
    blocks,
    ...search,
  };
  return { object, content: Buffer.concat(content) };
}
