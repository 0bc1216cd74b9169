/** The catalog actor's requests and responses, and the updates that it pushes to metadata caches. */

import type { Address } from '../../runtime/actor.ts';
import type { CatalogChange } from '../../src/core/catalog/decide.ts';
import type { MirrorStep } from '../../src/core/catalog/mirrors.ts';
import type { RestoreStep } from '../../src/core/catalog/restore.ts';
import type { PortableRecord } from '../../src/core/catalog/restore-checks.ts';
import type { RetentionFacts } from '../../src/core/catalog/shortened-retention.ts';
import type { TopicUndoStep } from '../../src/core/catalog/topic-undo.ts';
import type { UndoStep } from '../../src/core/catalog/undo.ts';
import type { Allowance } from '../../src/model/access/access.ts';
import type { Quota, QuotaChange, QuotaKind } from '../../src/model/budgets/quota.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { NodeId, ProducerEpoch, ProducerId, TopicId } from '../../src/model/ids.ts';
import type { ClusterCommand, RequestedMove } from '../../src/model/metadata/cluster-commands.ts';
import type { DocumentWrite } from '../../src/model/metadata/documents.ts';
import type { SharedRecord } from '../../src/model/metadata/shared-metadata.ts';
import type { DocumentNamespace } from '../../src/model/metadata/state-kinds.ts';
import type { RestoredTopic } from '../../src/model/operations/backup.ts';
import type { Starts } from '../../src/model/operations/shortened-retention.ts';
import type { RetentionUndo } from '../../src/model/operations/undo.ts';
import type { Topic, TopicSettings } from '../../src/model/topics/topic.ts';
import type { AlteredDefaults, DefaultsChange } from '../../src/model/topics/topic-defaults.ts';

type TopicRequest<Type> = Extract<CatalogChange, { readonly type: Type }> & {
  readonly request: number;
  /** The replicas of each new partition. By default the controller chooses them. */
  readonly assignments?: readonly (readonly NodeId[])[];
  /** Validate the request without applying it. */
  readonly validateOnly?: boolean;
};

/** A change is acknowledged after it is committed and applied by every metadata cache, so it is usable on any shard. */
export type CatalogRequest =
  /** → `changed`. With `onDemand` (auto-creation), an existing topic is returned instead of TOPIC_EXISTS. */
  | Omit<TopicRequest<'create'>, 'replaces' | 'isOwn'>
  /** → `changed`. `ends` is where a mapping starts, if the change adds one. */
  | (TopicRequest<'alter'> & { readonly retention?: RetentionFacts })
  | TopicRequest<'remove'>
  /** → `changed` */
  | { readonly type: 'topicUndo'; readonly request: number; readonly step: TopicUndoStep }
  /** → `documentsWritten`. The writes are atomic. */
  | {
      readonly type: 'writeDocuments';
      readonly request: number;
      readonly namespace: DocumentNamespace;
      readonly writes: readonly DocumentWrite[];
      readonly allowance?: Allowance | undefined;
    }
  /** → `snapshot`, from this node's copy, with the version of the document namespace. */
  | { readonly type: 'snapshot'; readonly request: number; readonly namespace: DocumentNamespace }
  /** → `changed` */
  | { readonly type: 'mirror'; readonly request: number; readonly step: MirrorStep }
  /** → `documentsWritten` */
  | { readonly type: 'undo'; readonly request: number; readonly step: UndoStep }
  /** → `documentsWritten` */
  | { readonly type: 'undoRetention'; readonly request: number; readonly id: string; readonly validateOnly: boolean }
  /** → `documentsWritten` */
  | { readonly type: 'empty'; readonly request: number; readonly entry: RetentionUndo; readonly starts: Starts }
  /** → `restored` */
  | { readonly type: 'restore'; readonly request: number; readonly step: RestoreStep; readonly validateOnly: boolean }
  /** → `clusterChanged`. A standalone node refuses it. */
  | {
      readonly type: 'cluster';
      readonly request: number;
      readonly command: ClusterCommand;
      readonly validateOnly?: boolean;
    }
  /** → `quorum`, from the controller. A standalone node refuses it. */
  | { readonly type: 'describeQuorum'; readonly request: number }
  /** → `producer` */
  | { readonly type: 'producer'; readonly request: number }
  /** → `charged`. Records a client's usage, in bytes or ms. */
  | {
      readonly type: 'charge';
      readonly request: number;
      readonly client: string;
      readonly kind: QuotaKind;
      readonly amount: number;
    }
  /** → `quotas`, listing every quota. */
  | { readonly type: 'quotas'; readonly request: number }
  /** → `quotas` with an empty list, once the change is committed. */
  | {
      readonly type: 'alterQuota';
      readonly request: number;
      readonly change: QuotaChange;
      readonly validateOnly: boolean;
    }
  /** → `defaults`: the topic defaults overridden at run time. */
  | { readonly type: 'defaults'; readonly request: number }
  /** → `defaults`, once the affected topics are published. With `validateOnly`, returns the unchanged defaults. */
  | {
      readonly type: 'alterDefaults';
      readonly request: number;
      readonly change: DefaultsChange;
      /** The sender has found that the change deletes no record of a protected topic. */
      readonly isHarmless?: boolean;
      readonly retention?: RetentionFacts;
      readonly validateOnly: boolean;
    }
  /** From a metadata cache → a full `copy`, followed by a stream of `change` and `gone`. */
  | { readonly type: 'subscribe'; readonly shard: number }
  /** From a metadata cache, sent as a reply: it has applied all updates up to `version`. */
  | { readonly type: 'applied'; readonly version: number };

export interface QuorumStatus {
  readonly controller: NodeId;
  readonly term: number;
  /** Index of the last committed entry of the metadata log. */
  readonly committed: number;
  readonly nodes: readonly { readonly node: NodeId; readonly voter: boolean; readonly applied: number }[];
  readonly unbalanced?: boolean;
}

export type CatalogResponse =
  | { readonly type: 'documentsWritten'; readonly request: number; readonly version: number }
  | { readonly type: 'clusterChanged'; readonly request: number; readonly moves: readonly RequestedMove[] }
  | {
      readonly type: 'snapshot';
      readonly request: number;
      readonly version: number;
      readonly records: readonly PortableRecord[];
    }
  | {
      readonly type: 'restored';
      readonly request: number;
      readonly startedAt: number;
      readonly notes: readonly string[];
      readonly into?: RestoredTopic;
    }
  | { readonly type: 'quorum'; readonly request: number; readonly quorum: QuorumStatus }
  | { readonly type: 'changed'; readonly request: number; readonly topic: Topic }
  | {
      readonly type: 'producer';
      readonly request: number;
      readonly producerId: ProducerId;
      readonly epoch: ProducerEpoch;
    }
  /** The client must be throttled for `throttleMs`. */
  | { readonly type: 'charged'; readonly request: number; readonly debtMs: number }
  | { readonly type: 'quotas'; readonly request: number; readonly quotas: readonly Quota[] }
  /** `changed` has the effective defaults that an `alterDefaults` changes. */
  | {
      readonly type: 'defaults';
      readonly request: number;
      readonly altered: AlteredDefaults;
      readonly changed?: Partial<TopicSettings>;
    }
  | { readonly type: 'refused'; readonly request: number; readonly fault: Fault };

/**
 * Updates for metadata caches. `version` increases with each change within one incarnation of the catalog. Partition
 * ids from `nextPartition` up belong to topics that have not been published yet.
 */
export type CatalogPush =
  /** A snapshot of all topics, split into pages that each fit a cross-thread ring record. */
  | {
      readonly type: 'copy';
      readonly version: number;
      readonly nextPartition: number;
      readonly first: boolean;
      readonly last: boolean;
      readonly topics: readonly Topic[];
      readonly shared?: SharedRecord;
    }
  | { readonly type: 'shared'; readonly version: number; readonly record: SharedRecord }
  | { readonly type: 'change'; readonly version: number; readonly nextPartition: number; readonly topic: Topic }
  | {
      readonly type: 'gone';
      readonly version: number;
      readonly nextPartition: number;
      readonly topic: TopicId;
      readonly name: string;
    };

export const catalogAddress = (node: Address['node']): Address<CatalogRequest> => ({
  node,
  name: 'catalog',
  incarnation: 0,
});
