/** offsets: looks up a partition's start offset, end offset, or the offset of a timestamp. */
import type { Offset } from '../../../model/ids.ts';
import type { OffsetsRequest } from '../../../requests/request.ts';
import type { TopicIdPartition } from '../../../requests/topic-id-partition.ts';
import { define } from '../call.ts';
import { offsetAt, offsetOrNone, partitionFault, partitionFields, parts } from '../common-shapes.ts';
import { byField, natural, struct } from '../shape.ts';

type Found = TopicIdPartition & { readonly offset: Offset; readonly timestamp: number };
const found = struct<Found>({ ...partitionFields, offset: natural(), timestamp: offsetOrNone });

export const offsets = define<'offsets', 'uncommitted'>(
  'offsets',
  3,
  { parts: parts(struct<Omit<OffsetsRequest['parts'][number], 'leaderEpoch'>>({ ...partitionFields, at: offsetAt })) },
  { parts: parts(byField('fault', partitionFault, found)) },
);
