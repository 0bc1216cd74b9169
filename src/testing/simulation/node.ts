/** A simulated node, standalone or in a cluster: the real actors on a seeded clock, disk and network. */

import type { ClusterConfig } from '../../../actors/cluster/contract.ts';
import { clusterTree } from '../../../actors/cluster/tree.ts';
import type { LoadProtocol, ProtocolSetup } from '../../../actors/listener/listener.ts';
import { nativeSessionFactory } from '../../../actors/listener/native.ts';
import type { NodeInit } from '../../../actors/node.ts';
import { preloaded } from '../../../actors/preloaded.ts';
import type { Address, Message, Tree } from '../../../runtime/actor.ts';
import { BRIDGE, type BridgeCall } from '../../../runtime/bridge.ts';
import { BrokerTime, type MachineClock, type SavedTime } from '../../../runtime/broker-time.ts';
import type { CreateRemote } from '../../../runtime/kernel/remote.ts';
import type { Shard } from '../../../runtime/kernel/shard.ts';
import type { CounterName, GaugeName, Ports } from '../../../runtime/ports.ts';
import { RemoteRouter } from '../../../runtime/remote/remote-router.ts';
import type { CrashKind } from '../../../runtime/simulated/disk.ts';
import type { PeerNetwork } from '../../../runtime/simulated/peer-network.ts';
import type { ThreadPorts, World } from '../../../runtime/simulated/world.ts';
import { InProcessShards } from '../../../runtime/threads/in-process.ts';
import { FatalError } from '../../base/assert.ts';
import { FEATURE_LEVEL } from '../../model/features.ts';
import { id, type NodeId } from '../../model/ids.ts';
import { GIB, MIB } from '../../model/limits.ts';
import type { ListenerName } from '../../model/listeners.ts';
import type { Outage } from '../../model/metadata/health.ts';
import { type LastRun, mayHaveLostWrites } from '../../model/metadata/last-run.ts';
import type { ShardMetadata } from '../../model/metadata/shared-metadata.ts';
import { composeShard, type ShardPlan } from '../../node/shard.ts';
import { resolveSettings } from '../../settings/config.ts';
import type { Settings } from '../../settings/settings.ts';
import { NO_SECURITY, securityWithShares, type UserShares } from './no-security.ts';

export const NATIVE_PORT = 7625;
const NATIVE: SimulatedListener = { name: 'native', port: NATIVE_PORT, setup: () => nativeSessionFactory };
const ARENA_BYTES = 32 * MIB;
/** Short enough for links to rest and wake many times in each run. */
const LINK_IDLE_MS = 500;
const SHARD_RESTART_MS = 50;
const SHARD_FAILURES_MAX = 2;
const PROCESS_RESTART_MS = 1_000;
const STOP_PHASE_MS_MAX = 3_000;
/** Errors that no injected fault explains. */
const DEFECTS = new Set(['AssertionError', 'TypeError', 'ReferenceError', 'RangeError', 'SyntaxError']);

/** Crashes and torn tails must never look like a disk that went back in time. */
const LOSS = /has lost (data|stored records)|checkpoint is damaged/;

export interface SimulatedListener {
  readonly name: ListenerName;
  readonly port: number;
  /** Replaces the protocol's loader, because the timing of a dynamic import is not deterministic. */
  readonly setup: (settings: Settings) => ProtocolSetup;
}

interface Membership {
  readonly network: PeerNetwork;
  /** The names of all nodes, in the order of their ids. */
  readonly seeds: readonly string[];
  readonly rack: string;
}

export interface SimulatedNodeOptions {
  readonly world: World;
  /** Null for a standalone node. */
  readonly membership: Membership | null;
  readonly settings: Partial<Settings>;
  /** The listeners besides the native one. */
  readonly listeners: readonly SimulatedListener[];
  /** Replaces parts of each shard's `init`, such as lazy loaders, whose timing is not deterministic. */
  readonly adjustInit?: (init: NodeInit) => NodeInit;
  /** By default, there are no users. */
  readonly shares?: UserShares | undefined;
  readonly adjustTree?: (tree: Tree) => Tree;
  readonly adjustPorts?: (ports: Ports) => Ports;
  /** Called when a shard dies, or with null when the process does. */
  readonly died?: (shard: number | null) => void;
  readonly violate: (description: string) => void;
}

export class SimulatedNode {
  readonly id: NodeId;
  readonly name: string;
  /** The `init` of each shard of the latest start. */
  inits: NodeInit[] = [];
  /** How far the machine's wall clock is ahead. It outlasts restarts. */
  clockErrorMs = 0;
  /** Of the latest start. */
  time: BrokerTime;
  readonly #machine: MachineClock;
  /** Stands for `clock.json`. */
  #savedTime: SavedTime | null = null;
  readonly #options: SimulatedNodeOptions;
  readonly #listeners: readonly SimulatedListener[];
  #system: InProcessShards | null = null;
  #ports: ThreadPorts[] = [];
  #deadShard: number | null = null;
  #disks = 0;
  /** Stands for `cluster.json`. */
  #starts = [0];
  #startCount = 0;
  #isStopping = false;
  /** Stands for `cluster.json`, as `#starts` does. */
  #lastRun: LastRun = { cacheId: '0.0', clean: false };
  #boots = 0;
  #mounts = 0;

  constructor(name: string, options: SimulatedNodeOptions) {
    this.id = id(1 + (options.membership?.seeds.indexOf(name) ?? 0));
    this.name = name;
    this.#options = options;
    const { world } = options;
    this.#machine = {
      now: () => world.hostClock(name).now() + this.clockErrorMs,
      monotonic: () => world.clock.monotonic(),
    };
    this.time = new BrokerTime(this.#machine);
    this.#listeners = [NATIVE, ...options.listeners];
  }

  get up(): boolean {
    return this.#system !== null;
  }

  /** Up, and not shutting down. */
  get serving(): boolean {
    return this.up && !this.#isStopping;
  }

  /** The number of shards of the latest start. */
  get shardCount(): number {
    return this.#ports.length;
  }

  /** The live shards. */
  get shards(): Shard[] {
    const system = this.#system;
    return this.#ports.flatMap((_, shard) =>
      system === null || shard === this.#deadShard ? [] : [system.shard(shard)],
    );
  }

  /** The first shard's metadata. */
  get metadata(): ShardMetadata | undefined {
    return this.inits[0]?.metadata;
  }

  /** Each shard's view. */
  get outages(): (Outage | null)[] {
    return this.inits.map(({ metadata }) => metadata.outage ?? null);
  }

  /** The value on the first shard. */
  gauge(name: GaugeName): number {
    return (this.up && this.#ports[0]?.counters.values.get(name)) || 0;
  }

  /** The sum over the shards, since the latest start. */
  total(name: CounterName): number {
    return this.#ports.reduce((sum, { counters }) => sum + (counters.values.get(name) ?? 0), 0);
  }

  start(shards: number): void {
    if (this.up) return;
    this.#starts = [...this.#starts, ++this.#startCount];
    this.inits = [];
    const { world, membership, settings, adjustInit = unchanged, adjustTree = unchanged } = this.#options;
    this.time = new BrokerTime(this.#machine);
    this.time.start(this.#savedTime);
    if (membership === null) this.time.settle(this.time.skewMs);
    const plan = planOf(
      { ...settings, node: this.id, shards },
      this.#listeners,
      this.time.now() + (membership ? Math.max(0, this.time.skewMs) : 0),
      this.#startCount,
      this.#cacheId,
    );
    const clusterInit = membership && { cluster: this.#config(membership) };
    const protocols = Object.fromEntries(
      this.#listeners.map(({ name, setup }): [string, LoadProtocol] => [name, (done) => done(setup(plan.settings))]),
    );
    const remoteOf = membership && this.#remotes(membership);
    const composed = (shard: number) =>
      composeSimulated(
        membership ? { ...plan, shardToken: String(world.random.uint32()) } : { ...plan, cluster: this.name },
        shard,
        this.#options.shares,
      );
    this.#ports = [];
    this.#isStopping = false;
    this.#deadShard = null;
    let failures = 0;
    const system: InProcessShards = new InProcessShards({
      node: this.id,
      shards,
      tree: adjustTree((membership ? clusterTree : preloaded)(composed(0).tree)),
      init: null,
      compose: (shard) => {
        const init = adjustInit(Object.assign(composed(shard).init, { protocols }, clusterInit));
        this.inits[shard] = init;
        return remoteOf ? { init, remote: remoteOf(shard) } : { init };
      },
      arenaBytes: ARENA_BYTES,
      pipeBytes: MIB,
      ports: (shard) => this.#createPorts(shard),
      failed: (shard, error) => {
        this.#checkError(`shard ${shard}`, error);
        world.clock.soon(() => {
          if (system !== this.#system) return;
          if (error instanceof FatalError) this.#exit(error);
          else if (++failures <= SHARD_FAILURES_MAX && this.#deadShard === null) this.killShard(shard);
          else this.#restartLater(shards);
        });
      },
    });
    this.#system = system;
    this.#ports[0]?.logger.info({ shards }, 'starting');
    system.start();
  }

  get #cacheId(): string {
    return `${this.#boots}.${this.#mounts}`;
  }

  crash(kind: CrashKind): void {
    if (this.up && this.time.isSet) this.#savedTime = this.time.saved;
    if (this.up && this.metadata?.registered) this.#lastRun = { cacheId: this.#cacheId, clean: false };
    if (kind === 'power') this.#boots++;
    if (kind === 'remount') this.#mounts++;
    for (const shard of this.shards) shard.abandon();
    this.#system = null;
    this.#options.world.crash(this.name, kind);
    this.#options.died?.(null);
  }

  /** Shuts down phase by phase. `done` learns whether all actors drained, and is not called if the node crashes first. */
  stop(done: (isClean: boolean) => void, phaseMsMax = STOP_PHASE_MS_MAX): void {
    const system = this.#system;
    let isClean = !this.#isStopping && this.#deadShard === null;
    const drain = ([phase, ...later]: readonly number[]): void => {
      if (system !== this.#system) return;
      if (phase === undefined) {
        this.crash('process');
        done(isClean);
        return;
      }
      let open = this.shards.length;
      for (const shard of this.shards)
        shard.drain(phase, phaseMsMax, (undrained) => {
          isClean &&= undrained.length === 0;
          if (--open === 0) this.#options.world.clock.soon(() => drain(later));
        });
    };
    const phases = isClean ? (this.shards[0]?.phases ?? []) : [];
    this.#isStopping = true;
    drain(phases);
  }

  /** Crashes the node and gives it an empty disk. */
  wipe(): void {
    this.crash('power');
    this.#options.world.replaceDisk(this.name);
    this.#savedTime = null;
    this.#disks++;
  }

  /** Copies the data folder. Returns the function that puts the copy back while the node is down. */
  backUp(): () => void {
    const { world } = this.#options;
    const [backup, starts] = [world.disk(this.name).backUp(), this.#starts];
    return () => {
      world.disk(this.name).restore(backup);
      this.#starts = starts;
    };
  }

  /** A node whose shards keep failing exits, and its service manager starts it again. */
  #restartLater(shards: number): void {
    this.crash('process');
    const start = this.#startCount;
    this.#options.world.clock.after(PROCESS_RESTART_MS, () => start === this.#startCount && this.start(shards));
  }

  #exit({ message }: Error): void {
    this.crash('process');
    this.#options.violate(`${this.name} has exited: ${message}`);
  }

  /** Kills a shard's thread and replaces it. If another shard is being replaced, the process restarts instead. */
  killShard(shard: number): void {
    const system = this.#system;
    const ports = this.#ports[shard];
    if (system === null || ports === undefined) return;
    if (this.#deadShard !== null || this.#isStopping) {
      this.crash('process');
      this.start(this.shardCount);
      return;
    }
    this.#deadShard = shard;
    this.#options.died?.(shard);
    ports.end();
    const replace = (): void => {
      if (system !== this.#system) return;
      this.#deadShard = null;
      system.replace(shard);
    };
    system.kill(shard, () => ports.whenQuiet(() => this.#options.world.clock.after(SHARD_RESTART_MS, replace)));
  }

  /** Sends a request to an actor. `done` is not called if this node is down or crashes. */
  ask<Request extends Message>(
    to: Address<Request>,
    message: NoInfer<Request>,
    done: (response: Message) => void,
  ): void {
    const bridge = { node: this.id, name: BRIDGE, incarnation: 0 };
    const call: BridgeCall = { type: 'bridgeCall', to: to as Address, message, timeoutMs: 10_000, done };
    if (this.#deadShard !== 0) this.shards[0]?.router.send(bridge, call, bridge);
  }

  #createPorts(shard: number): Ports {
    const ports = this.#options.world.ports(this.name);
    this.#ports[shard] = ports;
    const checked =
      (level: 'warn' | 'error'): Ports['logger']['warn'] =>
      (fields, message) => {
        ports.logger[level](
          fields.error instanceof Error ? { ...fields, error: fields.error.message } : fields,
          message,
        );
        this.#checkError(String(fields.actor), fields.error);
        if (LOSS.test(message) && !this.#options.world.disk(this.name).wasTamperedWith)
          this.#options.violate(`${this.name} logged without a cause: ${message} ${JSON.stringify(fields)}`);
      };
    const { adjustPorts = unchanged } = this.#options;
    return adjustPorts({
      ...ports,
      time: this.time,
      logger: { ...ports.logger, warn: checked('warn'), error: checked('error') },
    });
  }

  #checkError(where: string, error: unknown): void {
    if (error instanceof Error && DEFECTS.has(error.name))
      this.#options.violate(`${this.name} ${where} crashed: ${error.stack}`);
  }

  #remotes({ network }: Membership): (shard: number) => CreateRemote {
    const { name } = this;
    const options = {
      ...timingOf(this.#options.settings),
      idleMs: LINK_IDLE_MS,
      name,
      credential: '',
      incarnationBase: this.#options.world.random.below(2 ** 30),
    };
    return (shard) => (host) => new RemoteRouter(host, network.transport(name, shard), options);
  }

  #config({ seeds, rack }: Membership): ClusterConfig {
    const { name } = this;
    const endpoints = Object.fromEntries(this.#listeners.map((each) => [each.name, { host: name, port: each.port }]));
    const directory = `${name}-disk-${this.#disks}`;
    return {
      ...timingOf(this.#options.settings),
      registration: { id: this.id, name, directory, rack, version: '0.0.0', featureLevel: FEATURE_LEVEL, endpoints },
      seeds,
      migrated: false,
      hostCrashed: mayHaveLostWrites(this.#lastRun, this.#cacheId),
      starts: this.#starts,
    };
  }
}

const timingOf = (settings: Partial<Settings>) => ({
  heartbeatMs: settings['cluster.heartbeatMs'] ?? 100,
  failureTimeoutMs: settings['cluster.failureTimeoutMs'] ?? 1_000,
});

const unchanged = <T>(value: T): T => value;

/** The plan that the main thread would give the shards at a node's `start`th start. */
export function planOf(
  settings: Partial<Settings>,
  listeners: readonly SimulatedListener[],
  now: number,
  start: number,
  boot = '0',
): ShardPlan {
  const flags = { 'native.host': '0.0.0.0', 'kafka.enabled': false, insecure: true, ...settings };
  return {
    settings: resolveSettings({ flags, machine: { cores: 2, memoryBytes: GIB, terminal: false } }).settings,
    version: '0.0.0',
    cluster: 'simulated',
    startedAt: id(now),
    boot,
    memoryEpoch: id(start),
    folder: '/data',
    securityChannel: '',
    direct: true,
    listeners: listeners.map(({ name, port }) => ({ name, title: name, host: '0.0.0.0', port })),
    arenaBytes: ARENA_BYTES,
    heap: { heapBytes: 64 * MIB, accountBytes: GIB },
    rereadBytes: 4 * MIB,
  };
}

export function composeSimulated(plan: ShardPlan, shard: number, shares?: UserShares) {
  const { node, shards } = plan.settings;
  return composeShard(
    plan,
    { node: id(node), shard: id(shard), shards, arenas: [], borrow: () => [] },
    (_live, metadata) => (shares ? securityWithShares(shares, metadata) : NO_SECURITY),
  );
}
