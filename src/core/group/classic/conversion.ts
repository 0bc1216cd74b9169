/**
 * Online migration between the classic and KIP-848 protocols. A group is upgraded when its first KIP-848 member joins,
 * and downgraded when the last one leaves. Members keep their partitions across the change, so no partition has two
 * owners.
 */
import { assert } from '../../../base/assert.ts';
import type { NamedPartitions } from '../../../model/groups/group.ts';
import { viewOf } from '../consumer/reconcile.ts';
import type { Group } from '../group.ts';
import type { Groups, Topics } from '../groups.ts';
import { type PartitionKey, packPartitions, partitionKey, toTopicPartitions } from '../partition-sets.ts';
import type { GroupRecord, Subscription } from '../record.ts';
import type { ClassicGroup } from './classic-group.ts';
import { type ClassicMember, CONSUMER, NO_BYTES } from './member.ts';

/** An upgrade requires consumers whose subscriptions and assignments could all be decoded. */
export function canUpgrade({ protocolType, members }: ClassicGroup): boolean {
  if (protocolType !== CONSUMER) return false;
  for (const { protocols, places } of members.values())
    if (places === null || protocols.some(({ owned }) => owned === null)) return false;
  return true;
}

/**
 * Converts the members that know their member id; the others must rejoin. The caller then dissolves the classic group.
 */
export function* upgrade(
  groups: Groups,
  classicGroup: ClassicGroup,
  topics: Topics,
): Generator<GroupRecord, void, undefined> {
  const { group, generation } = classicGroup;
  const classicMembers = [...classicGroup.members.values()].filter(({ fresh }) => !fresh);
  for (const classicMember of classicMembers)
    yield {
      group,
      type: 'member',
      member: classicMember.id,
      subscription: subscriptionOf(classicMember),
      replaces: null,
    };
  const upgraded = groups.get(group);
  if (upgraded === undefined || classicMembers.length === 0) return;
  const held = ownedPartitions(classicGroup, classicMembers, topics);
  yield {
    ...{ group, type: 'target', epoch: Math.max(upgraded.epoch, generation), assignor: upgraded.assignor },
    topics: [...viewOf(upgraded, topics)],
    targets: classicMembers.map(({ id }, index) => [id, packPartitions(held[index] ?? [])] as const),
  };
  for (const [index, { id: member }] of classicMembers.entries()) {
    const step = { group, type: 'step', member, epoch: generation, previous: generation } as const;
    yield { ...step, released: false, revoke: [], give: packPartitions(held[index] ?? []) };
  }
}

/** Converts the remaining classic members into a generation without a leader, which forces a rebalance. */
export function* downgrade(group: Group, topics: Topics): Generator<GroupRecord, void, undefined> {
  const classicMembers = [...group.members.values()];
  const { name, epoch } = group;
  const protocol = commonProtocol(classicMembers.map(({ subscription }) => subscription));
  // Read the assignments first, because removing a member clears them.
  const held = classicMembers.map(({ assigned, revoking }) => toNamedPartitions([...assigned, ...revoking], topics));
  for (const { id: member } of classicMembers) yield { group: name, type: 'gone', member };
  yield { group: name, type: 'generation', generation: epoch, protocolType: CONSUMER, protocol, leader: '' };
  for (const [index, { id: member, subscription }] of classicMembers.entries()) {
    const { instance, client, host, sessionMs, rebalanceMs, classic } = subscription;
    assert(sessionMs !== null, `classic member ${member} has no session timeout`);
    const metadata = classic?.find((one) => one.name === protocol)?.metadata ?? NO_BYTES;
    const stored = { instance, client, host, sessionMs, rebalanceMs, metadata, topics: subscription.topics };
    yield {
      group: name,
      type: 'assigned',
      member,
      ...stored,
      assignment: NO_BYTES,
      places: held[index] ?? [],
      owned: [],
    };
  }
}

/** Groups partitions by topic name, omitting deleted topics. */
export function toNamedPartitions(keys: Iterable<PartitionKey>, topics: Topics): NamedPartitions[] {
  return toTopicPartitions(keys).flatMap(({ topic, partitions }) => {
    const known = topics.byId(topic);
    return known === undefined ? [] : [{ topic: known.name, partitions }];
  });
}

export function subscriptionOf(
  member: Pick<ClassicMember, 'protocols' | 'instance' | 'client' | 'host'> & Times,
): Subscription {
  const { instance, client, host, sessionMs, rebalanceMs, protocols } = member;
  const classic = protocols.map(({ name, metadata }) => ({ name, metadata }));
  const subscribed = { topics: [...new Set(protocols[0]?.topics)], pattern: '', rack: '', assignor: null };
  return { instance, client, host, sessionMs, rebalanceMs, classic, ...subscribed };
}

type Times = Pick<ClassicMember, 'sessionMs' | 'rebalanceMs'>;

/**
 * The partitions that each member may be consuming: its assignment, plus those that it reported as owned when joining
 * (a cooperative member may not have revoked them yet). In a conflict the assignment wins. While the group is
 * `completing`, there is no assignment.
 */
function ownedPartitions(
  { phase }: ClassicGroup,
  classicMembers: readonly ClassicMember[],
  topics: Topics,
): PartitionKey[][] {
  const taken = new Set<PartitionKey>();
  const take = (named: readonly NamedPartitions[] | null | undefined): PartitionKey[] => {
    const free = [...resolvePartitions(named ?? [], topics)].filter((key) => !taken.has(key));
    for (const key of free) taken.add(key);
    return free;
  };
  const given = classicMembers.map(({ places }) => (phase === 'completing' ? [] : take(places)));
  return classicMembers.map(({ protocols }, index) => [...(given[index] ?? []), ...take(protocols[0]?.owned)]);
}

/** Resolves topic names to partition keys, omitting partitions that do not exist. */
export function resolvePartitions(named: readonly NamedPartitions[], topics: Topics): Set<PartitionKey> {
  const keys = new Set<PartitionKey>();
  for (const { topic, partitions } of named) {
    const known = topics.byName(topic);
    if (known === undefined) continue;
    for (const partition of partitions)
      if (partition >= 0 && partition < known.partitions) keys.add(partitionKey(known.id, partition));
  }
  return keys;
}

/** A protocol that all members support. Join validation guarantees that there is one. */
function commonProtocol(subscriptions: readonly Subscription[]): string {
  const [first, ...others] = subscriptions;
  const common = first?.classic?.find(({ name }) =>
    others.every(({ classic }) => classic?.some((one) => one.name === name)),
  );
  return common?.name ?? '';
}
