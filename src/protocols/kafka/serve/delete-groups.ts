/** DeleteGroups: deletes empty groups and their committed offsets. Repeated names are deduplicated. */

import { deleteGroups } from '../calls/delete-groups.ts';
import { errors } from '../faults.ts';
import { resultOf } from '../handler-steps.ts';
import { service } from '../service.ts';
import { deleteShareGroup, groupError } from '../share/membership.ts';

export const serveDeleteGroups = service(deleteGroups, function* (request) {
  const names = [...new Set(request.groupsNames)];
  const replies = names.length === 0 ? [] : yield names.map((group) => ({ call: 'deleteGroup', group, undo: true }));
  const results = [];
  for (const [index, groupId] of names.entries()) {
    const reply = resultOf('deleteGroup', replies[index]);
    const deleted =
      !reply.ok && reply.fault.code === 'UNKNOWN_GROUP' ? ((yield* deleteShareGroup(groupId)) ?? reply) : reply;
    results.push({ groupId, ...(deleted.ok ? { errorCode: errors.NONE } : groupError(deleted.fault)) });
  }
  return { results };
});
