/** The chaos command, and the example consumer with and without its bug. */

import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import test from 'ava';
import { chaos, folder } from '../../support/testing/chaos.ts';

test('a correct consumer passes, and the timeline shows the faults', async (t) => {
  const { code, stdout, stderr } = await chaos(
    '--scenario=kill-leader,partition',
    '--html=ok.html',
    '--',
    process.execPath,
    'consumer.mjs',
  );
  t.is(code, 0, stdout + stderr);
  t.true(JSON.parse(stdout).processed > 100);
  t.regex(readFileSync(join(folder, 'ok.html'), 'utf8'), /partition, node \d/);
});

test('a consumer that commits too early is caught', async (t) => {
  const { code, stdout, stderr } = await chaos(
    '--scenario=slow-disk,pause',
    '--',
    process.execPath,
    'consumer.mjs',
    '--commit-early',
  );
  t.is(code, 1, stdout + stderr);
  t.regex(JSON.parse(stdout).failures.join(), /^the consumer never processed/);
});

test('a run whose nodes do not start has no verdict, and still writes its report', async (t) => {
  const { code, stdout } = await chaos('--plugins=absent.ts', '--html=none.html');
  t.is(code, 7);
  t.regex(JSON.parse(stdout).unfinished.join(), /^node \d exited: .*absent\.ts: the file does not exist$/);
  t.regex(readFileSync(join(folder, 'none.html'), 'utf8'), /NO VERDICT/);
});
