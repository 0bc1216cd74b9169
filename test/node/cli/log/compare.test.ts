/** Finds where the log of a killed node and that of a running one part. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import test from 'ava';
import { setAsideMissing } from '../../../../src/cli/log/compare.ts';
import { diskFolder } from '../../../../src/cli/log/files.ts';
import { recordsIn, scanSetAside } from '../../../../src/cli/log/set-aside-file.ts';
import { type Client, connect, type OutgoingMessage } from '../../../../src/client/index.ts';
import { deleteRecords } from '../../../../src/protocols/kafka/calls/delete-records.ts';
import { Wire } from '../../../support/kafka/wire.ts';
import { TestNode } from '../../../support/node.ts';

const NOW = Date.now();
/** One letter per record. `!` aborts a transaction of one record, and `<` deletes the records before it. */
const CASES: Record<string, readonly [old: string, live: string, missing: number]> = {
  equal: ['abc', 'abc', 0],
  'live-is-longer': ['abc', 'abcde', 0],
  'live-is-shorter': ['abcde', 'abc', 2],
  'live-is-empty': ['ab', '', 2],
  'offsets-are-reused': ['abcd', 'abxyz', 2],
  'a-retry-lands-on-its-old-offset': ['abcd', 'abxd', 2],
  'both-abort': ['a!b!', 'a!b!', 0],
  'an-abort-is-lost': ['a!b', 'a', 1],
  'live-has-deleted': ['abcd', 'ab<c', 1],
  'old-has-deleted': ['ab<cd', '', 2],
};

async function abort(client: Client, message: OutgoingMessage): Promise<void> {
  const producer = client.transactionalProducer({ transactionalId: message.topic });
  const aborted = new Error('aborted');
  const outcome = await producer
    .transaction((open) => open.send(message).then(() => Promise.reject(aborted)))
    .catch((error) => error);
  if (outcome !== aborted) throw outcome;
  await producer.close();
}

async function write(node: TestNode, client: Client, topic: string, steps: string): Promise<void> {
  await client.admin().createTopic(topic, { partitions: 1 });
  let end = 0;
  for (const value of steps) {
    const message = { topic, value, timestamp: NOW };
    if (value === '<') {
      const topics = [{ name: topic, partitions: [{ partitionIndex: 0, offset: end }] }];
      await (await Wire.connect(node.kafkaPort)).request(deleteRecords, 1, { topics, timeoutMs: 30_000 });
    } else if (value === '!') await abort(client, message);
    else end = (await client.producer().send(message)).offset + 1;
  }
}

test('the records from the first difference on are set aside', async (t) => {
  const nodes = await Promise.all([TestNode.start(), TestNode.start()]);
  t.teardown(() => Promise.all(nodes.map((node) => node.dispose())));
  await using old = await connect({ server: nodes[0].server });
  await using live = await connect({ server: nodes[1].server });
  for (const [topic, [oldSteps, liveSteps]] of Object.entries(CASES))
    await Promise.all([write(nodes[0], old, topic, oldSteps), write(nodes[1], live, topic, liveSteps)]);
  const topics = await old.admin().listTopics();
  await old.close();
  await nodes[0].kill();

  const limits = { signal: new AbortController().signal, timeoutMs: 30_000 };
  t.is(await setAsideMissing(nodes[0].data, topics, live, limits), 0);
  const folder = join(nodes[0].data, 'set-aside');
  const found: Record<string, number> = {};
  for (const name of await readdir(folder)) {
    const file = await diskFolder(folder).open(name);
    const contents = await scanSetAside(file).finally(() => file.close());
    if (typeof contents === 'string') throw new Error(contents);
    found[contents.topic] = recordsIn(contents.committed);
  }
  const expected = Object.entries(CASES).flatMap(([topic, [, , missing]]) => (missing > 0 ? [[topic, missing]] : []));
  t.deepEqual(found, Object.fromEntries(expected));
});
