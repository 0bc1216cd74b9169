/** What a queue needs to know about its consumers and about a newly routed message. */

import type { RecordOrigin } from '../../model/components/plugins.ts';
import type { Fault } from '../../model/faults.ts';
import type { StoredMessage } from '../../model/message.ts';
import type { Delivery } from '../../model/queues/queue.ts';

/** The queue subtracts each delivery, and delivers while both numbers are positive. */
export interface Credit {
  messages: number;
  bytes: number;
}

export interface Consumer {
  /** Identifies the consumer's leases. */
  readonly owner: string;
  /** The client, for operators. */
  readonly holder?: RecordOrigin | undefined;
  readonly credit: Credit;
  /** A second limit that several consumers share, such as that of a channel. */
  readonly sharedCredit?: Credit;
  /** If positive, leases are timed, and must be committed before a client sees them. Otherwise they last until released. */
  readonly leaseMs?: number;
  /** Consumers with a lower priority get only the messages for which the others have no credit. */
  readonly priority?: number;
  /** Takes all it can instead of taking turns, and is removed after one delivery. */
  readonly once?: boolean;
  /** Is served beside a single active consumer. */
  readonly bypassesActive?: boolean;
  /** The consumer gets the stored batches, and `credit.bytes` limits their size in each delivery. */
  readonly wholeBatches?: boolean;
  /** It also gets the records of open and aborted transactions. */
  readonly uncommitted?: boolean;
  /** In an ordered queue, one delivery may have several messages with the same key. */
  readonly takesRuns?: boolean;
  /** It takes only the jobs whose names have these digests. */
  readonly names?: ReadonlySet<string> | undefined;
  /** It reports when a handler begins. Until then, the end of a lease does not count as a delivery. */
  readonly reportsStarts?: boolean;
  /** Called before each round. A fault cancels the consumer. */
  denial?(): Fault | null;
  deliver(messages: Delivery[], stored: StoredMessage[]): void;
  /** The queue has nothing to deliver now, and is not waiting for a read. */
  drained?(): void;
  /** No consumer of the queue has credit left. */
  starved?(): void;
  /** The queue was deleted or cannot be read. */
  cancelled(reason: Fault): void;
}

/** A record need not be read to be queued. Without its content it has no size, priority or expiry. */
export type Enqueued =
  | StoredMessage
  | Pick<StoredMessage, 'log' | 'logOffset' | 'value' | 'headers' | 'timestamp' | 'appendedAt'>;

export interface EnqueueOptions {
  /** A non-negative integer below 2^48 that is returned with each delivery. */
  readonly tag?: number;
  /** At most once: the entry is not logged, is acked on delivery, and is dropped if the queue has no consumer. */
  readonly transient?: boolean;
  /** Replaces the `expires-at` header; may be infinite. It and the queue's `messageTtlMs` then count from now. */
  readonly ttlMs?: number;
  /** In a queue without priorities: two such messages are delivered for each ordinary one. */
  readonly urgent?: boolean;
  /** These four need a queue that is extended. The first is that of the entry. */
  readonly idHash?: number;
  readonly delayMs?: number | undefined;
  /** A date in Unix ms, which takes the place of the delay. It excludes `behind`. */
  readonly dueAt?: number | undefined;
  /** The position of a running job, for whose end this one waits. */
  readonly behind?: number | undefined;
}

/** Rules that an extension sets for a queue. They are not logged. */
export interface QueueTraits {
  /** `unackedMax` may be exceeded while queue memory has room. */
  readonly unackedUpToMemory?: boolean;
  /** The single active consumer is the one with the highest priority. It takes over once the active one has no leases. */
  readonly ranksConsumers?: boolean;
  /** The delivery of the messages below this position has begun and must be completed, so they do not expire. */
  readonly sentBelow?: number;
  /** A message that has returned from a consumer does not expire in the queue. Its next consumer decides that. */
  readonly keepsReturned?: boolean;
  /** What else decides whether a dead letter may be moved. Parked ones are tried again when it changes. */
  readonly deadLetterConditions?: unknown;
}
