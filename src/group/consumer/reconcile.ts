/**
 * The two kinds of steps that bring a group to balance: a new target when members, wishes or topics have changed, and
 * one member's next step towards it. Only what moves is revoked; what moves is given on after its owner has given it up.
 */
import type { TopicId } from '../../model/ids.ts';
import { assign, elect } from '../assignors/assign.ts';
import type { TopicShape } from '../assignors/candidates.ts';
import type { Group, Member } from '../group.ts';
import type { KnownTopic, Topics } from '../groups.ts';
import { isSubset, type PartitionKey, packPartitions } from '../partition-sets.ts';
import type { GroupRecord } from '../record.ts';

type Target = Extract<GroupRecord, { readonly type: 'target' }>;
type Step = Extract<GroupRecord, { readonly type: 'step' }>;

/** A new epoch with its target, or null when the present one still fits. */
export function retarget(group: Group, topics: Topics): Target | null {
  const view = viewOf(group, topics);
  if (!group.stale && sameView(view, group.topics)) return null;
  const members = [...group.members.values()].sort((a, b) => (rank(a) < rank(b) ? -1 : 1));
  const claimed = new Set(members.flatMap(({ target }) => [...target]));
  const candidates = members.map((member) => ({
    member: member.id,
    topics: wishes(member, topics),
    before: claimsOf(member, claimed),
  }));
  const shapes: TopicShape[] = [...view].map(([topic, partitions]) => ({ topic, partitions }));
  const assignor = elect(members.map(({ subscription }) => subscription.assignor));
  const assignment = assign(assignor, candidates, shapes);
  const targets: [string, number[][]][] = [];
  for (const [index, member] of members.entries()) {
    const target = assignment[index];
    if (target !== undefined && !sameKeys(target, member.target)) targets.push([member.id, packPartitions(target)]);
  }
  return {
    group: group.name,
    type: 'target',
    epoch: group.epoch + 1,
    assignor,
    topics: [...view],
    targets,
  };
}

/**
 * What a member has comes first, and what it still has to get behind it: where others get a part of that, nothing moves that need
 * not. What it was to give up for somebody who is gone counts as its own again.
 * @param claimed all that is anybody's target.
 */
function claimsOf(
  { assigned, revoking, target }: Member,
  claimed: ReadonlySet<PartitionKey>,
): ReadonlySet<PartitionKey> {
  const held = [...assigned, ...revoking].filter((key) => target.has(key) || !claimed.has(key));
  return new Set([...held, ...target]);
}

/**
 * The next step of a member, or null when it has to wait or has arrived.
 * @param owned what it says it holds; undefined when it says nothing.
 */
export function reconcile(group: Group, member: Member, owned: ReadonlySet<PartitionKey> | undefined): Step | null {
  if (member.away) return null;
  const released = member.revoking.size > 0;
  if (released && (owned === undefined || intersects(owned, member.revoking))) return null;
  const step = { group: group.name, type: 'step', member: member.id, released } as const;
  const { epoch, previous } = member;
  const revoke = [...member.assigned].filter((key) => !member.target.has(key));
  // Its epoch stays until it has given up: what it commits meanwhile counts.
  if (revoke.length > 0) return { ...step, epoch, previous, revoke: packPartitions(revoke), give: [] };
  const give = [...member.target].filter((key) => !member.assigned.has(key) && isFree(group, key, member));
  if (give.length === 0 && !released && epoch === group.epoch) return null;
  const moved = epoch === group.epoch ? previous : epoch;
  return { ...step, epoch: group.epoch, previous: moved, revoke: [], give: packPartitions(give) };
}

/** Does it own what it should, and nothing else? It may have to hear of the epoch yet. */
export function settled(member: Member): boolean {
  return member.away || (member.revoking.size === 0 && sameKeys(member.assigned, member.target));
}

/** Is a guest to come for its next step? It has something to give up, or could have more than it has. */
export function isBehind(group: Group, member: Member): boolean {
  if (member.epoch < group.epoch || member.revoking.size > 0) return true;
  for (const key of member.target) if (!member.assigned.has(key) && isFree(group, key, member)) return true;
  return false;
}

/** Called only when the member has nothing to give up any more, so that what it revokes is free, too. */
function isFree(group: Group, key: PartitionKey, member: Member): boolean {
  const owner = group.owner(key);
  return owner === undefined || owner.member === member.id;
}

/** The topics that exist out of those that anybody wants, by rising id, with how many partitions they have. */
export function viewOf(group: Group, topics: Topics): Map<TopicId, number> {
  const known = [...named(group.wanted(), group.patterns(), topics)].sort((a, b) => a.id - b.id);
  return new Map(known.map(({ id, partitions }) => [id, partitions]));
}

function wishes({ subscription }: Member, topics: Topics): Set<TopicId> {
  const patterns = subscription.pattern === '' ? [] : [subscription.pattern];
  return new Set([...named(subscription.topics, patterns, topics)].map(({ id }) => id));
}

/** Those that exist, each once. */
function named(names: Iterable<string>, patterns: Iterable<string>, topics: Topics): Set<KnownTopic> {
  const known = new Set<KnownTopic>();
  for (const name of names) {
    const topic = topics.byName(name);
    if (topic !== undefined) known.add(topic);
  }
  for (const pattern of patterns) for (const topic of topics.matching(pattern).values()) known.add(topic);
  return known;
}

/** Does a topic of this name concern the group, as it comes or grows? */
export function wants(group: Group, topics: Topics, name: string): boolean {
  if (group.wants(name)) return true;
  const topic = topics.byName(name);
  if (topic !== undefined) for (const pattern of group.patterns()) if (topics.isFitting(pattern, topic)) return true;
  return false;
}

/** Static members keep their place in the order when they come back with another member id. */
function rank(member: Member): string {
  return member.subscription.instance ?? member.id;
}

function sameView(a: ReadonlyMap<TopicId, number>, b: ReadonlyMap<TopicId, number>): boolean {
  if (a.size !== b.size) return false;
  for (const [id, partitions] of a) if (b.get(id) !== partitions) return false;
  return true;
}

export function sameKeys(a: ReadonlySet<PartitionKey>, b: ReadonlySet<PartitionKey>): boolean {
  return a.size === b.size && isSubset(a, b);
}

export function intersects(a: ReadonlySet<PartitionKey>, b: ReadonlySet<PartitionKey>): boolean {
  for (const key of a) if (b.has(key)) return true;
  return false;
}
