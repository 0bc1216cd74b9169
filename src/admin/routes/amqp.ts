/** Lists the queues, exchanges and bindings of AMQP virtual hosts. */
import { Type } from '@sinclair/typebox';
import { VHOST_TOPIC_MARK, vhostOf } from '../../model/amqp/mapping.ts';
import type { AmqpQuery } from '../../model/amqp/reports.ts';
import type { Api } from '../api.ts';
import { checkSort, PAGE, type Page } from '../lists.ts';

export function amqpRoutes(api: Api): void {
  const { broker } = api;
  const vhostsInUse = async (): Promise<string[]> =>
    (await broker.call({ call: 'topics' })).topics
      .filter(({ settings }) => settings.amqpExchange === VHOST_TOPIC_MARK)
      .map(({ settings }) => vhostOf(settings))
      .sort();

  api.get('/amqp/vhosts', { summary: 'List the AMQP virtual hosts that are in use', access: 'describe' }, async () => ({
    items: await vhostsInUse(),
  }));

  for (const kind of ['queues', 'exchanges', 'bindings'] as const)
    api.get(
      `/amqp/${kind}`,
      {
        summary: `List the ${kind} of an AMQP virtual host`,
        access: 'describe',
        query: { vhost: Type.String({ default: '/' }), ...PAGE },
      },
      async ({ query: { vhost, search, sort, offset, limit } }) => {
        if (!(await vhostsInUse()).includes(vhost)) return { items: [], total: 0 };
        const command: AmqpQuery = { op: 'list', kind, vhost, search, sort, offset, limit };
        const { result } = await broker.call({ call: 'queueCommand', extension: 'amqp', scope: vhost, command });
        checkSort((result as Page<object>).items, sort);
        return result;
      },
    );
}
