/** Handles `settle`: ends or extends leases, with the reports of jobs, and moves acked messages on request. */
import type { Queue } from '../../src/core/delivery/queue.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import type { Settlement } from '../../src/model/queues/queue.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import { removeMessages } from './browsing.ts';
import { boundOwner, type Caller } from './consumers.ts';
import type { Moves } from './roles.ts';

export function settle(
  engine: Moves,
  queue: Queue,
  { settlements, owner, moveTo }: RequestOf<'settle'>,
  { from, respond, commit, principal, recheck }: Caller,
): void {
  const refusal = settlements.some(({ report }) => report !== undefined) ? checkReports(engine, queue) : null;
  if (refusal !== null) {
    respond(refusal);
    return;
  }
  const ownerOf = (position: number) => (queue.window.get(position)?.until === 0 ? boundOwner(from, owner) : owner);
  /** The lease ids of the messages to move. Their acks take effect with the move. */
  const moving = new Map<number, number | undefined>();
  const outcomes = settlements.map((settlement) => {
    const holder = ownerOf(settlement.first);
    if (moveTo === undefined || settlement.action !== 'ack') {
      const outcome = settleWithReport(engine, queue, settlement, holder);
      const isReplaced = settlement.action === 'nack' && queue.isReplaced(settlement.first);
      return isReplaced && 'leaseId' in outcome ? { ...outcome, isReplaced } : outcome;
    }
    const held = queue.held(settlement, holder);
    for (const { entry, leaseId } of held.ok ? held.value : []) moving.set(entry.position, leaseId);
    return held.ok ? { leaseId: held.value[0]?.leaseId ?? 0 } : { fault: held.fault };
  });
  if (moving.size === 0) {
    commit({ call: 'settle', outcomes });
    return;
  }
  const mayRemove = (position: number): boolean => queue.window.get(position)?.leaseId === moving.get(position);
  removeMessages(
    engine,
    queue,
    { positions: [...moving.keys()], moveTo, principal, recheck, mayRemove },
    (removed, failure) => {
      for (const position of removed) moving.delete(position);
      for (const [index, { first, last }] of settlements.entries())
        for (let position = first; position <= last; position++)
          if (moving.has(position))
            outcomes[index] = {
              fault: failure ?? fault('STALE_LEASE', `the lease on message ${position} ended before it was moved`),
            };
      commit({ call: 'settle', outcomes });
    },
  );
}

function checkReports({ deadLetters }: Moves, queue: Queue): Fault | null {
  if (!queue.settings.jobs)
    return fault('INVALID_REQUEST', `queue ${queue.ref.name} is not a job queue, so it takes no reports`);
  return deadLetters.takesReports(queue)
    ? null
    : fault('OVERLOADED', 'too many reports of jobs are waiting to be stored');
}

/** The report of a job that ends becomes part of its result or its dead letter. */
function settleWithReport(
  engine: Moves,
  queue: Queue,
  settlement: Settlement,
  holder: string | undefined,
): ReplyOf<'settle'>['outcomes'][number] {
  const { report, first, action } = settlement;
  const slot = report && queue.window.get(first);
  const attempt = slot?.deliveries ?? 0;
  const settled = queue.settle(settlement, holder);
  if (!settled.ok) return { fault: settled.fault };
  const outcome = { leaseId: settled.value };
  if (report === undefined || slot === undefined) return outcome;
  if (slot.state === 'dead') queue.window.setReport(slot, report);
  else if (slot.reason !== 'cancelled') {
    const failure = slot.state === 'parked' || queue.isReplaced(first) ? 'failed' : 'retrying';
    const event = action === 'extend' ? 'progress' : action === 'release' ? 'postponed' : failure;
    const refusal = engine.deadLetters.writeReport(queue, slot.entry, attempt, report, event);
    if (refusal === null) return outcome;
    const message = `the progress and log of a job in ${queue.ref.name} were not stored: ${refusal.message}`;
    return { ...outcome, reportFault: { ...refusal, message } };
  }
  return outcome;
}
