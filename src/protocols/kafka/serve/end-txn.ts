/**
 * EndTxn: commits or aborts a transaction. It responds only after all partitions and groups have applied the outcome,
 * so read_committed consumers see it and the next transaction cannot overlap it. From version 5, it also bumps the
 * producer epoch and returns the new one (KIP-890).
 */

import { endTxn } from '../calls/end-txn.ts';
import { errors } from '../faults.ts';
import { ask } from '../handler-steps.ts';
import { service } from '../service.ts';
import { transactionError } from '../transactional.ts';

const FENCED_SINCE = 2;
const EPOCHS_SINCE = 5;

export const serveEndTxn = service(endTxn, function* (request, _peer, version) {
  const { transactionalId: transaction, producerId: producer, producerEpoch: epoch, committed: commit } = request;
  const protocol = version >= EPOCHS_SINCE ? 2 : 1;
  const ended = yield* ask<'endTransaction'>({
    call: 'endTransaction',
    transaction,
    producer,
    epoch,
    commit,
    protocol,
  });
  if (!ended.ok) return { errorCode: transactionError(ended.fault, version >= FENCED_SINCE) };
  return { errorCode: errors.NONE, producerId: ended.value.producer, producerEpoch: ended.value.epoch };
});
