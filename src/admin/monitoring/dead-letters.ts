/** Finds the dead-letter topics, and counts the letters in them that nobody has redriven or discarded. */
import { deadLetterTopicOf, type QueueDefinition } from '../../model/queues/named-queue.ts';
import type { QueueRef } from '../../model/queues/queue.ts';
import type { Broker } from '../broker.ts';
import { gapsIn } from './record-counts.ts';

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
    const topicPartition = { topic: topic.id, partition: part.partition };
    const exact =
      known.get(key) ??
      (report
        ? await waitingIn(broker, report.queue, offsets)
        : offsets - (await gapsIn(broker, topicPartition, part.begin, part.end)).gaps);
    known.set(key, exact);
    count += exact;
  }
  return count;
}
