/**
 * Wraps the coordinator's state log: proposes records, and delays responses until the state that they reveal is
 * committed.
 */
import type { Context } from '../../runtime/actor.ts';
import type { Steps } from '../../src/core/group/consumer/heartbeat.ts';
import type { CommitDecision } from '../../src/core/group/offsets/offsets.ts';
import { type GroupRecord, splitRecord } from '../../src/core/group/record.ts';
import type { Fault, Result } from '../../src/model/faults.ts';
import type { StateLog } from '../state/log.ts';
import type { CoordinatorResponse, GroupReply } from './contract.ts';
import type { Incoming } from './parts.ts';

type Sender = Pick<Incoming<never>, 'request' | 'from'>;

export class GroupLog {
  readonly #context: Context<never>;
  readonly #log: StateLog<GroupRecord>;

  constructor(context: Context<never>, log: StateLog<GroupRecord>) {
    this.#context = context;
    this.#log = log;
  }

  /** The reason that writes are currently rejected, or null if they are accepted. */
  get refusal(): Fault | null {
    return this.#log.refusal;
  }

  /** Proposes each record in turn. If the log is not writable, returns its fault without changing anything. */
  propose(steps: Steps | readonly GroupRecord[]): Fault | null {
    const iterator = steps[Symbol.iterator]();
    for (;;) {
      const next = iterator.next();
      if (next.done === true) return next.value ?? null;
      const refusal = this.#log.refusal;
      if (refusal !== null) return refusal;
      this.#log.propose(next.value);
    }
  }

  /** Writes an offset change and responds with the per-partition results. */
  decided(
    incoming: Sender,
    call: 'commit' | 'commitInTransaction' | 'commitOffsets' | 'dropOffsets',
    decision: Result<CommitDecision>,
  ): void {
    if (!decision.ok) {
      this.respond(incoming, decision.fault);
      return;
    }
    const { record, parts } = decision.value;
    const refused = record === null ? null : this.propose([...splitRecord(record)]);
    this.respond(incoming, refused ?? { call, parts });
  }

  /** Sends the reply or the fault once all earlier proposals are committed. */
  respond(incoming: Sender, reply: GroupReply | Fault): void {
    this.#log.whenCommitted((refused) => this.#send(incoming, refused ?? reply));
  }

  /** For a read that must not come from a coordinator that has been replaced without knowing it. */
  respondAsLeader(incoming: Sender, reply: GroupReply): void {
    this.#log.whenConfirmed((refused) => this.#send(incoming, refused ?? reply));
  }

  /** Acknowledges a transaction marker. */
  settled({ request, from }: Sender): void {
    this.#log.whenCommitted((refused) => {
      if (refused === null) this.#context.reply<CoordinatorResponse>(from, { type: 'settled', request });
      else this.#send({ request, from }, refused);
    });
  }

  #send({ request, from }: Sender, reply: GroupReply | Fault): void {
    const response: CoordinatorResponse =
      'call' in reply ? { type: 'answered', request, reply } : { type: 'refused', request, fault: reply };
    this.#context.reply(from, response);
  }
}
