/** Stores the offsets that a group has committed at a mirror's source, unless the group is in use here. */
import { failed, fault, ok, type Result } from '../../../model/faults.ts';
import type { KafkaCommit } from '../../../model/groups/group.ts';
import type { TopicId } from '../../../model/ids.ts';
import { MIRRORED_COMMIT } from '../../../model/mirror/link.ts';
import type { Groups, Topics } from '../groups.ts';
import { partitionKey, topicOf } from '../partition-sets.ts';
import { commitKafkaOffsets, type Moment } from './kafka-commits.ts';
import { type CommitDecision, offsetsRecord } from './offsets.ts';

/** An unchanged offset is stored again after this share of its retention, so that it does not expire. */
const REFRESH_SHARE = 0.25;

/**
 * A partition that has a local client's offset gets VERSION_CONFLICT, and those of promoted topics are skipped. Fails with
 * GROUP_NOT_EMPTY if members keep an offset from advancing.
 */
export function commitMirroredOffsets(
  groups: Groups,
  topics: Topics,
  request: KafkaCommit,
  moment: Moment,
  { isCopying, retentionMs }: { isCopying(topic: TopicId): boolean; readonly retentionMs: number },
): Result<CommitDecision> {
  const isVacant = groups.vacant(request.group);
  const group = groups.get(request.group);
  const kept: CommitDecision['parts'][number][] = [];
  const offsets = request.offsets.flatMap((part) => {
    const { topic, partition, offset, metadata } = part;
    if (!isCopying(topic)) return [];
    const before = group?.offsets.get(partitionKey(topic, partition));
    const isLocal = before !== undefined && before.leaderEpoch !== MIRRORED_COMMIT;
    if (isLocal)
      kept.push({ topic, partition, fault: fault('VERSION_CONFLICT', 'a local client has committed an offset') });
    const isCurrent =
      before?.offset === offset &&
      (!isVacant || (before.metadata === metadata && moment.at - before.at < retentionMs * REFRESH_SHARE));
    // The source's leader epochs mean nothing here, and Java would take them for a truncation.
    return isLocal || isCurrent ? [] : { ...part, leaderEpoch: MIRRORED_COMMIT };
  });
  if (!isVacant)
    return offsets.length > 0
      ? failed('GROUP_NOT_EMPTY', 'it has members here, so its offsets cannot be copied')
      : ok({ record: null, parts: kept });
  const decision = commitKafkaOffsets(groups, topics, { ...request, offsets }, moment);
  if (!decision.ok) return decision;
  const { record, parts } = decision.value;
  // A local client's offset has precedence, so a copy overtakes no pending one.
  const copied = record?.type === 'offsets' ? record.offsets : [];
  return ok({ record: offsetsRecord(request.group, copied), parts: [...parts, ...kept] });
}

/** The number of a group's offsets in a mirror's topics. It is 0 once a local client has joined, or committed one. */
export function countMirroredOffsets(groups: Groups, name: string, isCopying: (topic: TopicId) => boolean): number {
  let count = 0;
  for (const [key, { leaderEpoch }] of groups.get(name)?.offsets ?? []) {
    if (!isCopying(topicOf(key))) continue;
    if (leaderEpoch !== MIRRORED_COMMIT) return 0;
    count++;
  }
  return groups.vacant(name) ? count : 0;
}
