/** The life of apps, through the command line, the API and configuration files. */
import test from 'ava';
import { Management } from '../../../src/admin/rabbitmq/management.ts';
import { PLAIN_VHOST } from '../../../src/model/amqp/management.ts';
import { appNode } from '../../support/apps/node.ts';
import { apiClient, basic } from '../../support/http.ts';
import { persistent } from '../../support/mqtt-wire.ts';
import { firstValue, PASSWORD, rule } from '../../support/secure-node.ts';

const { node, admin, create, logIn, run, stop } = await appNode();
const [shop, shop2] = await Promise.all([create('shop'), create('shop2')]);
test.after.always(stop);
const access = admin.client.access();
const topicsOf = async ({ client }: typeof admin): Promise<string[]> =>
  (await client.call({ call: 'topics' })).topics.map(({ name }) => name).sort();
const apply = async (document: object, prune = false): Promise<string[]> =>
  (await admin.http('POST /configuration', { document, prune })).changes.map(
    ({ action, kind, name }: Record<string, string>) => `${action} ${kind} ${name}`,
  );

test.serial('the command prints secrets and connection settings that work, and changes them', async (t) => {
  const { text } = await run('app create blog --partitions-max 5 --stored-bytes-max 1GiB');
  t.regex(text, /blog +ready +1 of 5 +0.0MiB of 1GiB +10MiB\/s +50MiB\/s/);
  t.true(text.includes(`bootstrap.servers=127.0.0.1:${node.kafka?.port}`));
  t.regex(text, /url=mqtt:.*url=amqp:\S+\/blog.*namePrefix=blog%/s);
  const password = /Password: (\w+)/.exec(text)?.[1] as string;
  await (await logIn('blog', password)).client.producer().send({ topic: 'blog.posts', value: 'first' });
  t.false((await run('app describe blog')).text.includes(password));
  t.false(JSON.stringify(await access.auditLog()).includes(password));
  const changed = JSON.parse((await run('app alter blog --produce-rate none --new-secrets --json')).text);
  await t.throwsAsync(logIn('blog', password), { code: 'AUTHENTICATION_FAILED' });
  await logIn('blog', changed.password);
  t.regex((await run('app list')).text, /blog +ready +2 of 5 .* any +50MiB\/s\nshop /);
  t.regex((await run('app alter blog --partitions-max 0')).text, /--partitions-max must be a whole number from 1/);
  t.regex((await run('app describe nothing')).text, /app nothing does not exist/);
});

test.serial("a name that could reach into another's names is refused, and leaves nothing", async (t) => {
  await admin.client.admin().createTopic('readings', { settings: { mqttPrefix: 'plant/a' } });
  await admin.client.admin().createTopic('amqp.taken');
  const before = await admin.http('GET /configuration');
  const cases = [
    [['shop.eu', 'shop/eu', 'shop%eu', 'Shop', '*', '', '__x', 'x'.repeat(64)], /lower-case letters/],
    [['mqtt', 'amqp', 'plugin', 'business'], /broker's own/],
    [['admin'], /administrator/],
    [['shop'], /already exists/],
    [['plant'], /overlaps plant\/a/],
    [['taken'], /amqp.taken, which has another use/],
  ] as const;
  for (const [names, message] of cases)
    for (const name of names) await t.throwsAsync(admin.http('POST /apps', { name, adopt: true }), { message }, name);
  t.deepEqual(await admin.http('GET /configuration'), before);
});

test.serial('an existing user and topics are taken over only on request, and the password stays', async (t) => {
  await access.addUser('legacy', { password: PASSWORD });
  await admin.client.producer().send({ topic: 'legacy.orders', value: 'old' });
  t.regex((await run('app create legacy')).text, /in use: user legacy, topic legacy.orders.*--adopt/s);
  t.regex((await run('app create legacy --adopt')).text, /keeps its secrets/);
  t.is(await firstValue((await logIn('legacy', PASSWORD)).client, 'legacy.orders'), 'old');
});

test.serial('creating an app again restores the parts that it lacks', async (t) => {
  await run('app alter legacy --partitions-max 7 --fetch-rate none');
  await t.throwsAsync(access.deleteUser('legacy'), { message: /user of the app legacy; delete the app/ });
  await access.removeRules((await access.rules()).filter(({ user }) => user === 'legacy'));
  const onlyNew = apiClient(admin.http.url, { ...basic('admin', PASSWORD), 'if-none-match': '*' });
  t.is((await onlyNew.attempt('POST /apps', { name: 'legacy', partitionsMax: null })).body.error.code, 'APP_EXISTS');
  t.is((await admin.http('GET /apps/legacy')).state, 'incomplete');
  await run('app create legacy');
  t.is(await firstValue((await logIn('legacy', PASSWORD)).client, 'legacy.orders'), 'old');
  t.like(await admin.http('GET /apps/legacy'), { state: 'ready', limits: { partitionsMax: 7, fetchRate: null } });
});

test.serial('a creation that fails halfway lets no client in, and repeating it finishes it', async (t) => {
  const management = new Management(admin.client);
  await management.write('vhost/half', { ...PLAIN_VHOST, deleting: true });
  t.regex((await run('app create half --partitions-max 3')).text, /deletion of vhost 'half' has not finished/);
  t.regex((await run('app list')).text, /half +incomplete/);
  t.false((await access.users()).some(({ name }) => name === 'half'));
  await management.write('vhost/half', null);
  t.like(await (await create('half')).http('GET /apps/half'), { state: 'ready', limits: { partitionsMax: 3 } });
});

test.serial('of concurrent creations one succeeds, and its password works', async (t) => {
  const responses = await Promise.all([1, 2, 3].map(() => admin.http.attempt('POST /apps', { name: 'race' })));
  t.deepEqual(responses.map(({ status }) => status).sort(), [200, 409, 409]);
  await logIn('race', responses.find(({ status }) => status === 200)?.body.password);
});

test.serial('an app sees only its own topics, virtual host and description', async (t) => {
  await shop2.client.producer().send({ topic: 'shop2.orders', value: 'theirs' });
  t.deepEqual(await topicsOf(shop), ['shop.mqtt']);
  t.deepEqual(Object.keys((await new Management(shop.client).listing()).topics), ['/', 'shop']);
  t.like(await shop.http('GET /apps'), { total: 1, items: [{ name: 'shop' }] });
  for (const route of ['GET /apps/shop2', 'GET /apps/nothing', 'PATCH /apps/shop', 'DELETE /apps/shop'])
    t.is((await shop.http.attempt(route)).status, 403, route);
  t.is((await shop.mqtt({ clientId: 'shop.till' })).connack.reasonCode, 0);
  t.is((await shop.mqtt({ clientId: 'shop2.till' })).connack.reasonCode, 0x87);
});

test.serial('an app reads the dead letters of its own RocketMQ groups, and no others', async (t) => {
  const [own, other] = await Promise.all([shop.rocketmq(), shop2.rocketmq()]);
  await admin.client.admin().createTopic('.DLQ.shop.billing', { partitions: 1 });
  await admin.client.producer().send({ topic: '.DLQ.shop.billing', value: 'letter' });
  t.is((await own.pull('%DLQ%shop%billing', 0, { consumerGroup: 'shop%repair' })).code, 0);
  t.is((await other.pull('%DLQ%shop%billing', 0, { consumerGroup: 'shop2%repair' })).code, 16);
  await admin.client.admin().deleteTopic('.DLQ.shop.billing');
});

test.serial('a grant opens a topic and the schemas that it needs, until it is revoked', async (t) => {
  const record = (name: string, type: string) =>
    JSON.stringify({ type: 'record', name, fields: [{ name: 'a', type }] });
  const order = {
    schema: record('Order', 'Money'),
    references: [{ name: 'Money', subject: 'shop2.money', version: 1 }],
  };
  await shop2.registry('/subjects/shop2.money/versions', { schema: record('Money', 'int') });
  await shop2.registry('/subjects/shop2.secret/versions', { schema: '"string"' });
  const { id } = (await shop2.registry('/subjects/shop2.orders-value/versions', order)).body;
  const statuses = () =>
    Promise.all(
      [`/schemas/ids/${id}`, '/subjects/shop2.money/versions/1', '/subjects/shop2.secret/versions'].map(
        async (path) => (await shop.registry(path)).status,
      ),
    );
  t.deepEqual(await statuses(), [404, 404, 404]);
  t.deepEqual((await shop.registry('/subjects')).body, []);
  t.is((await shop.registry('/subjects/shop.copy/versions', order)).status, 422);

  t.is((await run('app grant shop consume shop2.orders')).code, 0);
  t.deepEqual(await statuses(), [200, 200, 404]);
  t.is(await firstValue(shop.client, 'shop2.orders'), 'theirs');
  await t.throwsAsync(shop.http.send('shop2.orders', ['mine']), { message: /403/ });
  t.is((await run('app revoke shop consume shop2.orders')).code, 0);
  t.is((await shop.http.attempt('GET /topics/shop2.orders/messages')).status, 403);
  t.regex((await run('app revoke shop consume shop2.orders')).text, /does not exist/);
  t.regex((await run('app grant shop consume *')).text, /must be the name of a topic/);
});

test.serial('deletion keeps the data unless asked, and a later app then inherits nothing', async (t) => {
  const first = await create('temp');
  await first.http.send('temp.a', ['kept']);
  await first.http('POST /queues', { name: 'temp.work', topics: ['temp.a'] });
  const session = { clientId: 'temp.device', clean: false, properties: { sessionExpiryInterval: 600 } };
  await (await first.mqtt(session)).publish('temp/state', 'on', { qos: 1, retain: true });
  await first.registry('/subjects/temp.a-value/versions', { schema: '"string"' });
  await run('app grant shop consume temp.*');
  t.is((await run('app delete temp')).code, 0);
  t.is((await first.http.attempt('GET /topics')).status, 401);
  t.is(await firstValue(shop.client, 'temp.a'), 'kept');
  t.regex((await run('app create temp')).text, /in use: virtual host temp, topic temp.mqtt, .*subject temp.a-value/);
  await run('app create temp --adopt');
  t.regex((await run('app delete temp --with-data')).text, /rule of shop on topic temp.\*\nDeleted temp with its data/);
  t.notRegex(JSON.stringify(await admin.http('GET /configuration')), /\btemp\b/);
  t.false((await (await create('temp')).mqtt(session)).connack.sessionPresent);
});

test.serial('a later app does not inherit what a deleted one has left outside its names', async (t) => {
  await admin.client.admin().createTopic('ledger');
  const start = async () => {
    const app = await create('brief');
    await run('app grant brief produce ledger');
    return app;
  };
  const first = await start();
  await first.http('POST /repeats', { topic: 'ledger', name: 'beat', everyMs: 3_600_000, message: { value: 'old' } });
  await admin.http('POST /repeats', { topic: 'ledger', name: 'other', everyMs: 3_600_000, message: { value: 'x' } });
  const old = await first.client.schedule({ topic: 'ledger', value: 'old' }, { delayMs: 3_600_000 });
  await access.addRules([rule('brief', 'read mqttClient elsewhere')]);
  await (await first.mqtt(persistent('elsewhere'))).disconnect();
  await run('app delete brief --with-data');

  const second = await start();
  t.like(await admin.http('GET /repeats'), { total: 1, items: [{ name: 'other' }] });
  t.is((await admin.http('GET /mqtt/sessions?search=elsewhere')).total, 0);
  await admin.client.admin().scheduled.reschedule(old.handle, { delayMs: 1 });
  await second.client.schedule({ topic: 'ledger', value: 'new' }, { delayMs: 500 });
  t.is(await firstValue(admin.client, 'ledger'), 'new');
  await run('app delete brief --with-data');
  await admin.client.admin().deleteTopic('ledger');
});

test.serial('an export recreates an app with its password, and applying it again changes nothing', async (t) => {
  await run('app grant shop produce audit.*');
  await run('app alter shop --stored-bytes-max 2GiB --fetch-rate none');
  const document = await admin.http('GET /configuration?passwords=true');
  t.deepEqual(
    document.apps.find(({ name }: { name: string }) => name === 'shop'),
    { name: 'shop', storedBytesMax: '2GiB', fetchRate: 'none', produce: ['audit.*'] },
  );
  t.deepEqual([document.rules, document.quotas], [[], []]);
  t.deepEqual(await apply(document, true), []);
  await run('app delete shop --with-data');
  t.true((await apply(document, true)).includes('create app shop'));
  t.deepEqual(await admin.http('GET /configuration?passwords=true'), document);
  await (await logIn('shop', shop.password)).http.send('shop.again', ['works']);
});

test.serial('a file can raise a limit and use it, but not exceed it or define a part twice', async (t) => {
  const topics = [{ name: 'blog.wide', partitions: 6 }];
  await t.throwsAsync(apply({ topics }), { message: /partitionsMax of 5/ });
  await t.throwsAsync(apply({ topics, apps: [{ name: 'blog', partitionsMax: 7 }] }), { message: /would have 8/ });
  t.deepEqual(await apply({ topics, apps: [{ name: 'blog', partitionsMax: 8 }] }), [
    'change app blog',
    'create topic blog.wide',
  ]);
  await t.throwsAsync(apply({ apps: [{ name: 'blog' }], quotas: [{ user: 'blog', fetchRate: 5 }] }), {
    message: /belongs to the app blog/,
  });
});

test.serial('pruning spares the parts of the apps that remain, and deletes those of the others', async (t) => {
  const bare = { topics: [], amqp: [], rules: [], quotas: [], users: [{ name: 'admin', admin: true }] };
  t.deepEqual(await apply(bare, true), ['delete topic amqp.taken', 'delete topic readings']);
  const document = { ...bare, apps: [{ name: 'shop' }, { name: 'fresh', consume: 'shop.again' }] };
  await apply(document, true);
  t.deepEqual(await apply(document, true), []);
  t.deepEqual(
    (await access.users()).map(({ name }) => name),
    ['admin', 'fresh', 'shop'],
  );
  t.deepEqual(
    (await topicsOf(admin)).filter((name) => !/^(mqtt|amqp$)/.test(name)),
    ['amqp.fresh', 'amqp.shop', 'fresh.mqtt', 'shop.again', 'shop.mqtt'],
  );
  t.deepEqual((await admin.http('GET /apps/shop')).grants, { produce: [], consume: [] });
});
