/** Policies change live queues, on whichever coordinator they are. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { connect } from '../../../src/client/index.ts';
import { drain, send, subscribe } from '../../support/amqp/harness.ts';
import { ALL, managedNode, PASSWORD } from '../../support/amqp/management-harness.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const QUEUES = ['q0', 'q1', 'q2'];
/** A new virtual host has one for each shard. */
const PARTITIONS = Math.max(QUEUES.length, shardsOr(1));
const { node, api, as, login, server } = await managedNode();
const client = await connect({ server, user: 'admin', password: PASSWORD });
test.after.always(() => client.close().then(node.stop));

let hosts = 0;

/** Each queue has another coordinator. */
async function spreadHost(t: ExecutionContext, args = {}) {
  const vhost = `v${hosts++}`;
  await api(`PUT /vhosts/${vhost}`);
  await client.call({ call: 'alterTopic', name: `amqp.${vhost}`, partitions: PARTITIONS, settings: {} });
  const { channel } = await login(t, vhost);
  for (const queue of QUEUES) await channel.assertQueue(queue, { arguments: args });
  await channel.assertQueue('dead');
  const set = (definition: object, more = {}, path = `policies/${vhost}/p`) =>
    api(`PUT /${path}`, { pattern: '^q', definition, ...more });
  const count = async (queue: string): Promise<number> => (await channel.checkQueue(queue)).messageCount;
  const dead = async (length: number): Promise<string> => {
    await until('the dead letters arrive', async () => (await count('dead')) >= length);
    return [...(await drain(channel, 'dead'))].sort().join('');
  };
  return { vhost, channel, set, count, dead };
}

const TO_DEAD = { 'dead-letter-exchange': '', 'dead-letter-routing-key': 'dead' };

test('a length limit trims the messages that are already there, and ends with its policy', async (t) => {
  const { vhost, channel, set, dead } = await spreadHost(t);
  for (const queue of QUEUES) await send(channel, queue, 'abc');
  await set({ 'max-length': 1, ...TO_DEAD });
  t.is(await dead(6), 'aaabbb');
  t.like(await api(`GET /queues/${vhost}/q1`), { policy: 'p', effective_policy_definition: { 'max-length': 1 } });
  await api(`DELETE /policies/${vhost}/p`);
  for (const queue of QUEUES) {
    await channel.assertQueue(queue);
    await send(channel, queue, 'de');
    t.is(await drain(channel, queue), 'cde');
  }
});

test('a TTL expires later messages into the dead-letter exchange', async (t) => {
  const { channel, set, dead } = await spreadHost(t);
  await send(channel, 'q0', 'a');
  await set({ 'message-ttl': 50, ...TO_DEAD });
  t.is(await drain(channel, 'q0'), 'a');
  for (const queue of QUEUES) await send(channel, queue, 'b');
  t.is(await dead(3), 'bbb');
});

test('a delivery limit reaches quorum queues', async (t) => {
  const { channel, set, dead } = await spreadHost(t, { 'x-queue-type': 'quorum' });
  await set({ 'delivery-limit': 1, ...TO_DEAD }, { 'apply-to': 'quorum_queues' });
  for (const queue of QUEUES) {
    await send(channel, queue, 'a');
    const consumer = await subscribe(channel, queue);
    for (let delivery = 0; delivery < 2; delivery++) channel.reject(await consumer.next(), true);
  }
  t.is(await dead(3), 'aaa');
});

test('reject-publish refuses the publishers of a full queue, and loses nothing that it confirmed', async (t) => {
  const { channel, set } = await spreadHost(t);
  await set({ 'max-length': 2, overflow: 'reject-publish' });
  for (const queue of QUEUES) {
    let confirmed = '';
    await until('a publish is refused', () =>
      send(channel, queue, 'a').then(
        () => {
          confirmed += 'a';
          return false;
        },
        () => true,
      ),
    );
    t.true(confirmed.length >= 2);
    t.is(await drain(channel, queue), confirmed);
    await until('there is room again', () =>
      send(channel, queue, 'b').then(
        () => true,
        () => false,
      ),
    );
  }
});

test('the highest priority wins, and the lowest limit of argument, policy and operator policy', async (t) => {
  const { vhost, channel, set } = await spreadHost(t, { 'x-max-length': 4 });
  await set({ 'max-length': 1 }, { priority: -1 }, `policies/${vhost}/low`);
  await set({ 'max-length': 9 }, { pattern: '^q[01]' });
  await set({ 'max-length': 2 }, { pattern: 'q1' }, `operator-policies/${vhost}/cap`);
  const contents = [];
  for (const queue of QUEUES) contents.push(await send(channel, queue, 'abcde').then(() => drain(channel, queue)));
  t.deepEqual(contents, ['bcde', 'de', 'e']);
});

test('a policy gives an exchange its alternate, and expires unused queues', async (t) => {
  const { vhost, channel, set, dead } = await spreadHost(t);
  await channel.assertExchange('orders', 'direct');
  await channel.bindQueue('dead', 'amq.fanout', '');
  await set({ 'alternate-exchange': 'amq.fanout' }, { pattern: 'orders' }, `policies/${vhost}/ae`);
  await send(channel, 'nowhere', 'a', {}, 'orders');
  t.is(await dead(1), 'a');
  await set({ expires: 100 });
  await until('the queues expire', async () => (await api(`GET /queues/${vhost}`)).length === 1);
});

test('a policy with a key that a type of queue lacks leaves such queues to the next policy', async (t) => {
  const { vhost, channel, set } = await spreadHost(t);
  await set({ 'max-length': 1, 'delivery-limit': 5 }, { priority: 5 });
  await set({ 'max-length': 3 }, { pattern: '(?i)^Q' }, `policies/${vhost}/next`);
  await send(channel, 'q0', 'abcd');
  t.is(await drain(channel, 'q0'), 'bcd');
});

test('waiting dead letters count toward their queue, and follow a corrected policy', async (t) => {
  const { vhost, channel, set, dead } = await spreadHost(t, { 'x-queue-type': 'quorum' });
  const kept = {
    'message-ttl': 1,
    'max-length': 2,
    overflow: 'reject-publish',
    'dead-letter-strategy': 'at-least-once',
  };
  await set({ ...kept, 'dead-letter-exchange': 'typo' });
  for (const queue of QUEUES) {
    await send(channel, queue, 'a');
    await until('one waits', async () => (await api(`GET /queues/${vhost}/${queue}`)).messages_dlx === 1);
  }
  await t.throwsAsync((await login(t, vhost)).channel.deleteQueue('q0', { ifEmpty: true }), { code: 406 });
  let confirmed = QUEUES.length;
  for (const queue of QUEUES)
    for (
      let own = 1;
      await send(channel, queue, 'a').then(
        () => true,
        () => false,
      );
      confirmed++
    ) {
      t.true(++own < 50);
      await until('it waits', async () => (await api(`GET /queues/${vhost}/${queue}`)).messages_dlx === own);
    }
  await set({ ...kept, ...TO_DEAD });
  t.is((await dead(confirmed)).length, confirmed);
});

test("a policy's dead letters need the rights of its user, and move on once another is assigned", async (t) => {
  const { vhost, channel, dead } = await spreadHost(t);
  const policy = { pattern: '^q', definition: { 'max-length': 0, ...TO_DEAD } };
  const setAsAnn = async (): Promise<number> => (await as('ann')(`PUT /policies/${vhost}/p`, policy)).status;
  await api('PUT /users/ann', { password: PASSWORD, tags: 'policymaker' });
  await api(`PUT /permissions/${vhost}/ann`, { ...ALL, read: '' });
  t.is(await setAsAnn(), 401);
  await api(`PUT /permissions/${vhost}/ann`, ALL);
  t.is(await setAsAnn(), 201);
  await api('DELETE /users/ann');
  for (const queue of QUEUES) await send(channel, queue, 'a');
  const stopped = async () => (await client.access().delegations()).items.filter(({ user }) => user === 'ann');
  t.is((await stopped()).length, QUEUES.length);
  await client.access().assign('admin', { type: 'queue', name: `/${vhost}/q0` });
  t.is(await dead(3), 'aaa');
  t.deepEqual(await stopped(), []);
});

test('policies and virtual hosts outlast a restart', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-policies-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  const first = await managedNode({ 'topics.engine': 'local', data: folder });
  const { vhost, channel } = await first.newHost(t);
  await channel.assertQueue('q');
  await first.api(`PUT /policies/${vhost}/p`, { pattern: 'q', definition: { 'max-length': 2 } });
  await first.node.stop();
  const second = await managedNode({ 'topics.engine': 'local', data: folder });
  t.teardown(second.node.stop);
  const again = (await second.login(t, vhost)).channel;
  await send(again, 'q', 'abc');
  t.is(await drain(again, 'q'), 'bc');
});
