/** Removes the records that do not match a filter from fetched batches. Runs in a pool thread. */

import { join } from '../../../base/copy.ts';
import type { Crc32c } from '../../../base/crc.ts';
import { compileFilter } from '../../../filter/filter.ts';
import { ok, type Result } from '../../../model/faults.ts';
import type { Offset } from '../../../model/ids.ts';
import { readBaseOffset, readNextOffset, readRecordCount } from '../../../records/batch.ts';
import type { Codecs } from '../../../records/batch-policy.ts';
import { isControl } from '../../../records/control.ts';
import { Records } from '../../../records/record.ts';
import { type Layout, type LayoutOf, schemaIdOf } from '../../../records/values/layout.ts';
import { OpenBatch, rewriteBatch } from '../compaction/batch-filter.ts';
import { type Opened, openBatches } from './open-batches.ts';

export interface FilterInput {
  /** At least one batch. */
  readonly bytes: Uint8Array;
  readonly filter: string;
  /** For a filter that reads values: layouts as JSON by schema id, and the highest id that can exist. */
  readonly schemas?: { readonly idMax: number; readonly layouts: readonly (readonly [number, string])[] };
}

export interface FilteredBatches {
  readonly bytes: Uint8Array;
  /** The offset after the last batch that was examined. */
  readonly next: Offset;
}

/**
 * The last batch stays even if it is empty, because its offset range moves the consumer past the skipped records.
 * If the pool call lacks layouts, it returns the ids of their schemas instead.
 */
export function filterBatches(input: FilterInput, codecs: Codecs, crc32c: Crc32c): Result<FilteredBatches | number[]> {
  const compiled = compileFilter(input.filter);
  if (!compiled.ok) return compiled;
  const texts = new Map(input.schemas?.layouts);
  const layouts = new Map<number, Layout | null>();
  const layoutOf: LayoutOf = (id) => {
    const text = texts.get(id);
    if (text !== undefined && !layouts.has(id)) layouts.set(id, JSON.parse(text));
    return layouts.get(id) ?? null;
  };
  const missing = new Set<number>();
  const filter = compiled.value;
  const isMatch = (records: Records): boolean => {
    if (!filter.readsValue) return filter({ headers: records.sharedHeaders });
    const { value } = records;
    const id = schemaIdOf(value) ?? 0;
    if (id > 0 && id <= (input.schemas?.idMax ?? 0) && !texts.has(id)) missing.add(id);
    return missing.size > 0 || filter({ headers: records.sharedHeaders, value }, layoutOf);
  };
  const batches = Array.from(openBatches(input.bytes, codecs.decompress), (opened) =>
    filterBatch(opened, isMatch, codecs, crc32c),
  );
  if (missing.size > 0) return ok([...missing]);
  const last = batches.at(-1) as Uint8Array;
  return ok({
    bytes: join(batches.filter((batch) => batch === last || readRecordCount(batch) > 0)),
    next: readNextOffset(last),
  });
}

/** Markers pass unchanged, and so does a damaged batch, which the consumer reports. */
function filterBatch(
  { batch, body }: Opened,
  isMatch: (records: Records) => boolean,
  codecs: Codecs,
  crc32c: Crc32c,
): Uint8Array {
  if (body === null || isControl(batch)) return batch;
  const matches = new Set<number>();
  const base = readBaseOffset(batch);
  const records = new Records(batch, body);
  while (records.next()) if (isMatch(records)) matches.add(records.offset - base);
  if (records.damaged || matches.size === readRecordCount(batch)) return batch;
  const open = OpenBatch.open(batch, { ...codecs, decompress: () => ok(body) });
  return open === null
    ? batch
    : rewriteBatch(open, { stays: ({ offsetDelta }) => matches.has(offsetDelta), horizon: -1 }, codecs, crc32c);
}
