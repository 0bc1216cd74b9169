/** Reads the current state of nodes, consumer groups and replicas. Null stands for a part that did not respond. */
import { brokerNow } from '../../../../runtime/platform/broker-now.ts';
import { BACKUP_DOCUMENTS, RESTORED, SUCCEEDED } from '../../../model/backup.ts';
import type { GroupSummary } from '../../../model/group.ts';
import { type MetricName, queueSamples, type Sample } from '../../../model/metrics.ts';
import type { ClusterStatus } from '../../../requests/cluster.ts';
import type { DescribeGroupReply, NodeReply } from '../../../requests/request.ts';
import { type Broker, mapConcurrently, nullIfRefused, type ShardRef } from '../broker.ts';
import { deadLetterSources, unresolvedIn } from './dead-letters.ts';

export interface NodeReading {
  readonly status: NodeReply;
  readonly samples: readonly Sample[];
}

export interface TopicLag {
  readonly topic: string;
  readonly messages: number;
  readonly seconds: number;
}

export interface GroupReading extends GroupSummary {
  readonly topics: readonly TopicLag[] | null;
  /** It has no members, and its plugin or connector has been removed, so no consumer is waiting for its lag. */
  readonly isAbandoned?: boolean;
}

/** Measuring a group costs a request per partition. Groups with members come first. */
const GROUPS_MAX = 2_000;
const DEAD_LETTER_TOPICS_MAX = 500;
const GROUPS_MS_MAX = 3_000;

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

export const total = (samples: readonly Sample[], metric: MetricName): number =>
  sum(samples.map(([name, , value]) => (name === metric ? value : 0)));

/** Adds up a metric's samples by the value of one label. */
export function totalsBy(samples: readonly Sample[], metric: MetricName, label = 0): Map<string, number> {
  const totals = new Map<string, number>();
  for (const [name, { [label]: key = '' }, value] of samples)
    if (name === metric) totals.set(key, (totals.get(key) ?? 0) + value);
  return totals;
}

/** By its labels, joined with `/`. For a gauge of the controller, which two nodes may report during a failover. */
export function gaugesOf(samples: readonly Sample[], metric: MetricName): Map<string, number> {
  return new Map(samples.flatMap(([name, labels, value]) => (name === metric ? [[labels.join('/'), value]] : [])));
}

export const diskUsed = ({ storage }: NodeReply): number => 1 - storage.freeBytes / Math.max(1, storage.totalBytes);

export async function readNode(broker: Broker, node: number): Promise<NodeReading> {
  const status = await broker.call({ call: 'node' }, node);
  const shards = await Promise.all(
    status.shards.map(({ shard }) => broker.monitor({ kind: 'samples' }, { node, shard })),
  );
  const expiries = (status.certificates ?? []).map(
    ({ setting, expiresAt }): Sample => [
      'certificate_expiry_seconds',
      [setting],
      Math.round((expiresAt - brokerNow()) / 1_000),
    ],
  );
  return { status, samples: [...shards.flat(), ...expiries, ['disk_used_ratio', [], diskUsed(status)]] };
}

/** Partitions without a committed offset have no lag. */
export function lagByTopic({ partitions }: DescribeGroupReply): TopicLag[] | null {
  const topics = new Map<string, TopicLag>();
  for (const { topicName: topic, lag, end } of partitions) {
    if (end < 0) return null;
    if (lag === 'unknown') continue;
    const { messages = 0, seconds = 0 } = topics.get(topic) ?? {};
    topics.set(topic, { topic, messages: messages + lag.messages, seconds: Math.max(seconds, lag.seconds) });
  }
  return [...topics.values()];
}

export const totalLag = (topics: readonly TopicLag[]): Omit<TopicLag, 'topic'> => ({
  messages: sum(topics.map(({ messages }) => messages)),
  seconds: Math.max(0, ...topics.map(({ seconds }) => seconds)),
});

export async function readGroups(broker: Broker, status: NodeReply): Promise<GroupReading[]> {
  // Listing groups starts their coordinators, which an unused node does not need.
  if (status.topics === 0) return [];
  const { groups } = await broker.call({ call: 'groups' });
  const deadline = performance.now() + GROUPS_MS_MAX;
  let remaining = GROUPS_MAX;
  return mapConcurrently(
    groups.toSorted((a, b) => Math.sign(b.members) - Math.sign(a.members)),
    async (summary) => {
      if (remaining-- <= 0 || performance.now() > deadline) return { ...summary, topics: null };
      const described = await broker.call({ call: 'describeGroup', group: summary.group }).catch(nullIfRefused);
      const isAbandoned = described?.isOwnerRemoved === true && summary.members === 0;
      return { ...summary, topics: described && lagByTopic(described), isAbandoned };
    },
  );
}

/** Native queues and share groups span nodes, and their backlog takes a request to each partition. */
export async function readQueues(broker: Broker): Promise<Sample[]> {
  const { definitions } = await broker.call({ call: 'queueDefinitions' });
  const names = new Set(definitions.map(({ name }) => name));
  const queues = names.size === 0 ? [] : (await broker.call({ call: 'listQueues' })).queues;
  const deadLetterTopics = new Set(
    deadLetterSources(await broker.monitor({ kind: 'topicNames' }), definitions).values(),
  );
  const unresolved = await mapConcurrently(
    [...deadLetterTopics].slice(0, DEAD_LETTER_TOPICS_MAX),
    async (topic): Promise<Sample[]> => {
      const count = await unresolvedIn(broker, topic).catch(nullIfRefused);
      return count === null ? [] : [['dead_letter_messages', [topic], count]];
    },
  );
  return queues
    .filter(({ queue }) => names.has(queue.name))
    .flatMap((report) => queueSamples(report.queue.name, report))
    .concat(unresolved.flat());
}

/** Until a restored cluster has a backup of its own, the age counts from its restore. */
export async function readBackupAge(broker: Broker): Promise<Sample[]> {
  const marks = new Map((await broker.readDocuments(BACKUP_DOCUMENTS)).map(({ key, json }) => [key, JSON.parse(json)]));
  const at: number | undefined = marks.get(SUCCEEDED) ?? marks.get(RESTORED)?.startedAt;
  return at === undefined ? [] : [['backup_age_seconds', [], Math.max(0, Math.round((brokerNow() - at) / 1_000))]];
}

export function replicationOf({ groups, moves }: ClusterStatus) {
  const partitionsThatAre = (wanted: string): number =>
    sum(groups.map(({ health, partitions }) => (health === wanted ? partitions : 0)));
  const unavailable = partitionsThatAre('unavailable');
  return { underReplicated: partitionsThatAre('under-replicated') + unavailable, unavailable, moving: moves.length };
}

/** The nodes of the cluster, or the standalone node. */
export const membersOf = (
  broker: Broker,
  { nodes, node }: ClusterStatus,
): readonly { node: number; shards: number; reachable: boolean }[] =>
  nodes.length > 0 ? nodes : [{ node, shards: broker.settings.shards, reachable: true }];

export async function shardsOf(broker: Broker): Promise<ShardRef[]> {
  return membersOf(broker, await broker.call({ call: 'describeCluster' }))
    .filter(({ reachable }) => reachable)
    .flatMap(({ node, shards }) => Array.from({ length: shards }, (_, shard) => ({ node, shard })));
}
