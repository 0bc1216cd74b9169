/** Runs the catalog, metadata caches and coordinators in one thread, with a manual clock and in-memory partitions. */
import { crc32c } from '@node-rs/crc32';
import { makeCatalog } from '../../../actors/catalog/catalog.ts';
import {
  type CoordinatorResponse,
  coordinatorAddress,
  type GroupReply,
  type GroupRequest,
} from '../../../actors/coordinator/contract.ts';
import { makeCoordinator } from '../../../actors/coordinator/coordinator.ts';
import { makeMetadataCache } from '../../../actors/metadata-cache/metadata-cache.ts';
import type { StateCodec } from '../../../actors/state/record.ts';
import { makeTransactions } from '../../../actors/transactions/transactions.ts';
import type { Address, Context, Kind, Message, Tree } from '../../../runtime/actor.ts';
import { decodeValue, encodeValue } from '../../../runtime/transport/envelope.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { GROUP_BOUNDS } from '../../../src/model/groups/group-settings.ts';
import { FIRST_TRANSACTION_PARTITION, id, TRANSACTION_PARTITIONS } from '../../../src/model/ids.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { NO_SECURITY } from '../../../src/testing/simulation/no-security.ts';
import { largeHeap } from '../heap.ts';
import { address, kind, NODE, World } from '../runtime/kernel/kernel-world.ts';
import { FakeLog, fakePartition } from './fake-partition.ts';

const transactionKeys = Array.from({ length: TRANSACTION_PARTITIONS }, (_, index) =>
  String(FIRST_TRANSACTION_PARTITION + index),
);

export const codec: StateCodec = { encode: encodeValue, decode: decodeValue, crc32c };

const transactionsInit = {
  codec,
  transactionBudget: new HeapBudget(),
  transactionMsMax: 900_000,
  transactionalIdMs: 3_600_000,
};

/** Retention of unused committed offsets. */
export const RETENTION_MS = 3_600_000;

export type Answer = Message & Record<string, unknown>;

/** A test actor that sends requests and records every message it receives. */
export class TestClient {
  /** Looked up on each use, because a shard restart replaces the context. */
  readonly #find: () => Context;
  readonly #world: World;
  readonly heard: Answer[] = [];
  #requests = 0;

  constructor(find: () => Context, world: World) {
    this.#find = find;
    this.#world = world;
  }

  get address(): Address {
    return this.#find().self;
  }

  /** Sends a request and returns its id without running any actor. */
  send(to: string, message: Message & Record<string, unknown>): number {
    const request = ++this.#requests;
    if (this.#find().send(address<Message>(to), { request, ...message }) === 'full') throw new Error(`${to} is full`);
    return request;
  }

  /** Sends a request, runs all actors until idle, and returns the response if there is one. */
  ask(to: string, message: Message & Record<string, unknown>): Answer | undefined {
    const request = this.send(to, message);
    this.#world.clock.settle();
    return this.answer(request);
  }

  answer(request: number): Answer | undefined {
    return this.heard.find((message) => message.request === request);
  }

  /** Sends a request to its group's coordinator. */
  call(ask: GroupRequest & { readonly group: string }, openedAt = 0): CoordinatorResponse | undefined {
    return this.ask(coordinatorName(ask.group), asking(ask, openedAt)) as CoordinatorResponse | undefined;
  }

  sendCall(ask: GroupRequest & { readonly group: string }): number {
    return this.send(coordinatorName(ask.group), asking(ask));
  }

  reply(request: number): GroupReply | undefined {
    const answer = this.answer(request) as CoordinatorResponse | undefined;
    return answer?.type === 'answered' ? answer.reply : undefined;
  }
}

const asking = (ask: GroupRequest, openedAt = 0): Message & Record<string, unknown> => ({
  type: 'ask',
  client: 'test',
  host: '127.0.0.1',
  openedAt,
  ask,
});
export const coordinatorName = (group: string): string => coordinatorAddress(NODE, coordinatorOf(group)).name;

export interface StateWorldOptions {
  readonly shards?: number;
  readonly autoCreate?: boolean;
  readonly drawn?: number;
  /** Process start in Unix ms; 0 by default. */
  readonly startedAt?: number;
}

export class StateWorld {
  readonly logs: Map<number, FakeLog>;
  readonly world: World;
  readonly askers: TestClient[] = [];

  /** @param logs the logs of an earlier instance, to simulate a restart. */
  constructor(options: StateWorldOptions = {}, logs = new Map<number, FakeLog>()) {
    this.logs = logs;
    const { shards = 1, autoCreate = true, drawn = 0, startedAt = 0 } = options;
    const contexts: Context[] = [];
    const heard: ((message: Message) => void)[] = [];
    const asker = kind(
      (message, context) => heard[context.shard]?.(message),
      { begins: 'start', keys: () => Array.from({ length: shards }, (_, shard) => String(shard)), mailboxMax: 10_000 },
      (context) => {
        contexts[context.shard] = context;
      },
    );
    this.world = new World({ ...this.#tree(autoCreate, startedAt), asker }, { shards, drawn });
    for (let shard = 0; shard < shards; shard++) {
      const each = new TestClient(() => contexts[shard] as Context, this.world);
      heard[shard] = (message): void => void each.heard.push(message as Answer);
      this.askers.push(each);
    }
  }

  /** One group memory budget for all shards. */
  readonly groupBudget = new HeapBudget();

  get asker(): TestClient {
    return this.askers[0] as TestClient;
  }

  log(partition: number): FakeLog {
    let log = this.logs.get(partition);
    if (log === undefined) {
      log = new FakeLog();
      this.logs.set(partition, log);
    }
    return log;
  }

  logOf(group: string): FakeLog {
    return this.log(coordinatorOf(group));
  }

  settle(): void {
    this.world.clock.settle();
  }

  advance(ms: number): void {
    this.world.clock.advance(ms);
  }

  /** Simulates a node restart, keeping only the logs. */
  restart(options: StateWorldOptions = {}): StateWorld {
    return new StateWorld({ drawn: this.world.drawn, ...options }, this.logs);
  }

  #tree(autoCreate: boolean, startedAt: number): Tree {
    const defaults = { partitions: 4, settings: TOPIC_DEFAULTS };
    const { groupBudget } = this;
    const supervised: Pick<Kind, 'supervision' | 'mailboxMax'> = {
      supervision: { directive: 'restart', crashesMax: 10, windowMs: 1_000, backoffMs: [10, 40] },
      mailboxMax: 10_000,
    };
    const all = (shards: number): string[] => Array.from({ length: shards }, (_, shard) => String(shard));
    return {
      partition: {
        ...supervised,
        make: (context: Context, key: string) => fakePartition(this.log(Number(key)), context),
        place: (key, shards) => Number(key) % shards,
        begins: 'demand',
      },
      catalog: {
        ...supervised,
        make: (context: never, key: string) => makeCatalog(context, key, { codec, defaults, heap: largeHeap() }),
        place: () => 0,
        begins: 'start',
        keys: () => [''],
        stops: 3,
      },
      'metadata-cache': {
        ...supervised,
        make: (context: never, key: string) =>
          makeMetadataCache(context, key, { autoCreate, metadata: new ShardMetadata(id(1)) }),
        place: (key) => Number(key),
        begins: 'start',
        keys: all,
      },
      transactions: {
        ...supervised,
        make: (context: never, key: string) =>
          makeTransactions(context, key, { ...transactionsInit, metadata: new ShardMetadata(id(1)) }),
        place: (key, shards) => Number(key) % shards,
        begins: 'start',
        keys: () => transactionKeys,
        stops: 3,
      },
      coordinator: {
        ...supervised,
        make: (context: never, key: string) =>
          makeCoordinator(context, key, {
            codec,
            metadata: new ShardMetadata(id(1)),
            requests: { security: NO_SECURITY },
            memoryEpoch: id(1),
            initialRebalanceMs: 500,
            offsetRetentionMs: RETENTION_MS,
            expiresAllGroups: true,
            migration: 'bidirectional',
            groupBounds: GROUP_BOUNDS,
            startedAt,
            groupBudget,
          }),
        place: (key, shards) => Number(key) % shards,
        begins: 'demand',
        stops: 3,
      },
    };
  }
}
