/** Holds an actor's requests for a queue coordinator that is moving, and sends them to its successor in order. */
import type { PartitionId } from '../../src/model/ids.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import type { RequestTracker } from '../messaging/request-tracker.ts';
import {
  MOVE_RETRY_MS,
  PROBE_COMMAND,
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
  RETURN_MS_MAX,
} from '../queue-coordinator/contract.ts';
import type { RequestContext } from './request-context.ts';

type Sender = Pick<RequestContext, 'tracker' | 'metadata' | 'monotonic'>;

interface Line {
  /** These were sent before the others were made. */
  readonly refused: (() => void)[];
  readonly unsent: (() => void)[];
}

const LINES = new WeakMap<RequestTracker, Map<PartitionId, Line>>();
const PROBE = { call: 'queueCommand', extension: PROBE_COMMAND, scope: '', command: null } as const;

/** Returns false if no earlier request is held. */
export function holdIfMoving({ tracker }: Sender, log: PartitionId, send: () => void): boolean {
  return LINES.get(tracker)?.get(log)?.unsent.push(send) !== undefined;
}

export function sendAfterMove(context: Sender, log: PartitionId, send: () => void): void {
  const lines = LINES.get(context.tracker) ?? new Map<PartitionId, Line>();
  if (lines.get(log)?.refused.push(send)) return;
  const line: Line = { refused: [send], unsent: [] };
  LINES.set(context.tracker, lines.set(log, line));
  awaitSuccessor(context, log, context.monotonic() + RETURN_MS_MAX, () => {
    lines.delete(log);
    for (const held of [...line.refused, ...line.unsent]) held();
  });
}

/** A node that has yet to learn of its leadership would refuse the first requests, and serve the later ones. */
function awaitSuccessor(context: Sender, log: PartitionId, deadline: number, then: () => void): void {
  const { tracker, metadata } = context;
  tracker.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
    leaderAddress(metadata, log, queueCoordinatorAddress),
    (request) => ({ type: 'queueRequest', request, ask: PROBE }),
    (response) => {
      const retryAt = context.monotonic() + MOVE_RETRY_MS;
      if (response.type !== 'refused' || !response.fault.retryable || retryAt >= deadline) then();
      else tracker.alarm(retryAt, () => awaitSuccessor(context, log, deadline, then));
    },
    deadline,
  );
}
