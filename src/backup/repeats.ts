/**
 * Finds the consumers that would repeat their work if topics were restored. A restored topic is new to the cluster, so
 * every consumer starts at its first record. Positions are lost with a deleted topic, so the evidence comes from two
 * places: the backup knows who consumed the topic then, and the cluster knows who waits for its name now.
 */

import { CallboardError } from '../client/index.ts';
import type { PortableRecord } from '../core/catalog/restore-checks.ts';
import type { QueueRecord } from '../core/delivery/queue-state.ts';
import type { GroupRecord } from '../core/group/record.ts';
import { componentsOf } from '../model/components.ts';
import { type Dependent, foldDependents, handlesMessages } from '../model/dependents.ts';
import { GROUP_PARTITIONS } from '../model/ids.ts';
import type { Impact } from '../model/impact.ts';
import { consumerText } from '../model/impact-text.ts';
import { hasOutcomeName } from '../model/kept-jobs.ts';
import { definitionOf } from '../model/named-queue.ts';
import { FIRST_QUEUE_PARTITION, QUEUE_PARTITIONS, type QueueRef } from '../model/queue.ts';
import type { Topic } from '../model/topic.ts';
import { call, inParallel, type Job } from './job.ts';
import type { Manifest } from './manifest.ts';
import type { Target } from './target.ts';
import { documentsIn, readState, topicsOf } from './verify.ts';

/** A topic of the backup, and the name that it gets. */
interface Renamed {
  readonly source: Topic;
  readonly name: string;
}

/** The ids of the topics that each group or queue read. */
type Readers = Map<string, Set<number>>;

const keyOf = ({ kind, name }: Pick<Dependent, 'kind' | 'name'>): string => `${kind}/${name}`;

/** Counts all restored offsets for each consumer, because it may have consumed them all since the backup. */
export async function repeatsOf(
  target: Target,
  manifest: Manifest,
  metadata: readonly PortableRecord[],
  job: Job,
  restored: readonly Topic[],
): Promise<Impact> {
  const sources = new Map(topicsOf(metadata).map((topic) => [topic.id, topic]));
  const existing = new Set((await call(job, { call: 'topics' })).topics.map(({ name }) => name));
  // A topic that exists and has passed the cluster's check was begun by an earlier run of this restore.
  const topics = restored.flatMap(({ id, name }) =>
    existing.has(name) ? [] : { source: sources.get(id) as Topic, name },
  );
  const documents = documentsIn(metadata);
  const components = componentsOf(documents);
  const isPopGroup = (queue: string): boolean => definitionOf(documents, queue).kind === 'unused';
  const isComponent = (group: string): boolean => components.ownerOfGroup(group) !== undefined;
  const groupOf = ({ kind, name }: Dependent): string =>
    components.all.find((one) => one.kind === kind && one.name === name)?.group ?? name;
  const [groups, queues] = [await groupsIn(target, manifest), await queuesIn(target, manifest, topics)];
  const cluster = await consumersIn(job);
  // Another cluster has none of the backup's consumers, unless it shows them.
  const isSameCluster = cluster.id === manifest.cluster;
  const repeats: Dependent[] = [];
  const notes: string[] = [];

  for (const { source, name } of topics) {
    const logs = manifest.logs.filter(({ topic }) => topic === source.id);
    const unconsumed = logs.reduce((sum, { begin, end }) => sum + end - begin, 0);
    if (unconsumed === 0) continue;
    const waiting = await waitingFor(job, name);
    const former = new Map<string, Pick<Dependent, 'kind' | 'name' | 'consumers'>>();
    const add = (one: Pick<Dependent, 'kind' | 'name' | 'consumers'>): unknown => former.set(keyOf(one), one);
    for (const [group, read] of groups) {
      const owner = components.ownerOfGroup(group);
      if (!read.has(source.id) || !(isSameCluster || cluster.groups.has(group))) continue;
      // The cluster itself names the components that still read the topic.
      if (owner === undefined || waiting === null) add(owner ?? { kind: 'group', name: group });
    }
    for (const [queue, read] of queues)
      if (read.has(source.id) && (cluster.queues.has(queue) || (isSameCluster && isPopGroup(queue))))
        add({ kind: 'queue', name: queue });
    const readers = name === source.name ? waiting : await waitingFor(job, source.name);
    for (const one of readers ?? []) if (isSameCluster || cluster.groups.has(groupOf(one))) add(one);

    if (name === source.name) {
      if (cluster.jobQueues.has(name)) add({ kind: 'queue', name });
      // These began after the backup, and have lost all their positions with some topic.
      for (const group of isSameCluster ? await cluster.groupsWithoutOffsets() : [])
        if (!groups.get(group)?.size && !cluster.queues.has(group) && !isComponent(group))
          add({ kind: 'group', name: group });
      for (const queue of isSameCluster ? cluster.queuesWithoutTopics : [])
        if (!queues.get(queue)?.size && !cluster.jobQueues.has(queue)) add({ kind: 'queue', name: queue });
    }
    const repeating =
      name === source.name ? [...former.values()] : (waiting ?? []).filter((one) => former.has(keyOf(one)));
    const owner = components.ownerOfState(source.name);
    for (const { kind, name: consumer, consumers } of repeating) {
      const ownsState = kind === owner?.kind && consumer === owner.name;
      if (ownsState) notes.push(`The state of ${consumerText(owner)} returns to the backup, but its positions do not.`);
      repeats.push({ kind, name: consumer, ...(consumers && { consumers }), unconsumed: ownsState ? 0 : unconsumed });
    }
  }
  if (repeats.some(({ unconsumed }) => unconsumed > 0))
    notes.push('Each of these consumers gets all restored messages, and repeats those that it had finished.');
  const effects = foldDependents(repeats).map(({ unconsumed, ...one }) => ({
    ...one,
    dropped: 0,
    repeated: unconsumed,
  }));
  return { deleted: 0, effects, notes: [...new Set(notes)] };
}

/** The consumers that would read a topic of this name. Null if the cluster runs an earlier release. */
async function waitingFor(job: Job, name: string): Promise<Dependent[] | null> {
  const reply = await call(job, { call: 'dependents', of: 'topic', name, mayBeAbsent: true }).catch((error) => {
    if (error instanceof CallboardError && ['UNKNOWN_CALL', 'UNSUPPORTED_VERSION'].includes(error.code)) return null;
    throw error;
  });
  const missing = reply?.notes.find((note) => note.includes('did not answer'));
  if (missing !== undefined) throw new CallboardError('UNAVAILABLE', `cannot tell who consumes ${name}. ${missing}`);
  return reply?.dependents.filter(handlesMessages) ?? null;
}

async function consumersIn(job: Job) {
  const [{ cluster: id }, { groups }, { definitions }, { queues: parts }] = await Promise.all([
    call(job, { call: 'node' }),
    call(job, { call: 'groups' }),
    call(job, { call: 'queueDefinitions' }),
    call(job, { call: 'listQueues' }),
  ]);
  const defined = definitions.filter(({ kind }) => kind !== 'unused');
  const bound = new Set(parts.flatMap(({ queue, bindings }) => ('topic' in queue || bindings[0] ? queue.name : [])));
  const idle = groups.filter(({ members }) => members === 0);
  let withoutOffsets: Promise<string[][]> | undefined;
  return {
    id,
    groups: new Set(groups.map(({ group }) => group)),
    queues: new Set(defined.map(({ name }) => name)),
    jobQueues: new Set(defined.flatMap(({ name, settings }) => (settings.jobs ? name : []))),
    queuesWithoutTopics: defined.flatMap(({ name }) => (bound.has(name) ? [] : name)),
    async groupsWithoutOffsets(): Promise<string[]> {
      withoutOffsets ??= inParallel(idle, job.signal, async ({ group }) =>
        (await call(job, { call: 'committed', group })).parts.length === 0 ? [group] : [],
      );
      return (await withoutOffsets).flat();
    },
  };
}

function note(readers: Readers, name: string, topic: number): void {
  readers.set(name, (readers.get(name) ?? new Set<number>()).add(topic));
}

/** The groups that had committed offsets. */
async function groupsIn(target: Target, { logs }: Manifest): Promise<Readers> {
  const readers: Readers = new Map();
  for (const log of logs.filter((one) => one.log >= 1 && one.log <= GROUP_PARTITIONS))
    for (const record of (await readState(target, log)) as GroupRecord[]) {
      if (record.type === 'deleted') readers.delete(record.group);
      else if (record.type === 'forget') for (const topic of record.topics) readers.get(record.group)?.delete(topic);
      else if (record.type === 'offsets' || record.type === 'pending')
        for (const [topic] of record.offsets) note(readers, record.group, topic);
    }
  return readers;
}

/** The native queues, share groups and POP groups. The queues of MQTT and AMQP get nothing, because mappings are dropped. */
async function queuesIn(target: Target, { logs }: Manifest, topics: readonly Renamed[]): Promise<Readers> {
  const readers: Readers = new Map();
  const names = new Map(topics.map(({ source }) => [source.id, source.name]));
  const isQueueLog = ({ log }: { log: number }): boolean =>
    log >= FIRST_QUEUE_PARTITION && log < FIRST_QUEUE_PARTITION + QUEUE_PARTITIONS;
  for (const log of logs.filter(isQueueLog)) {
    const queues = new Map<number | string, { readonly ref: QueueRef; readonly read: Set<number> }>();
    for (const record of (await readState(target, log)) as QueueRecord[]) {
      if (record.type === 'declared' && !('extension' in record.ref) && !queues.has(record.id))
        queues.set(record.id, { ref: record.ref, read: new Set('topic' in record.ref ? [record.ref.topic] : []) });
      else if (record.type === 'deleted') queues.delete(record.id);
      else if (record.type === 'followed') queues.get(record.follower)?.read.add(record.topic);
      else if (record.type === 'unfollowed') queues.get(record.follower)?.read.delete(record.topic);
    }
    for (const { ref, read } of queues.values())
      if (!('topic' in ref && hasOutcomeName(ref, names.get(ref.topic))))
        for (const topic of read) note(readers, ref.name, topic);
  }
  return readers;
}
