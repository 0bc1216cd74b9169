/** Read-only file access for `log verify` and `log dump`. */
import { open, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';

export interface FoundFile {
  /** Path relative to the data folder, with `/` separators. */
  readonly path: string;
  readonly bytes: number;
}

/** A file that is open for reading. */
export interface LogFile {
  readonly size: number;
  /** Reads the byte range [from, to), stopping early at the end of the file. */
  range(from: number, to: number): Promise<Uint8Array>;
  close(): Promise<void>;
}

/** A data folder on disk, or an in-memory copy in tests. */
export interface LogFolder {
  /** Lists all files recursively, sorted by name. */
  list(): Promise<FoundFile[]>;
  open(path: string): Promise<LogFile>;
}

/** A folder on disk. Only regular files are listed, which excludes sockets. */
export function diskFolder(folder: string): LogFolder {
  return { list: () => listFiles(folder, ''), open: (path) => openFile(join(folder, path)) };
}

async function listFiles(folder: string, below: string): Promise<FoundFile[]> {
  const found: FoundFile[] = [];
  const entries = await readdir(join(folder, below), { withFileTypes: true });
  for (const entry of entries.sort((one, other) => (one.name < other.name ? -1 : 1))) {
    const path = below === '' ? entry.name : `${below}/${entry.name}`;
    if (entry.isDirectory()) found.push(...(await listFiles(folder, path)));
    else if (entry.isFile()) found.push({ path, bytes: (await stat(join(folder, path))).size });
  }
  return found;
}

async function openFile(path: string): Promise<LogFile> {
  const handle = await open(path, 'r');
  const { size } = await handle.stat();
  return {
    size,
    range: async (from, to) => {
      const bytes = Buffer.allocUnsafe(Math.max(0, Math.min(to, size) - from));
      let filled = 0;
      while (filled < bytes.length) {
        const { bytesRead } = await handle.read(bytes, filled, bytes.length - filled, from + filled);
        if (bytesRead === 0) break;
        filled += bytesRead;
      }
      return bytes.subarray(0, filled);
    },
    close: () => handle.close(),
  };
}

/** Wraps a folder and reports the size of each read, for progress display. */
export class FolderReader {
  readonly #folder: LogFolder;
  readonly #read: (bytes: number) => void;

  constructor(folder: LogFolder, read: (bytes: number) => void = () => {}) {
    this.#folder = folder;
    this.#read = read;
  }

  /** Reads a whole file into memory. Use only for files of bounded size. */
  whole(path: string): Promise<Uint8Array> {
    return this.using(path, (file) => file.range(0, file.size));
  }

  /** Opens a file, runs `use`, and closes the file. */
  async using<T>(path: string, use: (file: LogFile) => Promise<T>): Promise<T> {
    const file = await this.#folder.open(path);
    try {
      return await use({ ...file, range: (from, to) => this.#range(file, from, to) });
    } finally {
      await file.close();
    }
  }

  async #range(file: LogFile, from: number, to: number): Promise<Uint8Array> {
    const bytes = await file.range(from, to);
    this.#read(bytes.length);
    return bytes;
  }
}
