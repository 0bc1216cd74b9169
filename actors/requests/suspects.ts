/**
 * Keeps a suspect apart from the messages of the named queue's other parts, which have their own coordinators.
 * `src/core/delivery/suspects.ts` explains the terms.
 *
 * The suspect is leased first, and then all coordinators are asked to make way. Of two suspects that race, at least one
 * therefore sees the other. A suspect that must wait is released without counting. For one that is delivered, the coordinators
 * are asked again and again, until it is settled or its quiet time is over.
 */
import { PAUSE_MS } from '../../src/core/delivery/suspects.ts';
import { ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { QueueReply } from '../../src/requests/calls/queues.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { SUSPECT_COMMAND, type SuspectAnswer, type SuspectNotice } from '../queue-coordinator/contract.ts';
import { askAllBriefly, askCoordinator } from './ask-queue-coordinator.ts';
import type { RequestContext } from './request-context.ts';

/** Nothing tells a part that the consumer has finished elsewhere. The wait varies, so that two parts do not race again. */
const BUSY_WAIT_MS = { min: 50, spread: 200 };

export function acquireFromPart(
  context: RequestContext,
  log: PartitionId,
  request: RequestOf<'acquire'>,
  respond: (reply: Result<QueueReply>) => void,
  rightsVersion: number,
): void {
  const acquired = (reply: Result<QueueReply>): void => {
    if (!reply.ok || reply.value.call !== 'acquire' || reply.value.suspect === undefined) return void respond(reply);
    const { queue, owner = '', waitMs } = request;
    const { leases, leaseMs, suspect } = reply.value;
    const notice = { part: queue, owner, holder: context.origin?.(), ...suspect };
    const respondEmpty = (): void => {
      const delayMs = Math.min(waitMs, BUSY_WAIT_MS.min + context.actor.random.below(BUSY_WAIT_MS.spread));
      context.actor.alarm(context.monotonic() + delayMs, () =>
        respond(ok({ call: 'acquire', messages: [], batches: [], leases: [], leaseMs, isBusy: true })),
      );
    };
    notify(context, notice, (answers) => {
      if (answers.some(({ isBusy }) => isBusy)) {
        const settlements = leases.map((lease) => ({ ...lease, action: 'release' as const }));
        askCoordinator(context, log, { call: 'settle', queue, settlements }, respondEmpty);
      } else {
        respond(reply);
        notifyWhileQuiet(context, notice);
      }
    });
  };
  askCoordinator(context, log, request, acquired, rightsVersion);
}

function notifyWhileQuiet(context: RequestContext, notice: SuspectNotice): void {
  context.actor.alarm(context.monotonic() + PAUSE_MS / 2, () =>
    notify(context, notice, (answers) => {
      if (answers.some(({ isQuiet }) => isQuiet) && !context.isClosing?.()) notifyWhileQuiet(context, notice);
    }),
  );
}

/** A coordinator that does not answer may have given the consumer a message. One of 0.6.0 lacks the command, and is not waited for. */
function notify(context: RequestContext, command: SuspectNotice, then: (answers: SuspectAnswer[]) => void): void {
  const answerOf = (reply: Result<QueueReply>): SuspectAnswer =>
    reply.ok
      ? (reply.value as { result: SuspectAnswer }).result
      : { isBusy: reply.fault.code !== 'UNKNOWN_CALL', isQuiet: false };
  const ask = { call: 'queueCommand', extension: SUSPECT_COMMAND, scope: '', command } as const;
  askAllBriefly(context, ask, (replies) => then(replies.map(answerOf)));
}
