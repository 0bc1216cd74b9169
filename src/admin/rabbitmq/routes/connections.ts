/** The routes of connections, channels and consumers. */
import { CLUSTER } from '../../../model/access/access.ts';
import type { ChannelDetails } from '../../../model/amqp/reports.ts';
import { type AmqpConnection, amqpConnections, amqpConnectionsPage, disconnect } from '../../amqp-connections.ts';
import { auditDisconnect } from '../../routes/clients.ts';
import { missing } from '../errors.ts';
import type { Management } from '../management.ts';
import { isPlainPage, listed, pageOf, withColumns } from './lists.ts';
import type { Call, Router } from './router.ts';
import { nodeName } from './views.ts';

function split(address = ''): [host: string, port: number] {
  const colon = address.lastIndexOf(':');
  return [address.slice(0, colon).replace(/^\[|\]$/g, ''), Number(address.slice(colon + 1))];
}

const nameOf = ({ remote, details }: AmqpConnection): string => `${remote} -> ${details.local}`;

function peerOf({ remote }: AmqpConnection) {
  const [host, port] = split(remote);
  return { peer_host: host, peer_port: port };
}

function connectionView(connection: AmqpConnection) {
  const { vhost, user, client, openedAt, at, details } = connection;
  const [host, port] = split(details.local);
  return {
    name: nameOf(connection),
    vhost,
    user,
    node: nodeName(at.node),
    state: 'running',
    type: 'network',
    protocol: 'AMQP 0-9-1',
    host,
    port,
    ...peerOf(connection),
    ssl: details.encrypted,
    connected_at: openedAt,
    timeout: details.heartbeat,
    frame_max: details.frameMax,
    channel_max: details.channelMax,
    channels: details.channels.length,
    client_properties: client ? { connection_name: client } : {},
    ...(client && { user_provided_name: client }),
  };
}

const channelIdentity = (connection: AmqpConnection, { number }: ChannelDetails) => ({
  name: `${nameOf(connection)} (${number})`,
  number,
  node: nodeName(connection.at.node),
  user: connection.user,
});

const channelViews = (connections: readonly AmqpConnection[]) =>
  connections.flatMap((connection) =>
    connection.details.channels.map((channel) => ({
      ...channelIdentity(connection, channel),
      vhost: connection.vhost,
      state: 'running',
      connection_details: { name: nameOf(connection), ...peerOf(connection) },
      confirm: channel.confirms,
      transactional: channel.transactional,
      prefetch_count: channel.prefetch,
      consumer_count: channel.consumers.length,
      messages_unacknowledged: channel.unacked,
    })),
  );

const subscriptionsOf = (connections: readonly AmqpConnection[]) =>
  connections.flatMap((connection) =>
    connection.details.channels.flatMap((channel) =>
      channel.consumers.map((consumer) => ({
        consumer_tag: consumer.tag,
        queue: { name: consumer.queue, vhost: connection.vhost },
        channel_details: {
          ...channelIdentity(connection, channel),
          connection_name: nameOf(connection),
          ...peerOf(connection),
        },
        ack_required: !consumer.noAck,
        exclusive: consumer.exclusive,
        prefetch_count: consumer.prefetch,
        consumer_timeout: consumer.ackTimeoutMs,
        arguments: {},
      })),
    ),
  );

type Subscription = ReturnType<typeof subscriptionsOf>[number];

/** Asks the queues which of their consumers is the single active one. */
export async function consumerViews(
  management: Management,
  connections: readonly AmqpConnection[],
  isWanted: (consumer: Subscription) => boolean = () => true,
): Promise<object[]> {
  const consumers = subscriptionsOf(connections).filter(isWanted);
  const activeTags = new Map<string, string | undefined>();
  for (const vhost of new Set(consumers.map(({ queue }) => queue.vhost))) {
    const names = new Set(consumers.flatMap(({ queue }) => (queue.vhost === vhost ? queue.name : [])));
    for (const { name, activeTag } of await management.rows(vhost, 'queues', [...names]))
      activeTags.set(JSON.stringify([vhost, name]), activeTag);
  }
  return consumers.map((consumer) => {
    const tag = activeTags.get(JSON.stringify([consumer.queue.vhost, consumer.queue.name]));
    const status = tag === undefined ? 'up' : tag === consumer.consumer_tag ? 'single_active' : 'waiting';
    return { ...consumer, active: status !== 'waiting', activity_status: status };
  });
}

const visible = ({ broker, session, params }: Call): Promise<AmqpConnection[]> =>
  amqpConnections(broker, session, (params as { vhost?: string }).vhost);

async function named(call: Call<':name'>): Promise<AmqpConnection> {
  const found = (await visible(call)).find((connection) => nameOf(connection) === call.params.name);
  if (found === undefined) throw missing(`connection '${call.params.name}'`);
  return found;
}

const ofUser = async (call: Call<':user'>): Promise<AmqpConnection[]> =>
  (await visible(call)).filter(({ user }) => user === call.params.user);

/** Users may close their own connections, and those of their teams' apps. */
async function close({ broker, session }: Call, connections: readonly AmqpConnection[]): Promise<void> {
  if (connections.some(({ user = '' }) => !session.speaksFor(user))) session.require('alter', CLUSTER);
  await disconnect(broker, connections);
  for (const connection of connections) auditDisconnect(session, nameOf(connection), connection);
}

export function connectionRoutes(router: Router): void {
  const list = <Path extends string>(paths: Path[], items: (call: Call<Path>) => Promise<object[]>): void =>
    router.get(paths, 'delegated', async (call) => listed(await items(call), call.query));

  router.get('/connections', 'delegated', async (call) => {
    const { broker, session, query } = call;
    if (!isPlainPage(query)) return listed((await visible(call)).map(connectionView), query);
    return pageOf(query, async (offset, limit) => {
      const { items, total } = await amqpConnectionsPage(broker, session, { offset, limit });
      return { items: items.map((connection) => withColumns(connectionView(connection), query)), total };
    });
  });
  list(['/vhosts/:vhost/connections'], async (call) => (await visible(call)).map(connectionView));
  list(['/connections/username/:user'], async (call) => (await ofUser(call)).map(connectionView));
  list(['/channels', '/vhosts/:vhost/channels'], async (call) => channelViews(await visible(call)));
  list(['/connections/:name/channels'], async (call) => channelViews([await named(call)]));
  list(['/consumers', '/consumers/:vhost'], async (call) => consumerViews(call.management, await visible(call)));

  router.get('/connections/:name', 'delegated', async (call) =>
    withColumns(connectionView(await named(call)), call.query),
  );
  router.delete('/connections/:name', 'delegated', async (call) => close(call, [await named(call)]));
  router.delete('/connections/username/:user', 'delegated', async (call) => close(call, await ofUser(call)));

  router.get('/channels/:name', 'delegated', async (call) => {
    const connections = await visible(call);
    const channel = channelViews(connections).find(({ name }) => name === call.params.name);
    if (channel === undefined) throw missing(`channel '${call.params.name}'`);
    const consumers = await consumerViews(
      call.management,
      connections,
      (one) => one.channel_details.name === channel.name,
    );
    return withColumns({ ...channel, consumer_details: consumers }, call.query);
  });
}
