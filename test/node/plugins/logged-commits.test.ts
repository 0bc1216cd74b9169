/** What the limits of topics and the operator's commands do to commits whose batches the coordinator logs. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import anyTest from 'ava';
import { connect } from '../../../src/client/index.ts';
import { readTexts } from '../../support/plugins.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const folder = mkdtempSync(join(tmpdir(), 'callboard-logged-'));
writeFileSync(
  join(folder, 'tally.ts'),
  `import { defineActors } from 'callboard/plugin';
  export default defineActors({
    name: 'tally', partitions: 1, from: { topics: 'readings' }, initial: () => 0,
    receive(message, self) {
      const { to = [], bytes = 0 } = message.json();
      self.state++;
      for (const topic of to) self.publish({ topic, value: String(self.state), headers: { padding: 'x'.repeat(bytes) } });
      self.reply(self.state);
    },
  });`,
);
const settings = { 'plugin.folder': folder, 'topics.partitions': 1, 'log.level': 'error' } as const;
const node = await startNode({ ...settings, data: join(folder, 'data') });
const client = await connect({ server: node.native });
const [admin, tally] = [client.admin(), client.actors<number>('tally')];
await admin.createTopic('readings');
await admin.addPlugin('tally.ts');

test.after.always(async () => {
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

const ask = async (key: string, request: object = {}) => (await tally.ask(key, request)).json();
const stateOf = async (key: string) => (await tally.state(key))?.state;
const endOf = async (topic: string) => ((await admin.describeTopic(topic)).partitions[0] as { end: number }).end;

test('a caller that has its reply finds the new state, and the offset that belongs to it', async (t) => {
  for (let count = 1; count <= 30; count++) {
    t.is(await ask('a'), count);
    t.is(await stateOf('a'), count);
    const { partitions } = await admin.describeGroup('plugin.tally');
    for (const { lag } of partitions) t.like(lag, { messages: 0 });
  }
});

test('small and large commits, and those to a topic without fsync, keep their order', async (t) => {
  await admin.createTopic('durable');
  await admin.createTopic('hasty', { settings: { durability: 'interval' } });
  const requests = [{}, { bytes: 600_000 }, {}, { to: ['durable', 'hasty'] }, {}];
  for (const request of requests) await ask('b', { to: ['durable'], ...request });
  t.deepEqual(await readTexts(client, 'durable', 5), ['1', '2', '3', '4', '5']);
  t.deepEqual(await readTexts(client, 'hasty', 1), ['4']);
  // Only the two open transactions have markers.
  t.is(await endOf('durable'), 7);
});

test('a full topic stops a commit before any part of it takes effect', async (t) => {
  const limits = { keepUnconsumed: true, unconsumedOverflow: 'refuse', unconsumedBytesMax: 1 } as const;
  await admin.createTopic('full', { settings: limits });
  await admin.queues.declare('idle', { topics: 'full' });
  const producer = client.producer({ deliveryTimeoutMs: 500 });
  await until(() => producer.send({ topic: 'full', value: 'filler' }).then(() => false, Boolean));
  const end = await endOf('full');
  await t.throwsAsync(ask('asked', { to: ['full'] }), { message: /full: .*unconsumed/ });
  await tally.send('c', { to: ['full'] });
  await until(async () => (await tally.state('c'))?.retry?.error.includes('unconsumed'));
  t.deepEqual([await stateOf('c'), await endOf('full')], [null, end]);
  await admin.alterTopic('full', { settings: { unconsumedBytesMax: -1 } });
  await until(() => stateOf('c'));
  t.deepEqual([await stateOf('c'), await endOf('full')], [1, end + 1]);
});

test('a reset of the group right after the last commit holds', async (t) => {
  await client.producer().send({ topic: 'readings', key: 'd', value: '{}' });
  await until(async () => (await stateOf('d')) === 1);
  await admin.changePlugin('tally', 'disable');
  await admin.resetGroup('plugin.tally', 'readings', 'begin');
  await admin.changePlugin('tally', 'enable');
  await until(async () => (await stateOf('d')) === 2);
  t.is(await ask('d'), 3);
});
