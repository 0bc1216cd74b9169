/** Plans how a plugin, a connector or keyed actors go back to a backup, while the topics that they read stay as they are. */

import { quoteShort } from '../base/text.ts';
import { componentsOf, groupOfPlugin } from '../model/components/components.ts';
import { namesOfConnector } from '../model/components/connectors.ts';
import { actorTopicsOf } from '../model/components/keyed-actors.ts';
import { pluginOfGroup } from '../model/components/plugins.ts';
import { id, type TopicId } from '../model/ids.ts';
import type { Standing } from '../model/operations/backup.ts';
import { consumerText } from '../model/operations/impact-text.ts';
import { groupOfState, type RestoredOffsets } from '../model/operations/restored-topics.ts';
import type { Topic } from '../model/topics/topic.ts';
import type { Consumer } from './repeats.ts';
import { call } from './run.ts';
import { offsetsOf, type Restore, refusal } from './selective.ts';

export interface Rewind {
  readonly consumer: Consumer;
  readonly group: string;
  /** In the topics that stay. */
  readonly offsets: RestoredOffsets['offsets'];
  /** The present topics of its state, which the backup's replace. */
  readonly outdated: readonly string[];
  readonly repeated: number;
  readonly notes: readonly string[];
}

/** The changes of actors in this topic were meant for the state of their time, so a restore neither needs nor repeats them. */
export const holdsChangesFor = (group: string, topic: string): boolean =>
  topic === actorTopicsOf(pluginOfGroup(group)).control;

/** The groups of the components that go back, each with whether its present state may be replaced. */
export function rewoundGroups({ backup, choice }: Restore, topics: readonly Topic[]): Map<string, boolean> {
  const components = componentsOf(backup.documents);
  const isKnown = (group: string): boolean => backup.groups.has(group) || components.declaredFor(group) !== undefined;
  const named = (choice.plugins ?? []).map((name) => {
    const group = [name, namesOfConnector(name).plugin].map(groupOfPlugin).find(isKnown);
    if (group !== undefined) return [group, true] as const;
    throw refusal(`backup ${backup.manifest.id} has no plugin or connector ${quoteShort(name)}`);
  });
  const implied = topics.flatMap(({ name }) => groupOfState(name) ?? []).map((group) => [group, false] as const);
  return new Map([...implied, ...named]);
}

interface PlannedTopics {
  readonly filled: ReadonlyMap<TopicId, Topic>;
  checkVisible(topic: Topic): void;
  standingOf(topic: Topic): Standing;
  stayingFor(topic: Topic | undefined): Topic | undefined;
}

/** @throws CallboardError if the component has read a topic that another one has replaced. */
export async function planRewind(restore: Restore, group: string, topics: PlannedTopics): Promise<Rewind> {
  const { backup, cluster, run } = restore;
  const { kind, name } = componentsOf(backup.documents).declaredFor(group) ?? {
    kind: 'plugin' as const,
    name: pluginOfGroup(group),
  };
  const title = consumerText({ kind, name });
  const { parts: committed } = await call(run, { call: 'committed', group });
  const positions = backup.groups.get(group);
  const notes = [
    `The state and the positions of ${title} go back to the backup, and it handles its input since then again.`,
  ];
  for (const source of [...(positions?.keys() ?? [])].flatMap((topic) => backup.topics.get(topic) ?? [])) {
    if (holdsChangesFor(group, source.name)) continue;
    topics.checkVisible(source);
    const standing = topics.standingOf(source);
    if (topics.filled.has(source.id) || topics.stayingFor(source) || standing === 'pending') continue;
    if (standing !== 'absent')
      throw refusal(
        `${title} read another topic ${source.name} at the time of the backup; add --topics ${source.name}, or choose a newer backup`,
      );
    notes.push(
      `Topic ${source.name} is gone, so ${title} cannot handle its messages again. Add --topics ${source.name} to restore it too.`,
    );
  }
  const sources = new Map(Array.from(backup.topics.values(), (topic) => [topic.name, topic]));
  const offsets: Rewind['offsets'][number][] = [];
  let repeated = 0;
  for (const live of cluster.topics.values()) {
    const source = sources.get(live.name);
    if (groupOfState(live.name) === group || (source && topics.filled.has(source.id))) continue;
    if (kind === 'actors' && holdsChangesFor(group, live.name)) {
      for (const [index, end] of (await offsetsOf(run, live, 'end')).entries())
        offsets.push({ topic: live.id, partition: id(index), offset: id(end), metadata: '' });
      notes.push('The commands "actor set" and "actor delete" since the backup are undone, and are not repeated.');
      continue;
    }
    // A backup has the offsets in a topic that it has excluded.
    const saved = source ? positions?.get(source.id) : cluster.isSource ? positions?.get(live.id) : undefined;
    const present = new Map(
      committed.flatMap((part) => (part.topic === live.id ? [[part.partition as number, part.offset]] : [])),
    );
    if (saved === undefined && present.size === 0) continue;
    for (const [index, begin] of (await offsetsOf(run, live, 'begin')).entries()) {
      const log = topics.stayingFor(source) && source?.partitions[index];
      // In a partition that it did not read at the backup, it starts as it would have then. A later one is read whole.
      const { offset, metadata } = saved?.get(index) ?? { offset: log === undefined ? 0 : -1, metadata: '' };
      if (offset >= 0 || present.has(index))
        offsets.push({
          topic: live.id,
          partition: id(index),
          offset: id(offset),
          metadata,
          begin: backup.spanOf(log).begin,
        });
      repeated += Math.max(0, (present.get(index) ?? 0) - Math.max(offset, begin));
    }
  }
  const outdated = [...cluster.topics.keys()].filter((topic) => groupOfState(topic) === group);
  if (outdated.length > 0) notes.push(`Its present state in ${outdated.join(', ')} is deleted.`);
  return { consumer: { kind, name }, group, offsets, outdated, repeated, notes };
}
