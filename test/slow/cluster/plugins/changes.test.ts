/** New code or options take effect on all nodes or on none. */
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import { readTexts } from '../../../support/plugins.ts';
import { NOTICES_FAILURES, startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const root = mkdtempSync(join(tmpdir(), 'callboard-changes-'));
const folderOf = (id: number): string => join(root, String(id));
const NODES = [1, 2, 3];

function deploy(version: string, start = '', nodes = NODES): void {
  for (const folder of nodes.map(folderOf)) {
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, 'version.ts'), `export default '${version}';`);
    writeFileSync(
      join(folder, 'tag.ts'),
      `import version from './version.ts';
      export default { name: 'tag', deadlineMs: 60000, options: { additionalProperties: true },
        async start({ self, options, send, nodes }) { if (self.node === options.failsOn) throw new Error('no key'); ${start} },
        onEvent({ type, topic }, { self }) { if (type === 'topicCreated' && topic === 'crash' && self.node === 2) process.exit(1); },
        intercept: { topics: version, handle() {} },
        consume: { topics: version + '-in', handle: (_, { publish }) => publish({ topic: 'out', key: 'k', value: version }) } };`,
    );
  }
}

deploy('old');
const cluster = await startCluster({ settings: (id) => ({ ...NOTICES_FAILURES, 'plugin.folder': folderOf(id) }) });
const client = await connect({ servers: cluster.servers.toReversed() });
const admin = client.admin();
const reload = () => admin.changePlugin('tag', 'reload');
const versions = async () => (await admin.listPlugins()).map(({ state, intercepts }) => `${state} ${intercepts}`);
const all = (text: string) => NODES.map(() => text);

test.after.always(async () => {
  await client.close();
  await cluster.stop();
  rmSync(root, { recursive: true });
});

test.serial('a plugin or options that fail to start on one node are not stored', async (t) => {
  const message = /^node 3: plugin tag failed to start: Error: no key/;
  await t.throwsAsync(admin.addPlugin('tag.ts', { failsOn: 3 }), { message });
  t.deepEqual(await versions(), []);
  await admin.addPlugin('tag.ts');
  await t.throwsAsync(admin.addPlugin('tag.ts', { failsOn: 3 }), { message });
  t.deepEqual(await versions(), all('running old'));
});

test.serial(
  'a different or missing import, a failing start and a later crash leave the old code everywhere',
  async (t) => {
    await client.producer().sendBatch([0, 1, 2, 3, 4, 5].map((key) => ({ topic: 'new-in', key: String(key) })));
    deploy('new', '', [1, 2]);
    await t.throwsAsync(reload(), { message: /differs between the nodes.*node 3 has tag [\da-f]{12}/ });
    rmSync(join(folderOf(3), 'version.ts'));
    await t.throwsAsync(reload(), { message: /^node 3: cannot load/ });
    deploy('new', 'if (self.node === 3) await new Promise((_, reject) => setTimeout(reject, 1000, "late"));');
    await t.throwsAsync(reload(), { message: /failed to start: late/ });
    await admin.createTopic('crash');
    await until(async () =>
      (await admin.listPlugins()).some(({ restarts, state }) => restarts > 0 && state === 'running'),
    );
    t.deepEqual(await versions(), all('running old'));
    await client.producer().send({ topic: 'old-in' });
    t.deepEqual(await readTexts(client, 'out', /old/), ['old']);
  },
);

test.serial('a plugin that cannot be enabled on one node stays disabled on all', async (t) => {
  await admin.changePlugin('tag', 'disable');
  await t.throwsAsync(admin.changePlugin('tag', 'enable'), { message: /failed to start: late/ });
  t.deepEqual(await versions(), all('disabled old'));
  deploy('new');
  await admin.changePlugin('tag', 'enable');
  t.deepEqual(await versions(), all('running new'));
  await readTexts(client, 'out', /new/);
});

test.serial('concurrent reloads succeed, also if start sends to the other nodes', async (t) => {
  deploy('next', "for (const node of await nodes()) await send({ plugin: 'tag', node }, 'hello');");
  await Promise.all([reload(), reload()]);
  t.deepEqual(await versions(), all('running next'));
});

test.serial('if the coordinator dies during a change, the other nodes return to the old code', async (t) => {
  const mark = `(await import('node:fs')).writeFileSync(${JSON.stringify(join(root, 'tried'))} + self.node, '');`;
  deploy('last', `${mark} if (self.node === 1) await new Promise(() => {});`);
  const abort = new AbortController();
  const reloading = t.throwsAsync(admin.changePlugin('tag', 'reload', { signal: abort.signal }), { any: true });
  await until(() => NODES.every((id) => existsSync(join(root, `tried${id}`))));
  abort.abort();
  await reloading;
  await cluster.kill(1);
  await until(async () =>
    (await versions().catch(() => ['node 1 still counts as live'])).every((text) => text.startsWith('running')),
  );
  const errors = async () => (await admin.listPlugins()).map(({ lastError }) => lastError).join('; ');
  t.deepEqual(await versions(), ['running next', 'running next'], await errors());
});
