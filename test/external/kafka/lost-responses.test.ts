/** Idempotent producers behind a proxy that drops Produce responses. Retried batches must be stored once, in order. */
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { LosingProxy } from '../../support/kafka/losing-proxy.ts';
import { sampleMessages, stored } from '../../support/kafka/message.ts';
import { readers } from '../../support/kafka/readers.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { kafkaWriters } from '../../support/kafka/writers.ts';
import { sized } from '../../support/long.ts';
import { TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';

const ROUNDS = sized(2, 3);

for (const { name, need, write } of kafkaWriters)
  needs(need)(`${name}: a retry after a lost response is stored once`, async (t) => {
    const proxy = new LosingProxy();
    const advertised = `127.0.0.1:${await proxy.listen()}`;
    const flags = ['--topics-partitions', '1', '--log-level', 'warn', '--kafka-advertised', advertised];
    const node = await TestNode.start({ flags });
    t.teardown(async () => {
      proxy.close();
      await node.dispose();
    });
    proxy.to = node.kafkaPort;
    const messages = sampleMessages();
    for (let round = 0; round < ROUNDS; round++)
      await write(node, 'orders', messages, { codec: 'none', acks: -1, idempotent: true });
    t.true(proxy.lost >= ROUNDS, `${proxy.lost} responses were dropped`);
    const once = stored(messages);
    const expected = Array.from({ length: ROUNDS }, (_, round) =>
      once.map((one) => ({ ...one, offset: one.offset + round * once.length })),
    ).flat();
    // Read with the native client, which does not go through the proxy.
    const native = readers.find((reader) => reader.name === 'the TypeScript client');
    t.deepEqual(await native?.read(node, 'orders', 0, expected.length), expected);
    const wire = await Wire.connect(node.kafkaPort);
    const topics = [{ name: 'orders', partitions: [{ partitionIndex: 0, timestamp: -1 }] }];
    const end = await wire.request(listOffsets, 9, { replicaId: -1, isolationLevel: 0, topics });
    wire.end();
    t.is(end?.topics[0]?.partitions[0]?.offset, expected.length, 'the log has no extra records');
  });
