/**
 * Finds the consumers that would repeat their work if topics were restored without their positions. A restored
 * topic is new to the cluster, so such a consumer starts at its first record. The evidence comes from two
 * places: the backup knows who consumed the topic then, and the cluster knows who read it until its deletion, and who waits
 * for its name now.
 */

import { onCode } from '../client/errors.ts';
import { CallboardError } from '../client/index.ts';
import { componentsOf, consumesTopic } from '../model/components/components.ts';
import type { TopicId } from '../model/ids.ts';
import { type Dependent, handlesMessages, NO_ANSWER } from '../model/operations/dependents.ts';
import { consumerText } from '../model/operations/impact-text.ts';
import { definitionOf, type QueueDefinition } from '../model/queues/named-queue.ts';
import type { Topic } from '../model/topics/topic.ts';
import type { Contents } from './contents.ts';
import { call, type Run, retrying } from './run.ts';

export interface Cluster {
  /** The backup was made of this cluster. */
  readonly isSource: boolean;
  readonly topics: ReadonlyMap<string, Topic>;
  readonly groups: ReadonlySet<string>;
  readonly queues: ReadonlyMap<string, QueueDefinition['kind']>;
}

export const keyOf = ({ kind, name }: Pick<Dependent, 'kind' | 'name'>): string => `${kind}/${name}`;

export type Consumer = Pick<Dependent, 'kind' | 'name' | 'consumers'>;

/**
 * Counts all restored offsets for each consumer, because it may have consumed them all since the backup.
 * @param restored the topics under their new names.
 * @param continues selects the consumers that get their position back.
 */
export async function repeatsOf(
  backup: Contents,
  cluster: Cluster,
  run: Run,
  restored: readonly Topic[],
  continues: (consumer: Consumer, source: Topic) => boolean = () => false,
): Promise<{ readonly repeats: Dependent[]; readonly notes: string[] }> {
  const components = componentsOf(backup.documents);
  const repeats: Dependent[] = [];
  const notes = new Set<string>();
  for (const { id, name } of restored) {
    const source = backup.topics.get(id) as Topic;
    const unconsumed = backup.offsetsIn(source);
    if (unconsumed === 0) continue;
    const owner = components.ownerOfTopic(source.name);
    for (const consumer of await repeatingConsumers(run, backup, cluster, source, name)) {
      if (continues(consumer, source)) continue;
      if (owner === undefined || keyOf(owner) !== keyOf(consumer) || consumesTopic(owner, source.name))
        repeats.push({ ...consumer, unconsumed: unconsumed * (consumer.consumers ?? 1) });
      else if (components.ownerOfState(source.name))
        notes.add(`The state of ${consumerText(owner)} returns to the backup, but its positions do not.`);
    }
  }
  return { repeats, notes: [...notes] };
}

/** The consumers that have read the backup's topic, and would read the restored one under this name. */
async function repeatingConsumers(run: Run, backup: Contents, cluster: Cluster, source: Topic, name: string) {
  const readers = await waitingFor(run, source.name, cluster.isSource ? source.id : undefined);
  const former = formerConsumers(backup, cluster, source, readers);
  if (name !== source.name) {
    const keys = new Set(former.map(keyOf));
    return ((await waitingFor(run, name)) ?? []).filter((one) => keys.has(keyOf(one)));
  }
  return [...new Map(former.map((one) => [keyOf(one), one])).values()];
}

/** The backup's consumers count in another cluster only if that has groups or queues of their names. */
function formerConsumers(backup: Contents, cluster: Cluster, source: Topic, readers: Consumer[] | null): Consumer[] {
  const { documents, groups, queues } = backup;
  const components = componentsOf(documents);
  const found: Consumer[] = cluster.isSource ? [...(readers ?? [])] : [];
  for (const [name, read] of groups) {
    if (!read.has(source.id)) continue;
    const owner = components.ownerOfGroup(name);
    const consumer = { kind: owner?.kind ?? 'group', name: owner?.name ?? name } as const;
    // A group disappears some time after its last offset, but a component stays declared.
    const exists =
      owner && readers
        ? readers.some((one) => keyOf(one) === keyOf(consumer))
        : cluster.isSource || cluster.groups.has(name);
    if (exists) found.push(consumer);
  }
  for (const { name, unfinished: read, isOutcomeList } of queues.values()) {
    const isPopGroup = definitionOf(documents, name).kind === 'unused';
    if (!isOutcomeList && read.has(source.id) && (isPopGroup ? cluster.isSource : cluster.queues.has(name)))
      found.push({ kind: 'queue', name });
  }
  return found;
}

/** The consumers that would read a topic of this name. Null if the user may not describe the topic. */
const waitingFor = (run: Run, name: string, formerId?: TopicId): Promise<Consumer[] | null> =>
  retrying(run, async () => {
    const request = {
      call: 'dependents',
      of: 'topic',
      name,
      mayBeAbsent: true,
      ...(formerId && { formerId }),
    } as const;
    const reply = await call(run, request).catch(onCode('TOPIC_DENIED', null));
    const missing = reply?.notes.find((note) => note.includes(NO_ANSWER));
    if (missing !== undefined) throw new CallboardError('UNAVAILABLE', `cannot tell who consumes ${name}. ${missing}`);
    return reply?.dependents.filter(handlesMessages).map(({ unconsumed: _, ...one }) => one) ?? null;
  });

export async function clusterOf(run: Run, { manifest }: Contents): Promise<Cluster> {
  const [{ cluster: id }, { topics }, { groups }, { definitions }] = await Promise.all([
    call(run, { call: 'node' }),
    call(run, { call: 'topics' }),
    call(run, { call: 'groups' }),
    call(run, { call: 'queueDefinitions' }),
  ]);
  const defined = definitions.filter(({ kind }) => kind !== 'unused');
  return {
    isSource: id === manifest.cluster,
    topics: new Map(topics.map((topic) => [topic.name, topic])),
    groups: new Set(groups.map(({ group }) => group)),
    queues: new Map(defined.map(({ name, kind }) => [name, kind])),
  };
}
