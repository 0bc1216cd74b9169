/** The messages between the admin server and the `monitor` actor of a shard. */

import type { Traffic } from '../model/activity/app-totals.ts';
import type { FlowReport } from '../model/activity/client-traffic.ts';
import type { Sample } from '../model/activity/metrics.ts';
import type { ShardRefusal } from '../model/activity/refusals.ts';
import type { Use, UseProtocol, UseRates } from '../model/activity/use.ts';
import type { AppUsage } from '../model/budgets/app-storage.ts';
import type { Fault } from '../model/faults.ts';
import type { GroupSummary } from '../model/groups/group.ts';
import type { TopicId } from '../model/ids.ts';
import type { DocumentWrite } from '../model/metadata/documents.ts';
import type { AuditEntry } from './calls/access.ts';
import type { TopicLag } from './group-lag.ts';
import type { ControlRequest, Reply } from './request.ts';

/** A client with more unsent output than this is not keeping up. */
export const SLOW_CLIENT_BYTES = 256 * 1024;

export interface ClientReport {
  /** The name of the connection's actor. */
  readonly actor: string;
  readonly protocol?: string;
  readonly remote?: string;
  readonly client?: string;
  readonly user?: string;
  readonly openedAt?: number;
  readonly unsentBytes?: number;
  /** The four lists have the latest names. */
  readonly produced?: FlowReport;
  readonly consumed?: FlowReport;
  readonly producesTo?: readonly string[];
  readonly consumesFrom?: readonly string[];
  readonly exchanges?: readonly string[];
  readonly queues?: readonly string[];
  /** Protocols add their own details. */
  readonly [detail: string]: unknown;
}

export interface ClientQuery {
  readonly search: string;
  readonly slow: boolean;
  /** Only the connections of these users. */
  readonly users?: readonly string[];
  /** Only this connection, or the producers of this topic. */
  readonly actor?: string;
  readonly topic?: string;
  /** Only the listeners whose name starts with this. `search` is then ignored. */
  readonly protocol?: string;
  /** Only open AMQP connections, whose channels the result counts. */
  readonly countsChannels?: boolean;
  /** Adds the channels and consumers of AMQP connections. */
  readonly inDetail?: boolean;
  /** See `sortItems`. */
  readonly sort?: string;
  readonly offset: number;
  readonly limit: number;
}

export interface GroupReading extends GroupSummary {
  readonly topics: readonly TopicLag[] | null;
  /** It has no members, and its plugin or connector has been removed, so no consumer is waiting for its lag. */
  readonly isAbandoned?: boolean;
}

export const CLIENT_IDS_LISTED = 5;

export interface ConnectionCount {
  readonly user: string;
  readonly protocol: UseProtocol;
  readonly count: number;
  /** Those of the first few. */
  readonly clientIds: readonly string[];
}

/** What a node's process uses, and its limits. */
export interface NodeResources {
  readonly residentBytes: number;
  readonly residentBytesMax: number;
  readonly files?: number;
  readonly filesMax?: number;
  readonly connectionsMax: number;
  readonly freeMin: { readonly bytes: number; readonly ratio: number };
}

export type MonitorQuery =
  /** A brief one leaves out the series of topics and queues. */
  | { readonly kind: 'samples'; readonly isBrief?: boolean }
  | { readonly kind: 'topicNames' }
  /** The stored bytes of `appTotals` include the tier and the archives. */
  | { readonly kind: 'appUsage' | 'appTotals'; readonly names: readonly string[]; readonly reclaims: boolean }
  | ({ readonly kind: 'clients' } & ClientQuery)
  | { readonly kind: 'uses' | 'useScope' | 'unsavedUses' | 'takeAppTraffic' }
  /** Only for the own node. Without `among`, it asks for the users whose totals the shard would like to forget. */
  | { readonly kind: 'idleUsers'; readonly among?: readonly string[] }
  | { readonly kind: 'forgetUsers'; readonly users: readonly string[] }
  | {
      readonly kind: 'httpRead';
      readonly user: string;
      readonly topic?: TopicId;
      readonly messages: number;
      readonly bytes: number;
    }
  | { readonly kind: 'refusals' }
  | { readonly kind: 'auditLog'; readonly limit: number; readonly search?: string }
  /** These two stay within a node. */
  | { readonly kind: 'groupReadings' }
  | { readonly kind: 'httpRefusal'; readonly user: string; readonly topic: string; readonly fault: Fault }
  | { readonly kind: 'disconnect'; readonly actor: string; readonly users?: readonly string[] }
  /** Executes a request whose reply has no records, without checking rights. */
  | {
      readonly kind: 'call';
      readonly request: ControlRequest;
      /** Adds {@link NodeResources} to the reply. */
      readonly withResources?: boolean;
    };

export interface MonitorResults {
  readonly samples: readonly Sample[];
  readonly topicNames: readonly string[];
  readonly appUsage: readonly AppUsage[];
  readonly clients: { readonly total: number; readonly items: readonly ClientReport[]; readonly channels?: number };
  readonly groupReadings: readonly GroupReading[];
  readonly uses: {
    readonly uses: readonly (Use & UseRates)[];
    readonly connections: readonly ConnectionCount[];
    readonly startedAt: number;
  };
  readonly useScope: {
    readonly topics: readonly (readonly [id: TopicId, name: string, isOfVhost: boolean])[];
  };
  /** `isFirst` is set until a node has saved any use. */
  readonly unsavedUses: { readonly writes: readonly DocumentWrite[]; readonly isFirst: boolean };
  readonly idleUsers: readonly string[];
  readonly forgetUsers: null;
  readonly httpRead: null;
  readonly takeAppTraffic: Traffic;
  readonly appTotals: readonly AppUsage[];
  readonly httpRefusal: null;
  readonly refusals: readonly ShardRefusal[];
  /** Oldest first. A node of 0.6.0 sends no `search`, ignores it, and knows only the plain list. */
  readonly auditLog: readonly AuditEntry[] | { readonly entries: readonly AuditEntry[]; readonly more: boolean };
  /** False if there is no such connection. */
  readonly disconnect: boolean;
  readonly call: Reply;
}
