/** Reads the current state of nodes, consumer groups and replicas. Null stands for a part that did not respond. */
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { type MetricName, queueSamples, type Sample } from '../../model/activity/metrics.ts';
import { BACKUP_DOCUMENTS, RESTORED, SUCCEEDED } from '../../model/operations/backup.ts';
import type { ClusterStatus } from '../../requests/calls/cluster.ts';
import type { TopicLag } from '../../requests/group-lag.ts';
import type { GroupReading } from '../../requests/monitoring.ts';
import type { ReplyOf } from '../../requests/request.ts';
import { type Broker, mapConcurrently, nullIfRefused, type ShardRef } from '../broker.ts';
import { deadLetterSources, unresolvedIn } from './dead-letters.ts';

export interface NodeReading {
  readonly status: ReplyOf<'node'>;
  readonly samples: readonly Sample[];
}

const DEAD_LETTER_TOPICS_MAX = 500;

export const sum = (values: readonly number[]): number => values.reduce((total, value) => total + value, 0);

export const total = (samples: readonly Sample[], metric: MetricName): number =>
  samples.reduce((found, sample) => (sample[0] === metric ? found + sample[2] : found), 0);

/** Adds up a metric's samples by the value of one label. */
export function totalsBy(samples: readonly Sample[], metric: MetricName, label = 0): Map<string, number> {
  const totals = new Map<string, number>();
  for (const [, { [label]: key = '' }, value] of samples.filter((sample) => sample[0] === metric))
    totals.set(key, (totals.get(key) ?? 0) + value);
  return totals;
}

/** By its labels, joined with `/`. For a gauge of the controller, which two nodes may report during a failover. */
export function gaugesOf(samples: readonly Sample[], metric: MetricName): Map<string, number> {
  return new Map(samples.flatMap(([name, labels, value]) => (name === metric ? [[labels.join('/'), value]] : [])));
}

export const diskUsed = ({ storage }: ReplyOf<'node'>): number =>
  1 - storage.freeBytes / Math.max(1, storage.totalBytes);

export const storeFailingSeconds = ({ storeProblem }: ReplyOf<'node'>): number =>
  Math.round((storeProblem?.failingMs ?? 0) / 1_000);

/** @param isBrief leaves out the series of topics and queues. */
export async function readSamples(
  broker: Broker,
  { node, shards }: ReplyOf<'node'>,
  isBrief = false,
): Promise<Sample[]> {
  const parts = await Promise.all(
    shards.map(({ shard }) => broker.monitor({ kind: 'samples', isBrief }, { node, shard })),
  );
  return ([] as Sample[]).concat(...parts);
}

export async function readNode(broker: Broker, node: number): Promise<NodeReading> {
  const status = await broker.call({ call: 'node' }, node);
  const samples = await readSamples(broker, { ...status, node });
  const expiries = (status.certificates ?? []).map(
    ({ setting, expiresAt }): Sample => [
      'certificate_expiry_seconds',
      [setting],
      Math.round((expiresAt - brokerNow()) / 1_000),
    ],
  );
  const store: Sample[] = status.storeProblem
    ? [['remote_store_failing_seconds', [], storeFailingSeconds(status)]]
    : [];
  return { status, samples: [...samples, ...expiries, ...store, ['disk_used_ratio', [], diskUsed(status)]] };
}

export const totalLag = (topics: readonly TopicLag[]): Omit<TopicLag, 'topic'> => ({
  messages: sum(topics.map(({ messages }) => messages)),
  seconds: Math.max(0, ...topics.map(({ seconds }) => seconds)),
});

/** Listing groups starts their coordinators, which an unused node does not need. */
export const readGroups = async (broker: Broker, status: ReplyOf<'node'>): Promise<readonly GroupReading[]> =>
  status.topics === 0 ? [] : await broker.monitor({ kind: 'groupReadings' });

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
