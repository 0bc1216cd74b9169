/** The query parameters of RabbitMQ's lists: `name`, `use_regex`, `sort`, `sort_reverse`, `page`, `page_size` and `columns`. */
import type { ReportRows } from '../../../model/amqp/management.ts';
import { safePattern } from '../../../model/safe-pattern.ts';
import type { Page } from '../../lists.ts';
import { badRequest } from '../errors.ts';
import type { Fields } from '../fields.ts';
import type { Call } from './router.ts';

const PAGE_SIZE_MAX = 500;
/** For the matching of all names, on the node's main thread. */
const FILTER_MS_MAX = 500;

type Item = Record<string, unknown>;

const at = (item: unknown, path: readonly string[]): unknown =>
  path.reduce((value, name) => (Object.hasOwn(Object(value), name) ? (value as Item)[name] : undefined), item);

function select(item: unknown, paths: readonly (readonly string[])[]): unknown {
  if (typeof item !== 'object' || item === null || paths.some((path) => path.length === 0)) return item;
  const below = (name: string): string[][] => paths.filter(([first]) => first === name).map((path) => path.slice(1));
  return Object.fromEntries(
    Object.entries(item).flatMap(([name, value]) =>
      below(name).length > 0 ? [[name, select(value, below(name))]] : [],
    ),
  );
}

export function withColumns(item: object, query: Fields): unknown {
  const paths = query.words('columns').map((column) => column.split('.'));
  return paths.length === 0 ? item : select(item, paths);
}

function filtered<T extends object>(items: readonly T[], query: Fields): T[] {
  const text = query.text('name', '');
  const pattern = query.flag('use_regex', false) ? safePattern(text) : null;
  if (pattern?.ok === false) throw badRequest(pattern.fault.message);
  if (text === '') return [...items];
  const expression = pattern && new RegExp(pattern.value, 'i');
  const deadline = performance.now() + FILTER_MS_MAX;
  return items.filter((item) => {
    if (performance.now() > deadline) throw badRequest("the pattern in 'name' takes too long to match");
    const name = String(at(item, ['name']) ?? '');
    return expression?.test(name) ?? name.toLowerCase().includes(text.toLowerCase());
  });
}

function sorted<T extends object>(items: T[], query: Fields): T[] {
  const path = query.text('sort', '').split('.');
  const keyOf = (item: T) => (at(item, path) ?? '') as string;
  if (path[0] !== '') items.sort((a, b) => Number(keyOf(a) > keyOf(b)) - Number(keyOf(a) < keyOf(b)));
  return query.flag('sort_reverse', false) ? items.reverse() : items;
}

/** @param complete fetches the details of the items, which are then needed only for one page. */
export async function listed<T extends object>(
  all: readonly T[],
  query: Fields,
  complete: (items: T[]) => Promise<object[]> = async (items) => items,
): Promise<unknown> {
  const matching = filtered(all, query);
  const sortsByDetail = !['', 'name', 'vhost'].includes(query.text('sort', ''));
  const items = sorted(sortsByDetail ? await complete(matching) : matching, query);
  const shown = async (some: object[]): Promise<unknown[]> =>
    (sortsByDetail ? some : await complete(some as T[])).map((item) => withColumns(item, query));
  if (!query.has('page')) return shown(items);
  const load = async (offset: number, limit: number) => ({
    items: await shown(items.slice(offset, offset + limit)),
    total: items.length,
  });
  return pageOf(query, load, all.length);
}

/** Lists the names first, and then describes those that are shown. It leaves out any that was deleted meanwhile. */
export async function listByName<Kind extends 'queues' | 'exchanges'>(
  { management, query, vhosts }: Call,
  kind: Kind,
  viewOf: (vhost: string, row: ReportRows[Kind]) => object,
): Promise<unknown> {
  const all: { readonly vhost: string; readonly name: string }[] = [];
  for (const vhost of await vhosts())
    for (const name of await management.rows(vhost, kind === 'queues' ? 'queueNames' : 'exchangeNames'))
      all.push({ vhost, name });
  return listed(all, query, async (some) => {
    const views = new Map<string, object>();
    for (const vhost of new Set(some.map((one) => one.vhost))) {
      const names = some.flatMap((one) => (one.vhost === vhost ? one.name : []));
      for (const row of await management.rows(vhost, kind, names))
        views.set(JSON.stringify([vhost, row.name]), viewOf(vhost, row));
    }
    return some.flatMap(({ vhost, name }) => views.get(JSON.stringify([vhost, name])) ?? []);
  });
}

/** Whether the query asks for a page of the whole list in its own order, which the list's source can select. */
export const isPlainPage = (query: Fields): boolean =>
  query.has('page') && query.text('name', '') + query.text('sort', '') === '' && !query.flag('sort_reverse', false);

/** @param unfiltered the length of the list before a filter, if there was one. */
export async function pageOf(
  query: Fields,
  load: (offset: number, limit: number) => Promise<Page<unknown>>,
  unfiltered?: number,
): Promise<unknown> {
  const page = query.integer('page', 1, Number.MAX_SAFE_INTEGER);
  const size = query.integer('page_size', 1, PAGE_SIZE_MAX, 100);
  const { items, total } = await load((page - 1) * size, size);
  const pages = Math.ceil(total / size);
  if (page > Math.max(1, pages)) throw badRequest('page_out_of_range');
  return {
    filtered_count: total,
    item_count: items.length,
    items,
    page,
    page_count: pages,
    page_size: size,
    total_count: unfiltered ?? total,
  };
}
