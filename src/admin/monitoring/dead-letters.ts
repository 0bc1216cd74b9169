/** Finds the dead-letter topics, and counts the letters in them that nobody has redriven or discarded. */
import { deadLetterTopicOf, type QueueDefinition } from '../../model/named-queue.ts';
import type { Broker } from '../broker.ts';

const SUFFIX = deadLetterTopicOf('');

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

/** Null while a partition is unavailable. A queue with the topic's name records what is resolved, once anything is. */
export async function unresolvedIn(broker: Broker, name: string): Promise<number | null> {
  const { topic, partitions } = await broker.call({ call: 'describeTopic', name });
  const { queues } = await broker.call({ call: 'listQueues', name });
  let count = 0;
  for (const part of partitions) {
    if ('fault' in part) return null;
    const report = queues.find(
      ({ queue }) => 'topic' in queue && queue.topic === topic.id && queue.partition === part.partition,
    );
    count += Math.min(part.end - part.begin, report?.ready ?? Number.POSITIVE_INFINITY);
  }
  return count;
}
