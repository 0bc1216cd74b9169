/** Runs the catalog and group coordinators on the real log and journal, over a simulated disk that can lose power. */
import { crc32c } from '@node-rs/crc32';
import { makeCatalog } from '../../../actors/catalog/catalog.ts';
import {
  type CoordinatorResponse,
  coordinatorAddress,
  type GroupRequest,
} from '../../../actors/coordinator/contract.ts';
import { makeCoordinator } from '../../../actors/coordinator/coordinator.ts';
import { makeJournal } from '../../../actors/journal/journal.ts';
import { ShardPacks } from '../../../actors/journal/packs/shard-packs.ts';
import { makeMetadataCache } from '../../../actors/metadata-cache/metadata-cache.ts';
import { PendingAppendBudget } from '../../../actors/partition/held-requests.ts';
import { CompactionLock } from '../../../actors/partition/maintenance/compaction-lock.ts';
import { makePartition } from '../../../actors/partition/partition.ts';
import { PageCachePolicy } from '../../../actors/partition/read/page-cache-policy.ts';
import type { Address, Context, Message, Supervision } from '../../../runtime/actor.ts';
import { World } from '../../../runtime/simulated/world.ts';
import { InProcessShards } from '../../../runtime/threads/in-process.ts';
import { undeliverableLog } from '../../../runtime/undeliverable.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { UnindexedBudget } from '../../../src/core/log/budgets.ts';
import { PACK_LIMITS } from '../../../src/core/log/journal/pack-set.ts';
import { FlushPace } from '../../../src/core/log/partition/flush-pace.ts';
import { PartitionMemory } from '../../../src/core/log/partition-memory.ts';
import { ShardProducers } from '../../../src/core/log/producers/shard-producers.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { GROUP_BOUNDS } from '../../../src/model/groups/group-settings.ts';
import { id } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { NO_SECURITY } from '../../../src/testing/simulation/no-security.ts';
import { largeHeap } from '../heap.ts';
import { codec } from './state-world.ts';

const NODE = id<Address['node']>(1);
const supervision: Supervision = { directive: 'restart', crashesMax: 100, windowMs: 1_000, backoffMs: [10, 40] };
export type Answer = Message & Record<string, unknown>;

export class StorageNode {
  readonly world: World;
  readonly problems: string[] = [];
  readonly #shards: number;
  #system: InProcessShards | null = null;
  #client: Context | null = null;
  #requests = 0;
  #heard = new Map<number, Answer>();

  constructor(seed: number, shards: number) {
    this.#shards = shards;
    this.world = new World({ seed, trace: (line) => void (/ error /.test(line) && this.problems.push(line)) });
    this.start();
  }

  start(): void {
    const ports = this.world.ports('node');
    this.#heard = new Map();
    const init = {
      requests: { security: NO_SECURITY },
      crc32c,
      codec,
      heap: largeHeap(),
      autoCreate: true,
      initialRebalanceMs: 0,
      offsetRetentionMs: 604_800_000,
      migration: 'bidirectional',
      groupBounds: GROUP_BOUNDS,
      startedAt: 0,
      memoryEpoch: 1,
      defaults: { partitions: 4, settings: TOPIC_DEFAULTS },
      journalFileBytes: 4 * MIB,
      journalFilesMax: 3,
      journalBesideBytesMin: 1,
      freeBytesMin: 0,
      freeRatioMin: 0,
      packs: new ShardPacks({ ...PACK_LIMITS, partitionsMin: 0 }),
      memoryEnds: new Map(),
      partitionMemory: new PartitionMemory(),
      compactions: new CompactionLock(),
      unindexed: new UnindexedBudget(64 * MIB),
      pace: new FlushPace(),
      pendingAppends: new PendingAppendBudget(64 * MIB),
      producers: new ShardProducers(),
      groupBudget: new HeapBudget(),
      rereads: new PageCachePolicy(0),
    };
    this.#system = new InProcessShards({
      node: NODE,
      shards: this.#shards,
      tree: this.#tree(),
      init: null,
      compose: () => ({ init: { ...init, metadata: new ShardMetadata(NODE) } }),
      arenaBytes: 64 * MIB,
      pipeBytes: 4 * MIB,
      ports: () => ports,
      failed: (shard, error) => this.problems.push(`shard ${shard} failed: ${error.stack}`),
    });
    this.#system.start();
  }

  cutPower(): void {
    for (let shard = 0; shard < this.#shards; shard++) this.#system?.shard(shard).abandon();
    this.world.crash('node', 'power');
    this.start();
  }

  send(name: string, message: Answer): number {
    const request = ++this.#requests;
    this.#client?.send({ node: NODE, name, incarnation: 0 } as Address, { request, ...message } as Message);
    return request;
  }

  answer(request: number): Answer | undefined {
    return this.#heard.get(request);
  }

  /** Retries until the request succeeds or fails permanently. */
  ask(name: string, message: Answer): Answer {
    for (let attempt = 0; attempt < 50; attempt++) {
      const request = this.send(name, message);
      for (let passed = 0; passed < 5_000 && !this.#heard.has(request); passed += 5) this.world.clock.advance(5);
      const answer = this.#heard.get(request);
      const fault = answer?.fault as { retryable?: boolean } | undefined;
      if (answer !== undefined && fault?.retryable !== true) return answer;
      this.world.clock.advance(50);
    }
    throw new Error(`${name} does not answer; ${this.problems.join('\n')}`);
  }

  call<R>(ask: GroupRequest & { readonly group: string }): R {
    const answer = this.ask(coordinator(ask.group), {
      type: 'ask',
      client: 'test',
      host: '127.0.0.1',
      ask,
    }) as unknown as CoordinatorResponse;
    if (answer.type !== 'answered') throw new Error(answer.type === 'refused' ? answer.fault.message : answer.type);
    return answer.reply as R;
  }

  #tree() {
    const each = { supervision, mailboxMax: 10_000 };
    const perShard = { place: (key: string) => Number(key), begins: 'start' as const };
    const keys = (shards: number): string[] => Array.from({ length: shards }, (_, shard) => String(shard));
    const byNumber = { place: (key: string, shards: number) => Number(key) % shards, begins: 'demand' as const };
    const client = (context: Context) => {
      this.#client = context;
      return {
        receive: (message: Message) => void this.#heard.set((message as Answer).request as number, message as Answer),
      };
    };
    return {
      'dead-letters': undeliverableLog,
      journal: { make: makeJournal, ...each, ...perShard, keys },
      partition: { make: makePartition, ...each, ...byNumber },
      catalog: { make: makeCatalog, ...each, place: () => 0, begins: 'start' as const },
      'metadata-cache': { make: makeMetadataCache, ...each, ...perShard, keys },
      coordinator: { make: makeCoordinator, ...each, ...byNumber },
      client: { make: client, ...each, ...perShard, keys: () => ['0'] },
    };
  }
}

export const coordinator = (group: string): string => coordinatorAddress(NODE, coordinatorOf(group)).name;
