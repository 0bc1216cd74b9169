/** Judges the short way to the project's own files: every import there is names a file, and nothing else is taken for one. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { nearby } from '../../runtime/module-resolver.ts';

const ROOT = new URL('../..', import.meta.url);

test('every import of the project’s own files is found, and is a file that is there', (t) => {
  const cwd = fileURLToPath(ROOT);
  let found = 0;
  for (const file of globSync(['src/**/*.ts', 'actors/**/*.ts', 'runtime/**/*.ts'], { cwd })) {
    const from = new URL(file, ROOT).href;
    for (const [, name = ''] of readFileSync(new URL(from), 'utf8').matchAll(/from '(\.[^']+)'/g)) {
      t.is(nearby(name, from), new URL(name, from).href, `${name} in ${file}`);
      t.true(existsSync(new URL(name, from)), `${name} in ${file}`);
      found++;
    }
  }
  t.true(found > 1_000, `${found}`);
});

test('what is not the project’s own is left to Node', (t) => {
  const own = new URL('src/main.ts', ROOT).href;
  t.is(nearby('pino', own), null);
  t.is(nearby('node:fs', own), null);
  t.is(nearby('../package.json', own), null, 'another kind of file');
  t.is(nearby('./main.ts', undefined), null, 'the first file of all');
  t.is(nearby('./other.ts', 'file:///elsewhere/plugin.ts'), null, 'an actor from elsewhere');
  t.is(nearby('./other.ts', new URL('node_modules/a/index.ts', ROOT).href), null, 'a package');
});
