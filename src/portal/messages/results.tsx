/** The messages that a search has found so far, how many there are, and the download of all. */
import type { MessageJson } from '../../admin/messages/json.ts';
import { type Content, Empty, Problem } from '../components/layout.tsx';
import { type Column, Rows } from '../components/table.tsx';
import { count, plural, time } from '../format.ts';
import { CONTENT_COLUMNS, MessageDetail } from './content.tsx';
import { Download } from './download.tsx';
import { useMessages } from './use-messages.ts';

export const COLUMNS: readonly Column<MessageJson>[] = [
  ['Time', ({ timestamp }) => time(timestamp)],
  ['Partition', ({ partition }) => partition, 'number'],
  ['Offset', ({ offset }) => count(offset), 'number'],
  ...CONTENT_COLUMNS,
];

export function MessageResults<Row extends MessageJson>({
  url,
  live = false,
  version = 0,
  columns = COLUMNS,
  detail = (message) => <MessageDetail message={message} traceable={message} />,
  empty = <Empty title="No matching messages" />,
}: {
  url: string;
  live?: boolean;
  version?: number;
  columns?: readonly Column<Row>[];
  detail?: (row: Row) => Content;
  empty?: Content;
}) {
  const { items, found, scanned, more, busy, error, loadMore, stop } = useMessages<Row>(url, live, version);
  const isWhole = !more && !busy && !error;
  return (
    <>
      <Problem error={error} />
      <Rows
        rows={items}
        columns={columns}
        rowKey={({ partition, offset, timestamp }) => `${partition}:${offset}:${timestamp}`}
        detail={detail}
        empty={isWhole && empty}
      />
      <footer>
        <span role="status">
          {busy && 'Reading… '}
          {!isWhole && 'At least '}
          {plural(found, 'message')}
          {scanned > found && ` found in ${count(scanned)}`}
          {found > items.length && `; the last ${count(items.length)} are shown`}
        </span>
        {(busy || more) && !live && (
          <button type="button" onClick={busy ? stop : loadMore}>
            {busy ? 'Stop' : 'Load more'}
          </button>
        )}
        {(found > 0 || more) && <Download list={url} label={`Download ${isWhole ? count(found) : 'all'}`} />}
      </footer>
    </>
  );
}
