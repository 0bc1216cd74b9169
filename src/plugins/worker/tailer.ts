/**
 * Reads the committed records of the matching partitions that this node leads, or of all of them if it leads a given log.
 * Leadership divides the work among the nodes, so no consumer group has to rebalance.
 */
import { setTimeout } from 'node:timers/promises';
import type { PartitionResponse } from '../../../actors/partition/contract.ts';
import type { LedPartition, PartitionSelection } from '../../../actors/plugins/contract.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { KIB } from '../../model/limits.ts';
import { type Broker, faultOf, LONG_POLL_MS } from '../broker.ts';
import type { Consumed, Wait } from '../worker-protocol.ts';
import { Progress, type Turns } from './progress.ts';
import type { Publisher } from './publisher.ts';
import { committedMessages } from './records.ts';

const READ_BYTES_MAX = 256 * KIB;
/** Partitions share this many read slots, which bounds memory. */
const READ_SLOTS = 8;
/** A partition that has had no messages for this long counts as quiet. */
const QUIET_MS = 1_000;
const RETRY_MS_MIN = 100;
const RETRY_MS_MAX = 10_000;

/** Handles one partition. After an error, a new cursor is opened. */
export interface Cursor {
  /** The next offset to read. */
  readonly offset: Offset;
  /** The size of a read, and the longest wait for messages, if they differ from the defaults. */
  readonly bytesMax?: number | undefined;
  readonly idleMs?: number | undefined;
  /** The time until it has work without new messages. */
  readonly dueInMs?: number;
  /** Resolves when work that runs beside `advance` has ended, which then needs another call. Undefined if there is none. */
  readonly nextResult?: Promise<void> | undefined;
  /** What the last call of `advance` has left work waiting for, if the cursor knows that. */
  readonly obstacle?: string | undefined;
  /** Set by the tailer. The cursor adds its steps, and the progress within a call of `advance`. */
  progress?: Progress | undefined;
  /** Once it is true, a new cursor is opened at once. */
  readonly isEnded?: boolean;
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
  /** Returns the partitions to read in place of the selected ones. Any node may lead them. */
  choose?(selected: readonly LedPartition[]): Promise<readonly LedPartition[]>;
  /** The partitions of this topic are opened again when it gains partitions. */
  readonly reopensOnGrowth?: string;
  /** Called before a partition is opened, and before the messages of each read are handled. @throws if they must not be. */
  checkRead?(topic: string): Promise<void>;
  assigned?(partitions: ReadonlySet<PartitionId>): void;
  /** Retention has overtaken the cursor. */
  missed?(partition: LedPartition, from: Offset, to: Offset): void;
  /** @param restartAt overrides the saved position, which is no longer in the log. */
  open(partition: LedPartition, restartAt: Offset | null): Promise<Cursor>;
}

type Read = Extract<PartitionResponse, { readonly type: 'records' }>;
/** Whether messages have arrived. A few come at once, which saves the read. */
type Arrival = boolean | Read;

interface Outcome {
  readonly waitMs: number;
  readonly hasMoved: boolean;
  readonly hasMore: boolean;
  /** The next message lies behind an open transaction. */
  readonly isHeldBack: boolean;
}

function* counted(messages: Iterable<ReceivedMessage>, total: Consumed): Generator<ReceivedMessage> {
  for (const message of messages) {
    total.messages++;
    total.bytes += message.value?.length ?? 0;
    yield message;
  }
}

/** Decides whether a partition is still waiting, after its cursor has handled a read. */
function noteOutcome(progress: Progress, cursor: Cursor, isCaughtUp: boolean, outcome: Outcome): void {
  const { offset, obstacle } = cursor;
  // A cursor that tries again at once, as after opening a writer, has yet to show that it can commit.
  if (isCaughtUp || outcome.waitMs > 0) progress.recovered();
  if (outcome.isHeldBack) progress.blockedBy(`the end of the open transaction at offset ${offset}`);
  else if (obstacle !== undefined) progress.blockedBy(obstacle);
  else if (isCaughtUp) progress.rest();
  else if (!outcome.hasMore) progress.awaits(`the plugin to take the message at offset ${offset}`);
}

export class Tailer {
  /** The records that the cursors have moved past. */
  readonly consumed: Consumed = { messages: 0, bytes: 0 };
  readonly #broker: Broker;
  readonly #publisher: Publisher;
  readonly #source: TailedSource;
  readonly #warn: (text: string) => void;
  readonly #tailed = new Map<PartitionId, LedPartition>();
  readonly #progress = new Map<LedPartition, Progress>();
  readonly #turns: Turns = { advancedAt: 0 };
  /** They apply until the partitions are assigned. */
  #inherited: readonly Wait[] = [];
  /** Each has a promise once it is being closed. */
  readonly #cursors = new Map<Cursor, Promise<void> | undefined>();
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

  /** The partitions that have work, or whose last read or commit failed. */
  get waits(): Wait[] {
    const waits = [...this.#inherited];
    for (const [partition, { wait }] of this.#progress)
      if (wait !== undefined && this.#isTailed(partition)) {
        const { id, topic, index } = partition;
        waits.push({ ...wait, partition: id, text: `${topic.name}/${index}: ${wait.text}` });
      }
    return waits;
  }

  /** Continues the waits of the previous process, so that a partition that ends each process still counts as stalled. */
  inherit(waits: readonly Wait[]): void {
    this.#inherited = waits.filter(({ partition }) => partition !== undefined);
  }

  /** Call when partitions or their leaders have changed. */
  async refresh(): Promise<void> {
    while (!this.#stopped) {
      try {
        const refresh = ++this.#refreshes.started;
        const led = await this.#broker.gateway<LedPartition[]>({ type: 'ledPartitions', ...this.#source.selection });
        const selected = led.filter(({ topic }) => this.#source.reads?.(topic) ?? true);
        const chosen = (await this.#source.choose?.(selected)) ?? selected;
        if (refresh < this.#refreshes.applied) return;
        this.#refreshes.applied = refresh;
        return this.#assign(chosen);
      } catch {
        await setTimeout(RETRY_MS_MIN);
      }
    }
  }

  /** Resolves when the records that were being handled are finished. */
  async stop(): Promise<void> {
    this.#stopped = true;
    await Promise.all(this.#slots);
    await Promise.all([...this.#cursors.keys()].map((cursor) => this.#close(cursor)));
  }

  #assign(partitions: readonly LedPartition[]): void {
    const ids = new Set(partitions.map(({ id }) => id));
    for (const id of this.#tailed.keys()) if (!ids.has(id)) this.#tailed.delete(id);
    for (const { id, topic } of partitions.filter(({ topic }) => topic.name === this.#source.reopensOnGrowth))
      if (this.#tailed.get(id)?.topic.partitions.length !== topic.partitions.length) this.#tailed.delete(id);
    this.#source.assigned?.(ids);
    for (const partition of partitions.filter(({ id }) => !this.#tailed.has(id))) {
      this.#tailed.set(partition.id, partition);
      void this.#tail(partition);
    }
    this.#inherited = [];
  }

  #isTailed(partition: LedPartition): boolean {
    return !this.#stopped && this.#tailed.get(partition.id) === partition;
  }

  async #tail(partition: LedPartition): Promise<void> {
    const { id, topic, index } = partition;
    let retryMs = RETRY_MS_MIN;
    let isOutOfRange = false;
    let cursor: Cursor | undefined;
    const progress = new Progress(this.#turns, this.#inherited.find((wait) => wait.partition === id)?.since);
    this.#progress.set(partition, progress);
    while (this.#isTailed(partition)) {
      try {
        progress.queuesFor('its committed offset and state');
        await this.#source.checkRead?.(topic.name);
        const restartAt = isOutOfRange ? await this.#broker.offsetAt(id, 'begin') : null;
        if (cursor && restartAt !== null && restartAt > cursor.offset)
          this.#source.missed?.(partition, cursor.offset, restartAt);
        const opened = await this.#source.open(partition, restartAt);
        cursor = opened;
        opened.progress = progress;
        this.#cursors.set(opened, undefined);
        for (let arrival: Arrival = false; this.#isTailed(partition) && !opened.isEnded; ) {
          await this.#publisher.whenCharged();
          const arrived: Read | undefined = typeof arrival === 'object' ? arrival : undefined;
          arrival = false;
          const outcome: Outcome = await this.#inSlot(id, () => this.#read(partition, opened, progress, arrived));
          retryMs = RETRY_MS_MIN;
          if (outcome.waitMs > 0) await setTimeout(Math.min(outcome.waitMs, LONG_POLL_MS));
          if (outcome.hasMore || opened.idleMs === 0 || opened.isEnded) continue;
          arrival = await this.#awaitMessages(id, opened, outcome);
          if (outcome.isHeldBack && arrival) progress.rest();
        }
        await this.#close(opened);
      } catch (error) {
        await this.#close(cursor);
        const { code, message } = faultOf(error);
        isOutOfRange = code === 'OFFSET_OUT_OF_RANGE';
        progress.failed(message);
        await setTimeout(retryMs);
        retryMs = Math.min(2 * retryMs, RETRY_MS_MAX);
        if (this.#isTailed(partition) && !isOutOfRange) this.#warn(`retrying ${topic.name}/${index}: ${message}`);
      }
    }
    this.#progress.delete(partition);
    await this.#close(cursor);
  }

  /**
   * Waits for messages. In a quiet partition, that includes uncommitted ones, so that the start of an open transaction is
   * noticed. A busy partition would pay for that with a second read of each transaction.
   */
  #awaitMessages(partition: PartitionId, cursor: Cursor, outcome: Outcome): Promise<Arrival> {
    const { offset, idleMs, nextResult } = cursor;
    const uncommitted = idleMs === undefined && !outcome.hasMoved && !outcome.isHeldBack;
    const waitMs = idleMs ?? (outcome.hasMoved ? QUIET_MS : LONG_POLL_MS);
    const arrival = this.#broker.gateway<Arrival>({ type: 'awaitOffset', partition, offset, uncommitted, waitMs });
    return nextResult === undefined ? arrival : Promise.race([arrival, nextResult.then(() => false)]);
  }

  async #close(cursor: Cursor | undefined): Promise<void> {
    if (cursor === undefined || !this.#cursors.has(cursor)) return;
    const closing = this.#cursors.get(cursor) ?? Promise.resolve(cursor.close?.());
    this.#cursors.set(cursor, closing);
    await closing.finally(() => this.#cursors.delete(cursor));
  }

  #inSlot<T>(id: PartitionId, work: () => Promise<T>): Promise<T> {
    const result = Promise.resolve(this.#slots[id % READ_SLOTS]).then(work);
    this.#slots[id % READ_SLOTS] = Promise.allSettled([result]);
    return result;
  }

  async #read(partition: LedPartition, cursor: Cursor, progress: Progress, arrived?: Read): Promise<Outcome> {
    if (!this.#isTailed(partition)) return { waitMs: 0, hasMoved: false, hasMore: false, isHeldBack: false };
    const { id, topic, index } = partition;
    const { offset } = cursor;
    const bytesMax = Math.min(cursor.bytesMax ?? READ_BYTES_MAX, this.#publisher.batchBytesMax);
    progress.awaits("the partition's leader");
    const read = arrived ?? (await this.#broker.partition<'records'>(id, { type: 'read', offset, bytesMax }));
    if (read.next > offset) await this.#source.checkRead?.(topic.name);
    progress.awaits('its messages to be handled');
    const taken = { messages: 0, bytes: 0 };
    const waitMs = await cursor.advance(counted(committedMessages(read, topic.name, index, offset), taken), read.next);
    const [hasMoved, isCaughtUp] = [cursor.offset > offset, cursor.offset >= read.stable];
    if (hasMoved) {
      // The cursor may have taken more than it has finished. It gets the rest again.
      const finished = Math.min(taken.messages, cursor.offset - offset);
      this.consumed.messages += finished;
      if (finished > 0) this.consumed.bytes += Math.round((taken.bytes * finished) / taken.messages);
      progress.advanced();
      progress.rest();
    }
    const outcome = {
      waitMs,
      hasMoved,
      hasMore: hasMoved && !isCaughtUp,
      isHeldBack: isCaughtUp && cursor.offset < read.end,
    };
    noteOutcome(progress, cursor, isCaughtUp, outcome);
    return outcome;
  }
}
