/**
 * The read position and prefetched batches of one partition. Decodes lazily, one batch at a time, and skips records
 * before the position, control batches and aborted transactions.
 */

import { decompress } from '../../compression/compression.ts';
import type { Offset, PartitionIndex, TopicId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { batchesIn, readNextOffset } from '../../records/batch.ts';
import { committedIn } from '../../records/committed-batches.ts';
import { openRecords, type Records } from '../../records/record.ts';
import type { AbortedRecords } from '../../requests/calls/fetch.ts';
import { CallboardError } from '../errors.ts';
import { Fifo } from '../fifo.ts';
import { bufferOf } from '../message.ts';
import { type ReceivedMessage, withHelpers } from '../received-message.ts';

/** Limit on a batch's decompressed size, as a guard against decompression bombs. */
const OPENED_BYTES_MAX = 256 * MIB;

const NONE_ABORTED: readonly AbortedRecords[] = [];
const NO_HEADERS: ReceivedMessage['headers'] = [];

export class PartitionStream {
  readonly topicName: string;
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
  /** True for the memory engine, whose offsets restart at 0 when the node restarts. */
  readonly inMemory: boolean;
  /** Offset of the next record to deliver. */
  position: Offset;
  /** The offset that follows the last fetched batch. */
  fetchOffset: Offset;
  /** Size of the fetched batches that are not fully consumed. */
  bufferedBytes = 0;
  paused = false;
  /** Sequence number of the latest seek. Results of earlier seeks are ignored. */
  #seeks = 0;
  #seeking = false;
  /** True from a reposition until the next fetch request. Responses that arrive in between are stale. */
  moved = true;
  /** An error that stops the stream until it is repositioned. Thrown once, after the buffered records are delivered. */
  fault: CallboardError | null = null;
  #faultReported = false;
  #batches = new Fifo<Uint8Array>();
  #records: Records | null = null;
  #recordsBytes = 0;
  #next: ReceivedMessage | null = null;

  constructor(topicName: string, topic: TopicId, partition: PartitionIndex, position: Offset, inMemory = false) {
    this.topicName = topicName;
    this.topic = topic;
    this.inMemory = inMemory;
    this.partition = partition;
    this.position = position;
    this.fetchOffset = position;
  }

  /** Buffers fetched batches, dropping those of the `aborted` transactions. */
  add(bytes: Uint8Array, aborted: readonly AbortedRecords[] = NONE_ABORTED): void {
    for (const batch of batchesIn(bytes)) this.fetchOffset = readNextOffset(batch);
    for (const batch of committedIn(bytes, aborted)) {
      this.#batches.push(batch);
      this.bufferedBytes += batch.length;
    }
  }

  get seeking(): boolean {
    return this.#seeking;
  }

  /** Suspends the stream for a seek. Returns the sequence number to pass to {@link endSeek}. */
  beginSeek(): number {
    this.#seeking = true;
    return ++this.#seeks;
  }

  /** Completes a seek unless a newer one has begun. A null offset means that it failed and the position is kept. */
  endSeek(seek: number, offset: Offset | null): void {
    if (seek !== this.#seeks || !this.#seeking) return;
    if (offset === null) this.#seeking = false;
    else this.move(offset);
  }

  /** Repositions the stream and discards prefetched data. */
  move(offset: Offset): void {
    this.#seeking = false;
    this.position = offset;
    this.fetchOffset = offset;
    this.moved = true;
    this.fault = null;
    this.#faultReported = false;
    this.#batches = new Fifo();
    this.#records = null;
    this.#next = null;
    this.bufferedBytes = 0;
  }

  /** The next message without taking it. */
  peek(): ReceivedMessage | null {
    if (this.#next === null) this.#next = this.#read();
    return this.#next;
  }

  /**
   * Takes the next buffered message, or returns null.
   * @throws CallboardError once, if the stream has failed.
   */
  take(): ReceivedMessage | null {
    const message = this.peek();
    if (message !== null) {
      this.#next = null;
      this.position = (message.offset + 1) as Offset;
    } else if (this.fault !== null && !this.#faultReported) {
      this.#faultReported = true;
      throw this.fault;
    }
    return message;
  }

  #read(): ReceivedMessage | null {
    for (;;) {
      if (this.#records === null && !this.#open()) {
        // The buffer is empty, so advance past any trailing transaction markers and aborted records.
        if (this.fault === null) this.position = this.fetchOffset;
        return null;
      }
      const records = this.#records as Records | null;
      if (records === null) continue;
      while (records.next()) if (records.offset >= this.position) return this.#message(records);
      this.#close(records);
    }
  }

  /** Starts decoding the next batch. Returns false if there is none. */
  #open(): boolean {
    const batch = this.fault === null || this.#batches.size > 0 ? this.#batches.shift() : undefined;
    if (batch === undefined) return false;
    this.#recordsBytes = batch.length;
    // Views of a Buffer are Buffers, which saves a second view of each key and value.
    const opened = openRecords(bufferOf(batch) as Buffer, decompress, OPENED_BYTES_MAX);
    if (!opened.ok) this.stop(CallboardError.from(opened.fault));
    else this.#records = opened.value;
    return true;
  }

  #close(records: Records): void {
    this.#records = null;
    this.bufferedBytes -= this.#recordsBytes;
    if (records.damaged)
      this.stop(
        new CallboardError(
          'CORRUPT_BATCH',
          `${this.topicName}/${this.partition}: records from offset ${this.position} are damaged`,
        ),
      );
  }

  /** Fails the stream. Later batches are discarded, because delivering them would hide a gap. */
  stop(error: CallboardError): void {
    this.#batches = new Fifo();
    this.bufferedBytes = 0;
    this.fault = error;
  }

  #message(records: Records): ReceivedMessage {
    return withHelpers({
      topic: this.topicName,
      partition: this.partition,
      offset: records.offset,
      timestamp: records.timestamp,
      key: bufferOf(records.key),
      value: bufferOf(records.value),
      headers: headersOf(records),
    });
  }
}

function headersOf(records: Records): ReceivedMessage['headers'] {
  const { headers } = records;
  if (headers.length === 0) return NO_HEADERS;
  return headers.map(({ key, value }) => ({ key, value: bufferOf(value) }));
}
