/** Follows all topics and their leaders, and turns the changes into events for plugins. */
import type { Context, Down } from '../../runtime/actor.ts';
import { type BrokerEvent, matchesTopic } from '../../src/model/components/plugins.ts';
import type { NodeId, PartitionId, PartitionIndex, TopicId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { isInternal, type Topic } from '../../src/model/topics/topic.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { type MetadataChanged, type MetadataResponse, metadataCacheAddress } from '../metadata-cache/contract.ts';
import type { LedPartition, PartitionSelection, PluginCall } from './contract.ts';

export type TopicEventsMessage =
  | MetadataChanged
  | Extract<MetadataResponse, { type: 'topics' | 'topicChanged' | 'topicGone' }>;

const RETRY_MS = 100;

export class TopicEvents {
  readonly #context: Context<Continuation>;
  readonly #metadata: ShardMetadata;
  readonly #topics = new Map<TopicId, Topic>();
  readonly #leaders = new Map<PartitionId, NodeId | null>();
  readonly #events: BrokerEvent[] = [];
  #clusterVersion = 0;
  /** Topics in the first list are not reported as new. */
  #loaded = false;
  #changed = false;

  constructor(context: Context<Continuation>, metadata: ShardMetadata) {
    this.#context = context;
    this.#metadata = metadata;
    this.#subscribe();
  }

  receive(message: TopicEventsMessage): void {
    if (message.type === 'topicChanged') this.#update(message.topic);
    else if (message.type === 'topicGone') this.#remove(message.topic);
    else if (message.type === 'topics') {
      const listed = new Set(message.topics.map(({ id }) => id));
      for (const id of this.#topics.keys()) if (!listed.has(id)) this.#remove(id);
      for (const topic of message.topics) this.#update(topic);
      this.#loaded = true;
    } else if (this.#metadata.cluster.info.version !== this.#clusterVersion) {
      this.#clusterVersion = this.#metadata.cluster.info.version;
      for (const topic of this.#topics.values()) this.#update(topic);
    }
  }

  down({ address }: Down): void {
    if (address.name === metadataCacheAddress(this.#context.node, 0).name) this.#subscribeLater();
  }

  takeChanges(): PluginCall[] {
    if (!this.#changed) return [];
    this.#changed = false;
    return [{ kind: 'partitionsChanged' }, { kind: 'events', events: this.#events.splice(0) }];
  }

  ledPartitions({ patterns, ledWith, ledBy }: PartitionSelection): LedPartition[] {
    const metadata = this.#metadata;
    // Until a node has registered, its metadata may be that of its previous run.
    const isSelected = (id: PartitionId): boolean =>
      ledBy === undefined
        ? metadata.leads(ledWith ?? id)
        : metadata.registered && ledBy.includes(metadata.leaderOf(id) as NodeId);
    return [...this.#topics.values()]
      .filter(({ name }) => matchesTopic(patterns, name))
      .flatMap((topic) => topic.partitions.map((id, index) => ({ id, index: index as PartitionIndex, topic })))
      .filter(({ id }) => isSelected(id));
  }

  #subscribe(): void {
    const context = this.#context;
    const cache = metadataCacheAddress(context.node, 0);
    context.watch(cache);
    const sent = [context.send(cache, { type: 'follow', request: 0 }), context.send(cache, { type: 'watchMetadata' })];
    if (sent.includes('full')) this.#subscribeLater();
  }

  #subscribeLater(): void {
    this.#context.after(RETRY_MS, () => this.#subscribe());
  }

  #update(topic: Topic): void {
    if (isInternal(topic.name)) return;
    if (this.#loaded && !this.#topics.has(topic.id)) this.#events.push({ type: 'topicCreated', topic: topic.name });
    this.#topics.set(topic.id, topic);
    this.#changed = true;
    if (!this.#metadata.clustered) return;
    for (const [partition, id] of topic.partitions.entries()) {
      const before = this.#leaders.get(id);
      const leader = this.#metadata.cluster.groupOf(id)?.leader;
      if (leader === undefined || leader === before) continue;
      this.#leaders.set(id, leader);
      if (before !== undefined) this.#events.push({ type: 'leaderChanged', topic: topic.name, partition, leader });
    }
  }

  #remove(id: TopicId): void {
    const topic = this.#topics.get(id);
    if (topic === undefined) return;
    this.#topics.delete(id);
    for (const partition of topic.partitions) this.#leaders.delete(partition);
    this.#events.push({ type: 'topicDeleted', topic: topic.name });
    this.#changed = true;
  }
}
