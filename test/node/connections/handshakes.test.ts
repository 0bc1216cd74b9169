/** The PROXY protocol on every TCP listener of a real node, WebSocket origins, and the gRPC port's detection of TLS. */
import { once } from 'node:events';
import { connect as connectHttp2 } from 'node:http2';
import { connect } from 'node:net';
import { connect as connectTls } from 'node:tls';
import test from 'ava';
import { WebSocket } from 'ws';
import { resolveSettings } from '../../../src/settings/config.ts';
import { available, realTarget, removeTargets } from '../../support/connections/real-target.ts';
import { greeted } from '../../support/connections/suite.ts';
import { apiClient } from '../../support/http.ts';
import { needs } from '../../support/optional.ts';
import { binaryHeader, startProxy } from '../../support/proxy.ts';

const TCP = available.map(({ name }) => name).filter((name) => !name.endsWith('_quic'));
const ends = (remotePort: number) => ({
  remoteAddress: '192.0.2.7',
  remotePort,
  localAddress: '192.0.2.1',
  localPort: 1,
});
// Only Linux has more than one loopback address by default.
const onLinux = needs('linux');

let target: Awaited<ReturnType<typeof realTarget>>;
test.before(async () => {
  target = await realTarget({
    'proxy.listeners': [...TCP, 'admin'].join(),
    'proxy.addresses': '127.0.0.2/31',
    'audit.enabled': 'true',
  });
});
test.after.always(removeTargets);

const remotes = async (): Promise<string[]> =>
  (await apiClient(target.adminUrl)('GET /clients?limit=500')).items.map(({ remote }: { remote: string }) => remote);

for (const [index, name] of TCP.entries())
  onLinux.serial(`${name}: a client behind a listed proxy has its own address`, async (t) => {
    const header = index % 2 ? binaryHeader(ends(index)) : `PROXY TCP4 192.0.2.7 192.0.2.1 ${index} 1\r\n`;
    const peer = await target.connect(name, await startProxy(t, target.portOf(name), header));
    await (await greeted(target, name, peer)).call();
    t.true((await remotes()).includes(`192.0.2.7:${index}`));
    peer.destroy();
  });

onLinux.serial('health checks of every listener leave no log line and no error', async (t) => {
  const { node } = target;
  const troubles = async () =>
    (await apiClient(target.adminUrl).metrics()).match(/^\w*(error|refus|fail|reject)\w*\S* [1-9].*/gm);
  const [logged, counted] = [node.log.length, await troubles()];
  const own = binaryHeader(ends(1)).fill(0x20, 12, 13);
  const ports = [...TCP.map(target.portOf), Number(new URL(target.adminUrl).port)];
  const check = async (port: number, header: Buffer | string, resets: boolean): Promise<void> => {
    const socket = connect({ host: '127.0.0.1', port, localAddress: '127.0.0.2' }).on('error', () => {});
    await new Promise((resolve) => socket.write(header, resolve));
    if (resets) await once(socket.resetAndDestroy(), 'close');
    else socket.end().resume().unref();
  };
  // A paused node finds each connection already reset when it accepts it.
  for (const isPaused of [true, false]) {
    if (isPaused) node.pause();
    for (const port of ports)
      for (const header of ['', own, 'PROXY UNKNOWN\r\n', 'PROXY TCP4 127.0.0.2 127.0.0.1 1 1\r\n'])
        for (const resets of [true, false]) await check(port, header, resets);
    node.resume();
  }
  for (const name of ['outside', 'mqtt_tls', 'mqtt_wss', 'amqp_tls', 'rocketmq_grpc'] as const) {
    const socket = connect(target.portOf(name), '127.0.0.1').on('error', () => {});
    await once(
      connectTls({ socket, rejectUnauthorized: false }).on('error', () => {}),
      'secureConnect',
    );
    socket.resetAndDestroy();
  }
  for (const name of TCP) (await greeted(target, name)).peer.destroy();
  t.is(node.log.slice(logged), '');
  t.deepEqual(await troubles(), counted);
});

onLinux.serial('a header from another address, a missing one and a malformed one close the connection', async (t) => {
  for (const [header, from] of [[binaryHeader(ends(1)), '127.0.0.4'], [''], ['PROXY TCP4 nowhere\r\n']] as const) {
    const peer = await target.connect('mqtt', await startProxy(t, target.portOf('mqtt'), header, from));
    await t.throwsAsync(greeted(target, 'mqtt', peer), { message: /closed/ });
  }
});

onLinux.serial('the native and admin ports serve a listed address without a header', async (t) => {
  const peer = await target.connect('native', await startProxy(t, target.portOf('native'), ''));
  await greeted(target, 'native', peer);
  peer.destroy();
  const port = await startProxy(t, Number(new URL(target.adminUrl).port), '');
  t.is((await fetch(`http://127.0.0.1:${port}/health/live`)).status, 200);
});

onLinux.serial('the audit log has the address in the header of an admin connection', async (t) => {
  const port = await startProxy(t, Number(new URL(target.adminUrl).port), binaryHeader(ends(1)));
  const api = apiClient(`http://127.0.0.1:${port}`);
  await api('POST /bans', { type: 'user', name: 'nobody' });
  t.regex(JSON.stringify(await api('GET /audit')), /"address":"192\.0\.2\.7"/);
});

test.serial(
  "a WebSocket client may give the broker's own address as its origin, unless it may be a page",
  async (t) => {
    const admits = async (listener: 'mqtt_ws' | 'mqtt_wss', host: string, origin: string, headers = {}) => {
      const url = `${listener.slice('mqtt_'.length)}://127.0.0.1:${target.portOf(listener)}`;
      const socket = new WebSocket(url, 'mqtt', { origin, headers: { host, ...headers }, rejectUnauthorized: false });
      t.teardown(() => socket.terminate());
      return once(socket, 'open').then(Boolean, () => false);
    };
    const browser = { 'user-agent': 'Mozilla/5.0' };
    t.true(await admits('mqtt_ws', '192.0.2.7:8083', 'https://192.0.2.7:8083', browser));
    t.true(await admits('mqtt_ws', 'broker.invalid:80', 'http://Broker.invalid'));
    t.true(await admits('mqtt_wss', 'broker.invalid', 'https://broker.invalid', browser));
    t.false(await admits('mqtt_ws', 'rebound.invalid:8083', 'http://rebound.invalid:8083', browser));
    t.false(await admits('mqtt_ws', '192.0.2.7:8083', 'http://192.0.2.7:8080'));
  },
);

test.serial('the gRPC port takes TLS beside plain text', async (t) => {
  for (const scheme of ['http', 'https']) {
    const session = connectHttp2(`${scheme}://localhost:${target.portOf('rocketmq_grpc')}`, {
      rejectUnauthorized: false,
    });
    await t.notThrowsAsync(once(session, 'remoteSettings'));
    session.destroy();
  }
});

test('listener settings that cannot be honoured are refused', (t) => {
  const machine = { cores: 2, memoryBytes: 2 ** 32, terminal: false };
  const behindHttp = { 'proxy.httpListeners': 'admin', 'proxy.addresses': '::1' };
  for (const [flags, message] of [
    [{ 'mqtt.tlsPort': 8883 }, /mqtt.tlsPort.*needs tls.cert/],
    [{ 'proxy.listeners': 'mqtt' }, /must be set together with proxy.listeners/],
    [{ 'proxy.listeners': 'mqtt_ws', 'proxy.addresses': '::1' }, /names mqtt_ws, which is not turned on/],
    [{ 'proxy.listeners': 'mqtt_quic', 'proxy.addresses': '::1' }, /must be a comma-separated list of native,/],
    [{ 'proxy.listeners': 'mqtt', 'proxy.addresses': 'proxy.example' }, /IP addresses and CIDR ranges/],
    [{ 'proxy.addresses': '::1' }, /must be set together with proxy.listeners/],
    [{ 'proxy.tlsListeners': 'amqp_tls', 'proxy.addresses': '::1' }, /names amqp_tls, which is not turned on/],
    [{ 'proxy.certificateListeners': 'mqtt', 'proxy.addresses': '::1' }, /which is not in proxy.listeners/],
    [{ ...behindHttp, 'proxy.httpListeners': 'kafka' }, /must be a comma-separated list of native_ws,/],
    [behindHttp, /proxy.headers.*must be set together with proxy.httpListeners/],
    [{ ...behindHttp, 'proxy.headers': 'forwarded,x-forwarded-for' }, /must be forwarded, or x-forwarded-for/],
    [{ ...behindHttp, 'proxy.headers': 'x-forwarded-proto' }, /must be forwarded, or x-forwarded-for/],
  ] as const)
    t.throws(() => resolveSettings({ machine, flags }), { message });
  const vipPortWith = (flags: object) => resolveSettings({ machine, flags: { ...flags } }).settings['rocketmq.vipPort'];
  t.deepEqual([{}, { 'rocketmq.port': 9000 }, { 'kafka.port': 9874 }].map(vipPortWith), [9874, 0, 0]);
});
