/** The list of topics. */

import type { TopicSummary } from '../../admin/routes/topics.ts';
import type { TopicSettings } from '../../model/topics/topic.ts';
import { path, request } from '../api.ts';
import { Action, type Field, type Values } from '../components/action.tsx';
import { Badge, EmptyList, Links, Page } from '../components/layout.tsx';
import { PagedTable } from '../components/table.tsx';
import { bytes, compact, count, duration, optionalNumber, parseDuration } from '../format.ts';
import { useUrlState } from '../url-state.ts';

const CLEANUP = {
  delete: 'By age or size',
  compact: 'Compacted',
  'compact,delete': 'Compacted, and by age or size',
  none: 'None',
};

const FIELDS: readonly Field[] = [
  { name: 'name', label: 'Name' },
  { name: 'partitions', label: 'Partitions', type: 'number', optional: true },
  { name: 'replicas', label: 'Replicas', type: 'number', optional: true },
  {
    name: 'retention',
    label: 'Retention',
    type: 'duration',
    optional: true,
    help: 'For example 12h or 7d; -1 keeps messages forever.',
  },
  {
    name: 'cleanup',
    label: 'Cleanup',
    options: { '': 'Default', delete: 'Delete old messages', compact: 'Keep the latest message of each key' },
  },
];

async function create({ name = '', partitions, replicas, retention, cleanup }: Values): Promise<string> {
  const settings = {
    replicas: optionalNumber(replicas),
    retentionMs: retention ? parseDuration(retention) : undefined,
    cleanup: cleanup || undefined,
  };
  await request('POST', '/topics', { name, partitions: optionalNumber(partitions), settings });
  location.hash = path`/topics/${name}`;
  return `Created ${name}`;
}

export const retentionOf = ({ retentionMs, cleanup, keepUnconsumed }: TopicSettings): string =>
  retentionMs < 0 || !cleanup.includes('delete')
    ? 'No age limit'
    : `${duration(retentionMs)}${keepUnconsumed ? ', if consumed' : ''}`;

export const messageCount = ({ messages, messagesExact }: Partial<TopicSummary>) =>
  messagesExact || !messages ? (
    count(messages)
  ) : (
    <span title="Counted by offsets, which include transaction markers, aborted and compacted records.">
      <span class="muted">≤</span> {count(messages)}
    </span>
  );

export function topicState({ unavailable, underReplicated }: Partial<TopicSummary>) {
  if (unavailable === undefined) return <Badge tone="bad">unavailable</Badge>;
  if (unavailable > 0) return <Badge tone="bad">{count(unavailable)} unavailable</Badge>;
  return underReplicated ? (
    <Badge tone="warn">{count(underReplicated)} under-replicated</Badge>
  ) : (
    <Badge tone="good">online</Badge>
  );
}

export function TopicsPage() {
  const [hide, setHide] = useUrlState('hideBuiltIn');
  const hides = hide === 'true';
  return (
    <Page
      title="Topics"
      about="Partitioned logs that every protocol reads and writes."
      actions={
        <Action label="Create topic" kind="primary" fields={FIELDS} run={create}>
          Empty fields use the node's defaults.
        </Action>
      }
    >
      <PagedTable<Partial<TopicSummary> & { name: string; messagesPerSecond: number }>
        url={`/topics?hideBuiltIn=${hides}`}
        noun="topics"
        rowKey={({ name }) => name}
        tools={
          <label class="switch">
            <input type="checkbox" checked={hides} onChange={() => setHide(hides ? '' : 'true')} />
            Hide the broker's own
          </label>
        }
        empty={
          <EmptyList of={hides ? 'other topics' : 'topics'} command="callboard pub orders hello">
            Create one here, or send a first message.
          </EmptyList>
        }
        columns={[
          ['Name', ({ name }) => <Links to="topics" names={[name]} />, '', 'name'],
          ['Messages', messageCount, 'number', 'messages'],
          ['In per second', ({ messagesPerSecond }) => compact(messagesPerSecond), 'number', 'messagesPerSecond'],
          ['Size', (topic) => bytes(topic.bytes), 'number', 'bytes'],
          ['Partitions', ({ partitions }) => count(partitions), 'number', 'partitions'],
          ['State', topicState, '', 'underReplicated'],
          ['Cleanup', ({ settings }) => settings && CLEANUP[settings.cleanup], '', 'settings.cleanup'],
          ['Retention', ({ settings }) => settings && retentionOf(settings), '', 'settings.retentionMs'],
        ]}
      />
    </Page>
  );
}
