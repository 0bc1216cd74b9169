/** The messages of the plugin gateway, which connects the actors with the plugin host on the main thread. */

import type { Address, Lease } from '../../runtime/actor.ts';
import type { Result } from '../../src/model/faults.ts';
import type { NodeId, Offset, PartitionId, PartitionIndex } from '../../src/model/ids.ts';
import type { Sample } from '../../src/model/metrics.ts';
import type { BrokerEvent, PluginAction } from '../../src/model/plugins.ts';
import type { Topic } from '../../src/model/topic.ts';

/** Comes with one record batch. */
export interface InterceptCall {
  readonly kind: 'intercept';
  readonly topic: string;
  /** The records are separate messages. Otherwise the first rejection ends the call. */
  readonly independent: boolean;
  /** Plugins do not intercept each other's publishes, which could deadlock. */
  readonly fromPlugin: boolean;
  readonly hasSchema: boolean;
  /** The validator must know at least this version of the schema registry. */
  readonly registryVersion: number;
}

export type Rejection = readonly [index: number, reason: string];

export type PluginCall =
  /** → the rejections, and a new batch with the same record count if any record changed. */
  | InterceptCall
  /** → the status of the plugins. The host repeats the call on every node with `local` set. */
  | { readonly kind: 'manage'; readonly action: PluginAction; readonly name: string; readonly local?: true }
  /** Comes with a serialized message from a plugin actor. */
  | { readonly kind: 'deliver'; readonly plugin: string; readonly actor: string }
  | { readonly kind: 'events'; readonly events: readonly BrokerEvent[] }
  /** Partitions were added or removed, or their leaders changed. */
  | { readonly kind: 'partitionsChanged' };

export interface PluginCallFields {
  readonly call: PluginCall;
  readonly bytes?: Uint8Array;
  readonly lease?: Lease;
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

/** Everything but `pluginNotice` gets a `pluginResult`. */
export type PluginGatewayRequest =
  | { readonly type: 'pluginNotice'; readonly call: PluginCall }
  | ({ readonly request: number } & (
      | ({ readonly type: 'pluginCall' } & PluginCallFields)
      /** The host's long poll → `PluginWork[]`. With `followTopics`, the gateway reports topic and leader changes. */
      | { readonly type: 'takeWork'; readonly followTopics: boolean }
      | { readonly type: 'finishWork'; readonly caller: Caller; readonly outcome: PluginOutcome }
      | { readonly type: 'reportMetrics'; readonly samples: readonly Sample[] }
      /** → `NodeId[]` */
      | { readonly type: 'liveNodes' }
      /** → `NodeId`; this node if there is no leader. */
      | { readonly type: 'findLeader'; readonly partition: PartitionId }
      /** → `LedPartition[]` */
      | { readonly type: 'ledPartitions'; readonly patterns: readonly string[] }
      /** → whether the offset became readable within `waitMs`. */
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
