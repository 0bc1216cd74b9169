/**
 * Test harness that runs partitions and journals on the real kernel, with a simulated disk and a manual clock. It can
 * inject actor, thread, process and power failures.
 */
import { crc32c } from '@node-rs/crc32';
import { makeJanitor } from '../../actors/janitor.ts';
import type { StorageInit } from '../../actors/journal/contract.ts';
import { makeJournal } from '../../actors/journal/journal.ts';
import { ShardPacks } from '../../actors/journal/packs/shard-packs.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../../actors/partition/contract.ts';
import { PendingAppendBudget } from '../../actors/partition/held-requests.ts';
import { CompactionLock } from '../../actors/partition/maintenance/compaction-lock.ts';
import { makePartition, PARTITION_DRAIN_RESTARTS } from '../../actors/partition/partition.ts';
import { PageCachePolicy } from '../../actors/partition/read/page-cache-policy.ts';
import { ReadAheadBudget } from '../../actors/partition/read/read-ahead.ts';
import type { TransactionsRequest } from '../../actors/transactions/contract.ts';
import type { Actor, Address, Context, Message, Supervision, Tree } from '../../runtime/actor.ts';
import type { Logger } from '../../runtime/ports.ts';
import type { CrashKind, SimulatedDisk } from '../../runtime/simulated/disk.ts';
import { World } from '../../runtime/simulated/world.ts';
import { InProcessShards } from '../../runtime/threads/in-process.ts';
import { undeliverableLog } from '../../runtime/undeliverable.ts';
import { AssertionError } from '../../src/base/assert.ts';
import { UnindexedBudget } from '../../src/core/log/budgets.ts';
import { parseJournalName, RESERVE_PATH } from '../../src/core/log/format/paths.ts';
import { PACK_LIMITS, type PackLimits } from '../../src/core/log/journal/pack-set.ts';
import { FlushPace } from '../../src/core/log/partition/flush-pace.ts';
import { PartitionMemory } from '../../src/core/log/partition-memory.ts';
import { ShardProducers } from '../../src/core/log/producers/shard-producers.ts';
import { id, type NodeId, type Offset, type PartitionId } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { TOPIC_DEFAULTS, type TopicSettings } from '../../src/model/topics/topic.ts';
import { filterSegment, findTime, noteSegmentKeys, scanSegment } from '../../src/node/pool-functions.ts';
import { batchesIn, readBaseOffset, readNextOffset } from '../../src/records/batch.ts';
import { BatchBuilder, type BatchOptions } from '../../src/records/batch-builder.ts';
import { openRecords } from '../../src/records/record.ts';

const NODE: NodeId = id(1);
const HOST = 'node';
const HARDY: Supervision = { directive: 'restart', crashesMax: 100, windowMs: 1_000, backoffMs: [10, 40] };

export interface StorageOptions {
  readonly seed?: number;
  readonly shards?: number;
  readonly settings?: Partial<TopicSettings>;
  readonly arenaBytes?: number;
  readonly init?: Partial<StorageInit>;
  readonly packs?: Partial<PackLimits>;
  readonly makeJournal?: typeof makeJournal;
  /** Runs the actors' costly assertions, and fails the test at any broken assertion instead of restarting the actor. */
  readonly checksInvariants?: boolean;
}

/** Builds a batch of records with these values. */
export function batch(values: readonly string[], timestamp = 1_000, options: BatchOptions = {}): Uint8Array {
  const builder = new BatchBuilder();
  for (const value of values) builder.add(timestamp, null, value);
  return builder.finish(crc32c, options);
}

/** The records of a run of batches: offset and value. */
export function records(bytes: Uint8Array): [number, string][] {
  const found: [number, string][] = [];
  for (const one of batchesIn(bytes)) {
    const opened = openRecords(one, () => ({ ok: false, fault: null as never }), 0);
    if (!opened.ok) throw new Error('not readable');
    while (opened.value.next())
      found.push([opened.value.offset, new TextDecoder().decode(opened.value.value ?? undefined)]);
  }
  return found;
}

type Heard = Message & { readonly request?: number };

export class StorageWorld {
  readonly world: World;
  readonly logged: string[] = [];
  settings: TopicSettings;
  /** Per-partition overrides of {@link settings}. */
  readonly ownSettings = new Map<number, TopicSettings>();
  shards = 0;
  /** How the fake transaction coordinator replies to verifications; `asked` counts them. */
  coordinator: 'grants' | 'denies' | 'silent' = 'grants';
  asked = 0;
  readonly unanswered: ((all: boolean) => void)[] = [];
  /** Partitions whose topic is gone. */
  readonly gone = new Set<number>();
  #system: InProcessShards | null = null;
  #client: Context | null = null;
  #answers = new Map<number, PartitionResponse>();
  #request = 0;
  readonly #options: StorageOptions;

  constructor(options: StorageOptions = {}) {
    this.#options = options;
    // Disable time retention, because test records have old timestamps. This world has no coordinators to wait for.
    this.settings = { ...TOPIC_DEFAULTS, retentionMs: -1, keepUnconsumed: false, ...options.settings };
    const functions = { scanSegment, noteSegmentKeys, filterSegment, findTime };
    this.world = new World({ seed: options.seed ?? 1, functions, checksInvariants: options.checksInvariants ?? false });
    this.start(options.shards ?? 1);
  }

  /** Warnings and errors, with the stacks of crashes. */
  #logger(): Logger {
    const keep = (fields: Readonly<Record<string, unknown>>, message: string): void => {
      const { error } = fields;
      if (this.#options.checksInvariants && error instanceof AssertionError) throw error;
      this.logged.push(`${message} ${JSON.stringify(fields)} ${error instanceof Error ? error.stack : ''}`);
    };
    return { debug: () => {}, info: () => {}, warn: keep, error: keep };
  }

  get disk(): SimulatedDisk {
    return this.world.disk(HOST);
  }

  /** Lists the journal files, oldest first. Their sequence numbers are random. */
  journals(): string[] {
    const found: { path: string; sequence: number }[] = [];
    this.disk.list('journal', (_error, entries = []) => {
      for (const { name } of entries) {
        const path = `journal/${name}`;
        if (path !== RESERVE_PATH) found.push({ path, sequence: parseJournalName(name)?.sequence ?? 0 });
      }
    });
    this.run(5);
    return found.sort((one, other) => one.sequence - other.sequence).map(({ path }) => path);
  }

  get system(): InProcessShards {
    if (this.#system === null) throw new Error('the node is down');
    return this.#system;
  }

  start(shards = this.shards): void {
    this.shards = shards;
    const ports = this.world.ports(HOST);
    const init = this.#init();
    this.#system = new InProcessShards({
      node: NODE,
      shards,
      tree: this.#tree(),
      init,
      arenaBytes: this.#options.arenaBytes ?? 64 * MIB,
      pipeBytes: 4 * MIB,
      ports: () => ({ ...ports, logger: this.#logger() }),
      failed: (shard, error) => this.logged.push(`shard ${shard} failed: ${error.stack}`),
    });
    this.#system.start();
    this.run(1);
  }

  /** Kills the node instantly. */
  crash(kind: CrashKind): void {
    for (let shard = 0; shard < this.shards; shard++) this.system.shard(shard).abandon();
    this.#system = null;
    this.world.crash(HOST, kind);
  }

  restart(kind: CrashKind, shards = this.shards): void {
    this.crash(kind);
    this.start(shards);
  }

  /** Stops cleanly, then cuts the power or only exits the process. Returns the actors that did not finish. */
  stop(kind: CrashKind = 'power'): string[] {
    const left: string[] = [];
    for (const phase of [4, 5, 9]) {
      let open = this.shards;
      for (let shard = 0; shard < this.shards; shard++)
        this.system.shard(shard).drain(phase, 20_000, (names) => {
          left.push(...names);
          open--;
        });
      this.until(() => open === 0, 30_000);
    }
    this.crash(kind);
    return left;
  }

  #init(): StorageInit {
    const sizes = {
      journalFileBytes: 4 * MIB,
      journalFilesMax: 3,
      journalBesideBytesMin: 1,
      freeBytesMin: 0,
      freeRatioMin: 0,
      packs: new ShardPacks({ ...PACK_LIMITS, partitionsMin: 0, ...this.#options.packs }),
      memoryEnds: new Map(),
      partitionMemory: new PartitionMemory(),
      compactions: new CompactionLock(),
      unindexed: new UnindexedBudget(64 * MIB),
      pace: new FlushPace(),
      pendingAppends: new PendingAppendBudget(this.#options.arenaBytes ?? 64 * MIB),
      producers: new ShardProducers(),
      rereads: new PageCachePolicy(64 * MIB),
      readAhead: new ReadAheadBudget(8),
    };
    return { crc32c, metadata: new ShardMetadata(NODE), memoryEpoch: id(1), ...sizes, ...this.#options.init };
  }

  #tree(): Tree {
    const onShard = { supervision: HARDY, mailboxMax: 10_000 };
    const perShard = { place: (key: string) => Number(key), begins: 'start' as const };
    const keys = (shards: number): string[] => Array.from({ length: shards }, (_, shard) => String(shard));
    return {
      'dead-letters': undeliverableLog,
      journal: { make: this.#options.makeJournal ?? makeJournal, ...onShard, ...perShard, keys, stops: 9 },
      'metadata-cache': { make: (context: Context) => this.#metadataCache(context), ...onShard, ...perShard, keys },
      partition: {
        make: makePartition,
        ...onShard,
        begins: 'demand',
        place: (key, shards) => Number(key) % shards,
        stops: 5,
        drainRestarts: PARTITION_DRAIN_RESTARTS,
      },
      janitor: { make: makeJanitor, ...onShard, ...perShard, keys, stops: 4 },
      'shard-status': { make: () => ({ receive: () => {} }), ...onShard, ...perShard, keys },
      transactions: {
        make: (context: Context) => this.#coordinator(context),
        ...onShard,
        begins: 'demand',
        place: (key, shards) => Number(key) % shards,
      },
      client: { make: (context: Context) => this.#makeClient(context), ...onShard, ...perShard, keys: () => ['0'] },
    };
  }

  #metadataCache(context: Context): Actor {
    const receive = (message: Message, from: Address): void => {
      const known = message as { type: string; partition?: PartitionId };
      if (known.type !== 'subscribePartition') return;
      const settings = this.ownSettings.get(known.partition ?? -1) ?? this.settings;
      const configure = { type: 'configure', topic: id(1), partition: id(0), settings };
      context.reply(from, this.gone.has(known.partition ?? -1) ? { type: 'gone' } : configure);
    };
    return { receive };
  }

  /** A fake transaction coordinator, controlled by {@link coordinator}. */
  #coordinator(context: Context): Actor {
    const receive = (message: Message, from: Address): void => {
      const { request } = message as TransactionsRequest;
      const answer = (all: boolean): void => {
        const result = { ok: true, value: { call: 'join', all, missing: [] } };
        context.reply(from, { type: 'transacted', request, result });
      };
      this.asked++;
      if (this.coordinator === 'silent') this.unanswered.push(answer);
      else answer(this.coordinator === 'grants');
    };
    return { receive };
  }

  #makeClient(context: Context): Actor {
    this.#client = context;
    return {
      receive: (message) => this.#heard(message as Heard),
    };
  }

  #heard(message: Heard): void {
    if (message.request === undefined) return;
    const { arenaRef, ...rest } = message;
    const copied = message.bytes === undefined ? rest : { ...rest, bytes: message.bytes.slice() };
    arenaRef?.release();
    this.#answers.set(message.request, copied as unknown as PartitionResponse);
  }

  /** Kills a shard and replaces it once the other shards have released its memory. */
  replaceShard(shard: number): void {
    let dead = false;
    this.system.kill(shard, () => {
      dead = true;
    });
    if (!this.until(() => dead)) throw new Error('memory of the dead shard is still leased');
    this.system.replace(shard);
  }

  /** Advances the clock. */
  run(ms: number): void {
    this.world.clock.advance(ms);
  }

  /** Advances the clock until `done` is true; returns false on timeout. */
  until(done: () => boolean, ms = 10_000): boolean {
    for (let passed = 0; passed < ms && !done(); passed += 5) this.run(5);
    return done();
  }

  /** Sends and does not wait. @returns the number of the request. */
  send(to: number, request: Partial<PartitionRequest> & { type: PartitionRequest['type'] }): number {
    const number = ++this.#request;
    const address = partitionAddress(NODE, id<PartitionId>(to));
    const sent = this.#client?.send(address, { ...request, request: number } as PartitionRequest);
    if (sent !== 'sent') throw new Error('the mailbox is full');
    return number;
  }

  unwatch(to: number, request: number): void {
    this.#client?.send(partitionAddress(NODE, id<PartitionId>(to)), { type: 'unwatch', request });
  }

  /** Sends new topic settings to a partition. */
  configure(to: number, settings: TopicSettings): void {
    const change = { type: 'configure', topic: id(1), partition: id(0), settings };
    const address: Address = { node: NODE, name: `partition/${to}`, incarnation: 0 };
    if (this.#client?.send(address, change) !== 'sent') throw new Error('the mailbox is full');
    this.run(1);
  }

  answer(request: number): PartitionResponse | undefined {
    return this.#answers.get(request);
  }

  /** Sends and waits for the answer. */
  ask<Type extends PartitionResponse['type']>(
    to: number,
    request: Partial<PartitionRequest> & { type: PartitionRequest['type'] },
    ms = 10_000,
  ): PartitionResponse & { type: Type } {
    const number = this.send(to, request);
    if (!this.until(() => this.#answers.has(number), ms))
      throw new Error(`no answer to ${request.type}: ${this.logged.slice(-5).join('\n')}`);
    return this.#answers.get(number) as PartitionResponse & { type: Type };
  }

  /** Appends a batch of a transaction and does not wait. */
  write(to: number, bytes: Uint8Array): number {
    return this.send(to, { type: 'append', acks: 'all', bytes, transaction: { id: 'tx', joins: false } });
  }

  /** Writes and waits; @returns the base offset or the fault's code. */
  written(to: number, bytes: Uint8Array): number | string {
    const request = this.write(to, bytes);
    if (!this.until(() => this.answer(request) !== undefined)) throw new Error('no answer to a batch');
    return this.outcome(request);
  }

  /** Returns an append's base offset, its fault code, or 'nothing yet'. */
  outcome(request: number): number | string {
    const answer = this.answer(request);
    if (answer?.type === 'appended') return answer.baseOffset;
    return answer?.type === 'refused' ? answer.fault.code : 'nothing yet';
  }

  append(to: number, bytes: Uint8Array, acks: 'all' | 'none' = 'all'): number {
    return this.send(to, { type: 'append', acks, bytes });
  }

  /** Appends a batch from arena memory, like a real request frame. Returns null if the arena is full. */
  appendFromArena(to: number, bytes: Uint8Array): number | null {
    const arenaRef = this.#client?.allocate(bytes.length) ?? null;
    arenaRef?.bytes.set(bytes);
    return arenaRef === null ? null : this.send(to, { type: 'append', acks: 'all', bytes: arenaRef.bytes, arenaRef });
  }

  /** Appends and waits; @returns the base offset or the fault's code. */
  appended(to: number, bytes: Uint8Array): number | string {
    const answer = this.ask(to, { type: 'append', acks: 'all', bytes });
    if (answer.type === 'refused') return (answer as PartitionResponse & { type: 'refused' }).fault.code;
    return (answer as PartitionResponse & { type: 'appended' }).baseOffset;
  }

  /** Appends enough to roll the journal file and flush the previous one. Returns the number of acknowledged batches. */
  fillJournalFile(partition: number): number {
    let acked = 0;
    for (let sent = 0; sent < 90; sent++)
      if (typeof this.appended(partition, batch(['x'.repeat(50 * KIB)])) === 'number') acked++;
    this.run(1_000);
    return acked;
  }

  /** Reads all records starting at `from`, or returns the fault code. */
  readAll(to: number, from = 0, bytesMax = MIB): [number, string][] | string {
    const found: [number, string][] = [];
    let offset = id<Offset>(from);
    for (;;) {
      const answer = this.ask(to, { type: 'read', offset, bytesMax }) as PartitionResponse;
      if (answer.type === 'refused') return answer.fault.code;
      if (answer.type !== 'records' || answer.next === offset) return found;
      found.push(...records(answer.bytes).filter(([at]) => at >= from));
      for (const one of batchesIn(answer.bytes))
        if (readNextOffset(one) > answer.next || readBaseOffset(one) < 0) throw new Error('next is wrong');
      offset = answer.next;
    }
  }

  described(to: number): PartitionResponse & { type: 'described' } {
    return this.ask<'described'>(to, { type: 'describe' });
  }

  /** Crashes an actor by sending it a malformed message. */
  crashActor(name: string): void {
    const poison = { type: name.startsWith('journal/') ? 'store' : 'append', request: 0, acks: 'all' };
    this.#client?.send({ node: NODE, name, incarnation: 0 }, poison);
  }
}
