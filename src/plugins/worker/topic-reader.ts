/** Reads a partition at any offset, apart from a consumer's position. */
import type { Offset, PartitionIndex, Timestamp } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { Broker } from '../broker.ts';
import type { TopicReader } from '../index.ts';
import { committedMessages } from './records.ts';

export async function topicReaderOf(broker: Broker, name: string): Promise<TopicReader | undefined> {
  const topic = await broker.findTopic(name);
  if (topic === null) return undefined;
  return {
    isCompacted: topic.settings.cleanup.includes('compact'),
    expires: topic.settings.cleanup.includes('delete'),
    partitions: topic.partitions.map((id, index) => ({
      find: (at) => (at === 'end' ? broker.confirmedEnd(id) : broker.offsetAt(id, at as Timestamp)),
      async read(from) {
        const offset = from as Offset;
        const read = await broker.partition<'records'>(id, { type: 'read', offset, bytesMax: MIB });
        return { messages: [...committedMessages(read, name, index as PartitionIndex, offset)], next: read.next };
      },
    })),
  };
}
