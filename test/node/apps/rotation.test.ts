/** During a rotation, the old and the new secrets both work in every protocol. */
import test from 'ava';
import { Kafka, logLevel } from 'kafkajs';
import { connect } from '../../../src/client/index.ts';
import { appNode } from '../../support/apps/node.ts';
import { apiClient, basic } from '../../support/http.ts';
import { portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const { node, admin, logIn, run, stop } = await appNode();
test.after.always(stop);
const access = admin.client.access();

interface Secrets {
  readonly password: string;
  readonly signingKey: string;
}

/** Opens a connection in each protocol, and returns functions that send one message through them. */
async function sendersOf(username: string, { password, signingKey }: Secrets) {
  const app = await logIn(username, password, signingKey);
  const [mqtt, amqp, rocketmq] = await Promise.all([app.mqtt(), app.amqp(), app.rocketmq()]);
  const channel = (await amqp.createConfirmChannel()).on('error', () => {});
  const kafka = (['plain', 'scram-sha-256', 'scram-sha-512'] as const).map((mechanism) => async () => {
    const brokers = [`127.0.0.1:${node.kafka?.port}`];
    const sasl = { mechanism: mechanism as 'plain', username, password };
    const client = new Kafka({
      brokers,
      sasl,
      logLevel: logLevel.NOTHING,
      connectionTimeout: 30_000,
      retry: { retries: 0 },
    }).admin();
    await client.connect();
    await client.listTopics().finally(() => client.disconnect());
  });
  const senders = [
    () => app.client.call({ call: 'topics' }),
    () => app.http.send(`${username}.a`, ['x']),
    async () => (await mqtt.publish(`${username}/a`, 'x')) === 0 || Promise.reject(new Error('refused')),
    () => channel.assertQueue('a'),
    async () =>
      (await rocketmq.send(`${username}%a`, 'x', {}, { c: 'TBW102' })).code === 0 ||
      Promise.reject(new Error('refused')),
    ...kafka,
  ];
  return async () =>
    (await Promise.allSettled(senders.map((send) => send()))).filter(({ status }) => status === 'fulfilled').length;
}
const ALL = 8;

test('old connections and logins work until the grace ends, and new ones from its start', async (t) => {
  const first = await admin.http('POST /apps', { name: 'shop' });
  const before = await sendersOf('shop', first);
  const second = JSON.parse((await run('app alter shop --new-secrets --grace 1h --json')).text);
  const [late, after] = await Promise.all([sendersOf('shop', first), sendersOf('shop', second)]);
  for (const working of [before, late, after]) t.is(await working(), ALL);
  t.regex((await run('app describe shop')).text, /The previous secrets work until/);
  t.regex((await run('app alter shop --new-secrets --grace 1h')).text, /two valid secrets already/);

  await run('app alter shop --grace 100ms');
  await until(async () => (await admin.http('GET /apps/shop')).previousSecretsUntil === undefined);
  t.deepEqual([await after(), await before(), await late()], [ALL, 0, 0]);
});

test('a grace can be ended, and is refused where it cannot be kept', async (t) => {
  await access.addUser('billing', { password: PASSWORD });
  const graceMs = 3_600_000;
  await t.throwsAsync(access.alterUser('billing', { graceMs }), { message: /no previous secrets/ });
  await t.throwsAsync(access.alterUser('billing', { passwordHash: '!', graceMs }), { message: /not its hash/ });
  await t.throwsAsync(access.alterUser('billing', { password: 'new', graceMs: 1e12 }), { message: /at most/ });
  await t.throwsAsync(access.addUser('other', { password: 'new', graceMs }), { message: /existing user/ });
  t.regex((await run('app alter shop --new-secrets --grace 7')).text, /"7" is not a valid duration/);

  await access.alterUser('billing', { password: 'second', graceMs });
  await access.alterUser('billing', { admin: false });
  await logIn('billing', PASSWORD);
  await access.alterUser('billing', { graceMs: 0 });
  await t.throwsAsync(logIn('billing', PASSWORD), { code: 'AUTHENTICATION_FAILED' });
  // A new secret without a grace, as after a leak, ends both earlier ones.
  await access.alterUser('billing', { password: 'third', graceMs });
  await access.alterUser('billing', { password: 'fourth' });
  for (const old of ['second', 'third']) await t.throwsAsync(logIn('billing', old), { code: 'AUTHENTICATION_FAILED' });
  await logIn('billing', 'fourth');
});

test('clients that repeat an old password do not lock out those with the new one', async (t) => {
  const { password: old } = await admin.http('POST /apps', { name: 'fleet' });
  const { password } = await admin.http('PATCH /apps/fleet', { newSecrets: true });
  const attempt = async (secret: string) =>
    (await apiClient(admin.http.url, basic('fleet', secret)).attempt('GET /login')).status;
  t.is(await attempt(old), 401);
  const stale = Array.from({ length: 80 }, () => attempt(old));
  // An attempt gets another status if too many are waiting for their turn.
  await Promise.any(stale.map(async (status) => (await status) !== 401 || Promise.reject(new Error('not refused'))));
  t.is(await attempt(password), 200);
  await Promise.all(stale);
});

test('stale SCRAM passwords and signing keys do not lock out the new secrets of an app', async (t) => {
  const old = await admin.http('POST /apps', { name: 'plant' });
  const fresh = await admin.http('PATCH /apps/plant', { newSecrets: true });
  const server = `127.0.0.1:${node.native.port}`;
  const scram = ({ password }: Secrets) =>
    connect({ server, user: 'plant', password, mechanism: 'SCRAM-SHA-256', connectTimeoutMs: 20_000 }).then(
      (client) => client.close().then(() => 'accepted'),
      String,
    );
  const signed = async ({ signingKey }: Secrets) => {
    const wire = await Remoting.open(portOf(node));
    wire.login = { user: 'plant', secret: signingKey };
    const { code, remark } = await wire.send('plant%a', 'x', {}, { c: 'TBW102' });
    wire.socket.destroy();
    return code === 0 ? 'accepted' : remark;
  };
  await signed(old);
  const stale = Array.from({ length: 80 }, () => signed(old));
  await Promise.any(stale.map(async (result) => /too many/.test(await result) || Promise.reject(new Error('waited'))));
  t.deepEqual(await Promise.all([signed(fresh), scram(fresh)]), ['accepted', 'accepted']);
  t.false((await Promise.all(stale)).includes('accepted'));
});

test('a banned app says so, and so do its refusals', async (t) => {
  const { password, signingKey } = await admin.http('POST /apps', { name: 'rogue' });
  await access.ban({ type: 'user', name: 'rogue' });
  await until(async () => (await admin.http('GET /apps/rogue')).banned);
  t.regex((await run('app list')).text, /rogue +banned/);
  await t.throwsAsync(logIn('rogue', password, signingKey), { message: /^user rogue is banned/ });
  await until(async () => (await admin.http('GET /refusals?user=rogue')).items[0]?.code === 'BANNED');
  await access.unban({ type: 'user', name: 'rogue' });
  await until(async () => !(await admin.http('GET /apps/rogue')).banned);
});
