/** The query parameters of RabbitMQ's lists: `name`, `use_regex`, `sort`, `sort_reverse`, `page`, `page_size` and `columns`. */
import { safePattern } from '../../../model/safe-pattern.ts';
import { badRequest } from '../../rabbitmq/errors.ts';
import type { Fields } from '../../rabbitmq/fields.ts';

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
  const page = query.integer('page', 1, Number.MAX_SAFE_INTEGER);
  const size = query.integer('page_size', 1, PAGE_SIZE_MAX, 100);
  const pages = Math.ceil(items.length / size);
  if (page > Math.max(1, pages)) throw badRequest('page_out_of_range');
  const some = await shown(items.slice((page - 1) * size, page * size));
  return {
    filtered_count: items.length,
    item_count: some.length,
    items: some,
    page,
    page_count: pages,
    page_size: size,
    total_count: all.length,
  };
}
