/**
 * Groups messages into batches: picks each message's partition, encodes it directly into that partition's open batch,
 * and closes batches by size or linger time. Messages that cannot be batched fail here; closed batches go to the
 * sender.
 */

import type { PartitionIndex } from '../../model/ids.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { BATCH_HEADER_BYTES } from '../../records/batch.ts';
import { BatchBuilder, type BatchOptions, recordBytesMax } from '../../records/batch-builder.ts';
import { crc32c } from '../checksum.ts';
import { CallboardError, toError } from '../errors.ts';
import { Fifo } from '../fifo.ts';
import { type OutgoingMessage, recordHeaders } from '../message.ts';
import { pauseMs } from '../network/backoff.ts';
import type { World } from '../ports.ts';
import { isInstance } from '../thrown.ts';
import type { Topics } from '../topics.ts';
import type { Receipt } from './delivery.ts';
import { type Batch, type FlushGroup, PartitionQueue } from './partition-queue.ts';
import { checkPartition, type Partitioner, partitionOfKey, Sticky } from './partitioner.ts';
import type { PartitionSelector } from './selector.ts';

export interface AccumulatorOptions {
  readonly lingerMs: number;
  /** Whether open batches may go now, without waiting for `lingerMs`. */
  skipsLinger(): boolean;
  batchBytes(queue: PartitionQueue): number;
  readonly deliveryTimeoutMs: number;
  readonly idempotent: boolean;
  readonly createTopics: boolean;
  readonly partitioner: Partitioner | undefined;
  readonly selector: PartitionSelector | undefined;
  readonly compression: BatchOptions['compression'];
}

/** A message that has not been added to a batch yet. */
export interface Outgoing {
  readonly message: OutgoingMessage;
  readonly receipt: Receipt | null;
  /** Size charged against the producer's memory limit. */
  readonly bytes: number;
  readonly round: FlushGroup;
  /** Delivery deadline on the monotonic clock. */
  readonly deadlineMs: number;
  readonly isResent?: true;
}

export interface AccumulatorEvents {
  /** A batch was closed and is ready to send. */
  closed(batch: Batch): void;
  /** Called after a series of `closed` events, so that those batches can share a request. */
  send(): void;
  /** A message failed before it was added to a batch. */
  refused(outgoing: Outgoing, error: CallboardError): void;
}

interface OpenBatch {
  readonly topicState: TopicState;
  readonly queue: PartitionQueue;
  readonly builder: BatchBuilder;
  readonly receipts: (Receipt | null)[];
  readonly round: FlushGroup;
  readonly openedMs: number;
  readonly deadlineMs: number;
  readonly bytesMax: number;
  memoryBytes: number;
  pinned?: Set<number>;
  isResent?: boolean;
}

/** Per-topic batching state. */
interface TopicState {
  readonly name: string;
  readonly waiting: Fifo<Outgoing>;
  /** Messages that a deleted topic of this name has refused. They precede the waiting ones. */
  readonly returned: Outgoing[];
  readonly sticky: Sticky;
  topic: Topic | null;
  queues: (PartitionQueue | undefined)[];
  open: (OpenBatch | undefined)[];
  resolving: boolean;
  /** Set when a batch closes, so that cached metadata is rechecked once per batch rather than per message. */
  stale: boolean;
}

/** Whether a former topic of this name has yet to refuse messages, which later ones must not overtake. */
const isLeaving = ({ queues, open }: TopicState, { id }: Topic): boolean =>
  queues.some(
    (queue) => queue !== undefined && queue.topic !== id && (!queue.idle || open[queue.partition] !== undefined),
  );

/** Number of batch builders pooled so that their buffers are reused. */
const SPARE_BUILDERS_MAX = 16;
/** Timeout for one topic metadata lookup. */
const RESOLVE_MS = 5_000;
const BACKLOG_CHECK_MS = 5;

export class Accumulator {
  readonly #world: World;
  readonly #topics: Topics;
  readonly #options: AccumulatorOptions;
  readonly #events: AccumulatorEvents;
  readonly #topicStates = new Map<string, TopicState>();
  /** Open batches, oldest first. */
  readonly #open = new Set<OpenBatch>();
  readonly #spare: BatchBuilder[] = [];
  #cancelLinger: (() => void) | null = null;
  /** True if a batch was closed since the last `send` event. */
  #sealed = false;
  #isSendingSoon = false;

  constructor(world: World, topics: Topics, options: AccumulatorOptions, events: AccumulatorEvents) {
    this.#world = world;
    this.#topics = topics;
    this.#options = options;
    this.#events = events;
  }

  /** Adds a message to a batch, or queues it until its topic's metadata arrives. */
  add(outgoing: Outgoing): void {
    const topicState = this.#topicStateOf(outgoing.message.topic);
    if (topicState.stale) this.#renew(topicState);
    // The partition may have been added since the metadata was cached.
    if (topicState.topic !== null && Number(outgoing.message.partition) >= topicState.topic.partitions.length)
      this.forget(topicState.name);
    if (topicState.topic !== null && topicState.waiting.size + topicState.returned.length === 0)
      this.#place(topicState, topicState.topic, outgoing);
    else {
      topicState.waiting.push(outgoing);
      if (!topicState.resolving) this.#resolve(topicState);
    }
  }

  /** Takes messages back whose topic is deleted. They go to the topic that has its name now, or create it again. */
  resend(name: string, messages: readonly Outgoing[]): void {
    const topicState = this.#topicStateOf(name);
    for (const outgoing of messages) topicState.returned.push(outgoing);
    this.forget(name);
    if (topicState.resolving) return;
    topicState.resolving = true;
    this.#world.clock.soon(() => this.#resolve(topicState));
  }

  /** Closes and sends all open batches. */
  closeAll(): void {
    for (const open of this.#open) this.#seal(open);
    this.#send();
  }

  /** Closes and sends the batches that a flush is waiting for. */
  closeFlushed(): void {
    for (const open of this.#open) if (open.round.flushed) this.#seal(open);
    if (this.#sealed) this.#send();
  }

  /** Fails the messages that are waiting for metadata. Open batches are unaffected. */
  fail(error: CallboardError): void {
    this.#cancelLinger?.();
    for (const topicState of this.#topicStates.values()) {
      for (const outgoing of topicState.returned.splice(0)) this.#events.refused(outgoing, error);
      this.#refuseWaiting(topicState, error, Number.POSITIVE_INFINITY);
    }
  }

  /** Invalidates a topic's metadata, so that the next message looks it up again. */
  forget(name: string): void {
    this.#topics.forget(name);
    const topicState = this.#topicStates.get(name);
    if (topicState !== undefined) topicState.topic = null;
  }

  /** Closes the open batches without sending them, and drops all topic ids and sequences. */
  reset(): void {
    for (const open of this.#open) this.#seal(open);
    for (const topicState of this.#topicStates.values()) {
      topicState.topic = null;
      topicState.queues = [];
    }
  }

  /** Sends the open batches at the end of this turn of the event loop, unless they must linger. */
  sendSoon(): void {
    if (this.#isSendingSoon || this.#open.size === 0 || !this.#options.skipsLinger()) return;
    this.#isSendingSoon = true;
    this.#world.clock.soon(() => {
      this.#isSendingSoon = false;
      if (this.#options.skipsLinger()) this.#closeOpenedBy(Number.POSITIVE_INFINITY);
      else if (this.#cancelLinger === null && this.#open.size > 0) this.#linger(this.#options.lingerMs);
    });
  }

  #topicStateOf(name: string): TopicState {
    let topicState = this.#topicStates.get(name);
    if (topicState === undefined) {
      const sticky = new Sticky(this.#world.random);
      topicState = {
        name,
        waiting: new Fifo(),
        returned: [],
        sticky,
        topic: null,
        queues: [],
        open: [],
        resolving: false,
        stale: false,
      };
      this.#topicStates.set(name, topicState);
      this.#applyMetadata(topicState, this.#topics.known(name));
    }
    return topicState;
  }

  /**
   * Reloads cached metadata. Call it only before partitioning, so that the partition and the batch use the same
   * metadata.
   */
  #renew(topicState: TopicState): void {
    topicState.stale = false;
    const topic = this.#topics.known(topicState.name);
    if (topic === undefined) topicState.topic = null;
    else if (!isLeaving(topicState, topic)) this.#applyMetadata(topicState, topic);
  }

  /** Applies new metadata. A recreated topic gets new partition queues. */
  #applyMetadata(topicState: TopicState, topic: Topic | undefined): void {
    if (topic === undefined || topic === topicState.topic) return;
    if (topicState.queues.some((queue) => queue !== undefined && queue.topic !== topic.id)) {
      for (const open of topicState.open) if (open !== undefined) this.#seal(open);
      topicState.queues = [];
    }
    topicState.topic = topic;
  }

  #resolve(topicState: TopicState): void {
    topicState.resolving = true;
    if (topicState.returned.length > 0) {
      this.#resolveReturned(topicState);
      return;
    }
    const leftMs = (topicState.waiting.peek()?.deadlineMs ?? 0) - this.#world.clock.monotonicMs();
    const limits = { stallMs: RESOLVE_MS, timeoutMs: Math.max(RESOLVE_MS, Math.ceil(leftMs)) };
    this.#topics.resolve(topicState.name, { create: this.#options.createTopics, ...limits }).then(
      (topic) => {
        if (topicState.returned.length > 0 || isLeaving(topicState, topic)) return this.#resolveReturned(topicState);
        topicState.resolving = false;
        this.#applyMetadata(topicState, topic);
        for (let next = topicState.waiting.shift(); next !== undefined; next = topicState.waiting.shift())
          this.#place(topicState, topic, next);
        this.closeFlushed();
      },
      (thrown: unknown) => this.#unresolved(topicState, toError(thrown)),
    );
  }

  /** Waits until the deleted topic has refused all its batches, so that the messages keep their order. */
  #resolveReturned(topicState: TopicState): void {
    const { name, queues, returned, waiting } = topicState;
    for (const open of topicState.open) if (open !== undefined) this.#seal(open);
    if (queues.some((queue) => queue?.idle === false)) {
      this.#send();
      this.#world.clock.after(BACKLOG_CHECK_MS, () => this.#resolve(topicState));
      return;
    }
    const settle = (each: (outgoing: Outgoing) => void): void => {
      for (const outgoing of [...returned]) each(outgoing);
      returned.length = 0;
      topicState.resolving = false;
      if (waiting.size > 0) this.#resolve(topicState);
      this.closeFlushed();
    };
    this.#topics.refresh(name, { create: this.#options.createTopics, timeoutMs: RESOLVE_MS }).then(
      (topic) => {
        this.#applyMetadata(topicState, topic);
        settle((outgoing) => this.#place(topicState, topic, outgoing));
      },
      (thrown: unknown) => settle((outgoing) => this.#events.refused(outgoing, toError(thrown))),
    );
  }

  #unresolved(topicState: TopicState, error: CallboardError): void {
    const nowMs = this.#world.clock.monotonicMs();
    this.#refuseWaiting(topicState, error, error.retryable ? nowMs : Number.POSITIVE_INFINITY);
    if (topicState.waiting.size + topicState.returned.length === 0) topicState.resolving = false;
    else this.#world.clock.after(pauseMs(0, this.#world.random, {}), () => this.#resolve(topicState));
  }

  /** Fails the waiting messages whose deadline is at or before `untilMs`. */
  #refuseWaiting(topicState: TopicState, error: CallboardError, untilMs: number): void {
    for (
      let next = topicState.waiting.peek();
      next !== undefined && next.deadlineMs <= untilMs;
      next = topicState.waiting.peek()
    ) {
      topicState.waiting.shift();
      this.#events.refused(next, error);
    }
  }

  #place(topicState: TopicState, topic: Topic, outgoing: Outgoing): void {
    const { message } = outgoing;
    try {
      // Encode the key once, for both the partitioner and the record.
      const key = typeof message.key === 'string' ? Buffer.from(message.key) : (message.key ?? null);
      if (this.#options.compression === undefined) checkFits(topic, outgoing);
      const partition = this.#partitionOf(topicState, topic, message, key);
      this.#write(this.#openFor(topicState, topic, partition, outgoing), key, outgoing);
    } catch (thrown) {
      // The message is too large, its partition does not exist, or a custom partitioner threw.
      this.#events.refused(outgoing, isInstance(thrown, CallboardError) ? thrown : invalid(thrown));
    }
    if (this.#sealed) this.#send();
  }

  #partitionOf(topicState: TopicState, topic: Topic, message: OutgoingMessage, key: Uint8Array | null): number {
    const count = topic.partitions.length;
    const { partitioner } = this.#options;
    if (message.partition !== undefined) return checkPartition(message.partition, count, topic.name);
    if (partitioner !== undefined) {
      const value = typeof message.value === 'string' ? Buffer.from(message.value) : (message.value ?? null);
      return checkPartition(partitioner(key, count, { topic: topic.name, value }), count, topic.name);
    }
    return key === null
      ? (this.#options.selector?.select(topic) ?? topicState.sticky.of(count))
      : partitionOfKey(key, count);
  }

  /** Returns the partition's open batch, or starts a new one if that is full or belongs to an earlier flush. */
  #openFor(topicState: TopicState, topic: Topic, partition: number, outgoing: Outgoing): OpenBatch {
    const open = topicState.open[partition];
    if (open !== undefined) {
      if (open.round === outgoing.round && fits(open, outgoing)) return open;
      this.#seal(open);
    }
    const queue = this.#queueOf(topicState, topic, partition);
    const fresh: OpenBatch = {
      topicState,
      queue,
      builder: this.#spare.pop() ?? new BatchBuilder(),
      receipts: [],
      round: outgoing.round,
      openedMs: this.#world.clock.monotonicMs(),
      deadlineMs: outgoing.deadlineMs,
      bytesMax: this.#batchBytesMax(queue),
      memoryBytes: 0,
    };
    topicState.open[partition] = fresh;
    this.#open.add(fresh);
    this.sendSoon();
    if (this.#cancelLinger === null && !this.#isSendingSoon) this.#linger(this.#options.lingerMs);
    return fresh;
  }

  /** The uncompressed size limit of a batch. Leaves headroom because incompressible data grows when compressed. */
  #batchBytesMax(queue: PartitionQueue): number {
    const spare = this.#options.compression === undefined ? 0 : queue.batchBytesMax / 8;
    return Math.min(this.#options.batchBytes(queue), queue.batchBytesMax - spare);
  }

  #queueOf(topicState: TopicState, topic: Topic, partition: number): PartitionQueue {
    const queue =
      topicState.queues[partition] ??
      new PartitionQueue(topic.name, topic.id, partition as PartitionIndex, this.#options.idempotent);
    topicState.queues[partition] = queue;
    queue.batchBytesMax = topic.settings.batchBytesMax;
    return queue;
  }

  #write(open: OpenBatch, key: Uint8Array | null, outgoing: Outgoing): void {
    const { message, receipt } = outgoing;
    const timestamp = message.timestamp ?? this.#world.clock.now();
    receipt?.placed(open.builder.count, timestamp);
    if (message.partition !== undefined) open.pinned = (open.pinned ?? new Set<number>()).add(open.builder.count);
    if (outgoing.isResent) open.isResent = true;
    open.builder.add(timestamp, key, message.value ?? null, recordHeaders(message.headers));
    open.receipts.push(receipt);
    open.memoryBytes += outgoing.bytes;
    if (open.builder.bytes >= open.bytesMax) this.#seal(open);
  }

  /** Closes a batch and advances the sticky partitioner. */
  #seal(open: OpenBatch): void {
    const { topicState, queue, builder, receipts, round, memoryBytes, deadlineMs, pinned, isResent = false } = open;
    this.#open.delete(open);
    topicState.open[queue.partition] = undefined;
    topicState.sticky.turn(queue.partition, topicState.topic?.partitions.length ?? 1);
    const { count, bytes: plainBytes } = builder;
    // The batch is empty if its first message failed to encode.
    if (count === 0) return;
    const bytes = builder.finish(
      crc32c,
      this.#options.compression === undefined ? {} : { compression: this.#options.compression },
    );
    if (this.#spare.length < SPARE_BUILDERS_MAX) this.#spare.push(builder);
    topicState.stale = true;
    const start = { sequence: -1, uncertain: false, state: 'queued', attempts: 0, lastError: null } as const;
    this.#sealed = true;
    this.#events.closed({
      queue,
      bytes,
      plainBytes,
      count,
      receipts,
      memoryBytes,
      deadlineMs,
      round,
      pinned,
      isResent,
      ...start,
    });
  }

  /** Must be the caller's last step: sending can free memory, which re-enters `add` with blocked messages. */
  #send(): void {
    this.#sealed = false;
    this.#events.send();
  }

  #linger(ms: number): void {
    const { clock } = this.#world;
    this.#cancelLinger = clock.after(ms, () => this.#closeOpenedBy(clock.monotonicMs() - this.#options.lingerMs));
  }

  #closeOpenedBy(dueMs: number): void {
    this.#cancelLinger?.();
    this.#cancelLinger = null;
    for (const open of this.#open) {
      if (open.openedMs > dueMs) {
        this.#linger(Math.max(open.openedMs - dueMs, 1));
        break;
      }
      // Behind a backlog the batch keeps growing. Otherwise an outage would leave many tiny batches, which drain slowly.
      if (open.queue.hasBacklog)
        open.topicState.sticky.turn(open.queue.partition, open.topicState.topic?.partitions.length ?? 1);
      else this.#seal(open);
    }
    if (this.#cancelLinger === null && this.#open.size > 0) this.#linger(BACKLOG_CHECK_MS);
    this.#send();
  }
}

/** Computes the exact size only when the batch is nearly full. UTF-8 needs at most three bytes per string unit. */
function fits(open: OpenBatch, { message, bytes }: Outgoing): boolean {
  if (open.builder.bytes + 3 * bytes <= open.bytesMax) return true;
  return open.builder.bytes + exactBytes(message) <= open.bytesMax;
}

/** @throws CallboardError BATCH_TOO_LARGE if the message alone exceeds the topic's batch size limit. */
function checkFits({ name, settings }: Topic, { message, bytes }: Outgoing): void {
  if (3 * bytes < settings.batchBytesMax) return;
  const batchBytes = BATCH_HEADER_BYTES + exactBytes(message);
  if (batchBytes > settings.batchBytesMax)
    throw new CallboardError(
      'BATCH_TOO_LARGE',
      `the message needs ${batchBytes} bytes; the limit of topic ${name} is ${settings.batchBytesMax} (batchBytesMax)`,
    );
}

const exactBytes = (message: OutgoingMessage): number =>
  recordBytesMax(message.key ?? null, message.value ?? null, recordHeaders(message.headers));

function invalid(thrown: unknown): CallboardError {
  const message = toError(thrown).message;
  return new CallboardError('INVALID_OPTION', `the message could not be added to a batch: ${message}`, {
    cause: thrown,
  });
}
