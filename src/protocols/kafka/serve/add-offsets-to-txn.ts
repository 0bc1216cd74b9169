/** AddOffsetsToTxn: adds a group to a transaction before its offsets are committed (transaction protocol 1). */

import { addOffsetsToTxn } from '../calls/add-offsets-to-txn.ts';
import { errors } from '../faults.ts';
import { checkGroup } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { transactionError } from '../transactional.ts';

const FENCED_SINCE = 2;

export const serveAddOffsetsToTxn = service(addOffsetsToTxn, function* (request, _peer, version) {
  const { transactionalId: transaction, producerId: producer, producerEpoch: epoch, groupId } = request;
  if (checkGroup(groupId) !== null) return { errorCode: errors.INVALID_GROUP_ID };
  const identity = { transaction, producer, epoch };
  const requested = { call: 'joinTransaction', ...identity, places: [], groups: [groupId], verify: false } as const;
  const joined = yield* ask<'joinTransaction'>(requested);
  return { errorCode: joined.ok ? errors.NONE : transactionError(joined.fault, version >= FENCED_SINCE) };
});
