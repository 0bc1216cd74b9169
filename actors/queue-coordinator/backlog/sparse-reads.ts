/**
 * Reads for a queue whose records lie far apart, as those of one device do in a shared log. The cache would copy and
 * decode their whole batches, and each would be delivered alone. Here only the wanted records are copied, and as many are
 * collected as the consumers can take. In any unusual case, the ordinary reader takes over.
 */
import { Block } from '../../../src/core/delivery/index/block.ts';
import type { IndexEntry } from '../../../src/core/delivery/index/entry.ts';
import { needsSequencer } from '../../../src/core/delivery/order.ts';
import type { Queue } from '../../../src/core/delivery/queue.ts';
import { copyMessage } from '../../../src/core/delivery/record-decoding.ts';
import { id, type PartitionId, type PartitionIndex } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import { contentBytes, type StoredMessage } from '../../../src/model/message.ts';
import type { BacklogOwner } from './owner.ts';

/** When more queues read at once, they are likely to need the same batches, and the cache serves them better. */
const QUEUES_MAX = 4;
const MESSAGES_MAX = 64;
const BYTES_MAX = 128 * KIB;
/** The least mean distance between the offsets of sparse entries. */
const SPARSE_OFFSETS = 100;

export class SparseReads {
  readonly #owner: BacklogOwner;
  readonly #reading = new Set<Queue>();
  /** By position. They last until the end of the turn. */
  readonly #collected = new Map<Queue, Map<number, StoredMessage>>();
  readonly #failed = new WeakSet<Queue>();

  constructor(owner: BacklogOwner) {
    this.#owner = owner;
  }

  /** Undefined if the ordinary reader should be asked. */
  lookup(log: PartitionId, offset: number, queue: Queue): StoredMessage | 'loading' | undefined {
    const { init, reader, client } = this.#owner;
    if (init.recordCache.spanAt(log, offset) !== undefined || client.topics.ownerOf(log) === undefined)
      return undefined;
    const block = queue.window.backlog.lanes.find(({ isEmpty }) => !isEmpty)?.pieces[0];
    if (!(block instanceof Block) || block.head.log !== log || block.head.logOffset !== offset) return undefined;
    const message = this.#collected.get(queue)?.get(block.position);
    if (message?.log === log && message.logOffset === offset) return message;
    if (this.#reading.has(queue)) return 'loading';
    if (this.#reading.size >= QUEUES_MAX || this.#failed.delete(queue)) return undefined;
    const next = block.entries(MESSAGES_MAX);
    const wanted = next.slice(0, queue.credit);
    const ofLog = next.filter((entry) => entry.log === log);
    const isSparse = (ofLog.at(-1) as IndexEntry).logOffset - offset > SPARSE_OFFSETS * ofLog.length;
    if (!isSparse || wanted.length === 0 || !wanted.every((entry) => reader.mayRead(entry.log, queue)))
      return undefined;
    this.#reading.add(queue);
    this.#collect(queue, wanted, new Map(), BYTES_MAX);
    return 'loading';
  }

  endTurn(): void {
    if (this.#collected.size > 0) this.#collected.clear();
  }

  #collect(queue: Queue, wanted: readonly IndexEntry[], messages: Map<number, StoredMessage>, bytesLeft: number): void {
    const entry = wanted[messages.size] as IndexEntry;
    this.#read(entry, (message) => {
      if (message === undefined) this.#failed.add(queue);
      else if (messages.set(entry.position, message).size < wanted.length && contentBytes(message) < bytesLeft)
        return this.#collect(queue, wanted, messages, bytesLeft - contentBytes(message));
      this.#reading.delete(queue);
      this.#collected.set(queue, messages);
      queue.wake();
    });
  }

  #read({ log, logOffset: first }: IndexEntry, then: (message: StoredMessage | undefined) => void): void {
    const { client } = this.#owner;
    client.readBatch(log, first, (response) => {
      if (response.type === 'refused') return then(undefined);
      const { topic, index: partition = id<PartitionIndex>(0) } = client.topics.ownerOf(log) ?? {};
      const { bytes, aborted = [], appendRuns } = response;
      const message =
        topic &&
        copyMessage({
          log,
          first,
          bytes,
          aborted,
          appendRuns,
          topic: topic.id,
          partition,
          isSequenced: needsSequencer(topic, partition),
        });
      response.arenaRef?.release();
      then(message);
    });
  }
}
