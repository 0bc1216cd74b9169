/**
 * Keeps space for deleting (see actors/reserves.ts) and for starting on a full disk.
 *
 * On such a disk, XFS refuses the lock's files, and Btrfs every write. The journal's reserve does not
 * suffice: a running node releases it, and the program that has filled the disk takes that space too. So each start
 * on a full disk releases one more reserve. They are separate files, because Btrfs frees no part of an extent.
 */
import { randomBytes } from 'node:crypto';
import { existsSync, rmSync, statfsSync } from 'node:fs';
import { mkdir, readdir, rename, rm, statfs, writeFile } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';
import { syncFolder } from '../../runtime/disk/data-directory.ts';
import type { WriteFence } from '../../runtime/disk/write-fence.ts';
import { DELETION_RESERVES, RESERVES_FOLDER as FOLDER, RESERVE_PATH } from '../core/log/format/paths.ts';
import { KIB, MIB } from '../model/limits.ts';

const NAMES = [1, 2, 3].map((number) => join(FOLDER, String(number)));
const RESERVE_BYTES = 2 * MIB;
/** A reserve is written only while `freeBytesMin` are free. A small deletion frees enough to prepare for the next one. */
const RESERVES = [
  ...DELETION_RESERVES.map((name) => ({ name, bytes: 256 * KIB, freeBytesMin: 4 * MIB })),
  ...NAMES.map((name) => ({ name, bytes: RESERVE_BYTES, freeBytesMin: 64 * MIB })),
];
/** The first check waits too, so that it does not slow the start. */
const CHECK_MS = 3_000;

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
  let writing: Promise<unknown> | undefined;
  const inTurn = (step: () => Promise<unknown>): void => {
    // After a failure, the next check tries again.
    writing ??= Promise.allSettled([step()]).then(() => {
      writing = undefined;
    });
  };
  const makeFolder = (): Promise<unknown> => mkdir(join(folder, FOLDER), { recursive: true, mode: 0o750 });
  const check = (): void => inTurn(() => makeFolder().then(() => writeMissing(folder, fence)));
  inTurn(makeFolder);
  const timer = setInterval(check, CHECK_MS).unref();
  return async () => {
    clearInterval(timer);
    return writing;
  };
}

async function writeMissing(folder: string, fence: WriteFence): Promise<void> {
  const unfinished = join(folder, FOLDER, 'new');
  const present = new Set(await readdir(join(folder, FOLDER)));
  for (const { name, bytes, freeBytesMin } of RESERVES.filter((one) => !present.has(basename(one.name)))) {
    const { bavail, bsize } = await statfs(folder);
    if (bavail * bsize < freeBytesMin || fence.state !== 'valid') return;
    try {
      // Random bytes take their full size on a file system that compresses.
      await writeFile(unfinished, randomBytes(bytes), { mode: 0o640, flush: true });
      await rename(unfinished, join(folder, name));
    } finally {
      await rm(unfinished, { force: true });
    }
  }
}
