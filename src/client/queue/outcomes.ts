/** Reads and changes an outcome queue, which records the finished messages of one partition that are still kept. */

import { id, type Offset, type PartitionIndex } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { contentBytes, type PublishedMessage } from '../../model/message.ts';
import { JOBS_PER_REQUEST_MAX } from '../../model/queues/job.ts';
import type { PartitionQueueRef, QueueReport } from '../../model/queues/queue.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { CallboardError, toError } from '../errors.ts';
import type { QueueView } from './queue-view.ts';

export type ListOrder = 'newest' | 'oldest';

/** How many stretches of 1,000 removed records one page skips. */
const SKIPS_MAX = 16;
const RECORDS_PER_READ = 50;
const PAGE_BYTES = 4 * MIB;
const REMOVALS_MAX = 20;

const range = (from: number, before: number): number[] =>
  Array.from({ length: Math.max(0, before - from) }, (_, index) => from + index);

export class Outcomes {
  readonly topic: Topic;
  readonly queue: PartitionQueueRef;
  /** The lowest offset that may be kept. */
  readonly start: number;
  /** The offsets that are kept, including those of markers. Infinite if the outcome queue cannot be used. */
  readonly length: number;
  readonly #view: QueueView;
  /** Why the outcome queue cannot be used. All records then count as kept. */
  readonly #failure: CallboardError | undefined;

  private constructor(view: QueueView, topic: Topic, queue: PartitionQueueRef, state: QueueReport | CallboardError) {
    this.#view = view;
    this.topic = topic;
    this.queue = queue;
    this.#failure = state instanceof CallboardError ? state : undefined;
    [this.start, this.length] = state instanceof CallboardError ? [0, Infinity] : [state.start, state.ready];
  }

  /** Declares the outcome queue, which makes the broker apply the limits on finished jobs first. */
  static async open(view: QueueView, topic: Topic, partition: number): Promise<Outcomes> {
    const queue = { name: topic.name, topic: topic.id, partition: partition as PartitionIndex };
    const declare = async () => (await view.call({ call: 'declareQueue', queue })).report;
    if (topic.name === view.deadLetterTopic) return new Outcomes(view, topic, queue, await declare());
    // Results could be read before they had an outcome queue, so neither its name nor the right to it is certain.
    const [namesake] = (await view.call({ call: 'queueDefinitions', name: topic.name })).definitions;
    const state =
      namesake !== undefined && namesake.kind !== 'unused'
        ? new CallboardError('INVALID_SETTING', `results cannot be removed while a queue is named ${topic.name}`)
        : await declare().catch((error) =>
            ['GROUP_DENIED', 'QUEUE_FULL'].includes(toError(error).code) ? toError(error) : Promise.reject(error),
          );
    return new Outcomes(view, topic, queue, state);
  }

  async #count(among: readonly number[]): Promise<number> {
    if (among.length === 0 || this.#failure !== undefined) return among.length;
    const { queue } = this;
    return (await this.#view.call({ call: 'browseQueue', queue, from: 0, messagesMax: 1, among })).count ?? 0;
  }

  /** The first `limit` of up to 1,000 offsets that are kept. The broker only counts, so a mixed list is halved. */
  async kept(offsets: readonly number[], limit = offsets.length): Promise<number[]> {
    const candidates = limit > 0 ? offsets.filter((offset) => offset >= this.start) : [];
    const count = await this.#count(candidates);
    if (count === 0 || count === candidates.length) return candidates.slice(0, Math.min(count, limit));
    const half = candidates.length >> 1;
    const first = await this.kept(candidates.slice(0, half), limit);
    return [...first, ...(await this.kept(candidates.slice(half), Math.min(limit, count) - first.length))];
  }

  /** The first offset with this timestamp or a later one, and the end of the partition. */
  async offsetsFrom(timestamp: number): Promise<[first: number, end: number]> {
    const [first, end] = await this.#view.offsetsFrom(this.queue, timestamp);
    return [Math.max(first, this.start), end];
  }

  /** How many of the kept offsets are markers, such as those of failovers. Only job queues have the index that finds them. */
  async countMarkers(begin: number, end: number): Promise<number> {
    let sum = 0;
    const query = { markers: true, offset: id<Offset>(begin) };
    for await (const { markers = [] } of this.#view.search(this.topic, this.queue.partition, query))
      sum += await this.#count(markers.filter((offset) => offset < end));
    return sum;
  }

  /** Reads kept records from one side of a range. `next` is that side's new bound, unless the range is used up. */
  async read(
    [begin, end]: readonly [number, number],
    order: ListOrder,
    limit: number,
  ): Promise<{ copies: PublishedMessage[]; next: number | undefined }> {
    const isNewest = order === 'newest';
    const pass = (offset: number): void => {
      if (isNewest) end = offset;
      else begin = offset + 1;
    };
    let offsets: number[] = [];
    for (let skips = 0; offsets.length === 0 && begin < end && skips < SKIPS_MAX; skips++) {
      const span = Math.min(end - begin, JOBS_PER_REQUEST_MAX);
      const stretch = isNewest ? range(end - span, end).reverse() : range(begin, begin + span);
      offsets = await this.kept(stretch, limit);
      if (offsets.length === 0) pass(stretch.at(-1) as number);
    }
    const copies: PublishedMessage[] = [];
    for (let bytes = 0; offsets.length > 0 && bytes < PAGE_BYTES; ) {
      const [first = 0] = offsets;
      const far = offsets.findIndex((offset) => Math.abs(offset - first) >= RECORDS_PER_READ);
      const near = offsets.splice(0, far < 0 ? offsets.length : far);
      const found = await this.#readAll(near);
      copies.push(...(isNewest ? found.reverse() : found));
      for (const copy of found) bytes += contentBytes(copy);
      pass(near.at(-1) as number);
    }
    return { copies, next: begin >= end ? undefined : isNewest ? end : begin };
  }

  /** The queue's own view of the log may lack the latest records, so they are read from the partition. */
  async #readAll(offsets: readonly number[]): Promise<PublishedMessage[]> {
    const { topic, partition } = this.queue;
    const before = Math.max(...offsets) + 1;
    const copies: PublishedMessage[] = [];
    for (let offset: Offset | undefined = id(Math.min(...offsets)); offset !== undefined && offset < before; ) {
      const request = { call: 'findMessages', topic, partition, offset, countMax: before - offset } as const;
      const found: { messages: readonly PublishedMessage[]; next?: Offset } = await this.#view.call(request);
      copies.push(...found.messages.filter((copy) => offsets.includes(copy.offset)));
      offset = found.next;
    }
    return copies;
  }

  /** The kept records with this `message-id`, oldest first. */
  async copiesOf(messageId: string): Promise<PublishedMessage[]> {
    const copies: PublishedMessage[] = [];
    const query = { messageId, offset: id<Offset>(this.start) };
    for await (const { messages } of this.#view.search(this.topic, this.queue.partition, query)) {
      const kept = await this.kept(messages.map(({ offset }) => offset));
      copies.push(...messages.filter(({ offset }) => kept.includes(offset)));
    }
    return copies;
  }

  /** Unlike `removeMessages`, a cancellation takes no memory for the records before this one. */
  async remove(position: number): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    // The coordinator may not have seen a record yet that was committed a moment ago.
    for (let attempts = 0; attempts < REMOVALS_MAX; attempts++) {
      const { changed } = await this.#view.call({
        call: 'changeMessage',
        queue: this.queue,
        action: 'cancel',
        position,
      });
      if (changed || (await this.#count([position])) === 0) return;
    }
    throw new CallboardError('UNAVAILABLE', `record ${position} of ${this.topic.name} cannot be removed yet`);
  }

  /** Removes the kept records of a range, oldest first, and returns their number. */
  async removeAll(begin: number, end: number): Promise<number> {
    if (this.#failure !== undefined) throw this.#failure;
    let count = 0;
    for (let from = begin; from < end; from += JOBS_PER_REQUEST_MAX) {
      const positions = range(from, Math.min(end, from + JOBS_PER_REQUEST_MAX));
      count += (await this.#view.call({ call: 'removeMessages', queue: this.queue, positions })).count;
    }
    return count;
  }
}
