/** Logins, revocation, transports, the CLI and the audit log, against a real node. */
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { get } from 'node:https';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import test from 'ava';
import { UnsecuredJWT } from 'jose';
import { connectAsync } from 'mqtt';
import { WebSocket } from 'ws';
import { issue } from '../../../runtime/net/certificates.ts';
import { cli } from '../../../src/cli/index.ts';
import { checkTransports } from '../../../src/node/security/transports.ts';
import { resolveSettings, thisMachine } from '../../../src/settings/config.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { needs } from '../../support/optional.ts';
import { firstValue, JWT_SECRET, PASSWORD, rule, tokenFor } from '../../support/secure-node.ts';
import {
  access,
  addUser,
  admin,
  DENIED,
  hasQuic,
  mqttPort,
  open,
  order,
  port,
  root,
  secure,
  tls,
} from '../../support/security/listeners.ts';
import { until } from '../../support/until.ts';

const FAILED = { code: 'AUTHENTICATION_FAILED' };
const REQUIRED = { code: 'AUTHENTICATION_REQUIRED' };

test.serial(
  'the client logs in with each password mechanism, and fails at once without valid credentials',
  async (t) => {
    const login = await addUser('a=b,c', 'read topic orders');
    await t.throwsAsync(open({}), REQUIRED);
    for (const mechanism of ['PLAIN', 'SCRAM-SHA-256', 'SCRAM-SHA-512'] as const) {
      await t.throwsAsync(open({ ...login, mechanism, password: 'wrong' }), FAILED);
      t.is(await firstValue(await open({ ...login, mechanism }), 'orders'), 'first');
    }
  },
);

test.serial('expired, unsigned and wrongly signed tokens are refused', async (t) => {
  const unsigned = new UnsecuredJWT({ sub: 'admin' }).setExpirationTime('1h').encode();
  for (const token of [
    await tokenFor('admin', -5),
    unsigned,
    await tokenFor('admin', 60, `${JWT_SECRET}!`),
    'callboard-service.e30.x',
  ])
    await t.throwsAsync(open({ token }), FAILED);
  await t.throwsAsync((await open({ token: await tokenFor('admin') })).access().users(), { code: 'ACCESS_DENIED' });
});

test.serial('the client renews a token before it expires', async (t) => {
  let tokens = 0;
  const client = await open({ token: () => tokenFor('renewing', tokens++ === 0 ? 3 : 600) });
  await until(() => tokens >= 2);
  t.deepEqual(await client.admin().listTopics(), []);
});

test.serial('only a certificate from the configured authority identifies a client', async (t) => {
  await access.addRules([rule('device', 'read topic orders')]);
  t.is(await firstValue(await open({ tls: { ...tls, ...issue('device', secure.authority) } }), 'orders'), 'first');
  await t.throwsAsync(open({ tls: { ...tls, ...issue('device', issue('another authority')) } }), REQUIRED);
});

test.serial('removing a rule stops an open producer and a waiting reader', async (t) => {
  const rights = ['read topic orders', 'write topic orders'];
  const client = await open(await addUser('revoked', 'describe topic', ...rights));
  const producer = client.producer();
  const messages = client.reader({ topic: 'orders' })[Symbol.asyncIterator]();
  await producer.send(order);
  await messages.next();
  await messages.next();
  await access.removeRules(rights.map((right) => rule('revoked', right)));
  await admin.producer().send(order);
  await t.throwsAsync(messages.next(), DENIED);
  await t.throwsAsync(producer.send(order), DENIED);
});

test.serial('a ban, a new password and a deletion end existing logins', async (t) => {
  const login = await addUser('ended');
  const ban = { type: 'user', name: 'ended' } as const;
  const steps = [
    ['BANNED', () => access.ban(ban), () => access.unban(ban)],
    [REQUIRED.code, () => access.alterUser('ended', { password: PASSWORD })],
    [REQUIRED.code, () => access.deleteUser('ended')],
  ] as const;
  for (const [code, change, undo] of steps) {
    const client = await open(login);
    await change();
    await t.throwsAsync(client.admin().listTopics(), { code });
    await client.close();
    await undo?.();
  }
  await t.throwsAsync(access.deleteUser('admin'), { message: /last administrator/ });
  await t.throwsAsync(access.ban({ type: 'address', name: '127.0.0.0/8' }), { message: /lock out/ });
});

test.serial('topic modes bind administrators too', async (t) => {
  await access.setTopicMode('orders', 'read-only');
  await t.throwsAsync(admin.producer().send(order), { message: /read-only/ });
  t.is(await firstValue(admin, 'orders'), 'first');
  await access.setTopicMode('orders', 'write-only');
  await t.throwsAsync(firstValue(admin, 'orders'), { message: /write-only/ });
  await access.setTopicMode('orders', 'read-write');
});

test.serial('the CLI manages users and rights, and the audit log records that without secrets', async (t) => {
  const run = async (line: string, exitCode = 0): Promise<string> => {
    const console = testConsole(`${PASSWORD}\n`, {
      CALLBOARD_SERVER: secure.server,
      CALLBOARD_CA: secure.settings['tls.ca'],
      CALLBOARD_USER: 'admin',
      CALLBOARD_PASSWORD: PASSWORD,
    });
    t.is(await cli(line.split(' '), testDependencies(), console), exitCode, `${line}: ${console.err()}`);
    return console.out() + console.err();
  };
  await run('user add billing --password-stdin');
  t.regex(await run('pub orders hello --user billing', 4), /billing has no \w+ right/);
  await run('acl allow billing read,write ord*');
  await run('pub orders hello --user billing');
  await run(`topic list --user billing --password-file ${secure.file('notepad.txt', `\uFEFF${PASSWORD}\r\n`)}`);
  await run('acl allow billing create,write,read callboard-bench-*');
  const bench = 'bench --rate 10 --warmup 0 --duration 100ms --user billing';
  t.regex(await run(bench, 1), /end-to-end.*Run "callboard topic delete callboard-bench-/s);
  await run('acl allow billing delete callboard-bench-*');
  await run(bench);
  await run('acl remove billing create,write,read,delete callboard-bench-*');
  t.regex(await run('sub orders --group g --count 1 --user billing', 4), /no read right on group g/);
  t.regex(await run('acl topic orders'), /producers +admin, billing\n/);
  await run('acl remove billing write ord*');
  t.like(JSON.parse(await run('acl list billing --json')), [{ action: 'read', name: 'ord', prefix: true }, undefined]);
  await run('acl allow billing fly orders', 2);
  await run('ban add 192.0.2.0/24 --for 1h');
  t.regex(await run('ban list'), /192.0.2.0/);
  await run('user alter billing --admin --user billing', 4);
  t.regex(await run('user list'), /billing +false/);
  t.regex(await run('audit'), /admin .*alterUser .*ok .*"billing".*\n(.*\n)*.*billing .*alterUser .*ACCESS_DENIED/);
  t.false(readFileSync(join(secure.node.folder, 'audit.log'), 'utf8').includes(PASSWORD));
});

test.serial('the CLI suggests --ca for a certificate that it does not trust', async (t) => {
  const console = testConsole();
  t.is(await cli(['status', '--server', `tls://${secure.server}`], testDependencies(), console), 3);
  t.regex(console.err(), /private authority with --ca/);
});

test.serial('the admin API is served over HTTPS and reads messages through the secured node', async (t) => {
  const [response] = await once(
    get({
      ...secure.node.admin,
      ...tls,
      agent: false,
      auth: `admin:${PASSWORD}`,
      path: '/api/v1/topics/orders/messages',
    }),
    'response',
  );
  t.regex(await text(response), /first/);
});

for (const [scheme, need] of [['tls'], ['wss'], ['quic', 'quic']] as const)
  needs(need).serial(`${scheme} carries large messages, and the client verifies the certificate`, async (t) => {
    const server = `${scheme}://127.0.0.1:${scheme === 'tls' ? secure.node.native.port : port}`;
    const client = await open({ ...root, server });
    const value = Array.from({ length: 130_000 }, (_, index) => index).join();
    await client.producer().send({ topic: scheme, value });
    t.true((await firstValue(client, scheme)) === value);
    await t.throwsAsync(open({ ...root, server, password: 'wrong' }), FAILED);
    for (const wrong of [{ ca: issue('another authority').cert }, { ...tls, servername: 'other.invalid' }])
      await t.throwsAsync(open({ ...root, server, tls: wrong, connectTimeoutMs: 700 }), { code: 'DISCONNECTED' });
  });

test.serial('a WebSocket from a foreign page, a text message and an oversized message are refused', async (t) => {
  const url = `wss://127.0.0.1:${port}`;
  await t.throwsAsync(once(new WebSocket(url, { ...tls, origin: 'https://example.invalid' }), 'open'), {
    message: /403/,
  });
  for (const message of ['text', Buffer.alloc(200_000)]) {
    const websocket = new WebSocket(url, { ...tls, origin: 'http://localhost:3000' });
    await once(websocket, 'open');
    websocket.on('message', () => t.fail('the message reached the protocol')).send(message);
    await once(websocket, 'close');
  }
});

test.serial('a missing QUIC package is reported with the remedy', async (t) => {
  const { settings } = resolveSettings({
    flags: { ...secure.settings, 'native.quicPort': port },
    machine: thisMachine(),
  });
  await t.throwsAsync(
    checkTransports(settings, () => Promise.reject(new Error('not found'))),
    { message: /native.quicPort .*npm install @matrixai/ },
  );
});

for (const scheme of ['mqtts', 'wss'])
  test.serial(`an MQTT client over ${scheme} uses the same accounts and rules`, async (t) => {
    const url = `${scheme}://127.0.0.1:${scheme === 'wss' ? mqttPort : secure.node.listeners?.find(({ name }) => name === 'mqtt')?.port}`;
    const options = {
      ...tls,
      username: scheme,
      password: PASSWORD,
      clientId: scheme,
      protocolVersion: 5,
      reconnectPeriod: 0,
    } as const;
    await addUser(scheme, 'all mqtt users/%u/#', `read mqttClient ${scheme}`);
    await t.throwsAsync(connectAsync(url, { ...options, password: 'wrong' }), { message: /password/i });
    await t.throwsAsync(connectAsync(url, { ...options, clientId: 'other' }), { message: /not authorized/i });
    const client = await connectAsync(url, options);
    t.teardown(() => client.endAsync(true));
    const received = new Promise((resolve) => client.once('message', resolve));
    await t.throwsAsync(client.subscribeAsync('users/other/#'), { message: /not authorized/i });
    await client.subscribeAsync(`users/${scheme}/#`);
    await t.throwsAsync(client.publishAsync('users/other/a', '', { qos: 1 }), { message: /not authorized/i });
    await client.publishAsync(`users/${scheme}/a`, 'hello', { qos: 1 });
    t.is(await received, `users/${scheme}/a`);
  });

test.serial('a renewed certificate is served without a restart, and open connections continue', async (t) => {
  const authority = issue('next authority');
  const renewed = issue('node', authority);
  secure.file('cert.pem', renewed.cert);
  secure.file('key.pem', renewed.key);
  for (const server of [secure.server, ...(hasQuic ? [`quic://127.0.0.1:${port}`] : [])])
    t.true((await open({ ...root, server, tls: { ca: authority.cert }, connectTimeoutMs: 60_000 })).connected);
  await t.notThrowsAsync(access.users());
});
