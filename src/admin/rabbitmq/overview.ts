/** The routes that describe the cluster, and those of features that it lacks. */
import { CLUSTER } from '../../model/access.ts';
import type { ReportRows } from '../../model/amqp/management.ts';
import { openListeners } from '../../model/listeners.ts';
import { badRequest, missing } from '../../rabbitmq/errors.ts';
import { CLUSTER_NAME_KEY } from '../../rabbitmq/import.ts';
import type { Management } from '../../rabbitmq/management.ts';
import type { NodeReply } from '../../requests/request.ts';
import { amqpConnections } from '../amqp-connections.ts';
import { type Broker, nullIfRefused } from '../broker.ts';
import { membersOf, sum } from '../monitoring/collect.ts';
import { listed, withColumns } from './lists.ts';
import type { Call, Router } from './router.ts';
import { nodeName, RABBITMQ_VERSION, totalsOf } from './views.ts';

const FEATURES = {
  quorum_queue: 'Queues of the type quorum',
  stream_queue: 'Queues of the type stream',
  stream_filtering: 'Filters for the consumers of streams',
  implicit_default_bindings: 'The default exchange reaches every queue',
  virtual_host_metadata: 'Descriptions and tags of virtual hosts',
};

/** Their lists are empty, and nothing can be added. */
const ABSENT = [
  'parameters',
  'vhost-limits',
  'user-limits',
  'topic-permissions',
  'shovels',
  'federation-links',
  'deprecated-features',
  'stream',
];

const PROTOCOLS: Readonly<Record<string, string>> = { amqp_tls: 'amqp/ssl', mqtt_tls: 'mqtt/ssl' };

export const versionsOf = ({ host }: Broker) => ({
  rabbit_version: RABBITMQ_VERSION,
  rabbitmq_version: RABBITMQ_VERSION,
  product_name: 'Callboard',
  product_version: host.version,
});

export const storedClusterName = async (management: Management): Promise<string | undefined> =>
  ((await management.listing()).documents[CLUSTER_NAME_KEY] as { name: string } | undefined)?.name;

const clusterName = async ({ broker, management }: Call): Promise<string> =>
  (await storedClusterName(management)) ?? (await broker.call({ call: 'node' })).cluster;

export const listenersOf = ({ node, listeners = [] }: NodeReply) =>
  openListeners(listeners).map(({ name, host, port }) => ({
    node: nodeName(node),
    protocol: PROTOCOLS[name] ?? name,
    ip_address: host,
    port,
  }));

/** The status is null for a node that does not answer. */
export async function readNodes(
  broker: Broker,
): Promise<{ node: number; status: NodeReply | null; drained: boolean }[]> {
  const cluster = await broker.call({ call: 'describeCluster' });
  return Promise.all(
    membersOf(broker, cluster).map(async ({ node, reachable }) => ({
      node,
      status: reachable ? await broker.call({ call: 'node' }, node).catch(nullIfRefused) : null,
      drained: cluster.nodes.some((one) => one.node === node && one.state === 'draining'),
    })),
  );
}

const nodeViews = async (broker: Broker) =>
  (await readNodes(broker)).map(({ node, status, drained }) => ({
    name: nodeName(node),
    type: 'disc',
    running: status !== null,
    being_drained: drained,
    partitions: [],
    ...(status && {
      uptime: Date.now() - status.startedAt,
      processors: status.shards.length,
      disk_free: status.storage.freeBytes,
      disk_free_alarm: status.storage.refusingWrites,
      mem_alarm: false,
      rabbitmq_version: RABBITMQ_VERSION,
      enabled_plugins: [
        'rabbitmq_management',
        'rabbitmq_consistent_hash_exchange',
        'rabbitmq_delayed_message_exchange',
      ],
      applications: [{ name: 'rabbit', description: 'Callboard', version: RABBITMQ_VERSION }],
    }),
  }));

async function overview(call: Call): Promise<unknown> {
  const { broker, session, management } = call;
  let queues: ReportRows['queues'][] = [];
  let exchanges = 0;
  for (const vhost of await call.vhosts()) {
    queues = queues.concat(await management.rows(vhost, 'queues'));
    exchanges += (await management.rows(vhost, 'exchangeNames')).length;
  }
  const connections = await amqpConnections(broker, session);
  const nodes = session.may('describe', CLUSTER) ? await readNodes(broker) : [];
  const { counts, message_stats } = totalsOf(queues);
  const view = {
    ...versionsOf(broker),
    management_version: RABBITMQ_VERSION,
    erlang_version: '',
    erlang_full_version: '',
    cluster_name: await clusterName(call),
    node: nodeName(broker.settings.node),
    rates_mode: 'basic',
    disable_stats: false,
    enable_queue_totals: true,
    statistics_db_event_queue: 0,
    exchange_types: ['direct', 'fanout', 'topic', 'headers', 'x-consistent-hash', 'x-delayed-message'].map((name) => ({
      name,
      enabled: true,
    })),
    churn_rates: Object.fromEntries(CHURN.map((name) => [name, 0])),
    message_stats,
    queue_totals: counts,
    object_totals: {
      connections: connections.length,
      channels: sum(connections.map(({ details }) => details.channels.length)),
      consumers: sum(queues.map(({ consumers }) => consumers)),
      exchanges,
      queues: queues.length,
    },
    listeners: nodes.flatMap(({ status }) => (status ? listenersOf(status) : [])),
    contexts: [],
  };
  return withColumns(view, call.query);
}

/** They are not counted, but rabbitmqadmin cannot read an overview without them. */
const CHURN = [
  'connection_created',
  'connection_closed',
  'channel_created',
  'channel_closed',
  'queue_declared',
  'queue_created',
  'queue_deleted',
];

export function overviewRoutes(router: Router): void {
  router.get('/overview', 'delegated', overview);
  router.get('/cluster-name', 'delegated', async (call) => ({ name: await clusterName(call) }));
  router.put('/cluster-name', 'admin', ({ management, body }) =>
    management.write(CLUSTER_NAME_KEY, { name: body.text('name') }),
  );
  router.get('/global-parameters', 'describe', async (call) => [
    { name: 'cluster_name', value: await clusterName(call) },
  ]);
  router.get('/version', 'delegated', async ({ reply }) => {
    reply.type('application/json');
    return JSON.stringify(RABBITMQ_VERSION);
  });
  router.get('/extensions', 'delegated', async () => []);

  router.get('/feature-flags', 'delegated', async () =>
    Object.entries(FEATURES).map(([name, desc]) => ({
      name,
      desc,
      doc_url: '',
      state: 'enabled',
      stability: 'required',
      provided_by: 'rabbit',
    })),
  );

  router.get('/nodes', 'describe', async ({ broker, query }) => listed(await nodeViews(broker), query));
  router.get('/nodes/:name', 'describe', async ({ broker, query, params }) => {
    const found = (await nodeViews(broker)).find(({ name }) => name === params.name);
    if (found === undefined) throw missing(`node '${params.name}'`);
    return withColumns(found, query);
  });

  for (const feature of ABSENT) {
    router.get(`/${feature}`, 'delegated', async () => []);
    router.put(`/${feature}/*`, 'delegated', () => Promise.reject(badRequest(`Callboard has no ${feature}`)));
  }
  const emptyLists = [
    '/parameters/:kind',
    '/parameters/:kind/:vhost',
    '/vhost-limits/:vhost',
    '/user-limits/:user',
    '/shovels/:vhost',
  ];
  router.get(
    [...emptyLists, '/users/:user/topic-permissions', '/vhosts/:vhost/topic-permissions', '/deprecated-features/used'],
    'delegated',
    async () => [],
  );
}
