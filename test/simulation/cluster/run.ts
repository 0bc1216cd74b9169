/** What the clients of one cluster workload share: the cluster, the phase of the run, and what they have checked. */
import type { Network } from '../../../runtime/ports.ts';
import type { SeededRandom } from '../../../runtime/simulated/random.ts';
import type { Topic, TopicSettings } from '../../../src/model/topics/topic.ts';
import type { SimulatedCluster, Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';

export const CLIENT_HOST = 'clients';
/** Once the faults have ended, anything that is promised must happen within this time. */
export const RECOVERY_MS_MAX = 60_000;

export class Run {
  readonly cluster: SimulatedCluster;
  readonly random: SeededRandom;
  readonly network: Network;
  /** How often each case was checked. */
  readonly marks: Record<string, number> = {};
  /** `calm` precedes the first fault, and `stopping` follows the end of the last. */
  phase: 'calm' | 'faults' | 'stopping' = 'calm';
  /** If set, clients connect only to this node. */
  home: SimulatedNode | null = null;
  /** A step of maintenance is near or under way, so clients should keep requests in flight. */
  isBusy = false;

  constructor(cluster: SimulatedCluster) {
    this.cluster = cluster;
    this.random = cluster.world.random.fork();
    this.network = cluster.world.internet.host(CLIENT_HOST);
  }

  get stopping(): boolean {
    return this.phase === 'stopping';
  }

  /** Unix ms. */
  get now(): number {
    return this.cluster.world.clock.now();
  }

  pickNode(): SimulatedNode {
    return this.home ?? this.cluster.pick(this.cluster.nodes);
  }

  mark(name: string, count = 1): void {
    if (count > 0) this.marks[name] = (this.marks[name] ?? 0) + count;
  }

  check(holds: boolean, violation: string): void {
    if (!holds) this.cluster.violate(violation);
  }

  *createTopic(name: string, partitions = 1, settings: Partial<TopicSettings> = {}): Task<Topic> {
    const client = this.cluster.client(name);
    const { topic } = yield* this.cluster.call(client, { call: 'createTopic', name, partitions, settings });
    client.leave(false);
    return topic;
  }

  /** Repeats an attempt, with pauses, until it gives a result. */
  *retry<T>(attempt: () => Task<T | null>): Task<T> {
    for (;;) {
      const result = yield* attempt();
      if (result !== null) return result;
      yield* this.cluster.sleep(20, 300);
    }
  }

  /** Runs tasks side by side until all have finished. */
  *all(tasks: readonly Task<unknown>[]): Task {
    const running = tasks.map((task) => this.cluster.spawn(task));
    while (!running.every((isDone) => isDone())) yield* this.cluster.sleep(100);
  }

  /** Waits until nothing is missing. Anything that stays missing without faults is a violation. */
  *expectAll(what: string, missing: () => readonly unknown[]): Task {
    for (let waitedMs = 0; missing().length > 0; waitedMs += this.stopping ? 200 : 0) {
      if (waitedMs >= RECOVERY_MS_MAX) return this.cluster.violate(`${what}: ${missing().slice(0, 10).join(', ')}`);
      yield* this.cluster.sleep(200);
    }
  }
}

/** Counts how often each value was added. */
export class Tally {
  readonly #counts = new Map<string, number>();

  get size(): number {
    return this.#counts.size;
  }

  /** Returns the new count. */
  add(value: string): number {
    this.#counts.set(value, this.count(value) + 1);
    return this.count(value);
  }

  count(value: string): number {
    return this.#counts.get(value) ?? 0;
  }

  lacking(values: Iterable<string>): string[] {
    return [...values].filter((value) => !this.#counts.has(value));
  }
}
