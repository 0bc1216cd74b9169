/** The routes of virtual hosts and their policies. */

import { CallboardError } from '../../../client/errors.ts';
import { keptIfPossible } from '../../../client/operation.ts';
import { isTopicOf } from '../../../model/amqp/mapping.ts';
import { amqpConnections, disconnect } from '../../amqp-connections.ts';
import type { Broker } from '../../broker.ts';
import type { Session } from '../../session.ts';
import { missing } from '../errors.ts';
import { policyOf, vhostOf } from '../fields.ts';
import type { Management } from '../management.ts';
import { Users } from '../users.ts';
import { deleteVhost, findVhost, listVhosts, putVhost, type Vhost } from '../vhosts.ts';
import { listed, withColumns } from './lists.ts';
import { type Call, created, type Router } from './router.ts';
import { policyView, totalsOf, vhostDefinition } from './views.ts';

async function withTotals(management: Management, vhost: Vhost): Promise<object> {
  const { counts, message_stats } = totalsOf(await management.rows(vhost.name, 'queueTotals'));
  return {
    ...vhostDefinition(vhost),
    default_queue_type: vhost.defaultQueueType,
    tracing: false,
    protected_from_deletion: false,
    ...counts,
    message_stats,
  };
}

async function deleteTopicOf(broker: Broker, vhost: string, topic: string): Promise<void> {
  const found = (await broker.call({ call: 'topics' })).topics.find(({ name }) => name === topic);
  if (found === undefined || !isTopicOf(vhost, found.settings)) return;
  await using client = await broker.host.connect();
  try {
    await keptIfPossible((options) => client.admin().deleteTopic(topic, options));
  } catch (error) {
    if (!(error instanceof CallboardError && error.code === 'UNKNOWN_TOPIC')) throw error;
  }
}

export const removeVhost = (broker: Broker, session: Session, management: Management, name: string): Promise<void> =>
  deleteVhost(management, name, {
    disconnect: async () => disconnect(broker, await amqpConnections(broker, session, name)),
    deleteTopic: (topic) => deleteTopicOf(broker, name, topic),
  });

/** As in RabbitMQ, the creator of a virtual host gets every permission in it. */
async function permitCreator({ management, session }: Call, vhost: string): Promise<void> {
  const { user } = session.principal;
  const users = await Users.load(management);
  if (users.find(user)) await users.permit(user, vhost, { user, vhost, configure: '.*', write: '.*', read: '.*' });
}

export function vhostRoutes(router: Router): void {
  router.get('/vhosts', 'delegated', async ({ management, query }) =>
    listed(await listVhosts(management), query, async (some) => {
      const views: object[] = [];
      for (const vhost of some) views.push(await withTotals(management, vhost));
      return views;
    }),
  );

  router.get('/vhosts/:name', 'delegated', async ({ management, query, params }) =>
    withColumns(await withTotals(management, await findVhost(management, params.name)), query),
  );

  router.put('/vhosts/:name', 'admin', async (call) => {
    const existed = await putVhost(call.management, call.params.name, vhostOf(call.body));
    if (!existed) await permitCreator(call, call.params.name);
    return created(call, existed);
  });

  router.delete('/vhosts/:name', 'admin', ({ management, broker, session, params: { name } }) =>
    removeVhost(broker, session, management, name),
  );

  for (const [base, operator] of [
    ['/policies', false],
    ['/operator-policies', true],
  ] as const) {
    const all = async ({ management, vhosts }: Call) => {
      const views = [];
      for (const vhost of await vhosts())
        for (const policy of await management.rows(vhost, 'policies'))
          if (policy.operator === operator) views.push(policyView(vhost, policy));
      return views;
    };
    router.get([base, `${base}/:vhost`], 'delegated', async (call) => listed(await all(call), call.query));

    router.get(`${base}/:vhost/:name`, 'delegated', async (call) => {
      const found = (await all(call)).find(({ name }) => name === call.params.name);
      if (found === undefined) throw missing(`policy '${call.params.name}'`);
      return found;
    });

    router.put(`${base}/:vhost/:name`, 'delegated', async (call) => {
      const { vhost, name } = call.params;
      return created(call, (await call.management.change(vhost, policyOf(name, operator, call.body))).existed);
    });

    router.delete(`${base}/:vhost/:name`, 'delegated', async ({ management, params: { vhost, name } }) => {
      if (!(await management.change(vhost, { change: 'deletePolicy', name, operator })).existed)
        throw missing(`policy '${name}'`);
    });
  }
}
