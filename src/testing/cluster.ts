/** A real cluster of local processes with fault injection that needs no root. */
import { randomUUID } from 'node:crypto';
import { cp, lstat, mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Settings } from '../settings/settings.ts';
import { flipBit, largestSegment } from './disk-damage.ts';
import { portsIn } from './free-ports.ts';
import { NO_FAULTS } from './injected-faults.ts';
import { TestNode } from './test-node.ts';

export interface ClusterOptions {
  /** 1 to 9. Default: 3. */
  readonly nodes?: number;
  /** Settings of every node, or of the node with the given id. A `*.port` of 0 becomes a free port that survives restarts. */
  readonly settings?: Partial<Settings> | ((node: number) => Partial<Settings>);
  /** The first and the last port that the nodes may get. No other cluster may use the range at the same time. */
  readonly ports?: readonly [first: number, last: number] | undefined;
  /** The first {@link TestNode.checkout} of every node. */
  readonly checkout?: string | undefined;
}

/**
 * Starts a cluster on free loopback ports and temporary folders, and resolves once all nodes are ready.
 * @example
 * const cluster = await startCluster();
 * await cluster.kill(1);
 * await cluster.stop();
 */
export async function startCluster({ nodes = 3, ...options }: ClusterOptions = {}): Promise<TestCluster> {
  if (!Number.isInteger(nodes) || nodes < 1 || nodes > 9) throw new RangeError(`nodes is ${nodes}; expected 1 to 9`);
  portsIn(options.ports);
  const cluster = new TestCluster(await mkdtemp(join(tmpdir(), 'callboard-cluster-')), options);
  try {
    await cluster.addNodes(nodes);
    return cluster;
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}

/** A cluster of local processes, into which a test can inject faults. Nodes are numbered from 1. */
export class TestCluster {
  readonly nodes: TestNode[] = [];
  readonly #folder: string;
  readonly #settings: NonNullable<ClusterOptions['settings']>;
  readonly #checkout: string | undefined;
  readonly #takePorts: (count?: number) => Promise<number>;
  readonly #name = randomUUID();
  readonly #backedUp = new Set<number>();

  constructor(folder: string, { settings = {}, checkout, ports }: ClusterOptions) {
    this.#takePorts = portsIn(ports);
    this.#checkout = checkout;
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

  /** Starts more nodes, which join the cluster. */
  async addNodes(count: number): Promise<void> {
    for (let added = 0; added < count; added++) this.nodes.push(await this.#createNode(this.nodes.length + 1));
    const added = this.nodes.slice(this.nodes.length - count);
    for (const node of added) node.settings = { 'cluster.join': this.nodes.map(nameOf).join(), ...node.settings };
    await Promise.all(added.map((node) => node.start()));
    await Promise.all(added.map((node) => node.ready()));
  }

  /** Ends the node as `kill -9` does. It stays down until {@link heal} or {@link restart}. */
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

  /** Delays the disk writes of the node by `delayMs` until {@link heal}. */
  slowDisk(id: number, delayMs: number): void {
    this.node(id).inject({ diskDelayMs: delayMs });
  }

  /** No write or fsync of the node completes until {@link heal}. */
  hungDisk(id: number): void {
    this.node(id).inject({ diskHung: true });
  }

  /** The node finds no free space, and its writes fail with ENOSPC, until {@link heal}. */
  fullDisk(id: number): void {
    this.node(id).inject({ diskFull: true });
  }

  /** The node's wall clock is ahead by `ms`, or behind if that is negative, until {@link heal}. */
  shiftClock(id: number, ms: number): void {
    this.node(id).inject({ clockErrorMs: ms });
  }

  /** Drops the traffic between two nodes, in addition to any other broken links. Both still reach the others. */
  brokenLink(one: number, other: number): void {
    if (one === other) throw new RangeError(`a link needs two different nodes, but both are ${one}`);
    const ends = [this.node(one), this.node(other)] as const;
    for (const [node, peer] of [ends, [ends[1], ends[0]] as const])
      node.inject({ blocked: [...node.faults.blocked, nameOf(peer)] });
  }

  /**
   * Stops the node and flips one bit in a file. The node stays down until {@link heal} or {@link restart}.
   * @param file a path within the data folder. Default: the largest segment.
   * @returns the path of the damaged file.
   */
  async corruptFile(id: number, file?: string): Promise<string> {
    const node = this.node(id);
    await node.stop();
    const path = join(dataOf(node), file ?? (await largestSegment(dataOf(node))));
    await flipBit(path);
    return path;
  }

  /** Copies the node's data folder for {@link restoreBackup}. A running node is stopped for that, and started again. */
  async backUp(id: number): Promise<void> {
    const node = this.node(id);
    const wasRunning = node.pid !== undefined;
    await node.stop();
    await replaceFolder(this.#backupOf(id), dataOf(node));
    this.#backedUp.add(id);
    if (wasRunning) await this.restart(id);
  }

  /** Kills the node and puts its latest backup in place. The node stays down until {@link heal} or {@link restart}. */
  async restoreBackup(id: number): Promise<void> {
    const node = this.node(id);
    if (!this.#backedUp.has(id)) throw new Error(`node ${id} has no backup; call backUp(${id}) first`);
    await node.kill();
    await replaceFolder(dataOf(node), this.#backupOf(id));
  }

  /** Ends all pauses and all network, disk and clock faults, starts the nodes that are down, and resolves once every node is ready. */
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

  #backupOf(id: number): string {
    return join(this.#folder, `backup-${id}`);
  }

  async #createNode(id: number): Promise<TestNode> {
    const given = typeof this.#settings === 'function' ? this.#settings(id) : this.#settings;
    const port = given['cluster.port'] || (await this.#takePorts(given.shards ?? 1));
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
      if (key.endsWith('.port') && settings[key] === 0) settings[key] = await this.#takePorts();
    return new TestNode(id, settings, this.#checkout);
  }
}

async function replaceFolder(target: string, source: string): Promise<void> {
  await rm(target, { recursive: true, force: true });
  // The lock of a killed node is a socket, which cannot be copied.
  await cp(source, target, { recursive: true, filter: async (path) => !(await lstat(path)).isSocket() });
}

const dataOf = (node: TestNode): string => node.settings.data as string;
const nameOf = (node: TestNode): string => node.settings['cluster.advertised'] as string;
