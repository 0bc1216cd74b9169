/**
 * Reads the committed records of the matching partitions that this node leads. Leadership divides the work among the
 * nodes, so no consumer group has to rebalance.
 */
import { setTimeout } from 'node:timers/promises';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { decompress } from '../../compression/compression.ts';
import { committedIn } from '../../model/committed-batches.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { DECOMPRESSED_BYTES_MAX, KIB } from '../../model/limits.ts';
import { openRecords } from '../../model/record.ts';
import { type Broker, faultOf, LONG_POLL_MS } from '../broker.ts';
import { messageAt } from './records.ts';

const READ_BYTES_MAX = 256 * KIB;
/** Partitions share this many read slots, which bounds memory. */
const READ_SLOTS = 8;
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 10_000;

/** Handles one partition. After an error, a new cursor is opened. */
export interface Cursor {
  /** The next offset to read. */
  readonly offset: Offset;
  /** Handles the messages and advances to `next`. Also called without messages while the partition is idle. */
  advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<void>;
}

/** @param restartAt overrides the saved position, which is no longer in the log. */
export type OpenCursor = (partition: LedPartition, restartAt: Offset | null) => Promise<Cursor>;

function* decode(
  batches: Iterable<Uint8Array>,
  { topic, index }: LedPartition,
  from: Offset,
): Generator<ReceivedMessage> {
  for (const batch of batches) {
    const opened = openRecords(batch, decompress, DECOMPRESSED_BYTES_MAX);
    if (!opened.ok) throw CallboardError.from(opened.fault);
    const records = opened.value;
    while (records.next()) if (records.offset >= from) yield messageAt(records, topic.name, index);
    if (records.damaged)
      throw new CallboardError('CORRUPT_BATCH', `a batch after offset ${from} has malformed records`);
  }
}

export class Tailer {
  readonly #broker: Broker;
  readonly #patterns: readonly string[];
  readonly #open: OpenCursor;
  readonly #warn: (text: string) => void;
  readonly #tailed = new Map<PartitionId, LedPartition>();
  readonly #slots: Promise<unknown>[] = [];
  #stopped = false;

  constructor(broker: Broker, patterns: readonly string[], open: OpenCursor, warn: (text: string) => void) {
    this.#broker = broker;
    this.#patterns = patterns;
    this.#open = open;
    this.#warn = warn;
  }

  /** Call when partitions or their leaders have changed. */
  async refresh(): Promise<void> {
    while (!this.#stopped) {
      try {
        return this.#assign(await this.#broker.gateway({ type: 'ledPartitions', patterns: this.#patterns }));
      } catch {
        await setTimeout(RETRY_MS_MIN);
      }
    }
  }

  /** Resolves when the records that were being handled are finished. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#slots);
  }

  #assign(partitions: readonly LedPartition[]): void {
    const ids = new Set(partitions.map(({ id }) => id));
    for (const id of this.#tailed.keys()) if (!ids.has(id)) this.#tailed.delete(id);
    for (const partition of partitions.filter(({ id }) => !this.#tailed.has(id))) {
      this.#tailed.set(partition.id, partition);
      void this.#tail(partition);
    }
  }

  #isTailed(partition: LedPartition): boolean {
    return !this.#stopped && this.#tailed.get(partition.id) === partition;
  }

  async #tail(partition: LedPartition): Promise<void> {
    const { id, topic, index } = partition;
    let retryMs = RETRY_MS_MIN;
    let isOutOfRange = false;
    while (this.#isTailed(partition)) {
      try {
        const restartAt = isOutOfRange
          ? (await this.#broker.partition<'found'>(id, { type: 'find', at: 'begin' })).offset
          : null;
        const cursor = await this.#open(partition, restartAt);
        while (this.#isTailed(partition)) {
          await this.#inSlot(id, () => this.#read(partition, cursor));
          retryMs = RETRY_MS_MIN;
          await this.#broker.gateway({
            type: 'awaitOffset',
            partition: id,
            offset: cursor.offset,
            uncommitted: false,
            waitMs: LONG_POLL_MS,
          });
        }
      } catch (error) {
        const { code, message } = faultOf(error);
        isOutOfRange = code === 'OFFSET_OUT_OF_RANGE';
        await setTimeout(retryMs);
        retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
        if (this.#isTailed(partition)) this.#warn(`retrying ${topic.name}/${index}: ${message}`);
      }
    }
  }

  #inSlot(id: PartitionId, work: () => Promise<void>): Promise<void> {
    const result = Promise.resolve(this.#slots[id % READ_SLOTS]).then(work);
    this.#slots[id % READ_SLOTS] = Promise.allSettled([result]);
    return result;
  }

  async #read(partition: LedPartition, cursor: Cursor): Promise<void> {
    if (!this.#isTailed(partition)) return;
    const { offset } = cursor;
    const {
      bytes,
      aborted = [],
      next,
    } = await this.#broker.partition<'records'>(partition.id, { type: 'read', offset, bytesMax: READ_BYTES_MAX });
    await cursor.advance(decode(committedIn(bytes, aborted), partition, offset), next);
  }
}
