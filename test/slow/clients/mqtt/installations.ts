/** Callboard in real MQTT installations: behind a Mosquitto bridge, under Node-RED, and behind HAProxy. */
import { deepStrictEqual, ok, rejects } from 'node:assert';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { issue } from '../../../../runtime/net/certificates.ts';
import { connect } from '../../../../src/client/index.ts';
import { freePorts } from '../../../../src/testing/free-ports.ts';
import { once, run } from '../../../bench/kafka/tools.ts';
import { until } from '../../../support/until.ts';
import { deploy, type NodeSettings } from '../deployment.ts';
import type { Run } from '../stage.ts';
import type { Workshop } from './programs.ts';

const NODE_RED = '4.1.0';
/** Time for an echo to arrive, if there is one. */
const ECHO_MS = 2_000;
const SURE = { qos: 1 } as const;

export async function deployIn(workshop: Workshop, nodes: number, settings?: NodeSettings) {
  const deployment = await deploy(nodes, settings);
  workshop.finally(deployment.stop);
  return deployment;
}

export async function checkBridge(workshop: Workshop, { nodes }: Run): Promise<void> {
  const ports = (await deployIn(workshop, nodes)).ports('mqtt.port');
  const edgePort = await freePorts();
  const file = workshop.file('edge.conf', [
    `listener ${edgePort} 127.0.0.1`,
    'allow_anonymous true',
    'connection cloud',
    `address 127.0.0.1:${ports[0]}`,
    'topic site/# both 1',
  ]);
  await workshop.serve(edgePort, 'mosquitto', '-c', file);
  const [edge, cloud] = [await workshop.client(edgePort), await workshop.client(ports.at(-1) as number)];
  await edge.subscribeAsync('site/probe');
  await until('the bridge', async () => (await cloud.publishAsync('site/probe', '', SURE)) && edge.received.length > 0);
  await sleep(ECHO_MS);
  for (const client of [edge, cloud]) {
    await client.subscribeAsync(['site/up', 'site/down'], SURE);
    client.received.length = 0;
  }
  await edge.publishAsync('site/up', '1', { ...SURE, retain: true });
  await cloud.publishAsync('site/down', '2', { ...SURE, retain: true });
  await until('both messages', () => edge.received.length >= 2 && cloud.received.length >= 2);
  await sleep(ECHO_MS);
  for (const [port, { received }] of [[edgePort, edge] as const, [ports[0] as number, cloud] as const]) {
    deepStrictEqual(received.sort(), ['site/down=2', 'site/up=1']);
    const late = await workshop.client(port);
    await late.subscribeAsync('site/#');
    await until('the retained messages', () => late.received.length === 2);
    deepStrictEqual(late.received.sort(), ['site/down=2!', 'site/up=1!']);
  }
}

export async function checkNodeRed(workshop: Workshop, { nodes, tools, say }: Run): Promise<void> {
  once(tools, 'node-red', say, (target) => void run('npm', ['install', '--prefix', target, `node-red@${NODE_RED}`]));
  const ports = (await deployIn(workshop, nodes)).ports('mqtt.port');
  const watcher = await workshop.client(ports.at(-1) as number);
  await watcher.subscribeAsync(['red/+/status', 'red/+/out'], SURE);
  const flows = ['3', '4', '5'].flatMap((version) => {
    const broker = `broker${version}`;
    const state = (kind: string, payload: string) => ({
      [`${kind}Topic`]: `red/${version}/status`,
      [`${kind}Payload`]: payload,
      [`${kind}Qos`]: '1',
    });
    const address = { broker: '127.0.0.1', port: ports[0], protocolVersion: version, autoConnect: true };
    const flow = { z: 'flow', broker, qos: '2', x: 0, y: 0 };
    return [
      { id: broker, type: 'mqtt-broker', ...address, ...state('birth', 'online'), ...state('will', 'offline') },
      { ...flow, id: `in${version}`, type: 'mqtt in', topic: 'red/in', datatype: 'utf8', wires: [[`out${version}`]] },
      { ...flow, id: `out${version}`, type: 'mqtt out', topic: `red/${version}/out`, wires: [] },
    ];
  });
  await watcher.publishAsync('red/in', 'kept', { ...SURE, retain: true });
  const uiPort = await freePorts();
  const settings = { uiHost: '127.0.0.1', uiPort, disableEditor: true, telemetry: { enabled: false } };
  await workshop.serve(
    uiPort,
    process.execPath,
    join(tools, 'node-red/node_modules/node-red/red.js'),
    ...[
      '--userDir',
      workshop.folder,
      '--settings',
      workshop.file('settings.js', [`module.exports = ${JSON.stringify(settings)};`]),
    ],
    workshop.file('flows.json', [JSON.stringify([{ id: 'flow', type: 'tab' }, ...flows])]),
  );
  await until('the births and the retained message', () => watcher.received.length >= 6);
  await watcher.publishAsync('red/in', 'live', SURE);
  await until('the live message', () => watcher.received.length >= 9);
  deepStrictEqual(
    watcher.received.sort(),
    ['3', '4', '5'].flatMap((version) =>
      ['out=kept', 'out=live', 'status=online'].map((end) => `red/${version}/${end}`),
    ),
  );
}

/** HAProxy passes one port through with version 1, and terminates TLS on another with version 2. */
export async function checkHaproxy(workshop: Workshop, { nodes }: Run): Promise<void> {
  const PROXY = '127.0.0.9';
  const login = { user: 'admin', password: 'a password for tests' };
  const deployment = await deployIn(workshop, nodes, {
    'auth.enabled': true,
    'admin.password': login.password,
    'proxy.listeners': 'mqtt',
    'proxy.addresses': PROXY,
  });
  const [plain, secure] = [await freePorts(), await freePorts()];
  const authority = issue('test authority');
  const { cert, key } = issue('proxy', authority);
  const servers = (option: string) =>
    deployment.ports('mqtt.port').map((port) => `  server n${port} 127.0.0.1:${port} source ${PROXY} check ${option}`);
  const file = workshop.file('haproxy.cfg', [
    ...['global', '  maxconn 100', 'defaults', '  mode tcp', '  balance roundrobin'],
    ...['connect', 'client', 'server'].map((kind) => `  timeout ${kind} 1m`),
    ...['listen plain', `  bind 127.0.0.1:${plain}`, ...servers('send-proxy')],
    ...[
      'listen secure',
      `  bind 127.0.0.1:${secure} ssl crt ${workshop.file('proxy.pem', [cert, key])}`,
      ...servers('send-proxy-v2-ssl'),
    ],
  ]);
  await workshop.serve(secure, 'haproxy', '-db', '-f', file);
  const admin = await connect({ servers: deployment.servers, ...login });
  workshop.finally(() => admin.close());
  const access = admin.access();
  await access.addUser('device', { password: login.password });
  await access.addRules([
    { user: 'device', action: 'read', type: 'mqttClient', name: '*' },
    { user: 'device', action: 'all', type: 'mqtt', name: 'plant/#', address: '127.0.1.0/24' },
  ]);
  await access.ban({ type: 'address', name: '127.0.1.66' });
  const from = (localAddress: string, port: number) => {
    const tls = port === secure && { protocol: 'mqtts', ca: authority.cert, servername: 'localhost' };
    const options = { username: 'device', password: login.password, protocolVersion: 5, localAddress, ...tls };
    return workshop.client(port, options as object);
  };
  // A node may learn of the account a moment later than the one that has created it.
  await sleep(1_000);
  const readers = [];
  for (let index = 0; index < 3; index++) readers.push(await from(`127.0.1.${index + 1}`, secure));
  for (const reader of readers) await reader.subscribeAsync('plant/#', SURE);
  await rejects((await from('127.0.2.1', secure)).publishAsync('plant/a', 'no', SURE), /Not authorized/);
  await rejects(from('127.0.1.66', secure), /Banned/);
  // MQTT.js binds only TLS connections to an address, so this client is at 127.0.0.1.
  await access.addRules([{ user: 'device', action: 'write', type: 'mqtt', name: 'plant/#', address: '127.0.0.1' }]);
  await sleep(1_000);
  await (await from('127.0.0.1', plain)).publishAsync('plant/a', 'yes', SURE);
  for (const { received } of readers) {
    await until('the message', () => received.length > 0);
    ok(received.join() === 'plant/a=yes', received.join());
  }
}
