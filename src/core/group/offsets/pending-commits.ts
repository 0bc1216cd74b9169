/**
 * Transactional offset commits, which take effect when the transaction commits. A member's generation or epoch is
 * validated (KIP-447); a request without a member id is fenced only by its transactional id.
 */
import { failed, ok, type Result } from '../../../model/faults.ts';
import type { GroupOffsets, KafkaCommit } from '../../../model/groups/group.ts';
import { id } from '../../../model/ids.ts';
import { entryOf } from '../group.ts';
import type { Groups, Topics } from '../groups.ts';
import { partitionKey } from '../partition-sets.ts';
import type { GroupRecord } from '../record.ts';
import { commitKafkaOffsets, type Moment } from './kafka-commits.ts';
import { type CommitDecision, offsetsRecord } from './offsets.ts';

export interface TransactionalCommit extends KafkaCommit {
  readonly producer: number;
  readonly epoch: number;
}

export function commitInTransaction(
  groups: Groups,
  topics: Topics,
  request: TransactionalCommit,
  moment: Moment,
): Result<CommitDecision> {
  const { group, producer, epoch } = request;
  const decision = commitKafkaOffsets(groups, topics, request, moment, true);
  if (!decision.ok) return decision;
  const { record, parts } = decision.value;
  if (record?.type !== 'offsets') return decision;
  return ok({ record: { group, type: 'pending', producer, epoch, offsets: record.offsets }, parts });
}

/** A logged commit has taken effect, so nothing refuses its offsets. Only those of a topic that is gone are left out. */
export function storeOffsets(
  groups: Groups,
  topics: Topics,
  { group: name, offsets }: GroupOffsets,
  at: number,
): GroupRecord | null {
  const group = groups.get(name);
  const entries = offsets
    .filter(([topic, index]) => topics.byId(id(topic)) !== undefined || group?.offsets.has(partitionKey(topic, index)))
    .map(([topic, index, offset]) => entryOf(topic, index, { offset: id(offset), metadata: '', leaderEpoch: -1 }, at));
  return offsetsRecord(name, entries, group?.pending.overtaking('all'));
}

interface Settlement {
  readonly group: string;
  readonly producer: number;
  readonly epoch: number;
  readonly commit: boolean;
}

/** The record that commits or aborts a producer's pending offsets; null if it has none. */
export function settleOffsets(
  groups: Groups,
  { group, producer, epoch, commit }: Settlement,
): Result<GroupRecord | null> {
  const open = groups.get(group)?.pending.epochOf(producer) ?? -1;
  if (open < 0) return ok(null);
  if (open > epoch) return failed('PRODUCER_FENCED', `epoch ${epoch} of producer ${producer} is older than ${open}`);
  return ok({ group, type: 'settled', producer, commit });
}
