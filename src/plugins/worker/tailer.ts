/**
 * Reads the committed records of the matching partitions that this node leads, or of all of them if it leads a given log.
 * Leadership divides the work among the nodes, so no consumer group has to rebalance.
 */
import { setTimeout } from 'node:timers/promises';
import type { LedPartition, PartitionSelection } from '../../../actors/plugins/contract.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import { type Broker, faultOf, LONG_POLL_MS } from '../broker.ts';
import type { Publisher } from './publisher.ts';
import { committedMessages } from './records.ts';

const READ_BYTES_MAX = 256 * KIB;
/** Partitions share this many read slots, which bounds memory. */
const READ_SLOTS = 8;
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 10_000;

/** Handles one partition. After an error, a new cursor is opened. */
export interface Cursor {
  /** The next offset to read. */
  readonly offset: Offset;
  /** The size of a read, and the longest wait for messages, if they differ from the defaults. */
  readonly bytesMax?: number;
  readonly idleMs?: number | undefined;
  /** The time until it has work without new messages. */
  readonly dueInMs?: number;
  close?(): Promise<void>;
  /**
   * Handles the messages and advances to `next`, or less far. Also called without messages while the partition is idle.
   * @returns how long to wait before the next read, in ms.
   */
  advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<number>;
}

export interface TailedSource {
  readonly selection: PartitionSelection;
  /** Narrows the selection. */
  reads?(topic: LedPartition['topic']): boolean;
  /** The partitions to read together with the selected ones, whichever node leads them. */
  alsoReads?(partitions: readonly LedPartition[]): Promise<readonly LedPartition[]>;
  assigned?(partitions: ReadonlySet<PartitionId>): void;
  /** Retention has overtaken the cursor. */
  missed?(partition: LedPartition, from: Offset, to: Offset): void;
  /** @param restartAt overrides the saved position, which is no longer in the log. */
  open(partition: LedPartition, restartAt: Offset | null): Promise<Cursor>;
}

export class Tailer {
  readonly #broker: Broker;
  readonly #publisher: Publisher;
  readonly #source: TailedSource;
  readonly #warn: (text: string) => void;
  readonly #tailed = new Map<PartitionId, LedPartition>();
  readonly #errors = new Map<LedPartition, string>();
  readonly #cursors = new Set<Cursor>();
  readonly #slots: Promise<unknown>[] = [];
  #refreshes = { started: 0, applied: 0 };
  #stopped = false;

  constructor(broker: Broker, publisher: Publisher, source: TailedSource, warn: (text: string) => void) {
    this.#broker = broker;
    this.#publisher = publisher;
    this.#source = source;
    this.#warn = warn;
  }

  get partitions(): number {
    return this.#tailed.size;
  }

  /** The partitions whose last read or commit failed, each with the reason. */
  get blocked(): string[] {
    return [...this.#errors.values()];
  }

  /** Call when partitions or their leaders have changed. */
  async refresh(): Promise<void> {
    while (!this.#stopped) {
      try {
        const refresh = ++this.#refreshes.started;
        const led = await this.#broker.gateway<LedPartition[]>({ type: 'ledPartitions', ...this.#source.selection });
        const selected = led.filter(({ topic }) => this.#source.reads?.(topic) ?? true);
        const others = (await this.#source.alsoReads?.(selected)) ?? [];
        if (refresh < this.#refreshes.applied) return;
        this.#refreshes.applied = refresh;
        return this.#assign([...selected, ...others]);
      } catch {
        await setTimeout(RETRY_MS_MIN);
      }
    }
  }

  /** Resolves when the records that were being handled are finished. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#slots);
    await Promise.all([...this.#cursors].map((cursor) => this.#close(cursor)));
  }

  #assign(partitions: readonly LedPartition[]): void {
    const ids = new Set(partitions.map(({ id }) => id));
    for (const id of this.#tailed.keys()) if (!ids.has(id)) this.#tailed.delete(id);
    this.#source.assigned?.(ids);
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
    let cursor: Cursor | undefined;
    while (this.#isTailed(partition)) {
      try {
        const restartAt = isOutOfRange
          ? (await this.#broker.partition<'found'>(id, { type: 'find', at: 'begin' })).offset
          : null;
        if (cursor && restartAt !== null && restartAt > cursor.offset)
          this.#source.missed?.(partition, cursor.offset, restartAt);
        const opened = await this.#source.open(partition, restartAt);
        cursor = opened;
        this.#cursors.add(opened);
        while (this.#isTailed(partition)) {
          await this.#publisher.whenCharged();
          const { waitMs, hasMore } = await this.#inSlot(id, () => this.#read(partition, opened));
          retryMs = RETRY_MS_MIN;
          this.#errors.delete(partition);
          if (waitMs > 0) await setTimeout(Math.min(waitMs, LONG_POLL_MS));
          const { offset, idleMs = LONG_POLL_MS } = opened;
          if (hasMore || idleMs === 0) continue;
          await this.#broker.gateway({
            type: 'awaitOffset',
            partition: id,
            offset,
            uncommitted: false,
            waitMs: idleMs,
          });
        }
      } catch (error) {
        await this.#close(cursor);
        const { code, message } = faultOf(error);
        isOutOfRange = code === 'OFFSET_OUT_OF_RANGE';
        this.#errors.set(partition, `${topic.name}/${index}: ${message}`);
        await setTimeout(retryMs);
        retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
        if (this.#isTailed(partition) && !isOutOfRange) this.#warn(`retrying ${topic.name}/${index}: ${message}`);
      }
    }
    this.#errors.delete(partition);
    await this.#close(cursor);
  }

  async #close(cursor: Cursor | undefined): Promise<void> {
    if (cursor && this.#cursors.delete(cursor)) await cursor.close?.();
  }

  #inSlot<T>(id: PartitionId, work: () => Promise<T>): Promise<T> {
    const result = Promise.resolve(this.#slots[id % READ_SLOTS]).then(work);
    this.#slots[id % READ_SLOTS] = Promise.allSettled([result]);
    return result;
  }

  async #read(partition: LedPartition, cursor: Cursor): Promise<{ waitMs: number; hasMore: boolean }> {
    if (!this.#isTailed(partition)) return { waitMs: 0, hasMore: false };
    const { id, topic, index } = partition;
    const { offset } = cursor;
    const bytesMax = Math.min(cursor.bytesMax ?? READ_BYTES_MAX, this.#publisher.batchBytesMax);
    const read = await this.#broker.partition<'records'>(id, { type: 'read', offset, bytesMax });
    const waitMs = await cursor.advance(committedMessages(read, topic.name, index, offset), read.next);
    return { waitMs, hasMore: cursor.offset > offset && cursor.offset < read.stable };
  }
}
