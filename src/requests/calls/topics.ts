/** The calls that look up, describe and change topics. */
import type { Principal } from '../../model/access/access.ts';
import type { Fault } from '../../model/faults.ts';
import type { NodeId, PartitionId, PartitionIndex, TopicId } from '../../model/ids.ts';
import { NAMES_PER_REQUEST_MAX, PARTITIONS_PER_TOPIC_MAX } from '../../model/limits.ts';
import type { ReplicaReport } from '../../model/metadata/replicas.ts';
import { type ConfigTextChange, TOPIC_SETTING_NAMES, type Topic } from '../../model/topics/topic.ts';
import { call, destructiveCall, ROUTINE } from '../call.ts';
import { loginOnly, type Need, onTopic } from '../needs.ts';
import { ifVersion, many, offset, pair, partitionCount, topic, topicId, topicName } from '../shapes/common.ts';
import {
  anyString,
  byField,
  faultShape,
  flag,
  internal,
  list,
  natural,
  oneOf,
  optional,
  struct,
  structOf,
  type TypeOf,
  topicSettings,
  type ValueOf,
} from '../shapes/shape.ts';
import { replicaReport } from './cluster.ts';

export interface TopicDescription {
  readonly topic: Topic;
  /** For `ifVersion`. Absent until all nodes are upgraded. */
  readonly version?: string;
  /** With `unconsumed`: a group or queue of the topic has a retry or dead-letter topic, and the user may not describe both. */
  readonly hasHiddenRetries?: boolean;
  /** In a cluster: the leader and replicas of each partition. */
  readonly placement?: readonly ReplicaReport[];
  readonly partitions: readonly (PartitionReport | { readonly partition: PartitionIndex; readonly fault: Fault })[];
}

const report = structOf({
  partition: natural<PartitionIndex>(),
  id: natural<PartitionId>(),
  begin: offset,
  /** Last stable offset. */
  end: offset,
  /** Records before this offset are fsynced on this node. */
  durable: offset,
  /** Log end offset. */
  appended: offset,
  /** On request, if the partition has records: the first offset that any group, queue or session still needs. */
  unconsumed: optional(offset),
  bytes: natural(),
  segments: natural(),
  /** Inclusive offset ranges that are corrupt on disk. */
  damaged: many(pair(offset)),
});
export interface PartitionReport extends TypeOf<typeof report> {}

/** What a change of a topic and its preview have in common. */
export const topicChange = {
  name: topicName,
  /** The new partition count, which can only increase. */
  partitions: optional(partitionCount),
  settings: topicSettings,
  /** Settings to reset to their defaults. */
  byDefault: optional(list(oneOf(...TOPIC_SETTING_NAMES), TOPIC_SETTING_NAMES.length)),
};

const ofOtherProtocols = {
  /** For a connection that serves several users. By default the connection's user makes the change. */
  principal: internal<Principal>(),
  /** The replicas of each new partition. By default the controller chooses them. */
  assignments: internal<readonly (readonly NodeId[])[]>(),
  configText: internal<ConfigTextChange>(),
};

export function toAlterTopic(r: ValueOf<typeof topicChange & typeof ofOtherProtocols>): Need[] {
  const grows = r.partitions !== undefined;
  const configures = !grows || Object.keys({ ...r.settings, ...r.configText, ...r.byDefault }).length > 0;
  return [...(grows ? onTopic('alter')(r) : []), ...(configures ? onTopic('alterConfigs')(r) : [])];
}

export const topicCalls = {
  /** Looks up topics by name or id. `create` creates missing topics if auto-creation is enabled. */
  resolve: call({
    kind: 4,
    ...ROUTINE,
    effect: (r) => (r.create ? 'change' : 'read'),
    // The guard demands `describe` on each topic, and `create` on each that the request would create.
    needs: loginOnly,
    // A topic may have very many partitions.
    large: (r) => r.names.length + (r.ids?.length ?? 0) > 1,
    request: {
      names: list(topicName, NAMES_PER_REQUEST_MAX),
      create: flag,
      /** Their results follow those of `names`. Unknown ids are never created. */
      ids: internal<readonly TopicId[]>(),
      /** Also finds `__consumer_offsets`. */
      internal: internal<boolean>(),
    },
    reply: {
      topics: list(
        byField('fault', structOf({ name: anyString, fault: faultShape }), structOf({ topic })),
        NAMES_PER_REQUEST_MAX,
      ),
    },
  }),
  /** Lists all topics, or those with the given ids as far as they exist. */
  topics: call({
    kind: 5,
    effect: 'read',
    needs: loginOnly,
    visible: (r, may) => ({ ...r, topics: r.topics.filter(({ name }) => may('topic', name)) }),
    large: true,
    request: { ids: optional(list(topicId, NAMES_PER_REQUEST_MAX)) },
    reply: { topics: many(topic) },
  }),
  /** Responds once every shard can use the topic. `partitions` defaults to the node's setting. */
  createTopic: call({
    kind: 6,
    effect: 'change',
    needs: onTopic('create'),
    request: {
      name: topicName,
      partitions: optional(partitionCount),
      settings: topicSettings,
      validateOnly: internal<boolean>(),
      ...ofOtherProtocols,
    },
    reply: { topic },
  }),
  /** The change can shorten the retention. */
  alterTopic: destructiveCall({
    kind: 7,
    effect: 'destroy',
    needs: toAlterTopic,
    request: { ...topicChange, ...ofOtherProtocols, ifVersion },
    reply: { topic },
  }),
  /** The reply has the topic's last state. */
  deleteTopic: destructiveCall({
    kind: 8,
    effect: 'destroy',
    needs: onTopic('delete'),
    request: { name: topicName, ifVersion },
    reply: { topic },
  }),
  /** Deletes all records. The topic stays, with its settings, its consumers and its end offsets. */
  emptyTopic: destructiveCall({
    kind: 25,
    effect: 'destroy',
    needs: onTopic('delete'),
    request: { name: topicName },
    reply: {},
  }),
  /** Deletes what has been archived under a topic's name. The topic need not exist. */
  deleteArchive: destructiveCall({
    kind: 26,
    effect: 'destroy',
    needs: onTopic('delete'),
    request: { name: topicName },
    reply: {},
  }),
  describeTopic: call({
    kind: 9,
    effect: 'read',
    needs: onTopic('describe'),
    large: true,
    request: {
      name: topicName,
      /** Asks for {@link PartitionReport.unconsumed}. */
      unconsumed: optional(flag),
    },
    reply: struct<TopicDescription>({
      topic,
      partitions: list(
        byField('fault', structOf({ partition: natural<PartitionIndex>(), fault: faultShape }), report),
        PARTITIONS_PER_TOPIC_MAX,
      ),
      version: optional(anyString),
      hasHiddenRetries: optional(flag),
      placement: optional(list(replicaReport, PARTITIONS_PER_TOPIC_MAX)),
    }),
  }),
};
