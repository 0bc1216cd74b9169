/** An interceptor's routes and publishes bypass no other interceptor, and retention waits for its routes. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import anyTest from 'ava';
import { connect } from '../../../src/client/index.ts';
import { callboard, TestNode } from '../../support/node.ts';
import { fixture, readTexts } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const folder = mkdtempSync(join(tmpdir(), 'callboard-routes-'));
writeFileSync(
  join(folder, 'router.ts'),
  `export default {
    name: 'router',
    intercept: {
      topics: ['desk*', 'shop.desk'], routesTo: '*',
      async handle(record, context) {
        const topic = record.header('publish');
        if (topic === undefined) return { route: record.header('route') ?? [] };
        return { value: await context.publish({ topic, value: 'own' }).then(() => 'sent', (error) => error.message) };
      },
    },
    consume: { topics: 'shop.in', exactlyOnce: true, retry: { deliveriesMax: 1 }, deadLetterTopic: 'shop.failed',
      handle: (_, context) => context.publish({ topic: 'shop.out', value: 'own' }) },
  };`,
);
const plugins = [
  { file: join(folder, 'router.ts') },
  { file: fixture('seal'), options: { topics: ['shop.*'] } },
  { file: fixture('seal'), options: { name: 'lax', topics: ['lax.*'], guardMoves: false } },
];
const node = await TestNode.start({
  shards: 1,
  flags: ['--plugins', JSON.stringify(plugins), '--topics-partitions', '1'],
});
const client = await connect({ server: node.server });
const [admin, producer] = [client.admin(), client.producer()];
anyTest.after.always(async () => {
  await client.close();
  await node.dispose();
  rmSync(folder, { recursive: true });
});

test("a record is routed into another plugin's topic only if that plugin has seen it or does not guard moves", async (t) => {
  const send = (topic: string, route: string) => producer.send({ topic, value: topic, headers: { route } });
  await t.throwsAsync(send('desk', 'shop.copies'), {
    code: 'REJECTED_RECORD',
    message: /bypass the interceptor of plugin seal/,
  });
  await send('shop.desk', 'shop.copies');
  await send('desk', 'lax.copies');
  t.deepEqual(await readTexts(client, 'shop.copies', 1), ['(shop.desk)']);
  t.deepEqual(await readTexts(client, 'lax.copies', 1), ['desk']);
});

test("a plugin with an interceptor cannot publish past another plugin's, but keeps its dead letters", async (t) => {
  for (const publish of ['shop.direct', 'lax.direct', 'desk.own'])
    await producer.send({ topic: 'desk.publishes', headers: { publish } });
  const [refused, ...others] = await readTexts(client, 'desk.publishes', 3);
  t.regex(refused ?? '', /bypass the interceptor of plugin seal/);
  t.deepEqual(others, ['sent', 'sent']);
  await producer.send({ topic: 'shop.in', value: 'a' });
  t.deepEqual(await readTexts(client, 'shop.failed', 1), ['(a)']);
});

test('retention waits for a plugin that routes the topic, also while it is disabled', async (t) => {
  const topic = 'desk.brief';
  const beginOf = async () => ((await admin.describeTopic(topic)).partitions[0] as { begin: number }).begin;
  await admin.createTopic(topic, { settings: { retentionMs: 1, segmentMs: 1_000 } });
  await producer.send({ topic, value: 'a', headers: { route: 'copies' } });
  await readTexts(client, 'copies', 1);
  await admin.changePlugin('router', 'disable');
  const { offset } = await producer.send({ topic });
  await until(async () => {
    await producer.send({ topic });
    return /waits for (the )?plugin router/.test((await callboard(['topic', 'describe', topic], node)).stdout);
  });
  t.true((await beginOf()) <= offset);
  const { dependents } = await client.call({ call: 'dependents', of: 'topic', name: topic });
  t.like(dependents, [{ kind: 'plugin', name: 'router' }]);
  await admin.changePlugin('router', 'enable');
  await until(async () => (await producer.send({ topic })) && (await beginOf()) > offset);
  t.like((await admin.describeTopic('copies')).partitions, [{ end: 1 }]);
});
