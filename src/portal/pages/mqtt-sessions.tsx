/** MQTT sessions, including those of offline clients. */
import { useState } from 'preact/hooks';
import type { SessionPage } from '../../model/mqtt/reports.ts';
import { useApi, withQuery } from '../api.ts';
import { Select } from '../components/action.tsx';
import { Badge, Card, Empty, Pending, Problem } from '../components/layout.tsx';
import { Rows } from '../components/table.tsx';
import { count, duration, time } from '../format.ts';

const STATES = { all: 'All sessions', connected: 'Connected', offline: 'Offline', slow: 'Slow subscribers' };

export function MqttSessions() {
  const [query, setQuery] = useState({ state: 'all', after: '', limit: 50 });
  const { data, error } = useApi<SessionPage>(withQuery('/mqtt/sessions', query), 5_000);
  if (data === undefined) return <Pending error={error} />;
  const last = data.items[query.limit - 1];
  return (
    <Card>
      <Problem error={error} />
      <div class="toolbar">
        <Select
          aria-label="Show"
          options={STATES}
          value={query.state}
          onChange={(state) => setQuery({ ...query, state, after: '' })}
        />
        <span class="muted grow">{count(data.total)} in total</span>
        {query.after && (
          <button type="button" onClick={() => setQuery({ ...query, after: '' })}>
            First page
          </button>
        )}
        {last && (
          <button type="button" onClick={() => setQuery({ ...query, after: last.clientId })}>
            Next
          </button>
        )}
      </div>
      <Rows
        rows={data.items}
        rowKey={({ clientId }) => clientId}
        empty={
          <Empty title="No sessions">A session keeps an MQTT client's subscriptions and undelivered messages.</Empty>
        }
        columns={[
          ['Client id', ({ clientId }) => clientId, 'code'],
          ['State', ({ connection }) => (connection ? <Badge tone="good">connected</Badge> : <Badge>offline</Badge>)],
          ['Expires', ({ expiresAt }) => time(expiresAt)],
          ['Subscriptions', ({ subscriptions }) => count(subscriptions), 'number'],
          ['Queued', ({ queued }) => count(queued), 'number'],
          ['In flight', ({ inflight }) => count(inflight), 'number'],
          ['Slow delivery', ({ slow }) => duration(slow?.latencyMs), 'number'],
        ]}
      />
    </Card>
  );
}
