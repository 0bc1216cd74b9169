/** The queues, exchanges and bindings of AMQP virtual hosts. */

import type { AmqpRows } from '../../model/amqp/reports.ts';
import { useApi, withQuery } from '../api.ts';
import { Select } from '../components/action.tsx';
import { Empty, Links, Page, Pending, Tabs } from '../components/layout.tsx';
import { type Column, PagedTable } from '../components/table.tsx';
import { count } from '../format.ts';
import { useUrlState } from '../url-state.ts';
import { AmqpExchangePage, AmqpQueuePage, bindingColumns, lifetime, objectLink } from './amqp-object.tsx';

const columnsOf = (vhost: string): { [Kind in keyof AmqpRows]: Column<AmqpRows[Kind]>[] } => ({
  queues: [
    ['Name', ({ name }) => objectLink('queue', vhost, name), 'code', 'name'],
    ['Ready', ({ ready }) => count(ready), 'number', 'ready'],
    ['Unacknowledged', ({ unacked }) => count(unacked), 'number', 'unacked'],
    ['Consumers', ({ consumers }) => count(consumers), 'number', 'consumers'],
    ['Type', ({ type }) => type, '', 'type'],
    ['Lifetime', lifetime],
  ],
  exchanges: [
    ['Name', ({ name }) => objectLink('exchange', vhost, name), 'code', 'name'],
    ['Type', ({ type }) => type, '', 'type'],
    ['Lifetime', lifetime],
    ['Topic', ({ topic }) => <Links to="topics" names={[topic]} />, '', 'topic'],
    ['Bindings', ({ bindings }) => count(bindings), 'number', 'bindings'],
  ],
  bindings: bindingColumns(vhost),
});

/** Outlasts a visit to a queue's page. */
let lastChosen = '';

export function AmqpPage({ tab }: { tab: string }) {
  const { data, error } = useApi<{ items: string[] }>('/amqp/vhosts', 10_000);
  const [chosen, setChosen] = useUrlState('vhost');
  const choose = (name: string): void => {
    lastChosen = name;
    setChosen(name);
  };
  if (data === undefined) return <Pending error={error} />;
  const vhost = chosen || lastChosen || (data.items[0] ?? '/');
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
