/** The clients of one partition in the cluster simulation, and the checks on what they observe. */
import { crc32c } from '@node-rs/crc32';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../../../actors/partition/contract.ts';
import { id, type Offset, type PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { BATCH_HEADER_BYTES, batchesIn, readNextOffset } from '../../records/batch.ts';
import { BatchBuilder } from '../../records/batch-builder.ts';
import { Records } from '../../records/record.ts';
import type { Acks, ProduceRequest } from '../../requests/calls/produce.ts';
import type { Request } from '../../requests/request.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import type { SimulatedClient } from './client.ts';
import { CALL_TIMEOUT_MS, type SimulatedCluster, type Task } from './cluster.ts';
import type { SimulatedNode } from './node.ts';

/** Key of the records sent with `acks: 'leader'`. A failover may lose them, and compaction removes most. */
const ASYNC_KEY = 'async';
/** Large enough to bypass the journal. */
const LARGE_VALUE = new Uint8Array(70_000);
const REPAIR_MS = 500;

export class PartitionWorkload {
  readonly id: PartitionId;
  /** Set once the controller has announced an unclean recovery, which may lose data. */
  mayLoseData = false;
  stopping = false;
  acknowledged = 0;
  recordsRead = 0;
  readonly #cluster: SimulatedCluster;
  readonly #name: string;
  readonly #address: TopicIdPartition;
  readonly #hasRetention: boolean;
  /** The key of every record that was acknowledged or read, by offset. */
  readonly #committed = new Map<number, string>();
  readonly #offsetOfKey = new Map<string, number>();
  /** No end offset reported from now on may be lower. */
  #knownEnd = 0;

  constructor(cluster: SimulatedCluster, topic: Topic, index: number) {
    this.id = topic.partitions[index] as PartitionId;
    this.#cluster = cluster;
    this.#name = `${topic.name}-${this.id}`;
    this.#address = { topic: topic.id, partition: id(index) };
    this.#hasRetention = topic.settings.retentionBytes >= 0;
  }

  tasks(): Task[] {
    return [this.#produce(), this.#produceAsync(), this.#consume(), this.#checkEndOffsets(), this.#commitOffsets()];
  }

  /** Reads the whole log, and checks that everything acknowledged or read earlier is still there. */
  *verify(): Task {
    const client = this.#client('verifier');
    const end = yield* this.#lookUp(client, 'end');
    if (end < this.#knownEnd) this.#violate(`the log ends at ${end}, but ${this.#knownEnd} was committed`);
    for (let offset = 0; offset < end; ) offset = yield* this.#fetch(client, offset);
    client.leave(false);
  }

  /** Reads each replica of a pair, so that unnoticed damage is repaired while the only other copy is still running. */
  *readPair(): Task {
    const cluster = this.#cluster;
    const assigned = cluster.state.placementOf(this.id)?.assigned ?? [];
    for (const node of cluster.nodes.filter((one) => assigned.length === 2 && assigned.includes(one.id))) {
      for (let offset = 0, end = 1; offset < end; ) {
        const log = yield* this.#ask(node, { type: 'describe', request: 0 });
        if (log.type === 'described') [offset, end] = [Math.max(offset, log.begin), log.end];
        const read = yield* this.#ask(node, {
          type: 'read',
          request: 0,
          offset: id(offset),
          bytesMax: MIB,
          follower: true,
        });
        if (read.type === 'records' && read.next > offset) offset = read.next;
        else yield* cluster.sleep(100);
      }
    }
  }

  *#ask(node: SimulatedNode, request: PartitionRequest): Task<PartitionResponse> {
    const responses: unknown[] = [];
    yield (resume) =>
      node.ask(partitionAddress(node.id, this.id), request, (response) => {
        responses.push(response);
        this.#cluster.world.clock.soon(resume);
      });
    return responses[0] as PartitionResponse;
  }

  /** Writes one record and commits one offset, without retries. Returns what failed, or null. */
  *probe(client: SimulatedClient): Task<string | null> {
    const [produced] = yield* this.#cluster.pipeline(client, [
      this.#request(this.#batch([ASYNC_KEY]).finish(crc32c), 'all'),
    ]);
    const part = produced?.parts[0];
    if (part === undefined || 'fault' in part)
      return `a write to ${this.#name} failed: ${part?.fault.message ?? 'no response'}`;
    const offsets = [{ ...this.#address, offset: part.baseOffset }];
    const group = `probe-${part.baseOffset}`;
    const commit = { call: 'commit', group, member: '', epoch: -1, offsets } as const;
    let failure = yield* this.#tryCommit(client, commit);
    // The commit may be the first to read a state log that an earlier fault has damaged.
    if (failure?.includes('waiting for a repair')) {
      yield* this.#cluster.sleep(REPAIR_MS);
      failure = yield* this.#tryCommit(client, commit);
    }
    return failure && `the coordinator of ${group} took no commit: ${failure}`;
  }

  *#tryCommit(client: SimulatedClient, commit: Request): Task<string | null> {
    let failure: string | null = null;
    yield (resume) =>
      client.call(commit, CALL_TIMEOUT_MS, (outcome) => {
        const isTaken = outcome.type === 'reply' && outcome.reply.call === 'commit' && !outcome.reply.parts[0]?.fault;
        failure = isTaken ? null : JSON.stringify(outcome);
        this.#cluster.world.clock.soon(resume);
      });
    return failure;
  }

  /** An idempotent producer that pipelines batches and retries each until it is acknowledged. */
  *#produce(): Task {
    const cluster = this.#cluster;
    const client = this.#client('producer');
    const { producerId, epoch: producerEpoch } = yield* cluster.call(client, { call: 'producer' });
    for (let sequence = 0; !this.stopping; ) {
      let pending = Array.from({ length: sequence === 0 ? 1 : cluster.pick([1, 1, 2, 3]) }, () => {
        const keys = Array.from({ length: cluster.pick([1, 2, 3]) }, (_, index) => `${producerId}/${sequence + index}`);
        const batch = this.#batch(keys).finish(crc32c, {
          producer: { producerId, producerEpoch, baseSequence: sequence },
        });
        sequence += keys.length;
        return { keys, request: this.#request(batch, 'all') };
      });
      while (pending.length > 0) {
        const replies = yield* cluster.pipeline(
          client,
          pending.map(({ request }) => request),
        );
        // After a sequence error on any batch, librdkafka raises its epoch and sends stored batches again.
        const fatal = replies
          .flatMap((reply) => reply?.parts ?? [])
          .find((part) => 'fault' in part && !part.fault.retryable);
        if (fatal && 'fault' in fatal) {
          this.#violate(`the producer got ${fatal.fault.code}: ${fatal.fault.message}`);
          return yield* this.#produce();
        }
        pending = pending.filter(({ keys }, index) => {
          const part = replies[index]?.parts[0];
          cluster.trace(
            `${this.#name}: produce ${keys}: ${part && ('fault' in part ? part.fault.message : part.baseOffset)}`,
          );
          if (part === undefined || 'fault' in part) return true;
          for (const [delta, key] of keys.entries()) this.#observe(part.baseOffset + delta, key);
          this.acknowledged += keys.length;
          // Some responses count as lost, so that a new leader sees retries of batches that its predecessor stored.
          return cluster.world.random.chance(0.15);
        });
        if (pending.length > 0) yield* cluster.reconnect(client);
      }
      yield* cluster.sleep(0, 1_200);
    }
  }

  *#produceAsync(): Task {
    const client = this.#client('async');
    while (!this.stopping) {
      yield* this.#cluster.pipeline(client, [this.#request(this.#batch([ASYNC_KEY]).finish(crc32c), 'leader')]);
      yield* this.#cluster.sleep(0, 3_000);
    }
  }

  *#consume(): Task {
    const client = this.#client('consumer');
    for (let offset = 0; !this.stopping; ) {
      offset = yield* this.#fetch(client, offset);
      yield* this.#cluster.sleep(0, 1_500);
    }
  }

  *#checkEndOffsets(): Task {
    const client = this.#client('offsets');
    while (!this.stopping) {
      const known = this.#knownEnd;
      const end = yield* this.#lookUp(client, 'end');
      if (end < known) this.#violate(`the end offset went back from ${known} to ${end}`);
      this.#knownEnd = Math.max(this.#knownEnd, end);
      yield* this.#cluster.sleep(0, 2_000);
    }
  }

  *#commitOffsets(): Task {
    const cluster = this.#cluster;
    const [writer, reader] = [this.#client('committer'), this.#client('offset-reader')];
    const group = this.#name;
    for (let committed = -1; !this.stopping; ) {
      const offset = this.#knownEnd as Offset;
      const commit = yield* cluster.call(writer, {
        call: 'commit',
        group,
        member: '',
        epoch: -1,
        offsets: [{ ...this.#address, offset }],
      });
      if (commit.parts[0]?.fault === undefined) committed = offset;
      yield* cluster.sleep(0, 6_000);
      const stored =
        (yield* cluster.call(reader, { call: 'committed', group, places: [this.#address] })).parts[0]?.offset ?? -1;
      if (stored < committed) this.#violate(`the group's offset went back from ${committed} to ${stored}`);
    }
  }

  *#lookUp(client: SimulatedClient, at: 'begin' | 'end'): Task<number> {
    for (;;) {
      const [part] = (yield* this.#cluster.call(client, { call: 'offsets', parts: [{ ...this.#address, at }] })).parts;
      if (part !== undefined && 'offset' in part) return part.offset;
      this.#cluster.trace(`${this.#name}: offsets: ${part?.fault.message}`);
      yield* this.#cluster.reconnect(client);
    }
  }

  /** Returns the next offset to fetch. */
  *#fetch(client: SimulatedClient, from: number): Task<number> {
    const request = {
      call: 'fetch',
      session: 0,
      add: [],
      drop: [],
      bytesMin: 1,
      bytesMax: MIB,
      waitMs: 1_000,
    } as const;
    const add = [{ ...this.#address, offset: from as Offset, bytesMax: MIB }];
    const { session, parts } = yield* this.#cluster.call(client, { ...request, add });
    yield* this.#cluster.pipeline(client, [{ ...request, session, close: true }]);
    const [part] = parts;
    if (part === undefined) return from;
    if (part.fault === undefined) return this.#checkBatches(part.bytes, from);
    this.#cluster.trace(`${this.#name}: fetch ${from}: ${part.fault.message}`);
    yield* this.#cluster.reconnect(client);
    if (part.fault.retryable) return from;
    const begin = yield* this.#lookUp(client, 'begin');
    // Retention waits for no quorum, so the next leader may still have records that the responding leader had expired.
    const responderBegin = Number(/is not between (\d+)/.exec(part.fault.message)?.[1] ?? begin);
    if (!this.#hasRetention || responderBegin <= from)
      this.#violate(`fetch at ${from} got ${part.fault.code}: ${part.fault.message}`);
    return begin;
  }

  #checkBatches(bytes: Uint8Array, from: number): number {
    const seen = new Set<number>();
    let next = from;
    for (const batch of batchesIn(bytes)) {
      const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
      while (!records.control && records.next()) {
        this.#observe(records.offset, Buffer.from(records.key ?? []).toString());
        seen.add(records.offset);
      }
      next = readNextOffset(batch);
    }
    this.recordsRead += seen.size;
    for (let offset = from; offset < next; offset++)
      if (!seen.has(offset) && (this.#committed.get(offset) ?? ASYNC_KEY) !== ASYNC_KEY)
        this.#violate(`the record at ${offset} is lost`);
    return next;
  }

  #observe(offset: number, key: string): void {
    const [knownKey, knownOffset] = [this.#committed.get(offset) ?? key, this.#offsetOfKey.get(key) ?? offset];
    if (knownKey !== key) this.#violate(`offset ${offset} changed from ${knownKey} to ${key}`);
    if (knownOffset !== offset) this.#violate(`${key} is at both ${knownOffset} and ${offset}`);
    this.#committed.set(offset, key);
    this.#knownEnd = Math.max(this.#knownEnd, offset + 1);
    if (key === ASYNC_KEY) return;
    this.#offsetOfKey.set(key, offset);
    const previous = key.replace(/\d+$/, (sequence) => String(Number(sequence) - 1));
    if ((this.#offsetOfKey.get(previous) ?? -1) > offset) this.#violate(`${key} is stored before ${previous}`);
  }

  #batch(keys: readonly string[]): BatchBuilder {
    const { clock, random } = this.#cluster.world;
    const builder = new BatchBuilder(256);
    for (const key of keys) builder.add(clock.now(), key, random.chance(0.03) ? LARGE_VALUE : key);
    return builder;
  }

  #request(batch: Uint8Array, acks: Acks): ProduceRequest {
    return { call: 'produce', acks, timeoutMs: 2_500, parts: [{ ...this.#address, batch }] };
  }

  #client(role: string): SimulatedClient {
    return this.#cluster.client(`${this.#name}-${role}`);
  }

  #violate(description: string): void {
    if (!this.mayLoseData) this.#cluster.violate(`${this.#name}: ${description}`);
  }
}
