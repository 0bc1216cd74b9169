/**
 * Decides half messages and hands out their check-backs. A commit makes the message due, so it is appended exactly once,
 * and only while its sender has the rights. After its last check-back, a message stays until a producer or an operator decides it.
 */

import { denyIndirect, onTopic } from '../../src/core/access/indirect.ts';
import type { DueEntry } from '../../src/core/delivery/schedule/due-index.ts';
import type { HalfId, HalfMessage } from '../../src/core/delivery/schedule/half-messages.ts';
import { type Target, takeEntries } from '../../src/core/delivery/schedule/schedule.ts';
import { type Fault, failed, fault, ok, type Result } from '../../src/model/faults.ts';
import type { TopicId } from '../../src/model/ids.ts';
import { KIB } from '../../src/model/limits.ts';
import { HELD } from '../../src/model/queues/schedule.ts';
import { BATCH_HEADER_BYTES } from '../../src/records/batch.ts';
import { Records } from '../../src/records/record.ts';
import type { CheckBack, HalfMessageReply } from '../../src/requests/calls/scheduling.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import type { Dispatcher } from './dispatcher.ts';
import type { PayloadLog } from './payload-log.ts';
import type { Tenure } from './tenure.ts';

type Outcome = Result<HalfMessageReply>;

/** Undecided messages per scheduler. Each takes about 400 bytes of memory. */
const UNDECIDED_MAX = 25_000;
const CHECKS_PER_CLAIM_MAX = 64;
const CLAIM_BYTES_MAX = 256 * KIB;

export class HalfMessageCalls {
  readonly #tenure: Tenure;
  readonly #payloads: PayloadLog;
  readonly #dispatcher: Dispatcher;
  readonly #reported = new WeakSet<HalfMessage>();

  constructor(tenure: Tenure, payloads: PayloadLog, dispatcher: Dispatcher) {
    this.#tenure = tenure;
    this.#payloads = payloads;
    this.#dispatcher = dispatcher;
  }

  refusal({ checkAfterMs = 0, delegation }: RequestOf<'prepareMessage'>): Fault | null {
    const { schedule, services } = this.#tenure;
    const { delayMsMax } = services.limits;
    if (!(checkAfterMs >= 0 && checkAfterMs <= delayMsMax))
      return fault('INVALID_REQUEST', `checkAfterMs is ${checkAfterMs}; expected 0 to ${delayMsMax}`);
    // Each takes a little less than a KiB of scheduler memory.
    const room = Math.floor(services.budget.freeBytes / KIB);
    const budget = { name: 'undecidedMessages', size: UNDECIDED_MAX, used: schedule.halves.count, room } as const;
    return schedule.halves.count < UNDECIDED_MAX
      ? schedule.halves.byUser.check(delegation && services.security.allowance(delegation.runAs), 1, budget)
      : fault(
          'SCHEDULER_FULL',
          `the limit of ${UNDECIDED_MAX} undecided transactional messages is reached; "callboard scheduled list" shows them as held`,
        );
  }

  /** Starts the check-backs of a held message, unless the request is a retry. */
  track(
    {
      call,
      topic,
      partition,
      group,
      delegation,
      checkAfterMs = this.#tenure.services.limits.checkAfterMs,
    }: RequestOf<'prepareMessage'>,
    id: number,
  ): Outcome {
    const { schedule, services } = this.#tenure;
    const message = { topic, partition, id };
    if (schedule.halves.get(message) === undefined && schedule.target(message)?.waiting.has({ deliverAt: HELD, id }))
      services.log.propose({
        ...message,
        type: 'half',
        group,
        preparedAt: this.#tenure.now,
        checkAt: this.#tenure.now + checkAfterMs,
        checks: 0,
        ...(delegation && { user: delegation.runAs.user }),
      });
    return ok({ call, id });
  }

  resolve({ call, group, commit, ...message }: RequestOf<'resolveMessage'>): Outcome {
    const state = this.#tenure.schedule.halves.get(message);
    if (state?.group !== group)
      return failed(
        'UNKNOWN_SCHEDULED',
        `producer group ${group} has no undecided message ${message.id} for partition ${message.partition}`,
      );
    if (state.type === 'decided') return ok({ call, committed: state.committed });
    this.#decide(state, commit);
    return ok({ call, committed: commit });
  }

  claim(request: RequestOf<'claimChecks'>, done: (outcome: Outcome) => void): void {
    const { call } = request;
    const due = this.#due(request);
    const entries = takeEntries(
      due.map((half) => this.#entryOf(half)),
      CLAIM_BYTES_MAX,
    );
    if (entries.length === 0) done(ok({ call, checks: [] }));
    else
      this.#payloads.read(entries, (read) =>
        done(
          read.ok
            ? ok({ call, checks: this.#send(request, due, read.value.finish(this.#tenure.services.crc32c)) })
            : read,
        ),
      );
  }

  /** Counts and logs the messages whose last check-back has brought no decision. */
  reportAbandoned(): void {
    const { schedule, services } = this.#tenure;
    const now = this.#tenure.now;
    const abandoned = [...schedule.halves.undecided()].filter(
      (half) => half.checks >= services.limits.checksMax && half.checkAt <= now && !this.#reported.has(half),
    );
    if (abandoned.length === 0) return;
    for (const half of abandoned) this.#reported.add(half);
    services.context.count('half_messages_abandoned', abandoned.length);
    services.context.log.warn(
      { messages: abandoned.length, group: abandoned[0]?.group },
      'transactional messages are undecided after their last check-back; see "callboard scheduled list"',
    );
  }

  /** A check-back that is withheld from its claimant must not count, or no producer might ever be asked. */
  #mayAnswer({ group, principal }: RequestOf<'claimChecks'>): (half: HalfMessage) => boolean {
    const { security } = this.#tenure.services;
    const known = new Map<TopicId, boolean>();
    const allows = (topic: TopicId): boolean =>
      denyIndirect(security, principal, [
        { action: 'write', type: 'transaction', name: group },
        onTopic('write', security.topic(topic)?.name),
      ]) === null;
    return ({ topic }) => {
      if (!known.has(topic)) known.set(topic, allows(topic));
      return known.get(topic) === true;
    };
  }

  #due(request: RequestOf<'claimChecks'>): HalfMessage[] {
    const mayAnswer = this.#mayAnswer(request);
    const now = this.#tenure.now;
    const due: HalfMessage[] = [];
    for (const half of this.#tenure.schedule.halves.undecided(request.group)) {
      const isDue = half.checkAt <= now && half.checks < this.#tenure.services.limits.checksMax;
      if (isDue && mayAnswer(half) && due.push(half) === CHECKS_PER_CLAIM_MAX) break;
    }
    return due;
  }

  #entryOf(half: HalfMessage): DueEntry {
    const [entry] = (this.#tenure.schedule.target(half) as Target).waiting.from({ deliverAt: HELD, id: half.id });
    return entry as DueEntry;
  }

  /** @param batch the records of the leading messages of `due`. */
  #send(request: RequestOf<'claimChecks'>, due: readonly HalfMessage[], batch: Uint8Array): CheckBack[] {
    const { schedule, services } = this.#tenure;
    const records = new Records(batch, batch.subarray(BATCH_HEADER_BYTES));
    const checks: CheckBack[] = [];
    const mayAnswer = this.#mayAnswer(request);
    for (const half of due) {
      // The message may have been decided or claimed while its payload was read.
      if (!records.next() || schedule.halves.get(half) !== half || !mayAnswer(half)) continue;
      const { topic, partition, id } = half;
      const attempt = half.checks + 1;
      services.log.propose({ ...half, checks: attempt, checkAt: this.#tenure.now + services.limits.checkIntervalMs });
      checks.push({ topic, partition, id, attempt, key: records.key, value: records.value, headers: records.headers });
    }
    services.context.count('half_messages_checked', checks.length);
    return checks;
  }

  #decide({ topic, partition, id }: HalfId, commit: boolean): void {
    const { schedule, services } = this.#tenure;
    const handle = { topic, partition, id, deliverAt: HELD };
    services.log.propose(
      commit ? { ...handle, type: 'rescheduled', to: this.#tenure.now } : { ...handle, type: 'cancelled' },
    );
    services.context.count(commit ? 'half_messages_committed' : 'half_messages_rolled_back', 1);
    if (commit) this.#dispatcher.wake(schedule.target(handle) as Target);
  }
}
