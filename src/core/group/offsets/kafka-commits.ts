/**
 * OffsetCommit and OffsetDelete with Kafka's semantics, where a commit may move an offset backwards. Members of the
 * current generation or epoch may commit, and so may any client while the group is empty.
 */
import { type Fault, failed, fault, ok, type Result } from '../../../model/faults.ts';
import type { KafkaCommit } from '../../../model/groups/group.ts';
import type { PartitionIndex, TopicId } from '../../../model/ids.ts';
import { COMMIT_METADATA_CHARS_MAX } from '../../../model/limits.ts';
import { CONSUMER } from '../classic/member.ts';
import { inGeneration } from '../classic/requests.ts';
import { touch } from '../consumer/timeouts.ts';
import { entryOf, type Group, isClassicMember, type Member } from '../group.ts';
import type { Groups, Topics } from '../groups.ts';
import { packPartitions, partitionKey } from '../partition-sets.ts';
import type { CommittedEntry } from '../record.ts';
import { type CommitDecision, capacityCheck, offsetsRecord, unknownPartition } from './offsets.ts';

/** The current time in ms: `now` is monotonic, `at` is Unix time. */
export interface Moment {
  readonly now: number;
  readonly at: number;
}

/** Validates a commit and builds its record. A commit also renews a classic member's session. */
export function commitKafkaOffsets(
  groups: Groups,
  topics: Topics,
  request: KafkaCommit,
  { now, at }: Moment,
  inTransaction = false,
): Result<CommitDecision> {
  const refused = inTransaction ? mayInTransaction(groups, request, now) : mayCommit(groups, request, now);
  return refused === null ? decideOffsets(groups, topics, request, at) : { ok: false, fault: refused };
}

/** The group's members cannot see a topic that is being restored, so they do not keep its offsets from being stored. */
export function commitRestoredOffsets(
  groups: Groups,
  topics: Topics,
  request: KafkaCommit,
  { at }: Moment,
): Result<CommitDecision> {
  const refused = mayBegin(groups, request.group);
  return refused === null ? decideOffsets(groups, topics, request, at) : { ok: false, fault: refused };
}

function decideOffsets(groups: Groups, topics: Topics, request: KafkaCommit, at: number): Result<CommitDecision> {
  const group = groups.get(request.group);
  const entries: CommittedEntry[] = [];
  const checkCapacity = capacityCheck(groups, request.group);
  const parts = request.offsets.map((part) => {
    const { topic, partition, metadata } = part;
    const before = group?.offsets.get(partitionKey(topic, partition));
    const error = checkPart(topics, part) ?? checkCapacity(before, metadata);
    if (error !== null) return { topic, partition, fault: error };
    entries.push(entryOf(topic, partition, part, at));
    return { topic, partition };
  });
  const record = offsetsRecord(request.group, entries, group?.pending.overtaking('all'));
  // Kafka's tools also reset the groups of other clients, so a commit makes only a new group Kafka's.
  const isKafka = group === undefined ? request.isKafka === true : group.isKafka && !request.isRocketmq;
  const marksGroup = record?.type === 'offsets' && isKafka !== (group?.isKafka ?? false);
  return ok({ record: marksGroup ? { ...record, isKafka } : record, parts });
}

/**
 * Transactional commits are accepted during a rebalance: they cover records that were already processed, and producers
 * do not retry on REBALANCE_IN_PROGRESS.
 */
function mayInTransaction(groups: Groups, request: KafkaCommit, now: number): Fault | null {
  const { group, generation, member, instance } = request;
  if (generation < 0 && member === '' && instance === undefined) return mayBegin(groups, group);
  const refused = mayCommit(groups, request, now);
  return refused?.code === 'REBALANCE_IN_PROGRESS' ? null : refused;
}

function mayCommit(groups: Groups, request: KafkaCommit, now: number): Fault | null {
  const { group: name, generation, member, instance } = request;
  if (groups.vacant(name) && generation < 0) return mayBegin(groups, name);
  // The group may have expired after its last member timed out. UNKNOWN_MEMBER makes the client rejoin instead of
  // failing.
  if (groups.get(name) === undefined && groups.classicGroups.get(name) === undefined)
    return fault('UNKNOWN_MEMBER', `group ${name} has no members`);
  if (generation < 0 && member === '' && instance === undefined)
    return fault('UNKNOWN_MEMBER', `group ${name} is not empty, so only its members may commit`);
  const consumer = groups.get(name)?.members.get(member);
  if (consumer === undefined) return inThisGeneration(groups, request, now);
  if (isClassicMember(consumer)) return checkClassicCommit(groups, consumer, request, now);
  if (consumer.epoch === generation && !consumer.away) return null;
  if (consumer.epoch > generation && holdsSince(groups.get(name), request)) return null;
  return fault('STALE_MEMBER_EPOCH', `${member} is at epoch ${consumer.epoch}, not ${generation}`);
}

/**
 * An older epoch may commit partitions that the member has owned since then, because the new epoch may still be in
 * transit (KIP-1251).
 */
function holdsSince(group: Group | undefined, { member, generation, offsets }: KafkaCommit): boolean {
  return offsets.every(({ topic, partition }) => {
    const owner = group?.owner(partitionKey(topic, partition));
    return owner?.member === member && owner.since <= generation;
  });
}

function checkClassicCommit(
  groups: Groups,
  classicMember: Member,
  { group, generation }: KafkaCommit,
  now: number,
): Fault | null {
  if (classicMember.epoch !== generation)
    return fault(
      'ILLEGAL_GENERATION',
      `${classicMember.id} is in generation ${classicMember.epoch} of ${group}, not ${generation}`,
    );
  touch(groups, group, classicMember, now);
  return null;
}

function mayBegin(groups: Groups, name: string): Fault | null {
  return groups.get(name) === undefined ? groups.checkNew(name) : null;
}

function inThisGeneration(groups: Groups, request: KafkaCommit, now: number): Fault | null {
  const found = inGeneration(groups, request);
  if (!found.ok) return found.fault;
  const { barrier: classicGroup, member } = found.value;
  member.dueAt = now + member.sessionMs;
  if (classicGroup.phase !== 'completing') return null;
  return fault('REBALANCE_IN_PROGRESS', `group ${request.group} is being rebalanced`);
}

function checkPart(topics: Topics, part: KafkaCommit['offsets'][number]): Fault | null {
  const topic = topics.byId(part.topic);
  if (topic === undefined || part.partition >= topic.partitions) return unknownPartition(topic);
  if (part.metadata.length > COMMIT_METADATA_CHARS_MAX)
    return fault('METADATA_TOO_LARGE', `metadata is longer than ${COMMIT_METADATA_CHARS_MAX} characters`);
  return null;
}

interface Removal {
  readonly group: string;
  readonly places: readonly { readonly topic: TopicId; readonly partition: PartitionIndex }[];
}

/** Deletes committed and pending offsets, except those of subscribed topics. */
export function dropOffsets(groups: Groups, topics: Topics, { group: name, places }: Removal): Result<CommitDecision> {
  const group = groups.get(name);
  if (group === undefined) return failed('UNKNOWN_GROUP', `group ${name} does not exist`);
  const classicGroup = groups.classicGroups.get(name);
  if (classicGroup !== undefined && classicGroup.members.size > 0 && classicGroup.protocolType !== CONSUMER)
    return failed(
      'GROUP_NOT_EMPTY',
      `group ${name} has members of protocol type ${classicGroup.protocolType}, whose subscriptions are unknown`,
    );
  const keys = new Set<ReturnType<typeof partitionKey>>();
  const parts = places.map(({ topic, partition }) => {
    const known = topics.byId(topic);
    if (known === undefined || partition >= known.partitions)
      return { topic, partition, fault: unknownPartition(known) };
    const subscribed =
      classicGroup?.subscribes(known.name) === true || (group.members.size > 0 && group.topics.has(topic));
    if (subscribed)
      return { topic, partition, fault: fault('TOPIC_SUBSCRIBED', `${name} is subscribed to ${known.name}`) };
    const key = partitionKey(topic, partition);
    if (group.offsets.has(key) || group.pending.has(key)) keys.add(key);
    return { topic, partition };
  });
  const record = keys.size === 0 ? null : ({ group: name, type: 'dropped', places: packPartitions(keys) } as const);
  return ok({ record, parts });
}
