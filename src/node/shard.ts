/**
 * Entry point of a shard, loaded by URL in each shard thread. Builds the actor tree and injects its settings, memory
 * budgets and libraries (checksums, msgpack).
 */

import { crc32c as plainCrc32c } from '@node-rs/crc32';
import { journalSize } from '../../actors/journal/journal.ts';
import { ShardPacks } from '../../actors/journal/packs/shard-packs.ts';
import { type NodeInit, nodeTree } from '../../actors/node.ts';
import { PendingAppendBudget } from '../../actors/partition/held-requests.ts';
import { CompactionLock } from '../../actors/partition/maintenance/compaction-lock.ts';
import { PageCachePolicy } from '../../actors/partition/read/page-cache-policy.ts';
import { readAheadBudget } from '../../actors/partition/read/read-ahead.ts';
import { ShardPlugins } from '../../actors/plugins/shard-plugins.ts';
import { ShardTraffic } from '../../actors/requests/traffic.ts';
import { crcInArenas } from '../../runtime/memory/arena-crc.ts';
import { PORTS_CAN_BE_SHARED } from '../../runtime/net/listener.ts';
import { compileCron } from '../../runtime/platform/cron.ts';
import { processUsage } from '../../runtime/platform/process-usage.ts';
import type { Compose } from '../../runtime/threads/shard-host.ts';
import { decodeValue, encodeValue, fieldsCodec } from '../../runtime/transport/envelope.ts';
import { type HostPort, parseHostPort } from '../base/host-port.ts';
import { AUTH_NAMESPACE, documentKeys } from '../core/access/policy.ts';
import { RecordCache } from '../core/delivery/record-cache.ts';
import { UnindexedBudget } from '../core/log/budgets.ts';
import { PACK_LIMITS } from '../core/log/journal/pack-set.ts';
import { FlushPace } from '../core/log/partition/flush-pace.ts';
import { type OwnerOf, PartitionMemory } from '../core/log/partition-memory.ts';
import { ShardProducers } from '../core/log/producers/shard-producers.ts';
import { CERTIFICATE_SETTINGS } from '../model/access/certificates.ts';
import { appIdOfUser } from '../model/activity/app-totals.ts';
import { refusalRowsFor, ShardRefusals } from '../model/activity/refusals.ts';
import { detailedUsesFor, ShardActivity } from '../model/activity/shard-activity.ts';
import { appOfTopic, findApp } from '../model/budgets/app.ts';
import { HeapAccount, type HeapPlan } from '../model/budgets/heap-account.ts';
import { accountOf } from '../model/budgets/usage.ts';
import { OFFSET_RETENTION_MS } from '../model/groups/group-settings.ts';
import type { Epoch, Timestamp } from '../model/ids.ts';
import { FIRST_USER_PARTITION } from '../model/ids.ts';
import { KIB } from '../model/limits.ts';
import { type ListenerName, type ListenerStatus, openListeners, usesQuic } from '../model/listeners.ts';
import { ShardMetadata } from '../model/metadata/shared-metadata.ts';
import { hookReader } from '../plugins/hook-table.ts';
import { tlsOf } from '../settings/auth.ts';
import { LiveSettings } from '../settings/live.ts';
import { batchLimitOf, frameBudgetOf } from '../settings/memory.ts';
import { schedulerLimitsOf } from '../settings/scheduler.ts';
import { groupBoundsOf, type Settings, topicDefaults } from '../settings/settings.ts';
import { LAZY_KINDS, type ShardInit } from './actor-loaders.ts';
import type { ClusterPlan } from './cluster/plan.ts';
import { setUpProtocols } from './protocol-loaders.ts';
import { StoreFailures } from './remote/failures.ts';
import { remotePort } from './remote/shard-port.ts';
import { shardSecurity } from './security/shard-security.ts';
import { transportOf } from './security/transports.ts';

/** Startup parameters that the main thread posts to every shard. */
export interface ShardPlan {
  /** By the position in `CERTIFICATE_SETTINGS`, and 0 for an unused setting. The main thread keeps it current. */
  readonly certificateExpiries?: Float64Array;
  readonly settings: Settings;
  readonly version: string;
  readonly cluster: string;
  /** Absent on a standalone node. */
  readonly clustering?: ClusterPlan | undefined;
  /** Added by each shard of a cluster node; see `NodeRegistration.shardTokens`. */
  readonly shardToken?: string;
  /** See `NodeSecurity.channel`. */
  readonly securityChannel: string;
  /** Set if the node has a remote store. */
  readonly remoteChannel?: string | undefined;
  readonly pluginHooks?: SharedArrayBuffer | undefined;
  readonly startedAt: Timestamp;
  /** Identifies the host's latest start, if the operating system does. */
  readonly boot?: string | undefined;
  /** Leader epoch of in-memory partitions. It increases on every start, because they restart empty. */
  readonly memoryEpoch: Epoch;
  /** Absolute path of the data folder. */
  readonly folder: string;
  readonly raisedIdentity?: ShardInit['raisedIdentity'];
  readonly direct: boolean;
  readonly keyIds?: readonly string[];
  /** Resolved by the main thread, because all shards listen on the same port. */
  readonly listeners: readonly ListenerStatus[];
  /** Shared memory, because the admin server binds its port after the shards have started. */
  readonly adminPort?: Uint16Array;
  readonly arenaBytes: number;
  readonly heap: HeapPlan;
  /** Page cache budget of one shard for segments that are read repeatedly. */
  readonly rereadBytes: number;
}

/** An empty host advertises the address that the client connected to. */
const advertised = (text: string): HostPort => parseHostPort(text) ?? { host: '' };

/** These fields of the `init` change with the live settings, so actors read them at each use. */
const liveInitOf = (settings: Settings, accepting: number) => ({
  autoCreate: settings['topics.autoCreate'],
  autoRebalance: settings['cluster.autoRebalance'],
  initialRebalanceMs: settings['groups.initialRebalanceMs'],
  offsetRetentionMs:
    settings['groups.offsetRetentionMs'] === 'auto' ? OFFSET_RETENTION_MS : settings['groups.offsetRetentionMs'],
  expiresAllGroups: settings['groups.offsetRetentionMs'] !== 'auto',
  migration: settings['groups.migration'],
  transactionMsMax: settings['transactions.timeoutMsMax'],
  transactionalIdMs: settings['transactions.idRetentionMs'],
  freeBytesMin: settings['disk.freeBytesMin'],
  freeRatioMin: settings['disk.freeRatioMin'],
  connectionsMax: Math.ceil(settings['limits.connections'] / accepting),
});

export const compose: Compose = (plan, where) => composeShard(plan as ShardPlan, where);

/** @param createSecurity replaced by simulations, which have no main thread. */
export function composeShard(plan: ShardPlan, where: Parameters<Compose>[1], createSecurity = shardSecurity) {
  const { node, shard, shards, arenas, borrow } = where;
  const crc32c = crcInArenas(plainCrc32c, arenas, borrow);
  const { settings } = plan;
  const live = new LiveSettings(settings);
  const accepting = PORTS_CAN_BE_SHARED ? shards : 1;
  const metadata = new ShardMetadata(node, plan.shardToken);
  const facts = {
    version: plan.version,
    get cluster() {
      return metadata.cluster.info.id || plan.cluster;
    },
    startedAt: plan.startedAt,
    folder: plan.folder,
    direct: plan.direct,
    keyIds: plan.keyIds ?? [],
    listeners: plan.listeners,
    get certificates() {
      const all = CERTIFICATE_SETTINGS.map((setting, at) => ({
        setting,
        expiresAt: plan.certificateExpiries?.[at] ?? 0,
      }));
      return all.filter(({ expiresAt }) => expiresAt > 0);
    },
    get admin() {
      const port = plan.adminPort?.[0];
      return port && settings['admin.api'] ? { port, tls: tlsOf(settings, 'admin') !== undefined } : undefined;
    },
    resources: () => ({
      ...processUsage(),
      residentBytesMax: settings.memory,
      connectionsMax: live.current['limits.connections'],
      freeMin: { bytes: live.current['disk.freeBytesMin'], ratio: live.current['disk.freeRatioMin'] },
    }),
    batchBytesMax: Math.min(settings['limits.frameBytes'] - KIB, batchLimitOf(plan.arenaBytes)),
  };
  const shared = accepting > 1;
  const listeners: NodeInit['listeners'] = Object.fromEntries(
    openListeners(plan.listeners)
      .filter(({ name }) => shard === 0 || !usesQuic(name))
      .map(({ name, host, port }) => [name, { host, port, shared, ...transportOf(settings, name) }]),
  );
  const security = createSecurity(live, metadata, `${plan.securityChannel}.${shard}`);
  const plugins = new ShardPlugins(metadata, hookReader(plan.pluginHooks));
  metadata.routersOf = (topic) => plugins.routersOf(topic);
  const batchBytesLimit = batchLimitOf(plan.arenaBytes);
  const protocols = setUpProtocols(live, { version: plan.version, batchBytesLimit, accepting });
  const heap = new HeapAccount(plan.heap, metadata.clustered);
  where.watchHeap?.((freeBytes) => heap.measured(freeBytes));
  const { budgets } = heap;
  const journal = journalSize(plan.arenaBytes);
  const ownerOf: OwnerOf = (partition) => {
    if (!security.enabled || partition < FIRST_USER_PARTITION) return undefined;
    const topic = metadata.topicOfPartition(partition);
    if (topic === undefined) return null;
    if (topic.kept !== undefined) return undefined;
    const user = appOfTopic(metadata.documents, topic.name)?.name ?? topic.createdBy;
    return user === undefined ? undefined : security.allowance(accountOf(user));
  };
  const storeFailures = new StoreFailures();
  const remote = plan.remoteChannel ? remotePort(plan.remoteChannel, shard, settings, storeFailures) : undefined;
  const nodeInit: ShardInit = {
    metadata,
    codec: { encode: encodeValue, decode: decodeValue, crc32c },
    settings: live,
    ...liveInitOf(settings, accepting),
    defaults: live.view((current) => ({
      partitions: current['topics.partitions'],
      settings: topicDefaults(settings),
      hasRemoteStore: Boolean(plan.remoteChannel),
      undoKeepMs: current['undo.keepMs'],
      presets: protocols.presets,
    })),
    startedAt: plan.startedAt,
    boot: plan.boot,
    raisedIdentity: plan.raisedIdentity,
    memoryEpoch: plan.memoryEpoch,
    groupBounds: live.view(groupBoundsOf),
    schedulerLimits: live.view(schedulerLimitsOf),
    compileCron,
    crc32c,
    ...journal,
    remote,
    storeProblem: () => storeFailures.problem,
    packs: new ShardPacks({ ...PACK_LIMITS, partitionsMin: settings['disk.packPartitionsMin'] }),
    heap,
    memoryEnds: new Map(),
    partitionMemory: new PartitionMemory(budgets.partitions, ownerOf, plan.arenaBytes - journal.journalFileBytes),
    compactions: new CompactionLock(plan.arenaBytes),
    unindexed: new UnindexedBudget(plan.arenaBytes),
    pace: new FlushPace(),
    pendingAppends: new PendingAppendBudget(plan.arenaBytes),
    producers: new ShardProducers(budgets.producers),
    groupBudget: budgets.groups,
    transactionBudget: budgets.transactions,
    replyBudget: budgets.replies,
    queueBudget: budgets.queues,
    schedulerBudget: budgets.scheduler,
    indexBudget: budgets.indexes,
    recordCache: new RecordCache(budgets.records),
    readAhead: readAheadBudget(plan.arenaBytes),
    rereads: new PageCachePolicy(plan.rereadBytes),
    listeners,
    protocols: protocols.loaders,
    ...protocols.options,
    advertised: advertised(settings['kafka.advertised']),
    outside: advertised(settings['kafka.outsideAdvertised']),
    frameBytesMax: settings['limits.frameBytes'],
    batchBytesLimit,
    frameBudgetBytes: frameBudgetOf(plan.arenaBytes),
    fields: fieldsCodec,
    traffic: new ShardTraffic(),
    requests: {
      amqp: protocols.options.amqp,
      remote,
      settings: live,
      crc32c,
      plugins,
      security,
      facts,
      metadata,
      activity: new ShardActivity(
        detailedUsesFor(plan.heap.heapBytes),
        (topic) => metadata.topic(topic) !== undefined,
        new ShardRefusals(refusalRowsFor(plan.heap.heapBytes), metadata),
        (user) => {
          if (metadata.documents.get(AUTH_NAMESPACE, documentKeys.user(user)) === undefined) return 'other';
          return findApp(metadata.documents, user) === undefined ? 'account' : 'app';
        },
        (user) => appIdOfUser(metadata.documents, user),
      ),
      heapBudget: budgets.connections,
      watchBudget: budgets.watches,
    },
  };
  live.watch((current) => Object.assign(nodeInit, liveInitOf(current, accepting)));
  return { tree: nodeTree(() => accepting, Object.keys(listeners) as ListenerName[], LAZY_KINDS), init: nodeInit };
}
