/** The clients that are connected to any node. */

import { path, useApi, withQuery } from '../api.ts';
import { useCaller } from '../caller.ts';
import { Select } from '../components/action.tsx';
import { Badge, Card, Empty, EmptyList, Page, Pending, Tabs } from '../components/layout.tsx';
import { type Column, PagedTable, Rows } from '../components/table.tsx';
import { age, bytes, compact } from '../format.ts';
import { useUrlState } from '../url-state.ts';
import { type Client, ClientPage, Disconnect, nameOf } from './client.tsx';
import { MqttRetained } from './mqtt-retained.tsx';
import { MqttSessions } from './mqtt-sessions.tsx';

const BY_RATE = '-produced.messagesPerSecond';
export const BUSIEST_CLIENTS = `#/clients?sort=${BY_RATE}`;

const clientLink = (client: Client) => (
  <span class="links">
    <a href={path`#/clients/${client.id}`}>{nameOf(client)}</a>
    {client.slow && <Badge tone="warn">slow</Badge>}
  </span>
);

const COLUMNS: readonly Column<Client>[] = [
  ['Client', clientLink, 'fill', 'client'],
  ['Protocol', ({ protocol }) => <Badge>{protocol}</Badge>, '', 'protocol'],
  ['User', ({ user }) => user ?? '–', 'id', 'user'],
  ['Address', ({ remote }) => remote, 'code', 'remote'],
  ['Node', ({ node }) => node, 'number', 'node'],
  ['In/s', ({ produced }) => compact(produced?.messagesPerSecond), 'number', 'produced.messagesPerSecond'],
];

/** The clients that send the most messages, among all or among the producers of a topic. */
export function BusiestClients({ topic }: { topic?: string }) {
  const url = withQuery('/clients', { topic, sort: BY_RATE, limit: topic ? 10 : 5 });
  const { data, error } = useApi<{ items: Client[] }>(url, 5_000);
  const about = topic && 'The rates include what a client sends to other topics.';
  return (
    <Card
      title={topic ? 'Busiest producers' : 'Busiest clients'}
      actions={
        <>
          <span class="muted">{about}</span>
          <a href={BUSIEST_CLIENTS}>All clients</a>
        </>
      }
    >
      {data === undefined ? (
        <Pending error={error} />
      ) : (
        <Rows<Client>
          rows={data.items.filter(({ produced }) => produced?.messagesPerSecond)}
          rowKey={({ id }) => id}
          empty={<Empty title="No client that you may see is sending right now" />}
          columns={[...COLUMNS, ['Bytes/s', ({ produced }) => bytes(produced?.bytesPerSecond), 'number']]}
        />
      )}
    </Card>
  );
}

function Connections() {
  const [slow, setSlow] = useUrlState('slow', 'false');
  return (
    <PagedTable<Client>
      url={`/clients?slow=${slow === 'true'}`}
      noun="clients"
      rowKey={({ id }) => id}
      tools={
        <Select
          aria-label="Show"
          options={{ false: 'All clients', true: 'Slow clients' }}
          value={slow}
          onChange={setSlow}
        />
      }
      empty={slow === 'true' ? <EmptyList of="slow clients" /> : <EmptyList of="connected clients" />}
      columns={[
        ...COLUMNS,
        ['Out/s', ({ consumed }) => compact(consumed?.messagesPerSecond), 'number', 'consumed.messagesPerSecond'],
        ['Age', ({ openedAt }) => age(openedAt), 'number', 'openedAt'],
        ['Unsent', ({ unsentBytes }) => bytes(unsentBytes), 'number', 'unsentBytes'],
        ['', (client) => <Disconnect client={client} />, 'actions'],
      ]}
    />
  );
}

const ClientLists = ({ tab }: { tab: string }) => (
  <Page
    title="Clients"
    about={
      useCaller().seesCluster
        ? 'The clients of every protocol on every node.'
        : 'Your clients and those of your apps, on every node.'
    }
  >
    <Tabs
      base="#/clients"
      current={tab}
      panels={{
        Connections: <Connections />,
        'MQTT sessions': <MqttSessions />,
        'Retained messages': <MqttRetained />,
      }}
    />
  </Page>
);

/** A client's id has colons, and the name of a tab has none. */
export const ClientsPage = ({ tab }: { tab: string }) =>
  tab.includes(':') ? <ClientPage id={tab} /> : <ClientLists tab={tab} />;
