/** The file `cluster.json` marks a data folder as a cluster node's, lists its starts, and shows whether it may have lost unsynced writes (R9). */

import { existsSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  CLUSTER_FILE,
  type DataFolder,
  FolderError,
  raiseFormat,
  replaceFileDurably,
} from '../../../runtime/disk/data-directory.ts';
import { isFull } from '../../../runtime/disk/disk-error.ts';
import { MARKS_PATH } from '../../core/log/format/marks.ts';
import { JOURNAL_FOLDER, PARTITIONS_FOLDER, parseJournalName } from '../../core/log/format/paths.ts';
import { METADATA_LOG_PATH } from '../../core/raft/file-format.ts';
import { type LastRun, LOST_RUN, mayHaveLostWrites } from '../../model/metadata/last-run.ts';
import { recordCacheId } from '../record-cache.ts';

/** The file has the cache id in its field `bootId`. Up to 0.5.0 that held the boot id, which never equals a cache id. */
interface ClusterFile extends LastRun {
  readonly migrated: boolean;
  /** Oldest first. The first is 0 until the list has been cut to its limit. */
  readonly starts: readonly number[];
}

/** A lost or unreadable file counts as a host crash and as a restore, which are the safe assumptions. */
const LOST: ClusterFile = { migrated: false, ...LOST_RUN, starts: [0] };
const STARTS_KEPT = 100;
const REGISTRATION_POLL_MS = 500;

export class ClusterFolder {
  readonly migrated: boolean;
  /** The page cache may be gone, as after a power failure or a new mount of the volume. */
  readonly hostCrashed: boolean;
  readonly starts: readonly number[];
  readonly #path: string;
  readonly #cacheId: string;
  /** The evidence of a crash stays in the file until the controller has recorded it. */
  #keepsEvidence: boolean;
  #timer: NodeJS.Timeout | undefined;

  constructor(folder: DataFolder, isFirstNode: boolean) {
    const { path } = folder;
    const list = (name: string): string[] => (existsSync(join(path, name)) ? readdirSync(join(path, name)) : []);
    const hasData = list(PARTITIONS_FOLDER).length > 0 || list(JOURNAL_FOLDER).some(parseJournalName);
    const previous = read(join(path, CLUSTER_FILE)) ?? (existsSync(join(path, METADATA_LOG_PATH)) ? LOST : null);
    if (previous === null && hasData && !isFirstNode)
      throw new FolderError(
        'OTHER_CLUSTER',
        `${path} holds a standalone node's data. List this node first in cluster.join to keep the data, or use an empty folder.`,
      );
    if (
      previous?.migrated === false &&
      hasData &&
      ![METADATA_LOG_PATH, MARKS_PATH].some((name) => existsSync(join(path, name)))
    )
      throw new FolderError(
        'UNREADABLE',
        `${path} has lost ${METADATA_LOG_PATH}. Use an empty folder; the node copies its data from the others.`,
      );
    this.#path = path;
    this.#cacheId = recordCacheId(folder) ?? '';
    this.migrated = previous?.migrated ?? hasData;
    this.hostCrashed = previous !== null && mayHaveLostWrites(previous, this.#cacheId);
    this.#keepsEvidence = this.hostCrashed;
    const starts = previous?.starts ?? [0];
    this.starts = [...starts, Math.max(folder.opening, (starts.at(-1) ?? 0) + 1)].slice(-STARTS_KEPT);
    raiseFormat(folder);
    this.#write(false);
  }

  clearCrashOnce(isRegistered: () => boolean): void {
    if (!this.#keepsEvidence) return;
    if (isRegistered()) {
      this.#keepsEvidence = false;
      this.#tryWrite(false);
    } else this.#timer = setTimeout(() => this.clearCrashOnce(isRegistered), REGISTRATION_POLL_MS);
  }

  close(isClean: boolean): void {
    clearTimeout(this.#timer);
    if (isClean) this.#tryWrite(true);
  }

  /** If the write fails, the next start merely rebuilds replicas that were intact. */
  #tryWrite(clean: boolean): void {
    try {
      this.#write(clean);
    } catch {
      this.#keepsEvidence = true;
    }
  }

  #write(clean: boolean): void {
    const run = this.#keepsEvidence ? LOST_RUN : { cacheId: this.#cacheId, clean };
    const text = `${JSON.stringify({ migrated: this.migrated, bootId: run.cacheId, clean: run.clean, starts: this.starts })}\n`;
    const path = join(this.#path, CLUSTER_FILE);
    try {
      replaceFileDurably(this.#path, CLUSTER_FILE, text);
    } catch (error) {
      if (!isFull(error) || !existsSync(path)) throw error;
      // The file's own block has room, and JSON ignores the padding. A torn write makes the file count as lost.
      writeFileSync(path, text.padEnd(readFileSync(path).length), { flag: 'r+', flush: true });
    }
  }
}

function read(path: string): ClusterFile | null {
  if (!existsSync(path)) return null;
  try {
    const { migrated, bootId, clean, starts = [0] } = JSON.parse(readFileSync(path, 'utf8'));
    return {
      migrated: migrated === true,
      cacheId: String(bootId),
      clean: clean === true,
      starts: [...starts].map(Number),
    };
  } catch {
    return LOST;
  }
}
