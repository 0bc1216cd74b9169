/** Lists and disconnects the clients of all nodes and protocols. Without a right on the cluster, only the caller's own. */
import { Type } from '@sinclair/typebox';
import { CLUSTER } from '../../model/access/access.ts';
import { type ClientReport, SLOW_CLIENT_BYTES } from '../../requests/monitoring.ts';
import { type Api, flag, oneOf } from '../api.ts';
import { nullIfRefused, type ShardRef } from '../broker.ts';
import { notFound } from '../errors.ts';
import { mergedPage, PAGE } from '../lists.ts';
import { shardsOf } from '../monitoring/collect.ts';
import type { Session } from '../session.ts';

const RATES = ['produced', 'consumed'].flatMap((flow) => [`${flow}.messagesPerSecond`, `${flow}.bytesPerSecond`]);
const SORTED_BY = ['client', 'protocol', 'user', 'remote', 'node', 'openedAt', 'unsentBytes', ...RATES];

/** Unlike `Omit` and a spread, this keeps both the known fields and the details that protocols add. */
export type ClientJson = {
  [Field in keyof ClientReport as Exclude<Field, 'actor'>]: ClientReport[Field];
} & ShardRef & {
    id: string;
    slow: boolean;
  };

/** A client's id is this prefix and the name of its actor. */
const prefixOf = ({ node, shard }: ShardRef): string => `${node}:${shard}:`;

/** Leaves out the topics that the caller may not describe. */
function clientJson(session: Session, at: ShardRef, { actor, ...client }: ClientReport): ClientJson {
  const visible = (names: readonly string[]) =>
    names.filter((name) => session.may('describe', { type: 'topic', name }));
  return {
    ...client,
    ...at,
    ...(client.producesTo && { producesTo: visible(client.producesTo) }),
    ...(client.consumesFrom && { consumesFrom: visible(client.consumesFrom) }),
    id: prefixOf(at) + actor.replace('/', ':'),
    slow: (client.unsentBytes ?? 0) > SLOW_CLIENT_BYTES,
  };
}

/** A client without an id of its own is named by its connection. */
export function auditDisconnect(
  session: Session,
  connection: string,
  { client, user, protocol, remote }: ClientReport,
): void {
  session.audit('disconnectClient', 'client', client || connection, { user, protocol, remote, connection });
}

export function clientRoutes(api: Api): void {
  const { broker } = api;
  async function find(
    id: string,
    own: false | { users: readonly string[] },
  ): Promise<{ at: ShardRef; client: ClientReport } | undefined> {
    const at = (await shardsOf(broker)).find((shard) => id.startsWith(prefixOf(shard)));
    if (at === undefined) return undefined;
    const actor = id.slice(prefixOf(at).length).replace(':', '/');
    const query = { search: '', slow: false, offset: 0, limit: 1, inDetail: true, actor, ...own };
    const [client] = (await broker.monitor({ kind: 'clients', ...query }, at)).items;
    return client && { at, client };
  }

  const access = 'delegated';
  const slow = flag('Only clients that are behind in reading their socket.');

  api.get(
    '/clients',
    {
      summary: 'List connected clients',
      access,
      query: {
        ...PAGE,
        sort: oneOf(['', ...SORTED_BY.flatMap((field) => [field, `-${field}`])], { default: '' }),
        slow,
        topic: Type.Optional(
          Type.String({ maxLength: 249, description: 'Only clients that have produced to this topic.' }),
        ),
      },
    },
    async ({ session, query }) => {
      const own = !session.may('describe', CLUSTER) && { users: session.users };
      if (query.topic !== undefined) session.require('describe', { type: 'topic', name: query.topic });
      return mergedPage(await shardsOf(broker), query, async (at, part) => {
        const found = await broker.monitor({ kind: 'clients', ...query, ...part, ...own }, at).catch(nullIfRefused);
        const items = (found?.items ?? []).map((client) => clientJson(session, at, client));
        return { items, total: found?.total ?? 0 };
      });
    },
  );

  api.get('/clients/:id', { summary: 'Describe a connected client', access }, async ({ session, params: { id } }) => {
    const own = !session.may('describe', CLUSTER) && { users: session.users };
    const found = await find(id, own);
    if (found === undefined) throw notFound(`client ${id}`);
    return clientJson(session, found.at, found.client);
  });

  api.delete('/clients/:id', { summary: 'Disconnect a client', access }, async ({ session, params: { id } }) => {
    const own = !session.may('alter', CLUSTER) && { users: session.users };
    const found = await find(id, own);
    // A caller who can list the clients of other users must not be told that they are gone.
    if (!found && session.may('describe', CLUSTER)) session.require('alter', CLUSTER);
    if (!found || !(await broker.monitor({ kind: 'disconnect', actor: found.client.actor, ...own }, found.at)))
      throw notFound(`client ${id}`);
    auditDisconnect(session, id, found.client);
  });
}
