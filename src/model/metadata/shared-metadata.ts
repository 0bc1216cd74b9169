/** The part of the metadata that actors read synchronously: the cluster state, the documents and the quotas. */
import { type Fault, fault } from '../faults.ts';
import type { NodeId, PartitionId, TopicId } from '../ids.ts';
import type { Topic } from '../topics/topic.ts';
import { type ClusterRecord, ClusterState } from './cluster.ts';
import { Documents, type DocumentsRecord } from './documents.ts';
import type { Impairment, Outage } from './health.ts';
import { type QuotaRecord, Quotas } from './quotas.ts';

export type SharedRecord = ClusterRecord | DocumentsRecord | QuotaRecord;

export class SharedMetadata {
  /** These objects are replaced by {@link restore}, so read them from here each time. Empty on a standalone node. */
  cluster = new ClusterState();
  documents = new Documents();
  quotas = new Quotas();

  /** Each live node enforces an equal share of a quota, so that no usage has to cross the network. */
  get quotaShares(): number {
    return Math.max(1, this.cluster.members.filter(({ alive }) => alive).length);
  }

  apply(record: SharedRecord): void {
    if (record.type === 'cluster') this.cluster.apply(record);
    else if (record.type === 'documents') this.documents.apply(record);
    else this.quotas.put(record.quota);
  }

  restore(snapshot: Iterable<SharedRecord>): void {
    this.cluster = new ClusterState();
    this.documents = new Documents();
    this.quotas = new Quotas();
    for (const record of snapshot) this.apply(record);
  }

  *snapshot(): Generator<SharedRecord> {
    yield* this.cluster.snapshot();
    yield* this.documents.snapshot();
    yield* this.quotas.snapshot();
  }
}

/**
 * One shard's committed metadata, shared by its actors. The metadata cache updates it between their messages and then
 * notifies those that sent `watchMetadata`. It never goes back to an older version.
 */
export class ShardMetadata extends SharedMetadata {
  readonly node: NodeId;
  /** Null on a standalone node. */
  readonly shardToken: string | null;
  /** False until the first copy has arrived; documents appear to be missing until then. */
  loaded = false;
  /** Set while the node sends its clients elsewhere. The rest of the metadata may then be out of date. */
  outage: Outage | null = null;
  /** What the node reports about itself. Without a controller, the cluster state does not show it. */
  impairment: Impairment | undefined;
  /** Returns undefined if the topic does not exist. Supplied by the metadata cache. */
  topic: (topic: string | TopicId) => Topic | undefined = () => undefined;
  /** Also returns a topic that is kept for undo. The state that refers to a topic stays for as long as this finds it. */
  storedTopic: (topic: TopicId) => Topic | undefined = () => undefined;
  /** The topic that has taken over the name and the records of this one in an undo. */
  successorOf: (topic: TopicId) => Topic | undefined = () => undefined;
  /** The stored topic that has the partition, or has absorbed it. It takes a pass over all topics. */
  heirOf: (partition: PartitionId) => Topic | undefined = () => undefined;
  /** The deleted topics that are kept for undo. */
  keptTopics: ReadonlyMap<TopicId, Topic> = new Map();
  /** Like `storedTopic`, for a partition of this shard. */
  topicOfPartition: (partition: PartitionId) => Topic | undefined = () => undefined;
  /** The shortest `eraseWithinMs` of any topic. Supplied by the metadata cache. */
  eraseWithinMs: () => number | undefined = () => undefined;
  /** Supplied by the metadata cache. They include what is kept for undo. */
  counts = { topics: 0, partitions: 0 };
  /** The node's plugins that may route the topic's records, or null if they are not known yet. Supplied by the shard. */
  routersOf: (topic: string) => readonly string[] | null = () => [];
  /** Whether this shard has just lost its link to the node. Supplied by the metadata cache. */
  wasJustLost: (node: NodeId) => boolean = () => false;

  constructor(node: NodeId, shardToken: string | null = null) {
    super();
    this.node = node;
    this.shardToken = shardToken;
  }

  /** Whether the topic is deleted, but kept for undo. */
  isKept(topic: TopicId): boolean {
    return this.keptTopics.has(topic);
  }

  get clustered(): boolean {
    return this.shardToken !== null;
  }

  /** R1: the metadata includes this shard's own registration, so the shard may lead and replicate. */
  get registered(): boolean {
    return (
      this.shardToken === null || (this.cluster.nodes.get(this.node)?.shardTokens.includes(this.shardToken) ?? false)
    );
  }

  /** A standalone node leads everything. Null if the partition is unknown or has no leader. */
  leaderOf(partition: PartitionId): NodeId | null {
    return this.shardToken === null ? this.node : (this.cluster.groupOf(partition)?.leader ?? null);
  }

  leads(partition: PartitionId): boolean {
    return this.leaderOf(partition) === this.node && this.registered;
  }

  /** The fault for a request that only the partition's leader can serve. */
  notLeader(partition: PartitionId): Fault {
    const leader = this.leaderOf(partition);
    const state = leader === null || leader === this.node ? 'has no active leader' : `is led by node ${leader}`;
    return fault('NOT_LEADER', `partition ${partition} ${state}`);
  }
}
