/** One partition in a simulated cluster, driven step by step through the partition actor's own messages. */
import assert from 'node:assert/strict';
import { crc32c } from '@node-rs/crc32';
import { type CatalogRequest, type CatalogResponse, catalogAddress } from '../../../actors/catalog/contract.ts';
import {
  type Acks,
  type PartitionRequest,
  type PartitionResponse,
  partitionAddress,
} from '../../../actors/partition/contract.ts';
import {
  type TransactionsCall,
  type TransactionsReply,
  type TransactionsResponse,
  transactionsAddress,
} from '../../../actors/transactions/contract.ts';
import type { Address, Message } from '../../../runtime/actor.ts';
import type { Cell } from '../../../runtime/kernel/cell.ts';
import type { SimulatedDisk } from '../../../runtime/simulated/disk.ts';
import { transactionsOf } from '../../../src/core/transaction/hash.ts';
import { id, type NodeId, type PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { PartitionPlacement } from '../../../src/model/metadata/cluster.ts';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES, type BatchProducer, batchesIn } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { Records } from '../../../src/records/record.ts';
import { SimulatedCluster, type SimulatedClusterOptions } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';

type Unnumbered<Request> = Request extends unknown ? Omit<Request, 'request'> : never;

interface AppendOptions {
  readonly acks?: Acks;
  /** Size of the value; null for a tombstone. */
  readonly size?: number | null;
  readonly producer?: BatchProducer;
}

export const outcomeOf = (response: PartitionResponse): string =>
  response.type === 'refused' ? response.fault.code : response.type;

export class Scenario {
  readonly cluster: SimulatedCluster;
  readonly log: string[] = [];
  partition: PartitionId;

  /** Node 1 leads at first. */
  constructor(settings: Partial<TopicSettings> = {}, seed = 1, options: Partial<SimulatedClusterOptions> = {}) {
    this.cluster = new SimulatedCluster({
      ...options,
      seed,
      trace: (line) => line.includes('"actor"') && this.log.push(line),
    });
    this.heal();
    [this.partition] = this.createTopic('subject', [[1, 2, 3]], settings) as [PartitionId];
  }

  get placement(): PartitionPlacement {
    return this.cluster.state.placementOf(this.partition) as PartitionPlacement;
  }

  get leader(): number {
    return this.placement.group.leader ?? 0;
  }

  node(node: number): SimulatedNode {
    return this.cluster.nodes[node - 1] as SimulatedNode;
  }

  disk(node: number): SimulatedDisk {
    return this.cluster.world.disk(`n${node}`);
  }

  cell(node: number, partition = this.partition): Cell | undefined {
    return this.node(node).shards.flatMap(({ router }) => router.cells.get(`partition/${partition}`) ?? [])[0];
  }

  logged(pattern: RegExp): boolean {
    return this.log.some((line) => pattern.test(line));
  }

  until(condition: () => boolean): void {
    this.cluster.runUntil(condition, 60_000, String(condition));
    assert.deepEqual(this.cluster.violations, []);
  }

  wait(ms: number): void {
    this.until(this.cluster.spawn(this.cluster.sleep(ms)));
  }

  isolate(node: number): void {
    for (const { name } of this.cluster.nodes) {
      this.cluster.network.cut(`n${node}`, name);
      this.cluster.network.cut(name, `n${node}`);
    }
  }

  /** Starts all nodes and waits until every replica is in sync. */
  heal(): void {
    this.cluster.network.heal();
    for (const node of this.cluster.nodes) this.cluster.start(node);
    this.wait(500);
    this.until(() => this.cluster.problems.length === 0);
    this.wait(100);
  }

  /** Returns a function that waits for the result. */
  #later<Result>(start: (done: (result: Result) => void) => void): () => Result {
    const results: Result[] = [];
    start((result) => results.push(result));
    return () => {
      this.until(() => results.length > 0);
      return results[0] as Result;
    };
  }

  #send(to: Address<never>, message: Message): () => Message {
    return this.#later((done) => this.node(to.node).ask(to as Address, message, done));
  }

  send(node: number, message: Unnumbered<PartitionRequest>): () => PartitionResponse {
    return this.#send(partitionAddress(id(node), this.partition), message) as () => PartitionResponse;
  }

  ask(node: number, message: Unnumbered<PartitionRequest>): PartitionResponse {
    return this.send(node, message)();
  }

  catalog(message: Unnumbered<CatalogRequest>): CatalogResponse {
    const response = this.#send(catalogAddress(id(2)), message)() as CatalogResponse;
    assert.notEqual(response.type, 'refused', JSON.stringify(response));
    return response;
  }

  transact(ask: TransactionsCall & { readonly transaction: string }): TransactionsReply {
    const log = transactionsOf(ask.transaction);
    const coordinator = transactionsAddress(this.cluster.state.groupOf(id(log))?.leader as NodeId, log);
    const message = { type: 'transact', ask };
    const { result } = this.#send(coordinator, message)() as TransactionsResponse;
    assert(result.ok, JSON.stringify(result));
    return result.value;
  }

  createTopic(name: string, replicas: number[][], settings: Partial<TopicSettings> = {}): readonly PartitionId[] {
    const assignments = replicas as NodeId[][];
    const response = this.catalog({
      type: 'create',
      name,
      partitions: replicas.length,
      settings,
      assignments,
      onDemand: false,
    });
    assert(response.type === 'changed');
    return response.topic.partitions;
  }

  move(...replicas: number[]): void {
    this.catalog({
      type: 'cluster',
      command: { kind: 'move', moves: [{ partition: this.partition, replicas: replicas as NodeId[] }] },
    });
    this.heal();
  }

  batch(
    keys: readonly string[],
    { acks = 'all', size = 10, producer }: AppendOptions = {},
  ): Unnumbered<PartitionRequest> {
    const builder = new BatchBuilder(256);
    for (const key of keys)
      builder.add(this.cluster.world.clock.now(), key, size === null ? null : new Uint8Array(size));
    return { type: 'append', acks, bytes: builder.finish(crc32c, producer && { producer }) };
  }

  /** Appends one batch at the leader and returns its offset. */
  append(keys: readonly string[], options?: AppendOptions): number {
    const response = this.ask(this.leader, this.batch(keys, options));
    assert(response.type === 'appended', JSON.stringify(response));
    return response.baseOffset;
  }

  /** The keys that a replica serves, ending with the fault's code if a read fails. */
  keys(node: number): string[] {
    this.wait(50);
    const described = this.ask(node, { type: 'describe' });
    assert(described.type === 'described');
    const keys: string[] = [];
    for (let offset = described.begin; offset < described.end; ) {
      const read = this.ask(node, { type: 'read', offset, bytesMax: MIB, follower: true });
      if (read.type !== 'records') return [...keys, outcomeOf(read)];
      for (const batch of batchesIn(read.bytes)) {
        const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
        while (!records.control && records.next())
          if (records.offset >= offset) keys.push(Buffer.from(records.key ?? []).toString());
      }
      assert(read.next > offset);
      offset = read.next;
    }
    return keys;
  }

  stop(node: number): void {
    this.#later<void>((done) => this.node(node).stop(() => done()))();
  }

  files(node: number): string[] {
    return this.#later<string[]>((done) =>
      this.disk(node).list(`partitions/${this.partition}`, (_error, entries = []) =>
        done(entries.map(({ name }) => name)),
      ),
    )();
  }
}
