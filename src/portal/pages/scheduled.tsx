/** Delayed messages that are not due yet, and repeating ones. */

import type { ScheduledJson } from '../../admin/routes/scheduled.ts';
import { HELD } from '../../model/queues/schedule.ts';
import { path, previewed, request, useApi } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { EmptyList, Links, Page, Tabs } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { duration, parseDuration, time } from '../format.ts';
import { CONTENT_COLUMNS, MessageDetail } from '../messages/content.tsx';
import { MESSAGE_FIELDS, messageOf } from '../messages/send.tsx';
import { Repeats } from './repeats.tsx';

const DELAY: Field = {
  name: 'delay',
  label: 'Deliver in',
  type: 'duration',
  initial: '1h',
  help: 'For example 30s, 15m or 2d; 0 delivers it now.',
};

const schedule = (values: Values) =>
  request('POST', '/scheduled', {
    topic: values.topic,
    message: messageOf(values),
    delayMs: parseDuration(values.delay),
  });

const actions = ({ handle, deliverAt }: ScheduledJson) => (
  <>
    <Action
      label={deliverAt === HELD ? 'Commit' : 'Reschedule'}
      fields={[DELAY]}
      run={({ delay }) => request('PATCH', path`/scheduled/${handle}`, { delayMs: parseDuration(delay) })}
    />
    <Action
      label="Delete"
      title="Delete the scheduled message"
      kind="danger"
      {...previewed('DELETE', path`/scheduled/${handle}`)}
    >
      It will never be delivered.
    </Action>
  </>
);

const Delayed = () => (
  <PagedTable<ScheduledJson>
    url="/scheduled"
    noun="messages"
    rowKey={({ handle }) => handle}
    tools={
      <Action
        label="Schedule message"
        kind="primary"
        fields={[{ name: 'topic', label: 'Topic', among: 'topics' }, DELAY, ...MESSAGE_FIELDS]}
        run={schedule}
      />
    }
    detail={(message) => <MessageDetail message={message} />}
    empty={<EmptyList of="delayed messages">Messages that are sent with a delay wait here.</EmptyList>}
    columns={[
      ['Due', ({ deliverAt }) => (deliverAt === HELD ? 'Held for a transaction' : time(deliverAt))],
      ['In', ({ deliverAt }) => duration(deliverAt === HELD ? null : deliverAt - Date.now()), 'number'],
      ['Topic', ({ topic }) => <Links to="topics" names={[topic]} />],
      ...CONTENT_COLUMNS,
      ['', actions, 'actions'],
    ]}
  />
);

export function ScheduledPage({ tab }: { tab: string }) {
  const counts = {
    Delayed: useApi<{ total: number }>('/scheduled?limit=1', 10_000).data?.total,
    Repeating: useApi<{ total: number }>('/repeats?limit=1', 10_000).data?.total,
  };
  return (
    <Page title="Scheduled messages" about="Each is appended to its topic when it is due.">
      <Tabs
        base="#/scheduled"
        current={tab}
        counts={counts}
        panels={{ Delayed: <Delayed />, Repeating: <Repeats /> }}
      />
    </Page>
  );
}
