/** Reads the packs of a stopped node's data folder, for `log verify`, `log dump` and salvage. */

import type { Crc32c } from '../../base/crc.ts';
import { decodeCheckpoint } from '../../core/log/format/checkpoint.ts';
import { ENTRY_BYTES } from '../../core/log/format/entry.ts';
import { directoryBytes, type Extent, extentBytes, PackDirectory, readExtent } from '../../core/log/format/pack.ts';
import { checkpointPath, JOURNAL_FOLDER, PACK_COPIES_FOLDER, parsePackName } from '../../core/log/format/paths.ts';
import { firstNonZero } from '../../core/log/inspect/inspect.ts';
import type { Journaled } from '../../core/log/inspect/inspect-journal.ts';
import type { TailBatch } from '../../core/log/partition/replay.ts';
import type { PartitionId } from '../../model/ids.ts';
import type { FolderReader } from './files.ts';
import type { Verification } from './verification.ts';

export interface PackedBatch extends TailBatch {
  readonly extent: Extent;
  /** Position of the batch in the pack. */
  readonly at: number;
}

export interface PackContents {
  readonly file: string;
  /** Corruption outside the extents. */
  readonly faults: readonly { readonly position: number; readonly what: string }[];
  readonly batches: readonly PackedBatch[];
}

/** Yields one pack at a time, oldest first. */
export async function* packsIn(
  reader: FolderReader,
  paths: Iterable<string>,
  crc32c: Crc32c,
): AsyncGenerator<PackContents> {
  const prefix = `${JOURNAL_FOLDER}/`;
  const packs = [...paths].flatMap((file) => {
    const name = file.startsWith(prefix) ? parsePackName(file.slice(prefix.length)) : null;
    return name === null ? [] : [{ file, ...name }];
  });
  for (const { file, rows } of packs.sort((one, other) => one.sequence - other.sequence))
    yield { file, ...contentsOf(await reader.whole(file), rows, crc32c) };
}

function contentsOf(bytes: Uint8Array, rows: number, crc32c: Crc32c): Omit<PackContents, 'file'> {
  const length = directoryBytes(rows);
  const copies = [bytes.length - 2 * length, bytes.length - length].map((at) => ({
    position: Math.max(0, at),
    directory: at < 0 ? null : PackDirectory.decode(bytes.subarray(at, at + length), rows, crc32c),
  }));
  const faults = copies
    .filter(({ directory }) => directory === null)
    .map(({ position }) => ({ position, what: 'a copy of the directory does not match its checksum' }));
  const directory = copies.find((copy) => copy.directory !== null)?.directory;
  const batches: PackedBatch[] = [];
  if (!directory) return { faults, batches };
  let end = 0;
  for (let index = 0; index < rows; index++) {
    const { extent, at } = directory.row(index);
    const own = new Uint8Array(extentBytes(extent));
    own.set(bytes.subarray(at, at + own.length));
    const shift = at + extent.count * ENTRY_BYTES - extent.position;
    for (const batch of readExtent(extent, own, crc32c))
      batches.push({ ...batch, extent, at: shift + batch.entry.position });
    end = Math.max(end, at + own.length);
  }
  const dirty = firstNonZero(bytes.subarray(end, copies[0]?.position));
  if (dirty >= 0) faults.push({ position: end + dirty, what: 'padding is not zero' });
  return { faults, batches };
}

/** Reports corruption in the packs, and adds the offsets that they hold to `journaled`. */
export async function verifyPacks(
  { reader, files, crc32c, report, count }: Verification,
  journaled: Journaled,
): Promise<void> {
  const paths = new Set(files.map(({ path }) => path));
  for (const path of paths) {
    const [folder, name = ''] = path.split('/');
    const file = `${JOURNAL_FOLDER}/${name}`;
    if (folder === PACK_COPIES_FOLDER && parsePackName(name) !== null && !paths.has(file))
      report({ kind: 'damage', file, position: 0, what: 'the pack is missing' });
  }
  const checkpoints = new Map<PartitionId, number>();
  const checkpointOf = async (partition: PartitionId): Promise<number> => {
    const path = checkpointPath(partition);
    if (!paths.has(path)) return 0;
    if (!checkpoints.has(partition)) {
      const checkpoint = decodeCheckpoint(await reader.whole(path), crc32c);
      checkpoints.set(partition, typeof checkpoint === 'string' ? -1 : checkpoint.number);
    }
    return checkpoints.get(partition) ?? 0;
  };
  for await (const { file, faults, batches } of packsIn(reader, paths, crc32c)) {
    for (const fault of faults) report({ kind: 'damage', file, ...fault });
    count('batches', batches.length);
    for (const { entry, extent, at: position, damaged } of batches) {
      const { partition, base: offset, next, length } = entry;
      const what = `packed batch of ${length} bytes: it does not match its checksums`;
      if (damaged) report({ kind: 'damage', file, position, partition, offset, next, what });
      if (extent.checkpoint === (await checkpointOf(partition))) journaled.note(entry);
    }
  }
}
