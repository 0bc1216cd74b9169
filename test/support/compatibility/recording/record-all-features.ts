/**
 * Records the fixtures of all-features/ by running a checkout of commit 75638888, on Linux:
 * `node test/support/compatibility/recording/record-all-features.ts CHECKOUT && npm run fix`.
 */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { until } from '../../until.ts';
import { populate, readDefinitions } from '../all-features/contents.ts';
import { LAYOUTS, type Layout, PASSWORD, recordedAddress, startNodes } from '../all-features/nodes.ts';
import { archiveFolder, forgetHost, writeFixture } from '../fixtures.ts';

assert(process.argv[2], 'usage: record-all-features.ts CHECKOUT');
const checkout = resolve(process.argv[2]);

async function recordFolders(layout: Layout): Promise<unknown> {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
  mkdirSync(join(folder, 'store'));
  const nodes = await startNodes(checkout, layout, folder, (node) => ({
    'admin.password': PASSWORD,
    ...(layout === 'cluster' && recordedAddress(node)),
  }));
  try {
    await populate(nodes);
    await until(async () => (await nodes.api('GET /archives/archived/messages')).items.length, { retryErrors: true });
    const definitions = await readDefinitions(nodes);
    await Promise.all(nodes.cluster.nodes.map((node) => node.kill()));
    for (const { settings } of nodes.cluster.nodes) forgetHost(settings.data as string);
    archiveFolder(folder, `all-features-${layout}`);
    return definitions;
  } finally {
    await nodes.cluster.stop();
    rmSync(folder, { recursive: true });
  }
}

for (const layout of Object.keys(LAYOUTS) as Layout[])
  writeFixture(`all-features-${layout}`, { definitions: await recordFolders(layout) });
// The clients of the killed nodes would keep reconnecting.
process.exit(0);
