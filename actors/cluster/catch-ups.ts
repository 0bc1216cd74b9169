/** Finds out whether a node has caught up with a set of partitions, opening a few of them at a time. */
import type { Context } from '../../runtime/actor.ts';
import type { NodeId, PartitionId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { replicaAddress } from '../partition/replication/contract.ts';

const CONCURRENT_PARTITIONS = 8;

interface CatchUp {
  readonly request: number;
  readonly node: NodeId;
  readonly remaining: PartitionId[];
  readonly asked: Set<PartitionId>;
  isWanted: boolean;
}

export class CatchUps {
  readonly #context: Context<never>;
  readonly #metadata: ShardMetadata;
  readonly #byKey = new Map<string, CatchUp>();
  #lastRequest: number;

  constructor(context: Context<never>, metadata: ShardMetadata) {
    this.#context = context;
    this.#metadata = metadata;
    // Partitions may still answer the requests of an earlier incarnation.
    this.#lastRequest = context.random.below(2 ** 47);
  }

  /** Whether `node` has stored the logs as they were at some time after the first call with this `version`. */
  isComplete(version: string, node: NodeId, partitions: Iterable<PartitionId>): boolean {
    const key = `${version} ${node}`;
    let catchUp = this.#byKey.get(key);
    if (catchUp === undefined) {
      const { shard, shards } = this.#context;
      const remaining = [...partitions].filter((partition) => partition % shards === shard);
      catchUp = { request: ++this.#lastRequest, node, remaining, asked: new Set(), isWanted: true };
      this.#byKey.set(key, catchUp);
      this.#askMore(catchUp);
    }
    catchUp.isWanted = true;
    return catchUp.asked.size === 0;
  }

  /** Drops the catch-ups that {@link isComplete} was not asked about since the last call. */
  prune(): void {
    for (const [key, catchUp] of this.#byKey) {
      if (!catchUp.isWanted) this.#byKey.delete(key);
      catchUp.isWanted = false;
    }
  }

  /** Returns true if this response completes its catch-up. */
  answered(request: number, partition: PartitionId): boolean {
    const catchUp = [...this.#byKey.values()].find((known) => known.request === request);
    if (!catchUp?.asked.delete(partition)) return false;
    this.#askMore(catchUp);
    return catchUp.asked.size === 0;
  }

  /** Repeats the open requests, because a partition may have restarted or been deleted. */
  retry(): void {
    for (const catchUp of this.#byKey.values()) {
      catchUp.remaining.push(...catchUp.asked);
      catchUp.asked.clear();
      this.#askMore(catchUp);
    }
  }

  #askMore({ request, node, remaining, asked }: CatchUp): void {
    while (asked.size < CONCURRENT_PARTITIONS) {
      const partition = remaining.pop();
      if (partition === undefined) return;
      if (!this.#metadata.leads(partition)) continue;
      asked.add(partition);
      this.#context.send(replicaAddress(this.#context.node, partition), { type: 'catchUp', request, node });
    }
  }
}
