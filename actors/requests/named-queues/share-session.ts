/** Routes a step of a share session to the actor that keeps it. */
import { coordinatorOf } from '../../../src/group/hash.ts';
import { KAFKA_ACTORS_LEVEL } from '../../../src/model/metadata/cluster.ts';
import { definitionOf } from '../../../src/model/named-queue.ts';
import { QUEUE_DEFAULTS } from '../../../src/model/queue.ts';
import type { ShareSessionRequest as Request } from '../../../src/requests/named-queues.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import {
  type ShareSessionRequest,
  type ShareSessionResponse,
  shareSessionsAddress,
} from '../../share-sessions/contract.ts';
import { type Done, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from '../request-context.ts';

export function shareSession(context: RequestContext, { call, ...step }: Request, done: Done): void {
  const { metadata, redirects, node } = context;
  const key = coordinatorOf(step.group);
  // If the nodes share an address, a member's connections reach any of them, so the group's coordinator stands in.
  const isCentral = !redirects && metadata.cluster.featureLevel >= KAFKA_ACTORS_LEVEL;
  context.tracker.ask<ShareSessionRequest, ShareSessionResponse>(
    isCentral ? leaderAddress(metadata, key, shareSessionsAddress) : shareSessionsAddress(node, key),
    (request) => ({ type: 'shareSession', request, step }),
    (response) => {
      const { leaseMs = QUEUE_DEFAULTS.leaseMs } = definitionOf(metadata.documents, step.group).settings;
      if (response.type === 'refused') refuse(done, response.fault);
      else done({ call, leaseMs, outcome: response.outcome }, NO_HOLDS);
    },
    context.monotonic() + RESPONSE_MS_MAX,
  );
}
