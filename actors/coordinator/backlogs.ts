/** Tells which groups read some topics, and how many offsets they have yet to commit. */
import type { Group } from '../../src/core/group/group.ts';
import type { Groups, Topics } from '../../src/core/group/groups.ts';
import { partitionKey, topicOf } from '../../src/core/group/partition-sets.ts';
import { type Components, consumesTopic } from '../../src/model/components/components.ts';
import type { PartitionId, TopicId } from '../../src/model/ids.ts';
import {
  type BacklogQuery,
  type Backlogs,
  type Dependent,
  foldDependents,
} from '../../src/model/operations/dependents.ts';

/** A partition without a committed offset counts as unconsumed, if the group reads its topic. */
export function groupBacklogs(groups: Groups, known: Topics, components: Components, query: BacklogQuery): Backlogs {
  const idsByName = new Map(query.topics.map(({ id, name }) => [name, id]));
  const totals = new Map(query.topics.map(({ id }) => [id, 0]));
  for (const { topic, begin, before } of query.spans) totals.set(topic, (totals.get(topic) ?? 0) + before - begin);
  const spans = new Map(query.spans.map((span) => [partitionKey(span.topic, span.partition), span]));
  const popGroups = new Set(query.popGroups);
  const lowest = new Map<PartitionId, number>();

  const subscribedBy = (name: string, group: Group | undefined): Set<TopicId> => {
    const classic = groups.classicGroups.get(name);
    const subscriptions = [...(group?.members.values() ?? [])].map(({ subscription }) => subscription);
    const names = [
      ...subscriptions.flatMap(({ topics }) => topics),
      ...[...(classic?.members.values() ?? [])].flatMap((member) => classic?.protocolOf(member)?.topics ?? []),
    ];
    for (const text of new Set(subscriptions.map(({ pattern }) => pattern)))
      for (const topic of text === '' ? [] : query.topics)
        if (known.matchesName(text, topic.name)) names.push(topic.name);
    return new Set(names.flatMap((topic) => idsByName.get(topic) ?? []));
  };

  const found: Dependent[] = [];
  const owned: Dependent[] = [];
  const names = new Set([...groups.all()].map(({ name }) => name));
  for (const { group } of groups.classicGroups.all()) names.add(group);
  for (const name of names) {
    if (popGroups.has(name)) continue;
    const group = groups.get(name);
    const owner = components.ownerOfGroup(name);
    if (owner === undefined && query.isWorkOnly) continue;
    const read = owner
      ? new Set(query.topics.flatMap((topic) => (consumesTopic(owner, topic.name) ? topic.id : [])))
      : subscribedBy(name, group);
    for (const topic of group === undefined || owner ? [] : group.forgotten) if (totals.has(topic)) read.add(topic);
    let consumed = 0;
    for (const [key, { offset }] of group?.offsets ?? []) {
      if (offset < 0 || !(owner ? read : totals).has(topicOf(key))) continue;
      read.add(topicOf(key));
      const span = spans.get(key);
      if (span === undefined) continue;
      consumed += Math.max(0, Math.min(offset, span.before) - span.begin);
      lowest.set(span.log, Math.min(offset, lowest.get(span.log) ?? span.before));
    }
    if (read.size === 0) continue;
    const unconsumed = [...read].reduce((sum, topic) => sum + (totals.get(topic) ?? 0), 0) - consumed;
    if (owner === undefined) found.push({ kind: 'group', name, unconsumed });
    else owned.push({ kind: owner.kind, name: owner.name, unconsumed });
    // Unlike a group, a component holds the partitions in which it has no offset yet.
    for (const [key, span] of owner ? spans : [])
      if (read.has(span.topic) && !group?.offsets.has(key)) lowest.set(span.log, span.begin);
  }
  return { dependents: [...owned, ...foldDependents(found)], lowest: [...lowest] };
}
