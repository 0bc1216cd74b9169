/** Tables. They render one page at a time, however long the list is. */
import { useEffect, useState } from 'preact/hooks';
import { sortItems } from '../../base/sort.ts';
import { useApi, withQuery } from '../api.ts';
import { count } from '../format.ts';
import { splitHash, useUrlState } from '../url-state.ts';
import { Icon } from './icon.tsx';
import { Card, type Content, Empty, Pending, Problem } from './layout.tsx';

export type Column<Row> = readonly [
  title: string,
  cell: (row: Row) => Content,
  kind?: 'number' | 'code' | 'id' | 'wide' | 'fill' | 'reason' | 'text' | 'actions' | '',
  /** The field that a click on the title sorts by. */
  sort?: string,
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
          <td key={title} class={kind} data-title={title}>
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

type Sorting = [sort: string, onChange: (sort: string) => void];

/** Figures sort with the largest first. A second click reverses the order, and a third restores the list's own. */
function Heading<Row>({ column: [title, , kind, field], sorting }: { column: Column<Row>; sorting?: Sorting }) {
  if (field === undefined || sorting === undefined)
    return (
      <th scope="col" class={kind}>
        {title || <span class="unseen">Actions</span>}
      </th>
    );
  const [sort, onChange] = sorting;
  const [first, second] = kind === 'number' ? [`-${field}`, field] : [field, `-${field}`];
  const order = sort === field ? 'ascending' : sort === `-${field}` ? 'descending' : 'none';
  return (
    <th scope="col" class={kind} aria-sort={order}>
      <button
        type="button"
        class="quiet"
        onClick={() => onChange(sort === first ? second : sort === second ? '' : first)}
      >
        {title}
      </button>
    </th>
  );
}

export function Rows<Row>({
  rows,
  columns,
  rowKey,
  detail,
  empty,
  sorting,
}: TableProps<Row> & { rows: readonly Row[]; sorting?: Sorting }) {
  if (rows.length === 0) return <>{empty}</>;
  return (
    <div class="scroll">
      <table class="rows">
        <thead>
          <tr>
            {detail && (
              <th scope="col">
                <span class="unseen">Details</span>
              </th>
            )}
            {columns.map((column) => (
              <Heading key={column[0]} column={column} sorting={sorting} />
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

/** With `more`, the total is a lower bound. */
function Pager({
  offset,
  total,
  more,
  onChange,
}: {
  offset: number;
  total: number;
  more?: boolean;
  onChange: (offset: number) => void;
}) {
  useEffect(() => {
    if (offset >= total) onChange(0);
  }, [offset, total, onChange]);
  if (total <= PAGE_ROWS) return null;
  return (
    <footer>
      <span>
        {count(offset + 1)}–{count(Math.min(total, offset + PAGE_ROWS))} of {more && 'at least '}
        {count(total)}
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
  const sorting = useState('');
  return (
    <>
      <Rows rows={sortItems(rows, sorting[0]).slice(offset, offset + PAGE_ROWS)} sorting={sorting} {...table} />
      <Pager offset={offset} total={rows.length} onChange={setOffset} />
    </>
  );
}

/** Puts its text into a parameter of the URL once the typing pauses. */
export function Search({ label, name = 'search' }: { label: string; name?: string }) {
  const [value, onChange] = useUrlState(name);
  const [text, setText] = useState(value);
  useEffect(() => setText(value), [value]);
  useEffect(() => {
    if (text === value) return;
    // The user may have left the page by then.
    const [path] = splitHash();
    const timer = setTimeout(() => splitHash()[0] === path && onChange(text), 250);
    return () => clearTimeout(timer);
  }, [text]);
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

/** Turns the pages of a list that has cursors. `cursors` are those that have led to the present page. */
export const CursorPager = ({
  cursors,
  next,
  onTurn,
}: {
  cursors: readonly string[];
  next: string | null | undefined;
  onTurn: (cursors: string[]) => void;
}) => (
  <footer>
    <span>Page {cursors.length + 1}</span>
    <button type="button" disabled={cursors.length === 0} onClick={() => onTurn(cursors.slice(0, -1))}>
      Previous
    </button>
    <button type="button" disabled={!next} onClick={() => next && onTurn([...cursors, next])}>
      Next
    </button>
  </footer>
);

/** A searchable list that the API pages. */
export function PagedTable<Row>({
  url,
  noun,
  tools,
  empty,
  ...table
}: TableProps<Row> & {
  url: string;
  noun: string;
  tools?: Content;
}) {
  const [search] = useUrlState('search');
  const [given, setSort] = useUrlState('sort');
  const sort = table.columns.some(([, , , field]) => given.replace(/^-/, '') === field) ? given : '';
  const [offset, setOffset] = useState(0);
  useEffect(() => setOffset(0), [url, search, sort]);
  const wanted = withQuery(url, { search, sort, offset, limit: PAGE_ROWS });
  const { data, error, url: loaded } = useApi<{ items: Row[]; total: number; more?: boolean }>(wanted, 4_000);
  // The rows of the previous request stay until the next ones arrive, but their count is not that of the new search.
  const isCurrent = loaded === wanted;
  // A shared link may ask for an order that the list has become too long for.
  useEffect(() => void (data === undefined && error?.status === 400 && setSort('')), [error]);
  if (data === undefined) return <Pending error={error} />;
  return (
    <>
      <Problem error={error} />
      <Card>
        <div class="toolbar">
          <Search label={`Search ${noun}`} />
          <span class="muted grow">
            {!isCurrent && !error && 'Loading…'}
            {isCurrent && `${data.more ? 'At least ' : ''}${count(data.total)} ${search ? 'found' : 'in total'}`}
          </span>
          {tools}
        </div>
        <Rows
          rows={data.items}
          sorting={[sort, setSort]}
          empty={isCurrent && (search ? <Empty title={`No ${noun} match “${search}”`} /> : empty)}
          {...table}
        />
        <Pager offset={offset} total={data.total} more={data.more} onChange={setOffset} />
      </Card>
    </>
  );
}
