/** The routes that describe the cluster, and those of features that it lacks. */

import { RateSampler } from '../../../base/rate-sampler.ts';
import { CLUSTER } from '../../../model/access/access.ts';
import type { ReportRows } from '../../../model/amqp/management.ts';
import { openListeners } from '../../../model/listeners.ts';
import type { ReplyOf } from '../../../requests/request.ts';
import { countAmqpConnections } from '../../amqp-connections.ts';
import type { Broker } from '../../broker.ts';
import { sum, totalsBy } from '../../monitoring/collect.ts';
import { badRequest } from '../errors.ts';
import { CLUSTER_NAME_KEY } from '../import.ts';
import type { Management } from '../management.ts';
import { withColumns } from './lists.ts';
import { type NodeState, readNodes } from './nodes.ts';
import type { Call, Router } from './router.ts';
import { nodeName, RABBITMQ_VERSION, totalsOf, withRate } from './views.ts';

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

export const listenersOf = ({ node, listeners = [] }: ReplyOf<'node'>) =>
  openListeners(listeners).map(({ name, host, port }) => ({
    node: nodeName(node),
    protocol: PROTOCOLS[name] ?? name,
    ip_address: host,
    port,
  }));

/** Only a publisher's node knows whether an unroutable message was mandatory. */
class UnroutableStats {
  #sampler: RateSampler<'returned' | 'dropped'> | undefined;

  of(nodes: readonly NodeState[]): object {
    if (nodes.length === 0) return {};
    const counts = totalsBy(
      nodes.flatMap(({ samples }) => samples),
      'protocol_unroutable_messages',
      1,
    );
    const totals = { returned: counts.get('returned') ?? 0, dropped: counts.get('dropped') ?? 0 };
    this.#sampler ??= new RateSampler({ totals, at: performance.now() });
    const rates = this.#sampler.rates(totals, performance.now());
    return {
      ...withRate('return_unroutable', totals.returned, rates.returned),
      ...withRate('drop_unroutable', totals.dropped, rates.dropped),
    };
  }
}

async function overview(call: Call, unroutable: UnroutableStats): Promise<unknown> {
  const { broker, session, management } = call;
  const totals: ReportRows['queueTotals'][] = [];
  for (const vhost of await call.vhosts()) totals.push(...(await management.rows(vhost, 'queueTotals')));
  const connections = await countAmqpConnections(broker, session);
  const nodes = session.may('describe', CLUSTER) ? await readNodes(broker) : [];
  const { counts, message_stats } = totalsOf(totals);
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
    message_stats: { ...message_stats, ...unroutable.of(nodes) },
    queue_totals: counts,
    object_totals: {
      ...connections,
      consumers: sum(totals.map(({ consumers }) => consumers)),
      exchanges: sum(totals.map(({ exchanges }) => exchanges)),
      queues: sum(totals.map(({ queues }) => queues)),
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
  const unroutable = new UnroutableStats();
  router.get('/overview', 'delegated', (call) => overview(call, unroutable));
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
