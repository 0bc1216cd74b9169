/** A node with accounts, and the ways in which an operator reaches it, for the tests of undo. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { cli } from '../../src/cli/index.ts';
import { connect } from '../../src/client/index.ts';
import { testConsole, testDependencies } from './console.ts';
import { apiClient, basic } from './http.ts';
import { PASSWORD, rule } from './secure-node.ts';
import { type NodeOptions, startNode } from './start.ts';

export async function undoNode(options: NodeOptions = {}) {
  const data = mkdtempSync(join(tmpdir(), 'callboard-undo-'));
  const node = await startNode({
    data,
    'native.port': 0,
    'kafka.port': 0,
    'admin.port': 0,
    'mqtt.port': 0,
    'rocketmq.enabled': false,
    'topics.partitions': 1,
    'log.level': 'error',
    'auth.enabled': true,
    'admin.password': PASSWORD,
    ...options,
  });
  const server = `127.0.0.1:${node.native.port}`;
  const client = await connect({ server, user: 'admin', password: PASSWORD });

  async function run(line: string, user = 'admin') {
    const console = testConsole('', { CALLBOARD_SERVER: server, CALLBOARD_USER: user, CALLBOARD_PASSWORD: PASSWORD });
    const code = await cli(line.split(' '), testDependencies(), console);
    return { code, text: console.out() + console.err() };
  }

  async function succeeds(t: ExecutionContext, line: string): Promise<string> {
    const { code, text } = await run(line);
    t.is(code, 0, text);
    return text;
  }

  return {
    node,
    client,
    run,
    succeeds,
    api: apiClient(`http://127.0.0.1:${node.admin.port}`, basic('admin', PASSWORD)),
    /** Runs a command, and returns the one that it prints for taking it back. */
    async mistake(t: ExecutionContext, line: string): Promise<string> {
      const text = await succeeds(t, line);
      t.regex(text, /callboard undo apply \w+/);
      return /undo apply \w+/.exec(text)?.[0] ?? '';
    },
    entriesOf: async (subject: string) => (await client.admin().undo.list()).filter((one) => one.subject === subject),
    async addUser(name: string, ...rights: string[]): Promise<void> {
      await client.access().addUser(name, { password: PASSWORD, signingKey: PASSWORD });
      await client.access().addRules(rights.map((right) => rule(name, right)));
    },
    stop: () =>
      client
        .close()
        .finally(node.stop)
        .finally(() => rmSync(data, { recursive: true })),
  };
}
