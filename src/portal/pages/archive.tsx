/** The archives, and the search within one. */

import type { ArchivedJson, ArchiveJson } from '../../admin/routes/archive.ts';
import { path, previewed, request, withQuery } from '../api.ts';
import { Action } from '../components/action.tsx';
import { TimeInput } from '../components/field.tsx';
import { Card, EmptyList, Links, Page } from '../components/layout.tsx';
import { type Column, PagedTable, Search } from '../components/table.tsx';
import { bytes, time } from '../format.ts';
import { MessageDetail } from '../messages/content.tsx';
import { COLUMNS, MessageResults } from '../messages/results.tsx';
import { useUrlState } from '../url-state.ts';

export const ArchivesPage = () => (
  <Page title="Archive" about="Messages that are kept in the remote store after retention has deleted them.">
    <PagedTable<ArchiveJson>
      url="/archives"
      noun="archives"
      rowKey={({ topic }) => topic}
      empty={
        <EmptyList of="archived topics" command="callboard topic alter orders --set archive=true">
          The nodes need a remote.url.
        </EmptyList>
      }
      columns={[
        ['Topic', ({ topic }) => <Links to="archive" names={[topic]} />, '', 'topic'],
        ['Partitions', ({ partitions }) => partitions, 'number', 'partitions'],
        ['Size', (archive) => bytes(archive.bytes), 'number', 'bytes'],
        ['Newest message', ({ newest }) => (newest < 0 ? '–' : time(newest)), '', 'newest'],
      ]}
    />
  </Page>
);

const restore = ({ topic, partition, offset, timestamp }: ArchivedJson) => (
  <Action
    label="Restore"
    fields={[{ name: 'into', label: 'Publish to topic', among: 'topics', initial: topic }]}
    run={({ into }) =>
      request('POST', path`/archives/${topic}/restore`, {
        into,
        partition,
        offset,
        ...(timestamp >= 0 && { from: timestamp, to: timestamp }),
      })
    }
  />
);

const ARCHIVED_COLUMNS: readonly Column<ArchivedJson>[] = [
  ...COLUMNS,
  ['Consumed by', ({ consumedBy }) => <Links to="groups" names={consumedBy} />],
  ['', restore, 'actions'],
];

export function ArchivePage({ name }: { name: string }) {
  const [key] = useUrlState('key');
  const [messageId] = useUrlState('messageId');
  const [from, setFrom] = useUrlState('from');
  const [to, setTo] = useUrlState('to');
  const times = { from: from && Date.parse(from), to: to && Date.parse(to) + 999 };
  const url = withQuery(path`/archives/${name}/messages`, { key, messageId, ...times });
  const deletion = (
    <Action
      label="Delete archive"
      kind="danger"
      confirm={name}
      {...previewed('DELETE', path`/archives/${name}`, { after: () => location.assign('#/archive') })}
    >
      All archived messages are deleted. The topic and its messages stay.
    </Action>
  );
  return (
    <Page title={`Archive of ${name}`} actions={deletion}>
      <Card>
        <div class="toolbar">
          <Search label="Exact key" name="key" />
          <Search label="Message id" name="messageId" /> from <TimeInput label="from" value={from} onChange={setFrom} />{' '}
          to <TimeInput label="to" value={to} onChange={setTo} />
        </div>
        <MessageResults
          url={url}
          columns={ARCHIVED_COLUMNS}
          detail={(message) => <MessageDetail message={message} />}
        />
      </Card>
    </Page>
  );
}
