/** A failure here means a breaking change: fix the code instead of recording the folder again. */
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { restoreFolder } from '../../support/compatibility/fixtures.ts';
import { callboard, TestNode } from '../../support/node.ts';
import { numbers, readTexts } from '../../support/plugins.ts';

test('a recorded folder of format 9 verifies, and serves the records of its dense write groups', async (t) => {
  const data = restoreFolder('dense-journal');
  t.teardown(() => rmSync(data, { recursive: true, force: true }));
  t.is(JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format, 9);
  t.like(await callboard(['log', 'verify', data]), { code: 0 });
  const node = await TestNode.start({ data, shards: 2 });
  t.teardown(() => node.kill());
  await using client = await connect({ server: node.server });
  t.deepEqual(await readTexts(client, 'interval', 100), numbers(100));
  t.deepEqual(await readTexts(client, 'fsync', 5), numbers(5));
});
