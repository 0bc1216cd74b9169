/** Sorts the items of a list by a field, the same way in the admin API, its actors and the portal. */

/** A dotted path of fields, with a leading minus for descending order. Empty keeps the list's own order. */
export const SORT_PATTERN = '^(-?\\w+(\\.\\w+)*)?$';

/** Created on first use, because that takes milliseconds. */
let collator: Intl.Collator | undefined;

export const fieldsOfSort = (sort: string): string[] => sort.replace(/^-/, '').split('.');

/** The sort is stable. Items without a value come last in both directions. */
export function sortItems<Item>(items: readonly Item[], sort = ''): readonly Item[] {
  if (sort === '') return items;
  collator ??= new Intl.Collator('en', { numeric: true });
  const { compare } = collator;
  const fields = fieldsOfSort(sort);
  const direction = sort.startsWith('-') ? -1 : 1;
  const keyed = items.map((item) => ({
    item,
    key: fields.reduce<unknown>((value, field) => (value as Record<string, unknown> | null)?.[field], item) ?? null,
  }));
  keyed.sort(({ key: a }, { key: b }) => {
    if (a === null || b === null) return Number(a === null) - Number(b === null);
    return direction * (typeof a === 'number' && typeof b === 'number' ? a - b : compare(String(a), String(b)));
  });
  return keyed.map(({ item }) => item);
}

/** The first items in this order. Most others take one comparison, instead of those of a full sort. */
export function firstOf<Item>(items: readonly Item[], count: number, compare: (a: Item, b: Item) => number): Item[] {
  let kept: Item[] = [];
  let last: Item | undefined;
  for (const item of items) {
    if (last !== undefined && compare(item, last) >= 0) continue;
    if (kept.push(item) < 2 * count) continue;
    kept = kept.sort(compare).slice(0, count);
    last = kept.at(-1);
  }
  return kept.sort(compare).slice(0, count);
}
