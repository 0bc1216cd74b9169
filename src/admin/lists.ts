/** Searches, sorts and pages the lists of the admin API. */
import { type Static, type TObject, Type } from '@sinclair/typebox';
import { fieldsOfSort, SORT_PATTERN, sortItems } from '../base/sort.ts';
import { mapConcurrently } from './broker.ts';
import { invalid } from './errors.ts';

/** For lists that have only one order. */
export const FIXED_PAGE = {
  search: Type.String({ default: '', maxLength: 300, description: 'Keeps items that contain this text, in any case.' }),
  offset: Type.Integer({ default: 0, minimum: 0, maximum: Number.MAX_SAFE_INTEGER, description: 'Items to skip.' }),
  limit: Type.Integer({ default: 50, minimum: 1, maximum: 500 }),
};

export const PAGE = {
  ...FIXED_PAGE,
  sort: Type.String({
    default: '',
    maxLength: 100,
    pattern: SORT_PATTERN,
    description: 'A field of the items, such as name or lag.messages. A leading minus reverses the order.',
  }),
};

type Query = Static<TObject<typeof FIXED_PAGE>> & { readonly sort?: string };

export interface Page<Item> {
  readonly items: readonly Item[];
  readonly total: number;
}

/** Sorting by a field that costs a request per item describes at most this many. */
export const DESCRIBED_MAX = 2_000;
const MERGED_OFFSET_MAX = 1_000;

const hasField = (items: readonly object[], sort: string): boolean =>
  items.some((item) => Object.hasOwn(item, fieldsOfSort(sort)[0] as string));

export function checkSort(items: readonly object[], sort = ''): void {
  if (sort !== '' && items.length > 0 && !hasField(items, sort))
    throw invalid('sort', `must start with one of ${Object.keys(items[0] as object).join(', ')}`);
}

/** Filters a list by `textOf` its items, which is by default all their values, and returns one page. */
export function page<Item extends object>(
  items: readonly Item[],
  { search, sort, offset, limit }: Query,
  textOf = (item: Item): string => Object.values(item).join(' '),
): Page<Item> {
  checkSort(items, sort);
  const matching =
    search === '' ? items : items.filter((item) => textOf(item).toLowerCase().includes(search.toLowerCase()));
  return { items: sortItems(matching, sort).slice(offset, offset + limit), total: matching.length };
}

/** Like {@link page}, for items that `describe` completes. It runs only for the page, unless the order needs its fields. */
export async function describedPage<Item extends object, Described extends object>(
  items: readonly Item[],
  query: Query,
  textOf: (item: Item) => string,
  describe: (item: Item) => Promise<Described>,
): Promise<Page<Described>> {
  if (!query.sort || hasField(items, query.sort)) {
    const { items: listed, total } = page(items, query, textOf);
    // The descriptions may have newer values than those that selected the page.
    return { items: sortItems(await mapConcurrently(listed, describe), query.sort), total };
  }
  const all = page(items, { search: query.search, offset: 0, limit: DESCRIBED_MAX }, textOf);
  if (all.total > DESCRIBED_MAX)
    throw invalid('sort', `by ${query.sort} is limited to ${DESCRIBED_MAX} items; narrow the list with a search`);
  return page(await mapConcurrently(all.items, describe), { ...query, search: '' });
}

/** One page of a list whose parts are paged by their sources. Without a sort order, the parts follow each other. */
export async function mergedPage<Source, Item>(
  sources: readonly Source[],
  { sort, offset, limit }: Query,
  load: (source: Source, part: Pick<Query, 'offset' | 'limit'>) => Promise<Page<Item>>,
): Promise<Page<Item>> {
  // Any source may have the whole beginning of a sorted list.
  const merges = Boolean(sort) && sources.length > 1;
  if (merges && offset > MERGED_OFFSET_MAX)
    throw invalid('offset', `must be at most ${MERGED_OFFSET_MAX} in a sorted list`);
  let items: readonly Item[] = [];
  let total = 0;
  for (const source of sources) {
    const part = await load(
      source,
      merges
        ? { offset: 0, limit: offset + limit }
        : { offset: Math.max(0, offset - total), limit: limit - items.length },
    );
    total += part.total;
    if (part.items.length > 0) items = sortItems([...items, ...part.items], sort).slice(0, offset + limit);
  }
  return { items: merges ? items.slice(offset) : items, total };
}
