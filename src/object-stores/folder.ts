/** An object store in a local or mounted folder. */
import { type FileHandle, link, mkdir, open, readdir, readFile, rename, rmdir, stat, unlink } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { syncFile } from '../client/sync-file.ts';
import { realCause } from './folder-error.ts';
import { isPartial, markedBy, markerOf, nullIfAbsent } from './in-place.ts';
import { type Attempt, nullIfMissing, type ObjectStore, type StoreEntry, StoreError } from './store.ts';
import { type FileSystem, storeOn } from './temporaries.ts';

/** Who may read the objects. `group` is as in the data folder. `programs` is the same for files that other programs read. */
export type Readers = 'group' | 'owner' | 'programs';
const SHARED = { folder: 0o750, file: 0o640 } as const;
const MODES = { group: SHARED, programs: SHARED, owner: { folder: 0o700, file: 0o600 } } as const;
const CANNOT_RENAME = ['ENOSYS', 'ENOTSUP', 'EOPNOTSUPP', 'EPERM', 'EACCES', 'EXDEV', 'EINVAL'];

async function translate(error: NodeJS.ErrnoException): Promise<never> {
  if (error instanceof StoreError) throw error;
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

/** A folder may forbid deletion, as a backup's target may. */
const tryUnlink = (path: string): Promise<unknown> => Promise.allSettled([unlink(path)]);

function folderWriter(readers: Readers) {
  let writesInPlace = false;

  async function write(temporary: string, path: string, bytes: Uint8Array): Promise<void> {
    const firstCreated = (await mkdir(dirname(path), { recursive: true, mode: MODES[readers].folder })) ?? path;
    if (writesInPlace || !(await writeAndRename(temporary, path, bytes))) await writeInPlace(path, bytes);
    for (let entry = path; entry.length >= firstCreated.length; entry = dirname(entry)) await syncFolderOf(entry);
  }

  function writeSynced(path: string, bytes: Uint8Array): Promise<void> {
    const fill = (file: FileHandle) => file.writeFile(bytes).then(() => syncFile(file));
    return withFile(path, 'w', fill, MODES[readers].file);
  }

  /** Returns false if the object must be written in place. */
  async function writeAndRename(temporary: string, path: string, bytes: Uint8Array): Promise<boolean> {
    await writeSynced(temporary, bytes);
    const failure = await rename(temporary, path).catch((error: NodeJS.ErrnoException) => error);
    if (!failure) return true;
    // Without its code, the error counts as temporary.
    if (failure.code === 'ENOENT') throw new Error(`${temporary} was deleted during the upload`);
    const linkFailure = await link(temporary, path).catch((error: NodeJS.ErrnoException) => error);
    await tryUnlink(temporary);
    if (!linkFailure) return true;
    // Other programs know nothing of markers.
    if (readers === 'programs' || !CANNOT_RENAME.includes(failure.code ?? '')) throw failure;
    writesInPlace = linkFailure.code !== 'EEXIST';
    return false;
  }

  /** See in-place.ts. A complete file is left alone, because rewriting it would truncate it first. */
  async function writeInPlace(path: string, bytes: Uint8Array): Promise<void> {
    const holds = async (file: string, content: Uint8Array) =>
      (await readFile(file).catch(nullIfAbsent))?.equals(content);
    const [marker, size] = [markerOf(path), Buffer.from(String(bytes.length))];
    if (await holds(path, bytes)) await withFile(path, process.platform === 'win32' ? 'r+' : 'r', syncFile);
    else {
      if (!(await holds(marker, size))) await writeSynced(marker, size);
      await syncFolderOf(marker);
      await writeSynced(path, bytes);
      if ((await stat(path).catch(nullIfAbsent)) === null) throw new Error(`${path} was deleted during the upload`);
    }
  }

  return write;
}

async function syncFolderOf(path: string): Promise<void> {
  // Windows cannot fsync a directory.
  if (process.platform !== 'win32') await withFile(dirname(path), 'r', syncFile);
}

async function listWhole(folder: string): Promise<string[]> {
  const names = new Set(await readdir(folder));
  for (const name of [...names].map(markedBy))
    if (name !== null && (await isPartial(join(folder, name)))) names.delete(name);
  return [...names];
}

async function remove(path: string): Promise<void> {
  const marked = markedBy(path);
  if (marked !== null && !(await isPartial(marked))) return;
  if (marked !== null) await unlink(marked).catch(nullIfAbsent);
  await ((await stat(path)).isDirectory() ? rmdir(path) : unlink(path));
  await tryUnlink(markerOf(path));
}

export function folderStore(url: URL, attempt: Attempt, readers: Readers = 'group'): ObjectStore {
  const root = fileURLToPath(url);
  const write = folderWriter(readers);
  const at = <T>(key: string, run: (path: string) => Promise<T>): Promise<T> =>
    attempt(() => run(join(root, key)).catch(translate));
  const list: ObjectStore['list'] = async (folder) => (await at(folder, listWhole).catch(nullIfMissing)) ?? [];
  const files: FileSystem = {
    writeOnce: (temporary, key, bytes) => write(join(root, temporary), join(root, key), bytes).catch(translate),
    get: (key, range, into) =>
      at(key, (path) =>
        withFile(path, 'r', async (file) => {
          if (await isPartial(path)) throw new StoreError('missing', `the upload of ${path} is incomplete`);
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
      await remove(join(root, key)).catch(translate).catch(nullIfMissing);
    },
  };
  return storeOn(files, attempt);
}
