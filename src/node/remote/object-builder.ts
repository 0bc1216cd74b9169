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

export class ObjectBuilder {
  readonly #head: RemoteHead;
  readonly #name: string;
  readonly #read: ReadPartition;
  readonly #parts: Uint8Array[] = [];
  #keys: Set<number> | null;
  #bytes = 0;
  #agesFrom = 0;
  #minTimestamp = Number.MAX_SAFE_INTEGER;

  constructor(head: RemoteHead, name: string, read: ReadPartition) {
    this.#head = head;
    this.#name = name;
    this.#read = read;
    this.#keys = head.kind === 'archive' ? new Set() : null;
  }

  /** Stops before `limit` if the object is full. */
  async build(base: number, limit: number): Promise<{ object: DataObject; content: Buffer }> {
    const blocks: Block[] = [];
    let end = base;
    while (end < limit && this.#bytes < OBJECT_BYTES) {
      const block = await this.#addBlock(end, limit);
      blocks.push(block);
      end = block.end;
    }
    const search =
      this.#keys === null
        ? { minTimestamp: -1 }
        : {
            minTimestamp: this.#minTimestamp,
            hasAllTerms: true,
            keys: this.#addFrame([uint32s([this.#keys.size, ...this.#keys])]),
          };
    return {
      object: {
        name: this.#name,
        base,
        end,
        bytes: this.#bytes,
        maxTimestamp: newestOf(blocks),
        agesFrom: this.#agesFrom,
        blocks,
        ...search,
      },
      content: Buffer.concat(this.#parts),
    };
  }

  async #addBlock(base: number, limit: number): Promise<Block> {
    const reads: RemoteRecords[] = [];
    const now = brokerNow();
    let end = base;
    let maxTimestamp = -1;
    for (let size = 0; end < limit && size < BLOCK_BYTES / 2; ) {
      const { bytes, aborted } = await this.#read(this.#head, end, BLOCK_BYTES - size);
      let length = 0;
      for (const batch of batchesIn(bytes)) {
        if (end >= limit) break;
        const time = readMaxTimestamp(batch);
        maxTimestamp = Math.max(maxTimestamp, time);
        if (!isFarFuture(time, now)) this.#agesFrom = Math.max(this.#agesFrom, time);
        length += batch.length;
        end = readNextOffset(batch);
      }
      if (length === 0) throw new Error(`the partition returned no records at offset ${end}`);
      const records: RemoteRecords = { bytes: bytes.subarray(0, length), aborted, next: id(end) };
      this.#indexKeys(records);
      reads.push(records);
      size += length;
    }
    return { base, end, maxTimestamp, range: this.#addFrame(encodeBlock(reads)) };
  }

  #indexKeys(records: RemoteRecords): void {
    if (this.#keys === null) return;
    try {
      for (const message of messagesIn(this.#head, records, 0)) {
        this.#minTimestamp = Math.min(this.#minTimestamp, message.timestamp);
        for (const term of termsOf(message)) {
          if (this.#keys.add(hashKey(term)).size <= KEYS_MAX) continue;
          this.#keys = null;
          return;
        }
      }
    } catch (error) {
      // A batch that cannot be decoded is archived all the same.
      if (!(error instanceof CallboardError)) throw error;
      this.#keys = null;
    }
  }

  #addFrame(parts: readonly Uint8Array[]): ByteRange {
    const position = this.#bytes;
    for (const part of frame(`${this.#head.folder}/${this.#name}`, position, parts)) {
      this.#parts.push(part);
      this.#bytes += part.length;
    }
    return [position, this.#bytes - position];
  }
}
