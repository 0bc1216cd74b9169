/** The compile cache, which halves start-up time, is written early so that it survives a kill. */

import { mkdtemp, readdir, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { startConnectors } from '../support/connectors/harness.ts';
import { TestNode } from '../support/node.ts';
import { until } from '../support/until.ts';

test.serial('the compile cache is written while the node runs', async (t) => {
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

for (const [what, use] of Object.entries({
  connectors: async (t: ExecutionContext) => {
    const { node, status } = await startConnectors(t, { copy: { from: { topic: 'in' }, to: { topic: 'out' } } });
    await status('copy', ({ state }) => state === 'running');
    await node.stop();
  },
  schemas: async (t: ExecutionContext) => (await startConnectors(t, {})).register('names', '"string"'),
}))
  test.serial(`the process of the ${what} writes the compile cache, although it never exits by itself`, async (t) => {
    const compiled = await mkdtemp(join(tmpdir(), 'callboard-compiled-'));
    t.teardown(() => rm(compiled, { recursive: true, force: true, maxRetries: 5 }));
    // The node runs in this thread, which keeps the cache that it started with.
    process.env.NODE_COMPILE_CACHE = compiled;
    await use(t);
    await t.notThrowsAsync(until(async () => (await readdir(compiled, { recursive: true })).length > 20));
  });
