/** Lists and disconnects the clients of all nodes and protocols. */
import { Type } from '@sinclair/typebox';
import { SLOW_CLIENT_BYTES } from '../../requests/monitoring.ts';
import { type Api, PAGE } from '../api.ts';
import { nullIfRefused, type ShardRef } from '../broker.ts';
import { notFound } from '../errors.ts';
import { shardsOf } from '../monitoring/collect.ts';

/** A client's id is this prefix and the name of its actor. */
const prefixOf = ({ node, shard }: ShardRef): string => `${node}:${shard}:`;

export function clientRoutes(api: Api): void {
  const { broker } = api;
  const slow = Type.Boolean({ default: false, description: 'Only clients that are behind in reading their socket.' });

  api.get(
    '/clients',
    { summary: 'List connected clients', access: 'describe', query: { ...PAGE, slow } },
    async ({ query }) => {
      const items = [];
      let total = 0;
      for (const at of await shardsOf(broker)) {
        const rest: { offset: number; limit: number } = {
          offset: Math.max(0, query.offset - total),
          limit: query.limit - items.length,
        };
        const found = await broker.monitor({ kind: 'clients', ...query, ...rest }, at).catch(nullIfRefused);
        total += found?.total ?? 0;
        for (const { actor, ...client } of found?.items ?? [])
          items.push({
            ...client,
            ...at,
            id: prefixOf(at) + actor.replace('/', ':'),
            slow: (client.unsentBytes ?? 0) > SLOW_CLIENT_BYTES,
          });
      }
      return { items, total };
    },
  );

  api.delete('/clients/:id', { summary: 'Disconnect a client' }, async ({ session, params: { id } }) => {
    const at = (await shardsOf(broker)).find((shard) => id.startsWith(prefixOf(shard)));
    const found =
      at && (await broker.monitor({ kind: 'disconnect', actor: id.slice(prefixOf(at).length).replace(':', '/') }, at));
    if (!found) throw notFound(`client ${id}`);
    session.audit('disconnectClient', 'client', id);
  });
}
