/** A node with accounts and definitions, for the tests of `export` and `apply`. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import anyTest from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { testConsole, testDependencies } from '../console.ts';
import { startNode } from '../start.ts';

export const PASSWORD = 'the-first-password';
export const SECURED = {
  'auth.enabled': true,
  'admin.password': PASSWORD,
  'amqp.port': 0,
  'log.level': 'error',
} as const;
export const folder = mkdtempSync(join(tmpdir(), 'callboard-apply-'));

export const commandsOf =
  (server: string) =>
  async (words: string, input = '', user = 'admin', password = PASSWORD) => {
    const console = testConsole(input, {
      CALLBOARD_SERVER: server,
      CALLBOARD_USER: user,
      CALLBOARD_PASSWORD: password,
    });
    const code = await cli(words.split(' '), testDependencies(), console);
    return { code, out: console.out(), err: console.err() };
  };

export async function start(name: string, settings = {}) {
  const node = await startNode({
    engine: 'memory',
    'topics.engine': 'local',
    data: join(folder, name),
    ...SECURED,
    ...settings,
  });
  const server = `127.0.0.1:${node.native.port}`;
  return { node, server, run: commandsOf(server) };
}

export const [source, target] = [await start('source'), await start('target')];
anyTest.after.always(async () => {
  await Promise.all([source.node.stop(), target.node.stop()]);
  rmSync(folder, { recursive: true });
});
