/**
 * Tells whether the data folder's volumes still take writes. After a fatal error, a file system refuses every write until it
 * is mounted again, which a node cannot do and which its open files even prevent. So the node has to say so, and exit.
 *
 * The timed lock is renewed twice a second, also on an idle node. When that or a shard's write fails, the watch writes a test
 * file, past the fence. It repeats that until the write succeeds. A slow write or a full disk is never a failure.
 */

import { statSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { type FolderError, volumeFailed } from '../../runtime/disk/data-directory.ts';
import { isVolumeFailure } from '../../runtime/disk/disk-error.ts';
import type { WriteFence } from '../../runtime/disk/write-fence.ts';
import { deferred } from '../../runtime/platform/promises.ts';
import type { Logger } from '../../runtime/ports.ts';
import { JOURNAL_FOLDER, PARTITIONS_FOLDER } from '../core/log/format/paths.ts';

/** Time is counted in ticks, so that a paused process does not blame its disk. */
const TICK_MS = 500;
/** The volume has failed for good after this many failed tests in a row, which take 30 s. */
const FAILED_TESTS = 60;
/** The node is not ready once its writes have waited for the timed lock for this long. */
const STALLED_TICKS = 20;
/** Interval of the tests where no timed lock is renewed. */
const UNRENEWED_TICKS = 10;
const SUBFOLDERS = [JOURNAL_FOLDER, PARTITIONS_FOLDER];
/** These make the node unready, but do not end it, because a new mount would not help. */
const DENIALS: readonly unknown[] = ['EACCES', 'EPERM'];
const TEST_FILE = 'write-test';

export interface WatchOptions {
  readonly tickMs?: number;
  /** Writes durably to the folder. */
  readonly test?: (folder: string) => Promise<void>;
}

export class VolumeWatch {
  readonly #failed = deferred<FolderError>();
  /** Resolves once a volume has failed for good. */
  readonly failed = this.#failed.promise;
  readonly #folder: string;
  readonly #fence: WriteFence;
  readonly #logger: Logger;
  readonly #write: (folder: string) => Promise<void>;
  readonly #timer: NodeJS.Timeout;
  /** The folders whose failure no renewal of the timed lock would reveal. */
  readonly #unrenewed: readonly string[];
  #failure: { readonly folder: string; readonly error: Error } | null = null;
  #failedTests = 0;
  #isTesting = false;
  #ticks = 0;
  #expiredTicks = 0;

  constructor(
    folder: string,
    fence: WriteFence,
    logger: Logger,
    { tickMs = TICK_MS, test = writeTestFile }: WatchOptions = {},
  ) {
    this.#folder = folder;
    this.#fence = fence;
    this.#logger = logger;
    this.#write = test;
    this.#unrenewed = [...(process.platform === 'win32' ? [folder] : []), ...otherVolumes(folder)];
    this.#timer = setInterval(() => this.#tick(), tickMs).unref();
  }

  /** Why the node cannot store a message now, or null. The health check needs no login, so this has no path. */
  get problem(): string | null {
    if (this.#failure !== null)
      return `writes to the disk of the data folder fail with ${(this.#failure.error as NodeJS.ErrnoException).code}`;
    return this.#expiredTicks >= STALLED_TICKS ? 'the disk of the data folder does not complete writes' : null;
  }

  /** The volume's present failure, which explains any other that ends the node meanwhile. */
  get failure(): FolderError | null {
    return this.#failure && this.#failedTests > 0 ? volumeFailed(this.#failure.folder, this.#failure.error) : null;
  }

  close(): void {
    clearInterval(this.#timer);
  }

  #tick(): void {
    const { state } = this.#fence;
    this.#expiredTicks = state === 'expired' ? this.#expiredTicks + 1 : 0;
    if (this.#expiredTicks === STALLED_TICKS && this.#failure === null)
      this.#logger.warn(
        { folder: this.#folder },
        'failed to renew the lease on the data folder; writes wait for the disk',
      );
    const isDue = ++this.#ticks % UNRENEWED_TICKS === 0;
    if (this.#isTesting || state === 'revoked') return;
    if (this.#fence.takeFailure() || this.#failure !== null)
      void this.#test([this.#folder, ...SUBFOLDERS.map((name) => join(this.#folder, name))]);
    else if (isDue) void this.#test(this.#unrenewed);
  }

  async #test(folders: readonly string[]): Promise<void> {
    this.#isTesting = true;
    try {
      for (const folder of folders) {
        const error = await this.#write(folder).catch((thrown: NodeJS.ErrnoException) => thrown);
        if (error !== undefined && (isVolumeFailure(error) || DENIALS.includes(error.code)))
          return this.#fail(folder, error);
      }
      if (this.#failure !== null)
        this.#logger.info({ folder: this.#failure.folder }, 'the volume accepts writes again');
      this.#failure = null;
      this.#failedTests = 0;
    } finally {
      this.#isTesting = false;
    }
  }

  #fail(folder: string, error: Error): void {
    const fields = { folder, error: error.message };
    if (this.#failure === null) this.#logger.error(fields, 'writes to the volume fail; the node is not ready');
    this.#failure = { folder, error };
    this.#failedTests = isVolumeFailure(error) ? this.#failedTests + 1 : 0;
    if (this.#failedTests < FAILED_TESTS) return;
    this.#logger.error(fields, 'the volume has failed for good; stopping the node');
    this.close();
    this.#fence.revoke();
    this.#failed.resolve(volumeFailed(folder, error));
  }
}

/** The subfolders that are mount points, or links to other volumes. */
function otherVolumes(folder: string): string[] {
  const isElsewhere = (path: string): boolean => {
    try {
      return statSync(path).dev !== statSync(folder).dev;
    } catch (error) {
      return isVolumeFailure(error);
    }
  };
  return SUBFOLDERS.map((name) => join(folder, name)).filter(isElsewhere);
}

async function writeTestFile(folder: string): Promise<void> {
  const path = join(folder, TEST_FILE);
  try {
    // Btrfs keeps a smaller file in its metadata.
    await writeFile(path, new Uint8Array(4_096), { mode: 0o640, flush: true });
  } finally {
    await rm(path, { force: true });
  }
}
