/** offsets: looks up a partition's start offset, end offset, or the offset of a timestamp. */
import type { Fault } from '../../../model/faults.ts';
import type { Offset } from '../../../model/ids.ts';
import type { OffsetsReply, OffsetsRequest } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { type Call, plain } from '../call.ts';
import { offsetAt, offsetOrNone, partitionFault, partitionFields, parts } from '../common-shapes.ts';
import { byField, natural, struct } from '../shape.ts';

type Found = TopicIdPartition & { readonly offset: Offset; readonly timestamp: number };
const found = struct<Found>({ ...partitionFields, offset: natural(), timestamp: offsetOrNone });

export const offsets: Call<'offsets'> = {
  kind: 3,
  request: plain<'offsets', OffsetsRequest>(
    'offsets',
    struct({
      parts: parts(struct<Omit<OffsetsRequest['parts'][number], 'leaderEpoch'>>({ ...partitionFields, at: offsetAt })),
    }),
  ),
  reply: plain<'offsets', OffsetsReply>(
    'offsets',
    struct<{ readonly parts: readonly (Found | (TopicIdPartition & { readonly fault: Fault }))[] }>({
      parts: parts(byField('fault', partitionFault, found)),
    }),
  ),
};
