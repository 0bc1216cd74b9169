/**
 * Records a cluster of three nodes with the nodes and the client of a release, from the Git history, on Linux:
 * `node test/support/compatibility/recording/record-release.ts RELEASE`. all-features/releases.ts lists the releases.
 */
import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { binOf, checkOut, connectOf } from '../../check-out.ts';
import { TestNode } from '../../node.ts';
import { root } from '../../source.ts';
import { until } from '../../until.ts';
import { populate, readDefinitions } from '../all-features/contents.ts';
import { PASSWORD, recordedAddress, startNodes } from '../all-features/nodes.ts';
import {
  addToRelease,
  archiveOf,
  JOB_QUEUE,
  RELEASES,
  type RecordedRelease,
  type Release,
  settingsOf,
} from '../all-features/releases.ts';
import { archiveFolder, forgetHost, NODE_FLAGS, readArchive } from '../fixtures.ts';
import { listAll } from '../jobs/contents.ts';

/** The restored mirror dials its source's old address at first, so this is an address on which no test listens. */
const SOURCE_HOST = '127.86.0.9';

const release = process.argv[2] as Release;
assert(release in RELEASES, `usage: record-release.ts ${Object.keys(RELEASES).join('|')}`);
const { commit, format } = RELEASES[release];
const checkout = checkOut(commit);
const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
mkdirSync(join(folder, 'store'));

const flags = [...NODE_FLAGS, `--kafka-host=${SOURCE_HOST}`];
const source = await TestNode.start({ bin: binOf(commit), data: join(folder, 'source'), flags });
const nodes = await startNodes(checkout, 'cluster', folder, (node) => ({
  'admin.password': PASSWORD,
  ...recordedAddress(node),
  ...settingsOf(release),
}));
try {
  const atSource = await (await connectOf(checkout))({ server: source.server });
  await populate(nodes, (client) => addToRelease(release, client, atSource, `${SOURCE_HOST}:${source.kafkaPort}`));
  await until(async () => (await nodes.api('GET /archives/archived/messages')).items.length, { retryErrors: true });
  const jobs = await listAll((await nodes.connect()).jobs(JOB_QUEUE));
  const definitions = await readDefinitions(nodes);
  await Promise.all([source, ...nodes.cluster.nodes].map((node) => node.kill()));

  const folders = nodes.cluster.nodes.map(({ settings }) => settings.data as string);
  for (const data of folders) assert.equal(JSON.parse(readFileSync(join(data, 'node.json'), 'utf8')).format, format);
  for (const data of [source.data, ...folders]) forgetHost(data);
  const recorded: RecordedRelease = { at: Date.now(), definitions, jobs };
  writeFileSync(join(folder, 'recorded.json'), JSON.stringify(recorded));
  archiveFolder(folder, archiveOf(release));
  for (const [path, , bytes] of readArchive(archiveOf(release)))
    for (const local of [root, folder]) assert(!Buffer.from(bytes).includes(local), `${path} has ${local}`);
} finally {
  await Promise.all([source.dispose(), nodes.cluster.stop()]);
  rmSync(folder, { recursive: true });
}
// The clients of the killed nodes would keep reconnecting.
process.exit(0);
