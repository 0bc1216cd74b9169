/** Shapes that several calls share: partitions, offsets, topics and assignments. */

import type { Fault } from '../../model/faults.ts';
import type { TopicPartitions as GroupPartitions } from '../../model/groups/group.ts';
import type { Offset, PartitionIndex, TopicId } from '../../model/ids.ts';
import {
  CLIENT_ID_CHARS_MAX,
  PARTITIONS_PER_REQUEST_MAX,
  PARTITIONS_PER_TOPIC_MAX,
  WAIT_MS_MAX,
} from '../../model/limits.ts';
import { LINK_STATES, type MirrorLink } from '../../model/mirror/link.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { CODECS } from '../../records/batch.ts';
import type { OffsetAt, TopicIdPartition } from '../topic-id-partition.ts';
import {
  amount,
  anyString,
  byField,
  type Fields,
  faultShape,
  flag,
  integer,
  list,
  nameOf,
  natural,
  oneOf,
  optional,
  type Shape,
  struct,
  structOf,
  type TypeOf,
  text,
  textOrMap,
  type ValueOf,
} from './shape.ts';

export const topicId = natural<TopicId>();
export const partitionIndex = integer<PartitionIndex>(0, PARTITIONS_PER_TOPIC_MAX - 1);
export const offset = natural<Offset>();
export const anyInteger = integer(Number.MIN_SAFE_INTEGER, Number.MAX_SAFE_INTEGER);
export const waitMs = integer(0, WAIT_MS_MAX);

/** A dry run checks the rights and the subject as the real request does, but changes nothing and writes no audit entry. */
export const validateOnly = optional(flag);

/** The fields that identify a partition, for spreading into other shapes. */
export const partitionFields = { topic: topicId, partition: partitionIndex };
export const place = struct<TopicIdPartition>(partitionFields);
/** Topic partitions. Requests and stored records call such a list `places`, and must keep that name. */
export const places = list(place, PARTITIONS_PER_REQUEST_MAX);

/** A list with one entry per requested partition. */
export const parts = <T>(part: Shape<T>): Shape<readonly T[]> => list(part, PARTITIONS_PER_REQUEST_MAX);

/** For each requested partition, its fault if it has one. */
export const partitionOutcomes = parts(structOf({ ...partitionFields, fault: optional(faultShape) }));
export type PartitionOutcomes = TypeOf<typeof partitionOutcomes>;

/** For each requested partition, either these fields or its fault. */
export function partitionResults<F extends Fields>(
  fields: F,
): Shape<readonly (TopicIdPartition & (ValueOf<F> | { readonly fault: Fault }))[]> {
  const failed = structOf({ ...partitionFields, fault: faultShape });
  return parts(byField('fault', failed, structOf({ ...partitionFields, ...fields }))) as never;
}

export const orFault = <T>(shape: Shape<T>) => byField('fault', structOf({ fault: faultShape }), shape);

/** A list that is as long as the frame allows. */
export const many = <T>(item: Shape<T>): Shape<readonly T[]> => list(item, Number.MAX_SAFE_INTEGER);

export function pair<T>(item: Shape<T>): Shape<readonly [T, T]> {
  const both = list(item, 2);
  return {
    read(value, context) {
      const items = both.read(value, context);
      return items && (items.length === 2 ? (items as [T, T]) : context.refuse('expected two numbers'));
    },
  };
}

/** An offset, or -1 for none. */
export const offsetOrNone = integer(-1, Number.MAX_SAFE_INTEGER);

export const offsetAt = textOrMap(oneOf('begin', 'end'), struct<Exclude<OffsetAt, string>>({ timestamp: natural() }));

/** Member and instance ids, client ids. */
export const clientId = text(1, CLIENT_ID_CHARS_MAX);

export const groupPartitions = list(
  struct<GroupPartitions>({
    topic: natural(),
    partitions: list(partitionIndex, PARTITIONS_PER_TOPIC_MAX),
  }),
  PARTITIONS_PER_REQUEST_MAX,
);

export const partitionCount = integer(1, PARTITIONS_PER_TOPIC_MAX);

/** The complete topic settings, as returned in responses. */
const settings = struct<TopicSettings>({
  engine: oneOf('local', 'memory'),
  durability: oneOf('fsync', 'interval'),
  flushIntervalMs: natural(),
  retentionMs: offsetOrNone,
  retentionBytes: offsetOrNone,
  segmentBytes: natural(),
  segmentMs: natural(),
  batchBytesMax: natural(),
  cleanup: oneOf('delete', 'compact', 'compact,delete'),
  tombstoneRetentionMs: natural(),
  compactionLagMsMin: natural(),
  compactionLagMsMax: offsetOrNone,
  dirtyRatioMin: amount,
  timestamps: oneOf('create', 'append'),
  timestampBeforeMsMax: offsetOrNone,
  timestampAfterMsMax: offsetOrNone,
  compression: oneOf('producer', ...CODECS),
  replicas: optional(natural()),
  minInsyncReplicas: optional(natural()),
  keepUnconsumed: optional(flag),
  unconsumedBytesMax: optional(offsetOrNone),
  unconsumedOverflow: optional(oneOf('refuse', 'drop-oldest')),
  eraseWithinMs: optional(natural()),
  protected: optional(flag),
  tiered: optional(flag),
  localRetentionMs: optional(integer(-2, Number.MAX_SAFE_INTEGER)),
  localRetentionBytes: optional(integer(-2, Number.MAX_SAFE_INTEGER)),
  archive: optional(flag),
  archiveRetentionMs: optional(offsetOrNone),
  archiveRetentionBytes: optional(offsetOrNone),
  keyIndex: optional(flag),
  mqttPrefix: optional(anyString),
  amqpExchange: optional(anyString),
  amqpVhost: optional(anyString),
});

type UndoField = 'kept' | 'frozenFor' | 'absorbed' | 'resumedAt' | 'wasErased';

/** Responses also carry `own` and `configText`, which clients ignore. */
export const topic: Shape<Topic> = struct<
  Omit<
    Topic,
    | 'own'
    | 'configText'
    | 'createdBy'
    | 'discardsByDefault'
    | 'claimed'
    | 'mappedBy'
    | 'mappedFrom'
    | 'grownAt'
    | 'shortened'
    | 'hiddenBefore'
    | 'origin'
    | UndoField
  >
>({
  id: natural(),
  name: anyString,
  createdAt: natural(),
  partitions: list(natural(), PARTITIONS_PER_TOPIC_MAX),
  settings,
  remoteEngine: optional(flag),
  mirror: optional(
    struct<MirrorLink>({ name: anyString, id: anyString, state: oneOf(...LINK_STATES), sourceTopic: anyString }),
  ),
  version: natural(),
});
export const topicName = nameOf('topic');
export const groupName = nameOf('group');
/** An existing group. One that Kafka's clients have created may have any printable name. */
export const anyGroupName = text(1, CLIENT_ID_CHARS_MAX, 'INVALID_NAME');

/** The change is refused with VERSION_CONFLICT unless its subject has this version; see versions.ts. */
export const ifVersion = optional(text(1, 64));
