/**
 * Runs the code of earlier commits, for tests of upgrades. These tests need the `history` of test/support/optional.ts.
 * @example
 * const cluster = await startCluster({ checkout: checkOut(PREVIOUS_RELEASE) });
 * const node = await TestNode.start({ bin: binOf(PREVIOUS_RELEASE) });
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import type { connect } from '../../src/client/index.ts';

/** The commit of 0.6.0, the only release from which a cluster can roll to this one. */
export const PREVIOUS_RELEASE = 'fbcbb94a';

const ROOT = join(import.meta.dirname, '../..');
const RELEASES = join(ROOT, '.releases');
const PATHS = ['package.json', 'bin', 'src', 'actors', 'runtime'];

/**
 * Returns the folder with the commit's sources, which the caller must not change or remove. The folder is inside the
 * clone, so it finds the clone's packages. It is kept for later runs, because Node's compile cache goes by the path.
 */
export function checkOut(commit: string): string {
  const folder = join(RELEASES, commit);
  if (existsSync(folder)) return folder;
  mkdirSync(RELEASES, { recursive: true });
  const partial = mkdtempSync(`${folder}-`);
  try {
    const input = execFileSync('git', ['archive', commit, ...PATHS], { cwd: ROOT, maxBuffer: 2 ** 28 });
    execFileSync('tar', ['-x', '-C', partial], { input });
    renameSync(partial, folder);
  } catch (error) {
    rmSync(partial, { recursive: true });
    // Another test file may have finished the same checkout first.
    if (!existsSync(folder)) throw error;
  }
  return folder;
}

/** The path of the commit's CLI. */
export const binOf = (commit: string): string => join(checkOut(commit), 'bin/callboard.js');

/** The `connect` of the client in a checkout. Its type is that of this release, which may have more methods. */
export const connectOf = async (checkout: string): Promise<typeof connect> =>
  (await import(pathToFileURL(join(checkout, 'src/client/index.ts')).href)).connect;
