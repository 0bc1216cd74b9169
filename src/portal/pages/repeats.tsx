/** Repeating messages, of all topics or of one queue. */

import type { RepeatJson } from '../../admin/routes/repeats.ts';
import { showTime } from '../../model/units.ts';
import { createNew, previewed, request, withQuery } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Badge, EmptyList, Links, Problem } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { count, parseDuration, time } from '../format.ts';
import { MessageDetail, VALUE_COLUMN } from '../messages/content.tsx';
import { MESSAGE_FIELDS, messageOf } from '../messages/send.tsx';

const isCron = ({ kind }: Values): boolean => kind === 'cron';

const timingFields = ({ cron, timeZone = 'UTC', everyMs }: Partial<RepeatJson>): Field[] => [
  {
    name: 'kind',
    label: 'Repeat',
    options: { cron: 'By a cron expression', every: 'At an interval' },
    initial: everyMs ? 'every' : 'cron',
  },
  { name: 'cron', label: 'Cron expression', initial: cron, help: 'For example 0 9 * * MON-FRI.', when: isCron },
  { name: 'timeZone', label: 'Time zone', initial: timeZone, help: 'For example Europe/Berlin.', when: isCron },
  {
    name: 'every',
    label: 'Interval',
    type: 'duration',
    initial: everyMs ? showTime(everyMs) : '1h',
    when: (values) => !isCron(values),
  },
];

const timingOf = (values: Values) =>
  isCron(values) ? { cron: values.cron, timeZone: values.timeZone } : { everyMs: parseDuration(values.every) };

const create = (values: Values) =>
  createNew('POST', '/repeats', {
    topic: values.topic,
    name: values.name,
    ...timingOf(values),
    message: messageOf(values),
  });

function actions(repeat: RepeatJson) {
  const { topic, name, catchUpMs, key, keyEncoding, value, valueEncoding, headers, partition } = repeat;
  const message = { key, keyEncoding, value, valueEncoding, headers, partition };
  return (
    <>
      <Action
        label="Edit"
        title={`Change when ${name} repeats`}
        fields={timingFields(repeat)}
        run={(values) => request('POST', '/repeats', { topic, name, catchUpMs, message, ...timingOf(values) })}
      >
        From then on it is sent with your rights.
      </Action>
      <Action
        label="Remove"
        title={`Remove ${name}`}
        kind="danger"
        {...previewed('DELETE', withQuery('/repeats', { topic, name }))}
      >
        It is not sent again, unless a program schedules it anew.
      </Action>
    </>
  );
}

const timing = ({ cron, timeZone = 'UTC', everyMs = 0 }: RepeatJson) =>
  cron === undefined ? (
    `Every ${showTime(everyMs)}`
  ) : (
    <>
      <code>{cron}</code>
      <div class="muted">{timeZone}</div>
    </>
  );

export const Repeats = ({ queue, topics }: { queue?: string; topics?: readonly string[] }) => (
  <PagedTable<RepeatJson>
    url={queue === undefined ? '/repeats' : withQuery('/repeats', { queue })}
    noun="repeating messages"
    rowKey={({ topic, name }) => `${topic}/${name}`}
    tools={
      <Action
        label="Add repeating message"
        kind="primary"
        fields={[
          { name: 'topic', label: 'Topic', options: topics, among: topics ? undefined : 'topics' },
          { name: 'name', label: 'Name' },
          ...timingFields({}),
          ...MESSAGE_FIELDS,
        ]}
        run={create}
      />
    }
    detail={(repeat) => (
      <div class="stack">
        {repeat.refusal && <Problem error={new Error(repeat.refusal)} />}
        <MessageDetail message={repeat} />
      </div>
    )}
    empty={
      <EmptyList of="repeating messages">
        The broker can send a message by a cron expression or at an interval.
      </EmptyList>
    }
    columns={[
      ['Name', ({ name }) => name, 'code', 'name'],
      ['Topic', ({ topic }) => <Links to="topics" names={[topic]} />, '', 'topic'],
      ['Repeats', timing],
      [
        'Next',
        ({ nextAt, refusal }) => (refusal ? <Badge tone="bad">not being sent</Badge> : time(nextAt)),
        '',
        'nextAt',
      ],
      ['Sent', ({ ticks }) => count(ticks), 'number', 'ticks'],
      VALUE_COLUMN,
      ['', actions, 'actions'],
    ]}
  />
);
