/**
 * Hides what the queues have of a deleted topic for as long as it is kept for undo, and brings it back. A partition queue
 * becomes dormant, which follows from the metadata and is not logged. An indexed queue shelves its entries.
 */

import { dropKept, keepEntries, keptShelvesOf, returnEntries } from '../../src/core/delivery/kept-entries.ts';
import type { Queue, QueueEnvironment } from '../../src/core/delivery/queue.ts';
import { topicOfKept } from '../../src/core/delivery/shelves.ts';
import type { Principal } from '../../src/model/access/access.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import { definitionOf } from '../../src/model/queues/named-queue.ts';
import type { QueueRef, QueueSettings } from '../../src/model/queues/queue.ts';
import type { BacklogOwner } from './backlog/owner.ts';
import type { PageLoader } from './backlog/page-loader.ts';
import type { KeptPart } from './contract.ts';

/** What this needs of its coordinator. */
interface Owner extends BacklogOwner, Pick<QueueEnvironment, 'loadHead'> {
  readonly pages: PageLoader;
  readonly jobs: { refilled(queue: Queue): void } | undefined;
  declare(
    ref: QueueRef,
    settings: QueueSettings,
    options: { start: KeptPart['start']; runAs?: Principal; evenIfFull: true },
  ): Result<Queue>;
  whyDeleted(queue: Queue): Fault;
}

export class KeptTopics {
  /** The topics that are back, and are not routed until their earlier entries have returned. */
  readonly held = new Set<TopicId>();
  readonly #engine: Owner;
  readonly #topics = new Set<TopicId>();
  readonly #logs = new Map<PartitionId, TopicId>();
  readonly #returning = new Set<Queue>();
  /** The queues that are loading a page with entries of a kept topic and of others. */
  readonly #dividing = new Set<Queue>();
  #isStarted = false;

  constructor(engine: Owner) {
    this.#engine = engine;
  }

  /** Whether the topic is missing, but has not been released. This coordinator may not have heard of its return yet. */
  has(topic: TopicId): boolean {
    const { topics, metadata } = this.#engine.client;
    return topics.get(topic) === undefined && metadata.storedTopic(topic) !== undefined;
  }

  topicOf(log: PartitionId): TopicId | undefined {
    return this.#logs.get(log);
  }

  hasLog(log: PartitionId): boolean {
    return this.#logs.has(log);
  }

  /** @param deleted a topic may have been deleted or released. */
  topicsChanged(deleted: boolean): void {
    const { client, state } = this.#engine;
    let hasChanged = !this.#isStarted;
    this.#isStarted = true;
    for (const topic of this.#topics) if (!this.has(topic)) hasChanged = this.#topics.delete(topic);
    if (hasChanged) for (const [log, topic] of this.#logs) if (!this.#topics.has(topic)) this.#logs.delete(log);
    const known = this.#logs.size;
    for (const id of deleted ? this.#possiblyKept() : []) {
      if (this.#topics.has(id) || !this.has(id)) continue;
      this.#topics.add(id);
      for (const log of client.metadata.storedTopic(id)?.partitions ?? []) this.#logs.set(log, id);
    }
    const isNew = this.#logs.size > known;
    for (const queue of hasChanged || deleted ? state.queues.values() : []) {
      if ('topic' in queue.ref) this.#tendPart(queue, queue.ref.topic);
      if (!queue.window.backlog.indexed) continue;
      if (isNew) this.shelve(queue);
      if (queue.window.shelves?.kept.length) this.#tendShelves(queue);
    }
    this.run();
  }

  /** A topic that queues consume may be back in the metadata before this coordinator has heard of its deletion. */
  *#possiblyKept(): Generator<TopicId> {
    const { client, state } = this.#engine;
    yield* client.metadata.keptTopics.keys();
    yield* state.followers.keys();
    for (const { ref } of state.queues.values()) if ('topic' in ref) yield ref.topic;
  }

  #tendPart(queue: Queue, topic: TopicId): void {
    if (queue.isDormant === this.has(topic)) return;
    queue.isDormant = !queue.isDormant;
    queue.wake();
    if (!queue.isDormant) return;
    // A worker that loses its lease to the deletion has not failed.
    for (const slot of queue.window.slots) {
      if (slot.state !== 'leased' || slot.reason === 'cancelled') continue;
      slot.deliveries--;
      queue.window.transition(slot, 'ready');
    }
    this.#engine.state.noteLoss(queue, topic);
    for (const consumer of queue.consumers) consumer.cancelled(this.#engine.whyDeleted(queue));
  }

  #tendShelves(queue: Queue): void {
    const { topics, metadata } = this.#engine.client;
    dropKept(queue, (topic) => metadata.storedTopic(topic) === undefined, this.#engine);
    for (const { shelf = '' } of keptShelvesOf(queue)) {
      if (topics.get(topicOfKept(shelf)) === undefined) continue;
      this.held.add(topicOfKept(shelf));
      this.#returning.add(queue);
    }
  }

  /** Call also when a page has been loaded, before its entries can be delivered. */
  shelve(queue: Queue): void {
    if (this.#logs.size === 0 || !queue.window.backlog.indexed || queue.window.length === 0) return;
    const { pages, state } = this.#engine;
    const mixed = keepEntries(queue, this.#logs, this.#engine);
    if (mixed === undefined || this.#dividing.has(queue)) return;
    this.#dividing.add(queue);
    const wake = (): void => {
      this.#dividing.delete(queue);
      if (state.has(queue)) this.shelve(queue);
    };
    pages.load(queue, mixed, { wake });
  }

  /** Continues the return of entries. Returns true if that has just ended, so that routing can resume. */
  run(): boolean {
    if (this.held.size === 0) return false;
    const { state, client, jobs } = this.#engine;
    for (const queue of this.#returning) {
      const due = () => keptShelvesOf(queue).filter(({ shelf = '' }) => client.topics.get(topicOfKept(shelf)));
      if (state.has(queue) && returnEntries(queue, due, this.#engine)) continue;
      this.#returning.delete(queue);
      if (queue.settings.jobs) jobs?.refilled(queue);
    }
    if (this.#returning.size === 0) this.held.clear();
    return this.held.size === 0;
  }

  /** The names and settings of the partition queues of a topic. */
  queuesOf(topic: TopicId): [string, KeptPart['settings']][] {
    const parts = [...this.#engine.state.natives()].filter(({ ref }) => 'topic' in ref && ref.topic === topic);
    return [...new Map(parts.map(({ ref, settings }) => [ref.name, settings]))];
  }

  /** Gives a queue that consumes only the newer topic of a name its part in the kept one. */
  addPart({ ref, settings, start }: KeptPart): void {
    const { state, client } = this.#engine;
    if (!this.has(ref.topic) || state.find(ref, true) !== undefined) return;
    const { runAs } = definitionOf(client.metadata.documents, ref.name);
    const part = this.#engine.declare(ref, settings, { start, ...(runAs && { runAs }), evenIfFull: true });
    if (part.ok) this.#tendPart(part.value, ref.topic);
  }
}
