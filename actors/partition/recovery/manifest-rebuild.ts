/**
 * Reconstructs a corrupt manifest from the segment indexes, without writing anything. A log start offset inside a
 * segment cannot be recovered, so deleted records that are still on disk reappear. Index corruption is reported later,
 * by reads.
 */

import type { Context } from '../../../runtime/actor.ts';
import type { DiskError } from '../../../runtime/ports.ts';
import type { Crc32c } from '../../../src/base/crc.ts';
import { ENTRY_BYTES } from '../../../src/core/log/format/entry.ts';
import type { Manifest, SegmentRecord } from '../../../src/core/log/format/manifest.ts';
import {
  newestSegments,
  parseSegmentName,
  partitionFolder,
  type SegmentName,
  segmentIndexPath,
} from '../../../src/core/log/format/paths.ts';
import { SegmentIndex } from '../../../src/core/log/format/segment-index.ts';
import { id, type Offset, type PartitionId } from '../../../src/model/ids.ts';
import { NO_EPOCHS, withBatch } from '../../../src/model/topics/epoch-history.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';

/**
 * @param done receives null if there are no indexes, which means that all data is in the journal. `hasLostEpochs`: an
 * index is corrupt too, so the leader epochs of some batches are unknown.
 */
export function rebuildManifest(
  context: Context<Continuation>,
  partition: PartitionId,
  crc32c: Crc32c,
  done: (manifest: Manifest | null, hasLostEpochs: boolean) => void,
): void {
  const records: SegmentRecord[] = [];
  let begin: Offset = id(0);
  let epochs = NO_EPOCHS;
  let hasLostEpochs = false;
  const read = (names: readonly SegmentName[]): void => {
    const [name, ...others] = names;
    if (name === undefined) {
      const manifest = joined(partition, begin, records);
      done(manifest && { ...manifest, epochs }, hasLostEpochs);
      return;
    }
    const { base, generation } = name;
    const path = segmentIndexPath(partition, base, generation);
    // Skip a segment that compaction had merged into the previous one but not yet deleted.
    if (base < (records.at(-1)?.end ?? 0)) read(others);
    else
      context.disk.readAll(path, (error, bytes) =>
        resume(() => {
          const segmentIndex = new SegmentIndex(
            must(path, error, bytes).slice(),
            { partition, base, end: null },
            crc32c,
          );
          hasLostEpochs ||= segmentIndex.validCount < segmentIndex.count + segmentIndex.lostAtEnd;
          if (records.length === 0) begin = beginOf(segmentIndex, name);
          records.push(recordOf(segmentIndex, name));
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

  function recordOf(segmentIndex: SegmentIndex, { base, generation }: SegmentName): SegmentRecord {
    const last = segmentIndex.count === 0 ? null : segmentIndex.entry(segmentIndex.count - 1);
    let maxTimestamp = -1;
    for (let index = 0; index < segmentIndex.count; index++) {
      const entry = segmentIndex.entry(index);
      maxTimestamp = Math.max(maxTimestamp, entry.maxTimestamp);
      if (entry.length > 0) epochs = withBatch(epochs, entry.epoch, entry.base);
    }
    return {
      base,
      generation,
      end: last?.next ?? base,
      bytes: last === null ? 0 : last.position + last.length,
      entries: Math.floor(segmentIndex.bytes.length / ENTRY_BYTES),
      maxTimestamp,
      openedAt: context.now(),
      sealed: true,
      // The next compaction recomputes this.
      tombstonesUntil: -1,
    };
  }
}

/**
 * The log starts at the first indexed batch; earlier records were deleted before they were flushed. A compacted segment
 * starts at its base, since gaps are normal there.
 */
function beginOf(segmentIndex: SegmentIndex, { base, generation }: SegmentName): Offset {
  return segmentIndex.count === 0 || generation > 0 ? base : segmentIndex.entry(0).base;
}

/**
 * Builds the manifest. Each segment ends where the next begins, regardless of its index, and the last is active.
 * `producers: true` forces a rebuild of producer state if the snapshot is missing.
 */
function joined(partition: PartitionId, begin: Offset, records: readonly SegmentRecord[]): Manifest | null {
  if (records.length === 0) return null;
  const segments = records.map((record, index) => {
    const next = records[index + 1];
    return next === undefined ? { ...record, sealed: false } : { ...record, end: next.base };
  });
  return { partition, begin, clean: false, cleanedTo: id(0), producers: true, segments };
}

function must<T>(path: string, error: DiskError | null, value: T | undefined): T {
  if (value === undefined) throw new Error(`${path} could not be read: ${error?.message ?? 'no result'}`);
  return value;
}
