/**
 * Rewrites released.json, the public surface of the last release. Run it at a release, with `npm run generate -- surface`.
 * It refuses to record a breaking change: an intended one is made by editing the record, so that it shows in a review.
 *
 * The same goes for a difference that breaks nothing, such as a default that is only reworded.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { VERSION } from '../../../src/version.ts';
import { root } from '../../../test/support/source.ts';
import { currentSurface } from './collect.ts';
import { breakingChanges, type Surface } from './surface.ts';

export interface Release {
  readonly version: string;
  readonly surface: Surface;
}

const RECORD = join(import.meta.dirname, 'released.json');
export const BREAK_HINT =
  'Restore what the last release had. If a change is intended, or only rewords a default or renames a type that is not exported, edit its entry in bin/tools/surface/released.json.';

export const readRelease = (file = RECORD): Release => JSON.parse(readFileSync(file, 'utf8'));

const sorted = <Value>(entries: [string, Value][]) => Object.fromEntries(entries.sort(([a], [b]) => (a < b ? -1 : 1)));

/** Returns the breaking changes, and replaces the record only if there are none. */
export function recordRelease({ version, surface }: Release, file = RECORD): string[] {
  const changes = breakingChanges(readRelease(file).surface, surface);
  if (changes.length > 0) return changes;
  const owners = sorted(Object.entries(surface).map(([owner, members]) => [owner, sorted(Object.entries(members))]));
  writeFileSync(file, JSON.stringify({ version, surface: owners }, null, 2));
  return [];
}

if (import.meta.main) {
  const changes = recordRelease({ version: VERSION, surface: await currentSurface() });
  if (changes.length > 0) {
    console.error(
      `The surface was not recorded, because of breaking changes:\n  ${changes.join('\n  ')}\n${BREAK_HINT}`,
    );
    process.exitCode = 1;
  } else
    execFileSync(process.execPath, [join(root, 'node_modules/@biomejs/biome/bin/biome'), 'format', '--write', RECORD]);
}
