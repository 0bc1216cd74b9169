/** Work that was allowed when it was set up, and whose right is gone when it is due. */
import { mkdtempSync, rmSync } from 'node:fs';
import { connect as connectHttp2 } from 'node:http2';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { METHODS } from '../../../src/protocols/rocketmq/grpc/schema.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startFolder } from '../../support/object-stores.ts';
import { grpcStatus, signedHeaders } from '../../support/rocketmq/grpc.ts';
import { messagesOf } from '../../support/rocketmq-wire.ts';
import { JWT_SECRET, PASSWORD, rule, tokenFor } from '../../support/secure-node.ts';
import { fetchAll } from '../../support/security/model/operations.ts';
import { SIGNING_KEY, User } from '../../support/security/model/user.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const store = await startFolder();
const data = mkdtempSync(join(tmpdir(), 'callboard-revoked-'));
const grpcPort = await freePorts();
const node = await startNode({
  ...store.settings,
  data,
  'auth.enabled': true,
  'auth.jwtSecret': JWT_SECRET,
  'auth.superusers': 'admin',
  'admin.password': PASSWORD,
  'topics.partitions': 1,
  'remote.intervalMs': 100,
  'kafka.port': 0,
  'native.port': 0,
  'admin.port': 0,
  'amqp.port': 0,
  'rocketmq.port': 0,
  'rocketmq.grpcPort': grpcPort,
  'log.level': 'error',
});
const admin = new User(node, 'admin', await tokenFor('admin'));
const client = await admin.native();
const access = client.access();
// With several coordinators, a queue's recorded user must also reach the one that holds it.
await client.admin().createTopic('amqp', { partitions: 3 });
const users = [admin];
test.after.always(async () => {
  await Promise.all(users.map((user) => user.close()));
  await node.stop();
  await store.stop();
  rmSync(data, { recursive: true });
});

async function userWith(name: string, ...rights: string[]): Promise<User> {
  await access.addUser(name, { signingKey: SIGNING_KEY });
  await access.addRules(rights.map((right) => rule(name, right)));
  users.push(new User(node, name, await tokenFor(name)));
  return users.at(-1) as User;
}

async function holds(topic: string, value: string): Promise<boolean> {
  const exists = (await client.admin().listTopics()).some(({ name }) => name === topic);
  return exists && (await fetchAll(admin, topic)).includes(value);
}

const refused = async (kind: string): Promise<number> =>
  Number(
    new RegExp(`indirect_access_refused\\w*{[^}]*kind="${kind}"[^}]*} (\\d+)`).exec(await admin.http.metrics())?.[1] ??
      0,
  );

test.serial('a restore stops at the next page without the right on its archive or its target', async (t) => {
  await client.admin().createTopic('ledger', { settings: { archive: true } });
  await client.admin().createTopic('replay');
  await admin.http.send('ledger', ['first', 'second']);
  await until(async () => /second/.test(JSON.stringify(await admin.http('GET /archives/ledger/messages'))), {
    retryErrors: true,
  });
  const rights = ['read topic ledger', 'write topic replay'];
  const clerk = await userWith('clerk', 'describe topic', ...rights);
  const page = { into: 'replay', limit: 1 };
  const { cursor } = (await clerk.http('POST /archives/ledger/restore', page)) as { cursor: string };
  const next = async () => (await clerk.http.attempt('POST /archives/ledger/restore', { ...page, cursor })).status;
  for (const right of rights) {
    await access.removeRules([rule('clerk', right)]);
    t.is(await next(), 403, right);
    await access.addRules([rule('clerk', right)]);
  }
  t.deepEqual([await holds('replay', 'first'), await holds('replay', 'second')], [true, false]);
  t.true((await next()) < 300);
  t.true(await holds('replay', 'second'));
});

for (const lost of ['topic', 'group', null])
  test.serial(
    `a RocketMQ retry is ${lost ? `kept back without the right on its ${lost}` : 'delivered with its rights'}`,
    async (t) => {
      const name = `retried-${lost ?? 'kept'}`;
      await client.admin().createTopic(name);
      await admin.http.send(name, ['payload']);
      const wire = await (await userWith(name, `read topic ${name}`, `read group ${name}`)).rocketmq();
      const offset = messagesOf(await wire.pull(name))[0]?.physical ?? '';
      t.is((await wire.request(36, { group: name, offset, delayLevel: 18 })).code, 0);
      const before = await refused('delayed');
      if (lost) await access.removeRules([rule(name, `read ${lost} ${name}`)]);
      const { scheduled } = client.admin();
      const topic = `.RETRY.${name}`;
      for (const { handle } of await scheduled.list({ topic })) await scheduled.reschedule(handle, { delayMs: 0 });
      await until(async () => (lost ? (await refused('delayed')) > before : holds(topic, 'payload')));
      t.is(await holds(topic, 'payload'), lost === null);
      if (lost) await access.addRules([rule(name, `read ${lost} ${name}`)]);
      await until(() => holds(topic, 'payload'));
    },
  );

/** Returns the receipt handle of a message that is on its last delivery. */
async function popped(name: string, invisibleTime: number): Promise<string> {
  await client.admin().createTopic(name);
  await admin.http.send(name, ['payload']);
  const wire = await (
    await userWith(name, `read topic ${name}`, `read group ${name}`, `alterConfigs group ${name}`)
  ).rocketmq();
  await wire.request(200, {}, { groupName: name, retryMaxTimes: 0 });
  return messagesOf(await wire.pop(name, { invisibleTime, initMode: 0 }))[0]?.properties.get('POP_CK') ?? '';
}

const parked = async (name: string) => (await client.call({ call: 'listQueues', name })).queues[0]?.parked;

for (const lost of ['topic', 'group'])
  test.serial(`a POP dead letter is parked while the right on its ${lost} is missing`, async (t) => {
    const name = `popped-${lost}`;
    const receipt = await popped(name, 600_000);
    const right = rule(name, `read ${lost} ${name}`);
    await access.removeRules([right]);
    // Another consumer of the group ends the lease.
    const wire = await (await userWith(`${name}-peer`, 'read topic', 'read group')).rocketmq();
    const change = { consumerGroup: name, topic: name, queueId: 0, offset: 0, extraInfo: receipt, invisibleTime: 1 };
    t.is((await wire.request(200_053, change)).code, 0);
    await until(() => parked(name));
    t.false(await holds(`.DLQ.${name}`, 'payload'));
    await access.addRules([right]);
    await until(() => holds(`.DLQ.${name}`, 'payload'));
  });

test.serial('a message that gRPC forwards is parked while its dead-letter topic is denied', async (t) => {
  const name = 'forwarded';
  const receiptHandle = await popped(name, 600_000);
  const denial = { ...rule(name, `write topic .DLQ.${name}`), effect: 'deny' } as const;
  await access.addRules([denial]);
  const session = connectHttp2(`http://127.0.0.1:${grpcPort}`);
  t.teardown(() => session.destroy());
  const method = 'ForwardMessageToDeadLetterQueue';
  const request = METHODS[method][0].write({ group: { name }, topic: { name }, receiptHandle });
  t.is(await grpcStatus(session, method, request, signedHeaders(name, SIGNING_KEY)), 20_000);
  await until(() => parked(name));
  t.false(await holds(`.DLQ.${name}`, 'payload'));
  await access.removeRules([denial]);
  await until(() => holds(`.DLQ.${name}`, 'payload'));
});

test.serial('the messages for an alternate exchange wait while its declarer lacks either right', async (t) => {
  const rights = ['read exchange front', 'write exchange fallback'];
  const root = await admin.channel();
  await root.assertExchange('fallback', 'fanout');
  await root.assertQueue('unrouted');
  await root.bindQueue('unrouted', 'fallback', '');
  const declarer = await userWith('declarer', 'create exchange front', ...rights);
  await (await declarer.channel()).assertExchange('front', 'direct', { alternateExchange: 'fallback' });
  let returned = 0;
  root.on('return', () => returned++);
  const count = async (): Promise<number> => (await root.checkQueue('unrouted')).messageCount;
  for (const [index, right] of rights.entries()) {
    await access.removeRules([rule('declarer', right)]);
    root.publish('front', 'unbound', Buffer.from('text'), { mandatory: true });
    await root.waitForConfirms();
    t.is(await count(), index, right);
    await access.addRules([rule('declarer', right)]);
    await until(async () => (await count()) === index + 1);
  }
  t.is(returned, 0);
  await until(async () => (await refused('binding')) === 2);
});
