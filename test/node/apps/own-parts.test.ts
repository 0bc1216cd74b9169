/** The lists of the admin API show an app its own part, and nothing of another app. test/external/portal/team.test.ts covers its team. */
import test from 'ava';
import { DESCRIBED_MAX } from '../../../src/admin/lists.ts';
import { Management } from '../../../src/admin/rabbitmq/management.ts';
import { cli } from '../../../src/cli/index.ts';
import type { SessionReport } from '../../../src/model/mqtt/reports.ts';
import { appNode } from '../../support/apps/node.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import type { ApiClient } from '../../support/http.ts';
import { persistent } from '../../support/mqtt-wire.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const node = await appNode();
const { admin } = node;
// The other app's names come first, so that filtering a page instead of the list would show.
const [bank, shop] = [await node.create('bank'), await node.create('shop')];
test.after.always(() => node.stop());

/** The total of a list, followed by one field of its items. */
async function listed(http: ApiClient, path: string, field = 'name'): Promise<unknown[]> {
  const { total, items } = await http(`GET ${path}`);
  return [total, ...items.map((item: Record<string, unknown>) => item[field])];
}

const statusOf = async (http: ApiClient, route: string): Promise<number> => (await http.attempt(route)).status;

async function userWith(name: string, ...rules: string[]): Promise<ApiClient> {
  await admin.http('POST /users', { name, password: PASSWORD });
  for (const rule of rules) await addRule(name, rule);
  return (await node.logIn(name, PASSWORD)).http;
}

function addRule(user: string, rule: string): Promise<unknown> {
  const [effect, action, type, name] = rule.split(' ');
  return admin.http('POST /acls', { user, effect, action, type, name });
}

test.serial('AMQP lists cover one virtual host or all, as far as the caller may describe them', async (t) => {
  for (const [app, backlogs] of [
    [bank, { loans: 3, wires: 1 }],
    [shop, { mail: 2, packing: 4, returns: 0 }],
  ] as const) {
    const channel = await (await app.amqp()).createConfirmChannel();
    for (const [queue, count] of Object.entries(backlogs)) {
      await channel.assertQueue(queue);
      await channel.bindQueue(queue, 'amq.direct', queue);
      for (let sent = 0; sent < count; sent++) channel.sendToQueue(queue, Buffer.from('x'));
    }
    await channel.waitForConfirms();
  }
  const all = '/amqp/queues?allVhosts=true';
  await until(async () => (await listed(admin.http, all, 'ready')).join() === '5,3,1,2,4,0');
  t.deepEqual(await listed(admin.http, `${all}&offset=1&limit=2`, 'vhost'), [5, 'bank', 'shop']);
  t.deepEqual(await listed(admin.http, `${all}&sort=-ready&offset=1&limit=3`), [5, 'loans', 'mail', 'wires']);
  t.is(await statusOf(admin.http, `GET ${all}&sort=nothing`), 400);

  t.deepEqual(await shop.http('GET /amqp/vhosts'), { items: ['shop'] });
  t.deepEqual(await listed(shop.http, `${all}&offset=1`), [3, 'packing', 'returns']);
  t.deepEqual(await listed(shop.http, '/amqp/bindings?allVhosts=true', 'destination'), [
    3,
    'mail',
    'packing',
    'returns',
  ]);
  for (const kind of ['queues', 'exchanges', 'bindings'])
    t.deepEqual(await listed(shop.http, `/amqp/${kind}?vhost=bank`), [0]);

  const channel = await (await shop.amqp()).createChannel();
  await until('the busiest queue comes first', async () => {
    for (let sent = 0; sent < 10; sent++) channel.sendToQueue('returns', Buffer.from('x'));
    const [busiest] = (await shop.http(`GET ${all}&sort=-rates.published`)).items;
    return busiest.name === 'returns' && busiest.rates.published > 0;
  });

  const clerk = await userWith('clerk', 'allow read queue /bank/wires');
  t.deepEqual(await listed(clerk, all), [1, 'wires']);
  t.deepEqual(await listed(clerk, '/amqp/bindings?vhost=bank'), [0]);
  const { topics } = await new Management((await node.logIn('clerk', PASSWORD)).client).listing();
  t.deepEqual(Object.keys(topics).sort(), ['/', 'bank'], "RabbitMQ's API has the same virtual hosts");
});

test.serial('MQTT sessions belong to their user, and can be paged by their backlog', async (t) => {
  for (const [app, name, backlogs] of [
    [bank, 'bank', { a: 5 }],
    [shop, 'shop', { a: 1, b: 3, c: 0, d: 3 }],
  ] as const)
    for (const [id, count] of Object.entries(backlogs)) {
      const wire = await app.mqtt(persistent(`${name}.${id}`));
      await wire.subscribe(`${name}/${id}`);
      await wire.disconnect();
      const publisher = await app.mqtt();
      for (let sent = 0; sent < count; sent++) await publisher.publish(`${name}/${id}`, 'x');
      await publisher.disconnect();
    }
  await until(async () => (await listed(admin.http, '/mqtt/sessions', 'queued')).join() === '5,5,1,3,0,3');
  t.deepEqual(await listed(admin.http, '/mqtt/sessions?sort=-queued&limit=2', 'user'), [5, 'bank', 'shop']);
  const console = testConsole('', { CALLBOARD_USER: 'shop', CALLBOARD_PASSWORD: shop.password });
  const server = `127.0.0.1:${node.node.native.port}`;
  await cli(['mqtt', 'session', 'list', '--most-queued', '--limit=2', '--server', server], testDependencies(), console);
  t.regex(console.out(), /^shop\.b +offline +shop .*\nshop\.d .*\n2 of 4 sessions/m);

  for (const [sort, expected] of [
    ['-queued', 'bdac'],
    ['queued', 'cabd'],
  ]) {
    let [order, after] = ['', ''];
    for (let step = 0; step < 5; step++) {
      const { total, items } = await shop.http(`GET /mqtt/sessions?sort=${sort}&limit=1${after}`);
      t.is(total, 4);
      for (const { clientId, queued } of items as SessionReport[]) {
        order += clientId.slice('shop.'.length);
        after = `&after=${clientId}&afterQueued=${queued}`;
      }
    }
    t.is(order, expected as string);
  }
  t.is(await statusOf(shop.http, 'GET /mqtt/sessions?sort=queued&after=shop.a'), 400);
  t.deepEqual(await listed(shop.http, '/mqtt/sessions?search=bank'), [0]);
  t.is(await statusOf(shop.http, 'GET /mqtt/sessions/bank.a'), 404);
  t.is(await statusOf(shop.http, 'DELETE /mqtt/sessions/bank.a'), 403);

  // Many clusters let every user connect with any client id.
  const device = await userWith('device', 'allow read mqttClient *');
  t.deepEqual(await listed(device, '/mqtt/sessions'), [0]);
  t.is(await statusOf(device, 'DELETE /mqtt/sessions/bank.a'), 404);
  await addRule('device', 'allow describe cluster cluster');
  t.is(await statusOf(device, 'DELETE /mqtt/sessions/bank.a'), 403);

  await shop.http('DELETE /mqtt/sessions/shop.b');
  t.deepEqual(await listed(admin.http, '/mqtt/sessions', 'clientId'), [4, 'bank.a', 'shop.a', 'shop.c', 'shop.d']);
});

test.serial('retained messages need the rights of a subscriber to list, and of a publisher to delete', async (t) => {
  const publisher = await admin.mqtt();
  for (const name of ['bank/rate', 'plain', 'shop/a', 'shop/b', 'shop/secret'])
    await publisher.publish(name, 'x', { retain: true });
  await addRule('shop', 'deny read mqtt shop/secret');
  t.deepEqual(await listed(shop.http, '/mqtt/retained?limit=1'), [2, 'shop/a']);
  t.deepEqual(await listed(shop.http, '/mqtt/retained?after=shop/a'), [2, 'shop/b']);
  t.like(await shop.http('DELETE /mqtt/retained?filter=bank/%23'), { deleted: 0 });

  await addRule('shop', 'allow read mqtt bank/#');
  t.deepEqual(await listed(shop.http, '/mqtt/retained?filter=bank/%23'), [0], 'the mapped topic needs a right too');
  await admin.http('POST /apps/shop/grants', { access: 'consume', topic: 'bank.mqtt' });
  t.is(await statusOf(shop.http, 'DELETE /mqtt/retained?filter=%23'), 403);
  t.deepEqual(await listed(shop.http, '/mqtt/retained'), [3, 'bank/rate', 'shop/a', 'shop/b']);
  t.like(await shop.http('DELETE /mqtt/retained?filter=shop/%23'), { deleted: 2 });
  t.deepEqual(await listed(admin.http, '/mqtt/retained'), [3, 'bank/rate', 'plain', 'shop/secret']);
});

test.serial('an app lists and disconnects only its own clients', async (t) => {
  const [, till] = [await bank.mqtt({ clientId: 'bank.till' }), await shop.mqtt({ clientId: 'shop.till' })];
  for (const sort of ['', '-openedAt']) {
    const [total, ...users] = await listed(shop.http, `/clients?sort=${sort}`, 'user');
    t.deepEqual([total, [...new Set(users)]], [users.length, ['shop']]);
  }
  const [, ofBank, ofShop] = await listed(admin.http, '/clients?search=.till&sort=user', 'id');
  t.is(await statusOf(shop.http, `DELETE /clients/${ofBank}`), 404);
  await Promise.all([shop.http(`DELETE /clients/${ofShop}`), till.closed()]);
  t.deepEqual(await listed(bank.http, '/clients?search=.till', 'client'), [1, 'bank.till']);
});

test.serial('schemas, delayed messages and dead letters leave out those of another app', async (t) => {
  for (const [name, app] of Object.entries({ bank, shop })) {
    await app.registry(`/subjects/${name}.orders-value/versions`, { schema: '"string"' });
    await app.http('POST /topics', { name: `${name}.work.dlq` });
    await app.http('POST /topics', { name: `${name}.later` });
    await app.http('POST /scheduled', { topic: `${name}.later`, message: { value: 'x' }, delayMs: 3_600_000 });
  }
  await admin.http('POST /topics', { name: 'bank.copies' });
  await admin.http('PUT /topics/bank.copies/schema', { value: ['shop.orders-value'] });
  t.like(await shop.http('GET /schemas'), {
    total: 1,
    items: [{ subject: 'shop.orders-value', topics: { length: 0 } }],
  });
  t.deepEqual(await listed(shop.http, '/dead-letters'), [1, 'shop.work']);

  // The app may now count the delayed messages of this topic, but not read them.
  await admin.http('POST /apps/shop/grants', { access: 'produce', topic: 'bank.later' });
  t.deepEqual(await listed(shop.http, '/scheduled', 'topic'), [1, 'shop.later']);
  t.is(await statusOf(shop.http, 'GET /scheduled?topic=bank.later'), 403);
});

test.serial("the list of users marks apps, and the list of topics can hide the broker's own", async (t) => {
  const { items } = await admin.http('GET /users');
  t.deepEqual(
    items.flatMap(({ name, app }: { name: string; app: boolean }) => (app ? name : [])),
    ['bank', 'shop'],
  );
  for (const name of ['amqp.notes', 'notes.mqtt', 'plugin.audit.dlq']) await admin.http('POST /topics', { name });
  const [shown, all] = [await listed(admin.http, '/topics?hideBuiltIn=true'), await listed(admin.http, '/topics')];
  t.is(shown[0], shown.length - 1);
  t.deepEqual(
    all.slice(1).filter((name) => !shown.includes(name)),
    ['amqp.bank', 'amqp.shop', 'bank.mqtt', 'mqtt', 'mqtt.retained', 'plugin.audit.dlq', 'shop.mqtt'],
  );
});

test.serial('more topics than a request may describe can be sorted by size', async (t) => {
  t.timeout(300_000);
  const names = Array.from({ length: DESCRIBED_MAX + 1 }, (_, at) => `many-${at}`);
  for (let at = 0; at < names.length; at += 100)
    await Promise.all(names.slice(at, at + 100).map((name) => admin.client.admin().createTopic(name)));
  for (const [name, kib] of Object.entries({ 'many-999': 300, 'many-5': 100, 'many-2000': 200 }))
    await admin.http.send(name, ['x'.repeat(kib * 1_024)]);
  const [total, ...largest] = await listed(admin.http, '/topics?search=many&sort=-bytes&limit=3');
  t.deepEqual([total, largest], [names.length, ['many-999', 'many-2000', 'many-5']]);
  t.deepEqual(await listed(admin.http, '/topics?search=many&sort=-bytes&offset=2&limit=1'), [total, 'many-5']);
});
