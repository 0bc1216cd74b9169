/** The node's supervision tree as data: every actor kind with its placement, crash policy and shutdown phase. */

import type { Kind, Supervision, Tree } from '../runtime/actor.ts';
import { bridge } from '../runtime/bridge.ts';
import { undeliverableLog } from '../runtime/undeliverable.ts';
import { FIRST_TRANSACTION_PARTITION, TRANSACTION_PARTITIONS } from '../src/model/ids.ts';
import type { ListenerName } from '../src/model/listeners.ts';
import { type CatalogInit, makeCatalog } from './catalog/catalog.ts';
import { type ClockKeeperInit, makeClockKeeper } from './clock-keeper.ts';
import { makeConnection } from './connection/connection.ts';
import { makePushConnection } from './connection/push-connection.ts';
import type { CoordinatorInit } from './coordinator/coordinator.ts';
import { type HeapKeeperInit, makeHeapKeeper } from './heap-keeper.ts';
import { makeJanitor } from './janitor.ts';
import type { StorageInit } from './journal/contract.ts';
import { makeJournal } from './journal/journal.ts';
import { type ListenerInit, makeListener } from './listener/listener.ts';
import { makeLookup } from './lookup/lookup.ts';
import { type MetadataCacheInit, makeMetadataCache } from './metadata-cache/metadata-cache.ts';
import { makePartition, PARTITION_DRAIN_RESTARTS } from './partition/partition.ts';
import { pluginGateway } from './plugins/gateway.ts';
import { makeProduceStage, type ProduceInit } from './produce/produce.ts';
import type { QueueCoordinatorInit } from './queue-coordinator/engine.ts';
import type { RepliesInit } from './replies/contract.ts';
import { makeReplies } from './replies/replies.ts';
import type { SchedulerInit } from './scheduler/scheduler.ts';
import { makeShardStatus, type ShardStatusInit } from './shard-status.ts';
import { makeShareSessions } from './share-sessions/share-sessions.ts';
import { makeStarter } from './starter.ts';
import type { TransactionsInit } from './transactions/contract.ts';
import { makeTransactions } from './transactions/transactions.ts';

/** Passed to every actor that starts with the node or on demand. */
export type NodeInit = CatalogInit &
  CoordinatorInit &
  HeapKeeperInit &
  MetadataCacheInit &
  ListenerInit &
  ProduceInit &
  QueueCoordinatorInit &
  RepliesInit &
  SchedulerInit &
  StorageInit &
  ClockKeeperInit &
  ShardStatusInit &
  TransactionsInit;

/**
 * For actors that recover their state from a log. They restart without limit: a persistent failure, such as an
 * unreadable file, would recur on a new shard, so escalating would only harm other actors.
 */
export const fromLog: Supervision = {
  directive: 'restart',
  crashesMax: Number.POSITIVE_INFINITY,
  windowMs: 60_000,
  backoffMs: [20, 2_000],
};
/** For actors that the whole shard depends on. Repeated crashes replace the shard. */
const vital: Supervision = { directive: 'restart', crashesMax: 5, windowMs: 60_000, backoffMs: [20, 2_000] };
/** For per-client actors. They are not restarted; the client reconnects. */
const oneClient: Supervision = { directive: 'stop', crashesMax: 0, windowMs: 1, backoffMs: [1, 1] };

const everyShard = (shards: number): string[] => Array.from({ length: shards }, (_, shard) => String(shard));
const onShardOfKey = (key: string): number => Number(key);
const onShardOfPrefix = (key: string): number => Number.parseInt(key, 10);
const byNumber = (key: string, shards: number): number => Number(key) % shards;

// Most actors have one of these placements.
const perNode = { supervision: fromLog, place: () => 0, begins: 'start' } as const;
export const perShard = { supervision: fromLog, place: onShardOfKey, begins: 'start', keys: everyShard } as const;
const perShardOnDemand = { supervision: fromLog, place: onShardOfKey, begins: 'demand' } as const;
const perLog = { supervision: fromLog, place: byNumber, begins: 'demand' } as const;

const transactionKeys = (): string[] =>
  Array.from({ length: TRANSACTION_PARTITIONS }, (_, index) => String(FIRST_TRANSACTION_PARTITION + index));

/** The factories that are injected, so that their modules can load on first use. */
export type LazyKinds<Init = NodeInit> = Readonly<
  Record<
    | 'batcher'
    | 'coordinator'
    | 'distributor'
    | 'mirrors'
    | 'mirrorFetcher'
    | 'monitor'
    | 'mqttRelay'
    | 'queueCoordinator'
    | 'scheduler'
    | 'undoKeeper',
    Pick<Kind<Init>, 'make' | 'load'>
  >
>;

const queueKinds = (lazy: LazyKinds): Tree<NodeInit> => ({
  batcher: { ...lazy.batcher, ...perShardOnDemand, gathers: true, mailboxMax: 16_384 },
  'mqtt-relay': { ...lazy.mqttRelay, ...perShardOnDemand, gathers: true, mailboxMax: 16_384 },
  distributor: { ...lazy.distributor, ...perLog, mailboxMax: 16_384 },
  scheduler: { ...lazy.scheduler, ...perLog, mailboxMax: 16_384, stops: 3 },
  'queue-coordinator': { ...lazy.queueCoordinator, ...perLog, mailboxMax: 16_384, stops: 3 },
  lookup: { make: makeLookup, ...perLog, mailboxMax: 16_384, stops: 3 },
  'share-sessions': { make: makeShareSessions, ...perLog, mailboxMax: 16_384 },
  starter: { make: makeStarter, ...perNode, mailboxMax: 16, stops: 0 },
});

/** Their mailboxes take the responses of their sockets, of which they have asked for a bounded number. */
function mirrorKinds(lazy: LazyKinds): Tree<NodeInit> {
  const kind = { supervision: fromLog, begins: 'demand', mailboxMax: Number.POSITIVE_INFINITY, stops: 1 } as const;
  return {
    mirrors: { ...lazy.mirrors, ...kind, place: () => 0 },
    'mirror-fetcher': { ...lazy.mirrorFetcher, ...kind, place: onShardOfKey },
  };
}

/** Its mailbox needs no limit of its own, because every sender limits the requests that it has in flight. */
export const produceStage: Kind<ProduceInit> = {
  make: makeProduceStage,
  ...perShardOnDemand,
  alias: 'connection',
  mailboxMax: Number.POSITIVE_INFINITY,
};

const connection: Kind = { make: makeConnection, supervision: oneClient, begins: 'spawn', mailboxMax: 1_024, stops: 1 };
const pushConnection: Kind = { ...connection, make: makePushConnection };

/**
 * @param acceptingShards how many shards accept connections: all of them if the platform supports port sharing.
 * @param protocols the enabled protocols.
 */
export function nodeTree<Init extends NodeInit>(
  acceptingShards: (shards: number) => number,
  protocols: readonly ListenerName[],
  lazy: LazyKinds<Init>,
): Tree<Init> {
  const listenerKeys = (shards: number): string[] =>
    everyShard(acceptingShards(shards)).flatMap((shard) => protocols.map((protocol) => `${shard}.${protocol}`));
  return {
    'dead-letters': undeliverableLog,
    bridge,
    'plugin-gateway': pluginGateway,
    journal: {
      make: makeJournal,
      ...perShard,
      supervision: { ...vital, directive: 'escalate' },
      gathers: true,
      mailboxMax: 65_536,
      stops: 9,
    },
    produce: produceStage,
    janitor: { make: makeJanitor, ...perShard, mailboxMax: 1_024, stops: 4 },
    partition: { make: makePartition, ...perLog, mailboxMax: 4_096, stops: 5, drainRestarts: PARTITION_DRAIN_RESTARTS },
    catalog: { make: makeCatalog, ...perNode, mailboxMax: 4_096, stops: 3 },
    'metadata-cache': { make: makeMetadataCache, ...perShard, mailboxMax: 16_384 },
    coordinator: { ...lazy.coordinator, ...perLog, mailboxMax: 16_384, stops: 3 },
    transactions: {
      make: makeTransactions,
      ...perLog,
      begins: 'start',
      keys: transactionKeys,
      mailboxMax: 16_384,
      stops: 3,
    },
    replies: { make: makeReplies, ...perLog, mailboxMax: 16_384, stops: 4 },
    ...queueKinds(lazy),
    ...mirrorKinds(lazy),
    'heap-keeper': { make: makeHeapKeeper, ...perShard, mailboxMax: 1_024 },
    'clock-keeper': { make: makeClockKeeper, ...perNode, control: true, mailboxMax: 1_024 },
    'undo-keeper': { ...lazy.undoKeeper, ...perNode, begins: 'demand', mailboxMax: 1_024, stops: 0 },
    'shard-status': { make: makeShardStatus, ...perShard, mailboxMax: 1_024 },
    monitor: { ...lazy.monitor, supervision: fromLog, place: onShardOfPrefix, begins: 'demand', mailboxMax: 1_024 },
    listener: {
      make: makeListener,
      supervision: vital,
      begins: 'start',
      keys: listenerKeys,
      mailboxMax: 4_096,
      stops: 0,
    },
    connection,
    'push-connection': pushConnection,
  };
}
