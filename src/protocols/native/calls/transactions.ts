/** The calls of a transactional producer. Partitions and groups join a transaction implicitly (KIP-890). */
import { CLIENT_ID_CHARS_MAX, COMMIT_METADATA_CHARS_MAX, TRANSACTIONAL_ID_CHARS_MAX } from '../../../model/limits.ts';
import type { ReplyOf, RequestOf } from '../../../requests/request.ts';
import { groupName, offsetOrNone, partitionFields, parts } from '../common-shapes.ts';
import { plainCall } from '../plain-call.ts';
import { faultShape, flag, integer, natural, optional, struct, text } from '../shape.ts';

const EPOCH_MAX = 0x7fff;
const INT32_MAX = 0x7fff_ffff;

export const transactionalId = text(1, TRANSACTIONAL_ID_CHARS_MAX);
const identity = { producer: natural(), epoch: integer(0, EPOCH_MAX) };

export const transactionCalls = {
  openProducer: plainCall(
    'openProducer',
    85,
    {
      transaction: transactionalId,
      timeoutMs: integer(1, INT32_MAX),
      before: struct({ producer: offsetOrNone, epoch: integer(-1, EPOCH_MAX) }),
    },
    identity,
  ),
  commitInTransaction: plainCall(
    'commitInTransaction',
    86,
    {
      ...identity,
      transaction: transactionalId,
      joins: flag,
      group: groupName,
      member: text(0, CLIENT_ID_CHARS_MAX),
      generation: integer(-1, INT32_MAX),
      offsets: parts(
        struct<Omit<RequestOf<'commitInTransaction'>['offsets'][number], 'exact'>>({
          ...partitionFields,
          offset: natural(),
          leaderEpoch: integer(-1, INT32_MAX),
          metadata: text(0, COMMIT_METADATA_CHARS_MAX),
        }),
      ),
    },
    {
      parts: parts(
        struct<ReplyOf<'commitInTransaction'>['parts'][number]>({ ...partitionFields, fault: optional(faultShape) }),
      ),
    },
  ),
  endTransaction: plainCall(
    'endTransaction',
    87,
    { ...identity, transaction: transactionalId, commit: flag, protocol: integer<2>(2, 2) },
    identity,
  ),
};
