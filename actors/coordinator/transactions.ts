/**
 * Handles transactional offset commits, which stay pending until the transaction ends. A transaction's first commit to
 * a group is verified with the transaction coordinator.
 */
import type { Context } from '../../runtime/actor.ts';
import { commitInTransaction, settleOffsets, storeOffsets } from '../../src/core/group/offsets/pending-commits.ts';
import type { GroupRecord } from '../../src/core/group/record.ts';
import { CommitConnectionGuards } from '../../src/core/transaction/connection-guards.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { SettleOffsetsRequest, StoreOffsetsRequest } from '../../src/requests/calls/groups.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { Verifications } from '../partition/write/verifications.ts';
import type { TransactionsResponse } from '../transactions/contract.ts';
import type { GroupLog } from './log.ts';
import type { CoordinatorState, Incoming } from './parts.ts';

type Commit = Incoming<RequestOf<'commitInTransaction'>>;

export class GroupTransactions {
  readonly #context: Context<never>;
  readonly #log: GroupLog;
  readonly #state: CoordinatorState;
  /** Counts downwards, because the positive numbers are those of `context.ask`. Partitions share this code, and never ask. */
  #lastRequest = 0;
  /** Keyed by group, because a producer may commit to several. */
  readonly #verifications = new Map<string, Verifications<Commit>>();
  /** Shared by all groups. Not persisted, because connections do not survive a restart. */
  readonly #guards = new CommitConnectionGuards();

  constructor(context: Context<never>, log: GroupLog, state: CoordinatorState) {
    this.#context = context;
    this.#log = log;
    this.#state = state;
  }

  /** True while verifications are pending and need `tick` calls. */
  get busy(): boolean {
    return this.#verifications.size > 0;
  }

  commit(incoming: Commit, openedAt: number): void {
    const { group, producer, epoch, transaction, joins } = incoming.ask;
    // Protocol 2 needs no guard, because the epoch fences delayed requests.
    if (!joins && this.#guards.requiresRetry(incoming.ask, { name: incoming.from.name, openedAt })) {
      this.#log.respond(
        incoming,
        fault('OVERLOADED', 'the producer has since used a newer connection; retry the request'),
      );
      return;
    }
    if (this.#verifications.get(group)?.hold(producer, epoch, incoming) === true) return;
    const open = this.#state.groups.get(group)?.pending.epochOf(producer) ?? -1;
    if (open === epoch) this.#commit(incoming);
    else
      this.#verificationsOf(group).ask(
        { transaction, producer, epoch, places: [], groups: [group], verify: !joins },
        incoming,
      );
  }

  #verificationsOf(group: string): Verifications<Commit> {
    const known = this.#verifications.get(group);
    if (known !== undefined) return known;
    const made = new Verifications<Commit>(
      this.#context,
      () => --this.#lastRequest,
      {
        granted: (held) => {
          for (const incoming of held) this.#commit(incoming);
        },
        refused: (incoming, reason) => this.#log.respond(incoming, reason),
      },
      this.#state.metadata,
    );
    this.#verifications.set(group, made);
    return made;
  }

  #commit(incoming: Commit): void {
    const decision = commitInTransaction(this.#state.groups, this.#state.topics, incoming.ask, {
      now: this.#state.now,
      at: this.#state.committedAt,
    });
    this.#log.decided(incoming, 'commitInTransaction', decision);
  }

  /** Applies a commit or abort marker from the transaction coordinator. */
  settle({ ask, ...incoming }: Incoming<SettleOffsetsRequest>): void {
    this.#verifications.get(ask.group)?.ended(ask.producer);
    const decision = settleOffsets(this.#state.groups, ask);
    if (decision.ok) this.#write(incoming, decision.value);
    else this.#log.respond(incoming, decision.fault);
  }

  store({ ask, ...incoming }: Incoming<StoreOffsetsRequest>): void {
    this.#write(incoming, storeOffsets(this.#state.groups, this.#state.topics, ask, this.#state.committedAt));
  }

  #write(incoming: Omit<Incoming<never>, 'ask'>, record: GroupRecord | null): void {
    const refused = this.#log.propose(record === null ? [] : [record]);
    if (refused !== null) this.#log.respond(incoming, refused);
    else this.#log.settled(incoming);
  }

  transacted(response: TransactionsResponse): void {
    for (const one of [...this.#verifications.values()]) one.answered(response);
    this.#forgetIdle();
  }

  tick(): void {
    for (const one of [...this.#verifications.values()]) one.tick();
    this.#forgetIdle();
  }

  refuseHeld(reason: Fault): void {
    for (const one of [...this.#verifications.values()]) one.refuseAll(reason);
    this.#verifications.clear();
  }

  #forgetIdle(): void {
    for (const [group, one] of this.#verifications) if (!one.busy) this.#verifications.delete(group);
  }
}
