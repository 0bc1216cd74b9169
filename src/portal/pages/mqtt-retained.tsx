/** Retained MQTT messages, by topic filter. */

import { useEffect, useState } from 'preact/hooks';
import type { RetainedPage, RetainedReport } from '../../model/mqtt/reports.ts';
import { dryRun, request, useApi, withQuery } from '../api.ts';
import { Action } from '../components/action.tsx';
import { Card, EmptyList, Facts, Pending, Problem } from '../components/layout.tsx';
import { Rows, Search } from '../components/table.tsx';
import { bytes, count, plural, time } from '../format.ts';
import { useUrlState } from '../url-state.ts';
import { PageButtons } from './mqtt-sessions.tsx';

/** Each query scans the matching names, so the page refreshes seldom. */
const POLL_MS = 60_000;

async function remove(filter: string): Promise<string> {
  const { deleted } = await request<{ deleted: number }>('DELETE', withQuery('/mqtt/retained', { filter }));
  return `Deleted ${plural(deleted, 'retained message')}.`;
}

export function MqttRetained() {
  const [filter] = useUrlState('filter');
  const [after, setAfter] = useState<RetainedReport>();
  useEffect(() => setAfter(undefined), [filter]);
  const query = { filter: filter || '#', after: after?.name, limit: 50 };
  const { data, error } = useApi<RetainedPage>(withQuery('/mqtt/retained', query), POLL_MS);
  if (data === undefined) return <Pending error={error} />;
  const preview = async (): Promise<string> =>
    `This deletes ${plural((await dryRun('DELETE', withQuery('/mqtt/retained', { filter: query.filter }))).impact?.deleted ?? 0, 'message')}.`;
  return (
    <Card>
      <Problem error={error} />
      <div class="toolbar">
        <Search label="Topic filter, such as home/#" name="filter" />
        <span class="muted grow">{count(data.total)} in total</span>
        <PageButtons after={after} last={data.items[query.limit - 1]} onChange={setAfter} />
        <Action
          label="Delete all matches"
          kind="danger"
          title={`Delete ${query.filter}`}
          preview={preview}
          run={() => remove(query.filter)}
        >
          Subscribers are not told.
        </Action>
      </div>
      <Rows
        rows={data.items}
        rowKey={({ name }) => name}
        empty={
          <EmptyList of={filter ? 'matching messages' : 'retained messages'}>
            A new subscriber gets the last retained message of each name.
          </EmptyList>
        }
        detail={({ payload, expiresAt }) => (
          <Facts
            of={[
              ['Start of the payload', payload ?? 'not text'],
              ['Expires', time(expiresAt)],
            ]}
          />
        )}
        columns={[
          ['Name', ({ name }) => name, 'code'],
          ['Payload', ({ payload }) => payload?.slice(0, 60) ?? '–', 'code'],
          ['Size', (message) => bytes(message.bytes), 'number'],
          ['QoS', ({ qos }) => qos, 'number'],
          ['Published', ({ timestamp }) => time(timestamp)],
          [
            '',
            ({ name }) => (
              <Action
                label="Delete"
                kind="danger"
                title={`Delete ${name}`}
                dryRun={() => dryRun('DELETE', withQuery('/mqtt/retained', { filter: name }))}
                run={() => remove(name)}
              >
                Subscribers are not told.
              </Action>
            ),
            'actions',
          ],
        ]}
      />
    </Card>
  );
}
