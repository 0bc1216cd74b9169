/** Removes the records that do not match a filter from fetched batches. Runs in a job thread. */

import { readBaseOffset, readNextOffset, readRecordCount } from '../../model/batch.ts';
import type { Codecs } from '../../model/batch-policy.ts';
import { isControl } from '../../model/control.ts';
import type { Crc32c } from '../../model/crc.ts';
import { ok, type Result } from '../../model/faults.ts';
import { compileFilter, type Filter } from '../../model/filter/filter.ts';
import type { Offset } from '../../model/ids.ts';
import { Records } from '../../model/record.ts';
import { OpenBatch, rewriteBatch } from '../compaction/batch-filter.ts';
import { concatenate, type Opened, openBatches } from './open-batches.ts';

export interface FilterJob {
  /** At least one batch. */
  readonly bytes: Uint8Array;
  readonly filter: string;
}

export interface FilteredBatches {
  readonly bytes: Uint8Array;
  /** The offset after the last batch that was examined. */
  readonly next: Offset;
}

/** The last batch stays even if it is empty, because its offset range moves the consumer past the skipped records. */
export function filterBatches(job: FilterJob, codecs: Codecs, crc32c: Crc32c): Result<FilteredBatches> {
  const filter = compileFilter(job.filter);
  if (!filter.ok) return filter;
  const batches = Array.from(openBatches(job.bytes, codecs.decompress), (opened) =>
    filterBatch(opened, filter.value, codecs, crc32c),
  );
  const last = batches.at(-1) as Uint8Array;
  return ok({
    bytes: concatenate(batches.filter((batch) => batch === last || readRecordCount(batch) > 0)),
    next: readNextOffset(last),
  });
}

/** Markers pass unchanged, and so does a damaged batch, which the consumer reports. */
function filterBatch({ batch, body }: Opened, filter: Filter, codecs: Codecs, crc32c: Crc32c): Uint8Array {
  if (body === null || isControl(batch)) return batch;
  const matches = new Set<number>();
  const base = readBaseOffset(batch);
  const records = new Records(batch, body);
  while (records.next()) if (filter({ headers: records.sharedHeaders })) matches.add(records.offset - base);
  if (records.damaged || matches.size === readRecordCount(batch)) return batch;
  const open = OpenBatch.open(batch, { ...codecs, decompress: () => ok(body) });
  return open === null
    ? batch
    : rewriteBatch(open, { stays: ({ offsetDelta }) => matches.has(offsetDelta), horizon: -1 }, codecs, crc32c);
}
