/** OffsetDelete: deletes a group's committed offsets for topics that no member subscribes to. */
import type { Fault } from '../../../model/faults.ts';
import { type OffsetDeleteResponse, offsetDelete } from '../calls/offset-delete.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { checkGroup } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { resolvePartitions } from '../requested-partitions.ts';
import { service } from '../service.ts';

export const serveOffsetDelete = service(offsetDelete, function* (request, peer) {
  const { groupId: group } = request;
  const error = checkGroup(group);
  if (error !== null) return refused(error);
  const unknown = (): number => errors.UNKNOWN_TOPIC_OR_PARTITION;
  const { topics, places, settle } = yield* resolvePartitions(request.topics, peer, false, unknown);
  const dropped = yield* ask<'dropOffsets'>({ call: 'dropOffsets', group, places });
  if (!dropped.ok) return refused(dropped.fault);
  settle(dropped, ({ code }) => coordinatorErrorOf(code));
  return { errorCode: errors.NONE, topics };
});

function refused(cause: Fault): OffsetDeleteResponse {
  return { errorCode: coordinatorErrorOf(cause.code), topics: [] };
}
