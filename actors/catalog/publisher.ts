/**
 * Publishes committed topics to the metadata caches and tracks the version that each has applied. A cache that is down
 * does not delay acknowledgements; it gets a full snapshot when it subscribes again.
 */

import type { Address, Context } from '../../runtime/actor.ts';
import { SharedMetadata, type SharedRecord } from '../../src/model/metadata/shared-metadata.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { metadataCacheAddress } from '../metadata-cache/contract.ts';
import type { CatalogPush } from './contract.ts';

/** Topics and partitions (5 bytes each) per snapshot page, chosen so that a page fits a ring record. */
const COPY_TOPICS = 100;
const COPY_PARTITIONS = 4_000;
/** A longer backlog of updates is replaced by a snapshot, which bounds the memory used for a slow cache. */
const QUEUE_MAX = 2_000;

interface Subscriber {
  readonly address: Address<CatalogPush>;
  /** Highest version that the cache has acknowledged. */
  applied: number;
  queue: CatalogPush[];
  /** The cache's mailbox is full; sending resumes in {@link Publisher.push}. */
  blocked: boolean;
}
/** `awaited`: the cache is presumed alive but has not subscribed to this incarnation of the catalog yet. */
type CacheState = Subscriber | 'awaited' | 'down';

export class Publisher {
  readonly #context: Context<never>;
  readonly #wake: (shard: number) => never;
  readonly #caches: CacheState[] = [];
  /** Committed topics only. The catalog's own state also includes uncommitted changes. */
  #topics = new Map<Topic['id'], Topic>();
  #shared = new SharedMetadata();
  #ownsShared = true;
  #nextPartition = 0;
  #version = 0;
  /** False until the log is replayed; nothing is published before then. */
  #begun = false;
  readonly #waiting: { readonly version: number; readonly applied: () => void }[] = [];

  /** @param wake builds the message on which the owning actor must call `push(shard)`. */
  constructor(context: Context<never>, wake: (shard: number) => unknown) {
    this.#context = context;
    this.#wake = wake as (shard: number) => never;
    for (let shard = 0; shard < context.shards; shard++) {
      this.#caches.push('awaited');
      context.watch(metadataCacheAddress(context.node, shard));
    }
  }

  /** No {@link whenApplied} callback is pending. */
  get idle(): boolean {
    return this.#waiting.length === 0;
  }

  /** Uses the catalog's own metadata in place of a copy. It must get only committed records, each just before it is published. */
  borrow(shared: SharedMetadata): void {
    this.#shared = shared;
    this.#ownsShared = false;
  }

  /** Replaces the published topics and sends every cache a snapshot. Used after a replay or a bulk change. */
  begin(topics: Iterable<Topic>, nextPartition: number, shared?: Iterable<SharedRecord>): void {
    if (shared !== undefined) this.#shared.restore(shared);
    this.#topics = new Map();
    for (const topic of topics) this.#topics.set(topic.id, topic);
    this.#nextPartition = nextPartition;
    this.#version++;
    this.#begun = true;
    for (const [shard, cache] of this.#caches.entries()) {
      if (typeof cache !== 'string') this.#sendSnapshot(shard, cache);
    }
  }

  subscribe(shard: number, from: Address): void {
    const subscriber: Subscriber = { address: from, applied: -1, queue: [], blocked: false };
    this.#caches[shard] = subscriber;
    this.#context.watch(from);
    if (this.#begun) this.#sendSnapshot(shard, subscriber);
  }

  down(address: Address): void {
    const shard = this.#caches.findIndex((_, index) => metadataCacheAddress(address.node, index).name === address.name);
    const cache = this.#caches[shard];
    if (cache === undefined) return;
    if (typeof cache !== 'string' && cache.address.incarnation !== address.incarnation) return;
    this.#caches[shard] = 'down';
    this.#notifyWaiters();
  }

  applied(from: Address, version: number): void {
    for (const cache of this.#caches) {
      if (typeof cache === 'string' || cache.address.name !== from.name) continue;
      if (cache.address.incarnation === from.incarnation) cache.applied = Math.max(cache.applied, version);
    }
    this.#notifyWaiters();
  }

  /** Sends a committed change to every cache. */
  publish(what: 'change' | 'gone', topic: Topic, nextPartition: number): void {
    const version = ++this.#version;
    this.#nextPartition = nextPartition;
    if (what === 'change') this.#topics.set(topic.id, topic);
    else this.#topics.delete(topic.id);
    const push: CatalogPush =
      what === 'change'
        ? { type: 'change', version, nextPartition, topic }
        : { type: 'gone', version, nextPartition, topic: topic.id, name: topic.name };
    this.#broadcast(push);
  }

  publishShared(record: SharedRecord): void {
    if (this.#ownsShared) this.#shared.apply(record);
    this.#broadcast({ type: 'shared', version: ++this.#version, record });
  }

  #broadcast(push: CatalogPush): void {
    for (const [shard, cache] of this.#caches.entries()) {
      if (typeof cache === 'string') continue;
      cache.queue.push(push);
      if (cache.queue.length > QUEUE_MAX) this.#sendSnapshot(shard, cache);
      else this.#send(shard, cache);
    }
  }

  /** Publishes several changed topics, as a snapshot if there are many. */
  publishAll(topics: readonly Topic[], nextPartition: number): void {
    if (topics.length <= COPY_TOPICS) {
      for (const topic of topics) this.publish('change', topic, nextPartition);
      return;
    }
    const all = new Map(this.#topics);
    for (const topic of topics) all.set(topic.id, topic);
    this.begin(all.values(), nextPartition);
  }

  /** Calls back once every live cache has applied everything published so far. */
  whenApplied(applied: () => void): void {
    this.#waiting.push({ version: this.#version, applied });
    this.#notifyWaiters();
  }

  /** Resumes sending to a cache whose mailbox was full. */
  push(shard: number): void {
    const cache = this.#caches[shard];
    if (cache === undefined || typeof cache === 'string') return;
    cache.blocked = false;
    this.#send(shard, cache);
  }

  /** Sends queued updates until the cache's mailbox is full. */
  #send(shard: number, cache: Subscriber): void {
    const { address, queue } = cache;
    let sent = 0;
    while (!cache.blocked && sent < queue.length) {
      const message = queue[sent];
      if (message === undefined || this.#context.send(address, message) === 'full') cache.blocked = true;
      else sent++;
    }
    queue.splice(0, sent);
    if (cache.blocked) this.#context.whenWritable(address, this.#wake(shard));
  }

  #sendSnapshot(shard: number, subscriber: Subscriber): void {
    subscriber.queue = [...this.#snapshotPages()];
    this.#send(shard, subscriber);
  }

  *#snapshotPages(): Generator<CatalogPush> {
    const head = { type: 'copy', version: this.#version, nextPartition: this.#nextPartition } as const;
    let first = true;
    for (const shared of this.#shared.snapshot()) {
      yield { ...head, first, last: false, topics: [], shared };
      first = false;
    }
    let topics: Topic[] = [];
    let partitions = 0;
    for (const topic of this.#topics.values()) {
      if (
        topics.length > 0 &&
        (topics.length === COPY_TOPICS || partitions + topic.partitions.length > COPY_PARTITIONS)
      ) {
        yield { ...head, first, last: false, topics };
        first = false;
        topics = [];
        partitions = 0;
      }
      topics.push(topic);
      partitions += topic.partitions.length;
    }
    yield { ...head, first, last: true, topics };
  }

  /** Runs the callbacks whose version every cache has applied. They are queued in version order. */
  #notifyWaiters(): void {
    if (this.#waiting.length === 0) return;
    const known = this.#minAppliedVersion();
    for (let next = this.#waiting[0]; next !== undefined && next.version <= known; next = this.#waiting[0]) {
      this.#waiting.shift();
      next.applied();
    }
  }

  /** Lowest applied version among the live caches. */
  #minAppliedVersion(): number {
    let known = Infinity;
    for (const cache of this.#caches) {
      if (cache === 'down') continue;
      known = Math.min(known, cache === 'awaited' ? -1 : cache.applied);
    }
    return known;
  }
}
