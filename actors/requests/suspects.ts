/**
 * Keeps a suspect apart from the messages of the named queue's other parts, which have their own coordinators.
 * `src/core/delivery/suspects.ts` explains the terms.
 *
 * The suspect is leased first, and then all coordinators are asked what else its consumer holds. Of two suspects that race, at
 * least one therefore sees the other. A suspect that must wait is released without counting, and its part is asked again as for
 * a consumer that is busy with a suspect.
 */
import { ok, type Result } from '../../src/model/faults.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { AcquireRequest, QueueReply } from '../../src/requests/queues.ts';
import { queueLogsInUse } from '../delivery/in-use.ts';
import { gatherEach } from '../messaging/gather.ts';
import { SUSPECT_COMMAND, type SuspectNotice } from '../queue-coordinator/contract.ts';
import { askBriefly, askCoordinator } from './ask-queue-coordinator.ts';
import type { RequestContext } from './request-context.ts';

/** Nothing tells a part that the consumer has finished elsewhere. The wait varies, so that two parts do not race again. */
const BUSY_WAIT_MS = { min: 50, spread: 200 };

type Respond = (reply: Result<QueueReply>) => void;

export function acquireFromPart(
  context: RequestContext,
  log: PartitionId,
  request: AcquireRequest,
  respond: Respond,
  rightsVersion: number,
): void {
  const acquireAgain = (): void => {
    const waitMs = Math.min(request.waitMs, BUSY_WAIT_MS.min + context.actor.random.below(BUSY_WAIT_MS.spread));
    const respondBusy: Respond = (reply) => respond(reply.ok ? ok({ ...reply.value, isBusy: true }) : reply);
    askCoordinator(context, log, { ...request, waitMs, isBusy: true }, respondBusy, rightsVersion);
  };
  const acquired: Respond = (reply) => {
    if (!reply.ok || reply.value.call !== 'acquire' || !reply.value.isSuspect) return respond(reply);
    const settlements = reply.value.leases.map((lease) => ({ ...lease, action: 'release' as const }));
    askOtherParts(context, request, (mustWait) => {
      if (mustWait) askCoordinator(context, log, { call: 'settle', queue: request.queue, settlements }, acquireAgain);
      else respond(reply);
    });
  };
  askCoordinator(context, log, request, acquired, rightsVersion);
}

/** A coordinator that does not answer may have given the consumer a message. One of the previous release is not waited for. */
function askOtherParts(
  context: RequestContext,
  { queue, owner = '', reportsStarts = false }: AcquireRequest,
  then: (mustWait: boolean) => void,
): void {
  const command: SuspectNotice = { part: queue, owner, holder: context.origin?.(), reportsStarts };
  gatherEach<PartitionId, boolean>(
    queueLogsInUse(context.metadata),
    (log, answer) =>
      askBriefly(context, log, { call: 'queueCommand', extension: SUSPECT_COMMAND, scope: '', command }, (reply) =>
        answer(reply.ok ? (reply.value as { result: boolean }).result : reply.fault.code !== 'UNKNOWN_CALL'),
      ),
    (answers) => then(answers.includes(true)),
  );
}
