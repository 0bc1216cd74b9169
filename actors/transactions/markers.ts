/**
 * Sends what follows from a decision, and retries until each target has acknowledged: the markers for a transaction's
 * partitions and groups, and the batches, replies and offsets of a logged commit. A repeat has no effect.
 */

import type { Address, Context } from '../../runtime/actor.ts';
import type { Unnumbered } from '../../runtime/ask.ts';
import { groupBy } from '../../src/base/collections.ts';
import { coordinatorOf } from '../../src/core/group/hash.ts';
import type { Transaction } from '../../src/core/transaction/transaction.ts';
import type { Fault, FaultCode } from '../../src/model/faults.ts';
import type { GroupOffsets } from '../../src/model/groups/group.ts';
import type { Epoch, NodeId } from '../../src/model/ids.ts';
import { id, type PartitionId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import { type CoordinatorRequest, coordinatorAddress } from '../coordinator/contract.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import { type PartitionRequest, partitionAddress } from '../partition/contract.ts';
import { type RepliesRequest, repliesAddress, replyLogOf } from '../replies/contract.ts';

/** Concurrency per transaction, so that a large one cannot fill the shared cross-thread rings. */
const IN_FLIGHT_MAX = 64;
/** An unacknowledged marker is resent after this time. */
const RETRY_MS = 2_000;
/** Faults that need no retry: the target was deleted or has already seen a newer epoch. */
const FINAL_FAULTS: readonly FaultCode[] = ['UNKNOWN_PARTITION', 'UNKNOWN_TOPIC', 'UNKNOWN_GROUP', 'PRODUCER_FENCED'];

/** The coordinator that sends the markers. */
export interface MarkerSource {
  readonly metadata: ShardMetadata;
  readonly log: PartitionId;
  epoch(): Epoch;
}

type Sender = NonNullable<CoordinatorRequest['sender']>;
type Marker = Unnumbered<PartitionRequest | CoordinatorRequest | RepliesRequest>;

interface Destination {
  /** The partition, or the state log of the group or the mailboxes. */
  readonly log: PartitionId;
  addressOf(node: NodeId, log: PartitionId): Address<never>;
  readonly marker: Marker;
}
interface Target extends Destination {
  /** The leader when the marker was last sent. */
  sentTo: NodeId | null;
  /** The number of the pending request; 0 if none. */
  request: number;
}
interface Marking {
  readonly transaction: Transaction;
  readonly targets: Set<Target>;
}

export class TransactionMarkers {
  readonly #context: Context<never>;
  readonly #source: MarkerSource;
  /** Called when all of a transaction's markers are acknowledged. */
  readonly #onComplete: (transaction: Transaction) => void;
  readonly #markings = new Map<Transaction, Marking>();

  constructor(context: Context<never>, source: MarkerSource, onComplete: (transaction: Transaction) => void) {
    this.#context = context;
    this.#source = source;
    this.#onComplete = onComplete;
  }

  isSending(transaction: Transaction): boolean {
    return this.#markings.has(transaction);
  }

  /** Starts sending. The decision must already be committed to the log. */
  begin(transaction: Transaction, destinationsOf: (sender: Sender) => Iterable<Destination>): void {
    if (this.#markings.has(transaction)) return;
    const destinations = destinationsOf({ log: this.#source.log, epoch: this.#source.epoch() });
    const targets = new Set(Array.from(destinations, (one): Target => ({ ...one, sentTo: null, request: 0 })));
    const marking: Marking = { transaction, targets };
    this.#markings.set(transaction, marking);
    this.#sendMore(marking);
  }

  #answered(marking: Marking, target: Target, refused: Fault | null): void {
    target.request = 0;
    if (this.#markings.get(marking.transaction) !== marking) return;
    if (refused === null || this.#isFinal(target, refused)) {
      marking.targets.delete(target);
      this.#sendMore(marking);
    } else if (refused.code !== 'TIMED_OUT' && refused.code !== 'UNAVAILABLE') {
      const to = this.#addressOf(target).name;
      this.#context.log.warn({ to, fault: refused.code }, 'transaction marker rejected; retrying');
    }
  }

  /** A former replica may not know a partition that still exists elsewhere. */
  #isFinal({ log }: Target, { code }: Fault): boolean {
    if (code === 'UNKNOWN_PARTITION' && this.#source.metadata.cluster.assignments.has(log)) return false;
    return FINAL_FAULTS.includes(code);
  }

  #addressOf({ log, addressOf }: Target): Address<PartitionRequest | CoordinatorRequest | RepliesRequest> {
    return leaderAddress(this.#source.metadata, log, addressOf) as Address;
  }

  /** Resends markers that timed out, were rejected or went to a former leader. */
  tick(): void {
    for (const marking of [...this.#markings.values()]) {
      for (const target of marking.targets)
        if (target.sentTo !== this.#source.metadata.leaderOf(target.log)) {
          this.#context.forget(target.request);
          target.request = 0;
        }
      this.#sendMore(marking);
    }
  }

  /** Stops tracking a finished transaction, so that late responses cannot complete the next one. */
  forget(transaction: Transaction): void {
    this.#markings.delete(transaction);
  }

  /** Drops all progress before the coordinator reloads. */
  reset(): void {
    this.#markings.clear();
  }

  #sendMore(marking: Marking): void {
    if (marking.targets.size === 0) {
      this.#markings.delete(marking.transaction);
      this.#onComplete(marking.transaction);
      return;
    }
    let inFlight = 0;
    for (const target of marking.targets) {
      if (inFlight++ >= IN_FLIGHT_MAX) return;
      if (target.request === 0) this.#send(marking, target);
    }
  }

  #send(marking: Marking, target: Target): void {
    target.sentTo = this.#source.metadata.leaderOf(target.log);
    target.request = this.#context.ask(
      this.#addressOf(target),
      target.marker,
      (response) => this.#answered(marking, target, 'fault' in response ? response.fault : null),
      this.#context.monotonic() + RETRY_MS,
    );
  }
}

function toGroup(ask: CoordinatorRequest['ask'] & { readonly group: string }, sender: Sender): Destination {
  const marker = { type: 'ask', client: '', host: '', openedAt: 0, sender, ask } as const;
  return { log: id(coordinatorOf(ask.group)), addressOf: coordinatorAddress, marker };
}

export function* endingOf(transaction: Transaction, sender: Sender): Generator<Destination> {
  const { places, groups, producer, epoch, commit, effects } = transaction;
  // A caller that has its reply often asks again at once, and that message should share the write of these batches.
  const isBackground = effects !== undefined && effects.replies.length > 0;
  for (const [partition, bytes] of effects?.batches ?? []) {
    const marker = {
      type: 'append',
      acks: 'all',
      bytes,
      isDecided: true,
      isBackground,
      transaction: { id: transaction.id, joins: false },
    } as const;
    yield { log: id(partition), addressOf: partitionAddress, marker };
  }
  for (const partition of places.keys()) {
    const marker = { type: 'mark', producer, epoch, commit, coordinatorEpoch: sender.epoch } as const;
    yield { log: id(partition), addressOf: partitionAddress, marker };
  }
  for (const group of groups) yield toGroup({ call: 'settleOffsets', group, producer, epoch, commit }, sender);
  for (const [log, replies] of groupBy(effects?.replies ?? [], ({ mailbox }) => replyLogOf(mailbox)))
    yield { log, addressOf: repliesAddress, marker: { type: 'deliverReplies', replies } };
}

export const offsetsTo = (offsets: GroupOffsets, sender: Sender): Destination[] => [
  toGroup({ call: 'storeOffsets', ...offsets }, sender),
];
