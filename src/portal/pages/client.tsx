/** One connected client: who it is, what it sends and receives, and how to stop it. */

import type { ClientJson } from '../../admin/routes/clients.ts';
import type { ConnectionDetails } from '../../model/amqp/reports.ts';
import { path, request, useApi } from '../api.ts';
import { useCaller } from '../caller.ts';
import { Action, type Values } from '../components/action.tsx';
import { addBan, LASTING } from '../components/ban.ts';
import { Badge, Card, type Content, Empty, Facts, Page, Pending, Stat, Stats } from '../components/layout.tsx';
import { age, bytes, compact, count, time } from '../format.ts';
import { hrefOf } from './amqp-object.tsx';
import { Subscriptions } from './mqtt-sessions.tsx';

export type Client = ClientJson;

const MQTT_VERSIONS: Readonly<Record<string, string>> = { 3: '3.1', 4: '3.1.1', 5: '5.0' };

export const nameOf = ({ client, remote }: Client): string => client?.slice(0, 60) || remote || 'Unknown client';

export const Disconnect = ({ client }: { client: Client }) => (
  <Action
    label="Disconnect"
    kind="danger"
    title={`Disconnect ${nameOf(client)}`}
    run={() => request('DELETE', path`/clients/${client.id}`)}
  >
    Most clients reconnect at once. To keep one out, ban its user or address.
  </Action>
);

function Ban({ client }: { client: Client }) {
  const names: Values = { user: client.user ?? '', address: client.remote?.replace(/:\d+$|[[\]]/g, '') ?? '' };
  const types = Object.entries(names).filter(([, name]) => name !== '');
  return (
    <Action
      label="Ban"
      kind="danger"
      title={`Ban ${nameOf(client)}`}
      fields={[
        {
          name: 'type',
          label: 'Keep out',
          options: Object.fromEntries(types.map(([type, name]) => [type, `The ${type} ${name}`])),
        },
        { ...LASTING, initial: '1h' },
      ]}
      run={(values) => addBan({ ...values, name: names[values.type ?? ''] ?? '' })}
    >
      Every client with this user or address is disconnected and kept out, on all nodes. You can lift the ban under
      Users and rights.
    </Action>
  );
}

/** A fact with links, or none if there are no names. */
const linksFact = (title: string, names: readonly string[] = [], hrefTo: (name: string) => string) =>
  names.length === 0
    ? []
    : [
        [
          title,
          names.map((name) => (
            <div key={name}>
              <a href={hrefTo(name)}>{name || '(default)'}</a>
            </div>
          )),
        ] as const,
      ];

function Targets({ client }: { client: Client }) {
  const vhost = String(client.vhost ?? '/');
  const { channels = [] } = (client.details ?? {}) as Partial<ConnectionDetails>;
  const amqpQueues = new Set(channels.flatMap(({ consumers }) => consumers.map(({ queue }) => queue)));
  const topicPage = (name: string): string => path`#/topics/${name}/traffic`;
  const facts = [
    ...linksFact('Produces to', client.producesTo, topicPage),
    ...linksFact('Publishes to exchanges', client.exchanges, (name) => hrefOf('exchange', vhost, name)),
    ...linksFact('Consumes from', client.consumesFrom, topicPage),
    ...linksFact('Receives from queues', client.queues, (name) => path`#/queues/${name}`),
    ...linksFact('Consumes queues', [...amqpQueues], (name) => hrefOf('queue', vhost, name)),
  ];
  return (
    <Card title="Latest topics and queues">
      {facts.length > 0 ? <Facts of={facts} /> : <Empty title="None so far" />}
    </Card>
  );
}

function factsOf(client: Client): (readonly [string, Content])[] {
  const { user, protocol, protocolLevel, remote, node, shard, openedAt, vhost, channels, inFlight } = client;
  const facts: (readonly [string, Content])[] = [
    ['Client id', client.client || 'None'],
    ['User', user ? <a href={path`#/usage/${user}`}>{user}</a> : 'None'],
    ['Protocol', `${protocol} ${MQTT_VERSIONS[String(protocolLevel)] ?? ''}`],
    ['Address', remote],
    ['Connected to', `Node ${node}, shard ${shard}`],
    ['Connected since', time(openedAt)],
    ['Virtual host', vhost as string | undefined],
    ['Channels', channels as number | undefined],
    ['Requests in progress', inFlight as number | undefined],
  ];
  return facts.filter(([, value]) => value !== undefined);
}

export function ClientPage({ id }: { id: string }) {
  const { administers } = useCaller();
  const { data: client, error } = useApi<Client>(path`/clients/${id}`);
  const isGone = error?.status === 404;
  if (client === undefined && !isGone) return <Pending error={error} />;
  const { produced, consumed } = (!isGone && client) || {};
  return (
    <Page
      title={client ? nameOf(client) : 'Client'}
      parent={['Clients', '#/clients']}
      error={isGone ? undefined : error}
      actions={
        client && (
          <>
            {!isGone && <Disconnect client={client} />}
            {administers && <Ban client={client} />}
          </>
        )
      }
    >
      {isGone && (
        <div class="notice warn" role="status">
          <strong>This connection has ended.</strong>
          <span>
            If the client has reconnected, it is in the{' '}
            <a href={path`#/clients?search=${client?.client ?? ''}`}>list</a> again.
          </span>
        </div>
      )}
      {client && !isGone && (
        <Stats>
          <Stat
            label="Messages in"
            value={`${compact(produced?.messagesPerSecond)}/s`}
            note={`${bytes(produced?.bytesPerSecond)}/s`}
          />
          <Stat
            label="Messages out"
            value={`${compact(consumed?.messagesPerSecond)}/s`}
            note={`${bytes(consumed?.bytesPerSecond)}/s`}
          />
          <Stat label="Total in" value={count(produced?.messages)} note={bytes(produced?.bytes)} />
          <Stat label="Total out" value={count(consumed?.messages)} note={bytes(consumed?.bytes)} />
          <Stat
            label="Unsent"
            value={bytes(client.unsentBytes)}
            note={client.slow && <Badge tone="warn">slow</Badge>}
          />
          <Stat label="Connected for" value={age(client.openedAt)} />
        </Stats>
      )}
      {client && (
        <div class="grid">
          <Card title="Connection">
            <Facts of={factsOf(client)} />
          </Card>
          <Targets client={client} />
        </div>
      )}
      {client?.client && client.protocolLevel !== undefined && !isGone && (
        <Card title="Subscriptions">
          <Subscriptions clientId={client.client} />
        </Card>
      )}
    </Page>
  );
}
