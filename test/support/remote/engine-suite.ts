/** What every storage engine must do. */
import type { ExecutionContext } from 'ava';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import { type Broker, FIRST_TIME, fill, offloaded, range, readThrough } from './harness.ts';

export async function checkEngine(
  t: ExecutionContext,
  { client, kafka }: Pick<Broker, 'client' | 'kafka'>,
  topic: string,
  settings: Partial<TopicSettings>,
): Promise<void> {
  const created = await client.admin().createTopic(topic, { partitions: 1, settings });
  await fill(client, topic, 0, 100);
  if (created.settings.tiered) await offloaded(client, topic);
  t.deepEqual(await readThrough(client, topic, 99), range(0, 100));
  t.deepEqual(await readThrough(client, topic, 99, 33), range(33, 100));
  for (const offset of [0, 17, 99])
    t.like(await client.admin().offsets(topic, { timestamp: FIRST_TIME + offset }), [{ offset }]);

  const admin = kafka.admin();
  await admin.connect();
  t.teardown(() => admin.disconnect());
  t.like(await admin.fetchTopicOffsets(topic), [{ low: '0', high: '100' }]);
  await admin.deleteTopicRecords({ topic, partitions: [{ partition: 0, offset: '25' }] });
  t.like(await admin.fetchTopicOffsets(topic), [{ low: '25', high: '100' }]);
  t.like(await client.admin().offsets(topic, { timestamp: FIRST_TIME }), [{ offset: 25 }]);
  t.deepEqual(await readThrough(client, topic, 99), range(25, 100));
}
