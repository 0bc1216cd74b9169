/** Queries many partitions, for lag reports and offset resets, with bounded concurrency and one overall timeout. */

import type { Context } from '../../runtime/actor.ts';
import type { Unnumbered } from '../../runtime/ask.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../partition/contract.ts';

export interface PartitionQuery {
  readonly partition: PartitionId;
  readonly ask: Unnumbered<PartitionRequest>;
}
/** In query order; null where a query was not sent in time, or was cut short by a reload. */
export type QueryResponses = readonly (PartitionResponse | null)[];

/** Concurrency per batch of queries, so that a large group cannot fill the shared cross-thread rings. */
const IN_FLIGHT_MAX = 64;
/** Kept short because interactive commands wait for the result. */
const TIMEOUT_MS = 2_000;

export class PartitionQueries {
  readonly #context: Context<never>;
  readonly #metadata: ShardMetadata;
  /** Each finishes one batch of queries with the responses received so far. */
  readonly #finishers = new Set<() => void>();

  constructor(context: Context<never>, metadata: ShardMetadata) {
    this.#context = context;
    this.#metadata = metadata;
  }

  /** Calls `done` exactly once, possibly synchronously. */
  ask(queries: readonly PartitionQuery[], done: (responses: QueryResponses) => void): void {
    const deadline = this.#context.monotonic() + TIMEOUT_MS;
    const responses: (PartitionResponse | null)[] = queries.map(() => null);
    let next = 0;
    let inFlight = 0;
    const finish = (): void => {
      if (this.#finishers.delete(finish)) done(responses);
    };
    const sendMore = (): void => {
      const isOpen = this.#finishers.has(finish) && this.#context.monotonic() < deadline;
      for (; isOpen && next < queries.length && inFlight < IN_FLIGHT_MAX; inFlight++) {
        const index = next++;
        const { partition, ask } = queries[index] as PartitionQuery;
        const settle = (response: PartitionResponse): void => {
          responses[index] = response;
          inFlight--;
          sendMore();
        };
        this.#context.ask(leaderAddress(this.#metadata, partition, partitionAddress), ask, settle, deadline);
      }
      if (inFlight === 0) finish();
    };
    this.#finishers.add(finish);
    sendMore();
  }

  /** Finishes all queries, before the coordinator reloads. */
  reset(): void {
    for (const finish of [...this.#finishers]) finish();
  }
}
