/** ListPartitionReassignments: always empty on a single node. */
import { listPartitionReassignments } from '../calls/list-partition-reassignments.ts';
import { errors } from '../faults.ts';
import { known } from '../service.ts';

export const serveListPartitionReassignments = known(listPartitionReassignments, () => ({
  errorCode: errors.NONE,
  topics: [],
}));
