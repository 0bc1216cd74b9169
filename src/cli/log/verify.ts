/**
 * `callboard log verify`: reads a whole data folder and reports corruption. It is read-only and meant for a stopped
 * node; a running node's writes can cause false findings. The formats are defined in src/core/log.
 *
 * Verified by a checksum, a copy or a check for zeros: segments up to their last batch, segment indexes, manifests,
 * producer snapshots, node.json, packs, and journal write groups with their padding.
 *
 * Not verified, because they hold no live data: old contents of recycled journal files, and segment bytes that neither
 * the index nor the journal points to. If non-zero they count as `bytesUncovered`, with a note after a clean shutdown.
 * opening.json and clock.json are not verified either, since the node can fall back to the clock.
 */

import { crc32 } from '@node-rs/crc32';
import { readChecked } from '../../base/checked-text.ts';
import { appendTo } from '../../base/collections.ts';
import type { Crc32c } from '../../base/crc.ts';
import { PARTITIONS_FOLDER, parseOrphanName, parsePartitionName } from '../../core/log/format/paths.ts';
import type { Finding } from '../../core/log/inspect/inspect.ts';
import type { PartitionId } from '../../model/ids.ts';
import { FolderReader, type FoundFile, type LogFolder } from './files.ts';
import { verifyPacks } from './packs.ts';
import type { Verification } from './verification.ts';
import { verifyJournal } from './verify-journal.ts';
import { verifyPartition } from './verify-partition.ts';

const IDENTITY_FILE = 'node.json';
const OPENING_FILE = 'opening.json';
const CLUSTER_FILES = ['cluster.json', 'metadata.log', 'metadata.id', 'marks', 'probe'];

export interface VerifyOptions {
  readonly folder: LogFolder;
  readonly crc32c: Crc32c;
  /** Aborting makes the verification reject. */
  readonly signal?: AbortSignal;
  /** Called for each finding as soon as it is made. */
  report(finding: Finding): void;
  /** Called after each read. */
  progress?(bytesDone: number, bytesTotal: number): void;
}

const EMPTY_SUMMARY = {
  partitions: 0,
  segments: 0,
  batches: 0,
  groups: 0,
  bytes: 0,
  /** Unused bytes that no checksum covers. */
  bytesUncovered: 0,
  damage: 0,
  torn: 0,
  unclear: 0,
  notes: 0,
};
export type VerifySummary = Readonly<typeof EMPTY_SUMMARY>;

/** @throws if the folder or one of its files cannot be read. */
export async function verifyFolder(options: VerifyOptions): Promise<VerifySummary> {
  const files = await options.folder.list();
  const bytes = files.reduce((sum, file) => sum + file.bytes, 0);
  const summary = { ...EMPTY_SUMMARY, bytes };
  let done = 0;
  const verification: Verification = {
    files,
    crc32c: options.crc32c,
    reader: new FolderReader(options.folder, (read) => {
      options.signal?.throwIfAborted();
      done += read;
      options.progress?.(Math.min(done, bytes), bytes);
    }),
    report: (finding) => {
      summary[finding.kind === 'note' ? 'notes' : finding.kind]++;
      options.report(finding);
    },
    count: (what, by) => {
      summary[what] += by;
    },
  };
  await verifyIdentity(verification);
  const journaled = await verifyJournal(verification);
  await verifyPacks(verification, journaled);
  for (const [partition, own] of partitionsOf(files, journaled.partitions))
    await verifyPartition({ ...verification, files: own }, partition, journaled);
  reportUnknownFiles(verification);
  return summary;
}

async function verifyIdentity({ reader, files, report }: Verification): Promise<void> {
  if (!files.some(({ path }) => path === IDENTITY_FILE)) return;
  const text = new TextDecoder().decode(await reader.whole(IDENTITY_FILE));
  const { wrong } = readChecked(text, crc32);
  if (wrong !== null) report({ kind: 'damage', file: IDENTITY_FILE, position: 0, what: wrong });
}

/** Returns the partitions that have a folder or appear in the journal, sorted by id, each with its files. */
function partitionsOf(files: readonly FoundFile[], journaled: readonly PartitionId[]): [PartitionId, FoundFile[]][] {
  const partitions = new Map(journaled.map((partition): [PartitionId, FoundFile[]] => [partition, []]));
  for (const file of files) {
    const [folder, name] = file.path.split('/');
    const partition = folder === PARTITIONS_FOLDER ? parsePartitionName(name ?? '') : null;
    if (partition === null) continue;
    appendTo(partitions, partition, file);
  }
  return [...partitions].sort(([one], [other]) => one - other);
}

/** Reports files that belong to neither the journal nor a partition. */
function reportUnknownFiles({ files, report }: Verification): void {
  for (const { path } of files) {
    // A running or killed node has the file of a timed lock, which holds no data.
    if (/^(lease\.[0-9a-f]+|audit\.log(\.\d)?|remote\.owner|write-test|(state-size|clock)\.json)$/.test(path)) continue;
    if ([IDENTITY_FILE, OPENING_FILE, ...CLUSTER_FILES].includes(path)) continue;
    if (/^(journal|pack-directories|reserves|set-aside|partitions\/\d+)\//.test(path)) continue;
    const [folder, name = ''] = path.split('/');
    const isOrphan = folder === PARTITIONS_FOLDER && parseOrphanName(name) !== null;
    const what = isOrphan ? 'was quarantined by the node: the partition is not in its catalog' : 'is not a log file';
    report({ kind: 'note', file: path, position: 0, what });
  }
}
