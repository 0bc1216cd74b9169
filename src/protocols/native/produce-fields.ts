/**
 * Fast path that parses a produce request directly from its msgpack bytes, because generic decoding dominates the cost
 * of a small batch. It handles only the layout that our encoder writes. Anything else falls back to the generic
 * decoder, and the fast path never accepts a request that the generic decoder would reject.
 */
import { id, type PartitionIndex, type TopicId } from '../../model/ids.ts';
import {
  BATCH_BYTES_MAX,
  PARTITIONS_PER_REQUEST_MAX,
  PARTITIONS_PER_TOPIC_MAX,
  WAIT_MS_MAX,
} from '../../model/limits.ts';
import type { Acks, ProduceRequest } from '../../requests/calls/produce.ts';

type Part = ProduceRequest['parts'][number];

/** msgpack encodings of the expected tokens. */
const mapOf = (fields: number): number => 0x80 | fields;
const text = (ascii: string): readonly number[] => [0xa0 | ascii.length, ...Array.from(ascii, (c) => c.charCodeAt(0))];
const FIXED_ARRAY = 0x90;
const FIXED_ARRAY_MAX = 15;
const UINT8 = 0xcc;
const UINT16 = 0xcd;
const UINT32 = 0xce;

const BEFORE_ACKS = [mapOf(3), ...text('acks')];
const ACKS: readonly (readonly [Acks, readonly number[]])[] = [
  ['all', text('all')],
  ['leader', text('leader')],
  ['none', text('none')],
];
const BEFORE_TIMEOUT = text('timeoutMs');
const BEFORE_PARTS = text('parts');
const BEFORE_TOPIC = [mapOf(3), ...text('topic')];
const BEFORE_PARTITION = text('partition');
const BEFORE_LENGTH = text('length');

/** @returns undefined if the request needs the generic decoder. */
export function readProduceFast(fields: Uint8Array, raw: Uint8Array): ProduceRequest | undefined {
  const cursor = new Cursor(fields);
  if (!cursor.passes(BEFORE_ACKS)) return undefined;
  const acks = ACKS.find(([, bytes]) => cursor.passes(bytes))?.[0];
  if (acks === undefined || !cursor.passes(BEFORE_TIMEOUT)) return undefined;
  const timeoutMs = cursor.natural();
  if (timeoutMs < 1 || timeoutMs > WAIT_MS_MAX || !cursor.passes(BEFORE_PARTS)) return undefined;
  const parts = readParts(cursor, raw);
  return parts === undefined || !cursor.ended ? undefined : { call: 'produce', acks, timeoutMs, parts };
}

/** Handles at most 15 parts: the duplicate check is quadratic, and decoding matters less in larger requests. */
function readParts(cursor: Cursor, raw: Uint8Array): readonly Part[] | undefined {
  const count = cursor.arrayLength();
  if (count < 0 || count > Math.min(FIXED_ARRAY_MAX, PARTITIONS_PER_REQUEST_MAX)) return undefined;
  const parts: Part[] = [];
  let at = 0;
  for (let index = 0; index < count; index++) {
    const topic = cursor.passes(BEFORE_TOPIC) ? cursor.natural() : -1;
    const partition = cursor.passes(BEFORE_PARTITION) ? cursor.natural() : -1;
    const length = cursor.passes(BEFORE_LENGTH) ? cursor.natural() : -1;
    if (topic < 0 || partition < 0 || partition >= PARTITIONS_PER_TOPIC_MAX) return undefined;
    if (length < 1 || length > Math.min(BATCH_BYTES_MAX, raw.length - at)) return undefined;
    if (parts.some((part) => part.partition === partition && part.topic === topic)) return undefined;
    const topicPartition = { topic: id<TopicId>(topic), partition: id<PartitionIndex>(partition) };
    parts.push({ ...topicPartition, batch: raw.subarray(at, at + length) });
    at += length;
  }
  return at === raw.length ? parts : undefined;
}

class Cursor {
  readonly #bytes: Uint8Array;
  #at = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  get ended(): boolean {
    return this.#at === this.#bytes.length;
  }

  /** Consumes `expected` if it comes next; otherwise leaves the position unchanged. */
  passes(expected: readonly number[]): boolean {
    for (let i = 0; i < expected.length; i++) if (this.#bytes[this.#at + i] !== expected[i]) return false;
    this.#at += expected.length;
    return true;
  }

  /** Reads an unsigned integer of up to 32 bits; returns -1 for any other value. */
  natural(): number {
    const first = this.#bytes[this.#at++] ?? 0xff;
    if (first < 0x80) return first;
    const length = first === UINT8 ? 1 : first === UINT16 ? 2 : first === UINT32 ? 4 : 0;
    if (length === 0 || this.#at + length > this.#bytes.length) return -1;
    let value = 0;
    for (const end = this.#at + length; this.#at < end; this.#at++) value = value * 256 + (this.#bytes[this.#at] ?? 0);
    return value;
  }

  /** Reads a fixarray's length; returns -1 for any other value. */
  arrayLength(): number {
    const first = this.#bytes[this.#at++] ?? 0xff;
    return (first & 0xf0) === FIXED_ARRAY ? first & 0x0f : -1;
  }
}
