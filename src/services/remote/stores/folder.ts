/** An object store in a local or mounted folder. */
import { type FileHandle, link, mkdir, open, readdir, rename, rmdir, stat, unlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { syncFile } from '../../../client/sync-file.ts';
import { realCause } from './folder-error.ts';
import { type Attempt, nullIfMissing, type ObjectStore, type StoreEntry, StoreError } from './store.ts';
import { type FileSystem, storeOn } from './temporaries.ts';

/** Who may read the objects. `group` is as in the data folder. */
export type Readers = 'group' | 'owner';
const MODES = { group: { folder: 0o750, file: 0o640 }, owner: { folder: 0o700, file: 0o600 } } as const;

async function translate(error: NodeJS.ErrnoException): Promise<never> {
  const { code = '', message } = await realCause(error);
  if (code === 'EROFS')
    throw new StoreError('rejected', `${message}; under systemd, allow the folder with ReadWritePaths= in the unit`);
  if (code === 'ENOENT') throw new StoreError('missing', message);
  throw new StoreError(['EACCES', 'EPERM', 'ENOTDIR'].includes(code) ? 'rejected' : 'unavailable', message);
}

async function withFile<T>(
  path: string,
  flags: string,
  use: (file: FileHandle) => Promise<T>,
  mode?: number,
): Promise<T> {
  const file = await open(path, flags, mode);
  return use(file).finally(() => file.close());
}

/** A network file system may return less than was asked for. */
async function readFully(file: FileHandle, position: number, into: Buffer): Promise<Buffer> {
  let filled = 0;
  while (filled < into.length) {
    const { bytesRead } = await file.read(into, filled, into.length - filled, position + filled);
    if (bytesRead === 0) break;
    filled += bytesRead;
  }
  return into.subarray(0, filled);
}

async function publish(temporary: string, path: string): Promise<void> {
  await rename(temporary, path).catch((error: NodeJS.ErrnoException) => {
    // Without its code, the error counts as temporary.
    if (error.code === 'ENOENT') throw new Error(`${temporary} was deleted during the upload`);
    // A folder that forbids deletion, as a backup's target may, also forbids renaming.
    return link(temporary, path).catch(() => Promise.reject(error));
  });
}

async function writeDurably(temporary: string, path: string, bytes: Uint8Array, readers: Readers): Promise<void> {
  const modes = MODES[readers];
  const firstCreated = (await mkdir(dirname(path), { recursive: true, mode: modes.folder })) ?? path;
  const write = async (file: FileHandle): Promise<void> => {
    await file.writeFile(bytes);
    await syncFile(file);
  };
  await withFile(temporary, 'w', write, modes.file);
  await publish(temporary, path);
  // Windows cannot fsync a directory.
  if (process.platform === 'win32') return;
  for (let entry = path; entry.length >= firstCreated.length; entry = dirname(entry))
    await withFile(dirname(entry), 'r', syncFile);
}

export function folderStore(url: URL, attempt: Attempt, readers: Readers = 'group'): ObjectStore {
  const root = fileURLToPath(url);
  const at = <T>(key: string, run: (path: string) => Promise<T>): Promise<T> =>
    attempt(() => run(join(root, key)).catch(translate));
  const list: ObjectStore['list'] = async (folder) =>
    (await at(folder, (path) => readdir(path)).catch(nullIfMissing)) ?? [];
  const files: FileSystem = {
    writeOnce: (temporary, key, bytes) =>
      writeDurably(join(root, temporary), join(root, key), bytes, readers).catch(translate),
    get: (key, range, into) =>
      at(key, (path) =>
        withFile(path, 'r', async (file) => {
          const [position, length] = range ?? [0, (await file.stat()).size];
          return readFully(file, position, into?.subarray(0, length) ?? Buffer.allocUnsafe(length));
        }),
      ),
    list,
    async entries(folder) {
      const entries: StoreEntry[] = [];
      for (const name of await list(folder)) {
        const found = await at(join(folder, name), (path) => stat(path)).catch(nullIfMissing);
        if (found !== null) entries.push({ name, bytes: found.size, modifiedAt: found.mtimeMs });
      }
      return entries;
    },
    async deleteOnce(key) {
      const path = join(root, key);
      await stat(path)
        .then((found) => (found.isDirectory() ? rmdir(path) : unlink(path)))
        .catch(translate)
        .catch(nullIfMissing);
    },
  };
  return storeOn(files, attempt);
}
