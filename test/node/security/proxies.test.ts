/** Bans, rules and logins use the address that a trusted proxy reports, and an unknown address passes none of them. */
import { once } from 'node:events';
import { mkdtempSync, rmSync } from 'node:fs';
import { Agent, request } from 'node:http';
import { createConnection } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { connectAsync } from 'mqtt';
import { generate } from 'mqtt-packet';
import { WebSocket } from 'ws';
import { type Client, connect } from '../../../src/client/index.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { TestNode } from '../../../src/testing/test-node.ts';
import { apiClient, basic } from '../../support/http.ts';
import { needs } from '../../support/optional.ts';
import { binaryHeader, sslField, startProxy } from '../../support/proxy.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { takeSlots } from '../../support/slots.ts';
import { STOCK_CLIENTS } from '../../support/stock-clients/index.ts';
import { until } from '../../support/until.ts';

// Only Linux has more than one loopback address by default.
const test = needs('linux');
const [PROXY, INNER_PROXY, BANNED, CLIENT] = ['127.0.0.2', '10.0.0.3', '192.0.2.66', '192.0.2.7'];
const LOGIN = { user: 'admin', password: PASSWORD };
const ENDS = { remoteAddress: CLIENT, remotePort: 1, localAddress: '192.0.2.1', localPort: 1 };
const PORTS = ['native.port', 'admin.port', 'kafka.port', 'mqtt.port', 'mqtt.wsPort', 'amqp.port'] as const;
const data = mkdtempSync(join(tmpdir(), 'callboard-proxies-'));

let node: TestNode;
let admin: Client;
const portOf = (name: (typeof PORTS)[number]): number => node.settings[name] as number;

test.before(async () => {
  const first = await freePorts(PORTS.length);
  await takeSlots(1);
  node = new TestNode(1, {
    ...Object.fromEntries(PORTS.map((name, index) => [name, first + index])),
    data,
    shards: 1,
    'auth.enabled': true,
    'admin.password': PASSWORD,
    'proxy.addresses': `${PROXY},${INNER_PROXY}`,
    'proxy.listeners': 'amqp,kafka,mqtt_ws',
    'proxy.httpListeners': 'admin,mqtt_ws',
    'proxy.headers': 'X-Forwarded-For,X-Forwarded-Proto',
    'proxy.tlsListeners': 'kafka',
    'proxy.certificateListeners': 'mqtt_ws',
  });
  await node.start();
  await node.ready();
  admin = await connect({ server: node.server, ...LOGIN });
  await admin.access().ban({ type: 'address', name: BANNED });
});
test.after.always(async () => {
  await admin?.close();
  await node?.kill();
  rmSync(data, { recursive: true });
});

const from = (address: string, scheme = 'https') => ({ 'x-forwarded-for': address, 'x-forwarded-proto': scheme });

/** Returns the error's code, or `ok`. */
async function ask(agent: Agent, headers: object, method = 'GET', body?: object): Promise<string> {
  const all = { ...basic(LOGIN.user, PASSWORD), ...headers };
  const sent = request(`${node.adminUrl}/api/v1/topics`, { agent, method, headers: all }).end(JSON.stringify(body));
  const [response] = await once(sent, 'response');
  return ((await json(response)) as { error?: { code: string } }).error?.code ?? 'ok';
}

test.serial('each request on a connection of the proxy has its own address and scheme', async (t) => {
  const agent = new Agent({ keepAlive: true, maxSockets: 1, localAddress: PROXY });
  t.teardown(() => agent.destroy());
  for (const [headers, expected] of [
    [from(CLIENT), 'ok'],
    [from(BANNED), 'BANNED'],
    [from(`${CLIENT}, ::ffff:${BANNED}, ${INNER_PROXY}`), 'BANNED'],
    [{ ...from(BANNED), forwarded: `for=${CLIENT}` }, 'BANNED'],
    [from('unknown'), 'BANNED'],
    [from(`127.0.0.1, ${CLIENT}`, 'http'), 'AUTHENTICATION_FAILED'],
    [{ ...from(`${BANNED}, ${CLIENT}`), cookie: 'x'.repeat(32 * 1024) }, 'ok'],
    [{}, 'ok'],
  ] as const)
    t.is(await ask(agent, headers), expected, JSON.stringify(headers).slice(0, 200));
  t.is(await ask(agent, from('[2001:db8::7]:1'), 'POST', { name: 'audited' }), 'ok');
  const api = apiClient(node.adminUrl, basic(LOGIN.user, PASSWORD));
  await until(async () => JSON.stringify(await api('GET /audit')).includes('"address":"2001:db8::7"'));
  t.regex(JSON.stringify(await api('GET /clients')), /"remote":"\[2001:db8::7\]:0"/);
});

test.serial('the headers of any other peer are ignored', async (t) => {
  t.is(await ask(new Agent({ localAddress: '127.0.0.4' }), from(BANNED, 'http')), 'ok');
});

/** A PROXY header names the HTTP proxy, which names the client. */
const BEHIND_TWO = binaryHeader({ ...ENDS, remoteAddress: INNER_PROXY });

async function logInOverWebSocket(
  port: number,
  headers: object,
  login: object = { username: 'admin', password: PASSWORD },
) {
  const options = {
    ...login,
    clientId: 'sensor',
    protocolVersion: 5,
    reconnectPeriod: 0,
    wsOptions: { headers },
  } as const;
  return connectAsync(`ws://127.0.0.1:${port}`, options as never, false).then(
    (client) => client.endAsync().then(() => 'ok'),
    ({ message }) => message.replace('Connection refused: ', ''),
  );
}

test.serial('a WebSocket client has the address and scheme in the headers, however many precede them', async (t) => {
  const port = await startProxy(t, portOf('mqtt.wsPort'), BEHIND_TWO);
  const filler = Object.fromEntries(Array.from({ length: 2_500 }, (_, index) => [`a${index}`, '']));
  t.is(await logInOverWebSocket(port, { ...filler, ...from(CLIENT) }), 'ok');
  t.is(await logInOverWebSocket(port, from(BANNED)), 'Banned');
  t.is(await logInOverWebSocket(port, from(CLIENT, 'http')), 'Bad User Name or Password');
  t.is(await logInOverWebSocket(port, {}), 'Bad User Name or Password');
  const direct = await startProxy(t, portOf('mqtt.wsPort'), binaryHeader({ ...ENDS, remoteAddress: BANNED }, true));
  t.is(await logInOverWebSocket(direct, from(CLIENT)), 'Banned');
});

test.serial("a page of the broker's own origin may connect if the proxy reports TLS", async (t) => {
  const admits = async (header: Buffer, scheme: string): Promise<boolean> => {
    const headers = { ...from(CLIENT, scheme), host: 'broker.invalid', 'user-agent': 'Mozilla/5.0' };
    const url = `ws://127.0.0.1:${await startProxy(t, portOf('mqtt.wsPort'), header)}`;
    const socket = new WebSocket(url, 'mqtt', { origin: `${scheme}://broker.invalid`, headers });
    t.teardown(() => socket.terminate());
    return once(socket, 'open').then(Boolean, () => false);
  };
  t.true(await admits(BEHIND_TWO, 'https'));
  t.false(await admits(BEHIND_TWO, 'http'));
});

test.serial('a certificate logs in if the proxy has verified it, and it is that of the client', async (t) => {
  await admin.access().addRules([{ user: 'sensor', action: 'all', type: 'mqttClient', name: 'sensor' }]);
  const logIn = async (remoteAddress: string, verification: number, headers = {}) => {
    const header = binaryHeader({ ...ENDS, remoteAddress }, sslField(7, verification, 'sensor'));
    return logInOverWebSocket(await startProxy(t, portOf('mqtt.wsPort'), header), headers, {});
  };
  t.is(await logIn(CLIENT, 0), 'ok');
  t.is(await logIn(CLIENT, 10), 'Not authorized');
  t.is(await logIn(INNER_PROXY, 0, from(CLIENT)), 'Not authorized');
  t.regex(await logIn(INNER_PROXY, 0, from(CLIENT, 'http')), /403|Couldn't connect/);
});

test.serial(
  'only a listener that is declared to be behind TLS takes a password after a version 1 header',
  async (t) => {
    const logIn = async (protocol: 'kafka' | 'amqp', header: string) => {
      const addresses = [`127.0.0.1:${await startProxy(t, portOf(`${protocol}.port`), header)}`];
      const options = { addresses, login: LOGIN, topic: 'a', group: 'a', timeoutMs: 30_000, onError: t.log };
      const client = await STOCK_CLIENTS[protocol]({ ...options, kafka: { mechanism: 'plain' } });
      await client.close();
    };
    const header = `PROXY TCP4 ${CLIENT} 192.0.2.1 1 1\r\n`;
    await logIn('kafka', header);
    await t.throwsAsync(logIn('amqp', header), { message: /need TLS/ });
    // The proxy's own address is local, and is not banned.
    await t.throwsAsync(logIn('kafka', 'PROXY UNKNOWN\r\n'), { message: /banned/ });
    await t.throwsAsync(logIn('amqp', 'PROXY UNKNOWN\r\n'), { message: /need TLS/ });
  },
);

test.serial('a required certificate binds a client that has none, whether or not it bypasses the proxy', async (t) => {
  const first = await freePorts(PORTS.length);
  const strict = new TestNode(1, {
    ...node.settings,
    ...Object.fromEntries(PORTS.map((name, index) => [name, first + index])),
    data: mkdtempSync(join(data, 'strict-')),
    'mqtt.clientCertificates': 'required',
    'mqtt.allowAnonymous': true,
    'auth.allowCleartext': true,
    'proxy.tlsListeners': 'mqtt',
  });
  t.teardown(() => strict.kill());
  await strict.start();
  await strict.ready();
  const [port, wsPort] = [strict.settings['mqtt.port'], strict.settings['mqtt.wsPort']] as [number, number];
  const through = (tls: boolean | number[]) => startProxy(t, wsPort, binaryHeader(ENDS, tls));
  t.is(await logInOverWebSocket(await through(sslField(7, 0, 'sensor')), {}), 'ok');
  for (const other of [wsPort, await through(false), await through(true)])
    for (const login of [undefined, {}]) t.is(await logInOverWebSocket(other, {}, login), 'Bad User Name or Password');
  const plain = connectAsync(
    `mqtt://127.0.0.1:${port}`,
    { username: 'admin', password: PASSWORD, reconnectPeriod: 0 },
    false,
  );
  await t.throwsAsync(plain, { message: /Bad username/ });
});

test.serial('a local client that resets its connection before the node accepts it is not local', async (t) => {
  const publish = Buffer.concat([
    generate({ cmd: 'connect', clientId: 'reset', username: 'admin', password: Buffer.from(PASSWORD) }),
    generate({ cmd: 'publish', topic: 'a', payload: 'a', qos: 0, dup: false, retain: false }),
  ]);
  node.pause();
  const socket = createConnection(portOf('mqtt.port'), '127.0.0.1');
  await new Promise((resolve) => socket.write(publish, resolve));
  await once(socket.resetAndDestroy(), 'close');
  node.resume();
  t.regex(await until(() => /.*"client":"reset".*/.exec(node.log)?.[0]), /"remote":"unknown".*need TLS/);
});
