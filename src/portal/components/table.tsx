/** Tables. They render one page at a time, however long the list is. */
import { useEffect, useState } from 'preact/hooks';
import { useApi, withQuery } from '../api.ts';
import { count } from '../format.ts';
import { Icon } from './icon.tsx';
import { Card, type Content, Empty, Pending, Problem } from './layout.tsx';

export type Column<Row> = readonly [
  title: string,
  cell: (row: Row) => Content,
  kind?: 'number' | 'code' | 'wide' | 'text' | 'actions',
];

interface TableProps<Row> {
  columns: readonly Column<Row>[];
  /** Keeps an open dialog or detail with its row when the list changes. */
  rowKey: (row: Row) => string | number;
  detail?: (row: Row) => Content;
  empty?: Content;
}

const PAGE_ROWS = 50;

function TableRow<Row>({ row, columns, detail }: Pick<TableProps<Row>, 'columns' | 'detail'> & { row: Row }) {
  const [open, setOpen] = useState(false);
  const toggle = ({ target }: Event): void => {
    if ((target as Element).closest('a, .actions') === null) setOpen(!open);
  };
  return (
    <>
      <tr class={detail && 'expandable'} onClick={detail && toggle}>
        {detail && (
          <td class="toggle">
            <button type="button" class="quiet" aria-label="Details" aria-expanded={open}>
              <Icon name="chevron" />
            </button>
          </td>
        )}
        {columns.map(([title, cell, kind]) => (
          <td key={title} class={kind}>
            {cell(row)}
          </td>
        ))}
      </tr>
      {open && (
        <tr>
          <td class="detail" colSpan={columns.length + 1}>
            {detail?.(row)}
          </td>
        </tr>
      )}
    </>
  );
}

export function Rows<Row>({ rows, columns, rowKey, detail, empty }: TableProps<Row> & { rows: readonly Row[] }) {
  if (rows.length === 0) return <>{empty}</>;
  return (
    <div class="scroll">
      <table>
        <thead>
          <tr>
            {detail && <th />}
            {columns.map(([title, , kind]) => (
              <th key={title} scope="col" class={kind}>
                {title}
              </th>
            ))}
          </tr>
        </thead>
        <tbody>
          {rows.map((row) => (
            <TableRow key={rowKey(row)} row={row} columns={columns} detail={detail} />
          ))}
        </tbody>
      </table>
    </div>
  );
}

function Pager({ offset, total, onChange }: { offset: number; total: number; onChange: (offset: number) => void }) {
  useEffect(() => {
    if (offset >= total) onChange(0);
  }, [offset, total, onChange]);
  if (total <= PAGE_ROWS) return null;
  return (
    <footer>
      <span>
        {count(offset + 1)}–{count(Math.min(total, offset + PAGE_ROWS))} of {count(total)}
      </span>
      <button type="button" disabled={offset === 0} onClick={() => onChange(offset - PAGE_ROWS)}>
        Previous
      </button>
      <button type="button" disabled={offset + PAGE_ROWS >= total} onClick={() => onChange(offset + PAGE_ROWS)}>
        Next
      </button>
    </footer>
  );
}

export function Table<Row>({ rows, ...table }: TableProps<Row> & { rows: readonly Row[] }) {
  const [offset, setOffset] = useState(0);
  return (
    <>
      <Rows rows={rows.slice(offset, offset + PAGE_ROWS)} {...table} />
      <Pager offset={offset} total={rows.length} onChange={setOffset} />
    </>
  );
}

/** Reports its text once the typing pauses. `onChange` must not change between renders. */
export function Search({ label, onChange }: { label: string; onChange: (text: string) => void }) {
  const [text, setText] = useState('');
  useEffect(() => {
    const timer = setTimeout(onChange, 250, text);
    return () => clearTimeout(timer);
  }, [text, onChange]);
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={text}
      onInput={(event) => setText(event.currentTarget.value)}
    />
  );
}

/** A searchable list that the API pages. */
export function PagedTable<Row>({
  url,
  noun,
  tools,
  toolsFor,
  empty,
  ...table
}: TableProps<Row> & {
  url: string;
  noun: string;
  tools?: Content;
  toolsFor?: (rows: readonly Row[], search: string) => Content;
}) {
  const [search, setSearch] = useState('');
  const [offset, setOffset] = useState(0);
  useEffect(() => setOffset(0), [search]);
  const { data, error } = useApi<{ items: Row[]; total: number; more?: boolean }>(
    withQuery(url, { search, offset, limit: PAGE_ROWS }),
    4_000,
  );
  if (data === undefined) return <Pending error={error} />;
  return (
    <>
      <Problem error={error} />
      <Card>
        <div class="toolbar">
          <Search label={`Search ${noun}`} onChange={setSearch} />
          <span class="muted grow">
            {data.more && 'At least '}
            {count(data.total)} {search ? 'found' : 'in total'}
          </span>
          {tools}
          {toolsFor?.(data.items, search)}
        </div>
        <Rows rows={data.items} empty={search ? <Empty title={`No ${noun} match “${search}”`} /> : empty} {...table} />
        <Pager offset={offset} total={data.total} onChange={setOffset} />
      </Card>
    </>
  );
}
