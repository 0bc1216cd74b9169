/** Bundles the client and the CLI. Loading their modules one by one is most of the cost of a short command or program. */
import { mkdtempSync, rmSync, symlinkSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { build, type Plugin } from 'rolldown';
import { root } from '../source.ts';

const MAIN = join(root, 'src/main.ts');
/** Every command loads these. The other packages stay outside, where they load on first use. */
const BUNDLED_PACKAGES = ['@msgpack/msgpack', 'commander'];

const withoutBroker: Plugin = {
  name: 'without-broker',
  resolveId(specifier, importer, { kind }) {
    if (importer === undefined || BUNDLED_PACKAGES.includes(specifier)) return null;
    if (!specifier.startsWith('.')) return { id: specifier, external: true };
    if (importer !== MAIN || kind !== 'dynamic-import') return null;
    return { id: new URL(specifier, pathToFileURL(MAIN)).href, external: true };
  },
  // A module that finds other files by its own URL keeps the URL of its source.
  transform: {
    filter: { code: 'import.meta.url' },
    handler: (code, id) => code.replaceAll('import.meta.url', JSON.stringify(pathToFileURL(id).href)),
  },
};

/** Returns a folder with `cli.mjs` and `client.mjs`, which is removed when this process exits. */
export async function bundleClient(): Promise<string> {
  const dir = mkdtempSync(join(tmpdir(), 'callboard-bundle-'));
  process.once('exit', () => rmSync(dir, { recursive: true }));
  symlinkSync(join(root, 'node_modules'), join(dir, 'node_modules'));
  await build({
    input: { cli: MAIN, client: join(root, 'src/client/index.ts') },
    platform: 'node',
    plugins: [withoutBroker],
    checks: { ineffectiveDynamicImport: false },
    output: {
      dir,
      entryFileNames: '[name].mjs',
      chunkFileNames: 'chunks/[name].mjs',
      comments: false,
      keepNames: true,
    },
  });
  return dir;
}
