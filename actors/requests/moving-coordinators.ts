/** Holds an actor's requests for a queue coordinator that is moving, and sends them to its successor in order. */
import type { PartitionId } from '../../src/model/ids.ts';
import { leaderAddress } from '../messaging/leaders.ts';
import {
  MOVE_RETRY_MS,
  PROBE_COMMAND,
  type QueueCoordinatorRequest,
  type QueueCoordinatorResponse,
  queueCoordinatorAddress,
  RETURN_MS_MAX,
} from '../queue-coordinator/contract.ts';
import type { RequestContext } from './request-context.ts';

type Sender = Pick<RequestContext, 'actor' | 'metadata'>;

interface Line {
  /** These were sent before the others were made. */
  readonly refused: (() => void)[];
  readonly unsent: (() => void)[];
}

const LINES = new WeakMap<Sender['actor'], Map<PartitionId, Line>>();
const PROBE = { call: 'queueCommand', extension: PROBE_COMMAND, scope: '', command: null } as const;

/** Returns false if no earlier request is held. */
export function holdIfMoving({ actor }: Sender, log: PartitionId, send: () => void): boolean {
  return LINES.get(actor)?.get(log)?.unsent.push(send) !== undefined;
}

export function sendAfterMove(context: Sender, log: PartitionId, send: () => void): void {
  const lines = LINES.get(context.actor) ?? new Map<PartitionId, Line>();
  if (lines.get(log)?.refused.push(send)) return;
  const line: Line = { refused: [send], unsent: [] };
  LINES.set(context.actor, lines.set(log, line));
  // A node that has yet to learn of its leadership would refuse the first requests, and serve the later ones.
  context.actor.ask<QueueCoordinatorRequest, QueueCoordinatorResponse>(
    () => leaderAddress(context.metadata, log, queueCoordinatorAddress),
    { type: 'queueRequest', ask: PROBE },
    () => {
      lines.delete(log);
      for (const held of [...line.refused, ...line.unsent]) held();
    },
    context.actor.monotonic() + RETURN_MS_MAX,
    MOVE_RETRY_MS,
  );
}
