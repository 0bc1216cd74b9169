/** Starts the nodes of the recordings that use every feature, with the nodes and the client of any release, and connects clients. */
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { connect as connectAmqp } from 'amqplib';
import type { Settings } from '../../../../src/settings/settings.ts';
import { connectOf } from '../../check-out.ts';
import { apiClient, basic } from '../../http.ts';
import { type ConnectOptions, Wire } from '../../mqtt-wire.ts';
import { example } from '../../plugins.ts';
import { Remoting } from '../../rocketmq-wire.ts';
import { type ClusterOptions, startCluster } from '../../start.ts';

export const LAYOUTS = { standalone: 1, cluster: 3 } as const;
export type Layout = keyof typeof LAYOUTS;

export const PASSWORD = 'a-recorded-password';
export const SIGNING_KEY = 'a-recorded-signing-key';
export const YEAR_MS = 365 * 86_400_000;
export const PLUGINS = ['counter', 'redact'].map(example);

/** Restored nodes try their peers' old addresses at first, so a recording uses addresses on which no test listens. */
export const recordedAddress = (node: number): Partial<Settings> => ({
  'cluster.host': `127.86.0.${node}`,
  'cluster.advertised': `127.86.0.${node}:7626`,
  'cluster.port': 7626,
});

/**
 * @param checkout the root of the release to run.
 * @param folder holds `node-N` for each node, and the object store.
 */
export async function startNodes(
  checkout: string,
  layout: Layout,
  folder: string,
  more: (node: number) => Partial<Settings> = () => ({}),
) {
  const release = await import(pathToFileURL(join(checkout, 'src/testing/cluster.ts')).href);
  const connect = await connectOf(checkout);
  const options: ClusterOptions = {
    nodes: LAYOUTS[layout],
    settings: (node) => ({
      ...(layout === 'standalone' && { 'cluster.join': '', 'cluster.advertised': '' }),
      data: join(folder, `node-${node}`),
      shards: 1,
      'auth.enabled': true,
      'mqtt.port': 0,
      'amqp.port': 0,
      'amqp.vhosts': '/,tenant',
      'rocketmq.port': 0,
      'topics.partitions': 1,
      'topics.retentionMs': -1,
      'groups.offsetRetentionMs': 100 * YEAR_MS,
      'transactions.idRetentionMs': 100 * YEAR_MS,
      'scheduler.delayMsMax': YEAR_MS,
      'scheduler.checkIntervalMs': 1_000,
      'scheduler.checksMax': 10_000,
      'remote.url': pathToFileURL(join(folder, 'store')).href,
      'remote.intervalMs': 200,
      plugins: PLUGINS.join(),
      'plugin.deadlineMs': 60_000,
      ...more(node),
    }),
  };
  const cluster = await startCluster(options, release.startCluster);
  const { settings, adminUrl } = cluster.node(1);
  const headers = basic('admin', PASSWORD);
  return {
    layout,
    cluster,
    api: apiClient(adminUrl, headers),
    connect: (user = 'admin') => connect({ servers: cluster.servers, user, password: PASSWORD }),
    mqtt: (options: ConnectOptions = {}) =>
      Wire.connect(settings['mqtt.port'] as number, { username: 'app', password: Buffer.from(PASSWORD), ...options }),
    async amqp(vhost = '/') {
      const port = settings['amqp.port'] as number;
      const connection = await connectAmqp({ hostname: '127.0.0.1', port, vhost, username: 'app', password: PASSWORD });
      connection.on('error', () => undefined);
      return connection.createConfirmChannel();
    },
    async rocketmq(secret = SIGNING_KEY) {
      const wire = await Remoting.open(settings['rocketmq.port'] as number);
      wire.login = { user: 'app', secret };
      return wire;
    },
    async registry(route: string, body?: unknown) {
      const [method = '', path] = route.split(' ');
      const response = await fetch(`${adminUrl}/registry${path}`, { method, headers, body: JSON.stringify(body) });
      if (!response.ok) throw new Error(`${route}: ${response.status} ${await response.text()}`);
      return JSON.parse(await response.text());
    },
  };
}

export type Nodes = Awaited<ReturnType<typeof startNodes>>;
