/** Work queues and Kafka share groups. */

import type { TimeSeries } from '../../admin/monitoring/history.ts';
import type { QueueDescription } from '../../client/queue/queue-admin.ts';
import { QUEUE_SETTING_ABOUT } from '../../model/manual/setting-descriptions.ts';
import { QUEUE_DEFAULTS, type QueueSettings, type QueueWorker } from '../../model/queues/queue.ts';
import { createNew, path, previewed, request, useApi } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Chart } from '../components/chart.tsx';
import { Dependents } from '../components/dependents.tsx';
import { Badge, Card, Empty, EmptyList, Links, Page, Pending, Stat, Stats, Tabs } from '../components/layout.tsx';
import { ResetOffsets } from '../components/reset-offsets.tsx';
import { SettingsTable } from '../components/settings-table.tsx';
import { type Column, PagedTable, Table } from '../components/table.tsx';
import { age, compact, count } from '../format.ts';
import { QueueMessages } from '../messages/queue-messages.tsx';
import { AllAmqpQueues } from './amqp.tsx';
import { DeadLetters } from './dead-letters.tsx';
import { Repeats } from './repeats.tsx';

const FIELDS: readonly Field[] = [
  { name: 'name', label: 'Name' },
  { name: 'topics', label: 'Topics', among: 'topics', help: 'Separated by commas.' },
  { name: 'from', label: 'Start at', options: { begin: 'The oldest message', end: 'The next message' } },
];
const queueOf = ({ topics = '', ...rest }: Values) => ({ ...rest, topics: topics.split(/[\s,]+/).filter(Boolean) });
const create = (values: Values) => createNew('POST', '/queues', queueOf(values));

const COUNTS: readonly Column<Pick<QueueDescription, 'ready' | 'leased' | 'delayed'>>[] = [
  ['Ready', ({ ready }) => count(ready), 'number', 'ready'],
  ['In progress', ({ leased }) => count(leased), 'number', 'leased'],
  ['Awaiting retry', ({ delayed }) => count(delayed), 'number', 'delayed'],
];

function state({ settings, parked, workerCount, ready, topics }: QueueDescription) {
  if (topics.length === 0) return <Badge tone="warn">no topic</Badge>;
  if (parked > 0) return <Badge tone="bad">{count(parked)} parked</Badge>;
  if (settings.paused) return <Badge tone="warn">paused</Badge>;
  return workerCount === 0 ? (
    <Badge tone={ready > 0 ? 'warn' : undefined}>no workers</Badge>
  ) : (
    <Badge tone="good">active</Badge>
  );
}

const COLUMNS: readonly Column<QueueDescription>[] = [
  ['Queue', ({ name }) => <Links to="queues" names={[name]} />, '', 'name'],
  ...COUNTS,
  ['State', state],
  ['Workers', ({ workerCount }) => count(workerCount), 'number', 'workerCount'],
  ['Topics', ({ topics }) => <Links to="topics" names={topics} />],
  ['Acknowledged', ({ totals }) => count(totals.acked), 'number', 'totals.acked'],
  ['Dead-lettered', ({ totals }) => count(totals.deadLettered), 'number', 'totals.deadLettered'],
];

/** Nothing if no queue reads the topic. */
export function TopicQueues({ url }: { url: string }) {
  const { items: queues = [], total = 0 } =
    useApi<{ items: QueueDescription[]; total: number }>(`${url}?limit=500`, 4_000).data ?? {};
  if (queues.length === 0) return null;
  return (
    <Card title={total > queues.length ? `The first ${count(queues.length)} of ${count(total)} queues` : 'Queues'}>
      <Table rows={queues} rowKey={({ name }) => name} columns={COLUMNS} />
    </Card>
  );
}

export const QueuesPage = () => (
  <Page
    title="Queues"
    about="Work queues, Kafka share groups and AMQP queues, which acknowledge and retry each message."
    actions={<Action label="Create queue" kind="primary" fields={FIELDS} run={create} />}
  >
    <PagedTable<QueueDescription>
      url="/queues"
      noun="queues"
      rowKey={({ name }) => name}
      empty={
        <EmptyList of="work queues or share groups">They hand a topic's messages to any number of workers.</EmptyList>
      }
      columns={COLUMNS}
    />
    <AllAmqpQueues />
  </Page>
);

const Actions = ({
  url,
  queue: {
    name,
    settings: { paused },
    parked,
    partitions,
  },
}: {
  url: string;
  queue: QueueDescription;
}) => (
  <>
    <Action
      label="Delete queue"
      kind="danger"
      confirm={name}
      {...previewed('DELETE', url, { after: () => location.assign('#/queues') })}
    >
      Its settings and progress are deleted. Its topics remain.
    </Action>
    <Action label="Purge" kind="danger" confirm={name} {...previewed('POST', `${url}/purge`)}>
      The waiting messages will not be delivered to this queue's workers.
    </Action>
    <Action
      label="Add topics"
      fields={FIELDS.slice(1)}
      run={(values) => request('POST', '/queues', queueOf({ ...values, name }))}
    />
    {parked > 0 && (
      <Action
        label="Unpark"
        fields={[{ name: 'action', label: 'Action', options: ['retry', 'dead-letter'] }]}
        run={(values) => request('POST', `${url}/unpark`, values)}
      />
    )}
    <Action label={paused ? 'Resume' : 'Pause'} run={() => request('PATCH', url, { settings: { paused: !paused } })}>
      A paused queue keeps collecting messages and delivers none.
    </Action>
    <ResetOffsets url={url} partitions={partitions} wholeTopics>
      Acknowledgements and leases in the topic are forgotten.
    </ResetOffsets>
  </>
);

const Workers = ({ workers }: { workers: readonly QueueWorker[] }) => (
  <Card>
    <Table
      rows={workers}
      rowKey={({ id }) => id}
      empty={<Empty title="No worker is connected" />}
      columns={[
        ['Client', ({ clientId }) => clientId || '–', '', 'clientId'],
        ['In progress', ({ leased }) => count(leased), 'number', 'leased'],
        ['Protocol', ({ protocol }) => protocol, '', 'protocol'],
        ['User', ({ user }) => user, '', 'user'],
        ['Address', ({ address }) => address, 'code', 'address'],
      ]}
    />
  </Card>
);

export function QueuePage({ name, tab }: { name: string; tab: string }) {
  const url = path`/queues/${name}`;
  const { data: queue, error } = useApi<QueueDescription & { pendingHistory: TimeSeries }>(url);
  if (queue === undefined) return <Pending error={error} />;
  const { settings, totals } = queue;
  const overridden = (Object.keys(settings) as (keyof QueueSettings)[]).filter(
    (key) => JSON.stringify(settings[key]) !== JSON.stringify(QUEUE_DEFAULTS[key]),
  );
  const partitions = (
    <Table
      rows={queue.partitions}
      rowKey={({ topic, partition }) => `${topic}/${partition}`}
      empty={
        queue.topics.length === 0 ? (
          <Empty title="This queue has no topic" />
        ) : (
          <Empty title="This queue keeps its own order">It receives the messages of {queue.topics.join(', ')}.</Empty>
        )
      }
      columns={[
        ['Topic', ({ topic }) => <Links to="topics" names={[topic]} />, '', 'topic'],
        ['Partition', ({ partition }) => partition, '', 'partition'],
        ['First unfinished offset', ({ start }) => count(start), 'number', 'start'],
        ...COUNTS,
      ]}
    />
  );
  return (
    <Page title={name} parent={['Queues', '#/queues']} actions={<Actions url={url} queue={queue} />} error={error}>
      <Stats>
        <Stat label="Ready" value={count(queue.ready)} />
        <Stat label="In progress" value={count(queue.leased)} />
        <Stat label="Awaiting retry" value={count(queue.delayed)} note={`${count(totals.retried)} retried in total`} />
        <Stat label="Acknowledged" value={count(totals.acked)} />
        <Stat label="Dead-lettered" value={count(totals.deadLettered)} />
        <Stat
          label="State"
          value={state(queue)}
          note={queue.oldestTimestamp && `oldest: ${age(queue.oldestTimestamp)}`}
        />
      </Stats>
      <Tabs
        base={`#${url}`}
        current={tab}
        panels={{
          [settings.jobs ? 'Jobs' : 'Messages']: <QueueMessages queue={queue} />,
          Backlog: (
            <>
              <Chart title="Pending" format={compact} lines={{ Messages: queue.pendingHistory }} />
              <Dependents url={url} />
            </>
          ),
          Workers: <Workers workers={queue.workers ?? []} />,
          Partitions: <Card>{partitions}</Card>,
          'Dead letters': <DeadLetters name={name} />,
          Repeating: <Repeats queue={name} topics={queue.topics} />,
          Settings: (
            <SettingsTable
              url={url}
              version={queue.version}
              settings={settings}
              overridden={overridden}
              about={QUEUE_SETTING_ABOUT}
              hasDryRun
            />
          ),
        }}
      />
    </Page>
  );
}
