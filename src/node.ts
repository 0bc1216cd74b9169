/**
 * Runs a broker node in this process: locks the data folder, starts the shards and the admin server, and shuts them
 * down in order. Applications embed a node with {@link startNode}.
 */
/// <reference types="node" preserve="true" />

import { existsSync } from 'node:fs';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { nodeCounters } from '../actors/counters.ts';
import type { BrokerTime } from '../runtime/broker-time.ts';
import {
  CLUSTER_FILE,
  type DataFolder,
  explainDiskError,
  FolderError,
  openFolder,
  raisedIdentity,
  raiseFormat,
} from '../runtime/disk/data-directory.ts';
import { probeDirect } from '../runtime/disk/direct-io.ts';
import { timeDurableWrite } from '../runtime/disk/write-duration.ts';
import { WriteFence } from '../runtime/disk/write-fence.ts';
import { repairJsonParse } from '../runtime/json-parse.ts';
import { PORTS_CAN_BE_SHARED } from '../runtime/net/listener.ts';
import { reach } from '../runtime/net/reachability.ts';
import { brokerNow, brokerTime, createBrokerTime, useBrokerTime } from '../runtime/platform/broker-now.ts';
import { NodeClock } from '../runtime/platform/clock.ts';
import { createLogger, createSharedLevel, type LoggerOptions, setLevel } from '../runtime/platform/logger.ts';
import { deferred } from '../runtime/platform/promises.ts';
import { NodeRandom } from '../runtime/platform/random.ts';
import type { Logger } from '../runtime/ports.ts';
import { System, type SystemOptions } from '../runtime/threads/system.ts';
import { heapFlags } from '../runtime/threads/thread.ts';
import type { AdminHost } from './admin/broker.ts';
import { parseHostPort } from './base/host-port.ts';
import type { RunningNode } from './cli/index.ts';
import { partitionFolder } from './core/log/format/paths.ts';
import { CERTIFICATE_SETTINGS } from './model/access/certificates.ts';
import { type Epoch, id, type NodeId, type Timestamp } from './model/ids.ts';
import { SLOW_WRITE_MS } from './model/limits.ts';
import { type ListenerStatus, openListeners, usesQuic } from './model/listeners.ts';
import { OUTAGE_CAUSES, OUTAGES } from './model/metadata/health.ts';
import { adminHostOf } from './node/admin-host.ts';
import { followSettings } from './node/follow-settings.ts';
import type { HttpPorts } from './node/http-ports.ts';
import { resolvePorts } from './node/listen-ports.ts';
import { MemoryGuard } from './node/memory-guard.ts';
import { recordCacheId } from './node/record-cache.ts';
import { keepReserves, releaseReserveIfFull } from './node/reserves.ts';
import { UseSaver } from './node/save-uses.ts';
import { keepTime } from './node/saved-time.ts';
import { NodeSecurity } from './node/security/node-security.ts';
import { checkTransports } from './node/security/transports.ts';
import type { ShardPlan } from './node/shard.ts';
import { VolumeWatch } from './node/volume-watch.ts';
import type { CreateConnectors } from './plugins/host/host.ts';
import { PluginService } from './plugins/service.ts';
import { hasEncryptionKeys, tlsOf } from './settings/auth.ts';
import { clusterTlsOf, isClustered } from './settings/cluster.ts';
import { resolveSettings, thisMachine } from './settings/config.ts';
import type { GivenSettings } from './settings/given.ts';
import { LiveSettings } from './settings/live.ts';
import { planMemory } from './settings/memory.ts';
import { hasOutsideListener, type Settings } from './settings/settings.ts';
import { readStateSizes } from './settings/state-size.ts';
import { VERSION } from './version.ts';

export type { RunningNode } from './cli/index.ts';

/** `.ts` in a clone, `.js` in a build. */
const EXTENSION = import.meta.url.endsWith('.ts') ? 'ts' : 'js';
const here = (file: string): string => new URL(`./node/${file}.${EXTENSION}`, import.meta.url).href;

/** Names of the functions that pool-functions.ts exports to the thread pool. */
const POOL_FUNCTIONS = [
  'scanSegment',
  'noteSegmentKeys',
  'filterSegment',
  'prepareBatch',
  'auditTimestamps',
  'findTime',
  'decompressBatches',
  'findRecords',
  'indexKeys',
  'buildKeyRun',
  'filterFetched',
  'layOutSchema',
  'digestRecords',
  'findSchemaIds',
];

/** Shutdown timeout. Work that is unfinished by then is left to recovery at the next start. */
const STOP_MS_MAX = 20_000;
const NAMED_FOLDERS_MAX = 5;
/** Fraction of host or container memory that repeatedly read segments may occupy in the page cache. */
const REREAD_SHARE = 0.25;
const READY_POLL_MS = 1;
/** Connect timeout when probing an advertised address. */
const REACH_MS_MAX = 3_000;

/** Options of an embedded node. Besides `engine`, it takes every key of the settings file, such as `'kafka.port'`. */
export interface NodeOptions extends GivenSettings {
  /**
   * Selects defaults for tests: in-memory topics, one shard in the calling thread, free ports, and a temporary data
   * directory that is removed on stop.
   */
  readonly engine?: 'memory';
}

/**
 * Starts a node in this process and resolves once it accepts requests. It reads no settings file or `CALLBOARD_` variable.
 * @throws ConfigError if a setting is invalid.
 * @throws FolderError if the data folder is in use or belongs to another node.
 * @example
 * const node = await startNode({ engine: 'memory' });
 * const client = await connect({ server: node.native });
 * await client.close();
 * await node.stop();
 */
export async function startNode({ engine, ...given }: NodeOptions = {}): Promise<RunningNode> {
  if (engine !== undefined && engine !== 'memory')
    throw new TypeError(
      `engine must be "memory" or omitted, not ${JSON.stringify(engine)}; use topics.engine to set the default storage engine`,
    );
  const temporary = engine === 'memory' && given.data === undefined;
  const data = temporary ? await mkdtemp(join(tmpdir(), 'callboard-')) : given.data;
  const forTests = {
    'topics.engine': 'memory',
    shards: 1,
    'native.port': 0,
    'kafka.port': 0,
    'admin.port': 0,
    'log.level': 'warn',
  };
  const flags = { ...(engine === 'memory' ? forTests : {}), ...given, ...(data === undefined ? {} : { data }) };
  try {
    const { settings } = resolveSettings({
      flags,
      machine: thisMachine(),
      stateSizesOf: readStateSizes,
      embedded: true,
    });
    const node = await runNode(settings, { here: settings.shards === 1 });
    if (!temporary || data === undefined) return node;
    const stop = async (): Promise<void> => {
      await node.stop();
      await rm(data, { recursive: true, force: true });
    };
    return { ...node, stop };
  } catch (error) {
    if (temporary && data !== undefined) await rm(data, { recursive: true, force: true });
    throw error;
  }
}

export interface RunOptions {
  /** URL of the module that sets up each shard. Defaults to shard.ts; tests override it to inject faults. */
  readonly shardUrl?: string;
  /** Runs the single shard in the calling thread instead of a worker. Used by embedded nodes. */
  readonly here?: boolean;
  /** The settings file whose `connectors` the node follows. */
  readonly connectorFile?: string | undefined;
}

/** Starts a node with already validated settings. */
export async function runNode(settings: Settings, options: RunOptions = {}): Promise<RunningNode> {
  repairJsonParse();
  const live = new LiveSettings(settings);
  const log = { level: createSharedLevel(), format: settings['log.format'] };
  live.watch((current) => setLevel(log.level, current['log.level']));
  const logger = createLogger({ ...log, fields: {} });
  for (const flag of options.here ? [] : heapFlags())
    logger.warn({ flag }, "this flag of Node overrides the shards' heap limits; remove it, and set memory instead");
  const { promise: failure, resolve: failed } = deferred<Error>();
  const fence = new WriteFence();
  const time = createBrokerTime();
  const releaseTime = useBrokerTime(time);
  const guard: MemoryGuard = new MemoryGuard(settings, (name) => system.counters.values(name));
  // Created first, so that the workers load their modules while this thread opens the data folder.
  const system = new System({
    ...systemOf(settings, fence, time, log),
    treeUrl: options.shardUrl ?? here(isClustered(settings) ? 'cluster/shard' : 'shard'),
    here: options.here === true,
    logger,
    outOfHeap: (shard) => guard.ranOut(shard),
    failed,
  });
  const createConnectors: CreateConnectors = async (pluginList, services) => {
    const { ConnectorHost } = await import('./connectors/host/connector-host.ts');
    return new ConnectorHost(settings, options.connectorFile, pluginList, services);
  };
  const plugins = new PluginService(settings, system, logger, createConnectors, options.connectorFile);
  const security = new NodeSecurity(settings, system, logger);
  try {
    await plugins.load();
    security.addAuthenticator(plugins.authenticate);
    releaseReserveIfFull(settings.data);
    const opened = await openFolder(
      settings.data,
      { nodeId: settings.node },
      { clock: new NodeClock(), random: new NodeRandom() },
      fence,
    );
    const saveTime = keepTime(time, opened.path, fence, isClustered(settings));
    const volume = new VolumeWatch(opened.path, fence, logger);
    const stopReserves = keepReserves(opened.path, fence);
    const release = (): Promise<void> => {
      volume.close();
      return stopReserves().then(saveTime).then(releaseTime).then(opened.release);
    };
    const folder = { ...opened, volume, fence, release };
    void Promise.race([folder.lost, volume.failed]).then(async (error) => {
      // Writes already fail, so there is nothing to flush.
      await system.stop(0);
      failed(error);
    });
    const start = new AbortController();
    const node = await runIn(folder, live, system, guard, security, plugins, logger, failure, start.signal)
      .finally(() => start.abort())
      .catch(async (error: unknown) => {
        await system.stop(STOP_MS_MAX);
        await folder.release();
        throw volume.failure ?? error;
      });
    for (const { name, error } of node.listeners ?? [])
      if (error !== undefined) logger.warn({ listener: name, error }, 'running without a listener');
    warnIfUnreachable(settings, node, logger);
    return node;
  } catch (error) {
    releaseTime();
    await plugins.stop();
    await system.stop(STOP_MS_MAX);
    await security.close();
    throw explainDiskError(resolve(settings.data), error);
  }
}

/**
 * Probes the advertised Kafka addresses in the background. A failure is only a warning, because clients on another
 * network may still reach them.
 */
function warnIfUnreachable(settings: Settings, { kafka }: RunningNode, logger: Logger): void {
  if (kafka === null) return;
  const advertised = [[settings['kafka.advertised'], kafka.port] as const];
  if (hasOutsideListener(settings))
    advertised.push([settings['kafka.outsideAdvertised'], settings['kafka.outsidePort']]);
  for (const [text, listenPort] of advertised) {
    const address = parseHostPort(text);
    if (address === undefined) continue;
    const { host, port = listenPort } = address;
    void reach(host, port, REACH_MS_MAX).then((reason) => {
      if (reason === null) return;
      logger.warn({ host, port, reason }, 'the advertised Kafka address cannot be reached from this host');
    });
  }
}

function explainSlowDisk({ path }: DataFolder, settings: Settings, logger: Logger): void {
  if (settings['topics.durability'] !== 'fsync' || settings['topics.engine'] !== 'local') return;
  const ms = timeDurableWrite(path, SLOW_WRITE_MS);
  if (ms < SLOW_WRITE_MS) return;
  logger.info(
    { writeMs: Math.round(ms) },
    `this disk is slow: a client that waits for each acknowledgement can send at most ${Math.ceil(1_000 / ms)} messages per second. ` +
      'With topics.durability=interval it does not wait, but a power failure can lose the latest messages; see docs/guides/slow-disks.md#acknowledging-before-the-disk',
  );
}

/** Names the partitions among the actors that did not finish a clean stop. Returns null if there are none. */
function unflushedError(unfinished: readonly string[]): Error | null {
  const folders = unfinished.flatMap((actor) => {
    const [kind, key] = actor.split('/');
    return kind === 'partition' ? [partitionFolder(id(Number(key)))] : [];
  });
  if (folders.length === 0) return null;
  const others = folders.length > NAMED_FOLDERS_MAX ? ` and ${folders.length - NAMED_FOLDERS_MAX} more` : '';
  return new Error(
    `failed to flush ${folders.slice(0, NAMED_FOLDERS_MAX).join(', ')}${others}; records acknowledged with interval durability may be lost, but those of fsync topics are on disk`,
  );
}

async function runIn(
  folder: DataFolder & { readonly volume: VolumeWatch; readonly fence: WriteFence },
  live: LiveSettings,
  system: System,
  guard: MemoryGuard,
  security: NodeSecurity,
  plugins: PluginService,
  logger: Logger,
  failure: Promise<Error>,
  started: AbortSignal,
): Promise<RunningNode> {
  const settings = live.current;
  if (!isClustered(settings) && existsSync(join(folder.path, CLUSTER_FILE)))
    throw new FolderError('OTHER_CLUSTER', `${folder.path} belongs to a cluster node. Start it with cluster.join.`);
  if (!isClustered(settings) && settings['cluster.advertised'] !== '')
    logger.warn({}, 'cluster.advertised is set, but cluster.join is not, so this node runs standalone');
  guard.checkFolder();
  await checkTransports(settings);
  const { ports, listeners } = await resolvePorts(settings, started);
  const cluster = isClustered(settings)
    ? (await import('./node/cluster/plan.ts')).planCluster(settings, folder, ports)
    : undefined;
  // After the checks, so that a rejected configuration leaves the folder usable by the previous release.
  raiseFormat(folder);
  explainSlowDisk(folder, settings, logger);
  const plan = {
    ...(await planOf(folder, settings, listeners)),
    clustering: cluster?.plan,
    securityChannel: security.channel,
    pluginHooks: plugins.hooks,
    certificateExpiries: new Float64Array(new SharedArrayBuffer(8 * CERTIFICATE_SETTINGS.length)),
    remoteChannel: settings['remote.url'] ? `${security.channel}.remote` : undefined,
  };
  const host = adminHostOf({ ...plan, settings: live.view((current) => ({ ...current })) }, system, security, logger);
  const remote = plan.remoteChannel
    ? await (await import('./node/remote/service.ts')).RemoteService.open(host, plan.remoteChannel)
    : undefined;
  const ending = new AbortController();
  if (plan.remoteChannel)
    await (await import('./node/remote/probe.ts')).probeStore(host, plan.remoteChannel, ending.signal);
  if (tlsOf(settings) || clusterTlsOf(settings))
    (await import('./node/certificate-expiries.ts')).followExpiries(settings, plan.certificateExpiries, ending.signal);
  const admin = await serve(
    plan,
    system,
    security,
    { ...host, searchArchive: remote?.searchArchive },
    folder.volume,
    failure,
  ).catch((error: unknown) => {
    ending.abort();
    remote?.stop();
    throw error;
  });
  // Apps need logins.
  const saving = security.enabled ? await import('./node/save-totals.ts') : undefined;
  const totals =
    saving && new saving.TotalsSaver(host, join(folder.path, 'app-traffic.json'), folder.fence, ending.signal);
  plugins.start(() => host.connect());
  const uses = new UseSaver(host, plan.startedAt);
  const stopGuard = guard.follow(logger);
  void followSettings(live, system, ending.signal);
  cluster?.folder.clearCrashOnce(() => hasJoined(system));
  const { promise: stopped, resolve: stoppedInOrder } = deferred<Error | null>();
  const ended = Promise.race([failure, stopped]).then(async (error) => {
    ending.abort();
    uses.close();
    await stopGuard();
    await admin.close();
    remote?.close();
    await plugins.stop();
    await security.close();
    cluster?.folder.close(error === null);
    await folder.release();
    return error && (folder.volume.failure ?? error);
  });
  const stop = async (): Promise<void> => {
    await Promise.all([plugins.stop(), uses.finish(totals?.save())]);
    remote?.stop();
    stoppedInOrder(unflushedError(await system.stop(STOP_MS_MAX, async () => totals?.take({ flush: true }))));
    await ended;
  };
  // A node of a cluster may have to wait for others before it can create topics.
  if (!cluster) await plugins.untilActorsStarted();
  return {
    native: { host: settings['native.host'], port: ports['native.port'] as number },
    kafka: ports['kafka.port'] === undefined ? null : { host: settings['kafka.host'], port: ports['kafka.port'] },
    listeners,
    admin: { host: admin.host, port: admin.port },
    ...(admin.managementPort && { managementPort: admin.managementPort }),
    ...(settings['admin.api'] ? {} : { portal: false }),
    ...(cluster && { clusterNode: settings.node }),
    ...(settings['auth.enabled'] ? { auth: true } : {}),
    ...(tlsOf(settings) ? { tls: ['native', 'kafka', 'admin'].filter((name) => tlsOf(settings, name)) } : {}),
    shards: settings.shards,
    folder: folder.path,
    storage: plan.direct ? 'direct' : 'buffered',
    engine: settings['topics.engine'],
    durability: settings['topics.durability'],
    flushIntervalMs: settings['topics.flushIntervalMs'],
    stop,
    ended,
  };
}

/** Starts the shards before the admin server, so that loading it does not compete with them for CPU. */
async function serve(
  plan: ShardPlan,
  system: System,
  security: NodeSecurity,
  host: AdminHost,
  volume: VolumeWatch,
  failure: Promise<Error>,
): Promise<HttpPorts> {
  await system.start(plan);
  await Promise.race([security.start(), failure.then((error) => Promise.reject(error))]);
  const admin = await serveAdmin(system, plan, security, host, volume);
  plan.adminPort?.fill(admin.port);
  try {
    await untilReady(system, listenersOf(plan), failure);
    return admin;
  } catch (error) {
    await admin.close();
    throw error;
  }
}

async function planOf(
  folder: DataFolder,
  settings: Settings,
  listeners: readonly ListenerStatus[],
): Promise<Omit<ShardPlan, 'securityChannel'>> {
  const { arenaBytes, heap } = planMemory(settings.memory, settings.shards, isClustered(settings));
  const refusal = await new Promise<string | null>((resolve) => probeDirect(folder.path, resolve));
  return {
    settings,
    version: VERSION,
    cluster: folder.identity.clusterId,
    boot: recordCacheId(folder) ?? undefined,
    // A member's time is not set yet, and may be that of its last run.
    startedAt: id<Timestamp>(brokerNow() + (isClustered(settings) ? Math.max(0, brokerTime().skewMs) : 0)),
    memoryEpoch: id<Epoch>(folder.opening),
    folder: folder.path,
    raisedIdentity: raisedIdentity(folder),
    direct: refusal === null,
    keyIds: hasEncryptionKeys(settings) ? (await import('./settings/keyring.ts')).readableKeyIds(settings) : [],
    listeners,
    adminPort: new Uint16Array(new SharedArrayBuffer(2)),
    arenaBytes,
    heap,
    rereadBytes: Math.floor((thisMachine().memoryBytes * REREAD_SHARE) / settings.shards),
  };
}

function systemOf(
  settings: Settings,
  fence: WriteFence,
  time: BrokerTime,
  log: LoggerOptions,
): Omit<SystemOptions, 'here' | 'treeUrl' | 'logger' | 'failed'> {
  const { shards } = settings;
  const { arenaBytes, ringBytes, oldHeapMib, youngHeapMib } = planMemory(settings.memory, shards);
  return {
    node: id<NodeId>(settings.node),
    shards,
    arenaBytes,
    ringBytes,
    heap: { oldMibMax: oldHeapMib, youngMibMax: youngHeapMib },
    ports: {
      folder: resolve(settings.data),
      fence: fence.memory,
      time: time.memory,
      log,
      functions: Object.fromEntries(POOL_FUNCTIONS.map((functionName) => [functionName, here('pool-functions')])),
      poolThreadsMax: 1,
      poolCallsWaitingMax: 64,
    },
    counters: nodeCounters,
  };
}

async function serveAdmin(
  system: System,
  plan: ShardPlan,
  security: NodeSecurity,
  host: AdminHost,
  volume: VolumeWatch,
): Promise<HttpPorts> {
  const { settings } = plan;
  const view = {
    unready: () => {
      if (volume.problem !== null) return volume.problem;
      if (!isReady(system, listenersOf(plan))) return 'a shard is starting or stopping';
      if (security.enabled && security.lacksKey) return 'the node lacks the key of the stored secrets';
      if (isClustered(settings) && !hasJoined(system)) return whyNotInCluster(system);
      return security.awaitsAccounts ? 'the node is waiting for the accounts' : null;
    },
    metrics: () => system.counters.all(),
  };
  // Imported lazily, because node:http is slow to load.
  return (await import('./node/http-ports.ts')).openHttpPorts(host, view, plan.listeners);
}

/** Expected number of listener actors: one per port on each shard that accepts connections. */
const listenersOf = ({ settings, listeners }: ShardPlan): number =>
  openListeners(listeners).reduce(
    (sum, { name }) => sum + (PORTS_CAN_BE_SHARED && !usesQuic(name) ? settings.shards : 1),
    0,
  );

const hasJoined = (system: System): boolean => system.counters.total('cluster_ready') > 0;

function whyNotInCluster({ counters }: System): string {
  const cause = OUTAGE_CAUSES.find((one) => counters.total(`cluster_node_fault.${one}`) > 0);
  return cause === undefined ? 'the node has not joined its cluster' : `the node is out of service: ${OUTAGES[cause]}`;
}

const isReady = (system: System, listeners: number): boolean =>
  system.ready && system.counters.total('listeners') >= listeners;

/** Waits until all listeners are bound. Requests that arrive before the catalog has loaded are queued. */
async function untilReady(system: System, listeners: number, failure: Promise<Error>): Promise<void> {
  let failed: Error | null = null;
  void failure.then((error) => {
    failed = error;
  });
  while (!isReady(system, listeners)) {
    if (failed !== null) throw failed;
    await new Promise((resolve) => setTimeout(resolve, READY_POLL_MS));
  }
}
