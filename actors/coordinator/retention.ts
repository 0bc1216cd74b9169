/** Tells a partition which of its records the coordinator's groups and components still need. */

import { foreignConsumers } from '../../src/core/access/foreign-consumers.ts';
import { coordinatorOf } from '../../src/core/group/hash.ts';
import { isWanted } from '../../src/core/group/offsets/component-offsets.ts';
import { partitionKey } from '../../src/core/group/partition-sets.ts';
import { componentsOf } from '../../src/model/components/components.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import { isReadOnly } from '../../src/model/mirror/link.ts';
import { undoEntries } from '../../src/model/operations/undo.ts';
import { eraseWithinMsOf } from '../../src/model/topics/erasure.ts';
import { HOLDERS_MAX, type Holder } from '../../src/model/topics/holders.ts';
import type { PartitionIdentity } from '../partition/contract.ts';
import type { RetentionAnswer, RetentionQuery } from '../queue-coordinator/contract.ts';
import type { GroupCalls } from './group-calls.ts';

/** @param expiredAt the latest time that is older than the retention of offsets, in Unix ms. */
export function retentionNeeds(
  { groups, metadata, security }: Pick<GroupCalls, 'groups' | 'metadata' | 'security'>,
  coordinator: PartitionId,
  query: RetentionQuery & { readonly identity: PartitionIdentity },
  expiredAt: number,
): Pick<RetentionAnswer, 'lowest' | 'counted' | 'holders' | 'lost'> {
  const { identity, guestsDropBefore = 0 } = query;
  const key = partitionKey(identity.topic, identity.index);
  const topic = metadata.topic(identity.topic);
  const foreign = foreignConsumers(metadata.documents, security.policy, topic);
  const components = componentsOf(metadata.documents);
  const popGroups = new Set(query.popGroups);
  const holders: Holder[] = [];
  let lowest = query.end;
  let lost = 0;
  const hold = (name: string, offset: number): void => {
    const component = components.declaredFor(name);
    if (component === undefined && query.isWorkOnly) return;
    lost += Math.max(0, query.end - Math.max(offset, query.begin));
    const creator = groups.creators.of(name);
    const creators = creator ? [creator.user] : [];
    if (foreign?.revoked.hasGroup(name, creators)) return;
    const isDropped = offset < guestsDropBefore && foreign?.guests.hasGroup(name, creators);
    const dropBefore = component !== undefined && query.sparesWork ? 0 : query.dropBefore;
    lowest = Math.min(lowest, Math.max(isDropped ? guestsDropBefore : offset, dropBefore));
    if (offset < query.before && holders.length < HOLDERS_MAX)
      holders.push(
        component && !component.isRemoved ? { kind: component.kind, name: component.name } : { kind: 'group', name },
      );
  };
  for (const { name, offsets } of groups.all()) {
    const committed = offsets.get(key);
    if (committed === undefined || committed.offset < 0 || popGroups.has(name)) continue;
    // A plugin's store can keep such an offset for ever.
    const owner = committed.at <= expiredAt ? components.declaredFor(name) : undefined;
    const isFormer = owner && topic && groups.vacant(name) && !isWanted(owner, topic.name, expiredAt);
    if (!isFormer) hold(name, committed.offset);
  }
  // A component has no offset in a partition that was added while it was paused.
  if (topic !== undefined && !isReadOnly(topic.mirror))
    for (const { group } of components.readersOf(topic.name))
      if (coordinatorOf(group) === coordinator && !groups.get(group)?.offsets.has(key)) hold(group, query.begin);
  if (query.countsLosses) return { lowest, lost };
  const present = { counted: lowest, holders: [...holders] };
  // An undo returns a group to its former offsets. They hold records too, but count against no limit and delay no erasure.
  const ignoresKept = query.ignoresKept || eraseWithinMsOf(metadata, topic) !== undefined;
  for (const entry of ignoresKept ? [] : undoEntries(metadata.documents).values()) {
    if (entry.kind !== 'offsets' || coordinatorOf(entry.subject) !== coordinator) continue;
    const kept = entry.offsets.find(([id]) => id === identity.topic)?.[1].find(([index]) => index === identity.index);
    if (kept && (kept[1] >= 0 || components.declaredFor(entry.subject))) hold(entry.subject, Math.max(0, kept[1]));
  }
  return { lowest, ...present };
}
