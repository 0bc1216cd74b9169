/**
 * TxnOffsetCommit: stores offsets that take effect when the transaction commits. From version 5 it adds the group to
 * the transaction implicitly (KIP-890); earlier versions need AddOffsetsToTxn first.
 */

import type { Fault } from '../../../model/faults.ts';
import { txnOffsetCommit } from '../calls/txn-offset-commit.ts';
import { type ErrorCode, errors } from '../faults.ts';
import { instanceField } from '../group-names.ts';
import { ask } from '../handler-steps.ts';
import { commitOffsets } from '../named-offsets.ts';
import { service } from '../service.ts';
import { transactionError } from '../transactional.ts';

const JOINS_SINCE = 5;
const BY_ID_SINCE = 6;
const EPOCHS_SINCE = 6;
const ABORTABLE_SINCE = 4;

export const serveTxnOffsetCommit = service(txnOffsetCommit, function* (request, peer, version) {
  const { groupId: group, transactionalId: transaction, producerId: producer, producerEpoch: epoch } = request;
  const { generationIdOrMemberEpoch: generation, memberId: member, groupInstanceId } = request;
  const identity = { group, transaction, producer, epoch, joins: version >= JOINS_SINCE, generation, member };
  const instance = instanceField(groupInstanceId);
  const topics = yield* commitOffsets(
    request,
    peer,
    version >= BY_ID_SINCE,
    (offsets) => ask<'commitInTransaction'>({ call: 'commitInTransaction', ...identity, offsets, ...instance }),
    (cause) => errorIn(cause, version),
  );
  return { topics };
});

/**
 * A group coordinator returns INVALID_PRODUCER_EPOCH, never PRODUCER_FENCED. Older producers treat STALE_MEMBER_EPOCH
 * as fatal, so they get ILLEGAL_GENERATION, after which they can abort and continue.
 */
function errorIn(cause: Fault, version: number): ErrorCode {
  if (cause.code === 'STALE_MEMBER_EPOCH' && version < EPOCHS_SINCE) return errors.ILLEGAL_GENERATION;
  if (cause.code === 'TRANSACTION_ABORTABLE' && version < ABORTABLE_SINCE) return errors.INVALID_TXN_STATE;
  return transactionError(cause, false);
}
