/** Plans an offset reset: builds the partition queries and turns their responses into new offsets. */
import { committedAt } from '../../src/core/group/describe.ts';
import type { Group } from '../../src/core/group/group.ts';
import { offsetsRecord } from '../../src/core/group/offsets/offsets.ts';
import { partitionKey } from '../../src/core/group/partition-sets.ts';
import type { CommittedEntry, GroupRecord } from '../../src/core/group/record.ts';
import { type Fault, failed, fault, ok, type Result } from '../../src/model/faults.ts';
import { id, type Offset } from '../../src/model/ids.ts';
import type { ReplyOf, RequestOf } from '../../src/requests/request.ts';
import type { PartitionQuery, QueryResponses } from './partition-queries.ts';
import type { GroupTopics } from './topics.ts';

type TopicPartition = RequestOf<'resetGroup'>['places'][number];

export interface ResetDecision {
  /** Null if no offset could be resolved. */
  readonly record: GroupRecord | null;
  readonly parts: ReplyOf<'resetGroup'>['parts'];
}

export interface GroupReset {
  readonly questions: readonly PartitionQuery[];
  decide(group: Group, responses: QueryResponses, at: number, metadata?: string): ResetDecision;
}

export function planReset(topicPartitions: readonly TopicPartition[], topics: GroupTopics): GroupReset {
  const queries: PartitionQuery[] = [];
  // Resolve partition ids now, because topics may change before the responses arrive.
  const targets = topicPartitions.map(({ topic, partition, to }) => {
    const partitionId = topics.partition(topic, partition);
    if (partitionId === undefined) return unknownPartition(topic, topics);
    return ok(queries.push({ partition: partitionId, ask: questionFor(to) }) - 1);
  });
  const decide = (group: Group, responses: QueryResponses, at: number, metadata = ''): ResetDecision => {
    const offsets: CommittedEntry[] = [];
    const parts = topicPartitions.map(({ topic, partition, to }, index) => {
      const incoming = targets[index];
      const target = incoming?.ok === true ? offsetOf(to, responses[incoming.value] ?? null) : incoming;
      if (target?.ok !== true)
        return { topic, partition, fault: target?.fault ?? unknownPartition(topic, topics).fault };
      offsets.push([topic, partition, target.value, metadata, -1, at]);
      const from = committedAt(group, partitionKey(topic, partition));
      return { topic, partition, from, to: target.value };
    });
    return { parts, record: offsetsRecord(group.name, offsets, group.pending.overtaking('all')) };
  };
  return { questions: queries, decide };
}

function questionFor(to: TopicPartition['to']): PartitionQuery['ask'] {
  if (typeof to === 'string') return { type: 'find', at: to };
  if ('timestamp' in to) return { type: 'find', at: to.timestamp };
  // An explicit offset only needs the partition's range, which any `measure` returns.
  return { type: 'measure', offset: id(0) };
}

function offsetOf(to: TopicPartition['to'], response: QueryResponses[number]): Result<Offset> {
  if (response === null) return failed('TIMED_OUT', 'the partition did not respond in time');
  if (response.type === 'refused') return { ok: false, fault: response.fault };
  if (response.type === 'found') return ok(response.offset);
  if (response.type !== 'measured' || typeof to === 'string' || !('offset' in to))
    return failed('INTERNAL', `unexpected partition response: ${response.type}`);
  if (to.offset >= response.begin && to.offset <= response.end) return ok(to.offset);
  return failed('OFFSET_OUT_OF_RANGE', `${to.offset} is outside of ${response.begin} to ${response.end}`);
}

function unknownPartition(
  topic: TopicPartition['topic'],
  topics: GroupTopics,
): { readonly ok: false; readonly fault: Fault } {
  const known = topics.byId(topic);
  if (known === undefined) return { ok: false, fault: fault('UNKNOWN_TOPIC', `topic ${topic} does not exist`) };
  return failed('UNKNOWN_PARTITION', `topic ${known.name} has ${known.partitions} partitions`);
}
