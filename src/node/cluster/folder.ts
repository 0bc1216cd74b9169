/** The file `cluster.json` marks a data folder as a cluster node's, lists its starts, and shows whether its host crashed (R9). */

import { existsSync, readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { bootId } from '../../../runtime/disk/boot-id.ts';
import {
  CLUSTER_FILE,
  type DataFolder,
  FolderError,
  raiseFormat,
  replaceFileDurably,
} from '../../../runtime/disk/data-directory.ts';
import { MARKS_PATH } from '../../core/log/format/marks.ts';
import { JOURNAL_FOLDER, PARTITIONS_FOLDER, parseJournalName } from '../../core/log/format/paths.ts';
import { METADATA_LOG_PATH } from '../../core/raft/file-format.ts';

interface ClusterFile {
  readonly migrated: boolean;
  /** Empty where the operating system has no boot id. */
  readonly bootId: string;
  readonly clean: boolean;
  /** Oldest first. The first is 0 until the list has been cut to its limit. */
  readonly starts: readonly number[];
}

/** A lost or unreadable file counts as a host crash and as a restore, which are the safe assumptions. */
const LOST: ClusterFile = { migrated: false, bootId: '', clean: false, starts: [0] };
const STARTS_KEPT = 100;
const REGISTRATION_POLL_MS = 500;

export class ClusterFolder {
  readonly migrated: boolean;
  readonly hostCrashed: boolean;
  readonly starts: readonly number[];
  readonly #path: string;
  readonly #bootId = bootId() ?? '';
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
    this.migrated = previous?.migrated ?? hasData;
    this.hostCrashed = previous?.clean === false && (this.#bootId === '' || previous.bootId !== this.#bootId);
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
    const state = this.#keepsEvidence ? { bootId: '', clean: false } : { bootId: this.#bootId, clean };
    const file: ClusterFile = { migrated: this.migrated, ...state, starts: this.starts };
    replaceFileDurably(this.#path, CLUSTER_FILE, `${JSON.stringify(file)}\n`);
  }
}

function read(path: string): ClusterFile | null {
  if (!existsSync(path)) return null;
  try {
    const { migrated, bootId, clean, starts = [0] } = JSON.parse(readFileSync(path, 'utf8'));
    return {
      migrated: migrated === true,
      bootId: String(bootId),
      clean: clean === true,
      starts: [...starts].map(Number),
    };
  } catch {
    return LOST;
  }
}
