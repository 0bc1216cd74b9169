/** Lists the MQTT sessions of the whole cluster, including the slow subscribers. */
import { Type } from '@sinclair/typebox';
import type { MqttQuery, SessionPage } from '../../model/mqtt/reports.ts';
import { coordinatorOfScope, QUEUE_PARTITIONS } from '../../model/queue.ts';
import { type Api, PAGE } from '../api.ts';
import { notFound } from '../errors.ts';

/** Commands are routed by scope, so reaching every coordinator takes one scope for each. */
function scopeOfEachCoordinator(): string[] {
  const scopes = new Map<number, string>();
  for (let candidate = 0; scopes.size < QUEUE_PARTITIONS; candidate++)
    scopes.set(coordinatorOfScope(String(candidate)), String(candidate));
  return [...scopes.values()];
}

export function mqttRoutes(api: Api): void {
  const { broker } = api;
  const isInUse = async (): Promise<boolean> =>
    (await broker.call({ call: 'topics' })).topics.some(({ settings }) => settings.mqttPrefix);
  const ask = async (scope: string, command: MqttQuery): Promise<unknown> =>
    (await broker.call({ call: 'queueCommand', extension: 'mqtt', scope, command })).result;
  const state = Type.Union(
    (['all', 'connected', 'offline', 'slow'] as const).map((name) => Type.Literal(name)),
    { default: 'all' },
  );
  const after = Type.String({ default: '', description: 'The last client id of the previous page.' });

  api.get(
    '/mqtt/sessions',
    {
      summary: 'List MQTT sessions or slow subscribers',
      access: 'describe',
      query: { state, after, limit: PAGE.limit },
    },
    async ({ query }): Promise<SessionPage> => {
      const scopes = (await isInUse()) ? scopeOfEachCoordinator() : [];
      const pages = (await Promise.all(
        scopes.map((scope) => ask(scope, { op: 'list', state: query.state, after: query.after, limit: query.limit })),
      )) as SessionPage[];
      const items = pages.flatMap((page) => page.items).sort((a, b) => (a.clientId < b.clientId ? -1 : 1));
      return { items: items.slice(0, query.limit), total: pages.reduce((sum, { total }) => sum + total, 0) };
    },
  );

  api.get(
    '/mqtt/sessions/:clientId',
    { summary: 'Describe an MQTT session', access: 'describe' },
    async ({ params: { clientId } }) => {
      const session = (await isInUse()) && (await ask(clientId, { op: 'describe', clientId }));
      if (!session) throw notFound(`MQTT session ${clientId}`);
      return session;
    },
  );
}
