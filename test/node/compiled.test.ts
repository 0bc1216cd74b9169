/** The compile cache, which halves start-up time, is written early so that it survives a kill. */
import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test from 'ava';
import { TestNode } from '../support/node.ts';

test('the compile cache is written while the node runs', async (t) => {
  const compiled = await mkdtemp(join(tmpdir(), 'callboard-compiled-'));
  t.teardown(() => rm(compiled, { recursive: true, force: true }));
  process.env.NODE_COMPILE_CACHE = compiled;
  const node = await TestNode.start();
  t.teardown(() => node.dispose());
  // The files are in a subfolder named for the Node version.
  const files = async (): Promise<number> =>
    (await readdir(compiled, { recursive: true, withFileTypes: true })).filter((entry) => entry.isFile()).length;
  let found = 0;
  for (let polls = 0; found === 0 && polls < 600; polls++) {
    await pause(100);
    found = await files();
  }
  t.true(found > 0);
});
