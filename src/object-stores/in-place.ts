/**
 * Keeps objects whole or absent on a mount that can neither rename nor link, such as one of a bucket. An object is written
 * under its own name, while a marker file beside it holds its full size. At any other size, the object counts as absent.
 * The marker stays as long as the object, because a second writer of that key may still be running.
 */
import { readFile, stat } from 'node:fs/promises';
import { basename, dirname, join } from 'node:path';

/** A marker is named like a temporary file, so that listings hide it and the same cleanup deletes it. */
const SUFFIX = '.000000000000.tmp';

export const markerOf = (path: string): string => join(dirname(path), `.${basename(path)}${SUFFIX}`);

/** The path of the object, or null if the file is not a marker. */
export const markedBy = (path: string): string | null =>
  path.endsWith(SUFFIX) ? join(dirname(path), basename(path, SUFFIX).slice(1)) : null;

/** For `catch`. */
export function nullIfAbsent(error: NodeJS.ErrnoException): null {
  if (error.code === 'ENOENT' || error.code === 'ENAMETOOLONG') return null;
  throw error;
}

/** Call it after the object has been opened or listed, because its marker is created first. */
export async function isPartial(path: string): Promise<boolean> {
  const size = await readFile(markerOf(path), 'utf8').catch(nullIfAbsent);
  return size !== null && size !== String((await stat(path).catch(nullIfAbsent))?.size);
}
