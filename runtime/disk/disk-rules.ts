/**
 * Argument checks shared by the real and simulated disks: paths stay inside the data folder and direct I/O is
 * aligned. Symbolic links are not resolved, because only the operator can create them.
 */
import { assert } from '../../src/base/assert.ts';
import { BLOCK_BYTES } from '../../src/model/limits.ts';

/** Backslash and colon are special on Windows, and NUL would truncate the path in a system call. */
const FORBIDDEN = /[\0\\:]/;

/** Returns why `path` is invalid, or null if it is valid. `.` is the data folder. */
export function refusePath(path: string): string | null {
  if (path === '.') return null;
  if (FORBIDDEN.test(path)) return `path has a forbidden character: ${JSON.stringify(path)}`;
  for (const part of path.split('/')) {
    if (part === '') return `path is empty, absolute or has an empty part: ${JSON.stringify(path)}`;
    if (part === '.' || part === '..') return `path has a "${part}" part: ${JSON.stringify(path)}`;
  }
  return null;
}

/** Like {@link refusePath}, but also rejects the data folder itself. */
export function refuseEntry(path: string): string | null {
  return path === '.' ? 'the data folder itself cannot be opened, moved or removed' : refusePath(path);
}

/** Returns the parent directory, which is `.` for a top-level entry. */
export function folderOf(path: string): string {
  const slash = path.lastIndexOf('/');
  return slash < 0 ? '.' : path.slice(0, slash);
}

/** @throws AssertionError unless `position` is a non-negative integer. */
export function assertPosition(position: number): void {
  assert(
    Number.isSafeInteger(position) && position >= 0,
    `file position or length must be a non-negative integer, got ${position}`,
  );
}

/** @throws AssertionError unless the position, lengths and buffers are block-aligned, as O_DIRECT requires. */
export function assertAligned(views: readonly Uint8Array[], position: number): void {
  assert(position % BLOCK_BYTES === 0, `direct I/O position ${position} is not block-aligned`);
  for (const view of views) {
    assert(view.length % BLOCK_BYTES === 0, `direct I/O length ${view.length} is not block-aligned`);
    assert(view.byteOffset % BLOCK_BYTES === 0, `direct I/O buffer offset ${view.byteOffset} is not block-aligned`);
  }
}
