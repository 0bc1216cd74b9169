/**
 * Keeps a copy of a data folder away from the store, where it would delete objects that the original still needs. A file in
 * the directory holds its own inode number, which survives a rename or a remount, but not a file-by-file copy.
 */
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { syncFile } from '../../client/sync-file.ts';

const OWNER_FILE = 'remote.owner';

/** Marks the directory on first use. @throws if it was copied since. */
export async function refuseCopiedDirectory(directory: string): Promise<void> {
  const path = join(directory, OWNER_FILE);
  const file = await open(path, 'a+', 0o600);
  try {
    const inode = String((await file.stat({ bigint: true })).ino);
    const recorded = await file.readFile('utf8');
    if (recorded === '') {
      await file.writeFile(inode);
      await syncFile(file);
    } else if (recorded !== inode)
      throw new Error(
        `${directory} is a copy of a data folder, and would delete the original's objects in the remote store. ` +
          `If the original will never run again, or remote.url names a separate copy of the store, delete ${path} and start again.`,
      );
  } finally {
    await file.close();
  }
}
