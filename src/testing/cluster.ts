/** A real cluster of local processes with fault injection that needs no root. */
import { randomUUID } from 'node:crypto';
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Settings } from '../settings.ts';
import { freePorts } from './free-ports.ts';
import { NO_FAULTS } from './injected-faults.ts';
import { TestNode } from './test-node.ts';

export interface ClusterOptions {
  /** 1 to 9. Default: 3. */
  readonly nodes?: number;
  /** Settings of every node, or of the node with the given id. A `*.port` of 0 becomes a free port that survives restarts. */
  readonly settings?: Partial<Settings> | ((node: number) => Partial<Settings>);
}

/**
 * Starts a cluster on free loopback ports and temporary folders, and resolves once all nodes are ready.
 * @example
 * const cluster = await startCluster();
 * await cluster.kill(1);
 * await cluster.stop();
 */
export async function startCluster({ nodes = 3, settings = {} }: ClusterOptions = {}): Promise<TestCluster> {
  if (!Number.isInteger(nodes) || nodes < 1 || nodes > 9) throw new RangeError(`nodes is ${nodes}; expected 1 to 9`);
  const cluster = new TestCluster(await mkdtemp(join(tmpdir(), 'callboard-cluster-')), settings);
  try {
    await cluster.addNodes(nodes);
    return cluster;
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}

/** Nodes are numbered from 1. */
export class TestCluster {
  readonly nodes: TestNode[] = [];
  readonly #folder: string;
  readonly #settings: NonNullable<ClusterOptions['settings']>;
  readonly #name = randomUUID();

  constructor(folder: string, settings: NonNullable<ClusterOptions['settings']>) {
    this.#folder = folder;
    this.#settings = settings;
  }

  /** Addresses for the Callboard client. */
  get servers(): string[] {
    return this.nodes.map(({ server }) => server);
  }

  /** Bootstrap addresses for Kafka clients. */
  get brokers(): string[] {
    return this.nodes.map(({ broker }) => broker);
  }

  node(id: number): TestNode {
    const node = this.nodes[id - 1];
    if (node === undefined) throw new RangeError(`node is ${id}; expected 1 to ${this.nodes.length}`);
    return node;
  }

  async addNodes(count: number): Promise<void> {
    for (let added = 0; added < count; added++) this.nodes.push(await this.#createNode(this.nodes.length + 1));
    const added = this.nodes.slice(this.nodes.length - count);
    for (const node of added) node.settings = { 'cluster.join': this.nodes.map(nameOf).join(), ...node.settings };
    await Promise.all(added.map((node) => node.start()));
    await Promise.all(added.map((node) => node.ready()));
  }

  kill(id: number): Promise<void> {
    return this.node(id).kill();
  }

  /** Starts nodes that are down, and resolves once they have joined again. */
  async restart(...ids: number[]): Promise<void> {
    await Promise.all(ids.map((id) => this.node(id).start()));
    await Promise.all(ids.map((id) => this.node(id).ready()));
  }

  /** Freezes the node's process until {@link heal}. */
  pause(id: number): void {
    this.node(id).pause();
  }

  /** Cuts these nodes off from the others, replacing any earlier partition. Clients still reach every node. */
  partition(...ids: number[]): void {
    const isolated = ids.map((id) => this.node(id));
    for (const node of this.nodes)
      node.inject({
        blocked: this.nodes.filter((other) => isolated.includes(other) !== isolated.includes(node)).map(nameOf),
      });
  }

  slowDisk(id: number, delayMs: number): void {
    this.node(id).inject({ diskDelayMs: delayMs });
  }

  /** Ends all pauses, partitions and disk delays, restarts killed nodes, and resolves once every node is ready. */
  async heal(): Promise<void> {
    for (const node of this.nodes) {
      node.resume();
      node.inject(NO_FAULTS);
    }
    await Promise.all(this.nodes.filter(({ pid }) => pid === undefined).map((node) => node.start()));
    await Promise.all(this.nodes.map((node) => node.ready()));
  }

  /** Kills all nodes and deletes the temporary folders. */
  async stop(): Promise<void> {
    await Promise.all(this.nodes.map((node) => node.kill()));
    await rm(this.#folder, { recursive: true, force: true });
  }

  async #createNode(id: number): Promise<TestNode> {
    const given = typeof this.#settings === 'function' ? this.#settings(id) : this.#settings;
    const port = given['cluster.port'] || (await freePorts(given.shards ?? 1));
    const settings: Record<string, unknown> = {
      data: join(this.#folder, `node-${id}`),
      shards: 1,
      'native.port': 0,
      'kafka.port': 0,
      'admin.port': 0,
      'cluster.name': this.#name,
      'cluster.advertised': `127.0.0.1:${port}`,
      ...given,
      'cluster.port': port,
    };
    for (const key of Object.keys(settings))
      if (key.endsWith('.port') && settings[key] === 0) settings[key] = await freePorts();
    return new TestNode(id, settings);
  }
}

const nameOf = (node: TestNode): string => node.settings['cluster.advertised'] as string;
