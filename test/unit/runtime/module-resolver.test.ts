/** The fast module resolver must handle the project's relative imports and nothing else. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { resolveProjectImport } from '../../../runtime/module-resolver.ts';

const ROOT = new URL('../../..', import.meta.url);

test('every relative import resolves to an existing file', (t) => {
  const cwd = fileURLToPath(ROOT);
  let found = 0;
  for (const file of globSync(['src/**/*.ts', 'actors/**/*.ts', 'runtime/**/*.ts'], { cwd })) {
    // The portal is bundled for the browser, so Node never resolves its imports.
    if (/^src.portal./.test(file)) continue;
    const from = new URL(file, ROOT).href;
    for (const [, name = ''] of readFileSync(new URL(from), 'utf8').matchAll(/from '(\.[^'$]+)'/g)) {
      t.is(resolveProjectImport(name, from), new URL(name, from).href, `${name} in ${file}`);
      t.true(existsSync(new URL(name, from)), `${name} in ${file}`);
      found++;
    }
  }
  t.true(found > 1_000, `${found}`);
});

test('other imports are left to Node', (t) => {
  const own = new URL('src/main.ts', ROOT).href;
  t.is(resolveProjectImport('pino', own), null);
  t.is(resolveProjectImport('node:fs', own), null);
  t.is(resolveProjectImport('../package.json', own), null, 'another kind of file');
  t.is(resolveProjectImport('./main.ts', undefined), null, 'the entry module');
  t.is(resolveProjectImport('./other.ts', 'file:///elsewhere/plugin.ts'), null, 'a module outside the project');
  t.is(resolveProjectImport('./other.ts', new URL('node_modules/a/index.ts', ROOT).href), null, 'a package');
});
