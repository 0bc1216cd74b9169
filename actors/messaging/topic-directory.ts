/** An actor's synchronous view of all topics, kept current by the shard's metadata cache. */
import type { Address, Context, Down, Message } from '../../runtime/actor.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import { id, type PartitionId, type PartitionIndex, type TopicId } from '../../src/model/ids.ts';
import type { Topic, TopicSettings } from '../../src/model/topics/topic.ts';
import { type MetadataRequest, type MetadataResponse, metadataCacheAddress } from '../metadata-cache/contract.ts';
import { askCatalog, type CatalogCall } from './ask-catalog.ts';

interface Owner {
  readonly topic: Topic;
  readonly index: PartitionIndex;
}

const TIMEOUT_MS = 10_000;
const RETRY_MS = 200;

export class TopicDirectory {
  loaded = false;
  /** Called for the partitions of a topic whose first records may have been hidden, or shown again by an undo. */
  onStartMoved: (log: PartitionId) => void = () => {};
  readonly #context: Context<never>;
  readonly #cache: Address<MetadataRequest>;
  readonly #topics = new Map<TopicId, Topic>();
  /** Filled on demand, because an actor uses few of a node's topics. */
  readonly #names = new Map<string, TopicId>();
  readonly #partitions = new Map<PartitionId, Owner | undefined>();
  #changed: (deleted: boolean) => void = () => {};
  #following = false;

  constructor(context: Context<never>) {
    this.#context = context;
    this.#cache = metadataCacheAddress(context.node, context.shard);
  }

  /** @param changed called after loading and after each change, with whether a topic may have been deleted. */
  start(changed: (deleted: boolean) => void): void {
    this.#changed = changed;
    this.#follow();
  }

  all(): Iterable<Topic> {
    return this.#topics.values();
  }

  get(topic: TopicId | string): Topic | undefined {
    if (typeof topic === 'number') return this.#topics.get(topic);
    return this.#topics.get(this.#names.get(topic) as TopicId) ?? this.#findName(topic);
  }

  ownerOf(partition: PartitionId): Owner | undefined {
    return (
      this.#partitions.get(partition) ?? (this.#partitions.has(partition) ? undefined : this.#findOwner(partition))
    );
  }

  #findName(name: string): Topic | undefined {
    const found = [...this.all()].find((topic) => topic.name === name);
    if (found !== undefined) this.#names.set(name, found.id);
    return found;
  }

  #findOwner(partition: PartitionId): Owner | undefined {
    const topic = [...this.all()].find(({ partitions }) => partitions.includes(partition));
    const owner = topic && { topic, index: id<PartitionIndex>(topic.partitions.indexOf(partition)) };
    this.#partitions.set(partition, owner);
    return owner;
  }

  /** Asks the metadata cache, for a topic whose notification may still be on its way. */
  refresh(topic: TopicId, then: () => void): void {
    this.#context.ask<MetadataRequest, MetadataResponse & { type: 'resolved' }>(
      this.#cache,
      { type: 'resolve', topic, create: false },
      (response) => {
        if (response.type === 'resolved') this.#update(response.topic);
        then();
      },
      this.#context.monotonic() + TIMEOUT_MS,
    );
  }

  ensure(
    name: string,
    partitions: number,
    settings: Partial<TopicSettings>,
    then: (topic: Result<Topic>) => void,
    allowance?: Allowance,
  ): void {
    const known = this.get(name);
    if (known !== undefined) then(ok(known));
    else
      this.#change(
        { type: 'create', name, partitions, settings, onDemand: true, ...(allowance && { allowance }) },
        then,
      );
  }

  alter(name: string, settings: Partial<TopicSettings>, then: (topic: Result<Topic>) => void): void {
    this.#change({ type: 'alter', name, settings }, then);
  }

  #change(call: CatalogCall, then: (topic: Result<Topic>) => void): void {
    askCatalog<'changed'>(this.#context, call, this.#context.monotonic() + TIMEOUT_MS, (changed) => {
      if (changed.ok) this.refresh(changed.value.topic.id, () => then(ok(changed.value.topic)));
      else then(changed);
    });
  }

  receive(received: Message): void {
    const message = received as MetadataResponse | Down;
    if (message.type === 'topicChanged') this.#update(message.topic);
    else if (message.type === 'topicGone') {
      this.#topics.delete(message.topic);
      if (this.#names.get(message.name) === message.topic) this.#names.delete(message.name);
      this.#notify(true);
    } else if (message.type === 'down' && message.address.name === this.#cache.name && this.#following)
      this.#followLater();
  }

  #update(topic: Topic): void {
    const before = this.#topics.get(topic.id);
    if ((before?.version ?? 0) >= topic.version) return;
    this.#topics.set(topic.id, topic);
    if (before?.shortened || topic.shortened) topic.partitions.forEach(this.onStartMoved);
    this.#notify(false);
  }

  #notify(deleted: boolean): void {
    this.#partitions.clear();
    if (this.loaded) this.#changed(deleted);
  }

  #follow(): void {
    this.#context.ask<MetadataRequest, MetadataResponse & { type: 'topics' }>(
      this.#cache,
      { type: 'follow' },
      (response) => {
        if (response.type === 'refused') return this.#followLater();
        this.#topics.clear();
        for (const topic of response.topics) this.#topics.set(topic.id, topic);
        this.loaded = true;
        this.#following = true;
        this.#notify(true);
      },
      this.#context.monotonic() + TIMEOUT_MS,
    );
  }

  #followLater(): void {
    this.#following = false;
    this.#context.alarm(this.#context.monotonic() + RETRY_MS, () => this.#follow());
  }
}
