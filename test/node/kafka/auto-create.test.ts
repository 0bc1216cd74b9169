/** Metadata auto-creates a topic only if both the client and the node allow it. */
import test from 'ava';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { configValues, resources } from '../../support/kafka/config-requests.ts';
import { append, batch } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { startNode } from '../../support/start.ts';

const asked = async (by: Wire, name: string, allowAutoTopicCreation: boolean, version = 12) => {
  const answer = await by.request(metadata, version, { topics: [{ topicId: NO_UUID, name }], allowAutoTopicCreation });
  const [topic] = answer?.topics ?? [];
  return [topic?.errorCode, topic?.partitions.length];
};
const missing = [errors.UNKNOWN_TOPIC_OR_PARTITION, 0];

test('an auto-created topic is usable at once, and a client can opt out', async (t) => {
  const node = await startNode({ engine: 'memory', 'topics.partitions': 3 });
  t.teardown(() => node.stop());
  const client = await Wire.connect(node.kafka?.port ?? 0);
  t.teardown(() => client.end());
  t.deepEqual(await asked(client, 'unwanted', false), missing);
  t.deepEqual(await asked(client, 'unwanted', false), missing);
  t.deepEqual(await asked(client, 'wanted', true), [errors.NONE, 3]);
  t.like(await append(client, 'wanted', batch()), { errorCode: errors.NONE, baseOffset: 0 });
  t.deepEqual(await asked(client, 'old client', true, 3), [errors.INVALID_TOPIC_EXCEPTION, 0]);
  t.deepEqual(await asked(client, 'old-client', true, 3), [errors.NONE, 3], 'v3 has no flag and always auto-creates');
});

test('topics.autoCreate=false overrides the client', async (t) => {
  const node = await startNode({ engine: 'memory', 'topics.autoCreate': false });
  t.teardown(() => node.stop());
  const client = await Wire.connect(node.kafka?.port ?? 0);
  t.teardown(() => client.end());
  t.deepEqual(await asked(client, 'wanted', true), missing);
  t.deepEqual(await asked(client, 'old-client', true, 3), missing);
  t.like(await append(client, 'wanted', batch()), { errorCode: errors.UNKNOWN_TOPIC_OR_PARTITION });
  const setting = 'auto.create.topics.enable';
  t.deepEqual(await configValues(client, resources.NODE, '1', [setting]), { [setting]: 'false' });
});
