/** DeleteGroups: deletes empty groups and their committed offsets. Repeated names are deduplicated. */

import { deleteGroups } from '../calls/delete-groups.ts';
import { coordinatorErrorOf, errors } from '../faults.ts';
import { resultOf } from '../handler-steps.ts';
import { service } from '../service.ts';

export const serveDeleteGroups = service(deleteGroups, function* (request) {
  const names = [...new Set(request.groupsNames)];
  const replies = names.length === 0 ? [] : yield names.map((group) => ({ call: 'deleteGroup', group }));
  const results = names.map((groupId, index) => {
    const deleted = resultOf<'deleteGroup'>('deleteGroup', replies[index]);
    if (deleted.ok) return { groupId, errorCode: errors.NONE };
    return { groupId, errorCode: coordinatorErrorOf(deleted.fault.code), errorMessage: deleted.fault.message };
  });
  return { results };
});
