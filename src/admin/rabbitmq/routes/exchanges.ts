/** The routes of exchanges and bindings. */
import type { BindingEnds, ReportRows } from '../../../model/amqp/management.ts';
import { badRequest, missing } from '../errors.ts';
import { bindingOf, exchangeOf, type Fields } from '../fields.ts';
import type { Management } from '../management.ts';
import { listByName, listed, withColumns } from './lists.ts';
import { type Call, created, type Router } from './router.ts';
import { bindingView, exchangeView } from './views.ts';

type Binding = ReportRows['bindings'];

const exchangeName = (inPath: string): string => (inPath === 'amq.default' ? '' : inPath);

const defaultBinding = (queue: string): Binding => ({
  source: '',
  destinationType: 'queue',
  destination: queue,
  routingKey: queue,
  arguments: {},
  key: encodeURIComponent(queue),
});

/** Includes the implicit bindings of the default exchange. */
async function bindingsOf(management: Management, vhost: string, name?: string): Promise<Binding[]> {
  const names = name ? [name] : undefined;
  const implicit = (await management.rows(vhost, 'queueNames', names)).map(defaultBinding);
  return name === '' ? implicit : [...implicit, ...(await management.rows(vhost, 'bindings', names))];
}

async function matching({ management, params: { vhost } }: Call<':vhost'>, name: string, ends: Partial<BindingEnds>) {
  const hasEnds = (row: Binding): boolean =>
    Object.entries(ends).every(([end, value]) => row[end as keyof BindingEnds] === value);
  return (await bindingsOf(management, vhost, name)).filter(hasEnds).map((row) => bindingView(vhost, row));
}

function payloadOf(body: Fields): string {
  const payload = body.text('payload');
  if (body.choice('payload_encoding', ['string', 'base64'], 'string') === 'string')
    return Buffer.from(payload).toString('base64');
  if (/[^\w+/=\s-]/.test(payload)) throw badRequest("'payload' is not in base64");
  return payload;
}

export function exchangeRoutes(router: Router): void {
  router.get(['/exchanges', '/exchanges/:vhost'], 'delegated', (call) => listByName(call, 'exchanges', exchangeView));

  router.get('/exchanges/:vhost/:name', 'delegated', async ({ management, query, params: { vhost, name } }) =>
    withColumns(exchangeView(vhost, await management.row(vhost, 'exchanges', exchangeName(name))), query),
  );

  router.put('/exchanges/:vhost/:name', 'delegated', async (call) => {
    const { vhost, name } = call.params;
    return created(call, (await call.management.change(vhost, exchangeOf(exchangeName(name), call.body))).existed);
  });

  router.delete('/exchanges/:vhost/:name', 'delegated', async ({ management, query, params: { vhost, name } }) => {
    const conditions = { ifUnused: query.flag('if-unused', false), ifEmpty: false };
    const { existed } = await management.change(vhost, {
      change: 'deleteExchange',
      name: exchangeName(name),
      ...conditions,
    });
    if (!existed) throw missing(`exchange '${name}' in vhost '${vhost}'`);
  });

  router.post(
    '/exchanges/:vhost/:name/publish',
    'delegated',
    async ({ management, body, params: { vhost, name } }) => ({
      routed: await management.publish(vhost, {
        exchange: exchangeName(name),
        routingKey: body.text('routing_key'),
        properties: body.table('properties'),
        payload: payloadOf(body),
      }),
    }),
  );

  router.get(['/bindings', '/bindings/:vhost'], 'delegated', async ({ management, query, vhosts }) => {
    const all: object[] = [];
    for (const vhost of await vhosts())
      for (const row of await bindingsOf(management, vhost)) all.push(bindingView(vhost, row));
    return listed(all, query);
  });

  router.get('/queues/:vhost/:name/bindings', 'delegated', async (call) => {
    const { vhost, name } = call.params;
    await call.management.row(vhost, 'queues', name);
    return listed(await matching(call, name, { destinationType: 'queue', destination: name }), call.query);
  });

  for (const end of ['source', 'destination'] as const)
    router.get(`/exchanges/:vhost/:name/bindings/${end}`, 'delegated', async (call) => {
      const { name } = await call.management.row(call.params.vhost, 'exchanges', exchangeName(call.params.name));
      const ends = end === 'source' ? { source: name } : ({ destinationType: 'exchange', destination: name } as const);
      return listed(await matching(call, name, ends), call.query);
    });

  for (const [letter, destinationType] of [
    ['q', 'queue'],
    ['e', 'exchange'],
  ] as const) {
    const path = `/bindings/:vhost/e/:source/${letter}/:destination` as const;
    const endsOf = ({ source, destination }: Record<'source' | 'destination', string>): BindingEnds => ({
      source: exchangeName(source),
      destinationType,
      destination,
    });
    const between = (call: Call<typeof path>) => matching(call, call.params.destination, endsOf(call.params));
    /** Some tools escape the key again for the path, and others do not. */
    const find = async (call: Call<`${typeof path}/:key`>) => {
      const all = await between(call);
      const { key } = call.params;
      const found =
        all.find((one) => one.properties_key === key) ??
        all.find((one) => decodeURIComponent(one.properties_key) === key);
      if (found === undefined) throw missing('the binding');
      return found;
    };

    router.get(path, 'delegated', async (call) => listed(await between(call), call.query));
    router.get(`${path}/:key`, 'delegated', find);
    router.post(path, 'delegated', async ({ management, body, params, reply }) => {
      const { key = '' } = await management.change(params.vhost, bindingOf(endsOf(params), body));
      reply.code(201).header('location', `${encodeURIComponent(params.destination)}/${encodeURIComponent(key)}`);
    });
    router.delete(`${path}/:key`, 'delegated', async (call) => {
      const key = (await find(call)).properties_key;
      await call.management.change(call.params.vhost, { change: 'unbind', ...endsOf(call.params), key });
    });
  }
}
