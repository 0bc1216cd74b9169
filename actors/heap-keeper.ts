/**
 * Looks after a shard's heap account: charges what the metadata implies, shrinks idle caches when others need their
 * memory, reports refusals, and tells shard 0 how much room is left. Kind `heap-keeper`, keyed by shard, started with the
 * node.
 * Lives on: every shard. View: the shard's heap account.
 */
import type { Actor, Address, Context } from '../runtime/actor.ts';
import type { RecordCache } from '../src/core/delivery/record-cache.ts';
import { PARTITIONS_FOLDER, parsePartitionName } from '../src/core/log/format/paths.ts';
import type { EmitMetric } from '../src/model/activity/metrics.ts';
import { HEAP_KINDS, type HeapAccount, type HeapKind } from '../src/model/budgets/heap-account.ts';
import { FIRST_USER_PARTITION, id } from '../src/model/ids.ts';
import { nodesOf } from '../src/model/metadata/cluster.ts';
import { type HeapRoom, metadataBytes } from '../src/model/metadata/heap-size.ts';
import type { StorageInit } from './journal/contract.ts';
import { type Continuation, resume } from './messaging/continuation.ts';
import type { RequestServices } from './requests/request-context.ts';
import { undoKeeperAddress } from './undo-keeper/contract.ts';

export interface HeapKeeperInit extends Pick<StorageInit, 'metadata' | 'partitionMemory' | 'producers'> {
  readonly heap: HeapAccount;
  readonly recordCache: RecordCache;
  readonly requests: Pick<RequestServices, 'activity' | 'security'>;
}

type Inbox =
  | Continuation
  | { readonly type: 'tick' }
  | { readonly type: 'room'; readonly shard: number; readonly room: HeapRoom };

const TICK_MS = 1_000;
/** Each budget logs its refusals at most this often. */
const WARN_MS = 60_000;

class HeapKeeper implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: HeapKeeperInit;
  /** Each budget's count of refusals at its last warning. */
  readonly #warnings = new Map<HeapKind, { readonly at: number; readonly refusals: number }>();
  #clusterVersion = 0;

  constructor(context: Context<Inbox>, init: HeapKeeperInit) {
    this.#context = context;
    this.#init = init;
    if (!init.metadata.clustered) this.#chargeStoredPartitions();
    this.#tick();
  }

  receive(message: Inbox): void {
    if (message.type === 'resume') message.run();
    else if (message.type === 'tick') this.#tick();
    else this.#init.heap.shardRooms.set(message.shard, message.room);
  }

  metrics(emit: EmitMetric): void {
    const { heap, producers } = this.#init;
    const shard = String(this.#context.shard);
    emit('heap_used_ratio', [shard], heap.usedRatio);
    emit('heap_forgotten_producers', [], producers.forgotten);
    for (const kind of HEAP_KINDS) {
      const { bytes, refusals } = heap.budgets[kind];
      emit('heap_used_bytes', [kind], bytes);
      emit('heap_refusals', [kind], refusals);
      emit('heap_refusing_shards', [kind], Number(this.#hasWarnedWithin(kind, 2 * WARN_MS)));
    }
  }

  #tick(): void {
    const context = this.#context;
    const { heap, recordCache, producers, partitionMemory } = this.#init;
    this.#chargeMetadata();
    this.#init.requests.activity?.tick(context.now());
    recordCache.age();
    recordCache.shrink();
    producers.shrink();
    if (this.#init.requests.security.enabled) heap.keepHeadroom();
    for (const kind of HEAP_KINDS) this.#warn(kind);
    if (heap.isNearlyFull) context.send(undoKeeperAddress(context.node), { type: 'short', of: 'memory' });
    context.gauge('heap_stored_bytes', heap.storedBytes);
    const room = {
      replicasMax: partitionMemory.replicasMax,
      metadataBytesMax: Math.floor(heap.budgets.metadata.limit),
    };
    const first: Address<Inbox> = { node: context.node, name: 'heap-keeper/0', incarnation: 0 };
    context.send(first, { type: 'room', shard: context.shard, room });
    context.after(TICK_MS, { type: 'tick' });
  }

  #warn(kind: HeapKind): void {
    const budget = this.#init.heap.budgets[kind];
    const refused = budget.refusals - (this.#warnings.get(kind)?.refusals ?? 0);
    if (refused === 0 || this.#hasWarnedWithin(kind, WARN_MS)) return;
    this.#warnings.set(kind, { at: this.#context.monotonic(), refusals: budget.refusals });
    this.#context.log.warn({ kind, refused }, budget.latestRefusal);
  }

  #hasWarnedWithin(kind: HeapKind, ms: number): boolean {
    return this.#context.monotonic() - (this.#warnings.get(kind)?.at ?? Number.NEGATIVE_INFINITY) < ms;
  }

  #chargeMetadata(): void {
    const { metadata, heap, partitionMemory } = this.#init;
    const { cluster, counts, documents, clustered } = metadata;
    const budget = heap.budgets.metadata;
    budget.note(metadataBytes({ ...counts, documentChars: documents.chargedChars }, clustered) - budget.bytes);
    if (cluster.info.version === this.#clusterVersion) return;
    this.#clusterVersion = cluster.info.version;
    const { node, shard, shards } = this.#context;
    const stateGroups = Array.from({ length: FIRST_USER_PARTITION }, (_, log) => cluster.groupOf(id(log)));
    heap.standsIn = stateGroups.some((group) => group?.leader === node && group.replicas[0] !== node);
    let replicas = 0;
    for (const group of cluster.groups.values())
      if (nodesOf(group).includes(node))
        for (const partition of cluster.partitionsOf(group.id)) if (partition % shards === shard) replicas++;
    partitionMemory.setReplicas(replicas);
  }

  /** The journal adds those whose records are not in segments yet. */
  #chargeStoredPartitions(): void {
    const { disk, shard, shards } = this.#context;
    disk.list(PARTITIONS_FOLDER, (_error, entries = []) =>
      resume(() => {
        for (const { name } of entries) {
          const partition = parsePartitionName(name);
          if (partition !== null && partition % shards === shard) this.#init.partitionMemory.add(partition);
        }
      }),
    );
  }
}

export const makeHeapKeeper = (context: Context<Inbox>, _key: string, init: HeapKeeperInit): Actor<Inbox> =>
  new HeapKeeper(context, init);
