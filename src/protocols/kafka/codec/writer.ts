/**
 * Encodes successive messages in Kafka's primitive types. Fields go into blocks that are never overwritten, so a
 * response can safely wait for the socket. Records are not copied: they are emitted as views between slices of a block.
 */
import { assert } from '../../../base/assert.ts';
import { writeBigInt64, writeInt16, writeInt32, writeInt64 } from '../../../base/bytes.ts';
import { utf8Bytes, writeUtf8 } from '../../../base/text.ts';
import { STRING_BYTES_MAX } from './reader.ts';

/**
 * One block holds hundreds of small responses. Blocks start small and double, because most clients send few requests.
 */
const BLOCK_BYTES_MAX = 16 * 1024;
const BLOCK_BYTES_FIRST = 512;
const EMPTY = new Uint8Array(0);
const scratch = new DataView(new ArrayBuffer(8));

export class Writer {
  #bytes: Uint8Array = EMPTY;
  #position = 0;
  /** Start of the slice not yet added to {@link #views}. */
  #pieceStart = 0;
  /** Null until the message has a view of records. */
  #views: Uint8Array[] | null = null;
  #viewBytes = 0;

  /** Starts a message, reserving four bytes for its length. */
  begin(): void {
    this.#pieceStart = this.#position;
    this.#views = null;
    this.#viewBytes = 0;
    this.#need(4);
    this.#position += 4;
  }

  /** Fills in the length prefix and returns the message as buffers to write in order. */
  finish(): readonly Uint8Array[] {
    const last = this.#bytes.subarray(this.#pieceStart, this.#position);
    const views = this.#views ?? [last];
    if (this.#views !== null && last.length > 0) views.push(last);
    writeInt32(views[0] as Uint8Array, 0, this.#viewBytes + last.length - 4);
    this.#views = null;
    return views;
  }

  /** Frees the current block of an idle connection. Call only between messages. */
  rest(): void {
    this.#bytes = EMPTY;
    this.#position = 0;
  }

  int8(value: number): void {
    this.#need(1);
    this.#bytes[this.#position++] = value;
  }

  int16(value: number): void {
    this.#need(2);
    writeInt16(this.#bytes, this.#position, value);
    this.#position += 2;
  }

  int32(value: number): void {
    this.#need(4);
    writeInt32(this.#bytes, this.#position, value);
    this.#position += 4;
  }

  /** A number must be a safe integer. */
  int64(value: number | bigint): void {
    this.#need(8);
    if (typeof value === 'bigint') writeBigInt64(this.#bytes, this.#position, value);
    else writeInt64(this.#bytes, this.#position, value);
    this.#position += 8;
  }

  float64(value: number): void {
    scratch.setFloat64(0, value);
    this.int32(scratch.getInt32(0));
    this.int32(scratch.getInt32(4));
  }

  /** Writes an unsigned 32-bit varint. */
  varint(value: number): void {
    this.#need(5);
    let rest = value;
    for (; rest > 0x7f; rest >>>= 7) this.#bytes[this.#position++] = (rest & 0x7f) | 0x80;
    this.#bytes[this.#position++] = rest;
  }

  stringLength(compact: boolean, length: number): void {
    assert(length <= STRING_BYTES_MAX, 'string exceeds the Kafka length limit');
    if (compact) this.varint(length + 1);
    else this.int16(length);
  }

  /** Writes a bytes or array length; -1 means null. */
  length(compact: boolean, length: number): void {
    if (compact) this.varint(length + 1);
    else this.int32(length);
  }

  string(compact: boolean, text: string): void {
    const length = utf8Bytes(text);
    this.stringLength(compact, length);
    this.#need(length);
    this.#position = writeUtf8(this.#bytes, this.#position, text, length);
  }

  /** 32 hexadecimal digits. */
  uuid(digits: string): void {
    assert(digits.length === 32, 'a UUID must have 32 digits');
    for (let at = 0; at < 32; at += 8) this.int32(Number.parseInt(digits.slice(at, at + 8), 16));
  }

  /** Copies small values, such as group member metadata. */
  bytes(value: Uint8Array): void {
    this.#need(value.length);
    this.#bytes.set(value, this.#position);
    this.#position += value.length;
  }

  /** Adds `value` to the output by reference, without copying. */
  view(value: Uint8Array): void {
    if (value.length === 0) return;
    const piece = this.#bytes.subarray(this.#pieceStart, this.#position);
    this.#views ??= [];
    if (piece.length > 0) this.#views.push(piece);
    this.#views.push(value);
    this.#viewBytes += piece.length + value.length;
    this.#pieceStart = this.#position;
  }

  /** Marks the start of a tagged field's data. Pass the result to {@link endSized}. */
  beginSized(): number {
    return this.#position - this.#pieceStart;
  }

  /** Inserts the size before a tagged field's data. {@link view} must not have been called since {@link beginSized}. */
  endSized(from: number): void {
    const length = this.#position - this.#pieceStart - from;
    assert(length >= 0, 'a tagged field cannot contain records');
    this.varint(length);
    const start = this.#pieceStart + from;
    const sizeBytes = this.#position - start - length;
    this.#bytes.copyWithin(start + sizeBytes, start, start + length);
    this.#position = start;
    this.varint(length);
    this.#position = start + sizeBytes + length;
  }

  /** Ensures space for `length` more bytes, moving the unfinished slice to a new block if necessary. */
  #need(length: number): void {
    if (this.#position + length <= this.#bytes.length) return;
    const piece = this.#bytes.subarray(this.#pieceStart, this.#position);
    const blockBytes = Math.min(BLOCK_BYTES_MAX, Math.max(BLOCK_BYTES_FIRST, 2 * this.#bytes.length));
    const block = new Uint8Array(Math.max(blockBytes, 2 * (piece.length + length)));
    block.set(piece);
    this.#pieceStart = 0;
    this.#position = piece.length;
    this.#bytes = block;
  }
}
