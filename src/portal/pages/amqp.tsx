/** The queues, exchanges and bindings of AMQP virtual hosts. */

import { useEffect } from 'preact/hooks';
import type { AmqpRow } from '../../admin/routes/amqp.ts';
import type { AmqpRows } from '../../model/amqp/reports.ts';
import { useApi, withQuery } from '../api.ts';
import { Select } from '../components/action.tsx';
import { EmptyList, Page, Tabs } from '../components/layout.tsx';
import { type Column, PagedTable } from '../components/table.tsx';
import { compact, count } from '../format.ts';
import { useUrlState } from '../url-state.ts';
import { AmqpExchangePage, AmqpQueuePage, AmqpTopic, bindingColumns, lifetime, objectLink } from './amqp-object.tsx';

/** @param chosen the virtual host of the rows that do not name theirs. */
const columnsOf = (chosen: string): { [Kind in keyof AmqpRows]: Column<AmqpRow<Kind>>[] } => ({
  queues: [
    ['Name', ({ name, vhost = chosen }) => objectLink('queue', vhost, name), 'code', 'name'],
    ['Ready', ({ ready }) => count(ready), 'number', 'ready'],
    ['Unacknowledged', ({ unacked }) => count(unacked), 'number', 'unacked'],
    ['In/s', ({ rates }) => compact(rates.published), 'number', 'rates.published'],
    ['Out/s', ({ rates }) => compact(rates.delivered), 'number', 'rates.delivered'],
    ['Consumers', ({ consumers }) => count(consumers), 'number', 'consumers'],
    ['Type', ({ type }) => type, '', 'type'],
    ['Lifetime', lifetime],
  ],
  exchanges: [
    ['Name', ({ name, vhost = chosen }) => objectLink('exchange', vhost, name), 'code', 'name'],
    ['Type', ({ type }) => type, '', 'type'],
    ['Lifetime', lifetime],
    ['Topic', ({ topic }) => <AmqpTopic name={topic} />, '', 'topic'],
    ['Bindings', ({ bindings }) => count(bindings), 'number', 'bindings'],
  ],
  bindings: bindingColumns(chosen),
});

const ALL = '';

function AmqpList<Kind extends keyof AmqpRows>({ kind, vhost }: { kind: Kind; vhost: string }) {
  const columns: Column<AmqpRow<Kind>>[] = columnsOf(vhost)[kind];
  if (vhost === ALL) columns.splice(1, 0, ['Virtual host', (row) => row.vhost, 'code']);
  return (
    <PagedTable<AmqpRow<Kind>>
      key={vhost}
      url={withQuery(`/amqp/${kind}`, vhost === ALL ? { allVhosts: true } : { vhost })}
      noun={`AMQP ${kind}`}
      rowKey={(row) => JSON.stringify('name' in row ? [row.vhost, row.name] : row)}
      empty={
        <EmptyList of={vhost === ALL ? kind : `${kind} in virtual host ${vhost}`}>
          AMQP clients declare them when they connect.
        </EmptyList>
      }
      columns={columns}
    />
  );
}

/** Nothing if no virtual host has a queue. */
export function AllAmqpQueues() {
  const { data, error } = useApi<{ total: number }>('/amqp/queues?allVhosts=true&limit=1', 10_000);
  if (!data?.total && (error === undefined || error.status === 403)) return null;
  return (
    <>
      <h2>AMQP queues</h2>
      <AmqpList kind="queues" vhost={ALL} />
    </>
  );
}

/** Outlasts a visit to a queue's page. */
let lastChosen = ALL;

export function AmqpPage({ tab }: { tab: string }) {
  const inUse = useApi<{ items: string[] }>('/amqp/vhosts', 10_000).data?.items ?? [];
  const [vhost, choose] = useUrlState('vhost');
  useEffect(() => choose(vhost || lastChosen), []);
  const options = Object.fromEntries(
    [ALL, ...inUse, vhost].map((name) => [name, name === ALL ? 'All virtual hosts' : `Virtual host ${name}`]),
  );
  return (
    <Page
      title="AMQP"
      about="The queues, exchanges and bindings of RabbitMQ applications."
      actions={
        <Select
          aria-label="Virtual host"
          options={options}
          value={vhost}
          onChange={(name) => {
            lastChosen = name;
            choose(name);
          }}
        />
      }
    >
      <Tabs
        base="#/amqp"
        current={tab}
        panels={{
          Queues: <AmqpList kind="queues" vhost={vhost} />,
          Exchanges: <AmqpList kind="exchanges" vhost={vhost} />,
          Bindings: <AmqpList kind="bindings" vhost={vhost} />,
        }}
      />
    </Page>
  );
}

/** The name is that of a list, or `queue/VHOST/NAME`, or the same for an exchange. */
export function AmqpDetailPage({ name: id, tab }: { name: string; tab: string }) {
  const [, kind, vhost = '', name = ''] = /^(queue|exchange)\/([^/]+)\/(.*)$/s.exec(id) ?? [];
  if (kind === undefined) return <AmqpPage tab={id} />;
  const Detail = kind === 'queue' ? AmqpQueuePage : AmqpExchangePage;
  return <Detail key={id} vhost={decodeURIComponent(vhost)} name={name} tab={tab} />;
}
