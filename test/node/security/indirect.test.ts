/** What happens to the work that the broker does for a user when rights change. model/ checks that nothing leaks. */
import type { EventEmitter } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import type { PartitionIndex } from '../../../src/model/ids.ts';
import { REASON } from '../../../src/protocols/mqtt/reasons.ts';
import { batch } from '../../support/kafka/requests.ts';
import { callboard } from '../../support/node.ts';
import { JWT_SECRET, PASSWORD, rule, tokenFor } from '../../support/secure-node.ts';
import { fetchAll } from '../../support/security/model/operations.ts';
import { SIGNING_KEY, User } from '../../support/security/model/user.ts';
import { type NodeOptions, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const PORTS = { 'mqtt.port': 0, 'amqp.port': 0, 'rocketmq.port': 0 };
const AUTH = {
  'auth.enabled': true,
  'auth.jwtSecret': JWT_SECRET,
  'auth.superusers': 'admin',
  'admin.password': PASSWORD,
};
const EXPIRING = { lengthMax: 100, messageTtlMs: 0, deadLetterExpired: true };

async function start(options: NodeOptions = {}) {
  const node = await startNode({
    engine: 'memory',
    'topics.partitions': 1,
    'log.level': 'error',
    ...PORTS,
    ...AUTH,
    ...options,
  });
  const admin = new User(node, 'admin', await tokenFor('admin'));
  const client = await admin.native();
  const access = client.access();
  const users = [admin];
  return {
    node,
    admin,
    client,
    access,
    topic: (name: string, settings = {}) => client.admin().createTopic(name, { settings }),
    async user(name: string, ...rights: string[]): Promise<User> {
      await access.addUser(name, { signingKey: SIGNING_KEY });
      await access.addRules(rights.map((right) => rule(name, right)));
      users.push(new User(node, name, await tokenFor(name)));
      return users.at(-1) as User;
    },
    holds: async (topic: string, value: string) => (await fetchAll(admin, topic)).includes(value),
    parked: async (name: string) => (await client.call({ call: 'listQueues', name })).queues[0]?.parked,
    refused: async (kind: string) =>
      Number(
        new RegExp(`indirect_access_refused\\w*{[^}]*kind="${kind}"[^}]*} (\\d+)`).exec(
          await admin.http.metrics(),
        )?.[1] ?? 0,
      ),
    async stop(): Promise<void> {
      await Promise.all(users.map((user) => user.close()));
      await node.stop();
    },
  };
}

const { node, admin, client, access, topic, user, holds, parked, refused, stop } = await start();
test.after.always(stop);

async function cli(...args: string[]): Promise<string> {
  const env = { CALLBOARD_TOKEN: await tokenFor('admin') };
  return (await callboard(args, { server: `127.0.0.1:${node.native.port}`, env })).stdout;
}

test.serial('a refused dead letter is parked and counted, and moves once the right is back', async (t) => {
  await Promise.all([topic('orders'), topic('failed')]);
  const shop = await user('shop', 'read topic orders', 'write topic failed', 'all group orders');
  await shop.http('POST /queues', {
    name: 'orders',
    topics: ['orders'],
    settings: { ...EXPIRING, deadLetterTopic: 'failed' },
  });
  await access.removeRules([rule('shop', 'write topic failed')]);
  await admin.http.send('orders', ['first']);
  await until(() => parked('orders'));
  t.false(await holds('failed', 'first'));
  t.true((await until(() => refused('dead_letter'))) > 0);
  t.deepEqual((await access.delegations({ type: 'group' })).items, [
    { type: 'group', name: 'orders', user: 'shop', refusal: 'user shop has no write right on topic failed' },
  ]);
  t.deepEqual((await access.assign('admin')).items, [], 'a bulk assignment leaves a revocation in force');
  await access.addRules([rule('shop', 'write topic failed')]);
  await until(() => holds('failed', 'first'));
  t.is(await parked('orders'), 0);
});

test.serial(
  "a worker needs no rule for its queue's own dead-letter topic, unless a user had that topic first",
  async (t) => {
    await Promise.all([topic('jobs'), topic('taken.dlq')]);
    const worker = await user('worker', 'read topic jobs', 'all group jobs', 'all group taken');
    const declare = (name: string) =>
      worker.http.attempt('POST /queues', { name, topics: ['jobs'], settings: EXPIRING });
    await access.addRules([
      rule('worker', 'all group barred'),
      { ...rule('worker', 'write topic barred.dlq'), effect: 'deny' },
    ]);
    t.is((await declare('barred')).status, 403);
    for (const name of ['taken', 'jobs']) t.true((await declare(name)).status < 300);
    await topic('jobs.dlq');
    await admin.http.send('jobs', ['job']);
    await until(() => holds('jobs.dlq', 'job'));
    await until(() => parked('taken'));
    t.false(await holds('taken.dlq', 'job'));
  },
);

test.serial('changing what a queue dead-letters needs the right on its topics, and pausing it does not', async (t) => {
  await topic('salaries');
  await admin.http('POST /queues', { name: 'payroll', topics: ['salaries'], settings: { lengthMax: 10 } });
  const operator = await user('operator', 'all group payroll', 'all topic mine');
  const alter = async (settings: object) => (await operator.http.attempt('PATCH /queues/payroll', { settings })).status;
  t.deepEqual(
    [await alter({ deadLetterTopic: 'mine' }), await alter({ messageTtlMs: 1 }), await alter({ paused: true })],
    [403, 403, 200],
  );
});

test.serial('refused dead letters that expire all wait until their topic takes them', async (t) => {
  await Promise.all([topic('ticks'), topic('closed')]);
  const settings = { ...EXPIRING, unackedMax: 4, deadLetterTopic: 'closed' };
  await admin.http('POST /queues', { name: 'ticks', topics: ['ticks'], settings });
  await access.setTopicMode('closed', 'read-only');
  await admin.http.send('ticks', [1, 2, 3, 4, 5].map(String));
  const report = async () => (await client.call({ call: 'listQueues', name: 'ticks' })).queues[0];
  t.like(await until(report, { accept: (queue) => queue?.parked === 5 }), { ready: 0 });
  await access.setTopicMode('closed', 'read-write');
  t.like(await until(report, { accept: (queue) => queue?.totals.deadLettered === 5 }), { parked: 0 });
});

test.serial("a job's refused progress is reported to its worker, and stored once the right is back", async (t) => {
  const builder = await user('builder', 'all topic *', 'all group builds');
  const errors: string[] = [];
  const onError = ({ message }: Error) => void errors.push(message);
  const jobs = (await builder.native()).jobs('builds', { settings: { leaseMs: 3_000 }, onError });
  const job = await jobs.add('build', {});
  const denial = { ...rule('builder', 'write topic builds.results'), effect: 'deny' } as const;
  await access.addRules([denial]);
  const finish = Promise.withResolvers<void>();
  t.teardown(() => finish.resolve());
  void jobs.work(({ progress }) => {
    progress(50);
    return finish.promise;
  });
  t.regex(await until(() => errors[0]), /progress and log of a job in builds were not stored: user builder/);
  await access.removeRules([denial]);
  await until(async () => (await jobs.get(job.id))?.progress === 50);
  finish.resolve();
  await job.result();
});

test.serial('a delayed message waits while its topic is read-only', async (t) => {
  const { id } = await topic('frozen');
  const place = { topic: id, partition: 0 as PartitionIndex };
  const { handles } = await client.call({
    call: 'schedule',
    ...place,
    batch: batch(),
    times: [60_000],
    relative: true,
  });
  await access.setTopicMode('frozen', 'read-only');
  for (const handle of handles) await client.call({ call: 'reschedule', ...handle, to: 0 });
  t.is((await client.call({ call: 'listScheduled', ...place, countMax: 1 })).total, 1);
  await access.setTopicMode('frozen', 'read-write');
  await until(() => holds('frozen', 'value'));
});

test.serial('a recorded user outlives its password, but not its account', async (t) => {
  const { id } = await topic('later');
  await access.addUser('sender', { password: PASSWORD });
  await access.addRules([rule('*', 'write topic later')]);
  const sender = await connect({ server: `127.0.0.1:${node.native.port}`, user: 'sender', password: PASSWORD });
  const records = batch({ values: ['kept', 'waiting'] });
  const { handles } = await sender.call({
    call: 'schedule',
    topic: id,
    partition: 0 as PartitionIndex,
    batch: records,
    times: [60_000, 60_000],
    relative: true,
  });
  await sender.close();
  const [hastenFirst, hastenSecond] = handles.map(
    (handle) => () => client.call({ call: 'reschedule', ...handle, to: 0 }),
  );
  await access.alterUser('sender', { password: 'another-password' });
  await hastenFirst?.();
  await until(() => holds('later', 'kept'));
  await access.deleteUser('sender');
  await hastenSecond?.();
  await until(() => refused('delayed'));
  t.false(await holds('later', 'waiting'));
  t.like((await access.delegations({ type: 'delayed' })).items, [
    { name: 'later', refusal: 'user sender was deleted' },
  ]);
  await access.assign('admin', { type: 'delayed', name: 'later' });
  await until(() => holds('later', 'waiting'));
});

test.serial('a mapping needs both rights on its names, also when only the virtual host changes', async (t) => {
  const team = await user('team', 'all topic own', 'all exchange events', 'read mqtt doors/#');
  const create = async (settings: object) =>
    (await team.http.attempt('POST /topics', { name: 'own', settings })).status;
  t.deepEqual([await create({ mqttPrefix: 'doors' }), await create({ amqpExchange: 'payments' })], [403, 403]);
  t.true((await create({ amqpExchange: 'events' })) < 300);
  t.is((await team.http.attempt('PATCH /topics/own', { settings: { amqpVhost: 'other' } })).status, 403);
  await access.removeRules([rule('team', 'all exchange events')]);
  t.is((await team.http.attempt('PATCH /topics/own', { settings: { retentionMs: 60_000 } })).status, 200);
  t.like((await access.delegations({ type: 'mapping' })).items, [{ name: 'own', user: 'team' }]);
});

for (const lost of ['read', 'write'])
  test.serial(`publishes to mapped names are refused once the mapping's user has lost ${lost}`, async (t) => {
    const name = `without-${lost}`;
    const rights = (action: string) => [`${action} exchange ${name}`, `${action} mqtt ${name}/#`];
    const mapper = await user(name, 'all topic', ...rights('read'), ...rights('write'));
    const [channel, device] = [await admin.channel(), await admin.mqtt()];
    await channel.assertExchange(name, 'fanout');
    await mapper.http('POST /topics', { name: `${name}.amqp`, settings: { amqpExchange: name } });
    await mapper.http('POST /topics', { name: `${name}.mqtt`, settings: { mqttPrefix: name } });
    // Open connections learn of a new mapping a moment later.
    await until(async () => {
      await device.publish(`${name}/a`, 'before');
      channel.publish(name, '', Buffer.from('before'));
      await channel.waitForConfirms();
      return (await holds(`${name}.amqp`, 'before')) && holds(`${name}.mqtt`, 'before');
    });
    await access.removeRules(rights(lost).map((right) => rule(name, right)));
    t.is(await device.publish(`${name}/a`, 'text'), REASON.notAuthorized);
    channel.publish(name, '', Buffer.from('text'));
    await t.throwsAsync(channel.waitForConfirms());
    t.deepEqual([await holds(`${name}.amqp`, 'text'), await holds(`${name}.mqtt`, 'text')], [false, false]);
  });

test.serial('declaring a binding again takes it over from a user who has lost the right', async (t) => {
  const rights = ['all queue inbox', 'read exchange amq.fanout'];
  const [old, next] = [await user('old', ...rights), await user('next', ...rights)];
  const root = await admin.channel();
  const bind = async (by: User) => (await by.channel()).bindQueue('inbox', 'amq.fanout', '');
  const publish = async (): Promise<number> => {
    root.publish('amq.fanout', '', Buffer.from('text'));
    await root.waitForConfirms();
    return (await root.checkQueue('inbox')).messageCount;
  };
  await root.assertQueue('inbox');
  await bind(old);
  await access.deleteUser('old');
  t.is(await publish(), 0);
  await until(() => refused('binding'));
  await bind(next);
  await publish();
  await until(async () => (await root.checkQueue('inbox')).messageCount === 2);
  t.notRegex(JSON.stringify(await admin.http('GET /amqp/bindings')), /next/);
});

for (const type of ['classic', 'stream'])
  test.serial(`too many messages withheld from a ${type} queue block its publishers, who learn why`, async (t) => {
    const name = `hidden-${type}`;
    const binder = await (await user(name, 'all queue', 'all exchange')).channel();
    await binder.assertQueue(name, { arguments: { 'x-queue-type': type } });
    await binder.bindQueue(name, 'amq.direct', type);
    const { settings } = (await client.admin().describeTopic('amqp')).topic;
    t.like(settings, { keepUnconsumed: true, unconsumedOverflow: 'refuse' });
    t.true((settings.unconsumedBytesMax ?? -1) > 0);
    const limit = (unconsumedBytesMax: unknown) =>
      admin.http('PATCH /topics/amqp', { settings: { unconsumedBytesMax } });
    await limit(2 ** 20);
    t.teardown(() => limit(settings.unconsumedBytesMax));
    await access.ban({ type: 'user', name });
    const channel = await (await user(`sender-${type}`, 'write exchange amq.direct')).channel();
    let [reason, sent] = ['', 0];
    (channel.connection as unknown as EventEmitter).on('blocked', (text: string) => {
      reason = text;
    });
    await until(() => {
      channel.publish('amq.direct', type, Buffer.alloc(sent++ < 2 ? 600_000 : 1));
      return reason;
    });
    t.regex(reason, /withheld for a refused binding or mapping.* exceeds unconsumedBytesMax/);
    t.notRegex(reason, /hidden/);
    await limit(settings.unconsumedBytesMax);
    await access.unban({ type: 'user', name });
    await channel.waitForConfirms();
    const root = await admin.channel();
    await until(async () => (await root.checkQueue(name)).messageCount === sent);
    await root.deleteQueue(name);
  });

test.serial('AMQP objects work while one of their declarers has the rights', async (t) => {
  const root = await admin.channel();
  for (const name of ['first', 'second', 'visitor']) {
    const channel = await (await user(name, 'all queue', 'all exchange')).channel();
    await channel.assertExchange('entry', 'fanout', { alternateExchange: 'spare' });
    for (const exchange of ['spare', 'inner', 'expired']) await channel.assertExchange(exchange, 'fanout');
    await channel.assertQueue('brief', { messageTtl: 0, deadLetterExchange: 'expired' });
    await channel.assertQueue('final');
    await channel.bindExchange('inner', 'spare', '');
    await channel.bindQueue('brief', 'inner', '');
    await channel.bindQueue('final', 'expired', '');
  }
  t.notRegex(await cli('user', 'delete', 'first'), /entry|brief|final/);
  t.notRegex(await cli('ban', 'add', 'visitor', '--type', 'user'), /entry|brief|final/);
  root.publish('entry', '', Buffer.from('text'));
  await until(async () => (await root.checkQueue('final')).messageCount === 1);
  t.regex(await cli('ban', 'add', 'second', '--type', 'user'), /have stopped:.*exchange +entry .*acl assign/s);
  t.is((await cli('ban', 'add', 'stranger', '--type', 'user')).trim(), 'Banned stranger.');
});

test.serial("a native queue's dead letters move while one of its workers has the rights", async (t) => {
  await topic('shifts');
  for (const name of ['early', 'late']) {
    const worker = await user(name, 'read topic shifts', 'all group shifts');
    await worker.http('POST /queues', { name: 'shifts', topics: ['shifts'], settings: EXPIRING });
  }
  await access.deleteUser('early');
  await admin.http.send('shifts', ['job']);
  await until(() => holds('shifts.dlq', 'job'));
  const output = await cli('user', 'delete', 'late');
  t.regex(output, /have stopped:.*group +shifts .*acl assign/s);
  t.notRegex(output, /entry/);
});

test.serial('a literal name that ends in * is listed and removed as such', async (t) => {
  await access.addRules(
    [false, true].map((prefix) => ({ ...rule('star', 'read topic'), name: prefix ? 'leg' : 'leg*', prefix })),
  );
  t.is((await cli('acl', 'list', 'star')).match(/leg\* \(literal\)/g)?.length, 1);
  await cli('acl', 'remove', 'star', 'read', 'leg*', '--literal');
  t.like(
    (await access.rules()).filter(({ user }) => user === 'star'),
    [{ name: 'leg', prefix: true }],
  );
});

test.serial('a retained message stays as confidential as its topic after the mapping is removed', async (t) => {
  await topic('health', { mqttPrefix: 'health' });
  const nosy = await user('nosy', 'read mqtt #');
  await (await admin.mqtt()).publish('health/pulse', '60', { retain: true });
  await until(() => holds('mqtt.retained', 'health/pulse'));
  await admin.http('PATCH /topics/health', { settings: { mqttPrefix: '' } });
  const [denied, allowed] = [await nosy.mqtt(), await admin.mqtt()];
  await denied.subscribe('+/pulse');
  await denied.expectNothing();
  await allowed.subscribe('+/pulse');
  t.deepEqual(await allowed.take(), ['health/pulse=60']);
});

test.serial("modes and deny rules hold for the broker's own topics", async (t) => {
  const device = await user('device', 'write mqtt #', 'write exchange amq.direct', 'read group g');
  const attempts = {
    mqtt: async () => (await (await device.mqtt()).publish('any', 'text')) !== REASON.notAuthorized,
    async amqp() {
      const channel = await device.channel();
      channel.publish('amq.direct', '', Buffer.from('text'));
      return channel.waitForConfirms().then(
        () => true,
        () => false,
      );
    },
    '.RETRY.g': async () => (await (await device.rocketmq()).send('%RETRY%g', 'text')).code === 0,
  };
  for (const [name, isStored] of Object.entries(attempts)) {
    t.true(await isStored(), name);
    await access.setTopicMode(name, 'read-only');
    t.false(await isStored(), `${name} is read-only`);
    await access.setTopicMode(name, 'read-write');
    await access.addRules([{ ...rule('device', `write topic ${name}`), effect: 'deny' }]);
    t.false(await isStored(), `${name} is denied`);
  }
});

test.serial(
  'objects without a user keep working, and an assigned user and withheld messages survive a restart',
  async (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'callboard-indirect-'));
    t.teardown(() => rmSync(folder, { recursive: true }));
    const passwordFile = join(folder, 'password');
    writeFileSync(passwordFile, PASSWORD);
    const stored = { data: join(folder, 'data'), 'topics.engine': 'local' } as const;
    const open = await startNode({
      engine: 'memory',
      'topics.partitions': 1,
      'log.level': 'error',
      ...PORTS,
      ...stored,
    });
    const anyone = new User(open, 'anyone', 'unchecked');
    await anyone.http('POST /topics', { name: 'in', settings: { mqttPrefix: 'in' } });
    await anyone.http('POST /queues', { name: 'work', topics: ['in'], settings: EXPIRING });
    await (await anyone.mqtt()).publish('$delayed/3600/in/later', 'text');
    const channel = await anyone.channel();
    await channel.assertExchange('front', 'direct', { alternateExchange: 'amq.fanout' });
    await channel.assertQueue('back', { deadLetterExchange: 'amq.direct' });
    await channel.bindQueue('back', 'amq.fanout', '');
    await anyone.close();
    await open.stop();

    const first = await start(stored);
    const listed = async ({ access }: typeof first) =>
      [
        ...new Set((await access.delegations()).items.map(({ type, name, user = '-' }) => `${type} ${name} ${user}`)),
      ].sort();
    const objects = ['delayed in', 'exchange front', 'group work', 'mapping in', 'queue back'];
    t.deepEqual(
      await listed(first),
      objects.map((object) => `${object} -`),
    );
    await first.admin.http.send('in', ['before']);
    await until(() => first.holds('work.dlq', 'before'));
    await first.user('owner');
    const cli = (...args: string[]) =>
      callboard(['acl', ...args, '--user', 'admin', '--password-file', passwordFile], {
        server: `127.0.0.1:${first.node.native.port}`,
      });

    t.regex((await cli('assign', 'owner')).stderr, /mapping +in +owner +user owner has no read right/);
    await first.access.addRules([rule('owner', 'all queue'), rule('owner', 'all exchange')]);
    const [unassigned = '', assigned = ''] = (await cli('assign', 'owner')).stderr.split('These were assigned:');
    t.deepEqual(
      [/mapping +in/.test(unassigned), /front/.test(unassigned), /exchange +front/.test(assigned)],
      [true, false, true],
    );
    const rights = ['topic', 'group', 'mqtt', 'queue', 'exchange'].map((type) => rule('owner', `all ${type}`));
    await first.access.addRules(rights);
    t.is((await cli('assign', 'owner')).code, 0);
    t.deepEqual(await listed(first), []);
    await first.stop();

    const second = await start(stored);
    t.deepEqual(await listed(second), []);
    await second.access.removeRules(rights);
    t.deepEqual(
      await listed(second),
      objects.map((object) => `${object} owner`),
    );

    const publisher = await second.admin.channel();
    publisher.publish('front', '', Buffer.from('withheld'), { persistent: true });
    await publisher.waitForConfirms();
    await second.stop();
    const third = await start(stored);
    t.teardown(third.stop);
    const reader = await third.admin.channel();
    t.false(await reader.get('back'));
    await third.access.addRules(rights);
    t.is(String((await until(async () => (await reader.get('back')) || undefined)).content), 'withheld');
  },
);

test.serial("the latest retained values wait for the mapping's user, also across a restart", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-indirect-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const stored = { data: folder, 'topics.engine': 'local' } as const;
  let broker = await start(stored);
  t.teardown(() => broker.stop());
  const right = rule('owner', 'all mqtt lamps/#');
  const send = (...pairs: string[]) =>
    broker.client.producer().sendBatch(
      pairs.map((pair) => ({
        topic: 'lamps',
        key: pair.charAt(0),
        value: pair.slice(2),
        headers: { 'mqtt.retain': '1' },
      })),
    );
  const expectRetained = async (...expected: string[]) => {
    const device = await broker.admin.mqtt();
    await device.subscribe('#');
    t.deepEqual((await device.take(expected.length)).sort(), expected);
    await device.expectNothing();
  };
  const owner = await broker.user('owner', 'all topic', 'all mqtt lamps/#');
  await owner.http('POST /topics', { name: 'lamps', settings: { mqttPrefix: 'lamps' } });
  // No MQTT client has connected yet.
  await send('a=old', 'b=old');
  await expectRetained('lamps/a=old', 'lamps/b=old');
  await broker.access.removeRules([right]);
  await send('a=1', 'b=', 'c=1', 'a=2', 'd=1');
  await (await broker.admin.mqtt()).publish('other', 'passes', { retain: true });
  await expectRetained('other=passes');
  await broker.stop();

  broker = await start(stored);
  await expectRetained('other=passes');
  await broker.access.addRules([right]);
  await send('d=2');
  await expectRetained('lamps/a=2', 'lamps/c=1', 'lamps/d=2', 'other=passes');
});

const retain = (topic: string, keys: readonly string[], value: string) =>
  client.producer().sendBatch(keys.map((key) => ({ topic, key, value, headers: { 'mqtt.retain': '1' } })));
const retained = (filter: string) => client.call({ call: 'mqttRetained', filter, after: '', limit: 1 });

test.serial('any number of retained values wait for a banned user, and hold up no other topic', async (t) => {
  const owner = await user('meters', 'all topic', 'all mqtt meters/#');
  await owner.http('POST /topics', { name: 'meters', settings: { mqttPrefix: 'meters' } });
  const device = await admin.mqtt();
  const keys = Array.from({ length: 5_000 }, (_, index) => `${index}`.padEnd(400, '.'));
  await access.ban({ type: 'user', name: 'meters' });
  await retain('meters', ['first', 'gone', ...keys], 'old');
  await retain('meters', ['first'], 'new');
  await retain('meters', ['gone'], '');
  await retain('meters', ['last'], 'new');
  await device.publish('beside', 'passes', { retain: true });
  await device.subscribe('beside');
  t.deepEqual(await device.take(), ['beside=passes']);
  t.like(await retained('meters/#'), { total: 0 });
  await access.unban({ type: 'user', name: 'meters' });
  await until(async () => (await retained('meters/last')).total === 1);
  t.like(await retained('meters/#'), { total: keys.length + 2 });
  t.like(await retained('meters/first'), { items: [{ payload: 'new' }] });
});

test.serial('a refused retained name lets the others of its topic pass, and ends with the mapping', async (t) => {
  const owner = await user('doors', 'all topic', 'all mqtt doors/#');
  await owner.http('POST /topics', { name: 'doors', settings: { mqttPrefix: 'doors' } });
  const denial = { ...rule('doors', 'write mqtt doors/vault'), effect: 'deny' } as const;
  await access.addRules([denial]);
  await retain('doors', ['vault', 'front'], 'open');
  t.like(await retained('doors/#'), { total: 1, items: [{ name: 'doors/front' }] });
  const mapping = { kind: 'mapping', name: 'MQTT prefix doors' };
  t.deepEqual((await client.admin().dependents('topic', 'doors')).dependents, [{ ...mapping, unconsumed: 1 }]);
  const loss = /For mapping MQTT prefix doors: 1 message dropped/;
  t.regex(await cli('topic', 'delete', 'doors', '--dry-run'), loss);
  t.regex(await cli('topic', 'alter', 'doors', '--set', 'mqttPrefix=gates', '--dry-run'), loss);
  t.regex(await cli('topic', 'alter', 'doors', '--set', 'mqttPrefix='), loss);
  await access.removeRules([denial]);
  t.like(await retained('doors/vault'), { total: 0 });
});

test.serial("retention names withheld messages' owners, and the advice frees their records", async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-indirect-'));
  const broker = await start({ data: folder, 'topics.engine': 'local', 'undo.keepMs': 0 });
  t.teardown(() => broker.stop().finally(() => rmSync(folder, { recursive: true })));
  const topics = broker.client.admin();
  const owner = await broker.user('owner', 'all topic', 'all mqtt bells/#', 'all queue', 'all exchange');
  const channel = await owner.channel();
  await channel.assertExchange('bells', 'fanout');
  await channel.bindQueue((await channel.assertQueue('in box')).queue, 'bells', '');
  const settings = { mqttPrefix: 'bells', amqpExchange: 'bells', retentionMs: 1_000, segmentMs: 1_000 };
  await owner.http('POST /topics', { name: 'bells', settings });
  await (await broker.admin.mqtt()).subscribe('other');
  await broker.access.ban({ type: 'user', name: 'owner' });
  const send = (key: string, bytes: number) =>
    broker.client.producer().send({ topic: 'bells', key, value: 'x'.repeat(bytes), headers: { 'mqtt.retain': '1' } });
  await send('front', 10_000);
  const notes = async () => (await topics.dependents('topic', 'bells')).notes.join('\n');
  const advice = await until(notes, { accept: (text) => text.includes('AMQP queue') && text.includes('mapping') });
  t.regex(advice, /waits for mapping MQTT prefix bells\..*acl delegations.*topic alter bells --set mqttPrefix="/);
  t.regex(advice, /waits for AMQP queue in box\./);
  await broker.admin.http(`POST ${/"POST \/api\/v1([^"]+)"/.exec(advice)?.[1]}`, {});
  // The partition still remembers that holder, as it does after a relocation.
  t.notRegex(await notes(), /AMQP queue/);
  await topics.alterTopic('bells', { settings: { mqttPrefix: '' } });
  await until(async () => (await notes()) === '' && (await topics.offsets('bells', 'begin'))[0]?.offset === 1);
});

test.serial('a job whose result is parked counts as completed', async (t) => {
  const jobs = client.jobs('chores', { onError() {} });
  await jobs.add('good', {});
  await jobs.add('bad', {}, { attempts: 1 });
  for (const name of ['chores.results', 'chores.dlq']) await access.setTopicMode(name, 'read-only');
  const working = jobs.work(({ name }) => (name === 'bad' ? Promise.reject(new Error('boom')) : 'done'));
  await until(() => parked('chores'), { accept: (count) => count === 2 });
  t.like(await jobs.counts(), { failed: 1, completed: 1 });
  await Promise.all([jobs.close(), working]);
});

test.serial('retained values wait while the retained topic is read-only', async (t) => {
  const device = await admin.mqtt();
  await access.setTopicMode('mqtt.retained', 'read-only');
  await device.publish('frozen', 'kept', { retain: true });
  t.like(await retained('frozen'), { total: 0 });
  await access.setTopicMode('mqtt.retained', 'read-write');
  t.like(await retained('frozen'), { items: [{ payload: 'kept' }] });
});
