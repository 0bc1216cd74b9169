/** Keyed actors that belong to an app have its rights, count for its limits, and are operated by it alone. */
import { randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import type { Client } from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import { appNode } from '../../support/apps/node.ts';
import { until } from '../../support/until.ts';

const folder = mkdtempSync(join(tmpdir(), 'callboard-owned-'));

/** A message with the header `to` is published there, and one with `actors` is sent to that plugin. */
function writeActors(name: string, more = ''): string {
  writeFileSync(
    join(folder, `${name}.ts`),
    `import { defineActors } from 'callboard/plugin';
    export default defineActors({
      name: '${name}', partitions: 1, retry: { deliveriesMax: 1 }, initial: () => ({ count: 0 }), ${more}
      receive(message, self) {
        const [to, actors] = [message.header('to'), message.header('actors')];
        self.state.count++;
        if (to) self.publish({ topic: to, value: 'x' });
        if (actors) self.send('k', 'x', { actors });
        if (message.header('log')) self.log.info('hello from ' + self.key);
        if (message.header('alarm')) self.setAlarm(1);
        self.reply(self.state.count);
      },
      alarm: (self) => self.delete(),
    });`,
  );
  return `${name}.ts`;
}

const { admin, create, logIn, run, stop } = await appNode(undefined, {
  'plugin.folder': folder,
  plugins: [{ file: join(folder, writeActors('configured')), app: 'late' }],
});
test.after.always(async () => {
  await stop();
  rmSync(folder, { recursive: true });
});
const operator = admin.client.admin();
const grant = (app: string, access: string, topic: string) => admin.http(`POST /apps/${app}/grants`, { access, topic });
const topicNames = async () => (await operator.listTopics()).map(({ name }) => name);
const ask = async (client: Client, actors: string, key: string, headers = {}) =>
  (await client.actors(actors).ask(key, 'x', { headers })).text();

async function textsOf(client: Client, topic: string): Promise<string[]> {
  await using reader = client.reader({ topic });
  return (await reader.poll({ waitMs: 20_000 })).map((message) => message.text() ?? '');
}

test.serial('actors of the settings run only once their app exists', async (t) => {
  t.false((await topicNames()).includes('plugin.configured.inbox'));
  const late = await create('late');
  await until(async () => (await topicNames()).includes('plugin.configured.inbox'));
  t.is(await ask(late.client, 'configured', 'a'), '1');
  await t.throwsAsync(ask(late.client, 'configured', 'a', { to: 'elsewhere' }), { message: /no write right/ });
});

test.serial('actors write with the present rights of their app, and a refusal concerns one key', async (t) => {
  const [orders] = await Promise.all([create('orders'), create('payments')]);
  await operator.createTopic('payments.charges');
  t.like(await operator.addPlugin(writeActors('saga'), {}, { app: 'orders' }), [{ name: 'saga', app: 'orders' }]);
  const publish = (to: string) => ask(orders.client, 'saga', 'a', { to });
  const refusal = { message: /belong to app orders: user orders has no write right/ };
  t.is(await publish('orders.events'), '1');
  const [, other] = await Promise.all([
    t.throwsAsync(publish('payments.charges'), refusal),
    ask(orders.client, 'saga', 'b'),
  ]);
  t.is(other, '1');
  await t.throwsAsync(ask(orders.client, 'saga', 'a', { actors: 'configured' }), refusal);

  await grant('orders', 'produce', 'payments.*');
  t.is(await publish('payments.charges'), '2');
  await t.throwsAsync(publish('payments.new'), { message: /no create right/ });
  t.false((await topicNames()).includes('payments.new'));
  t.is((await run('app revoke orders produce payments.*')).code, 0);
  await t.throwsAsync(publish('payments.charges'), refusal);
});

test.serial(
  "actors get the answers of another app's jobs with its grants, and create no queue without them",
  async (t) => {
    const [till, bank] = await Promise.all([create('till'), create('bank')]);
    const members = `jobs: ['bank.charges'], on: {
    charge: (self) => void self.jobs('bank.charges').add('charge', 5, { replyTo: 'paid' }),
    paid: (self, answer) => void (self.state.count = answer.result),
  },`;
    const add = () => operator.addPlugin(writeActors('checkout', members), {}, { app: 'till' });
    await t.throwsAsync(add(), { message: /no read right.*bank\.charges\./ });
    await grant('till', 'consume', 'bank.charges.*');
    await add();
    const charge = () => till.client.actors('checkout').ask('a', null, { headers: { 'actor-call': 'charge' } });
    await t.throwsAsync(charge(), { message: /no write right/ });
    t.false((await topicNames()).includes('bank.charges'));
    await grant('till', 'produce', 'bank.charges');
    await using jobs = bank.client.jobs('bank.charges');
    void jobs.work({ charge: () => 42 });
    await until(charge, { retryErrors: true });
    await until(async () => (await till.client.actors<{ count: number }>('checkout').state('a'))?.state?.count === 42);
    await run('app revoke till consume bank.charges.*');
    await t.throwsAsync(charge(), { message: /no read right/ });
  },
);

test.serial("what actors read and publish counts for their app's totals", async (t) => {
  const meter = await create('meter');
  await operator.addPlugin(writeActors('meters', "from: { topics: 'meter.in' },"), {}, { app: 'meter' });
  const message = { topic: 'meter.in', key: 'k', value: 'abc', headers: { to: 'meter.out' } };
  await meter.client.producer().sendBatch(Array(100).fill(message));
  const sumOf = async (field: string): Promise<number> =>
    (await admin.http('GET /app-usage?app=meter')).items.reduce((sum: number, row: never) => sum + row[field], 0);
  await until(async () => (await sumOf('messagesIn')) >= 200 && (await sumOf('messagesOut')) >= 100);
  t.deepEqual(await Promise.all(['messagesIn', 'messagesOut', 'bytesOut'].map(sumOf)), [200, 100, 300]);
});

test.serial('what actors publish to counts as a use when a topic, queue or app is deleted', async (t) => {
  const note = /The actors saga publish to topic payments\.charges/;
  await operator.queues.declare('payments.charges', { topics: ['payments.charges'] });
  const { impact } = await admin.http('DELETE /apps/payments?data=true&dryRun=true');
  t.regex(impact.notes.join(), note);
  t.regex(JSON.stringify(await admin.http('GET /apps/payments/affected')), /plugin\.saga, which produces to/);
  for (const call of ['deleteTopic', 'dropQueue'] as const)
    t.regex(JSON.stringify(await admin.client.call({ call, name: 'payments.charges', validateOnly: true })), note);
});

test.serial('only the owning app asks, lists and repairs actors, and sees their dead letters and logs', async (t) => {
  const [shop, rival] = await Promise.all([create('shop'), create('rival')]);
  await operator.addPlugin(writeActors('carts'), {}, { app: 'shop' });
  await ask(shop.client, 'carts', 'a', { log: 'yes' });
  await t.throwsAsync(ask(shop.client, 'carts', 'b', { to: 'rival.secrets' }));
  t.like(await shop.client.admin().listPlugins(), { length: 1, 0: { name: 'carts', app: 'shop' } });
  t.like(await shop.http('GET /plugins/carts/actors?prefix=a'), { items: [{ key: 'a' }] });
  await shop.client.actors('carts').delete('a');
  t.is(await ask(shop.client, 'carts', 'a'), '1');
  t.like(await shop.http('GET /dead-letters/plugin.carts/messages'), { items: { length: 1 } });
  await grant('shop', 'produce', 'rival.secrets');
  await operator.createTopic('rival.secrets');
  await shop.http('POST /dead-letters/plugin.carts/redrive', {});
  await until(async () => (await shop.client.actors('carts').state('b')) !== undefined);
  await until(async () => (await textsOf(shop.client, 'plugin.carts.log')).join().includes('hello from a'));

  const denied = { message: /has no \w+ right/ };
  await t.throwsAsync(ask(rival.client, 'carts', 'a'), denied);
  await t.throwsAsync(rival.client.admin().listPlugins(), denied);
  for (const suffix of ['state', 'dlq', 'log'])
    await t.throwsAsync(textsOf(rival.client, `plugin.carts.${suffix}`), denied);
  await t.throwsAsync(textsOf(shop.client, 'plugin.carts.repartition'), denied);
  await t.throwsAsync(shop.client.admin().addPlugin('carts.ts', {}, { app: 'shop' }), denied);
  await t.throwsAsync(shop.client.admin().changePlugin('carts', 'reload'), denied);
});

test.serial('another app gets the data of actors only if it adopts them', async (t) => {
  const heir = await create('heir');
  t.like(await operator.addPlugin('carts.ts'), [{ app: 'shop' }]);
  await t.throwsAsync(admin.http('DELETE /apps/shop'), { message: /the actors carts belong to app shop/ });
  await operator.changePlugin('carts', 'remove');
  await t.throwsAsync(operator.addPlugin('carts.ts', {}, { app: 'heir' }), { message: /belong to app shop.*--adopt/ });
  await admin.http('DELETE /apps/shop');
  const namesake = await logIn('shop', (await admin.http('POST /apps', { name: 'shop', adopt: true })).password);
  await t.throwsAsync(textsOf(namesake.client, 'plugin.carts.state'), { code: 'TOPIC_DENIED' });
  await t.throwsAsync(operator.addPlugin('carts.ts', {}, { app: 'shop' }), { message: /belong to no app/ });

  await operator.addPlugin('carts.ts', {}, { app: 'heir', adopt: true });
  t.is(await ask(heir.client, 'carts', 'a'), '2');
  await grant('shop', 'produce', 'plugin.carts.inbox*');
  await operator.changePlugin('carts', 'remove');
  await admin.http('DELETE /apps/heir?data=true');
  t.deepEqual(
    (await topicNames()).filter((name) => name.startsWith('plugin.carts.')),
    [],
  );
  t.like(await admin.http('GET /apps/shop'), { grants: { produce: { length: 0 } } });
});

test.serial('an app must exist, and can have only keyed actors', async (t) => {
  writeFileSync(join(folder, 'plain.ts'), "export default { name: 'plain', start() {} };");
  await t.throwsAsync(operator.addPlugin('plain.ts', {}, { app: 'shop' }), { message: /only keyed actors can belong/ });
  await t.throwsAsync(operator.addPlugin('saga.ts', {}, { app: 'nobody' }), { message: /no app is named nobody/ });
});

test.serial('actors read a topic only while their app may, and their alarms do not wait for it', async (t) => {
  const stats = await create('stats');
  const file = writeActors('totals', "from: { topics: 'payments.charges', key: () => 'all' },");
  await t.throwsAsync(operator.addPlugin(file, {}, { app: 'stats' }), { message: /no read right on topic payments/ });
  await grant('stats', 'consume', 'payments.charges');
  await operator.addPlugin(file, {}, { app: 'stats' });
  const totals = stats.client.actors<{ count: number }>('totals');
  const countOf = async (key: string) => (await totals.state(key))?.state.count;
  await until(async () => (await countOf('all')) === 1);

  await run('app revoke stats consume payments.charges');
  await admin.client.producer().send({ topic: 'payments.charges', value: 'secret' });
  await until(async () => /no read right/.test(JSON.stringify(await stats.client.admin().listPlugins())));
  await ask(stats.client, 'totals', 'timer', { alarm: 'yes' });
  await until(async () => (await countOf('timer')) === undefined);
  t.is(await countOf('all'), 1);
  await grant('stats', 'consume', 'payments.charges');
  await until(async () => (await countOf('all')) === 2);
});

test.serial(
  'a full app is refused at the inbox, while its actors finish their backlog and can be deleted',
  async (t) => {
    const small = await create('small', { storedBytesMax: 2 * MIB, partitionsMax: 1 });
    await operator.addPlugin(writeActors('tiny'), {}, { app: 'small' });
    await operator.changePlugin('tiny', 'disable');
    const tiny = small.client.actors<{ count: number }>('tiny');
    const [producer, topic] = [small.client.producer(), 'plugin.tiny.inbox'];
    await Promise.all(
      Array.from({ length: 30 }, () => producer.send({ topic, key: 'a', value: randomBytes(100_000) })),
    );
    await until(async () => (await small.http('GET /apps/small')).full);
    await t.throwsAsync(tiny.send('a', 'x'), { code: 'QUEUE_FULL' });
    await operator.changePlugin('tiny', 'enable');
    await until(async () => (await tiny.state('a'))?.state.count === 30);
    await tiny.delete('a');
    t.falsy(await tiny.state('a'));

    await small.client.admin().alterTopic(topic, { settings: { retentionMs: 1 }, final: true });
    await until(async () => !(await small.http('GET /apps/small')).full);
    await until(() => ask(small.client, 'tiny', 'a').catch(() => false));
  },
);

test.serial('the inbox of actors without an app counts for the only app that may send to it', async (t) => {
  await operator.addPlugin(writeActors('shared'));
  const counts = async () => (await admin.http('GET /apps/rival')).topics.includes('plugin.shared.inbox');
  await grant('rival', 'produce', 'plugin.shared.inbox*');
  t.true(await counts());
  await grant('shop', 'produce', 'plugin.shared.inbox');
  t.false(await counts());
});
