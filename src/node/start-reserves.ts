/**
 * Space for starting on a full disk. XFS then refuses the lock's files, and Btrfs every write. The journal's reserve does
 * not suffice: a running node releases it, and the program that has filled the disk takes that space too. So each start
 * on a full disk releases one more reserve. They are separate files, because Btrfs frees no part of an extent.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, rmSync, statfsSync } from 'node:fs';
import { mkdir, rename, rm, statfs, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { syncFolder } from '../../runtime/disk/data-directory.ts';
import type { WriteFence } from '../../runtime/disk/write-fence.ts';
import { RESERVE_PATH } from '../core/log/format/paths.ts';
import { MIB } from '../model/limits.ts';

const FOLDER = 'reserves';
const NAMES = [1, 2, 3].map((number) => join(FOLDER, String(number)));
const RESERVE_BYTES = 2 * MIB;
const FREE_BYTES_MIN = 64 * MIB;
/** Delay of the first check, so that it does not slow the start. */
const FIRST_CHECK_MS = 5_000;
const CHECK_MS = 60_000;

/** Runs before the folder is locked. If another node holds it, that node only has to write the reserve again. */
export function releaseReserveIfFull(folder: string): void {
  const path = [...NAMES, RESERVE_PATH].map((name) => join(folder, name)).find(existsSync);
  if (path === undefined || !existsSync(join(folder, 'node.json'))) return;
  const { bavail, bsize } = statfsSync(folder);
  if (bavail * bsize >= RESERVE_BYTES) return;
  rmSync(path, { force: true });
  // The blocks are free only once the deletion is durable.
  syncFolder(dirname(path));
}

/** Writes the missing reserves whenever the disk has room. Returns the function that stops this. */
export function keepReserves(folder: string, fence: WriteFence): () => Promise<unknown> {
  let writing: Promise<unknown> = Promise.resolve();
  const inTurn = (step: () => Promise<unknown>): void => {
    // After a failure, the next check tries again.
    writing = writing.then(step).catch(() => undefined);
  };
  const makeFolder = (): Promise<unknown> => mkdir(join(folder, FOLDER), { recursive: true, mode: 0o750 });
  const check = (): void => inTurn(() => makeFolder().then(() => writeMissing(folder, fence)));
  inTurn(makeFolder);
  const timers = [setTimeout(check, FIRST_CHECK_MS).unref(), setInterval(check, CHECK_MS).unref()];
  return () => {
    for (const timer of timers) clearTimeout(timer);
    return writing;
  };
}

async function writeMissing(folder: string, fence: WriteFence): Promise<void> {
  const unfinished = join(folder, FOLDER, 'new');
  for (const path of NAMES.map((name) => join(folder, name)).filter((one) => !existsSync(one))) {
    const { bavail, bsize } = await statfs(folder);
    if (bavail * bsize < FREE_BYTES_MIN || fence.state !== 'valid') return;
    try {
      // Random bytes take their full size on a file system that compresses.
      await writeFile(unfinished, randomBytes(RESERVE_BYTES), { mode: 0o640, flush: true });
      await rename(unfinished, path);
    } finally {
      await rm(unfinished, { force: true });
    }
  }
}
