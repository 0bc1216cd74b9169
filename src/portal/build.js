/** Builds the portal into dist/, with a gzip copy of each file. It does nothing if the build is newer than the sources. */
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';

const root = import.meta.dirname;
const filesIn = (folder) =>
  readdirSync(join(root, folder), { recursive: true })
    .map((name) => join(root, folder, name))
    .filter((path) => statSync(path).isFile());
const modifiedAt = (path) => (existsSync(path) ? statSync(path).mtimeMs : 0);

async function build() {
  const vite = await import('vite');
  await vite.build({ root, base: './', configFile: false, logLevel: 'warn', build: { modulePreload: false } });
  for (const path of filesIn('dist')) writeFileSync(`${path}.gz`, gzipSync(readFileSync(path), { level: 9 }));
}

const inputs = [
  ...filesIn('.').filter((path) => !path.startsWith(join(root, 'dist'))),
  ...['base', 'filter', 'model', 'records'].flatMap((folder) => filesIn(`../${folder}`)),
  join(root, '../../package-lock.json'),
];
const builtAt = modifiedAt(join(root, 'dist', 'index.html.gz'));
if (inputs.some((path) => modifiedAt(path) > builtAt))
  await build().catch((error) => {
    // A broker without development dependencies still starts.
    if (!process.argv.includes('--optional')) throw error;
    console.error(`The portal was not built: ${error.message}`);
  });
