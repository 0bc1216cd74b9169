/**
 * A whole node on a simulated host, running the real actors. Supports clean stops, process crashes, power loss, and
 * shard replacement as in runtime/threads/system.ts.
 */

import { kafkaSessionFactory, outsideSessionFactory } from '../../actors/listener/kafka.ts';
import { nativeSessionFactory } from '../../actors/listener/native.ts';
import type { NodeInit } from '../../actors/node.ts';
import { preloaded } from '../../actors/preloaded.ts';
import type { CellView } from '../../runtime/kernel/cell.ts';
import { CrashHistory } from '../../runtime/kernel/supervision.ts';
import type { Ports } from '../../runtime/ports.ts';
import type { CrashKind } from '../../runtime/simulated/disk.ts';
import type { ThreadPorts, World } from '../../runtime/simulated/world.ts';
import { InProcessShards } from '../../runtime/threads/in-process.ts';
import { shardSupervision } from '../../runtime/threads/system.ts';
import { resolveSettings } from '../../src/config.ts';
import { id, type NodeId, type ShardId } from '../../src/model/ids.ts';
import { GIB, MIB } from '../../src/model/limits.ts';
import { compose, type ShardPlan } from '../../src/shard.ts';
import type { Tap } from './tap.ts';

export const HOST = 'node';
export const PORT = 7625;
export const KAFKA_PORT = 9092;
const NODE: NodeId = id(1);
const ARENA_BYTES = 32 * MIB;
const HEAP_BUDGET_BYTES = 32 * MIB;
const REREAD_BYTES = 4 * MIB;
const STOP_MS_MAX = 20_000;

export interface NodeEvents {
  /** A shard crashed or was killed. */
  shardDied(shard: number, error: Error): void;
  /** A line of the node's log. */
  logged(level: string, message: string, fields: Readonly<Record<string, unknown>>): void;
  /** The process exited after too many shard crashes and must be restarted. */
  ended(): void;
  /** A shard lost its in-memory data; null means all shards. */
  forgot(shard: number | null): void;
}

/** Loads protocols synchronously, because the timing of a dynamic import is not deterministic. */
const protocols: NodeInit['protocols'] = {
  native: (done) => done(nativeSessionFactory),
  kafka: (done) => done(kafkaSessionFactory),
  outside: (done) => done(outsideSessionFactory),
};

export class SimulatedNode {
  shards = 0;
  readonly #world: World;
  readonly #tap: Tap;
  readonly #events: NodeEvents;
  #system: InProcessShards | null = null;
  #ports: ThreadPorts[] = [];
  #crashes = new CrashHistory();
  /** Incremented on every start and crash, so that callbacks from an earlier incarnation are ignored. */
  #incarnation = 0;
  #dying: { readonly shard: number; readonly error: Error }[] = [];
  #replacing = false;
  #stopping = false;
  readonly #reserve: boolean;
  /** Overlap journal writes however little data is pending. */
  readonly #eager: boolean;
  readonly #adjustInit: (init: NodeInit) => NodeInit;

  constructor(world: World, tap: Tap, events: NodeEvents, adjustInit: (init: NodeInit) => NodeInit) {
    this.#world = world;
    this.#adjustInit = adjustInit;
    this.#reserve = world.random.chance(0.5);
    this.#eager = world.random.chance(0.5);
    this.#tap = tap;
    this.#events = events;
  }

  /** The sum over the shards. */
  counter(name: string): number {
    return this.#ports.reduce((sum, { counters }) => sum + (counters.values.get(name) ?? 0), 0);
  }

  get up(): boolean {
    return this.#system !== null && !this.#stopping;
  }

  /** The live actors, by shard and in creation order. */
  get actors(): readonly CellView[] {
    const system = this.#system;
    if (system === null || this.#replacing) return [];
    return Array.from({ length: this.shards }, (_, shard) => system.shard(shard).inspect().actors).flat();
  }

  /** Kills any previous process first, since only one may use the data folder. */
  start(shards: number): void {
    this.crash('process');
    this.shards = shards;
    this.#incarnation += 1;
    this.#stopping = false;
    this.#replacing = false;
    this.#dying = [];
    this.#crashes = new CrashHistory();
    this.#ports = [];
    const plan = planOf(shards, this.#world.clock.now(), this.#incarnation, this.#reserve);
    const { tree, init } = compose(plan, { node: NODE, shard: id<ShardId>(0), shards, arenas: [], borrow: () => [] });
    const nodeInit = this.#adjustInit({ ...(init as NodeInit), protocols });
    const life = this.#incarnation;
    this.#system = new InProcessShards({
      node: NODE,
      shards,
      tree: this.#tap.tree(preloaded(tree)),
      init: this.#eager ? { ...nodeInit, journalBesideBytesMin: 1 } : nodeInit,
      arenaBytes: ARENA_BYTES,
      pipeBytes: MIB,
      ports: (shard) => this.#portsOf(shard),
      failed: (shard, error) => this.#world.clock.soon(() => this.#died(life, shard, error)),
    });
    this.#system.start();
  }

  /** Stops the node instantly. */
  crash(kind: CrashKind): void {
    const system = this.#system;
    if (system === null) return;
    for (let shard = 0; shard < this.shards; shard++)
      if (!this.#dying.some((one) => one.shard === shard)) system.shard(shard).abandon();
    this.#system = null;
    this.#incarnation += 1;
    this.#world.crash(HOST, kind);
    this.#events.forgot(null);
  }

  /** Kills a shard's worker thread. */
  kill(shard: number): void {
    const life = this.#incarnation;
    this.#world.clock.soon(() => this.#died(life, shard, new Error('injected thread crash')));
  }

  /** Stops cleanly. `done` receives the actors that did not drain in time. */
  stop(done: (left: string[]) => void): void {
    const system = this.#system;
    if (system === null || this.#replacing) {
      this.crash('process');
      done(['everything']);
      return;
    }
    this.#stopping = true;
    const life = this.#incarnation;
    const deadline = this.#world.clock.monotonic() + STOP_MS_MAX;
    const left: string[] = [];
    const phases = system.shard(0).phases;
    const next = (): void => {
      if (life !== this.#incarnation) return;
      const phase = phases.shift();
      const remaining = Math.max(0, deadline - this.#world.clock.monotonic());
      if (phase === undefined) {
        this.crash('process');
        done(left);
      } else this.#drain(system, phase, remaining, left, next);
    };
    next();
  }

  #drain(system: InProcessShards, phase: number, remainingMs: number, left: string[], next: () => void): void {
    let open = this.shards;
    for (let shard = 0; shard < this.shards; shard++)
      system.shard(shard).drain(phase, remainingMs, (names) => {
        left.push(...names);
        open -= 1;
        if (open === 0) next();
      });
  }

  #portsOf(shard: number): Ports {
    const ports = this.#world.ports(HOST);
    this.#ports[shard] = ports;
    const { logger } = ports;
    const heard =
      (level: 'debug' | 'info' | 'warn' | 'error') =>
      (fields: Readonly<Record<string, unknown>>, message: string): void => {
        logger[level](fields, message);
        this.#events.logged(level, message, fields);
      };
    return {
      ...ports,
      disk: this.#tap.disk(ports.disk),
      network: this.#tap.network(ports.network),
      logger: { debug: heard('debug'), info: heard('info'), warn: heard('warn'), error: heard('error') },
    };
  }

  /** Mirrors the main thread's supervision: replaces the shard, or exits after too many crashes. */
  #died(life: number, shard: number, error: Error): void {
    if (life !== this.#incarnation || this.#dying.some((one) => one.shard === shard)) return;
    this.#events.shardDied(shard, error);
    this.#events.forgot(shard);
    const verdict = this.#crashes.record(shardSupervision, this.#world.clock.monotonic());
    // Overlapping shard replacements are not simulated; the process exits instead.
    if (verdict.directive !== 'restart' || this.#replacing || this.#stopping) {
      this.crash('process');
      this.#events.ended();
      return;
    }
    this.#dying.push({ shard, error });
    this.#replace(life, shard, verdict.waitMs);
  }

  #replace(life: number, shard: number, waitMs: number): void {
    this.#replacing = true;
    const ports = this.#ports[shard] as ThreadPorts;
    ports.end();
    const replace = (): void => {
      if (life !== this.#incarnation) return;
      this.#replacing = false;
      this.#dying = [];
      this.#system?.replace(shard);
    };
    this.#system?.kill(shard, () => ports.whenQuiet(() => this.#world.clock.after(waitMs, replace)));
  }
}

/** @param reserve keep the free space reserve. Without it, the node writes until ENOSPC. */
export function planOf(shards: number, now: number, life: number, reserve: boolean): ShardPlan {
  const { settings } = resolveSettings({
    machine: { cores: 2, memoryBytes: GIB, terminal: false },
    flags: {
      data: '/data',
      shards,
      'native.host': '0.0.0.0',
      'native.port': PORT,
      'kafka.host': '0.0.0.0',
      'kafka.port': KAFKA_PORT,
      insecure: true,
      'topics.partitions': 2,
      ...(reserve ? {} : { 'disk.freeBytesMin': 0, 'disk.freeRatioMin': 0 }),
    },
  });
  return {
    settings,
    version: '0.0.0',
    cluster: 'simulated',
    startedAt: id(now),
    memoryEpoch: id(life),
    folder: '/data',
    direct: true,
    listeners: [
      { name: 'native', title: 'native protocol', host: settings['native.host'], port: PORT },
      { name: 'kafka', title: 'Kafka', host: settings['kafka.host'], port: KAFKA_PORT },
    ],
    arenaBytes: ARENA_BYTES,
    heapBudgetBytes: HEAP_BUDGET_BYTES,
    rereadBytes: REREAD_BYTES,
  };
}
