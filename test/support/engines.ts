/** Compares the Node versions that installed packages need with the oldest one that Callboard supports. */
import { readFileSync } from 'node:fs';
import { createRequire } from 'node:module';
import { join } from 'node:path';
import { root } from './source.ts';

export const semver: {
  minVersion(range: string): { readonly version: string };
  satisfies(version: string, range: string): boolean;
} = createRequire(import.meta.url)('semver');

const read = (folder: string, name: string) => JSON.parse(readFileSync(join(folder, name), 'utf8'));

export const manifest = read(root, 'package.json');

/** Lists the runtime packages in a project's lock file that need a newer Node. */
export function tooNewIn(folder: string): string[] {
  const oldest = semver.minVersion(manifest.engines.node).version;
  return Object.entries<{ dev?: boolean; engines?: { node?: string } }>(read(folder, 'package-lock.json').packages)
    .filter(([, { dev, engines }]) => !dev && !semver.satisfies(oldest, engines?.node ?? '*'))
    .map(([path, { engines }]) => `${path} needs Node ${engines?.node}`);
}
