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
import { apiKeys, commandKeys, metricTypes, staticNames } from '../all-features/interfaces.ts';
import { LAYOUTS, type Layout, PASSWORD, startNodes } from '../all-features/nodes.ts';
import type { Names } from '../compare.ts';
import { archiveFolder, forgetHost, restoreFolder, writeFixture } from '../fixtures.ts';

assert(process.argv[2], 'usage: record-all-features.ts CHECKOUT');
const checkout = resolve(process.argv[2]);

async function recordFolders(layout: Layout): Promise<unknown> {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
  mkdirSync(join(folder, 'store'));
  // Restored nodes try their peers' old addresses at first, so these are addresses on which no test listens.
  const nodes = await startNodes(checkout, layout, folder, (node) => ({
    'admin.password': PASSWORD,
    ...(layout === 'cluster' && {
      'cluster.host': `127.86.0.${node}`,
      'cluster.advertised': `127.86.0.${node}:7626`,
      'cluster.port': 7626,
    }),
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

async function readInterfaces(layout: Layout) {
  const folder = restoreFolder(`all-features-${layout}`);
  const nodes = await startNodes(checkout, layout, folder, () => ({ 'alerts.intervalMs': 500 }));
  try {
    await until(() => readDefinitions(nodes), { retryErrors: true });
    const commands = await commandKeys(checkout, nodes);
    const api = await apiKeys(nodes);
    const { paths } = await nodes.api('GET /openapi.json');
    const routes = Object.entries<object>(paths).flatMap(([path, methods]) =>
      Object.keys(methods).map(
        (method) => `${method.toUpperCase()} ${path.replace('/api/v1', '').replace(/\{\w+\}/g, '{}')}`,
      ),
    );
    assert.deepEqual(
      routes.filter((route) => !(route in api)),
      [],
      'every route is called',
    );
    return { commands, api, metrics: await metricTypes(nodes) };
  } finally {
    await nodes.cluster.stop();
    rmSync(folder, { recursive: true });
  }
}

/** Leaves out what depends on timing, and the paths that a longer one implies. */
function common(a: Names, b: Names): Names {
  const leaves = (names: string[]) =>
    names.filter((name) => !names.some((other) => other.startsWith(name) && /[.[:]/.test(other.charAt(name.length))));
  return Object.fromEntries(
    Object.entries(a).map(([key, names]) => [key, leaves(names.filter((name) => b[key]?.includes(name)))]),
  );
}

writeFixture('all-features-names', await staticNames(checkout));
for (const layout of Object.keys(LAYOUTS) as Layout[]) {
  const definitions = await recordFolders(layout);
  const [a, b] = [await readInterfaces(layout), await readInterfaces(layout)];
  writeFixture(`all-features-${layout}`, {
    definitions,
    commands: common(a.commands, b.commands),
    api: common(a.api, b.api),
    metrics: common(a.metrics, b.metrics),
  });
}
// The clients of the killed nodes would keep reconnecting.
process.exit(0);
