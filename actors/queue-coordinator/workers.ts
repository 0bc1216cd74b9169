/** Remembers the clients that have asked a queue for messages, since a worker is no consumer between two requests. */
import type { Queue } from '../../src/core/delivery/queue.ts';
import type { RecordOrigin } from '../../src/model/components/plugins.ts';
import { QUEUE_WORKERS_LISTED_MAX, type QueueWorker } from '../../src/model/queues/queue.ts';

/** One object per connection. The leases of its consumers refer to it as their holder. */
export interface WorkerConnection {
  readonly id: string;
  origin: RecordOrigin | undefined;
  isClosed: boolean;
}

/** A worker without a lease counts for this long after its latest request has ended. */
const IDLE_MS_MAX = 10_000;

export class Workers {
  readonly #activeUntil = new WeakMap<Queue, Map<WorkerConnection, number>>();

  /** @param until when the request ends at the latest, in Unix ms. */
  asked(queue: Queue, connection: WorkerConnection, until: number): void {
    let known = this.#activeUntil.get(queue);
    if (known === undefined) {
      known = new Map();
      this.#activeUntil.set(queue, known);
    }
    if (!known.has(connection)) for (const other of known.keys()) if (other.isClosed) known.delete(other);
    known.set(connection, until);
  }

  of(queue: Queue, now: number): QueueWorker[] {
    const leased = new Map<RecordOrigin | undefined, number>();
    for (const { state, holder } of queue.window.counts.leased > 0 ? queue.window.slots : [])
      if (state === 'leased') leased.set(holder, (leased.get(holder) ?? 0) + 1);
    return [...(this.#activeUntil.get(queue) ?? [])]
      .flatMap(([{ id, origin, isClosed }, until]) =>
        origin && !isClosed && (leased.has(origin) || now < until + IDLE_MS_MAX)
          ? { id, ...origin, leased: leased.get(origin) ?? 0 }
          : [],
      )
      .slice(0, QUEUE_WORKERS_LISTED_MAX);
  }
}
