/**
 * Offset commits of the native protocol, and offset cleanup. These commits are monotonic: a lower offset is
 * acknowledged but ignored. Only an administrative reset moves an offset backwards.
 */

import { type Fault, failed, fault, ok, type Result, TOPIC_GONE } from '../../../model/faults.ts';
import type { Offset, PartitionIndex, TopicId } from '../../../model/ids.ts';
import { COMMIT_METADATA_CHARS_MAX } from '../../../model/limits.ts';
import type { ShardMetadata } from '../../../model/metadata/shared-metadata.ts';
import type { Steps } from '../consumer/heartbeat.ts';
import { type Committed, entryOf, type Group, type Member } from '../group.ts';
import type { Groups, Topics } from '../groups.ts';
import { type PartitionKey, partitionKey, partitionOf, topicOf } from '../partition-sets.ts';
import { type CommittedEntry, type GroupRecord, splitRecord } from '../record.ts';
import { offsetBytes, type PendingOffsets } from './pending.ts';

interface TopicPartition {
  readonly topic: TopicId;
  readonly partition: PartitionIndex;
}
export interface Commit {
  readonly group: string;
  /** Empty, with epoch -1, for a consumer that is not a group member. */
  readonly member: string;
  readonly epoch: number;
  readonly offsets: readonly (TopicPartition & { readonly offset: Offset; readonly metadata?: string })[];
}
export interface CommitDecision {
  /** Null when nothing changes. */
  readonly record: GroupRecord | null;
  readonly parts: readonly (TopicPartition & { readonly fault?: Fault })[];
}

/** Null if there are no offsets. */
export const offsetsRecord = (
  group: string,
  offsets: readonly CommittedEntry[],
  overtaking?: ReturnType<PendingOffsets['overtaking']>,
): GroupRecord | null => (offsets.length === 0 ? null : { group, type: 'offsets', offsets, ...overtaking });

/** An unchanged offset is rewritten at least this often, so that it does not expire. */
const REFRESH_MS = 3_600_000;

/**
 * @param at Unix time in ms.
 * @param retentionMs the offset retention period.
 */
export function commit(
  groups: Groups,
  topics: Topics,
  request: Commit,
  at: number,
  retentionMs = Number.POSITIVE_INFINITY,
): Result<CommitDecision> {
  const refreshMs = Math.min(REFRESH_MS, retentionMs / 4);
  const group = groups.get(request.group);
  const who = committer(groups, group, request);
  if (!who.ok) return who;
  const entries: CommittedEntry[] = [];
  const checkCapacity = capacityCheck(groups, request.group);
  const parts = request.offsets.map((part) => {
    const { topic, partition, offset, metadata = '' } = part;
    const error = checkPart(topics, who.value, group, part);
    if (error !== null) return { topic, partition, fault: error };
    const key = partitionKey(topic, partition);
    const before = group?.offsets.get(key);
    const changed =
      before === undefined ||
      offset > before.offset ||
      (offset === before.offset && (metadata !== before.metadata || at - before.at >= refreshMs));
    const full = checkCapacity(before, metadata);
    if (full !== null) return { topic, partition, fault: full };
    if (changed) entries.push([topic, partition, offset, metadata, -1, at]);
    else if (group?.pending.hasBelow(key, offset)) entries.push(entryOf(topic, partition, before, at));
    return { topic, partition };
  });
  return ok({ record: offsetsRecord(request.group, entries, group?.pending.overtaking('lower')), parts });
}

/**
 * Enforces the memory limit and the creator's share for the offsets of one request. A commit that needs no more memory
 * than the one it replaces always passes.
 */
export function capacityCheck(groups: Groups, group: string) {
  let added = 0;
  return (before: Committed | undefined, metadata: string): Fault | null => {
    if (before !== undefined && metadata.length <= before.metadata.length) return null;
    if (groups.atMemoryLimit)
      return fault('OFFSETS_FULL', 'the coordinator has reached its memory limit for members and offsets');
    const growth = offsetBytes(metadata) - (before === undefined ? 0 : offsetBytes(before.metadata));
    const exceeded =
      groups.checkGrowth(added + growth, 'OFFSETS_FULL', 'another offset') ??
      groups.checkShare(group, added + growth, 'OFFSETS_FULL');
    if (exceeded === null) added += growth;
    return exceeded;
  };
}

/** Validates the member id and epoch of an offset fetch, if given. Classic groups are not checked. */
export function checkOffsetFetch(
  groups: Groups,
  { group: name, member: id, epoch }: { readonly group: string; readonly member?: string; readonly epoch?: number },
): Fault | null {
  const group = groups.get(name);
  if (id === undefined || epoch === undefined || group === undefined || group.members.size === 0) return null;
  const member = group.members.get(id);
  if (member === undefined) return fault('UNKNOWN_MEMBER', `${name} has no member ${id}`);
  if (member.epoch === epoch) return null;
  return fault('STALE_MEMBER_EPOCH', `${id} is at epoch ${member.epoch}, not ${epoch}`);
}

/** Returns the group if it exists and has no members. */
export function emptyGroup(groups: Groups, name: string): Result<Group> {
  const group = groups.get(name);
  if (!groups.vacant(name)) return failed('GROUP_NOT_EMPTY', `group ${name} has members`);
  if (group === undefined) return failed('UNKNOWN_GROUP', `group ${name} does not exist`);
  return ok(group);
}

/** A group of the JavaScript client reads an added partition from its beginning, wherever a new group would start. */
export function* startAddedPartitions(groups: Groups, topics: Topics, group: Group, at: number): Steps {
  for (const [topic, known] of group.nativeTopics ?? []) {
    const offsets: CommittedEntry[] = [];
    for (let partition = known; partition < (topics.byId(topic)?.partitions ?? 0); partition++)
      offsets.push([topic, partition, 0, '', -1, at]);
    if (offsets.length > 0 && !groups.atMemoryLimit)
      yield* splitRecord({ group: group.name, type: 'offsets', offsets });
  }
  return null;
}

/**
 * An undo has replaced a topic with the one that had its name before. A group that has only known the newer topic
 * continues where that topic's records begin.
 */
export function* inheritOffsets(
  group: Group,
  metadata: Pick<ShardMetadata, 'storedTopic' | 'successorOf'>,
  at: number,
): Steps {
  for (const topic of new Set([...group.offsets.keys()].map(topicOf))) {
    const successor = metadata.storedTopic(topic) === undefined ? metadata.successorOf(topic) : undefined;
    if (successor?.absorbed === undefined) continue;
    const isKnown = group.hasCommitted(successor.id);
    const offsets = successor.absorbed.from.flatMap((from, index): CommittedEntry[] =>
      group.offsets.has(partitionKey(successor.id, index)) || (isKnown && from > 0)
        ? []
        : [[successor.id, index, from, '', -1, at]],
    );
    if (offsets.length > 0) yield* splitRecord({ group: group.name, type: 'offsets', offsets });
  }
  return null;
}

/** Drops the offsets of deleted topics. */
export function* forgetTopics(group: Group, exists: (topic: TopicId) => boolean): Steps {
  const gone = new Set<TopicId>();
  for (const key of group.offsets.keys()) if (!exists(topicOf(key))) gone.add(topicOf(key));
  for (const [topic] of group.pending.entries()) if (!exists(topic as TopicId)) gone.add(topic as TopicId);
  if (gone.size > 0) yield { group: group.name, type: 'forget', topics: [...gone] };
  return null;
}

/**
 * Resets to 0 the offsets of in-memory topics written before `startedAt`, pending ones too. Those topics restart empty, so
 * every record is new to the group, regardless of its offset reset policy.
 */
export function* resetMemoryTopicOffsets(
  group: Group,
  startedAt: number,
  inMemory: (topic: TopicId) => boolean,
): Steps {
  const lost = new Set<PartitionKey>();
  for (const [key, { at }] of group.offsets) if (at < startedAt && inMemory(topicOf(key))) lost.add(key);
  for (const [topic, partition, , , , at] of group.pending.entries())
    if (at < startedAt && inMemory(topic as TopicId)) lost.add(partitionKey(topic, partition));
  const offsets = [...lost].map((key): CommittedEntry => [topicOf(key), partitionOf(key), 0, '', -1, startedAt]);
  const record = offsetsRecord(group.name, offsets, group.pending.overtaking('all'));
  if (record !== null) yield* splitRecord(record);
  return null;
}

/** Validates the committing member. Returns null for a commit from outside the group. */
function committer(groups: Groups, group: Group | undefined, request: Commit): Result<Member | null> {
  if (request.member === '' && request.epoch === -1) {
    const full = group === undefined ? groups.checkNew(request.group) : null;
    if (full !== null) return { ok: false, fault: full };
    if (groups.vacant(request.group)) return ok(null);
    return failed('GROUP_NOT_EMPTY', `group ${request.group} is not empty, so only its members may commit`);
  }
  const member = group?.members.get(request.member);
  if (member === undefined) return failed('UNKNOWN_MEMBER', `${request.group} has no member ${request.member}`);
  if (member.away || request.epoch > member.epoch)
    return failed('FENCED_MEMBER', `${member.id} is not at epoch ${request.epoch}`);
  if (request.epoch < member.epoch)
    return failed('STALE_MEMBER_EPOCH', `${member.id} is at epoch ${member.epoch}, not ${request.epoch}`);
  return ok(member);
}

export function unknownPartition(known: ReturnType<Topics['byId']>): Fault {
  if (known === undefined) return TOPIC_GONE;
  return fault('UNKNOWN_PARTITION', `topic ${known.name} has ${known.partitions} partitions`);
}

type Part = Commit['offsets'][number];

function checkPart(topics: Topics, member: Member | null, group: Group | undefined, part: Part): Fault | null {
  const topic = topics.byId(part.topic);
  if (topic === undefined || part.partition >= topic.partitions) return unknownPartition(topic);
  if (!Number.isSafeInteger(part.offset) || part.offset < 0)
    return fault('INVALID_REQUEST', `offset must be a non-negative integer, got ${part.offset}`);
  if ((part.metadata?.length ?? 0) > COMMIT_METADATA_CHARS_MAX)
    return fault('INVALID_REQUEST', `metadata is longer than ${COMMIT_METADATA_CHARS_MAX} characters`);
  if (member === null || group?.owner(partitionKey(part.topic, part.partition))?.member === member.id) return null;
  return fault('FENCED_MEMBER', `partition ${part.partition} of ${topic.name} is not assigned to ${member.id}`);
}
