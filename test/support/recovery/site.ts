/** A node or cluster with accounts, its command line, and clients of all five protocols. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { connect as connectAmqp } from 'amqplib';
import kafkajs from 'kafkajs';
import { issue } from '../../../runtime/net/certificates.ts';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { findCoordinator } from '../../../src/protocols/kafka/calls/find-coordinator.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { testConsole, testDependencies } from '../console.ts';
import { basic } from '../http.ts';
import { Wire as KafkaWire } from '../kafka/wire.ts';
import { type ConnectOptions, Wire } from '../mqtt-wire.ts';
import { Remoting } from '../rocketmq-wire.ts';
import { startCluster } from '../start.ts';
import { until } from '../until.ts';

export const PASSWORD = 'the-password-of-every-user';
const TOTALS = { from: { topic: 'sales' }, map: 'item', to: { topic: 'totals' } };
const SERVER_UNAVAILABLE = 0x88;

function certificatesIn(folder: string) {
  const authority = issue('test authority');
  const own = issue('node', authority);
  const file = (name: string, text: string): string => {
    writeFileSync(join(folder, name), text);
    return join(folder, name);
  };
  const settings = { 'tls.cert': file('cert.pem', own.cert), 'tls.key': file('key.pem', own.key) };
  return { ca: authority.cert, caFile: file('ca.pem', authority.cert), settings };
}

/** Several nodes use TLS. */
export async function startSite(nodes: number, folder: string) {
  const certificates = nodes > 1 ? certificatesIn(folder) : undefined;
  const managementPort = await freePorts(nodes);
  const cluster = await startCluster({
    nodes,
    settings: (node) => ({
      ...(nodes === 1 && { 'cluster.join': '', 'cluster.advertised': '' }),
      ...(certificates && { ...certificates.settings, 'tls.except': 'admin' }),
      'auth.enabled': true,
      'auth.encryptionKeys': 'a-key-of-at-least-thirty-two-characters',
      'admin.password': PASSWORD,
      'mqtt.port': 0,
      'amqp.port': 0,
      'amqp.managementPort': managementPort + node - 1,
      'rocketmq.port': 0,
      'topics.partitions': 1,
      'groups.initialRebalanceMs': 0,
      'scheduler.checkIntervalMs': 1_000,
      'scheduler.checksMax': 10_000,
      'remote.url': pathToFileURL(join(folder, 'store')).href,
      plugins: join(import.meta.dirname, 'plugins/stamps.ts'),
      connectors: JSON.stringify({ totals: TOTALS }),
      'plugin.deadlineMs': 60_000,
    }),
  });
  const { settings, adminUrl } = cluster.node(nodes);
  const tls = certificates && { ca: certificates.ca };
  const environment = {
    CALLBOARD_SERVER: cluster.servers.join(),
    CALLBOARD_USER: 'admin',
    CALLBOARD_PASSWORD: PASSWORD,
    CALLBOARD_SOURCE_PASSWORD: PASSWORD,
    CALLBOARD_SCHEMAS_PASSWORD: PASSWORD,
    CALLBOARD_BACKUP_KEY: 'another-key-of-at-least-32-characters',
    ...(certificates && { CALLBOARD_CA: certificates.caFile }),
  };
  async function kafkaWireTo(node: number) {
    const wire = await KafkaWire.connect(Number(cluster.node(node).settings['kafka.port']), '127.0.0.1', tls);
    await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
    await wire.request(saslAuthenticate, 1, { authBytes: Buffer.from(`\0app\0${PASSWORD}`) });
    return Object.assign(wire, { [Symbol.dispose]: () => wire.end() });
  }
  return {
    cluster,
    /** The options with which a mirror follows this site. */
    asSource: [
      ...['--from', cluster.brokers.join(), '--source-user', 'admin', '--acls', '--topics', '*'],
      ...['--schemas', `${adminUrl}/registry`, '--schemas-user', 'admin'],
      ...(certificates ? ['--source-ca', certificates.caFile] : []),
    ],
    async run(args: string[], input = ''): Promise<string> {
      const console = testConsole(input, environment);
      const code = await cli(args, testDependencies(), console);
      if (code !== 0) throw new Error(`${args.join(' ')} exited with ${code}: ${console.out()}${console.err()}`);
      return console.out();
    },
    async management(method: string, path: string, body?: object): Promise<string> {
      const headers = { ...basic('admin', PASSWORD), 'content-type': 'application/json' };
      const response = await fetch(`http://127.0.0.1:${managementPort}/api/${path}`, {
        method,
        headers,
        body: JSON.stringify(body),
      });
      if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
      return response.text();
    },
    native: (user = 'app') => connect({ servers: cluster.servers, user, password: PASSWORD, ...(tls && { tls }) }),
    kafka: (username = 'app') =>
      new kafkajs.Kafka({
        brokers: cluster.brokers,
        logLevel: kafkajs.logLevel.NOTHING,
        connectionTimeout: 30_000,
        ssl: tls ?? false,
        sasl: { mechanism: 'plain', username, password: PASSWORD },
      }),
    /** For the calls that kafkajs lacks: a connection to the leader of a topic, or to the coordinator of a group. */
    async kafkaWire(role: 'leader' | 'coordinator', name: string) {
      using any = await kafkaWireTo(1);
      const find = async () =>
        role === 'leader'
          ? (await any.request(metadata, 1, { topics: [{ name }] } as never))?.topics[0]?.partitions[0]?.leaderId
          : (await any.request(findCoordinator, 0, { key: name } as never))?.nodeId;
      return await kafkaWireTo(await until(find, { accept: (node) => Number(node) > 0 }));
    },
    mqtt: (options: ConnectOptions = {}) =>
      until(
        'an MQTT connection',
        () =>
          Wire.connect(
            Number(settings['mqtt.port']),
            { username: 'app', password: Buffer.from(PASSWORD), ...options },
            tls,
          ),
        { accept: ({ connack }) => connack.reasonCode !== SERVER_UNAVAILABLE },
      ),
    async amqp(vhost: string, username = 'app') {
      const port = Number(settings['amqp.port']);
      const connection = await connectAmqp(
        { protocol: tls ? 'amqps' : 'amqp', hostname: '127.0.0.1', port, vhost, username, password: PASSWORD },
        tls,
      );
      const channel = await connection.on('error', () => undefined).createConfirmChannel();
      const close = (): Promise<unknown> => Promise.allSettled([channel.close().finally(() => connection.close())]);
      channel.on('error', () => undefined);
      return Object.assign(channel, { [Symbol.asyncDispose]: async () => void (await close()) });
    },
    async rocketmq(user = 'app') {
      const wire = await Remoting.open(Number(settings['rocketmq.port']), tls);
      wire.login = { user, secret: PASSWORD };
      return Object.assign(wire, { [Symbol.dispose]: () => void wire.socket.destroy() });
    },
  };
}

export type Site = Awaited<ReturnType<typeof startSite>>;
