/** Queries many partitions, for lag reports and offset resets, with bounded concurrency and one overall timeout. */

import type { Address, Context } from '../../runtime/actor.ts';
import { localName } from '../../runtime/address.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../partition/contract.ts';

export interface PartitionQuery {
  readonly partition: PartitionId;
  ask(request: number): PartitionRequest;
}
/** In query order; null where the partition did not respond in time. */
export type QueryResponses = readonly (PartitionResponse | null)[];

/** Concurrency per batch of queries, so that a large group cannot fill the shared cross-thread rings. */
const IN_FLIGHT_MAX = 64;
/** Kept short because interactive commands wait for the result. */
const TIMEOUT_MS = 2_000;

interface QueryBatch {
  readonly questions: readonly PartitionQuery[];
  readonly answers: (PartitionResponse | null)[];
  readonly until: number;
  readonly done: (responses: QueryResponses) => void;
  next: number;
  inFlight: number;
}

export class PartitionQueries {
  readonly #context: Context<never>;
  readonly #metadata: ShardMetadata;
  readonly #nextRequest: () => number;
  readonly #batches = new Set<QueryBatch>();
  readonly #inFlight = new Map<number, { readonly survey: QueryBatch; readonly index: number }>();

  constructor(context: Context<never>, metadata: ShardMetadata, nextRequest: () => number) {
    this.#context = context;
    this.#metadata = metadata;
    this.#nextRequest = nextRequest;
  }

  /** True while queries are pending and need `tick` calls. */
  get busy(): boolean {
    return this.#batches.size > 0;
  }

  /** Calls `done` exactly once, possibly synchronously. */
  ask(queries: readonly PartitionQuery[], done: (responses: QueryResponses) => void): void {
    const until = this.#context.monotonic() + TIMEOUT_MS;
    const responses = queries.map(() => null);
    const batch: QueryBatch = { questions: queries, answers: responses, until, done, next: 0, inFlight: 0 };
    this.#batches.add(batch);
    this.#sendMore(batch);
  }

  /** Returns true if the response matches a pending query. */
  receive(response: PartitionResponse, from: Address): boolean {
    const incoming = this.#inFlight.get(response.request);
    if (incoming === undefined) return false;
    const { survey: batch, index } = incoming;
    if (localName(from.name) !== `partition/${batch.questions[index]?.partition}`) return false;
    this.#inFlight.delete(response.request);
    batch.inFlight--;
    batch.answers[index] = response;
    this.#sendMore(batch);
    return true;
  }

  /** Enforces timeouts and retries sends that hit a full mailbox. */
  tick(): void {
    const now = this.#context.monotonic();
    for (const batch of [...this.#batches]) {
      if (now >= batch.until) this.#finish(batch);
      else this.#sendMore(batch);
    }
  }

  /** Finishes all queries with the responses received so far, before the coordinator reloads. */
  reset(): void {
    for (const batch of [...this.#batches]) this.#finish(batch);
  }

  #sendMore(batch: QueryBatch): void {
    while (batch.next < batch.questions.length && batch.inFlight < IN_FLIGHT_MAX) {
      const query = batch.questions[batch.next];
      if (query === undefined) break;
      const request = this.#nextRequest();
      const address = leaderAddress(this.#metadata, query.partition, partitionAddress);
      if (this.#context.send(address, query.ask(request)) === 'full') return;
      this.#inFlight.set(request, { survey: batch, index: batch.next });
      batch.next++;
      batch.inFlight++;
    }
    if (batch.inFlight === 0 && batch.next === batch.questions.length) this.#finish(batch);
  }

  #finish(batch: QueryBatch): void {
    if (!this.#batches.delete(batch)) return;
    if (batch.inFlight > 0) {
      for (const [request, incoming] of this.#inFlight) if (incoming.survey === batch) this.#inFlight.delete(request);
    }
    batch.done(batch.answers);
  }
}
