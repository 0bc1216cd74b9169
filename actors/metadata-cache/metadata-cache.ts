/**
 * A read-only copy of the catalog, so that actors can look up topics without leaving their shard. It notifies them when
 * a topic that they looked up changes. Kind `metadata-cache`, keyed by shard, started with the node.
 * Lives on: every shard. View: the topics that the catalog has published.
 */

import type { Actor, Address, Context, Down } from '../../runtime/actor.ts';
import { unreachable } from '../../src/base/assert.ts';
import { quoteShort } from '../../src/base/text.ts';
import { type FaultCode, fault, type Result, TOPIC_GONE } from '../../src/model/faults.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import type { NodeSettings } from '../../src/model/metadata/live-settings.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { shortestBound } from '../../src/model/topics/erasure.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { type CatalogPush, catalogAddress } from '../catalog/contract.ts';
import { askCatalog } from '../messaging/ask-catalog.ts';
import type { Continuation } from '../messaging/continuation.ts';
import type { PartitionConfiguration } from '../partition/contract.ts';
import type { MetadataRequest, MetadataResponse, RaiseFormat, ReplicaEpoch, UnusedReport } from './contract.ts';
import { MetadataCopy } from './copy.ts';
import { FormatMarkers, type IdentityFile } from './format-markers.ts';
import { SharedMetadataUpdater } from './shared.ts';
import { Subscribers } from './subscribers.ts';

export interface MetadataCacheInit {
  /** The `topics.autoCreate` setting: a lookup with `create` set creates a missing topic. */
  readonly autoCreate: boolean;
  readonly settings?: NodeSettings;
  readonly metadata: ShardMetadata;
  readonly raisedIdentity?: IdentityFile | undefined;
  readonly cluster?: { readonly seeds: readonly string[] };
}

/**
 * Messages to self: retry a subscriber with a full mailbox, resubscribe to the catalog, or stop waiting for a
 * partition's topic.
 */
type Wake =
  | { readonly type: 'wake'; readonly what: 'subscriber'; readonly subscriber: string }
  | { readonly type: 'wake'; readonly what: 'catalog' }
  | { readonly type: 'wake'; readonly what: 'expire'; readonly partition: PartitionId };
type Inbox = MetadataRequest | RaiseFormat | CatalogPush | Down | Wake | Continuation;

type Resolve = Extract<MetadataRequest, { readonly type: 'resolve' }>;
interface Waiting<Request> {
  readonly message: Request;
  readonly from: Address;
}

/** Maximum number of requests queued until the first snapshot arrives. */
const QUEUED_MAX = 10_000;
/** Limits on concurrent auto-creations, and on the lookups that wait for each. */
const CREATING_MAX = 1_000;
const CREATING_WAITERS_MAX = 10_000;
/** Delay before resubscribing after the catalog crashes. */
const CATALOG_RETRY_MS = 200;
/** How long to wait for a new partition's topic to be published before treating the partition as deleted. */
const UNPUBLISHED_TIMEOUT_MS = 5_000;
/** How long an undo may keep a topic's producers waiting. */
const FROZEN_MS_MAX = 10_000;

export function makeMetadataCache(context: Context<Inbox>, _key: string, init: MetadataCacheInit): Actor<Inbox> {
  return new MetadataCache(context, init);
}

class MetadataCache implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: MetadataCacheInit;
  readonly #copy: MetadataCopy;
  readonly #shared: SharedMetadataUpdater;
  readonly #subscribers: Subscribers;
  readonly #markers: FormatMarkers;
  #queued: Waiting<Exclude<MetadataRequest, { readonly type: 'subscribePartition' }>>[] = [];
  /** Lookups waiting for an auto-creation, by topic name. They share one catalog request. */
  readonly #creating = new Map<string, Waiting<Resolve>[]>();
  /** Partition actors on this shard that have subscribed to their configuration. */
  readonly #partitions = new Map<PartitionId, Address<PartitionConfiguration>>();
  /** The catalog incarnation that sent the latest snapshot. Updates from any other are ignored. */
  #catalogIncarnation = 0;
  /** The partitions from this id on were created while this cache ran, so it has seen each that has started. */
  #firstNewPartition: number | undefined;

  constructor(context: Context<Inbox>, init: MetadataCacheInit) {
    this.#context = context;
    this.#init = init;
    this.#shared = new SharedMetadataUpdater(context, init.metadata, init.cluster?.seeds ?? []);
    this.#copy = new MetadataCopy(context.shard, context.shards);
    this.#subscribers = new Subscribers(context, (subscriber) => ({ type: 'wake', what: 'subscriber', subscriber }));
    this.#markers = new FormatMarkers(context, init.metadata, init.raisedIdentity);
    this.#subscribe();
  }

  receive(message: Inbox, from: Address): void {
    switch (message.type) {
      case 'resume':
        message.run();
        break;
      case 'raiseFormat':
        this.#markers.requestRaise();
        break;
      case 'watchMetadata':
      case 'outage':
      case 'readDocuments':
      case 'readEpoch':
      case 'checkUnused':
      case 'resolve':
      case 'list':
      case 'follow':
      case 'subscribePartition':
        this.#admit(message, from);
        break;
      case 'copy':
      case 'shared':
      case 'change':
      case 'gone':
        this.#pushed(message, from);
        break;
      case 'down':
        this.#down(message);
        break;
      case 'wake':
        this.#woken(message);
        break;
      default:
        unreachable(message);
    }
  }

  inspect(): unknown {
    return { topics: this.#copy.size, followers: this.#subscribers.size, creating: this.#creating.size };
  }

  // ---- requests

  #admit(message: MetadataRequest, from: Address): void {
    if (this.#copy.loaded || message.type === 'watchMetadata' || message.type === 'outage') this.#serve(message, from);
    else if (message.type === 'subscribePartition') this.#partitions.set(message.partition, from);
    else if (this.#queued.length < QUEUED_MAX) this.#queued.push({ message, from });
    else this.#refuse(message, from, 'OVERLOADED', 'too many lookups are waiting for the catalog');
  }

  #serve(message: MetadataRequest, from: Address): void {
    switch (message.type) {
      case 'watchMetadata':
        this.#shared.watch(from);
        break;
      case 'outage':
        this.#shared.setOutage(message.outage, message.impairment);
        break;
      case 'readDocuments':
        this.#shared.readDocuments(message, from);
        break;
      case 'readEpoch': {
        const { registered, cluster } = this.#init.metadata;
        const epoch = registered ? cluster.placementOf(message.partition)?.epoch : undefined;
        this.#context.reply(from, { type: 'replicaEpoch', request: message.request, epoch } satisfies ReplicaEpoch);
        break;
      }
      case 'checkUnused': {
        const firstNew = this.#firstNewPartition ?? Number.POSITIVE_INFINITY;
        const { shard, shards } = this.#context;
        const areUnused = message.partitions.every(
          (log) => log % shards === shard && log >= firstNew && !this.#partitions.has(log),
        );
        this.#context.reply(from, { type: 'unusedReport', request: message.request, areUnused } satisfies UnusedReport);
        break;
      }
      case 'resolve':
        this.#resolve(message, from);
        break;
      case 'follow':
        this.#subscribers.all(from);
        this.#list(message.request, from);
        break;
      case 'list':
        this.#list(message.request, from, message.withKept, message.ids);
        break;
      case 'subscribePartition':
        this.#registerPartition(message.partition, from);
        break;
      default:
        unreachable(message);
    }
  }

  #list(request: number, from: Address, withKept = false, ids?: readonly TopicId[]): void {
    const topics = ids ? [...new Set(ids)].flatMap((id) => this.#copy.find(id) ?? []) : this.#copy.topics();
    this.#respond(from, {
      type: 'topics',
      request,
      topics: withKept ? [...topics, ...this.#copy.kept.values()] : topics,
    });
  }

  #resolve(message: Resolve, from: Address): void {
    const topic = this.#copy.find(message.topic);
    if (topic !== undefined) this.#found(message, from, topic);
    // A node that has just started may still be replaying metadata from before the topic was created.
    else if (!this.#init.metadata.registered)
      this.#refuse(
        message,
        from,
        'UNAVAILABLE',
        `topic ${shown(message.topic)} is not known yet; the node is joining the cluster`,
      );
    else if (typeof message.topic === 'number') this.#refuse(message, from, 'UNKNOWN_TOPIC', TOPIC_GONE.message);
    else if (!message.create)
      this.#refuse(message, from, 'UNKNOWN_TOPIC', `topic ${shown(message.topic)} does not exist`);
    else if (!this.#init.autoCreate)
      this.#refuse(
        message,
        from,
        'UNKNOWN_TOPIC',
        `topic ${shown(message.topic)} does not exist and topics.autoCreate is off`,
      );
    else this.#create(message.topic, message, from);
  }

  #found(message: Resolve, from: Address, topic: Topic): void {
    this.#subscribers.add(from, topic.id);
    this.#respond(from, { type: 'resolved', request: message.request, topic });
  }

  #create(name: string, message: Resolve, from: Address): void {
    const waiting = this.#creating.get(name);
    if (waiting !== undefined && waiting.length < CREATING_WAITERS_MAX) {
      waiting.push({ message, from });
      return;
    }
    if (waiting !== undefined || this.#creating.size >= CREATING_MAX) {
      this.#refuse(message, from, 'OVERLOADED', 'too many topics are being created');
      return;
    }
    this.#creating.set(name, [{ message, from }]);
    const create = { type: 'create', name, settings: {}, onDemand: true, allowance: message.allowance } as const;
    askCatalog<'changed'>(this.#context, create, Number.POSITIVE_INFINITY, (result) => this.#created(name, result));
  }

  /** Completes an auto-creation. On success, every cache has already applied the new topic. */
  #created(name: string, result: Result<{ readonly topic: Topic }>): void {
    const waiting = this.#creating.get(name) ?? [];
    this.#creating.delete(name);
    for (const { message, from } of waiting) {
      if (result.ok) this.#found(message, from, this.#copy.find(name) ?? result.value.topic);
      else this.#respond(from, { type: 'refused', request: message.request, fault: result.fault });
    }
  }

  // ---- partitions

  #registerPartition(partition: PartitionId, from: Address<PartitionConfiguration>): void {
    this.#partitions.set(partition, from);
    const configuration = this.#copy.configuration(partition);
    if (configuration !== undefined) this.#context.reply(from, configuration);
    // The topic may be new: another shard can learn of it first and send the partition a request.
    else if (this.#copy.mayBeUnpublished(partition))
      this.#context.after(UNPUBLISHED_TIMEOUT_MS, { type: 'wake', what: 'expire', partition });
    else this.#notifyDeleted(partition);
  }

  #notifyDeleted(partition: PartitionId): void {
    const address = this.#partitions.get(partition);
    this.#partitions.delete(partition);
    if (address !== undefined) this.#context.reply(address, { type: 'gone' });
  }

  /**
   * Sent as replies, which bypass the mailbox limit: a partition subscribes only once and must not miss its deletion.
   */
  #configure(partitions: readonly PartitionId[]): void {
    for (const partition of partitions) {
      const address = this.#partitions.get(partition);
      if (address === undefined) continue;
      const configuration = this.#copy.configuration(partition);
      if (configuration !== undefined) this.#context.reply(address, configuration);
      else if (!this.#copy.mayBeUnpublished(partition)) this.#notifyDeleted(partition);
    }
  }

  // ---- catalog updates

  #subscribe(): void {
    const catalog = catalogAddress(this.#context.node);
    this.#context.watch(catalog);
    if (this.#context.send(catalog, { type: 'subscribe', shard: this.#context.shard }) === 'full')
      this.#context.whenWritable(catalog, { type: 'wake', what: 'catalog' });
  }

  #pushed(message: CatalogPush, from: Address): void {
    if (message.type === 'copy' && message.first) this.#catalogIncarnation = from.incarnation;
    if (from.incarnation !== this.#catalogIncarnation) return;
    const before = this.#copy.loaded;
    this.#shared.apply(message);
    const changes = this.#copy.apply(message);
    if (message.type === 'copy' && !message.last) return;
    if (message.type !== 'shared' && this.#init.metadata.registered) this.#firstNewPartition ??= message.nextPartition;
    this.#init.metadata.counts = { topics: this.#copy.size, partitions: this.#copy.partitionCount };
    if (this.#context.shard === 0) this.#markers.writeMissing();
    for (const problem of this.#init.settings?.follow(this.#init.metadata.documents) ?? [])
      if (this.#context.shard === 0) this.#context.log.warn({ problem }, 'a cluster setting cannot apply on this node');
    for (const { topic, gone } of changes) {
      if (before) this.#configure(topic.partitions);
      if (!gone && topic.frozenFor !== undefined && this.#context.shard === 0) this.#thawLater(topic);
      this.#subscribers.notify(
        topic.id,
        gone ? { type: 'topicGone', topic: topic.id, name: topic.name } : { type: 'topicChanged', topic },
      );
    }
    this.#context.reply(from, { type: 'applied', version: message.version });
    if (before) return;
    this.#init.metadata.topic = (topic) => this.#copy.find(topic);
    this.#init.metadata.storedTopic = (topic) => this.#copy.stored(topic);
    this.#init.metadata.successorOf = (topic) => this.#copy.successorOf(topic);
    this.#init.metadata.heirOf = (partition) => this.#copy.heirOf(partition);
    this.#init.metadata.keptTopics = this.#copy.kept;
    this.#init.metadata.topicOfPartition = (partition) => this.#copy.topicOf(partition);
    this.#init.metadata.eraseWithinMs = () => shortestBound(this.#copy.erased.values());
    this.#context.log.debug({ topics: this.#copy.size }, 'metadata cache loaded');
    for (const [partition, address] of [...this.#partitions]) this.#registerPartition(partition, address);
    for (const early of this.#queued.splice(0)) this.#serve(early.message, early.from);
  }

  /** The undo that has frozen a topic may have died. The topic's producers must not wait for it to be repeated. */
  #thawLater({ id: topic, version }: Topic): void {
    const thaw = (): void => {
      const frozen = this.#copy.find(topic);
      if (frozen?.version !== version) return;
      const step = { action: 'thaw', topic, version } as const;
      askCatalog(this.#context, { type: 'topicUndo', step }, this.#context.monotonic() + FROZEN_MS_MAX, () => {});
      this.#thawLater(frozen);
    };
    this.#context.after(FROZEN_MS_MAX, thaw);
  }

  // ---- terminations and timers

  #down({ address, reason: how }: Down): void {
    if (address.name !== catalogAddress(this.#context.node).name) {
      this.#subscribers.forget(address);
      this.#shared.forget(address);
      return;
    }
    // The catalog stops cleanly only when the node shuts down.
    if (how !== 'stopped') this.#context.after(CATALOG_RETRY_MS, { type: 'wake', what: 'catalog' });
  }

  #woken(message: Wake): void {
    switch (message.what) {
      case 'subscriber':
        this.#subscribers.resume(message.subscriber);
        break;
      case 'catalog':
        this.#subscribe();
        break;
      case 'expire':
        // A cluster node's metadata can lag for any length of time, so only a known deletion removes a partition there.
        if (this.#context.peers !== null && this.#copy.mayBeUnpublished(message.partition)) break;
        if (this.#copy.configuration(message.partition) === undefined) this.#notifyDeleted(message.partition);
        break;
      default:
        unreachable(message);
    }
  }

  #refuse(message: { readonly request: number }, from: Address, code: FaultCode, text: string): void {
    this.#respond(from, { type: 'refused', request: message.request, fault: fault(code, text) });
  }

  #respond(to: Address, response: MetadataResponse): void {
    this.#context.reply(to, response);
  }
}

function shown(topic: string | TopicId): string {
  return typeof topic === 'number' ? String(topic) : quoteShort(topic);
}
