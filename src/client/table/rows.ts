/** The latest record of each key of a topic, within a memory limit. */
import { CallboardError } from '../errors.ts';
import type { Message } from '../message.ts';

/** Bytes as a latin1 string, which is smaller than a Buffer, can be a map's key, and does not retain its fetch response. */
export type Packed = string;

export const pack = (bytes: Buffer): Packed => bytes.toString('latin1');
export const unpack = (packed: Packed): Buffer => Buffer.from(packed, 'latin1');

export interface Row extends Pick<Message, 'partition' | 'offset' | 'timestamp'> {
  readonly value: Packed;
}

/** The heap that a row takes besides its key and value. */
const ROW_BYTES = 200;

const bytesOf = (key: Packed, { value }: Row): number => ROW_BYTES + key.length + value.length;

/** Adding partitions moves keys, and offsets do not order the records of different partitions. */
const supersedes = (message: Message, row: Row): boolean =>
  message.partition === row.partition || (message.timestamp - row.timestamp || message.partition - row.partition) > 0;

export class Rows {
  readonly live = new Map<Packed, Row>();
  /** Kept while another partition may still deliver an older value of their key. */
  readonly #tombstones = new Map<Packed, Row>();
  readonly #bytesMax: number;
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  /** Returns the key if its value has changed. @throws CallboardError TABLE_FULL */
  apply(message: Message): Packed | null {
    if (message.key === null) return null;
    const { topic, partition, offset, timestamp, value } = message;
    const key = pack(message.key);
    const before = this.live.get(key);
    const latest = before ?? this.#tombstones.get(key);
    if (latest !== undefined && !supersedes(message, latest)) return null;
    const row = { partition, offset, timestamp, value: value === null ? '' : pack(value) };
    this.#bytes += bytesOf(key, row) - (latest === undefined ? 0 : bytesOf(key, latest));
    if (this.#bytes > this.#bytesMax)
      throw new CallboardError('TABLE_FULL', `the table of ${topic} exceeds its memoryBytes of ${this.#bytesMax}`);
    (value === null ? this.live : this.#tombstones).delete(key);
    (value === null ? this.#tombstones : this.live).set(key, row);
    return before?.value === (value === null ? undefined : row.value) ? null : key;
  }

  /** Removes the rows below their partition's offset, and returns their keys. */
  expire(offsets: readonly number[]): Packed[] {
    return this.#removeBelow(this.live, offsets);
  }

  forgetTombstones(offsets: readonly number[]): void {
    this.#removeBelow(this.#tombstones, offsets);
  }

  #removeBelow(rows: Map<Packed, Row>, offsets: readonly number[]): Packed[] {
    const removed: Packed[] = [];
    for (const [key, row] of rows) {
      if (row.offset >= (offsets[row.partition] ?? 0)) continue;
      rows.delete(key);
      this.#bytes -= bytesOf(key, row);
      removed.push(key);
    }
    return removed;
  }
}
