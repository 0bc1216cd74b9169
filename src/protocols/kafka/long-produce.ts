/**
 * A produce that is longer than a frame may be, as the shorter ones that could have been sent in its place: one for each of
 * its batches, and an empty one behind them, with which all are answered. Kafka takes 100 MiB, and clients that write to many
 * partitions make use of it. A batch that no frame has room for is stepped over, and refused. Holds no batch.
 */
import { readInt16, readInt32, writeInt16, writeInt32 } from '../../model/bytes.ts';
import { join } from '../../model/copy.ts';
import { failed, ok, type Result } from '../../model/faults.ts';
import { FIELDS_BYTES_MAX, KIB, MIB } from '../../model/limits.ts';
import type { Cutter } from '../assembling.ts';
import { type ProduceResponse, produce } from './calls/produce.ts';
import { Reader } from './codec/reader.ts';

/** Kafka's socket.request.max.bytes: no client sends more. */
const LONG_BYTES_MAX = 100 * MIB;
/** Fields up to the next batch have to be whole before it: who sends it, the name of a topic, some numbers. */
const FIELDS_TO_NEXT_MAX = 8 * KIB;
/** Length and key: each part has its own. */
const OWN_BYTES = 6;
const TRANSACTIONAL_SINCE = 3;
const BY_ID_SINCE = 13;
const UUID_BYTES = 16;
/** Of a partition. */
const INDEX_BYTES = 4;
const NOTHING = new Uint8Array(0);

/** Stand in the heads of parts where the call's key does. No call has such a key. */
export const partKeys = { batch: -1, tooLong: -2, end: -3 } as const;

/** As they are written. */
interface Words {
  /** Counts of arrays. */
  readonly one: Uint8Array;
  readonly empty: Uint8Array;
  /** No batch. */
  readonly none: Uint8Array;
  /** Of a partition, its topic and the request: they have no tagged fields. */
  readonly ends: Uint8Array;
}
const PLAIN: Words = {
  one: Uint8Array.of(0, 0, 0, 1),
  empty: Uint8Array.of(0, 0, 0, 0),
  none: Uint8Array.of(0xff, 0xff, 0xff, 0xff),
  ends: NOTHING,
};
const COMPACT: Words = {
  one: Uint8Array.of(2),
  empty: Uint8Array.of(1),
  none: Uint8Array.of(0),
  ends: Uint8Array.of(0, 0, 0),
};

/** Where in the request one is. */
interface Place {
  /** From the version to the time-out: what all parts have in common, as it came. */
  readonly who: Uint8Array;
  /** Behind the present one. */
  readonly topics: number;
  /** Name or id of the present one, as it came; null before the first. */
  readonly topic: Uint8Array | null;
  /** Of the present one, still to come. */
  readonly partitions: number;
}

export class LongProduce implements Cutter {
  readonly #frameBytesMax: number;
  readonly #onPart: () => void;
  /** Bytes of the frame that were not taken. */
  #left: number;
  /** Fields that are not whole yet. */
  #pending: Uint8Array = NOTHING;
  #version = 0;
  #place: Place | null = null;
  /** Bytes still to come of a batch, or of what is stepped over. */
  #passing = 0;
  #stepsOver = false;
  /** There are no more batches. */
  #ended = false;
  /** Of all parts: what is repeated in them must not become many times what was sent. */
  #fieldsBytes = 0;

  private constructor(length: number, frameBytesMax: number, onPart: () => void) {
    this.#left = length;
    this.#frameBytesMax = frameBytesMax;
    this.#onPart = onPart;
  }

  /** @param head of a frame, its length at least. @param onPart is called for each part. @returns null for what no client sends. */
  static of(head: Uint8Array, frameBytesMax: number, onPart: () => void): LongProduce | null {
    const length = readInt32(head, 0) + 4;
    const isLong = length > frameBytesMax && length <= LONG_BYTES_MAX;
    return isLong ? new LongProduce(length, frameBytesMax, onPart) : null;
  }

  get over(): boolean {
    return this.#ended && this.#passing === 0;
  }

  cut(chunk: Uint8Array): Result<readonly Uint8Array[]> {
    const bytes = this.#pending.length === 0 ? chunk : join([this.#pending, chunk]);
    if (this.#place === null && bytes.length >= OWN_BYTES && readInt16(bytes, 4) !== produce.key)
      return failed('FRAME_TOO_LARGE', `frame of ${this.#left} bytes; the limit is ${this.#frameBytesMax}`);
    const parts: Uint8Array[] = [];
    let at = 0;
    for (;;) {
      at += this.#pass(bytes.subarray(at), parts);
      if (this.#passing > 0 || this.#ended) break;
      const there = bytes.subarray(at, at + this.#left);
      const taken = this.#next(there, parts);
      if (this.#fieldsBytes > FIELDS_BYTES_MAX)
        return failed('FRAME_TOO_LARGE', 'a long produce has too many partitions, or too long names');
      if (taken < 0 && (there.length === this.#left || there.length > FIELDS_TO_NEXT_MAX))
        return failed('BAD_FRAME', 'a long produce does not match its fields');
      if (taken < 0) break;
      at += taken;
      this.#left -= taken;
    }
    this.#pending = this.#passing > 0 || this.#ended ? NOTHING : bytes.slice(at);
    if (this.over) parts.push(...this.#end(), bytes.subarray(at));
    return ok(parts);
  }

  get #isCompact(): boolean {
    return this.#version >= produce.flexible;
  }

  get #words(): Words {
    return this.#isCompact ? COMPACT : PLAIN;
  }

  /** Of a batch, or of what is stepped over, as much as there is. @returns bytes taken. */
  #pass(there: Uint8Array, parts: Uint8Array[]): number {
    const bytes = there.subarray(0, this.#passing);
    if (bytes.length === 0) return 0;
    this.#passing -= bytes.length;
    this.#left -= bytes.length;
    if (this.#stepsOver) return bytes.length;
    parts.push(bytes);
    if (this.#passing === 0) parts.push(this.#words.ends);
    return bytes.length;
  }

  /** Up to the next batch, or behind the last one. @returns bytes taken; -1: the fields are not whole. */
  #next(there: Uint8Array, parts: Uint8Array[]): number {
    const reading = new Reader(there);
    const place = this.#walk(reading);
    const from = reading.position;
    if (!reading.failed && place.partitions === 0) {
      this.#place = place;
      this.#ended = true;
      // What is behind the last field is left alone.
      this.#passing = this.#left - from;
      this.#stepsOver = true;
      return from;
    }
    reading.int32();
    const length = Math.max(0, reading.length(this.#isCompact));
    if (reading.failed || length > this.#left - reading.position) return -1;
    this.#place = { ...place, partitions: place.partitions - 1 };
    this.#open(place, there.subarray(from, reading.position), length, parts);
    return reading.position;
  }

  #walk(reading: Reader): Place {
    const before = this.#place;
    if (before !== null) this.#tags(reading);
    let { who, topics, topic, partitions } = before ?? this.#begin(reading);
    while (partitions === 0 && topics > 0 && !reading.failed) {
      if (topic !== null) this.#tags(reading);
      topic = this.#topic(reading);
      partitions = this.#count(reading);
      topics--;
    }
    return { who, topics, topic, partitions };
  }

  #begin(reading: Reader): Place {
    reading.view(OWN_BYTES);
    this.#version = reading.int16();
    reading.int32();
    reading.view(Math.max(0, reading.stringLength(false)));
    this.#tags(reading);
    if (this.#version >= TRANSACTIONAL_SINCE) reading.view(Math.max(0, reading.stringLength(this.#isCompact)));
    reading.int16();
    reading.int32();
    const who = reading.bytes.slice(OWN_BYTES, reading.position);
    return { who, topics: this.#count(reading), topic: null, partitions: 0 };
  }

  #topic(reading: Reader): Uint8Array {
    const from = reading.position;
    reading.view(this.#version >= BY_ID_SINCE ? UUID_BYTES : reading.stringLength(this.#isCompact));
    return reading.bytes.slice(from, reading.position);
  }

  #tags(reading: Reader): void {
    if (this.#isCompact) reading.tagged([], {});
  }

  #count(reading: Reader): number {
    const count = reading.length(this.#isCompact);
    return count < 0 ? reading.fail() : count;
  }

  /** Begins the part of a batch. @param partition its index and the length of the batch, as they came. */
  #open({ who, topic }: Place, partition: Uint8Array, length: number, parts: Uint8Array[]): void {
    const { one, none, ends } = this.#words;
    const fields = join([who, one, topic ?? NOTHING, one, partition]);
    const fits = OWN_BYTES + fields.length + length + ends.length <= this.#frameBytesMax;
    this.#passing = length;
    this.#stepsOver = !fits;
    if (fits) parts.push(this.#part(partKeys.batch, fields, length + ends.length));
    else {
      const index = partition.subarray(0, INDEX_BYTES);
      parts.push(this.#part(partKeys.tooLong, join([who, one, topic ?? NOTHING, one, index, none]), ends.length));
    }
    if (length === 0 || !fits) parts.push(ends);
  }

  #end(): readonly Uint8Array[] {
    const { empty, ends } = this.#words;
    const end = ends.subarray(0, 1);
    return [this.#part(partKeys.end, join([this.#place?.who ?? NOTHING, empty]), end.length), end];
  }

  /** The begin of a part; `more` bytes follow. */
  #part(key: number, fields: Uint8Array, more: number): Uint8Array {
    const bytes = new Uint8Array(OWN_BYTES + fields.length);
    writeInt32(bytes, 0, bytes.length + more - 4);
    writeInt16(bytes, 4, key);
    bytes.set(fields, OWN_BYTES);
    this.#fieldsBytes += bytes.length;
    this.#onPart();
    return bytes;
  }
}

type Answers = ProduceResponse['responses'];

/** What came of the parts of a long produce, as one answer. */
export class LongAnswer {
  readonly #topics: {
    name: string;
    topicId: string;
    partitionResponses: Answers[number]['partitionResponses'][number][];
  }[] = [];
  #throttleTimeMs = 0;

  /** Those of the same topic follow each other. */
  add({ responses, throttleTimeMs = 0 }: ProduceResponse): void {
    this.#throttleTimeMs = Math.max(this.#throttleTimeMs, throttleTimeMs);
    for (const { name, topicId, partitionResponses } of responses) {
      const last = this.#topics.at(-1);
      if (last?.name === name && last.topicId === topicId) last.partitionResponses.push(...partitionResponses);
      else this.#topics.push({ name, topicId, partitionResponses: [...partitionResponses] });
    }
  }

  get whole(): ProduceResponse {
    return { responses: this.#topics, throttleTimeMs: this.#throttleTimeMs };
  }
}
