/** A name has one owner, also if the broker derives or assigns it. */
import test from 'ava';
import type { AppContent } from '../../../src/model/budgets/app.ts';
import { appNode } from '../../support/apps/node.ts';
import { persistent } from '../../support/mqtt-wire.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const { admin, create, logIn, run, stop } = await appNode();
test.after.always(stop);
const access = admin.client.access();
const NOT_AUTHORIZED = 0x87;

async function user(name: string, ...rights: string[]) {
  await access.addUser(name, { password: PASSWORD });
  await access.addRules(rights.map((right) => rule(name, right)));
  return logIn(name, PASSWORD);
}

test('guests have shared subscriptions of their own, and no exclusive ones', async (t) => {
  const [fleet, stats, bills] = await Promise.all([create('fleet'), create('stats'), create('bills')]);
  const reading = ['read topic fleet.mqtt', 'read mqtt fleet/#'];
  await access.addRules(['stats', 'bills'].flatMap((app) => reading.map((right) => rule(app, right))));
  const [analyst, worker] = await Promise.all([
    user('analyst', ...reading),
    user('worker', ...reading, 'write mqtt fleet/#'),
  ]);
  const device = await fleet.mqtt();
  for (const filter of ['$share/workers/fleet/#', '$queue/fleet/#']) {
    const wires = await Promise.all([fleet, stats, bills, analyst].map((one) => one.mqtt()));
    for (const wire of wires) t.is(await wire.subscribe(filter), 1);
    for (const payload of 'ab') await device.publish('fleet/a', payload);
    for (const wire of wires) t.deepEqual(await wire.take(2), ['fleet/a=a', 'fleet/a=b']);
    for (const wire of wires) t.is(await wire.unsubscribe(filter), 0);
  }
  // A user who may also publish belongs to the app's side.
  for (const [login, filter] of [
    [worker, '$share/g/fleet/#'],
    [stats, '$share/g (app stats)/fleet/#'],
  ] as const) {
    const wire = await login.mqtt();
    await wire.subscribe('$share/g/fleet/#');
    const clientId = wire.connack.properties?.assignedClientIdentifier as string;
    t.like((await admin.client.call({ call: 'mqttSession', clientId })).session, { filters: [{ filter }] });
  }
  t.is(await (await stats.mqtt()).subscribe('$exclusive/fleet/#'), NOT_AUTHORIZED);
  t.is(await device.subscribe('$share/workers (app stats)/fleet/#'), NOT_AUTHORIZED);
  t.is(await device.subscribe('$exclusive/fleet/#'), 1);
});

test('creating an app lists the MQTT clients that use its names', async (t) => {
  await access.addRules([rule('truck', 'all mqtt ruled/%c/#')]);
  const anything = await user('anything', 'all mqtt #', 'read mqttClient *');
  const wire = await anything.mqtt({ clientId: 'named.1' });
  await wire.publish('written/a', 'x');
  await wire.publish('a/innocent/b', 'x');
  await wire.subscribe('$share/g/heard/+');
  await wire.subscribe('a/innocent/#');
  for (const [name, use] of Object.entries({
    ruled: 'the rule of truck on mqtt ruled/%c/#',
    written: 'recent MQTT messages of written/#',
    heard: 'MQTT session named.1',
    named: 'MQTT session named.1',
  }))
    t.true((await run(`app create ${name}`)).text.includes(`is in use: ${use}`), name);
  t.is((await run('app create innocent')).code, 0);
});

test("a queue or group that is named like an app puts nothing into the app's topics", async (t) => {
  const payroll = await create('payroll');
  const hr = await user('hr', 'all topic *', 'all group *');
  const message = /cannot be named payroll, because .* the app payroll/;
  await t.throwsAsync(hr.client.jobs('payroll').add('pay', 1), { message });
  await t.throwsAsync(admin.http('POST /queues', { name: 'payroll', topics: ['payroll'] }), { message });
  for (const topic of ['payroll.retry', 'payroll.dlq'])
    await t.throwsAsync(hr.client.producer().send({ topic, value: 'secret' }), { message });
  await payroll.client.admin().createTopic('payroll.dlq');
  await admin.client.admin().createTopic('payroll.retry');
});

test('a session with an assigned client id can be resumed', async (t) => {
  const rights = (name: string, prefix: string) => [{ ...rule(name, `read mqttClient ${prefix}`), prefix: true }];
  const [app, dashed, free] = await Promise.all([create('meters'), user('dashed'), user('free', 'read mqttClient *')]);
  await access.addRules(rights('dashed', '%u-'));
  for (const [login, start] of [
    [app, 'meters.auto-'],
    [dashed, 'dashed-auto-'],
    [free, 'auto-'],
  ] as const) {
    const first = await login.mqtt({ properties: { sessionExpiryInterval: 600 } });
    const id = first.connack.properties?.assignedClientIdentifier as string;
    t.true(id.startsWith(start), id);
    await first.disconnect();
    t.true((await login.mqtt(persistent(id))).connack.sessionPresent);
  }
});

test('an app at its partitionsMax can finish jobs', async (t) => {
  const jobs = (await create('tight', { partitionsMax: 2 })).client.jobs('tight.mails');
  jobs.work(async () => 'sent');
  t.is(await (await jobs.add('welcome', {})).result(), 'sent');
});

test("an app's schemas need a right, and a reference keeps only its own version", async (t) => {
  const [bank, shop, nosy] = await Promise.all([create('bank'), create('shop'), user('nosy', 'describe cluster')]);
  const rate = (...more: object[]) => ({
    schema: JSON.stringify({ type: 'record', name: 'Rate', fields: [{ name: 'rate', type: 'int' }, ...more] }),
  });
  const price = (version: number) => ({
    schema: JSON.stringify({ type: 'record', name: 'Price', fields: [{ name: 'of', type: 'Rate' }] }),
    references: [{ name: 'Rate', subject: 'bank.rates-value', version }],
  });
  const rates = '/subjects/bank.rates-value';
  const first = (await bank.registry(`${rates}/versions`, rate())).body.id;
  for (const path of [`${rates}/versions/1`, `/schemas/ids/${first}`]) t.is((await nosy.registry(path)).status, 404);
  t.deepEqual((await nosy.registry('/schemas')).body, []);
  t.is((await nosy.http('GET /schemas')).total, 0);

  await run('app grant shop consume bank.rates');
  t.is((await shop.registry('/subjects/shop.prices-value/versions', price(1))).status, 200);
  await run('app revoke shop consume bank.rates');
  const later = rate({ name: 'addedLater', type: 'int', default: 0 });
  const second = (await bank.registry(`${rates}/versions`, later)).body.id;
  t.deepEqual((await shop.registry(`${rates}/versions`)).body, [1]);
  t.like((await shop.registry(`${rates}/versions/latest`)).body, { version: 1 });
  t.like((await shop.registry(rates, rate())).body, { version: 1 });
  t.is((await shop.registry(rates, later)).status, 404);
  for (const path of [`${rates}/versions/2`, `/schemas/ids/${second}`]) t.is((await shop.registry(path)).status, 404);
  t.notRegex(JSON.stringify((await shop.registry('/schemas')).body), /addedLater/);
  t.like((await shop.http('GET /schemas?search=bank')).items, [{ version: 1 }]);
  t.is((await shop.registry('/subjects/shop.other-value/versions', price(2))).status, 422);
});

test('a grant and a deletion first list what they affect', async (t) => {
  const [news, paper] = await Promise.all([create('news'), create('paper')]);
  await news.http.send('news.daily', ['x']);
  t.regex((await run('app grant paper consume news.dailly')).text, /no topic matches news.dailly yet.*\nGranted/);
  const { text } = await run('app grant paper consume news.* --dry-run');
  t.regex(text, /topic news.daily of app news\n.*news.mqtt .* need a rule on news\/#\nNothing was changed/);
  t.is((await paper.http.attempt('GET /topics/news.daily/messages')).status, 403);
  await run('app grant paper consume news.daily');
  await paper.http('GET /topics/news.daily/messages');
  const deletion = await run('app delete news --with-data --dry-run');
  t.regex(deletion.text, /paper, which consumes news.daily\n.*the rule of paper on topic news.daily\n/s);
  t.is((await news.http('GET /apps/news')).state, 'ready');
});

test("a deletion with its data removes other users' MQTT rules, so that the name is free again", async (t) => {
  await create('brief');
  await admin.client.access().addRules([rule('reader', 'read mqtt brief/#')]);
  await run('app delete brief --with-data');
  t.is((await admin.http.attempt('POST /apps', { name: 'brief' })).status, 200);
});

test("an app's contents tell delayed and retained messages from its records", async (t) => {
  const app = await create('later');
  await app.http.send('later.t', ['x']);
  await app.client.schedule({ topic: 'later.t', value: Buffer.alloc(20_000) }, { delayMs: 3_600_000 });
  await (await app.mqtt()).publish('later/a', Buffer.alloc(5_000), { qos: 1, retain: true });
  const kilobytes = async () =>
    ((await admin.http('GET /apps/later')).contents as AppContent[])
      .filter(({ topic }) => topic.startsWith('later.'))
      .map(
        ({ topic, scheduledBytes, copiedBytes }) =>
          `${topic} ${Math.floor(scheduledBytes / 1_000)} ${Math.floor(copiedBytes / 1_000)}`,
      )
      .join();
  await t.notThrowsAsync(
    until(kilobytes, { accept: (text) => text === 'later.t 20 0,later.mqtt 0 5', timeoutMs: 30_000 }),
  );
});

test("the owner of a topic is told how to free what a former guest's queue keeps", async (t) => {
  const [owner, guest] = await Promise.all([create('lender'), create('borrower')]);
  const [name, own, producer] = ['lender.events', owner.client.admin(), owner.client.producer()];
  await own.createTopic(name, { settings: { retentionMs: 1, segmentMs: 1_000 } });
  t.like(await run(`app grant borrower consume ${name}`), { code: 0 });
  await guest.http('POST /queues', { name: 'borrower.events', topics: [name] });
  t.like(await run(`app revoke borrower consume ${name}`), { code: 0 });
  const beginOf = async () => ((await own.describeTopic(name)).partitions[0] as { begin: number }).begin;
  await until(async () => {
    await producer.send({ topic: name });
    const { notes } = await owner.client.call({ call: 'dependents', of: 'topic', name });
    return notes.join().includes(`callboard topic alter ${name} --set keepUnconsumed=false`);
  });
  t.is(await beginOf(), 0);
  await own.alterTopic(name, { settings: { keepUnconsumed: false } });
  await until(async () => (await beginOf()) > 0);
});
