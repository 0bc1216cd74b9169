/** The queues, exchanges and bindings of AMQP virtual hosts. */
import { useState } from 'preact/hooks';
import type { AmqpRows } from '../../model/amqp/reports.ts';
import { useApi, withQuery } from '../api.ts';
import { Select } from '../components/action.tsx';
import { Empty, Links, Page, Pending, Tabs } from '../components/layout.tsx';
import { type Column, PagedTable } from '../components/table.tsx';
import { count } from '../format.ts';

function lifetime({ durable, exclusive, autoDelete }: Partial<AmqpRows['queues']>): string {
  if (exclusive) return 'exclusive';
  return `${durable ? 'durable' : 'transient'}${autoDelete ? ', auto-delete' : ''}`;
}

const COLUMNS: { [Kind in keyof AmqpRows]: Column<AmqpRows[Kind]>[] } = {
  queues: [
    ['Name', ({ name }) => name, 'code'],
    ['Type', ({ type }) => type],
    ['Lifetime', lifetime],
    ['Ready', ({ ready }) => count(ready), 'number'],
    ['Unacknowledged', ({ unacked }) => count(unacked), 'number'],
    ['Consumers', ({ consumers }) => count(consumers), 'number'],
  ],
  exchanges: [
    ['Name', ({ name }) => name || '(default)', 'code'],
    ['Type', ({ type }) => type],
    ['Lifetime', lifetime],
    ['Topic', ({ topic }) => <Links to="topics" names={[topic]} />],
    ['Bindings', ({ bindings }) => count(bindings), 'number'],
  ],
  bindings: [
    ['Exchange', ({ source }) => source, 'code'],
    ['Routing key', ({ routingKey }) => routingKey, 'code'],
    ['To', ({ destinationType }) => destinationType],
    ['Destination', ({ destination }) => destination, 'code'],
  ],
};

export function AmqpPage({ tab }: { tab: string }) {
  const { data, error } = useApi<{ items: string[] }>('/amqp/vhosts', 10_000);
  const [chosen, choose] = useState('');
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
      columns={COLUMNS[kind]}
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
