/** Finds and ends the AMQP connections of all nodes. */
import { CLUSTER } from '../model/access/access.ts';
import type { ConnectionDetails } from '../model/amqp/reports.ts';
import type { ClientQuery, ClientReport } from '../requests/monitoring.ts';
import { type Broker, nullIfRefused, type ShardRef } from './broker.ts';
import { mergedPage, type Page } from './lists.ts';
import { shardsOf, sum } from './monitoring/collect.ts';
import type { Session } from './session.ts';

export interface AmqpConnection extends ClientReport {
  readonly at: ShardRef;
  readonly vhost: string;
  readonly details: ConnectionDetails;
}

type Part = Pick<ClientQuery, 'offset' | 'limit'>;

const PAGE_SIZE = 200;

const AMQP_CLIENTS = { kind: 'clients', protocol: 'amqp', search: '', slow: false } as const;

async function ofShard(broker: Broker, session: Session, at: ShardRef): Promise<AmqpConnection[]> {
  const found: AmqpConnection[] = [];
  for (let offset = 0; ; offset += PAGE_SIZE) {
    const { items, total } = await partOf(broker, session, at, { offset, limit: PAGE_SIZE });
    found.push(...items);
    if (offset + PAGE_SIZE >= total) return found;
  }
}

export async function amqpConnections(broker: Broker, session: Session, vhost?: string): Promise<AmqpConnection[]> {
  return (await Promise.all((await shardsOf(broker)).map((at) => ofShard(broker, session, at))))
    .flat()
    .filter((one) => (vhost ?? one.vhost) === one.vhost);
}

/**
 * A part of one shard's connections, with the number of all of them and of their channels. Without `describe` on the
 * cluster, a user sees only its own and those of its teams' apps.
 */
async function partOf(broker: Broker, session: Session, at: ShardRef, { offset, limit }: Part) {
  const own = !session.may('describe', CLUSTER) && { users: session.users };
  const query = { ...AMQP_CLIENTS, ...own, countsChannels: true, inDetail: true, offset, limit };
  const { items = [], total = 0, channels = 0 } = (await broker.monitor(query, at).catch(nullIfRefused)) ?? {};
  return { items: items.map((one) => ({ ...one, at }) as AmqpConnection), total, channels };
}

/** A page of what {@link amqpConnections} would list. */
export const amqpConnectionsPage = async (
  broker: Broker,
  session: Session,
  part: Part,
): Promise<Page<AmqpConnection>> =>
  mergedPage(await shardsOf(broker), { search: '', ...part }, (at, own) => partOf(broker, session, at, own));

export async function countAmqpConnections(
  broker: Broker,
  session: Session,
): Promise<{ connections: number; channels: number }> {
  const shards = await shardsOf(broker);
  const counts = await Promise.all(shards.map((at) => partOf(broker, session, at, { offset: 0, limit: 0 })));
  return { connections: sum(counts.map(({ total }) => total)), channels: sum(counts.map(({ channels }) => channels)) };
}

export async function disconnect(broker: Broker, connections: readonly AmqpConnection[]): Promise<void> {
  for (const { actor, at } of connections) await broker.monitor({ kind: 'disconnect', actor }, at).catch(nullIfRefused);
}
