/** Names of `Object.prototype` members, such as `__proto__`, get no special treatment in Kafka requests. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { describeConfigs } from '../../../src/protocols/kafka/calls/describe-configs.ts';
import { incrementalAlterConfigs } from '../../../src/protocols/kafka/calls/incremental-alter-configs.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { append, fetched, newTopic } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { type RunningNode, startNode } from '../../support/start.ts';

const NAMES = ['constructor', 'toString', 'hasOwnProperty', 'valueOf', '__proto__'];

let node: RunningNode;
let client: Wire;
test.before(async () => {
  node = await startNode({ engine: 'memory', 'topics.partitions': 1 });
  client = await Wire.connect(node.kafka?.port ?? 0);
});
test.after.always(async () => {
  client?.end();
  await node?.stop();
});

test.serial("Object.prototype names are valid topic names, and Kafka's internal names are not", async (t) => {
  for (const name of NAMES) {
    const missing = await client.request(metadata, 12, {
      topics: [{ topicId: NO_UUID, name }],
      allowAutoTopicCreation: false,
    });
    t.is(missing?.topics[0]?.errorCode, errors.UNKNOWN_TOPIC_OR_PARTITION, name);
    await newTopic(client, 1, name);
    const builder = new BatchBuilder();
    builder.add(Date.now(), '__proto__', 'value', [{ key: '__proto__', value: new TextEncoder().encode(name) }]);
    const batch = builder.finish(crc32c, {});
    t.like(await append(client, name, batch), { errorCode: 0, baseOffset: 0 });
    const read = (await fetched(client, name, [{ partition: 0, fetchOffset: 0 }], { maxWaitMs: 2_000 })).parts[0]
      ?.records;
    t.deepEqual(read?.subarray(16), batch.subarray(16), 'equal apart from the header fields that the broker sets');
  }
  const refused = await client.request(metadata, 12, {
    topics: [{ topicId: NO_UUID, name: '__transaction_state' }],
    allowAutoTopicCreation: true,
  });
  t.is(refused?.topics[0]?.errorCode, errors.INVALID_TOPIC_EXCEPTION);
});

test.serial('Object.prototype names are unknown configs', async (t) => {
  const topic = await newTopic(client);
  for (const name of NAMES) {
    const configs = [{ name, configOperation: 0, value: '1' }];
    const resources = [{ resourceType: 2, resourceName: topic, configs }];
    const altered = await client.request(incrementalAlterConfigs, 1, { resources, validateOnly: false });
    t.is(altered?.responses[0]?.errorCode, errors.INVALID_CONFIG, name);
    const made = await client.request(createTopics, 7, {
      topics: [
        {
          name: `made-${topic}`,
          numPartitions: 1,
          replicationFactor: 1,
          assignments: [],
          configs: [{ name, value: '1' }],
        },
      ],
      timeoutMs: 60_000,
      validateOnly: false,
    });
    t.is(made?.topics[0]?.errorCode, errors.INVALID_CONFIG, name);
    const told = await client.request(describeConfigs, 4, {
      resources: [{ resourceType: 2, resourceName: topic, configurationKeys: [name] }],
      includeSynonyms: false,
      includeDocumentation: false,
    });
    t.deepEqual(told?.results[0]?.configs, [], name);
  }
});
