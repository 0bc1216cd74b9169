/** DeleteGroups: deletes empty groups and their committed offsets. Repeated names are deduplicated. */

import { deleteGroups } from '../calls/delete-groups.ts';
import { errors } from '../faults.ts';
import { askEach } from '../handler-steps.ts';
import { service } from '../service.ts';
import { deleteShareGroup, groupError } from '../share/membership.ts';

export const serveDeleteGroups = service(deleteGroups, function* (request) {
  const names = [...new Set(request.groupsNames)];
  const results = [];
  for (const [groupId, reply] of yield* askEach(names, (group) => ({ call: 'deleteGroup', group }))) {
    const deleted =
      !reply.ok && reply.fault.code === 'UNKNOWN_GROUP' ? ((yield* deleteShareGroup(groupId)) ?? reply) : reply;
    results.push({ groupId, ...(deleted.ok ? { errorCode: errors.NONE } : groupError(deleted.fault)) });
  }
  return { results };
});
