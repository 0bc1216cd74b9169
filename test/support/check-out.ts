/** The sources of an earlier commit, for tests of upgrades. They need the `history` of test/support/optional.ts. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { root } from './source.ts';

/** Returns a temporary folder, which the caller removes. */
export function checkOut(commit: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-release-'));
  const paths = ['package.json', 'bin', 'src', 'actors', 'runtime'];
  const input = execFileSync('git', ['archive', commit, ...paths], { cwd: root, maxBuffer: 2 ** 28 });
  execFileSync('tar', ['-x', '-C', folder], { input });
  symlinkSync(join(root, 'node_modules'), join(folder, 'node_modules'));
  return folder;
}
