/** The archives, and the search within one. */

import { useEffect, useState } from 'preact/hooks';
import type { ArchivedJson, ArchiveJson } from '../../admin/routes/archive.ts';
import { path, previewed, request, withQuery } from '../api.ts';
import { Action } from '../components/action.tsx';
import { TimeInput } from '../components/field.tsx';
import { Card, Empty, EmptyList, Links, Page, Problem } from '../components/layout.tsx';
import { type Column, PagedTable, Rows, Search } from '../components/table.tsx';
import { bytes, count, plural, time } from '../format.ts';
import { CONTENT_COLUMNS, download, MessageDetail } from '../messages/content.tsx';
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

const COLUMNS: readonly Column<ArchivedJson>[] = [
  ['Time', ({ timestamp }) => time(timestamp), '', 'timestamp'],
  ['Partition', ({ partition }) => partition, 'number', 'partition'],
  ['Offset', ({ offset }) => count(offset), 'number', 'offset'],
  ...CONTENT_COLUMNS,
  ['Consumed by', ({ consumedBy }) => <Links to="groups" names={consumedBy} />],
  ['', restore, 'actions'],
];

interface Found {
  items: ArchivedJson[];
  cursor: string | null;
}

function Results({ topic, url }: { topic: string; url: string }) {
  const [{ items, cursor }, setFound] = useState<Found>({ items: [], cursor: '' });
  const [wanted, setWanted] = useState(1);
  const [error, setError] = useState<Error>();
  const busy = cursor !== null && items.length < wanted && !error;
  useEffect(() => {
    if (busy)
      request<Found>('GET', withQuery(url, { cursor })).then(
        (page) => setFound((before) => ({ ...page, items: [...before.items, ...page.items] })),
        setError,
      );
  }, [url, cursor, busy]);
  return (
    <>
      <Problem error={error} />
      <Rows
        rows={items}
        columns={COLUMNS}
        rowKey={({ partition, offset, timestamp }) => `${partition}:${offset}:${timestamp}`}
        detail={(message) => <MessageDetail message={message} />}
        empty={cursor === null && <Empty title="No matching messages" />}
      />
      <footer>
        <span role="status">
          {busy && 'Searching… '}
          {plural(items.length, 'message')}
        </span>
        {cursor && !busy && (
          <button type="button" onClick={() => setWanted(items.length + 1)}>
            Load more
          </button>
        )}
        <button type="button" disabled={items.length === 0} onClick={() => download(topic, items)}>
          Download {cursor === null ? '' : 'these '}
          {count(items.length)}
        </button>
      </footer>
    </>
  );
}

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
        <Results key={url} topic={name} url={url} />
      </Card>
    </Page>
  );
}
