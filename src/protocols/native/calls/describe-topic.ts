/** describeTopic: returns a topic with the offsets and size of each partition. */

import type { Fault } from '../../../model/faults.ts';
import type { Offset, PartitionIndex } from '../../../model/ids.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../../model/limits.ts';
import type { DescribeTopicReply, DescribeTopicRequest, PartitionReport } from '../../../requests/request.ts';
import { type Call, plain } from '../call.ts';
import { topic, topicName } from '../common-shapes.ts';
import { byField, faultShape, flag, list, natural, optional, type Shape, struct } from '../shape.ts';
import { replicaReport } from './cluster.ts';

const offsetPair = list(natural<Offset>(), 2);
const range: Shape<readonly [Offset, Offset]> = {
  read(value, context) {
    const pair = offsetPair.read(value, context);
    if (pair === undefined) return undefined;
    const [first, last] = pair;
    return first === undefined || last === undefined ? context.refuse('expected two offsets') : [first, last];
  },
};
const report = struct<PartitionReport>({
  partition: natural(),
  id: natural(),
  begin: natural(),
  end: natural(),
  durable: natural(),
  appended: natural(),
  unconsumed: optional(natural()),
  bytes: natural(),
  segments: natural(),
  damaged: list(range, Number.MAX_SAFE_INTEGER),
});
const missing = struct<{ readonly partition: PartitionIndex; readonly fault: Fault }>({
  partition: natural(),
  fault: faultShape,
});

export const describeTopic: Call<'describeTopic'> = {
  kind: 9,
  request: plain<'describeTopic', DescribeTopicRequest>(
    'describeTopic',
    struct<Omit<DescribeTopicRequest, 'call'>>({ name: topicName, unconsumed: optional(flag) }),
  ),
  reply: plain<'describeTopic', DescribeTopicReply>(
    'describeTopic',
    struct<Omit<DescribeTopicReply, 'call'>>({
      topic,
      partitions: list(byField('fault', missing, report), PARTITIONS_PER_TOPIC_MAX),
      hasHiddenRetries: optional(flag),
      placement: optional(list(replicaReport, PARTITIONS_PER_TOPIC_MAX)),
    }),
  ),
};
