/**
 * Finds the consumers that would repeat their work if topics were restored. A restored topic is new to the cluster, so
 * every consumer starts at its first record. Positions are lost with a deleted topic, so the evidence comes from two
 * places: the backup knows who consumed the topic then, and the cluster knows who read it until its deletion, and who waits
 * for its name now.
 */

import { CallboardError } from '../client/index.ts';
import type { PortableRecord } from '../core/catalog/restore-checks.ts';
import type { QueueRecord } from '../core/delivery/queue-state.ts';
import type { GroupRecord } from '../core/group/record.ts';
import { componentsOf, consumesTopic } from '../model/components.ts';
import { type Dependent, foldDependents, handlesMessages, NO_ANSWER } from '../model/dependents.ts';
import { GROUP_PARTITIONS } from '../model/ids.ts';
import type { Impact } from '../model/impact.ts';
import { consumerText } from '../model/impact-text.ts';
import { hasOutcomeName } from '../model/kept-jobs.ts';
import type { Documents } from '../model/metadata/documents.ts';
import { definitionOf } from '../model/named-queue.ts';
import { FIRST_QUEUE_PARTITION, QUEUE_PARTITIONS, type QueueRef } from '../model/queue.ts';
import type { Topic } from '../model/topic.ts';
import type { DependentsRequest } from '../requests/dependents.ts';
import { call, type Job, pause } from './job.ts';
import type { Manifest } from './manifest.ts';
import type { Target } from './target.ts';
import { documentsIn, readState, topicsOf } from './verify.ts';

interface BackedUp {
  readonly isOfThisCluster: boolean;
  readonly documents: Documents;
  readonly groups: Readers;
  readonly queues: Readers;
}

interface Cluster {
  readonly id: string;
  readonly topics: ReadonlySet<string>;
  readonly groups: ReadonlySet<string>;
  readonly queues: ReadonlySet<string>;
}

/** The ids of the topics that each group or queue read. */
type Readers = Map<string, Set<number>>;

const keyOf = ({ kind, name }: Pick<Dependent, 'kind' | 'name'>): string => `${kind}/${name}`;

type Consumer = Pick<Dependent, 'kind' | 'name' | 'consumers'>;

/**
 * Counts all restored offsets for each consumer, because it may have consumed them all since the backup.
 * @param restored the topics under their new names.
 * @returns an impact without effects and notes if the restore is harmless.
 */
export async function repeatsOf(
  target: Target,
  manifest: Manifest,
  metadata: readonly PortableRecord[],
  job: Job,
  restored: readonly Topic[],
): Promise<Impact> {
  const sources = new Map(topicsOf(metadata).map((topic) => [topic.id, topic]));
  const documents = documentsIn(metadata);
  const cluster = await consumersIn(job);
  const backup: BackedUp = {
    isOfThisCluster: cluster.id === manifest.cluster,
    documents,
    groups: await groupsIn(target, manifest),
    queues: await queuesIn(target, manifest, sources),
  };
  const repeats: Dependent[] = [];
  const notes = new Set<string>();
  for (const { id, name } of restored) {
    const source = sources.get(id) as Topic;
    const unconsumed = manifest.logs.reduce((sum, { topic, begin, end }) => sum + (topic === id ? end - begin : 0), 0);
    // A topic that exists and has passed the cluster's check was begun by an earlier run of this restore.
    if (unconsumed === 0 || cluster.topics.has(name)) continue;
    const owner = componentsOf(documents).ownerOfTopic(source.name);
    for (const consumer of await repeatingConsumers(job, backup, cluster, source, name)) {
      if (owner === undefined || keyOf(owner) !== keyOf(consumer) || consumesTopic(owner, source.name))
        repeats.push({ ...consumer, unconsumed: unconsumed * (consumer.consumers ?? 1) });
      else if (componentsOf(documents).ownerOfState(source.name))
        notes.add(`The state of ${consumerText(owner)} returns to the backup, but its positions do not.`);
    }
  }
  if (repeats.length > 0)
    notes.add('Each of these consumers gets all restored messages, and repeats those that it had finished.');
  const effects = foldDependents(repeats).map(({ unconsumed: repeated, ...one }) => ({ ...one, dropped: 0, repeated }));
  return { deleted: 0, effects, notes: [...notes] };
}

/** The consumers that have read the backup's topic, and would read the restored one under this name. */
async function repeatingConsumers(job: Job, backup: BackedUp, cluster: Cluster, source: Topic, name: string) {
  const readers = await waitingFor(job, source.name, backup.isOfThisCluster ? { formerId: source.id } : {});
  const former = formerConsumers(backup, cluster, source, readers);
  if (name !== source.name) {
    const keys = new Set(former.map(keyOf));
    return ((await waitingFor(job, name)) ?? []).filter((one) => keys.has(keyOf(one)));
  }
  return [...new Map(former.map((one) => [keyOf(one), one])).values()];
}

/** The backup's consumers count in another cluster only if that has groups or queues of their names. */
function formerConsumers(backup: BackedUp, cluster: Cluster, source: Topic, readers: Consumer[] | null): Consumer[] {
  const { isOfThisCluster, documents, groups, queues } = backup;
  const components = componentsOf(documents);
  const found: Consumer[] = isOfThisCluster ? [...(readers ?? [])] : [];
  for (const [name, read] of groups) {
    if (!read.has(source.id)) continue;
    const owner = components.ownerOfGroup(name);
    const consumer = { kind: owner?.kind ?? 'group', name: owner?.name ?? name } as const;
    // A group disappears some time after its last offset, but a component stays declared.
    const exists =
      owner && readers
        ? readers.some((one) => keyOf(one) === keyOf(consumer))
        : isOfThisCluster || cluster.groups.has(name);
    if (exists) found.push(consumer);
  }
  for (const [name, read] of queues) {
    const isPopGroup = definitionOf(documents, name).kind === 'unused';
    if (read.has(source.id) && (isPopGroup ? isOfThisCluster : cluster.queues.has(name)))
      found.push({ kind: 'queue', name });
  }
  return found;
}

function nullIfUnsupported(error: unknown): null {
  if (error instanceof CallboardError && ['UNKNOWN_CALL', 'UNSUPPORTED_VERSION'].includes(error.code)) return null;
  throw error;
}

/** The consumers that would read a topic of this name. Null if the cluster runs an earlier release. */
async function waitingFor(
  job: Job,
  name: string,
  former: Pick<DependentsRequest, 'formerId'> = {},
): Promise<Consumer[] | null> {
  const deadline = performance.now() + job.timeoutMs;
  for (;;) {
    const reply = await call(job, { call: 'dependents', of: 'topic', name, mayBeAbsent: true, ...former }).catch(
      nullIfUnsupported,
    );
    const missing = reply?.notes.find((note) => note.includes(NO_ANSWER));
    if (missing === undefined)
      return reply?.dependents.filter(handlesMessages).map(({ unconsumed: _, ...one }) => one) ?? null;
    if (performance.now() >= deadline)
      throw new CallboardError('UNAVAILABLE', `cannot tell who consumes ${name}. ${missing}`);
    await pause(job);
  }
}

async function consumersIn(job: Job): Promise<Cluster> {
  const [{ cluster: id }, { topics }, { groups }, { definitions }] = await Promise.all([
    call(job, { call: 'node' }),
    call(job, { call: 'topics' }),
    call(job, { call: 'groups' }),
    call(job, { call: 'queueDefinitions' }),
  ]);
  const defined = definitions.filter(({ kind }) => kind !== 'unused');
  return {
    id,
    topics: new Set(topics.map(({ name }) => name)),
    groups: new Set(groups.map(({ group }) => group)),
    queues: new Set(defined.map(({ name }) => name)),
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
async function queuesIn(target: Target, { logs }: Manifest, topics: ReadonlyMap<number, Topic>): Promise<Readers> {
  const readers: Readers = new Map();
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
      if (!('topic' in ref && hasOutcomeName(ref, topics.get(ref.topic)?.name)))
        for (const topic of read) note(readers, ref.name, topic);
  }
  return readers;
}
