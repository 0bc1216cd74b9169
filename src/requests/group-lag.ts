/** Sums the lag of a group's partitions by topic. */
import type { ReplyOf } from './request.ts';

export interface TopicLag {
  readonly topic: string;
  readonly messages: number;
  readonly seconds: number;
}

/** Null if a partition did not respond. Partitions without a committed offset have no lag. */
export function lagByTopic({ partitions }: ReplyOf<'describeGroup'>): TopicLag[] | null {
  const topics = new Map<string, TopicLag>();
  for (const { topicName: topic, lag, end } of partitions) {
    if (end < 0) return null;
    if (lag === 'unknown') continue;
    const { messages = 0, seconds = 0 } = topics.get(topic) ?? {};
    topics.set(topic, { topic, messages: messages + lag.messages, seconds: Math.max(seconds, lag.seconds) });
  }
  return [...topics.values()];
}
