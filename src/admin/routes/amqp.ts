/** Lists the queues, exchanges and bindings of AMQP virtual hosts that the caller may describe. */
import { type Static, type TObject, Type } from '@sinclair/typebox';
import { CLUSTER } from '../../model/access/access.ts';
import { VHOST_TOPIC_MARK, vhostOf } from '../../model/amqp/mapping.ts';
import type { AmqpQuery, AmqpRows } from '../../model/amqp/reports.ts';
import { type Api, flag } from '../api.ts';
import { checkSort, mergedPage, PAGE, type Page } from '../lists.ts';
import { Management } from '../rabbitmq/management.ts';
import type { Session } from '../session.ts';

export type AmqpRow<Kind extends keyof AmqpRows> = AmqpRows[Kind] & {
  /** Only in a list of all virtual hosts. */
  readonly vhost?: string;
};

const QUERY = {
  vhost: Type.String({ default: '/' }),
  allVhosts: flag('List all virtual hosts instead of one.'),
  ...PAGE,
};

export function amqpRoutes(api: Api): void {
  const { broker } = api;
  const access = 'delegated';

  async function vhostsInUse(session: Session): Promise<string[]> {
    const all = (await broker.call({ call: 'topics' })).topics
      .filter(({ settings }) => settings.amqpExchange === VHOST_TOPIC_MARK)
      .map(({ settings }) => vhostOf(settings))
      .sort();
    if (all.length === 0 || session.may('describe', CLUSTER)) return all;
    const { topics } = await new Management(await session.client()).listing();
    return all.filter((vhost) => Object.hasOwn(topics, vhost));
  }

  api.get('/amqp/vhosts', { summary: 'List the AMQP virtual hosts that are in use', access }, async ({ session }) => ({
    items: await vhostsInUse(session),
  }));

  const options = (kind: keyof AmqpRows) =>
    ({ summary: `List the ${kind} of one AMQP virtual host, or of all`, access, query: QUERY }) as const;
  async function list<Kind extends keyof AmqpRows>(
    kind: Kind,
    session: Session,
    { vhost: chosen, allVhosts, ...query }: Static<TObject<typeof QUERY>>,
  ): Promise<Page<AmqpRow<Kind>>> {
    const viewer = !session.may('describe', CLUSTER) && { principal: session.principal };
    const vhosts = (await vhostsInUse(session)).filter((vhost) => allVhosts || vhost === chosen);
    const rows = await mergedPage(vhosts, query, async (vhost, part) => {
      const command: AmqpQuery = { op: 'list', kind, vhost, ...query, ...part, ...viewer };
      const { result } = await broker.call({ call: 'queueCommand', extension: 'amqp', scope: vhost, command });
      const { items, total } = result as Page<AmqpRow<Kind>>;
      return { items: allVhosts ? items.map((row) => ({ ...row, vhost })) : items, total };
    });
    checkSort(rows.items, query.sort);
    return rows;
  }
  api.get('/amqp/queues', options('queues'), ({ session, query }) => list('queues', session, query));
  api.get('/amqp/exchanges', options('exchanges'), ({ session, query }) => list('exchanges', session, query));
  api.get('/amqp/bindings', options('bindings'), ({ session, query }) => list('bindings', session, query));
}
