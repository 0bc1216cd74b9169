/** ListPartitionReassignments: always empty on a single node. */
import { listPartitionReassignments } from '../calls/list-partition-reassignments.ts';
import { errors } from '../faults.ts';
import { immediateService } from '../service.ts';

export const serveListPartitionReassignments = immediateService(listPartitionReassignments, () => ({
  errorCode: errors.NONE,
  topics: [],
}));
