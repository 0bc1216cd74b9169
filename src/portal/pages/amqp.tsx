/** The queues, exchanges and bindings of AMQP virtual hosts. */
import { useState } from 'preact/hooks';
import type { AmqpRows } from '../../model/amqp/reports.ts';
import { useApi, withQuery } from '../api.ts';
import { Select } from '../components/action.tsx';
import { Empty, Links, Page, Pending, Tabs } from '../components/layout.tsx';
import { type Column, PagedTable } from '../components/table.tsx';
import { count } from '../format.ts';
import { AmqpExchangePage, AmqpQueuePage, bindingColumns, lifetime, objectLink } from './amqp-object.tsx';

const columnsOf = (vhost: string): { [Kind in keyof AmqpRows]: Column<AmqpRows[Kind]>[] } => ({
  queues: [
    ['Name', ({ name }) => objectLink('queue', vhost, name), 'code'],
    ['Type', ({ type }) => type],
    ['Lifetime', lifetime],
    ['Ready', ({ ready }) => count(ready), 'number'],
    ['Unacknowledged', ({ unacked }) => count(unacked), 'number'],
    ['Consumers', ({ consumers }) => count(consumers), 'number'],
  ],
  exchanges: [
    ['Name', ({ name }) => objectLink('exchange', vhost, name), 'code'],
    ['Type', ({ type }) => type],
    ['Lifetime', lifetime],
    ['Topic', ({ topic }) => <Links to="topics" names={[topic]} />],
    ['Bindings', ({ bindings }) => count(bindings), 'number'],
  ],
  bindings: bindingColumns(vhost),
});

/** Outlasts a visit to a queue's page. */
let lastChosen = '';

export function AmqpPage({ tab }: { tab: string }) {
  const { data, error } = useApi<{ items: string[] }>('/amqp/vhosts', 10_000);
  const [chosen, setChosen] = useState(lastChosen);
  const choose = (name: string): void => {
    lastChosen = name;
    setChosen(name);
  };
  if (data === undefined) return <Pending error={error} />;
  const vhost = chosen || (data.items[0] ?? '/');
  const options = Object.fromEntries([...data.items, vhost].map((name) => [name, `Virtual host ${name}`]));
  const list = <Kind extends keyof AmqpRows>(kind: Kind) => (
    <PagedTable<AmqpRows[Kind]>
      key={vhost}
      url={withQuery(`/amqp/${kind}`, { vhost })}
      noun={kind}
      rowKey={(row) => JSON.stringify(row)}
      tools={<Select aria-label="Virtual host" options={options} value={vhost} onChange={choose} />}
      empty={<Empty title={`No ${kind} yet`}>AMQP clients declare them when they connect.</Empty>}
      columns={columnsOf(vhost)[kind]}
    />
  );
  return (
    <Page title="AMQP" about="The queues, exchanges and bindings of RabbitMQ applications.">
      <Tabs
        base="#/amqp"
        current={tab}
        panels={{ Queues: list('queues'), Exchanges: list('exchanges'), Bindings: list('bindings') }}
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
