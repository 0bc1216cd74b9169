/** A node that a test starts with keyed actors can be used at once, and stopped at once. */
import { execFile } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { startNode } from '../../support/start.ts';

const folder = mkdtempSync(join(tmpdir(), 'callboard-embedded-'));
test.after.always(() => rmSync(folder, { recursive: true }));

function optionsWith(name: string, members: string) {
  const file = join(folder, `${name}.mjs`);
  writeFileSync(file, `export default { name: '${name}', ${members} };`);
  const ports = { 'native.port': 0, 'admin.port': 0, 'kafka.enabled': false };
  return { engine: 'memory', shards: 1, 'log.level': 'error', ...ports, plugins: [{ file }] } as const;
}

test('the actors of the settings answer as soon as the node has started', async (t) => {
  const node = await startNode(
    optionsWith('echo', "actors: { initial: () => 0, receive: (_, self) => self.reply('hi') }"),
  );
  t.teardown(() => node.stop());
  await using client = await connect({ server: node.native });
  t.is((await client.actors('echo').ask('a', 'hello')).text(), 'hi');
});

test('stopping a node while a plugin starts logs no error', async (t) => {
  const options = optionsWith('slow', 'start: () => new Promise(() => {})');
  const script = `const { startNode } = await import('${import.meta.resolve('../../../src/node.ts')}');
    const node = await startNode(${JSON.stringify(options)});
    await new Promise((resolve) => setTimeout(resolve, 300));
    await node.stop();`;
  const { stdout, stderr } = await promisify(execFile)(process.execPath, ['--input-type=module', '-e', script]);
  t.notRegex(stdout + stderr, /a plugin failed/);
});
