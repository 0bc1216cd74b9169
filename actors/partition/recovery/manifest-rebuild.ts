/**
 * A partition whose manifest does not hold comes back all the same: the sidecars say which segments there are and what is
 * in them. Only where the log was cut within a batch or a segment is lost with it: what was removed and is still there
 * comes back.
 * Reads the folder, changes nothing; what of a sidecar is damaged shows when it is read.
 */
import type { Context } from '../../../runtime/actor.ts';
import type { DiskError } from '../../../runtime/ports.ts';
import { ENTRY_BYTES } from '../../../src/log/format/entry.ts';
import type { Manifest, SegmentRecord } from '../../../src/log/format/manifest.ts';
import {
  newestSegments,
  parseSegmentName,
  partitionFolder,
  type SegmentName,
  segmentIndexPath,
} from '../../../src/log/format/paths.ts';
import { SegmentIndex } from '../../../src/log/format/segment-index.ts';
import type { Crc32c } from '../../../src/model/crc.ts';
import { id, type Offset, type PartitionId } from '../../../src/model/ids.ts';
import { type Continuation, resume } from '../../continuation.ts';

/** @param done gets null where no sidecar is there: everything the partition has is in the journal. */
export function rebuildManifest(
  context: Context<Continuation>,
  partition: PartitionId,
  crc32c: Crc32c,
  done: (manifest: Manifest | null) => void,
): void {
  const records: SegmentRecord[] = [];
  let begin: Offset = id(0);
  const read = (names: readonly SegmentName[]): void => {
    const [name, ...others] = names;
    if (name === undefined) {
      done(joined(partition, begin, records));
      return;
    }
    const { base, generation } = name;
    const path = segmentIndexPath(partition, base, generation);
    // Compaction has put several segments into one, and was about to remove this one.
    if (base < (records.at(-1)?.end ?? 0)) read(others);
    else
      context.disk.readAll(path, (error, bytes) =>
        resume(() => {
          const sidecar = new SegmentIndex(must(path, error, bytes).slice(), { partition, base, end: null }, crc32c);
          if (records.length === 0) begin = beginOf(sidecar, name);
          records.push(recordOf(sidecar, name));
          read(others);
        }),
      );
  };
  const folder = partitionFolder(partition);
  context.disk.list(folder, (error, entries) =>
    resume(() => {
      const names = must(folder, error, entries).map(({ name }) => parseSegmentName(name));
      read(newestSegments(names.flatMap((parsed) => (parsed?.kind === 'entries' ? [parsed] : []))));
    }),
  );

  function recordOf(sidecar: SegmentIndex, { base, generation }: SegmentName): SegmentRecord {
    const last = sidecar.count === 0 ? null : sidecar.entry(sidecar.count - 1);
    let maxTimestamp = -1;
    for (let index = 0; index < sidecar.count; index++)
      maxTimestamp = Math.max(maxTimestamp, sidecar.entry(index).maxTimestamp);
    return {
      base,
      generation,
      end: last?.next ?? base,
      bytes: last === null ? 0 : last.position + last.length,
      entries: Math.floor(sidecar.bytes.length / ENTRY_BYTES),
      maxTimestamp,
      openedAt: context.now(),
      sealed: true,
      // Told by its next compaction.
      tombstonesUntil: -1,
    };
  }
}

/** What lay before the first batch was removed before that was written. Compaction leaves out what readers are to pass over. */
function beginOf(sidecar: SegmentIndex, { base, generation }: SegmentName): Offset {
  return sidecar.count === 0 || generation > 0 ? base : sidecar.entry(0).base;
}

/** The log is asked for producers where their file is missing. Each segment ends where the next begins, whatever of its sidecar still says so; the last one is open. */
function joined(partition: PartitionId, begin: Offset, records: readonly SegmentRecord[]): Manifest | null {
  if (records.length === 0) return null;
  const segments = records.map((record, index) => {
    const next = records[index + 1];
    return next === undefined ? { ...record, sealed: false } : { ...record, end: next.base };
  });
  return { partition, begin, clean: false, cleanedTo: id(0), producers: true, segments };
}

function must<T>(path: string, error: DiskError | null, value: T | undefined): T {
  if (value === undefined) throw new Error(`${path} could not be read: ${error?.message ?? 'no answer'}`);
  return value;
}
