/** One topic: its messages, partitions, consumers, usage, settings and access. */

import { useState } from 'preact/hooks';
import type { TimeSeries } from '../../admin/monitoring/history.ts';
import type { TopicSummary } from '../../admin/routes/topics.ts';
import { TOPIC_MODES } from '../../model/access/access.ts';
import type { Fault } from '../../model/faults.ts';
import { mayExpire, TOPIC_SETTINGS, waitsFor } from '../../model/topics/topic.ts';
import type { TopicAccess } from '../../requests/calls/access.ts';
import type { ClusterStatus } from '../../requests/calls/cluster.ts';
import type { PartitionReport } from '../../requests/calls/topics.ts';
import { path, previewed, request, useApi } from '../api.ts';
import { useCaller } from '../caller.ts';
import { Action, type Values } from '../components/action.tsx';
import { Chart } from '../components/chart.tsx';
import { Dependents } from '../components/dependents.tsx';
import { Badge, Card, Facts, Links, Page, Pending, Stat, Stats, Tabs } from '../components/layout.tsx';
import { FullApps, RefusalTable, RefusingNotice, useRefusals } from '../components/refusals.tsx';
import { SettingsTable } from '../components/settings-table.tsx';
import { PagedTable } from '../components/table.tsx';
import { bytes, compact, count } from '../format.ts';
import { MessageBrowser } from '../messages/browser.tsx';
import { MessageLookup } from '../messages/lookup.tsx';
import { SendMessage } from '../messages/send.tsx';
import { MessageTracer } from '../messages/trace.tsx';
import { BusiestClients } from './clients.tsx';
import { Replicas } from './cluster.tsx';
import { GroupTable } from './groups.tsx';
import { TopicQueues } from './queues.tsx';
import { SchemaBinding } from './schemas.tsx';
import { messageCount, retentionOf } from './topics.tsx';
import { TopicUsers } from './usage.tsx';

const RETENTION_NOTES = { all: 'keeps unconsumed', work: 'keeps unfinished work', none: 'waits for no consumer' };

type Partition = Partial<PartitionReport> & {
  partition: number;
  fault?: Fault;
  leader?: number;
  replicas?: number[];
  inSync?: number[];
};

function health({ fault, damaged = [] }: Partition) {
  if (fault) return <Badge tone="bad">{fault.code}</Badge>;
  return damaged.length > 0 ? <Badge tone="bad">damaged</Badge> : <Badge tone="good">online</Badge>;
}

function Partitions({ url, total }: { url: string; total: number }) {
  const nodes = useApi<ClusterStatus>(useCaller().seesCluster ? '/cluster' : null, 4_000).data?.nodes;
  const move = ({ partition, replicas }: Partition) =>
    replicas && (
      <Action
        label="Move"
        title={`Move partition ${partition}`}
        fields={[
          { name: 'nodes', label: 'Nodes', initial: replicas.join(', '), help: 'The first is the preferred leader.' },
        ]}
        run={({ nodes = '' }) =>
          request('PUT', `${url}/partitions/${partition}/replicas`, { replicas: nodes.split(',').map(Number) })
        }
      />
    );
  return (
    <PagedTable<Partition>
      url={`${url}/partitions`}
      noun="partitions"
      rowKey={({ partition }) => partition}
      tools={
        <Action
          label="Add partitions"
          fields={[{ name: 'total', label: 'New total', type: 'number', initial: total + 1 }]}
          run={(values) => request('PATCH', url, { partitions: Number(values.total) })}
        >
          Keys will map to other partitions, and partitions cannot be removed again.
        </Action>
      }
      columns={[
        ['Partition', ({ partition }) => partition, '', 'partition'],
        ['State', health],
        [
          'Replicas',
          ({ replicas, ...rest }) =>
            replicas ? <Replicas replicas={replicas} {...rest} nodes={nodes} /> : 'This node',
        ],
        ['First offset', ({ begin }) => count(begin), 'number', 'begin'],
        ['End offset', ({ end }) => count(end), 'number', 'end'],
        ['Size', (partition) => bytes(partition.bytes), 'number', 'bytes'],
        ['Segments', ({ segments }) => count(segments), 'number', 'segments'],
        ['', move, 'actions'],
      ]}
    />
  );
}

type Rates = Record<'messages' | 'bytes', TimeSeries>;

const Traffic = ({ topic, rates }: { topic: string; rates?: Rates }) => (
  <>
    {rates && (
      <div class="grid">
        <Chart title="Messages per second" format={compact} lines={{ In: rates.messages }} />
        <Chart title="Bytes per second" format={bytes} lines={{ In: rates.bytes }} />
      </div>
    )}
    <BusiestClients topic={topic} />
  </>
);

function Settings({ url, topic }: { url: string; topic: TopicSummary }) {
  return (
    <SettingsTable
      url={url}
      hasDryRun
      {...topic}
      settings={{ ...topic.settings, protected: topic.settings.protected ?? false }}
      about={Object.fromEntries(Object.entries(TOPIC_SETTINGS).map(([name, { about }]) => [name, about]))}
      allowed={useApi<Values>('/topic-settings', 600_000).data}
    />
  );
}

function Access({ url }: { url: string }) {
  const { data, error } = useApi<TopicAccess>(url, 10_000);
  const { secured } = useCaller();
  if (data === undefined) return <Pending error={error} />;
  const users = (names: readonly string[], mode: string): string => {
    if (secured) return names.includes('*') ? 'Every user' : names.join(', ') || 'No users';
    return ['read-write', mode].includes(data.mode) ? 'Anyone, because logins are off' : 'Nobody, because of the mode';
  };
  return (
    <Card
      title="Who may use this topic"
      actions={
        <Action
          label="Change mode"
          fields={[{ name: 'mode', label: 'Mode', options: TOPIC_MODES, initial: data.mode }]}
          run={(values) => request('PUT', url, values)}
        />
      }
    >
      <Facts
        of={[
          ['Mode', data.mode],
          ['Producers', users(data.producers, 'write-only')],
          ['Consumers', users(data.consumers, 'read-only')],
        ]}
      />
    </Card>
  );
}

export function TopicPage({ name, tab }: { name: string; tab: string }) {
  const url = path`/topics/${name}`;
  const { seesCluster } = useCaller();
  const { data: topic, error } = useApi<TopicSummary>(url, 4_000);
  const refusals = useRefusals({ topic: name });
  const rates = useApi<Rates>(`${url}/rates`, 4_000).data;
  const [sent, setSent] = useState(0);
  if (topic === undefined) return <Pending error={error} />;
  const { engine, durability } = topic.settings;
  const actions = (
    <>
      {topic.mirror === null && (
        <Action
          label="Empty topic"
          kind="danger"
          confirm={name}
          {...previewed('POST', `${url}/empty`, { body: {}, after: () => setSent(sent + 1) })}
        >
          All its messages are deleted. The topic, its settings and its consumers stay.
        </Action>
      )}
      <Action
        label="Delete topic"
        kind="danger"
        confirm={name}
        {...previewed('DELETE', url, { after: () => location.assign('#/topics') })}
      >
        The topic is deleted with all its messages.
      </Action>
      {topic.mirror === null && <SendMessage topic={name} onSent={() => setSent(sent + 1)} />}
    </>
  );
  return (
    <Page title={name} parent={['Topics', '#/topics']} actions={actions} error={error}>
      <FullApps names={refusals?.fullApps} />
      <RefusingNotice refusals={refusals} href={`#${url}/refusals`} />
      <Stats>
        <Stat label="Messages" value={messageCount(topic)} />
        <Stat
          label="Messages in"
          value={`${compact(rates?.messages.values.at(-1))}/s`}
          note={<a href={`#${url}/traffic`}>By client</a>}
        />
        <Stat label="Size" value={bytes(topic.bytes)} />
        <Stat label="Partitions" value={count(topic.partitions)} />
        <Stat
          label="Retention"
          value={retentionOf({ ...topic.settings, keepUnconsumed: false })}
          note={
            mayExpire(topic.settings) && <a href={`#${url}/consumers`}>{RETENTION_NOTES[waitsFor(topic.settings)]}</a>
          }
        />
        <Stat label="Durability" value={engine === 'memory' ? engine : durability} />
      </Stats>
      {topic.mirror !== null && (
        <p>
          This topic is read-only, because the mirror <Links to="mirrors" names={[topic.mirror]} /> writes it.
        </p>
      )}
      <Tabs
        base={`#${url}`}
        current={tab}
        counts={{ Refusals: refusals?.total || undefined }}
        panels={{
          Messages: <MessageBrowser topic={name} partitions={topic.partitions} version={sent} />,
          Find: <MessageLookup topic={name} indexed={topic.settings.keyIndex === true} />,
          Trace: <MessageTracer topic={name} />,
          Traffic: <Traffic topic={name} rates={rates} />,
          Partitions: <Partitions url={url} total={topic.partitions} />,
          Consumers: (
            <>
              <Dependents url={url} />
              <TopicQueues url={`${url}/queues`} />
              <GroupTable url={`${url}/groups`} />
            </>
          ),
          Usage: <TopicUsers url={`${url}/usage`} />,
          Refusals: <RefusalTable filter={{ topic: name }} missing={refusals?.missing} />,
          Settings: <Settings url={url} topic={topic} />,
          Schema: <SchemaBinding url={`${url}/schema`} />,
          ...(seesCluster && { Access: <Access url={`${url}/access`} /> }),
        }}
      />
    </Page>
  );
}
