/** If the recorded folder fails, that is a breaking change: fix the code instead of recording it again. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { callboard } from '../support/node.ts';
import { needs } from '../support/optional.ts';
import { restoreFolder } from './fixtures.ts';
import { checkBacklogs, fillBacklogs, SPILLED_ARCHIVE, startSpilling } from './spilled.ts';

const formatOf = (data: string): number => JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format;

test.serial('a recorded folder of format 7 keeps its spilled backlogs', async (t) => {
  const data = restoreFolder(SPILLED_ARCHIVE);
  t.is(formatOf(data), 7);
  const recorded = await startSpilling(data);
  t.teardown(() => recorded.node.dispose());
  await checkBacklogs(t, recorded);
});

needs('ci').serial('spilled backlogs raise the format, and are restored from a backup', async (t) => {
  const [source, target] = await Promise.all([startSpilling(), startSpilling()]);
  const backups = mkdtempSync(join(tmpdir(), 'callboard-'));
  t.teardown(() =>
    Promise.all([source.node.dispose(), target.node.dispose()]).then(() => rmSync(backups, { recursive: true })),
  );
  t.true(formatOf(source.node.data) < 7);
  await fillBacklogs(source);
  t.like(await callboard(['backup', 'create', '--to', backups], { server: source.node.server }), { code: 0 });
  t.like(await callboard(['backup', 'restore', '--from', backups], { server: target.node.server }), { code: 0 });
  await checkBacklogs(t, target);
  t.deepEqual([formatOf(source.node.data), formatOf(target.node.data)], [7, 7]);
});
