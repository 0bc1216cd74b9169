/** MQTT logins on a real node: an HTTP service, a plugin, SCRAM, imported hashes and anonymous clients. */
import { createHash, pbkdf2Sync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { connectAsync } from 'mqtt';
import { issue } from '../../../runtime/net/certificates.ts';
import { scramHmac, scramKeys, xor } from '../../../src/client/network/scram-keys.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { type ConnectOptions, Wire } from '../../support/mqtt-wire.ts';
import { PASSWORD, secureNode } from '../../support/secure-node.ts';
import { until } from '../../support/until.ts';

const CACHE_MS = 1_000;
const [NOT_AUTHORIZED, BAD_CREDENTIALS, UNAVAILABLE] = [0x87, 0x86, 0x88];
const OWN_NAMES = [
  { permission: 'allow', action: 'all', topic: 'fleet/%c/#' },
  { permission: 'deny', action: 'all', topic: '#' },
];

const questions: Record<string, unknown>[] = [];
let isDown = false;
const service = createServer(async (request, response) => {
  const question = (await json(request)) as Record<string, unknown>;
  questions.push({ ...question, authorization: request.headers.authorization });
  const isKnown = question.password === 'outside' || question.certificate === 'known-device';
  response.writeHead(isDown ? 503 : 200).end(JSON.stringify({ result: isKnown ? 'allow' : 'deny', acl: OWN_NAMES }));
}).listen(0, '127.0.0.1');
await once(service, 'listening');

const folder = mkdtempSync(join(tmpdir(), 'callboard-logins-'));
writeFileSync(
  join(folder, 'badges.js'),
  `const rules = [{ action: 'read', type: 'mqttClient', name: '%c' }, { action: 'all', type: 'mqtt', name: 'badges/%u' }];
   export default {
     name: 'badges',
     authenticate: ({ user, password, clientId }) => {
       if (password === 'fleet') return { user, rules: [{ action: 'write', type: 'mqtt', name: 'fleet/%c/#' }] };
       if (password === 'throw') throw new Error('thrown on request');
       return password === 'badge' ? { user: clientId, rules } : undefined;
     },
     identify: ({ certificate }) => (certificate === 'badge' ? { user: 'holder', rules } : undefined),
   };`,
);
const tlsPort = await freePorts();
const wsPort = await freePorts();
const wssPort = await freePorts();
const secure = await secureNode({
  'mqtt.port': 0,
  'mqtt.tlsPort': tlsPort,
  'mqtt.wsPort': wsPort,
  'mqtt.wssPort': wssPort,
  'mqtt.allowAnonymous': true,
  'auth.httpUrl': `http://127.0.0.1:${(service.address() as AddressInfo).port}/login`,
  'auth.httpToken': 'from-the-broker',
  'auth.httpCacheMs': CACHE_MS,
  'auth.httpStaleMs': 3_600_000,
  plugins: join(folder, 'badges.js'),
});
const port = secure.node.listeners?.find(({ name }) => name === 'mqtt')?.port as number;
const wires: Wire[] = [];
test.after.always(async () => {
  for (const { socket } of wires) socket.destroy();
  await secure.stop();
  service.close();
  rmSync(folder, { recursive: true });
});

async function login(username: string | undefined, password: string | undefined, options: ConnectOptions = {}) {
  const credentials = { ...(username && { username }), ...(password && { password: Buffer.from(password) }) };
  wires.push(await Wire.connect(port, { ...credentials, ...options }));
  return wires.at(-1) as Wire;
}
const codeOf = async (...given: Parameters<typeof login>) => (await login(...given)).connack.reasonCode;
// The plugin starts in the background.
test.before(() => until('the plugin', async () => (await codeOf('any', 'badge', { clientId: 'b0' })) === 0));

test.serial('the service sees who connects, and its rules apply to the login and its will', async (t) => {
  await secure.addUser('watcher', 'read mqtt fleet/#', 'read mqttClient');
  const watcher = await login('watcher', PASSWORD);
  t.is(await watcher.subscribe('#'), 1);
  const will = { topic: 'fleet/d1/gone', payload: Buffer.from('yes') };
  const device = await login('device', 'outside', { clientId: 'd1', will });
  t.deepEqual(questions.at(-1), {
    username: 'device',
    password: 'outside',
    clientid: 'd1',
    address: '127.0.0.1',
    encrypted: false,
    authorization: 'Bearer from-the-broker',
  });
  t.deepEqual(
    [await device.publish('fleet/d2/x', 'no'), await device.publish('fleet/d1/x', 'yes')],
    [NOT_AUTHORIZED, 0],
  );
  t.deepEqual(
    [await device.subscribe('fleet/d2/#'), await device.subscribe('$share/all/fleet/#')],
    [NOT_AUTHORIZED, NOT_AUTHORIZED],
  );
  device.socket.destroy();
  t.deepEqual(await watcher.take(2), ['fleet/d1/x=yes', 'fleet/d1/gone=yes']);
  t.is(await codeOf('device', 'wrong'), BAD_CREDENTIALS);
  t.is(await codeOf('watcher', 'outside'), BAD_CREDENTIALS, 'the service cannot override an account');
});

test.serial('mqtt.wssPort accepts only TLS, and mqtt.wsPort then stays plain', async (t) => {
  const options = { ca: secure.tls.ca, username: 'browser', password: 'outside', reconnectPeriod: 0 };
  for (const [clientId, port] of Object.entries({ wss: wssPort, ws: wsPort })) {
    const client = await connectAsync(`${clientId}://127.0.0.1:${port}`, { ...options, clientId }, false);
    t.teardown(() => client.endAsync(true));
    t.like(questions.at(-1), { clientid: clientId, encrypted: clientId === 'wss' });
    await client.subscribeAsync(`fleet/${clientId}/echo`);
    const received = new Promise((resolve) => client.once('message', (_, payload) => resolve(String(payload))));
    await client.publishAsync(`fleet/${clientId}/echo`, 'hello', { qos: 1 });
    t.is(await received, 'hello');
  }
  await t.throwsAsync(connectAsync(`ws://127.0.0.1:${wssPort}`, options, false));
});

test.serial('a wildcard is granted if a part of it may be read, and the rest is withheld', async (t) => {
  await secure.addUser('dash', 'read mqtt home/#', 'read mqttClient');
  await secure.access.addRules([{ effect: 'deny', user: 'dash', action: 'read', type: 'mqtt', name: 'home/secret/#' }]);
  const [admin, dash] = [await login('admin', PASSWORD), await login('dash', PASSWORD)];
  await admin.publish('home/secret/kept', 'x', { retain: true });
  t.deepEqual([await dash.subscribe('#'), await dash.subscribe('home/secret/+')], [1, NOT_AUTHORIZED]);
  for (const name of ['garden', 'home/secret/code', 'home/lamp']) await admin.publish(name, 'x');
  t.deepEqual(await dash.take(), ['home/lamp=x']);
  await dash.expectNothing();
});

test.serial('while the service is down, remembered logins work and others are told to retry', async (t) => {
  t.teardown(() => {
    isDown = false;
  });
  t.is(await codeOf('meter', 'outside', { clientId: 'm1' }), 0);
  await sleep(CACHE_MS);
  isDown = true;
  const asked = questions.length;
  t.is(await codeOf('meter', 'outside', { clientId: 'm1' }), 0);
  t.is(questions.length, asked + 1);
  t.is(await codeOf('meter', 'outside', { clientId: 'm2' }), UNAVAILABLE);
  t.is(await codeOf('admin', PASSWORD), 0);
});

test.serial('a plugin and the service decide on certificates, on the TLS port beside the plain one', async (t) => {
  const publishes = async (name: string, topic: string) => {
    const { cert, key } = issue(name, secure.authority);
    const options = { ...secure.tls, cert, key, clientId: 'c1', protocolVersion: 5, reconnectPeriod: 0 } as const;
    const client = await connectAsync(`mqtts://localhost:${tlsPort}`, options);
    await client.publishAsync(topic, 'x', { qos: 1 }).finally(() => client.endAsync());
  };
  await publishes('known-device', 'fleet/c1/x');
  await publishes('badge', 'badges/holder');
  await t.throwsAsync(publishes('badge', 'badges/other'), { message: /Not authorized/ });
  await t.throwsAsync(publishes('stranger', 'fleet/c1/x'), { message: /Bad User Name/ });
  t.is(await (await login('any', 'badge', { clientId: 'b1' })).publish('badges/b1', 'x'), 0);
});

test.serial("a plugin's MQTT rule includes the client id, unless a stored rule limits the user's ids", async (t) => {
  t.is(await (await login('van', 'fleet', { clientId: 'v1' })).publish('fleet/v1/x', 'x'), 0);
  await secure.access.addRules([{ user: 'van', action: 'read', type: 'mqttClient', name: '%u' }]);
  t.is(await codeOf('van', 'fleet', { clientId: 'v2' }), NOT_AUTHORIZED);
  t.is(await codeOf('van', 'fleet', { clientId: 'van' }), 0);
});

test.serial('an error in a plugin fails only its own login', async (t) => {
  const codes = ['throw', 'badge'].map((password) => codeOf('any', password, { clientId: password }));
  t.deepEqual(await Promise.all(codes), [UNAVAILABLE, 0]);
  t.like(await secure.admin.admin().listPlugins(), [{ state: 'running', restarts: 0 }]);
});

test.serial('an anonymous client has the rights of ANONYMOUS, and a name needs a password', async (t) => {
  await secure.access.addRules([
    { user: 'ANONYMOUS', action: 'read', type: 'mqttClient', name: '*' },
    { user: 'ANONYMOUS', action: 'write', type: 'mqtt', name: 'public' },
  ]);
  const guest = await login(undefined, undefined);
  t.deepEqual([await guest.publish('public', 'x'), await guest.publish('home/lamp', 'x')], [0, NOT_AUTHORIZED]);
  t.is(await codeOf('admin', undefined), NOT_AUTHORIZED);
  await t.throwsAsync(secure.open({}), { code: 'AUTHENTICATION_REQUIRED' });
});

test.serial('an imported hash is the password until a new one is set', async (t) => {
  const salt = Buffer.from('twelve bytes');
  const hashes = {
    old: `$6$${salt.toString('base64')}$${createHash('sha512').update('pässword').update(salt).digest('base64')}`,
    new: `$7$101$${salt.toString('base64')}$${pbkdf2Sync('pässword', salt, 101, 64, 'sha512').toString('base64')}`,
  };
  const assigned = { clientId: '' };
  for (const [user, passwordHash] of Object.entries(hashes)) {
    await secure.access.addUser(user, { passwordHash });
    t.deepEqual(
      [await codeOf(user, 'pässword', assigned), await codeOf(user, 'password', assigned)],
      [0, BAD_CREDENTIALS],
    );
  }
  await secure.access.alterUser('new', { password: PASSWORD });
  t.deepEqual(
    [await codeOf('new', PASSWORD, assigned), await codeOf('new', 'pässword', assigned)],
    [0, BAD_CREDENTIALS],
  );
  await t.throwsAsync(secure.access.addUser('bad', { passwordHash: 'plain' }), { message: /mosquitto_passwd/ });
});

const METHOD = 'SCRAM-SHA-256';
const auth = (text: string) => ({ authenticationMethod: METHOD, authenticationData: Buffer.from(text) });

/** Answers the server's challenge, and returns the signature that the server must then send. */
async function prove(wire: Wire, user: string, password: string): Promise<string> {
  const challenge = String((await wire.next('auth')).properties?.authenticationData);
  const [nonce, salt = '', iterations] = challenge.split(',').map((field) => field.slice(2));
  const keys = scramKeys(METHOD, pbkdf2Sync(password, Buffer.from(salt, 'base64'), Number(iterations), 32, 'sha256'));
  const transcript = `n=${user},r=nonce,${challenge},c=biws,r=${nonce}`;
  const proof = xor(keys.clientKey, scramHmac(METHOD, keys.storedKey, transcript)).toString('base64');
  wire.send({ cmd: 'auth', reasonCode: 0x18, properties: auth(`c=biws,r=${nonce},p=${proof}`) });
  return `v=${scramHmac(METHOD, keys.serverKey, transcript).toString('base64')}`;
}

function startScram(user: string): Wire {
  const wire = new Wire(port);
  wires.push(wire);
  wire.send({
    cmd: 'connect',
    protocolVersion: 5,
    clientId: '',
    clean: true,
    properties: auth(`n,,n=${user},r=nonce`),
  });
  return wire;
}

test.serial('a client logs in with SCRAM, and again later as the same user', async (t) => {
  await secure.addUser('scram', 'all mqtt scram/#');
  const wire = startScram('scram');
  const signature = await prove(wire, 'scram', PASSWORD);
  t.like(await wire.next('connack'), { reasonCode: 0, properties: auth(signature) });
  wire.send({ cmd: 'auth', reasonCode: 0x19, properties: auth('n,,n=scram,r=nonce') });
  const again = await prove(wire, 'scram', PASSWORD);
  t.like(await wire.next('auth'), { reasonCode: 0, properties: auth(again) });
  t.deepEqual([await wire.publish('scram/x', 'x'), await wire.publish('other', 'x')], [0, NOT_AUTHORIZED]);
  wire.send({ cmd: 'auth', reasonCode: 0x19, properties: auth('n,,n=admin,r=nonce') });
  await prove(wire, 'admin', PASSWORD);
  t.is(await wire.closed(), NOT_AUTHORIZED);
});

test.serial('a SCRAM login fails for a wrong password, another method and packets out of turn', async (t) => {
  const wrong = startScram('scram');
  await prove(wrong, 'scram', 'wrong');
  t.is(await wrong.closed(), BAD_CREDENTIALS);
  for (const packet of [
    wrong.message('scram/x', 'early'),
    { cmd: 'auth', reasonCode: 0x19, properties: auth('') },
    { cmd: 'auth', reasonCode: 0x18, properties: { authenticationMethod: 'SCRAM-SHA-512' } },
  ] as const) {
    const wire = startScram('scram');
    await wire.next('auth');
    wire.send(packet);
    t.is(await wire.closed(), 0x82);
  }
  t.is(await codeOf(undefined, undefined, { properties: { authenticationMethod: 'GS2-KRB5' } }), 0x8c);
});

test('a password stops working as soon as its change is acknowledged', async (t) => {
  const access = secure.admin.access();
  const passwordOf = (round: number): string => `${PASSWORD} ${round}`;
  await access.addUser('changing', { password: passwordOf(0), admin: true });
  for (let round = 0; round < 3; round++) {
    t.is(await codeOf('changing', passwordOf(round)), 0);
    await access.alterUser('changing', { password: passwordOf(round + 1) });
    t.is(await codeOf('changing', passwordOf(round)), BAD_CREDENTIALS);
  }
});
