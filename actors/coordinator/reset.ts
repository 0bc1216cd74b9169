/** Plans an offset reset: builds the partition queries and turns their responses into new offsets. */
import { committedAt } from '../../src/core/group/describe.ts';
import type { Group } from '../../src/core/group/group.ts';
import { offsetsRecord, unknownPartition } from '../../src/core/group/offsets/offsets.ts';
import { partitionKey } from '../../src/core/group/partition-sets.ts';
import type { CommittedEntry } from '../../src/core/group/record.ts';
import { type Fault, failed, ok, type Result } from '../../src/model/faults.ts';
import { id, type Offset } from '../../src/model/ids.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import type { PartitionQuery, QueryResponses } from './partition-queries.ts';
import type { GroupTopics } from './topics.ts';

type TopicPartition = RequestOf<'resetGroup'>['places'][number];

export function planReset(topicPartitions: readonly TopicPartition[], topics: GroupTopics) {
  const queries: PartitionQuery[] = [];
  // Resolve partition ids now, because topics may change before the responses arrive.
  const targets = topicPartitions.map(({ topic, partition, to }) => {
    const partitionId = topics.partition(topic, partition);
    if (partitionId === undefined) return unknownPartition(topics.byId(topic));
    return queries.push({ partition: partitionId, ask: questionFor(to) }) - 1;
  });
  /** The record is null if no offset could be resolved. */
  const decide = (group: Group, responses: QueryResponses, at: number, metadata = '') => {
    const offsets: CommittedEntry[] = [];
    const parts = topicPartitions.map(({ topic, partition, to }, index) => {
      const query = targets[index] as number | Fault;
      if (typeof query !== 'number') return { topic, partition, fault: query };
      const target = offsetOf(to, responses[query] ?? null);
      if (!target.ok) return { topic, partition, fault: target.fault };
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
