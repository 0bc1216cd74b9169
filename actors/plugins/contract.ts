/** The messages of the plugin gateway, which connects the actors with the plugin host on the main thread. */

import type { Address, ArenaRef } from '../../runtime/actor.ts';
import type { Sample } from '../../src/model/activity/metrics.ts';
import type { UseRole } from '../../src/model/activity/use.ts';
import type { OwnerChoice } from '../../src/model/components/actor-owners.ts';
import type { ConnectorAction, ConnectorTest, SetAsideSelection } from '../../src/model/components/connectors.ts';
import type { BrokerEvent, PluginAction, RecordOrigin } from '../../src/model/components/plugins.ts';
import type { Result } from '../../src/model/faults.ts';
import type { NodeId, Offset, PartitionId, PartitionIndex, TopicId } from '../../src/model/ids.ts';
import type { DirectReply } from '../../src/model/replies.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import type { ActorStatus } from '../../src/requests/calls/cluster.ts';
import type { TransactionsCall } from '../transactions/contract.ts';

/** How long single messages wait for a busy interceptor. The plugin's own deadline ends the wait for one that is stuck. */
export const INTERCEPT_MS_MAX = 600_000;

/** Comes with one record batch. */
export interface InterceptCall {
  readonly kind: 'intercept';
  readonly topic: string;
  /** The records are separate messages. Otherwise the first rejection that is not a failure ends the call. */
  readonly independent: boolean;
  /** What becomes of a batch's other records after a failure: the producer sends them again, or they are stored at once. */
  readonly remainder?: 'resent' | 'stored' | undefined;
  /** Only the schema applies. Set for the publishes of a plugin that has an interceptor, and for the topics of plugins. */
  readonly fromPlugin: boolean;
  readonly hasSchema: boolean;
  /** The validator must know at least this version of the schema registry. */
  readonly registryVersion: number;
  /** Set if the shard knows of added plugins that the hooks lack. The host must first load this version of them. */
  readonly addedVersion?: number;
  /** Who published the records, from each index on. */
  readonly origins?: readonly (readonly [index: number, origin: RecordOrigin])[];
  /** The records that the broker has copied from a topic. The interceptors of that topic skip them. See `UNVERIFIED_SOURCE`. */
  readonly copies?: readonly (readonly [index: number, source: string])[];
  /** The publisher has the right to disable plugins. Set only for delayed messages, which a group's retries are. */
  readonly isTrusted?: boolean;
  /** How long the caller waits. */
  readonly timeoutMs?: number;
}

/** Identifies an attempt to change a plugin on all nodes. */
export interface PluginChange {
  readonly id: number;
  readonly coordinator: NodeId;
}

/** → the status of the plugins. The host repeats the call on every node with `local` set. */
export interface ManageCall extends OwnerChoice {
  readonly kind: 'manage';
  /** `names` → the names of the plugins, with the connectors'. */
  readonly action: PluginAction | 'names' | 'prepare' | 'try' | 'commit' | 'abort';
  /** Set for the last four actions. */
  readonly change?: PluginChange;
  /** A reload leaves the plugin running if its code is the same. */
  readonly ifChanged?: true;
  /** A removal is only checked. */
  readonly validateOnly?: true;
  readonly name: string;
  readonly local?: true;
  readonly file?: string | undefined;
  /** JSON. */
  readonly options?: string | undefined;
  /** The version of the added plugins that has the change. */
  readonly version?: number;
}

/** → a reply of the request API. The host repeats the call on the nodes with `local` set → each node's part. */
export interface ConnectorCall {
  readonly kind: 'connectors';
  /** `compare` is `list` without the lag. */
  readonly action: ConnectorAction | 'compare';
  readonly name: string;
  readonly test?: ConnectorTest | undefined;
  readonly setAside?: SetAsideSelection | undefined;
  readonly local?: true;
}

export interface PluginReport {
  readonly samples: readonly Sample[];
  readonly actors: readonly ActorStatus[];
}

export interface PartitionSelection {
  readonly patterns: readonly string[];
  /** Selects all partitions if this node leads the given log, instead of those that it leads. */
  readonly ledWith?: PartitionId;
  /** Selects the partitions that these nodes lead, instead of this node's. */
  readonly ledBy?: readonly NodeId[];
}

/** `isFailure`: the interceptor gave no verdict, because it threw or took too long. */
export type Rejection = readonly [index: number, reason: string, isFailure?: true];

export type PluginCall =
  /** → the rejections, and a new batch if any record changed. Only a stored remainder has fewer records. */
  | InterceptCall
  | ManageCall
  | ConnectorCall
  /** Comes with a serialized message from a plugin actor. */
  | { readonly kind: 'deliver'; readonly plugin: string; readonly actor: string }
  | { readonly kind: 'events'; readonly events: readonly BrokerEvent[] }
  /** Partitions were added or removed, or their leaders changed. */
  | { readonly kind: 'partitionsChanged' };

export interface PluginCallFields {
  readonly call: PluginCall;
  readonly bytes?: Uint8Array;
  readonly arenaRef?: ArenaRef;
  /** Replaces `bytes` for heap data, which could be too large for a ring between shards. */
  readonly payload?: Uint8Array;
}

export interface PluginOutcome<T = unknown> {
  readonly result: Result<T>;
  /** The rewritten batch of an intercept call. */
  readonly batch?: Uint8Array;
}

export interface PluginResult<T = unknown> extends PluginOutcome<T> {
  readonly type: 'pluginResult';
  readonly request: number;
}

export interface Caller {
  readonly from: Address;
  readonly request: number;
}

export interface PluginWork {
  readonly call: PluginCall;
  readonly bytes: Uint8Array;
  /** Null for a notification. */
  readonly caller: Caller | null;
}

export interface LedPartition {
  readonly id: PartitionId;
  readonly index: PartitionIndex;
  readonly topic: Topic;
}

/** Null if no produce rate applies. `bytesPerSecond` is this node's share of it. */
export type AppCharge = { readonly throttleMs: number; readonly bytesPerSecond: number } | null;

/** The app to which keyed actors belong, if any. */
export type OwnerChange = Readonly<Record<'before' | 'after', string | undefined>>;

export type UseCount = readonly [topic: TopicId, messages: number, bytes: number];

export interface ActorAccess {
  /** The plugin's name. Undefined if it has no keyed actors, and so has all rights. */
  readonly actors: string | undefined;
  readonly action: 'read' | 'write';
  readonly topics: readonly string[];
  /** Default: the app to which the actors belong now, if any. */
  readonly app?: string;
}

/** Everything but `pluginNotice` gets a `pluginResult`. */
export type PluginGatewayRequest =
  | { readonly type: 'pluginNotice'; readonly call: PluginCall }
  | ({ readonly request: number } & (
      | ({ readonly type: 'pluginCall' } & PluginCallFields)
      /** The host's long poll → `PluginWork[]`. With `followTopics`, the gateway reports topic and leader changes. */
      | { readonly type: 'takeWork'; readonly followTopics: boolean }
      | { readonly type: 'finishWork'; readonly caller: Caller; readonly outcome: PluginOutcome }
      | { readonly type: 'followTopics' }
      | { readonly type: 'report'; readonly report: PluginReport }
      /** → the `ActorStatus[]` of the last report. */
      | { readonly type: 'describePlugins' }
      /** → the cluster's id, or that of a standalone node. */
      | { readonly type: 'clusterId' }
      /** → `NodeId[]` */
      | { readonly type: 'liveNodes' | 'allNodes' }
      /** → `NodeId`; this node if there is no leader. */
      | { readonly type: 'findLeader'; readonly partition: PartitionId }
      /** Charges the produce rate of the writing actors' app, or else of the topic's → {@link AppCharge}. */
      | ({ readonly type: 'chargeApp'; readonly topic: string; readonly amount: number } & Pick<ActorAccess, 'actors'>)
      /** Adds what keyed actors have committed to the record of uses, and to the totals of their app. */
      | {
          readonly type: 'countUse';
          readonly actors: string;
          readonly role: UseRole;
          readonly counts: readonly UseCount[];
        }
      /** → {@link OwnerChange}, which the caller stores. */
      | ({ readonly type: 'chooseOwner'; readonly plugin: string } & OwnerChoice)
      /** → `[topic, Fault]` for each topic that the app's rights do not cover. */
      | ({ readonly type: 'denyActors' } & ActorAccess)
      /** → those of the topics that have a schema, or may have an interceptor. */
      | { readonly type: 'checkedTopics'; readonly topics: readonly string[] }
      /** → `[PartitionId, Fault][]` for those of the partitions that would refuse a write now. */
      | { readonly type: 'checkLogs'; readonly logs: readonly PartitionId[] }
      /** → the `NamedInterceptor[]` that guard moves into the topics, or null until the host knows the added plugins. */
      | { readonly type: 'findGuards'; readonly topics: readonly string[] }
      /** → whether this node leads the partition. */
      | { readonly type: 'leads'; readonly partition: PartitionId }
      /** → `LedPartition[]` */
      | ({ readonly type: 'ledPartitions' } & PartitionSelection)
      /** Passes the call to its transaction coordinator → `TransactionsReply`. */
      | {
          readonly type: 'transact';
          readonly ask: Extract<TransactionsCall, { readonly call: 'open' | 'join' | 'end' }>;
        }
      /** Passes replies to the node of their mailboxes, and waits while those are full. */
      | { readonly type: 'deliverReplies'; readonly replies: readonly DirectReply[] }
      /** → whether the nodes and their folders are ready for logged commits. */
      | { readonly type: 'mayLogCommits' }
      /** → whether the offset became readable within `waitMs`, or at once the committed records, if they are few. */
      | {
          readonly type: 'awaitOffset';
          readonly partition: PartitionId;
          readonly offset: Offset;
          readonly uncommitted: boolean;
          readonly waitMs: number;
        }
    ));

export const pluginGatewayAddress = (node: NodeId): Address<PluginGatewayRequest> => ({
  node,
  name: 'plugin-gateway',
  incarnation: 0,
});
