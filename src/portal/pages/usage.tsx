/** Who uses what: the list of users, the tables of one user, and the users of a topic. */

import type { Backlog } from '../../admin/monitoring/backlogs.ts';
import type { Coverage, UseRow } from '../../admin/monitoring/uses.ts';
import type { TopicUsage, UsageSummary, UserUsage } from '../../admin/routes/usage.ts';
import { someOf } from '../../base/text.ts';
import { OTHER } from '../../model/activity/metrics.ts';
import { useApi } from '../api.ts';
import { Badge, Card, Empty, EmptyList, Links, Page, Pending, Stat, Stats } from '../components/layout.tsx';
import { type Column, PagedTable, Table } from '../components/table.tsx';
import { age, bytes, compact, count, time } from '../format.ts';
import { AmqpTopic, hrefOf } from './amqp-object.tsx';

export const lastUse = (at: number | null) =>
  at === null ? 'None known' : <span title={time(at)}>{age(at)} ago</span>;

const userLink = ({ user }: { user: string }) => (user === OTHER ? 'Other users' : <Links to="usage" names={[user]} />);

const topicLink = ({ topic, protocol }: UseRow) =>
  protocol === 'amqp' ? <AmqpTopic name={topic} /> : <Links to="topics" names={[topic]} />;

export const MissingNodes = ({ missing = [] }: Partial<Coverage>) => (
  <>
    {missing.map(({ node }) => (
      <div key={node} class="notice warn">
        <strong>Incomplete.</strong> Node {node} does not respond. Its rates, its connections and its latest uses are
        missing.
      </div>
    ))}
  </>
);

export function UseTable({ url, of, since }: { url: string; of: 'topics' | 'users'; since: number }) {
  const first: Column<UseRow> = of === 'users' ? ['User', userLink, '', 'user'] : ['Topic', topicLink, 'fill', 'topic'];
  return (
    <PagedTable<UseRow>
      url={url}
      noun={of}
      rowKey={({ topic, user, protocol, role }) => [topic, user, protocol, role].join()}
      empty={<Empty title={`No use is known since ${time(since)}`} />}
      columns={[
        first,
        ['Role', ({ role }) => <Badge tone={role === 'produce' ? 'accent' : 'good'}>{role}r</Badge>, '', 'role'],
        ['Protocol', ({ protocol }) => protocol, '', 'protocol'],
        ['Group or queue', ({ via }) => someOf(via, 3) || '–', 'text'],
        ['Messages/s', (row) => compact(row.messagesPerSecond), 'number', 'messagesPerSecond'],
        ['Bytes/s', (row) => bytes(row.bytesPerSecond), 'number', 'bytesPerSecond'],
        ['Last use', ({ lastAt }) => lastUse(lastAt), 'number', 'lastAt'],
      ]}
    />
  );
}

const KINDS = { group: 'Consumer group', queue: 'Queue', pop: 'RocketMQ group', amqp: 'AMQP queue', mqtt: 'MQTT' };

function backlogLink({ kind, name }: Backlog) {
  if (kind === 'group' || kind === 'queue') return <Links to={`${kind}s`} names={[name]} />;
  if (kind !== 'amqp') return <strong>{name || 'All sessions'}</strong>;
  const [, vhost = '/', queue = name] = /^\/([^/]+)\/(.*)$/s.exec(name) ?? [];
  return (
    <span class="links">
      <a href={hrefOf('queue', decodeURIComponent(vhost), queue)}>{name}</a>
    </span>
  );
}

export const Backlogs = ({ backlogs }: UserUsage) => (
  <Card>
    <Table<Backlog>
      rows={backlogs}
      rowKey={({ kind, name }) => `${kind} ${name}`}
      empty={<Empty title="No groups or queues">A consumer group appears with its first commit.</Empty>}
      columns={[
        ['Name', backlogLink, '', 'name'],
        ['Kind', ({ kind }) => KINDS[kind], '', 'kind'],
        ['Backlog', ({ waiting }) => count(waiting), 'number', 'waiting'],
        ['Retried', ({ retried }) => count(retried), 'number', 'retried'],
        ['Dead-lettered', ({ deadLettered }) => count(deadLettered), 'number', 'deadLettered'],
      ]}
    />
  </Card>
);

export const Connections = ({ clients }: UserUsage) => (
  <Card>
    <Table
      rows={clients}
      rowKey={({ protocol, node }) => `${protocol} ${node}`}
      empty={<Empty title="No clients are connected" />}
      columns={[
        ['Protocol', ({ protocol }) => <Badge>{protocol}</Badge>, '', 'protocol'],
        ['Some client ids', ({ clientIds }) => clientIds.join(', ') || '–', 'text'],
        ['Node', ({ node }) => node, 'number', 'node'],
        ['Connections', (row) => count(row.count), 'number', 'count'],
      ]}
    />
  </Card>
);

export function TopicUsers({ url }: { url: string }) {
  const { data, error } = useApi<TopicUsage>(`${url}?limit=1`, 4_000);
  if (data === undefined) return <Pending error={error} />;
  return (
    <>
      <MissingNodes {...data} />
      {!data.groupsComplete && (
        <div class="notice warn">
          <strong>Incomplete.</strong> The offsets of some groups could not be read.
        </div>
      )}
      <Stats>
        <Stat label="Last produced" value={lastUse(data.lastProducedAt)} />
        <Stat label="Last consumed" value={lastUse(data.lastConsumedAt)} />
        <Stat label="Recorded for" value={age(data.since)} note={`since ${time(data.since)}`} />
      </Stats>
      {data.otherGroups.length > 0 && (
        <div class="notice warn">
          <strong>Groups or queues without a known user also read this topic:</strong> {someOf(data.otherGroups, 3)}
        </div>
      )}
      <UseTable url={url} of="users" since={data.since} />
      <p class="muted">
        Only clients are listed, not plugins, connectors, mirrors or the broker's own writes. MQTT and AMQP consumers
        count when they get a message. After a restart, a last use may show up to an hour early.
      </p>
    </>
  );
}

export const UsagePage = () => (
  <Page title="Usage" about="What each user and app produces and consumes, over every protocol.">
    <MissingNodes {...useApi<Coverage>('/usage?limit=1', 4_000).data} />
    <PagedTable<UsageSummary>
      url="/usage"
      noun="users"
      rowKey={({ user }) => user}
      empty={<EmptyList of="usage">A user appears once it connects or uses a topic.</EmptyList>}
      columns={[
        ['User', userLink, '', 'user'],
        ['Topics', ({ topics }) => count(topics), 'number', 'topics'],
        ['Produced/s', ({ produced }) => compact(produced.messagesPerSecond), 'number', 'produced.messagesPerSecond'],
        ['Consumed/s', ({ consumed }) => compact(consumed.messagesPerSecond), 'number', 'consumed.messagesPerSecond'],
        ['Connections', ({ connections }) => count(connections), 'number', 'connections'],
        ['Last use', ({ lastAt }) => lastUse(lastAt), 'number', 'lastAt'],
      ]}
    />
  </Page>
);
