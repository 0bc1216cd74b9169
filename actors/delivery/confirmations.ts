/**
 * Asks the partitions of ordered topics for their high watermark, until they respond. Partition 0 also takes reports and
 * answers with a topic sequence number. An actor has one such request per partition in flight, and all callers that come meanwhile share
 * the next, so that a sequencer's load depends on the number of writers and not on their batches.
 */

import type { Context } from '../../runtime/actor.ts';
import type { Refused, Unnumbered } from '../../runtime/ask.ts';
import type { PartitionId, PartitionIndex } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { TopicDirectory } from '../messaging/topic-directory.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';

type Found = Extract<PartitionResponse, { type: 'found' }>;

export interface Confirmation {
  /** The end of a batch that another partition of the topic has committed. */
  readonly committed?: readonly [partition: PartitionIndex, end: number] | undefined;
  /** Gets null if the topic was deleted. */
  answered(found: Found | null): void;
  /** The caller should go on without the partition. Called at most once, before `answered`, and possibly at once. */
  absent(): void;
}

interface Client {
  readonly context: Context<never>;
  readonly metadata: ShardMetadata;
  readonly topics: TopicDirectory;
  after(ms: number, run: () => void): unknown;
  partition(log: PartitionId, message: Unnumbered<PartitionRequest>, then: (response: Found | Refused) => void): void;
}

interface Line {
  readonly waiting: Confirmation[];
  /** A request is in flight, or waits to be repeated. */
  isBusy: boolean;
  /** Monotonic ms; infinite once the partition is absent. */
  absentAt: number;
}

/** How long the partitions of an ordered topic wait for one that is unavailable; enough for a failover. */
const WAIT_MS = 20_000;
const RETRY_MS = 100;
const NEVER = Number.POSITIVE_INFINITY;

export class Confirmations {
  readonly #client: Client;
  readonly #toldAbsent = new WeakSet<Confirmation>();
  readonly #lines = new Map<PartitionId, Line>();

  constructor(client: Client) {
    this.#client = client;
  }

  add(log: PartitionId, confirmation: Confirmation): void {
    const line = this.#lines.get(log) ?? { waiting: [], isBusy: false, absentAt: 0 };
    this.#lines.set(log, line);
    line.waiting.push(confirmation);
    if (line.absentAt === NEVER) this.#tellAbsent(confirmation);
  }

  /** Call at the end of a turn. */
  flush(): void {
    if (this.#lines.size === 0) return;
    for (const [log, line] of this.#lines) {
      if (line.isBusy) continue;
      line.isBusy = true;
      line.absentAt = this.#client.context.monotonic() + WAIT_MS;
      this.#send(log, line);
    }
  }

  #send(log: PartitionId, line: Line): void {
    const client = this.#client;
    const count = line.waiting.length;
    const committed = line.waiting.flatMap((confirmation) => (confirmation.committed ? [confirmation.committed] : []));
    client.partition(log, { type: 'confirm', committed }, (response) => {
      if (response.type === 'refused' && client.topics.ownerOf(log) !== undefined)
        return this.#retry(log, line, response.fault.code);
      const served = line.waiting.splice(0, count);
      line.isBusy = false;
      line.absentAt = 0;
      if (line.waiting.length === 0) this.#lines.delete(log);
      for (const confirmation of served) confirmation.answered(response.type === 'found' ? response : null);
    });
  }

  /** On a standalone node a partition is never absent, because it can only be starting. */
  #retry(log: PartitionId, line: Line, fault: string): void {
    const { context, metadata } = this.#client;
    this.#client.after(RETRY_MS, () => this.#send(log, line));
    if (!metadata.clustered || context.monotonic() < line.absentAt) return;
    line.absentAt = NEVER;
    context.log.warn({ partition: log, fault }, 'ordering goes on without a partition');
    context.count('queue_order_timeouts', 1);
    for (const confirmation of [...line.waiting]) this.#tellAbsent(confirmation);
  }

  #tellAbsent(confirmation: Confirmation): void {
    if (this.#toldAbsent.has(confirmation)) return;
    this.#toldAbsent.add(confirmation);
    confirmation.absent();
  }
}
