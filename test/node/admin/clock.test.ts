/** A real node that starts long before its last run: its time, its saved file, and how it reports the clock. */
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { crc32 } from 'node:zlib';
import test from 'ava';
import { checkedText } from '../../../src/base/checked-text.ts';
import { connect } from '../../../src/client/index.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const HOUR_MS = 3_600_000;

test('a node continues from its last run, reports the skew, and ignores a damaged file', async (t) => {
  const data = mkdtempSync(join(tmpdir(), 'callboard-clock-'));
  t.teardown(() => rmSync(data, { recursive: true, force: true }));
  const file = join(data, 'clock.json');
  const start = () => startNode({ engine: 'memory', data, 'log.level': 'error', 'alerts.intervalMs': 1_000 });
  const savedAheadMs = (): number => JSON.parse(readFileSync(file, 'utf8')).at - Date.now();
  await (await start()).stop();
  t.true(savedAheadMs() <= 0);

  writeFileSync(file, checkedText({ at: Date.now() + HOUR_MS, pendingMs: 0, skewMs: 0, steps: [] }, crc32));
  const node = await start();
  const client = await connect({ server: node.native });
  t.teardown(() => client.close().then(node.stop));
  const { clockSkewMs = 0 } = await client.admin().node();
  t.true(clockSkewMs < -HOUR_MS / 2 && clockSkewMs >= -HOUR_MS, `${clockSkewMs}`);
  const get = (path: string) => fetch(`http://127.0.0.1:${node.admin.port}${path}`).then((response) => response.text());
  t.regex(await get('/metrics'), /^callboard_clock_skew_seconds\S* -3\d\d\d/m);
  await until('the alert', async () =>
    /"clock-skewed"[^}]*"node-1"|"node-1"[^}]*"clock-skewed"/.test(await get('/api/v1/alerts')),
  );
  await client.close();
  await node.stop();
  t.true(savedAheadMs() > HOUR_MS / 2);

  writeFileSync(file, readFileSync(file, 'utf8').replace('"at": 1', '"at": 2'));
  await (await start()).stop();
  t.true(savedAheadMs() <= 0);
});
