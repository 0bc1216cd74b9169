/** DescribeTopicPartitions pagination of a topic that does not fit in one response. */

import test from 'ava';
import { id } from '../../../../src/model/ids.ts';
import { TOPIC_DEFAULTS, type Topic } from '../../../../src/model/topics/topic.ts';
import type { DescribeTopicPartitionsResponse } from '../../../../src/protocols/kafka/calls/describe-topic-partitions.ts';
import { serveDescribeTopicPartitions } from '../../../../src/protocols/kafka/serve/describe-topic-partitions.ts';
import type { Peer } from '../../../../src/protocols/kafka/service.ts';
import { TopicNames } from '../../../../src/protocols/kafka/topic-names.ts';
import { OPEN_ACCESS } from '../../../../src/requests/session-access.ts';

const topic: Topic = {
  ...{ id: id(5), name: 'wide', createdAt: id(0), settings: TOPIC_DEFAULTS, version: 1 },
  partitions: Array.from({ length: 4_500 }, (_none, index) => id(index)),
};
const peer = { access: OPEN_ACCESS, broker: { node: 1 }, topics: new TopicNames('c', id(1)) } as unknown as Peer;

test('a page has 1 to 2,000 partitions, whatever limit is requested', (t) => {
  const page = (responsePartitionLimit: number, partitionIndex: number) => {
    const requested = { topics: [], responsePartitionLimit, cursor: { topicName: topic.name, partitionIndex } };
    const steps = serveDescribeTopicPartitions.serve(requested, peer, 0);
    steps.next([]);
    const { topics, nextCursor } = steps.next([{ call: 'topics', topics: [topic] }])
      .value as DescribeTopicPartitionsResponse;
    return [topics[0]?.partitions.length, nextCursor?.partitionIndex];
  };
  t.deepEqual(page(2 ** 31 - 1, 0), [2_000, 2_000]);
  t.deepEqual(page(5_000, 2_000), [2_000, 4_000]);
  t.deepEqual(page(5_000, 4_000), [500, undefined]);
  for (const limit of [0, -1]) t.deepEqual(page(limit, 0), [1, 1]);
});
