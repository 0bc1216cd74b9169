/** Simulated nodes with all protocols, whose disks and links a test can slow down. */

import { kafkaSessionFactory } from '../../../actors/listener/kafka.ts';
import type { CrashKind } from '../../../runtime/simulated/disk.ts';
import { SimulatedCluster, type SimulatedClusterOptions, type Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import { amqp } from '../amqp/workload.ts';
import { Run } from '../cluster/run.ts';
import { Programs } from '../jobs/programs.ts';
import { mqtt } from '../mqtt/workload.ts';
import { rocketmq } from '../rocketmq/workload.ts';
import { KAFKA_PORT } from '../transactions/client.ts';
import { SlowDevice } from './device.ts';

export const INTERVAL = { 'topics.durability': 'interval' } as const;
export const PATIENCE_MS = 120_000;

export class Site {
  readonly cluster: SimulatedCluster;
  readonly run: Run;
  readonly programs: Programs;
  readonly devices: readonly SlowDevice[];
  #names = 0;

  /** By default, a standalone node with one shard. */
  constructor(
    settings: SimulatedClusterOptions['settings'] = {},
    { nodes = 1, shards = 1, seed = 1, diskMs = 0 } = {},
  ) {
    const protocols = { 'mqtt.enabled': true, 'amqp.enabled': true, 'rocketmq.enabled': true, 'kafka.enabled': true };
    const cluster = new SimulatedCluster({
      seed,
      nodes,
      standalone: nodes === 1,
      shards: () => shards,
      settings: { ...protocols, 'groups.initialRebalanceMs': 0, 'topics.partitions': 1, ...settings },
      listeners: [
        ...[mqtt, amqp, rocketmq].flatMap(({ listeners = [] }) => listeners),
        { name: 'kafka', port: KAFKA_PORT, setup: () => kafkaSessionFactory },
      ],
    });
    this.cluster = cluster;
    this.run = new Run(cluster);
    this.run.home = this.node;
    this.programs = new Programs(cluster);
    this.devices = cluster.nodes.map(() => new SlowDevice());
    for (const [index, { name }] of cluster.nodes.entries()) cluster.world.disk(name).device = this.devices[index];
    this.diskMs = diskMs;
    cluster.runUntil(() => cluster.problems.length === 0, PATIENCE_MS, 'the start');
  }

  get node(): SimulatedNode {
    return this.cluster.nodes[0] as SimulatedNode;
  }

  get device(): SlowDevice {
    return this.devices[0] as SlowDevice;
  }

  get now(): number {
    return this.cluster.world.clock.monotonic();
  }

  set diskMs(ms: number) {
    for (const device of this.devices) device.delayMs = ms;
  }

  restart(kind: CrashKind): void {
    const { cluster, node } = this;
    node.crash(kind);
    cluster.start(node);
    cluster.runUntil(() => cluster.problems.length === 0, PATIENCE_MS, 'the restart');
  }

  /** Makes the fsyncs of one shard's journal lag behind the others, until the result is removed. */
  delayJournal(shard: number, ms: number): { remove(): void } {
    const path = (name: string) => name.startsWith(`journal/${shard}-`);
    return this.cluster.world.disk('n1').faults.add({ operations: ['sync'], effect: { kind: 'slow', ms }, path });
  }

  newName(): string {
    return `name${++this.#names}`;
  }

  /** Advances time until the work has ended. */
  async finish<T>(work: Task<T> | Promise<T>): Promise<T> {
    if (work instanceof Promise) return this.programs.run(work, 10 * PATIENCE_MS);
    let result: T | undefined;
    const keep = function* (): Task {
      result = yield* work;
    };
    await this.finish(this.programs.perform(keep()));
    return result as T;
  }

  sleep(ms: number): Promise<void> {
    return this.finish(this.cluster.sleep(ms));
  }
}

/** Performs an operation once, and can be repeated. */
export type Action = () => Task<unknown> | Promise<unknown>;
/** Connects the clients of an operation, and declares what it takes for granted. */
export type Operation = (site: Site) => Task<Action> | Promise<Action>;
