/** A group's reset or deletion is taken back, whichever protocol has made it. */
import { join } from 'node:path';
import { Admin } from '@platformatic/kafka';
import test from 'ava';
import kafkajs from 'kafkajs';
import { portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { undoNode } from '../../support/undo-node.ts';
import { until } from '../../support/until.ts';

const site = await undoNode({
  engine: 'memory',
  'groups.initialRebalanceMs': 0,
  'kafka.port': 0,
  'plugin.folder': join(import.meta.dirname, '../../support/operator/plugins'),
  'rocketmq.enabled': true,
  'rocketmq.port': 0,
});
const { node, client, api, run, succeeds, mistake, entriesOf } = site;
const admin = client.admin();
test.after.always(site.stop);

const brokers = [`127.0.0.1:${portOf(node, 'kafka')}`];
const login = { username: 'admin', password: PASSWORD };
const kafkaAdmin = (clientId: string) =>
  new Admin({ clientId, connectTimeout: 30_000, bootstrapBrokers: brokers, sasl: { mechanism: 'PLAIN', ...login } });
const moveTo = (kafka: Admin, groupId: string, offset: bigint) =>
  kafka.alterConsumerGroupOffsets({
    groupId,
    topics: [{ name: 'orders', partitionOffsets: [{ partition: 0, offset }] }],
  });

const commit = (group: string, offset: number, topic = 'orders') =>
  api(`POST /groups/${group}/commit`, { topic, cursor: `0:${offset}` });
const positionOf = async (group: string) => (await admin.describeGroup(group)).partitions.map((part) => part.committed);
const undoLatest = async (group: string) => admin.undo.apply((await entriesOf(group))[0]?.id ?? '');

test.before(async (t) => {
  await succeeds(t, 'pub orders 0 1 2 3 4 5 6 7 8 9');
  await succeeds(t, 'pub refunds 0 1 2');
});

test('a reset is taken back, and the undo says what the group repeats', async (t) => {
  await commit('billing', 4);
  const undo = await mistake(t, 'group reset billing --topic orders --to 7');
  await commit('billing', 9);
  t.regex(await succeeds(t, `${undo} --dry-run`), /billing: 5 messages repeated/);
  t.deepEqual(await positionOf('billing'), [9]);
  await succeeds(t, undo);
  t.deepEqual(await positionOf('billing'), [4]);
  t.not((await run(undo)).code, 0);
  t.regex(JSON.stringify(await client.access().auditLog()), /previous\W+\d+,0,4\]\].*billing/);
});

test('undoing a reset in a topic that the group did not read removes those offsets', async (t) => {
  await commit('stock', 4);
  await succeeds(t, await mistake(t, 'group reset stock --topic refunds --to end'));
  t.deepEqual(await positionOf('stock'), [4]);
});

test('the reset of a plugin that has no offsets is taken back', async (t) => {
  await succeeds(t, 'topic create payments');
  await admin.addPlugin('totals.ts');
  await admin.changePlugin('totals', 'disable');
  await run('group delete plugin.totals');
  await succeeds(t, 'pub payments 1 2 3');
  const undo = await mistake(t, 'group reset plugin.totals --topic payments --to end');
  t.regex(await succeeds(t, undo), /totals: 3 messages repeated/);
  t.notRegex((await run('group describe plugin.totals --json')).text, /"committed": ?3/);

  const kafka = kafkaAdmin('any-program');
  t.teardown(() => kafka.close());
  const topics = [{ name: 'payments', partitionOffsets: [{ partition: 0, offset: 1n }] }];
  await kafka.alterConsumerGroupOffsets({ groupId: 'plugin.totals', topics });
  t.true((await entriesOf('plugin.totals')).some(({ action }) => action === 'group reset'));
});

test('a deleted group returns once it has no members, and can also be reset', async (t) => {
  await commit('audit', 3);
  const undo = await mistake(t, 'group delete audit');
  await succeeds(t, 'group reset audit --topic orders --to 1');
  t.regex((await run('group reset unheard-of --topic orders --to 1')).text, /does not exist/);
  const consumer = new kafkajs.Kafka({ brokers, sasl: { mechanism: 'plain', ...login }, logLevel: 0 }).consumer({
    groupId: 'audit',
    maxWaitTimeInMs: 50,
  });
  t.teardown(() => consumer.disconnect());
  await consumer.subscribe({ topic: 'orders' });
  await consumer.run({ eachMessage: async () => {} });
  await until(async () => (await positionOf('audit'))[0] === 10);
  t.regex((await run(undo)).text, /has members/);
  t.not((await run('group delete audit')).code, 0);
  t.is((await entriesOf('audit')).length, 1);
  await consumer.disconnect();
  await succeeds(t, undo);
  t.deepEqual(await positionOf('audit'), [3]);
});

test("Kafka's admin calls are taken back, and a reset is audited", async (t) => {
  const kafka = kafkaAdmin('tool');
  t.teardown(() => kafka.close());
  await commit('ledger', 2);
  await kafka.describeGroups({ groups: ['ledger'] });
  const mistakes = [
    () => moveTo(kafka, 'ledger', 8n),
    () => kafka.deleteConsumerGroupOffsets({ groupId: 'ledger', topics: [{ name: 'orders', partitionIndexes: [0] }] }),
    () => kafka.deleteGroups({ groups: ['ledger'] }),
  ];
  for (const make of mistakes) {
    await make();
    await undoLatest('ledger');
    t.deepEqual(await positionOf('ledger'), [2]);
  }
  const entries = await client.access().auditLog();
  t.like(
    entries.find(({ resource, operation }) => resource === 'group:ledger' && operation === 'resetGroup'),
    {
      user: 'admin',
    },
  );
});

test('a reset by an admin client that does not announce itself is taken back', async (t) => {
  const consumer = new kafkajs.Kafka({ brokers, sasl: { mechanism: 'plain', ...login }, logLevel: 0 }).consumer({
    groupId: 'joined',
    maxWaitTimeInMs: 50,
  });
  await consumer.subscribe({ topic: 'orders' });
  await consumer.run({ eachMessage: async () => {} });
  await consumer.disconnect();
  for (const [group, offset] of [
    ['joined', 9n],
    ['rewound', 1n],
  ] as const) {
    const kafka = kafkaAdmin('rdkafka');
    await commit(group, 4);
    await moveTo(kafka, group, offset).finally(() => kafka.close());
    await undoLatest(group);
    t.deepEqual(await positionOf(group), [4]);
  }
});

test("an application's commits leave no entries, and a program that advances a group leaves one", async (t) => {
  const [application, syncer] = [kafkaAdmin('application'), kafkaAdmin('adminclient-1')];
  t.teardown(() => Promise.all([application.close(), syncer.close()]));
  for (const offset of [1n, 5n, 2n]) await moveTo(application, 'assigned', offset);
  t.deepEqual(await entriesOf('assigned'), []);
  await admin.resetGroup('assigned', 'orders', 'begin');
  await admin.deleteGroup('assigned');
  t.like(await entriesOf('assigned'), [{ action: 'group delete' }, { action: 'group reset' }]);
  for (const offset of [1n, 2n, 3n, 4n]) await moveTo(syncer, 'synced', offset);
  t.is((await entriesOf('synced')).length, 1);
});

test("RocketMQ's reset and deletion are taken back", async (t) => {
  const remoting = await Remoting.open(portOf(node));
  t.teardown(() => remoting.socket.destroy());
  await site.addUser('mqadmin', 'all group', 'all topic');
  remoting.login = { user: 'mqadmin', secret: PASSWORD };
  await commit('rockets', 6);
  const mistakes = [
    [222, { group: 'rockets', topic: 'orders', timestamp: 0, isForce: true }],
    [207, { groupName: 'rockets', cleanOffset: true }],
  ] as const;
  for (const [code, header] of mistakes) {
    t.like(await remoting.request(code, header), { code: 0 });
    await undoLatest('rockets');
    t.deepEqual(await positionOf('rockets'), [6]);
  }
});

test('an undo needs the right to the action, and to read the topics', async (t) => {
  await commit('secret', 5);
  await site.addUser('reader', 'read group secret', 'read topic orders');
  await site.addUser('deleter', 'delete group secret', 'read group secret');
  await site.addUser('owner', 'delete group secret', 'read group secret', 'read topic orders');
  const undo = await mistake(t, 'group delete secret');
  for (const user of ['reader', 'deleter']) {
    t.regex((await run(undo, user)).text, /right/);
    t.notRegex((await run('undo list', user)).text, /secret/);
  }
  t.is((await run(undo, 'owner')).code, 0);
});

test('the pause and limits of a group are deleted with it, and return with its undo', async (t) => {
  await commit('throttled', 3);
  const limits = await admin.limitGroup('throttled', { paused: true, messagesPerSecondMax: 7 });
  const undo = await mistake(t, 'group delete throttled');
  t.like(await admin.limitGroup('throttled', {}), { paused: false, messagesPerSecondMax: -1 });
  await succeeds(t, undo);
  t.deepEqual(await admin.limitGroup('throttled', {}), limits);
});

test.serial('the limits of groups that do not exist can be deleted, and make room, the pauses last', async (t) => {
  await admin.limitGroup('unborn', { paused: true });
  await admin.limitGroup('misspelt', { paused: true });
  await admin.deleteGroup('misspelt');
  t.false((await admin.limitGroup('misspelt', {})).paused);
  await commit('living', 1);
  const limit = (group: string) => admin.limitGroup(group, { messagesPerSecondMax: 5 });
  await limit('living');
  await limit('oldest');
  await Promise.all(Array.from({ length: 990 }, (_, index) => limit(`expired-${index}`)));
  for (let index = 0; index < 20; index++) await limit(`new-${index}`);
  t.like(await Promise.all(['unborn', 'living', 'oldest'].map((group) => admin.limitGroup(group, {}))), [
    { paused: true },
    { messagesPerSecondMax: 5 },
    { messagesPerSecondMax: -1 },
  ]);
});
