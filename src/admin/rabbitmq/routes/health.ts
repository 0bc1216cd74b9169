/** RabbitMQ's health checks. A failed one answers with 503 and a reason. */
import { readNodes } from './nodes.ts';
import { listenersOf } from './overview.ts';
import type { Call, Router } from './router.ts';
import { nodeName } from './views.ts';

export function healthRoutes(router: Router): void {
  const check = <Path extends string>(
    paths: readonly Path[],
    failure: (call: Call<Path>) => Promise<string | null>,
  ): void =>
    router.get(paths, 'delegated', async (call) => {
      const reason = await failure(call);
      if (reason === null) return { status: 'ok' };
      call.reply.code(503);
      return { status: 'failed', reason };
    });
  const ownListeners = async ({ broker }: Call) => listenersOf(await broker.call({ call: 'node' }));

  check(['/health/checks/alarms'], async ({ broker }) => {
    const full = (await readNodes(broker)).filter(({ status }) => status?.storage.refusingWrites);
    return full.length === 0 ? null : `the disk is full on ${full.map(({ node }) => nodeName(node)).join(', ')}`;
  });

  check(['/health/checks/local-alarms'], async ({ broker }) =>
    (await broker.call({ call: 'node' })).storage.refusingWrites ? 'the disk is full' : null,
  );

  check(['/health/checks/port-listener/:port'], async (call) =>
    (await ownListeners(call)).some(({ port }) => String(port) === call.params.port)
      ? null
      : 'no listener has this port',
  );

  check(['/health/checks/protocol-listener/:names'], async (call) => {
    const open = (await ownListeners(call)).map(({ protocol }) => protocol);
    const wanted = call.params.names
      .toLowerCase()
      .replace(/amqp(091|0-9-1)/g, 'amqp')
      .replace(/(amqp|mqtt)s\b/g, '$1/ssl');
    return wanted.split(',').every((name) => open.includes(name)) ? null : 'no listener has this protocol';
  });

  const serving = ['virtual-hosts', 'is-in-service', 'ready-to-serve-clients', 'metadata-store/initialized'].map(
    (name) => `/health/checks/${name}`,
  );
  check([...serving, '/healthchecks/node', '/aliveness-test/:vhost'], async ({ management, vhosts }) => {
    try {
      for (const vhost of await vhosts()) await management.rows(vhost, 'exchangeNames', ['']);
      return null;
    } catch (error) {
      return (error as Error).message;
    }
  });

  check(['/health/checks/node-is-quorum-critical'], async ({ broker }) => {
    const { node, groups } = await broker.call({ call: 'describeCluster' });
    const isCritical = groups.some((group) => group.health !== 'healthy' && group.replicas.includes(node));
    return isCritical ? 'this node has replicas of partitions that already lack one' : null;
  });
}
