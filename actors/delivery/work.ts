/** Finds the coordinators that may have unfinished work in a partition, and the work that none of them knows of. */
import type { Address } from '../../runtime/actor.ts';
import { coordinatorOf } from '../../src/core/group/hash.ts';
import { componentsOf, DISABLED_PLUGINS } from '../../src/model/components/components.ts';
import { routesNamespaceOf } from '../../src/model/components/plugins.ts';
import { GROUP_PARTITIONS } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { isReadOnly } from '../../src/model/mirror/link.ts';
import { deadLettersIn, type Holder } from '../../src/model/topics/holders.ts';
import { type TopicSettings, type WaitsFor, waitsFor } from '../../src/model/topics/topic.ts';
import { coordinatorAddress } from '../coordinator/contract.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import type { PartitionIdentity } from '../partition/contract.ts';
import { queueCoordinatorAddress, type RetentionAnswer, type RetentionQuery } from '../queue-coordinator/contract.ts';
import { queueLogsInUse } from './in-use.ts';

const ALL_GROUP_LOGS = Array.from({ length: GROUP_PARTITIONS }, (_, index) => index + 1);

/** The queue coordinators, and the group coordinators that have the offsets of the consumers in question. */
export function coordinatorsOf(metadata: ShardMetadata, consumers: WaitsFor): Address<never>[] {
  const ofComponents = new Set<number>(
    consumers === 'work' ? componentsOf(metadata.documents).groups.map(coordinatorOf) : [],
  );
  return [
    ...queueLogsInUse(metadata).map((key) => leaderAddress(metadata, key, queueCoordinatorAddress)),
    ...ALL_GROUP_LOGS.filter((key) => consumers === 'all' || ofComponents.has(key)).map((key) =>
      leaderAddress(metadata, key, coordinatorAddress),
    ),
  ];
}

/** False only if it is certain that the partition has no work, as in a cluster that has never had a queue or a plugin. */
export function mayHaveWork(metadata: ShardMetadata, identity: PartitionIdentity | null): boolean {
  if (identity === null) return false;
  const topic = metadata.topic(identity.topic);
  if (topic === undefined || deadLettersIn(metadata.documents, topic.name) !== undefined) return true;
  return coordinatorsOf(metadata, 'work').length > 0 || metadata.routersOf(topic.name)?.length !== 0;
}

/** Like {@link waitsFor}, but a partition that cannot have work need not ask. */
export function waitsNowFor(
  metadata: ShardMetadata,
  identity: PartitionIdentity | null,
  settings: TopicSettings,
): WaitsFor {
  const consumers = waitsFor(settings);
  return consumers === 'work' && !mayHaveWork(metadata, identity) ? 'none' : consumers;
}

export interface Needs {
  /** The lowest offset that is needed. */
  readonly lowest: number;
  readonly holders: readonly Holder[];
  /** The consumers that have never read the partition, and so need all of it. */
  readonly unstarted: readonly Holder[];
}

type NeedsQuery = Pick<RetentionQuery, 'identity' | 'end'> & Partial<RetentionQuery>;

interface Router {
  readonly name: string;
  /** The plugin may have yet to route the records from this offset on. */
  readonly offset: number;
}

/** The plugins that route a partition's records, or null while they are unknown. No coordinator has their checkpoints. */
export function routersOf(metadata: ShardMetadata, identity: PartitionIdentity | null): Router[] | null {
  const topic = identity && metadata.topic(identity.topic);
  if (!identity || !topic || isReadOnly(topic.mirror)) return [];
  const routers = metadata.routersOf(topic.name)?.flatMap((name) => {
    const saved = metadata.documents.get(routesNamespaceOf(name), `${topic.name}/${identity.index}`);
    const checkpoint: { source?: number; offset?: number } = JSON.parse(saved?.json ?? '{}');
    if (checkpoint.source === topic.partitions[identity.index]) return { name, offset: checkpoint.offset ?? 0 };
    // A plugin that was disabled before the partition existed has routed none of its records.
    return metadata.documents.get(DISABLED_PLUGINS, name) === undefined ? { name, offset: 0 } : [];
  });
  return routers ?? null;
}

export function routeNeeds(metadata: ShardMetadata, query: NeedsQuery): Pick<Needs, 'lowest' | 'holders'>[] {
  const { identity, before = 0, dropBefore = 0, sparesWork } = query;
  const routers = routersOf(metadata, identity);
  if (routers === null) return [{ lowest: 0, holders: [] }];
  return routers.map(({ name, offset }) => {
    const lowest = Math.max(offset, sparesWork ? 0 : dropBefore);
    return { lowest, holders: lowest < before ? [{ kind: 'plugin', name }] : [] };
  });
}

/**
 * Combines the answers of all coordinators. A queue has no state in an added partition until a worker reads it, and dead
 * letters have none until they are first listed.
 */
export function needsOf(metadata: ShardMetadata, query: NeedsQuery, answers: readonly RetentionAnswer[]): Needs {
  const { identity, end } = query;
  const needs = [...answers, ...routeNeeds(metadata, query)];
  const topic = identity === null ? undefined : metadata.topic(identity.topic)?.name;
  const deadLetters = topic === undefined ? undefined : deadLettersIn(metadata.documents, topic);
  // The queue that tracks the resolved dead letters is named like their topic.
  const started = new Set(answers.flatMap((answer) => answer.started ?? []));
  const readers = new Set([
    ...answers.flatMap((answer) => answer.readers ?? []),
    ...(deadLetters && topic ? [topic] : []),
  ]);
  const unstarted = [...readers]
    .filter((name) => !started.has(name))
    .map((name): Holder => (name === topic && deadLetters) || { kind: 'queue', name });
  // A metadata cache that is restarting knows no topic.
  const keepsAll = unstarted.length > 0 || (identity !== null && !metadata.loaded);
  return {
    lowest: keepsAll ? 0 : Math.min(end, ...needs.map(({ lowest }) => lowest)),
    holders: [...unstarted, ...needs.flatMap(({ holders = [] }) => holders)],
    unstarted,
  };
}
