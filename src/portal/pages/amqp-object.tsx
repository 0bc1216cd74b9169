/** The page of one AMQP queue or exchange. */
import { useState } from 'preact/hooks';
import type { AmqpRow } from '../../admin/routes/amqp.ts';
import type { AmqpConsumer, AmqpDetails } from '../../admin/routes/amqp-objects.ts';
import type { Arguments, GotMessage } from '../../model/amqp/management.ts';
import type { AmqpRows } from '../../model/amqp/reports.ts';
import { previewed, request, useApi } from '../api.ts';
import { useCaller } from '../caller.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Card, Empty, EmptyList, Facts, Links, Page, Pending, Stat, Stats, Tabs } from '../components/layout.tsx';
import { type Column, Table } from '../components/table.tsx';
import { count } from '../format.ts';
import { MessageDetail } from '../messages/content.tsx';
import { bytesOf } from '../messages/decode.ts';

type Kind = 'queue' | 'exchange';

interface Props {
  readonly vhost: string;
  readonly name: string;
  readonly tab: string;
}

export const hrefOf = (kind: Kind, vhost: string, name: string): string =>
  `#/amqp/${encodeURIComponent(`${kind}/${encodeURIComponent(vhost)}/${name}`)}`;

const urlOf = (route: string, vhost: string, name: string): string =>
  `/amqp/${route}?${new URLSearchParams({ vhost, name })}`;

export const objectLink = (kind: Kind, vhost: string, name: string) => (
  <a href={hrefOf(kind, vhost, name)}>{name || '(default)'}</a>
);

/** An app has no right on the topic of its virtual host, so a link would lead its team to a refusal. */
export const AmqpTopic = ({ name }: { name: string }) =>
  useCaller().seesCluster ? <Links to="topics" names={[name]} /> : <span>{name}</span>;

export function lifetime({ durable, exclusive, autoDelete }: Partial<Omit<AmqpRows['queues'], 'rates'>>): string {
  if (exclusive) return 'exclusive';
  return `${durable ? 'durable' : 'transient'}${autoDelete ? ', auto-delete' : ''}`;
}

/** @param chosen the virtual host of the rows that do not name theirs. */
export const bindingColumns = (chosen: string): Column<AmqpRow<'bindings'>>[] => [
  ['Exchange', ({ source, vhost = chosen }) => objectLink('exchange', vhost, source), 'code', 'source'],
  ['Routing key', ({ routingKey }) => routingKey, 'code', 'routingKey'],
  ['To', ({ destinationType }) => destinationType, '', 'destinationType'],
  ['Destination', (row) => objectLink(row.destinationType, row.vhost ?? chosen, row.destination), 'code'],
];

const shown = (table: Arguments): string => (Object.keys(table).length === 0 ? 'none' : JSON.stringify(table));

const Bindings = ({ vhost, of }: { vhost: string; of: AmqpDetails<'queues' | 'exchanges'> }) => (
  <Card>
    <Table
      rows={of.bindings}
      rowKey={(row) => JSON.stringify(row)}
      empty={<Empty title="No bindings">The default exchange reaches every queue by its name.</Empty>}
      columns={[...bindingColumns(vhost), ['Arguments', (row) => shown(row.arguments), 'code']]}
    />
  </Card>
);

const Definition = ({ vhost, of }: { vhost: string; of: AmqpDetails<'queues' | 'exchanges'> }) => (
  <Card>
    <Facts
      of={[
        ['Virtual host', vhost],
        ['Type', of.type],
        ['Lifetime', lifetime(of)],
        ['Arguments', shown(of.arguments)],
        ['Policies', [of.policy, of.operatorPolicy].filter(Boolean).join(', ') || 'none'],
        ['From policies', shown(of.effectivePolicy)],
        'topic' in of ? ['Topic', <AmqpTopic key="topic" name={of.topic} />] : ['Node', of.node],
      ]}
    />
  </Card>
);

const MESSAGE_FIELDS: readonly Field[] = [
  { name: 'payload', label: 'Payload', type: 'multiline', optional: true },
  {
    name: 'properties',
    label: 'Properties',
    type: 'json',
    optional: true,
    help: 'JSON, such as {"headers": {"source": "portal"}}.',
  },
];

/** @param queue the queue that the default exchange is to reach. */
function Publish({ vhost, exchange = '', queue }: { vhost: string; exchange?: string; queue?: string }) {
  const run = async ({ routingKey = '', payload, properties }: Values): Promise<string> => {
    const message = {
      routingKey: queue ?? routingKey,
      payload,
      properties: { delivery_mode: 2, ...JSON.parse(properties || '{}') },
    };
    const { routed } = await request<{ routed: boolean }>('POST', urlOf('exchange/publish', vhost, exchange), message);
    return routed ? 'Published.' : 'Published, but no queue has taken it.';
  };
  const key: Field[] = queue === undefined ? [{ name: 'routingKey', label: 'Routing key', optional: true }] : [];
  return <Action label="Publish" kind="primary" fields={[...key, ...MESSAGE_FIELDS]} run={run} />;
}

const Delete = ({ kind, vhost, name }: Omit<Props, 'tab'> & { kind: Kind }) => (
  <Action
    label={`Delete ${kind}`}
    kind="danger"
    confirm={name}
    {...previewed('DELETE', urlOf(kind, vhost, name), { after: () => location.assign(`#/amqp/${kind}s`) })}
  >
    Its bindings{kind === 'queue' && ' and messages'} are deleted too.
  </Action>
);

const excerptOf = ({ payload }: GotMessage): string =>
  new TextDecoder().decode(bytesOf(payload.slice(0, 160), 'base64'));

function Peek({ vhost, name }: Omit<Props, 'tab'>) {
  const [messages, setMessages] = useState<readonly (GotMessage & { index: number })[]>([]);
  const run = async (values: Values): Promise<string> => {
    const body = { count: Number(values.count) };
    const { items } = await request<{ items: GotMessage[] }>('POST', urlOf('queue/peek', vhost, name), body);
    setMessages(items.map((item, index) => ({ ...item, index })));
    return `Found ${count(items.length)}.`;
  };
  const action = (
    <Action label="Peek" fields={[{ name: 'count', label: 'Messages', type: 'number', initial: 10 }]} run={run}>
      The first messages are taken and put back. This does not count toward a delivery limit.
    </Action>
  );
  return (
    <Card title="First messages" actions={action}>
      <Table
        rows={messages}
        rowKey={({ index }) => index}
        empty={<Empty title="Nothing shown">Peek shows the messages that wait for a consumer.</Empty>}
        detail={({ payload, properties }) => (
          <>
            <Facts of={Object.entries(properties).map(([key, value]) => [key, JSON.stringify(value)])} />
            <MessageDetail
              message={{ key: null, keyEncoding: 'utf8', value: payload, valueEncoding: 'base64', headers: [] }}
            />
          </>
        )}
        columns={[
          ['Exchange', ({ exchange }) => objectLink('exchange', vhost, exchange), 'code', 'exchange'],
          ['Routing key', ({ routingKey }) => routingKey, 'code', 'routingKey'],
          ['Bytes', ({ bytes }) => count(bytes), 'number', 'bytes'],
          ['Payload', excerptOf, 'wide'],
        ]}
      />
    </Card>
  );
}

const CONSUMER_COLUMNS: readonly Column<AmqpConsumer>[] = [
  ['Tag', ({ tag }) => tag, 'code', 'tag'],
  ['User', ({ user }) => user, '', 'user'],
  ['Address', ({ remote }) => remote, 'code', 'remote'],
  ['Channel', ({ channel }) => channel, 'number', 'channel'],
  ['Acknowledges', ({ noAck }) => (noAck ? 'no' : 'yes'), '', 'noAck'],
  ['Prefetch', ({ prefetch }) => prefetch || 'unlimited', 'number', 'prefetch'],
];

export function AmqpQueuePage({ vhost, name, tab }: Props) {
  const { data: queue, error } = useApi<AmqpDetails<'queues'> & { consumerDetails: AmqpConsumer[] }>(
    urlOf('queue', vhost, name),
  );
  if (queue === undefined) return <Pending error={error} />;
  const actions = (
    <>
      <Delete kind="queue" vhost={vhost} name={name} />
      <Action label="Purge" kind="danger" confirm={name} {...previewed('POST', urlOf('queue/purge', vhost, name))}>
        The ready messages are deleted. Unacknowledged ones remain.
      </Action>
      <Publish vhost={vhost} queue={name} />
    </>
  );
  const consumers = (
    <Table
      rows={queue.consumerDetails}
      rowKey={(row) => JSON.stringify(row)}
      empty={<EmptyList of="consumers" />}
      columns={CONSUMER_COLUMNS}
    />
  );
  return (
    <Page title={name} parent={['AMQP', '#/amqp/queues']} actions={actions} error={error}>
      <Stats>
        <Stat label="Ready" value={count(queue.ready)} />
        <Stat label="Unacknowledged" value={count(queue.unacked)} />
        {queue.held > 0 && <Stat label="Waiting dead letters" value={count(queue.held)} />}
        <Stat label="Consumers" value={count(queue.consumers)} />
        <Stat label="Incoming per second" value={count(Math.round(queue.rates.published))} />
        <Stat label="Delivered per second" value={count(Math.round(queue.rates.delivered))} />
      </Stats>
      <Tabs
        base={hrefOf('queue', vhost, name)}
        current={tab}
        panels={{
          Consumers: <Card>{consumers}</Card>,
          Bindings: <Bindings vhost={vhost} of={queue} />,
          Messages: <Peek vhost={vhost} name={name} />,
          Definition: <Definition vhost={vhost} of={queue} />,
        }}
      />
    </Page>
  );
}

export function AmqpExchangePage({ vhost, name, tab }: Props) {
  const { data: exchange, error } = useApi<AmqpDetails<'exchanges'>>(urlOf('exchange', vhost, name));
  if (exchange === undefined) return <Pending error={error} />;
  const actions = (
    <>
      {name !== '' && !name.startsWith('amq.') && <Delete kind="exchange" vhost={vhost} name={name} />}
      {!exchange.internal && <Publish vhost={vhost} exchange={name} />}
    </>
  );
  return (
    <Page title={name || '(default)'} parent={['AMQP', '#/amqp/exchanges']} actions={actions} error={error}>
      <Tabs
        base={hrefOf('exchange', vhost, name)}
        current={tab}
        panels={{
          Bindings: <Bindings vhost={vhost} of={exchange} />,
          Definition: <Definition vhost={vhost} of={exchange} />,
        }}
      />
    </Page>
  );
}
