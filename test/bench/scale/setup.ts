/** The nodes of one side of the scaling benchmark, and what a run on them costs. Linux only. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { GIB } from '../../../src/model/limits.ts';
import { startCluster } from '../../../src/testing/cluster.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { TestNode } from '../../support/node.ts';
import type { Run } from '../small/loads.ts';
import type { Site } from '../small/servers.ts';
import type { Workload } from './loads.ts';

export const COUNTERS = ['actor_messages', 'shard_messages', 'queue_records_decoded', 'queue_records_matched'] as const;

export interface Cost {
  /** Messages per second. */
  readonly rate: number;
  /** CPU µs per message: of all threads, and of the busiest. */
  readonly cpu: number;
  readonly busiest: number;
}

interface Moment {
  readonly ms: number;
  readonly messages: number;
}

const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

/** The CPU time of each thread in µs. Unlike /proc/PID/stat, this is not rounded to ticks. */
function threadTimes(pids: readonly number[]): Map<string, number> {
  const paths = pids.flatMap((pid) => readdirSync(`/proc/${pid}/task`).map((thread) => `/proc/${pid}/task/${thread}`));
  return new Map(
    paths.flatMap((path) => {
      try {
        return [[path, Number.parseInt(readFileSync(`${path}/schedstat`, 'utf8'), 10) / 1_000] as const];
      } catch {
        // The thread has just ended.
        return [];
      }
    }),
  );
}

export class Setup implements AsyncDisposable {
  readonly #nodes: { readonly pid: number; readonly adminPort: number }[] = [];
  readonly #cleanup = new AsyncDisposableStack();
  readonly #runs: Run[] = [];

  /** Starts unconnected nodes, and divides the workload's clients among them. */
  async start(workload: Workload, site: Site, nodes: number, shards: number, checkout?: string): Promise<void> {
    for (let index = 0; index < nodes; index++) {
      const first = await freePorts(3);
      const ports = { mqtt: first, amqp: first + 1, rocketmq: first + 2 };
      const flags = Object.entries(ports).map(([protocol, port]) => `--${protocol}-port=${port}`);
      const node = await TestNode.start({
        shards,
        data: join(site.below, String(first)),
        flags: [...flags, `--memory=${shards}GiB`, '--log-level=warn'],
        ...(checkout !== undefined && { bin: join(checkout, 'bin', 'callboard.js') }),
      });
      this.#nodes.push(node);
      this.#cleanup.defer(() => node.dispose());
      const part = (count: number): number => Math.floor((count + index) / nodes);
      const brokers = [`127.0.0.1:${node.kafkaPort}`];
      const server = { name: '', pids: [], brokers, ports: { ...ports, native: node.port }, stop: async () => {} };
      this.#runs.push(await workload.load(part)(server, site));
    }
  }

  /** Starts a cluster, whose topics have three replicas. */
  async startCluster(workload: Workload, site: Site, nodes: number, shards: number, checkout?: string): Promise<void> {
    const listeners = { 'mqtt.port': 0, 'amqp.port': 0 };
    // With all nodes on a few cores, the default timeout would take a busy node for a failed one.
    const settings = { ...listeners, shards, memory: shards * GIB, 'cluster.failureTimeoutMs': 10_000 };
    const cluster = await startCluster({ nodes, settings, checkout });
    this.#cleanup.defer(() => cluster.stop());
    const portsOf = (name: 'admin' | 'mqtt' | 'amqp'): number[] =>
      cluster.nodes.map((node) => node.settings[`${name}.port`] as number);
    for (const [index, adminPort] of portsOf('admin').entries())
      this.#nodes.push({ pid: cluster.node(index + 1).pid as number, adminPort });
    const allPorts = { mqtt: portsOf('mqtt'), amqp: portsOf('amqp') };
    const server = { name: '', pids: [], brokers: cluster.brokers, allPorts, stop: async () => {} };
    this.#runs.push(await workload.load((count) => count)(server, site));
  }

  async measure(seconds: number): Promise<Cost> {
    const pids = this.#nodes.map(({ pid }) => pid);
    const { rate, first, last, ms } = await this.#run(seconds, async () => threadTimes(pids));
    const times = [...last].map(([thread, time]) => (1_000 * (time - (first.get(thread) ?? 0))) / ms / rate);
    return { rate, cpu: sum(times), busiest: Math.max(...times) };
  }

  /** Returns the {@link COUNTERS} per message. A scrape costs CPU time, so this takes a run of its own. */
  async count(seconds: number): Promise<number[]> {
    const scrape = async (): Promise<number[]> => {
      const pages = await Promise.all(
        this.#nodes.map(async ({ adminPort }) => (await fetch(`http://127.0.0.1:${adminPort}/metrics`)).text()),
      );
      return COUNTERS.map((name) => {
        const found = [...pages.join('').matchAll(new RegExp(`^callboard_${name}_total\\S* (\\S+)`, 'gm'))];
        return found.length === 0 ? Number.NaN : sum(found.map(([, value]) => Number(value)));
      });
    };
    const { rate, first, last, ms } = await this.#run(seconds, scrape);
    return last.map((value, index) => (1_000 * (value - (first[index] as number))) / ms / rate);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#cleanup.disposeAsync();
  }

  /** Takes a reading when the last node's load has become steady, and another when the first one ends. */
  async #run<Reading>(seconds: number, read: () => Promise<Reading>) {
    const reports = this.#runs.map((): Moment[] => []);
    const readings: { readonly ms: number; readonly reading: Promise<Reading> }[] = [];
    await Promise.all(
      this.#runs.map((run, index) =>
        run(seconds, (messages) => {
          const ms = performance.now();
          const count = reports[index]?.push({ ms, messages });
          const isDue = count === 1 ? reports.every(({ length }) => length === 1) : readings.length === 1;
          if (isDue) readings.push({ ms, reading: read() });
        }),
      ),
    );
    const [start, end] = readings;
    if (start === undefined || end === undefined) throw new Error('the loads did not overlap; use a longer --seconds');
    const rateOf = ([a, b]: Moment[]): number => (a && b ? (1_000 * (b.messages - a.messages)) / (b.ms - a.ms) : 0);
    return {
      rate: sum(reports.map(rateOf)),
      first: await start.reading,
      last: await end.reading,
      ms: end.ms - start.ms,
    };
  }
}
