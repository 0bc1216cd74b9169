/** Finds the dead-letter topics, and counts the letters in them that nobody has redriven or discarded. */
import { batchesIn, readRecordCount } from '../../model/batch.ts';
import { committedIn } from '../../model/committed-batches.ts';
import type { Offset } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { deadLetterTopicOf, type QueueDefinition } from '../../model/named-queue.ts';
import type { QueueRef } from '../../model/queue.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import type { Broker } from '../broker.ts';

const SUFFIX = deadLetterTopicOf('');
/** Offsets include transaction markers and aborted records. Up to this many are read to leave those out. */
const EXACT_MAX = 1_000;
const COUNTS_KEPT = 2_000;

/** By partition and its state, so that an unchanged one is not read again. */
const knownCounts = new WeakMap<Broker, Map<string, number>>();

/** The dead-letter topic of each queue and group that has one. */
export function deadLetterSources(topics: readonly string[], queues: readonly QueueDefinition[]): Map<string, string> {
  const existing = new Set(topics);
  const sources = new Map(
    topics.filter((topic) => topic.endsWith(SUFFIX)).map((topic) => [topic.slice(0, -SUFFIX.length), topic]),
  );
  for (const { name, settings } of queues)
    if (existing.has(settings.deadLetterTopic ?? '')) sources.set(name, settings.deadLetterTopic as string);
  return sources;
}

/** Counts the offsets without a committed record, in the first read from `offset`. */
async function gapsIn(broker: Broker, place: TopicIdPartition, offset: Offset): Promise<number> {
  const request = { call: 'fetch', session: 0, add: [], drop: [], bytesMin: 0, bytesMax: MIB, waitMs: 0 } as const;
  const { session, parts } = await broker.call({
    ...request,
    add: [{ ...place, offset, bytesMax: MIB }],
    bytesMin: 1,
    waitMs: 500,
  });
  await broker.call({ ...request, session, close: true });
  const { bytes = new Uint8Array(), aborted = [] } = parts[0] ?? {};
  const recordsIn = (batches: Iterable<Uint8Array>): number =>
    [...batches].reduce((sum, batch) => sum + readRecordCount(batch), 0);
  return recordsIn(batchesIn(bytes)) - recordsIn(committedIn(bytes, aborted));
}

async function waitingIn(broker: Broker, queue: QueueRef, countMax: number): Promise<number> {
  let count = 0;
  for (let from = 0; count < countMax; ) {
    const { messages } = await broker.call({ call: 'peekQueue', queue, from, messagesMax: countMax - count });
    const last = messages.at(-1);
    if (last === undefined) break;
    count += messages.length;
    from = last.position + 1;
  }
  return count;
}

/** Null while a partition is unavailable. A queue with the topic's name records what is resolved, once anything is. */
export async function unresolvedIn(broker: Broker, name: string): Promise<number | null> {
  const { topic, partitions } = await broker.call({ call: 'describeTopic', name });
  const { queues } = await broker.call({ call: 'listQueues', name });
  const known = knownCounts.get(broker) ?? new Map<string, number>();
  knownCounts.set(broker, known);
  if (known.size > COUNTS_KEPT) known.clear();
  let count = 0;
  for (const part of partitions) {
    if ('fault' in part) return null;
    const report = queues.find(
      ({ queue }) => 'topic' in queue && queue.topic === topic.id && queue.partition === part.partition,
    );
    const offsets = Math.min(part.end - part.begin, report?.ready ?? Number.POSITIVE_INFINITY);
    if (offsets === 0 || offsets > EXACT_MAX) {
      count += offsets;
      continue;
    }
    const key = [topic.id, part.partition, part.begin, part.end, report?.ready].join();
    const place = { topic: topic.id, partition: part.partition };
    const exact =
      known.get(key) ??
      (report ? await waitingIn(broker, report.queue, offsets) : offsets - (await gapsIn(broker, place, part.begin)));
    known.set(key, exact);
    count += exact;
  }
  return count;
}
