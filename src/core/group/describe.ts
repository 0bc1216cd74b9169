/** Builds group listings and descriptions: state, members, committed offsets and lag. */

import type { GroupState, GroupSummary, Lag, MemberReport } from '../../model/groups/group.ts';
import type { PartitionIndex, TopicId } from '../../model/ids.ts';
import type { ClassicGroup } from './classic/classic-group.ts';
import { resolvePartitions } from './classic/conversion.ts';
import { CONSUMER } from './classic/member.ts';
import { settled } from './consumer/reconcile.ts';
import type { Group } from './group.ts';
import type { Groups, Topics } from './groups.ts';
import { type PartitionKey, partitionOf, topicOf, toTopicPartitions } from './partition-sets.ts';

/** A partition's offset range, and its size from a given offset onwards. */
export interface Measured {
  readonly begin: number;
  readonly end: number;
  readonly sizeBytes: number;
  /** Timestamp of the record at that offset; -1 at the end of the log. */
  readonly timestamp: number;
}

export function* summaries(groups: Groups): Generator<GroupSummary> {
  for (const classicGroup of groups.classicGroups.all())
    if (groups.get(classicGroup.group) === undefined && classicGroup.members.size > 0)
      yield summaryOf(classicGroup.group, classicGroup);
  for (const group of groups.all()) {
    const classicGroup = groups.classicGroups.get(group.name);
    if (classicGroup !== undefined && classicGroup.members.size > 0) yield summaryOf(group.name, classicGroup);
    else {
      const { kind, generation, name } = group;
      const protocolType = kind === 'consumer' ? CONSUMER : (generation?.protocolType ?? '');
      yield { group: name, state: stateOf(group), members: group.members.size, kind, protocolType };
    }
  }
}

function summaryOf(group: string, { phase, members, protocolType }: ClassicGroup): GroupSummary {
  return { group, state: phase, members: members.size, kind: 'classic', protocolType };
}

/** The state of a KIP-848 group. */
export function stateOf(group: Group): Exclude<GroupState, 'preparing' | 'completing'> {
  if (group.members.size === 0) return 'empty';
  if (group.stale) return 'assigning';
  for (const member of group.members.values()) if (!settled(member)) return 'reconciling';
  return 'stable';
}

/** Describes classic members. An assignment that could not be decoded is reported as empty. */
export function classicMembersOf(classicGroup: ClassicGroup, known: Topics): MemberReport[] {
  return [...classicGroup.members.values()].map((member) => {
    const { id, client, host, instance } = member;
    const topics = classicGroup.protocolOf(member)?.topics ?? [];
    const owned = toTopicPartitions(resolvePartitions(member.places ?? [], known));
    const report = { member: id, client, host, epoch: classicGroup.generation, topics, owned, target: owned };
    return instance === null ? report : { ...report, instance };
  });
}

export function membersOf(group: Group): MemberReport[] {
  return [...group.members.values()].map((member) => {
    const { instance, client, host, topics } = member.subscription;
    const { id, epoch, assigned, revoking, target } = member;
    const owned = toTopicPartitions([...assigned, ...revoking]);
    const report = { member: id, client, host, epoch, topics, owned, target: toTopicPartitions(target) };
    return instance === null ? report : { ...report, instance };
  });
}

/** The partitions that are assigned or have a committed offset, sorted. */
export function placesOf(
  group: Group,
  owned: Iterable<PartitionKey>,
): { readonly topic: TopicId; readonly partition: PartitionIndex; readonly key: PartitionKey }[] {
  const keys = new Set<PartitionKey>([...group.offsets.keys(), ...owned]);
  for (const member of group.members.values()) for (const key of member.target) keys.add(key);
  return [...keys].sort((a, b) => a - b).map((key) => ({ topic: topicOf(key), partition: partitionOf(key), key }));
}

/** The committed offset, or -1 if there is none. Some Kafka clients commit -1 or -2, which also count as none. */
export const committedAt = (group: Group, key: PartitionKey): number =>
  Math.max(-1, group.offsets.get(key)?.offset ?? -1);

/**
 * Lag excludes records deleted by retention. It is unknown without a committed offset, because the consumer then
 * chooses where to start.
 * @param now Unix time in ms.
 */
export function lagOf(committed: number, measured: Measured | null, now: number): Lag {
  if (committed < 0 || measured === null) return 'unknown';
  const messages = Math.max(0, measured.end - Math.max(committed, measured.begin));
  if (messages === 0) return { messages: 0, bytes: 0, seconds: 0 };
  const seconds = measured.timestamp < 0 ? 0 : Math.max(0, Math.floor((now - measured.timestamp) / 1_000));
  return { messages, bytes: measured.sizeBytes, seconds };
}
