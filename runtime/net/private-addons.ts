/** Loads native addons that are not thread-safe. */
import { copyFileSync, mkdtempSync, rm } from 'node:fs';
import { tmpdir } from 'node:os';
import { basename, join } from 'node:path';

/**
 * Runs `load` so that this thread gets its own copy of each addon, and so its own global variables. The dynamic linker
 * shares a library among threads unless they open different files. If the temporary folder is read-only or does not
 * allow execution, the shared library is used and `warn` is called.
 */
export async function withPrivateAddons<T>(load: () => Promise<T>, warn: (reason: string) => void): Promise<T> {
  const { dlopen } = process;
  process.dlopen = (module, path) => {
    let folder: string | undefined;
    try {
      folder = mkdtempSync(join(tmpdir(), 'callboard-addon-'));
      const copy = join(folder, basename(path));
      copyFileSync(path, copy);
      dlopen(module, copy);
    } catch (error) {
      warn(`the native library is shared, so only one thread may use it; set TMPDIR to a usable folder (${error})`);
      dlopen(module, path);
    } finally {
      // Windows cannot delete a loaded library.
      if (folder !== undefined) rm(folder, { recursive: true }, () => {});
    }
  };
  try {
    return await load();
  } finally {
    process.dlopen = dlopen;
  }
}
