/** Connectors in a node's settings file, through the command line. The first definition is the guide's example. */
// biome-ignore-all lint/suspicious/noTemplateCurlyInString: definitions name environment variables this way.
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { helpersOf } from '../../support/connectors/harness.ts';
import { apiClient } from '../../support/http.ts';
import { callboard, freePort, TestNode } from '../../support/node.ts';
import { readTexts } from '../../support/plugins.ts';
import { root } from '../../support/source.ts';
import { until } from '../../support/until.ts';

const folder = await mkdtemp(join(tmpdir(), 'callboard-connectors-'));
const guide = await readFile(join(root, 'docs/guides/connectors.md'), 'utf8');
const EXAMPLE = /```yaml\n(.*?)```/s.exec(guide)?.[1] as string;
test.after.always(() => rm(folder, { recursive: true }));

test('a node does not start with an invalid definition, and names its line', async (t) => {
  const file = join(folder, 'invalid.yaml');
  await writeFile(
    file,
    `${EXAMPLE}  db:\n    from: { topic: a }\n    to:\n      postgres:\n        url: postgres://u:hunter2@[\n        tabel: t\n`,
  );
  const { code, stderr } = await callboard(['start', '--config', file, '--data', join(folder, 'unused')]);
  t.not(code, 0);
  t.regex(stderr, /invalid\.yaml:12: connectors\.db\.to\.postgres\.tabel: unknown option/);
  t.regex(stderr, /invalid\.yaml:11: connectors\.db\.to\.postgres\.url: must be a URL/);
  t.notRegex(stderr, /hunter2/);
});

test('a node starts without a connector whose URL has a parameter that earlier releases ignored', async (t) => {
  const file = join(folder, 'earlier.yaml');
  const definition = (query: string): string =>
    `${EXAMPLE}  db:\n    from: { topic: a }\n    to: { postgres: { url: "postgres://u:hunter2@127.0.0.1:1/?${query}", table: t } }\n`;
  await writeFile(file, definition('gssencmode=require'));
  const node = await TestNode.start({ flags: ['--config', file] });
  t.teardown(() => node.dispose());
  await using client = await connect({ server: node.server });
  const { send, status } = helpersOf(client);
  const { state, problems } = await status('db');
  const { code, stderr } = await callboard(['config', '--config', file]);
  t.deepEqual([state, code], ['invalid', 2]);
  for (const text of [problems.join(), stderr, node.output]) {
    t.regex(text, /connectors\.db\.to\.postgres\.url: gssencmode must be disable or prefer/);
    t.notRegex(text, /hunter2/);
  }
  await send('readings', [{ device: 'a', temp: 35 }]);
  await readTexts(client, 'alarms', 1);
  await writeFile(file, definition('gssencmode=disable'));
  await status('db', (mended) => mended.state === 'running');
});

test('connectors are added, changed, refused and removed while the node runs', async (t) => {
  const file = join(folder, 'callboard.yaml');
  await writeFile(file, 'alerts.intervalMs: 500\n');
  process.env.HOOK_TOKEN = 'hunter3';
  const node = await TestNode.start({ flags: ['--config', file, '--topics-partitions', '1'] });
  t.teardown(() => node.dispose());
  await using client = await connect({ server: node.server });
  const { send, status, admin } = helpersOf(client);
  const run = (...args: string[]) => callboard(['connector', ...args], { server: node.server });
  const api = apiClient(`http://127.0.0.1:${node.adminPort}`);
  await api('PUT /alerts/rules/connector-failing', { measure: 'connectorsFailing', above: 0, forMs: 0 });

  const url = `http://u:hunter2@127.0.0.1:${await freePort()}/\${HOOK_TOKEN}`;
  const broken = `  down:\n    from: { topic: readings }\n    to: { http: "${url}" }\n`;
  await writeFile(file, EXAMPLE + broken);
  await send('readings', [{ device: 'a', temp: 35 }]);
  t.deepEqual(await readTexts(client, 'alarms', 1), ['{"device":"a","celsius":35}']);
  await status('down', ({ state }) => state === 'retrying');
  const firing = async () => JSON.stringify((await api('GET /alerts')).items).includes('connector-failing');
  await until(firing);
  const outputs = await Promise.all([run('list'), run('describe', 'down'), callboard(['config', '--config', file])]);
  t.regex(outputs[0].stdout, /^down +retrying +topic readings +http +1 .*ECONNREFUSED/m);
  const metrics = await (await fetch(`http://127.0.0.1:${node.adminPort}/metrics`)).text();
  t.regex(metrics, /callboard_connector_failing\{.*connector="down".*\} 1/);
  t.notRegex(JSON.stringify([outputs, metrics, await api('GET /settings'), node.output]), /hunter/);
  t.is((await run('pause', 'down')).stdout, 'Paused down.\n');
  await until(async () => !(await firing()));
  const tested = await run('test', 'hot-sensors', '{"device":"b","temp":31}', '{"temp":1}');
  t.is(tested.stdout, '1  passed to alarms: {"device":"b","celsius":31}\n2  filtered out\n');

  for (const [invalid, expected] of [
    [EXAMPLE.replace('> 30', '>'), /yaml:4: connectors\.hot-sensors\.where/],
    ['connectors: {', /yaml:1: not YAML/],
    [EXAMPLE.replace('connectors', 'conectors'), /yaml:1: conectors is not a setting; did you mean connectors\?$/],
    ['', /connectors: is missing/],
  ] as const) {
    await writeFile(file, invalid);
    await t.throwsAsync(admin.reloadConnectors(), { code: 'INVALID_CONNECTOR', message: expected });
    t.regex(
      (await status('hot-sensors', ({ state }) => state === 'invalid')).problems.join(),
      /previous definition stays/,
    );
  }
  await send('readings', [{ device: 'c', temp: 36 }]);
  await readTexts(client, 'alarms', 2);
  await writeFile(file, EXAMPLE.replace('"celsius"', '"c"'));
  t.like(await admin.reloadConnectors(), [{ name: 'hot-sensors', state: 'running' }]);
  await send('readings', [{ device: 'd', temp: 37 }]);
  t.is((await readTexts(client, 'alarms', 3))[2], '{"device":"d","c":37}');
  await writeFile(file, 'connectors:\n');
  await until(async () => (await admin.listConnectors()).length === 0);
});
