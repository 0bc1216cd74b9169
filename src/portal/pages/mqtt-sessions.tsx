/** MQTT sessions, including those of offline clients. */

import { useEffect, useState } from 'preact/hooks';
import { SESSION_SORTS, type SessionDetails, type SessionPage, type SessionReport } from '../../model/mqtt/reports.ts';
import { path, previewed, useApi, withQuery } from '../api.ts';
import { Action, Select } from '../components/action.tsx';
import { Badge, Card, Empty, EmptyList, Pending, Problem } from '../components/layout.tsx';
import { Rows, Search, Table } from '../components/table.tsx';
import { count, duration, time } from '../format.ts';
import { useUrlState } from '../url-state.ts';

const STATES = { all: 'All sessions', connected: 'Connected', offline: 'Offline', slow: 'Slow subscribers' };

/** For lists that continue after the last row of a page. */
export const PageButtons = <Row,>(page: { after?: Row; last?: Row; onChange: (after: Row | undefined) => void }) => (
  <>
    {page.after && (
      <button type="button" onClick={() => page.onChange(undefined)}>
        First page
      </button>
    )}
    {page.last && (
      <button type="button" onClick={() => page.onChange(page.last)}>
        Next
      </button>
    )}
  </>
);

export function Subscriptions({ clientId }: { clientId: string }) {
  const { data, error } = useApi<SessionDetails>(path`/mqtt/sessions/${clientId}`, 5_000);
  if (data === undefined) return <Pending error={error} />;
  return (
    <Table
      rows={data.filters}
      rowKey={({ filter }) => filter}
      empty={<Empty title="No subscriptions" />}
      columns={[
        ['Subscription', ({ filter }) => filter, 'code'],
        ['QoS', ({ qos }) => qos, 'number'],
      ]}
    />
  );
}

const remove = ({ clientId }: SessionReport) => (
  <Action
    label="Delete"
    kind="danger"
    title={`Delete the session ${clientId}`}
    {...previewed('DELETE', path`/mqtt/sessions/${clientId}`)}
  >
    The client is disconnected, and its subscriptions and undelivered messages are discarded.
  </Action>
);

const expiry = ({ expiresAt }: SessionReport) =>
  expiresAt === null ? '–' : <span title={time(expiresAt)}>{duration(Math.max(0, expiresAt - Date.now()))}</span>;

export function MqttSessions() {
  const [search] = useUrlState('search');
  const [state, setState] = useUrlState('state', 'all');
  const [given, setSort] = useUrlState('sort');
  const sort = SESSION_SORTS.find((one) => one === given) ?? '';
  const [after, setAfter] = useState<SessionReport>();
  useEffect(() => setAfter(undefined), [search, state, sort]);
  const query = { state, search, sort, after: after?.clientId, afterQueued: sort && after?.queued, limit: 50 };
  const { data, error } = useApi<SessionPage>(withQuery('/mqtt/sessions', query), 5_000);
  if (data === undefined) return <Pending error={error} />;
  const last = data.items[query.limit - 1];
  return (
    <Card>
      <Problem error={error} />
      <div class="toolbar">
        <Search label="Search sessions" />
        <Select aria-label="Show" options={STATES} value={query.state} onChange={setState} />
        <span class="muted grow">{count(data.total)} in total</span>
        <PageButtons after={after} last={last} onChange={setAfter} />
      </div>
      <Rows
        rows={data.items}
        sorting={[sort, setSort]}
        rowKey={({ clientId }) => clientId}
        empty={
          <EmptyList of={search || state !== 'all' ? 'matching sessions' : 'sessions'}>
            A session keeps an MQTT client's subscriptions and undelivered messages.
          </EmptyList>
        }
        detail={({ clientId }) => <Subscriptions clientId={clientId} />}
        columns={[
          ['Client id', ({ clientId }) => clientId, 'code'],
          ['State', ({ connection }) => (connection ? <Badge tone="good">connected</Badge> : <Badge>offline</Badge>)],
          ['User', ({ connection, user }) => connection?.user ?? user ?? '–'],
          ['Address', ({ connection }) => connection?.address ?? '–', 'code'],
          ['Expires in', expiry],
          ['Subscriptions', ({ subscriptions }) => count(subscriptions), 'number'],
          ['Queued', ({ queued }) => count(queued), 'number', 'queued'],
          ['In flight', ({ inflight }) => count(inflight), 'number'],
          ['Slow delivery', ({ slow }) => duration(slow?.latencyMs), 'number'],
          ['', remove, 'actions'],
        ]}
      />
    </Card>
  );
}
