/** The cluster at a glance. */
import type { Overview } from '../../admin/routes/overview.ts';
import { useApi } from '../api.ts';
import { Chart } from '../components/chart.tsx';
import { Badge, Bar, Card, Empty, Links, Page, Pending, Stat, Stats, type Tone } from '../components/layout.tsx';
import { FirstRefusals, FullApps, RefusalTable, useRefusals } from '../components/refusals.tsx';
import { Table } from '../components/table.tsx';
import { age, bytes, compact, count, duration, plural } from '../format.ts';
import { BUSIEST_CLIENTS, BusiestClients } from './clients.tsx';

type Node = Overview['nodes'][number];

const linked = (page: string, tone: Tone, text: string) => (
  <a href={`#/${page}`}>
    <Badge tone={tone}>{text}</Badge>
  </a>
);

/** Shows the worst problem. It is healthy only if no alert fires. */
function Health({ nodes, alerts, fullApps, failingPlugins, replication: { unavailable, underReplicated } }: Overview) {
  const down = nodes.filter(({ storage }) => storage === null).length;
  if (unavailable > 0) return linked('cluster', 'bad', `${plural(unavailable, 'partition')} unavailable`);
  if (nodes.some(({ storage }) => storage?.refusingWrites)) return <Badge tone="bad">A disk is full</Badge>;
  if (nodes.some(({ storage }) => storage?.stallMs)) return <Badge tone="bad">A disk hangs</Badge>;
  if (alerts.critical > 0) return linked('alerts', 'bad', plural(alerts.critical, 'critical alert'));
  if (fullApps.length > 0) return linked('apps?sort=-full', 'bad', plural(fullApps.length, 'full app'));
  if (failingPlugins > 0) return linked('plugins', 'bad', `${plural(failingPlugins, 'plugin')} failing`);
  if (down > 0) return linked('cluster', 'warn', `${plural(down, 'node')} not responding`);
  if (underReplicated > 0) return linked('topics', 'warn', `${plural(underReplicated, 'partition')} under-replicated`);
  if (alerts.firing > 0) return linked('alerts', 'warn', plural(alerts.firing, 'alert'));
  return <Badge tone="good">● Healthy</Badge>;
}

function disk({ storage }: Node) {
  if (storage === null) return <Badge tone="bad">not responding</Badge>;
  const used = 1 - storage.freeBytes / storage.totalBytes;
  return (
    <Bar value={used} tone={used > 0.9 ? 'bad' : 'accent'}>
      {bytes(storage.freeBytes)}
    </Bar>
  );
}

const Lists = ({ nodes, busiestTopics, listeners }: Overview) => (
  <div class="grid thirds">
    <Card title="Nodes">
      <Table
        rows={nodes}
        rowKey={({ node }) => node}
        columns={[
          ['Node', ({ node }) => node, '', 'node'],
          ['Uptime', ({ startedAt }) => age(startedAt), '', 'startedAt'],
          ['Free disk', disk],
        ]}
      />
    </Card>
    <Card title="Busiest topics">
      <Table
        rows={busiestTopics}
        rowKey={({ name }) => name}
        empty={<Empty title="No traffic right now" />}
        columns={[
          ['Topic', ({ name }) => <Links to="topics" names={[name]} />, 'fill'],
          ['Messages/s', ({ messagesPerSecond }) => compact(messagesPerSecond), 'number', 'messagesPerSecond'],
        ]}
      />
    </Card>
    <Card title="Listeners">
      <Table
        rows={listeners}
        rowKey={({ name }) => name}
        columns={[
          ['Protocol', ({ name }) => name, '', 'name'],
          ['Address', ({ host, port, error }) => error ?? `${host}:${port}`, 'code'],
          ['Clients', ({ connections }) => count(connections), 'number', 'connections'],
        ]}
      />
    </Card>
  </div>
);

export function OverviewPage({ tab }: { tab: string }) {
  const { data, error } = useApi<Overview>('/overview');
  const refusals = useRefusals({});
  if (tab === 'refusals')
    return (
      <Page
        title="Refusals"
        parent={['Overview', '#/overview']}
        about="Of the last hour, in every protocol and on every node."
      >
        <FullApps names={refusals?.fullApps} />
        <RefusalTable filter={{}} missing={refusals?.missing} />
      </Page>
    );
  if (data === undefined) return <Pending error={error} />;
  const { current, history, nodes } = data;
  return (
    <Page
      title="Overview"
      about={nodes.length > 1 ? `Cluster of ${nodes.length} nodes` : 'Single node'}
      actions={<Health {...data} />}
      error={error}
    >
      {data.topics === 0 && (
        <div class="notice accent">
          <strong>The broker is ready.</strong>
          <span>
            <a href="#/topics">Create a topic</a>, or connect a client to one of the listeners below.
          </span>
        </div>
      )}
      <FullApps names={data.fullApps} />
      <Stats>
        <Stat
          label="Messages in"
          value={`${compact(current.messagesIn)}/s`}
          note={<a href={BUSIEST_CLIENTS}>{bytes(current.bytesIn)}/s, by client</a>}
        />
        <Stat label="Messages out" value={`${compact(current.messagesOut)}/s`} note={`${bytes(current.bytesOut)}/s`} />
        <Stat
          label="Consumer lag"
          value={compact(current.lag)}
          note={data.groups !== null && <a href="#/groups?sort=-lag.seconds">in {plural(data.groups, 'group')}</a>}
        />
        <Stat
          label="Topics"
          value={count(data.topics)}
          note={data.partitions !== null && plural(data.partitions, 'partition')}
        />
        <Stat
          label="Connections"
          value={count(current.connections)}
          note={<a href="#/overview/refusals">{compact(current.errors)} errors/s</a>}
        />
      </Stats>
      <FirstRefusals refusals={refusals} href="#/overview/refusals" />
      <div class="grid">
        <Chart
          title="Messages per second"
          format={compact}
          lines={{ In: history.messagesIn, Out: history.messagesOut }}
        />
        <Chart title="Bytes per second" format={bytes} lines={{ In: history.bytesIn, Out: history.bytesOut }} />
        <Chart title="Backlog" format={compact} lines={{ Groups: history.lag, Queues: history.pending }} />
        <Chart
          title="Produce latency"
          format={duration}
          lines={{ p99: history.latencyP99, Median: history.latencyP50 }}
        />
        <Chart title="Durable writes" format={duration} lines={{ 'Slowest disk': history.diskWriteMs }} />
      </div>
      <BusiestClients />
      <Lists {...data} />
    </Page>
  );
}
