/**
 * Every client reads the records of every other client, in every codec: Kafka clients, the native client and the CLI.
 */

import test from 'ava';
import { sampleMessages, stored } from '../../support/kafka/message.ts';
import { readers } from '../../support/kafka/readers.ts';
import { kafkaWriters, PLAIN, writers } from '../../support/kafka/writers.ts';
import { LONG } from '../../support/long.ts';
import { callboard, TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { shardsOr } from '../../support/shards.ts';

let node: TestNode;
test.before(async () => {
  node = await TestNode.start({ shards: shardsOr(2), flags: ['--topics-partitions', '1', '--log-level', 'warn'] });
});
test.after.always(() => node.dispose());

needs('librdkafka')('librdkafka is among the readers', (t) => {
  t.true(readers.some(({ name }) => name === 'librdkafka'));
});

for (const { name, need, codecs, framesSnappy, write } of writers)
  for (const codec of codecs)
    needs(need)(`all clients read records from ${name} with codec ${codec}`, async (t) => {
      const topic = `${name}-${codec}`.replaceAll(' ', '-');
      const messages = sampleMessages();
      await write(node, topic, messages, { ...PLAIN, codec });
      const expected = stored(messages);
      for (const reader of readers) {
        if (codec === 'snappy' && framesSnappy && reader.rawSnappyOnly) continue;
        if (reader.codecs?.includes(codec) === false) continue;
        t.deepEqual(await reader.read(node, topic, 0, expected.length), expected, reader.name);
        // Starting inside a batch is checked with one codec by default, because some readers need a process per read.
        if (!LONG && codec !== 'gzip') continue;
        t.deepEqual(
          await reader.read(node, topic, 33, expected.length - 33),
          expected.slice(33),
          `${reader.name} from 33`,
        );
      }
    });

test('all clients read records from callboard pub', async (t) => {
  const before = Date.now();
  const args = ['pub', 'by-hand', 'hello', '--key', 'k', '--header', 'trace=t1'];
  const { code, stderr } = await callboard(args, { server: node.server });
  t.is(code, 0, stderr);
  for (const reader of readers) {
    const [read] = await reader.read(node, 'by-hand', 0, 1);
    t.like(read, { offset: 0, key: 'k', value: 'hello', headers: [['trace', 't1']] }, reader.name);
    t.true(before <= Number(read?.timestamp) && Number(read?.timestamp) <= Date.now(), reader.name);
  }
});

for (const { name, need, write } of kafkaWriters)
  for (const [acks, idempotent] of [
    [0, false],
    [1, false],
    [-1, false],
    [-1, true],
  ] as const)
    needs(need)(`${name} writes with acks ${acks}${idempotent ? ', idempotent' : ''}`, async (t) => {
      const topic = `${name}-acks-${acks}-${idempotent}`.replaceAll(' ', '-');
      // Create the topic first, because acks=0 would hide an unknown-topic error.
      await write(node, topic, sampleMessages().slice(0, 1));
      const messages = sampleMessages();
      await write(node, topic, messages, { codec: 'none', acks, idempotent });
      const [reader] = readers;
      const read = await reader?.read(node, topic, 1, messages.length);
      t.deepEqual(
        read,
        stored(messages).map((one) => ({ ...one, offset: one.offset + 1 })),
      );
    });
