/** describeTopic: returns a topic with the offsets and size of each partition. */

import type { Fault } from '../../../model/faults.ts';
import type { Offset, PartitionIndex } from '../../../model/ids.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../../model/limits.ts';
import type { PartitionReport } from '../../../requests/request.ts';
import { define } from '../call.ts';
import { many, pair, topic, topicName } from '../common-shapes.ts';
import { byField, faultShape, flag, list, natural, optional, struct } from '../shape.ts';
import { replicaReport } from './cluster.ts';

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
  damaged: many(pair(natural<Offset>())),
});
const missing = struct<{ readonly partition: PartitionIndex; readonly fault: Fault }>({
  partition: natural(),
  fault: faultShape,
});

export const describeTopic = define(
  'describeTopic',
  9,
  { name: topicName, unconsumed: optional(flag) },
  {
    topic,
    partitions: list(byField('fault', missing, report), PARTITIONS_PER_TOPIC_MAX),
    hasHiddenRetries: optional(flag),
    placement: optional(list(replicaReport, PARTITIONS_PER_TOPIC_MAX)),
  },
);
