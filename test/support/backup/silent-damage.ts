/** A node with a backup, and ways to damage its objects. */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { backup, messages, start } from './support.ts';

/** Only the object with the topic's records is larger. */
export const SMALL_BYTES = 100_000;

export async function setUp(t: ExecutionContext, target: string, environment: Record<string, string> = {}) {
  const source = await start(t);
  await source.producer.sendBatch(messages('orders', 20, 5_000));
  const run = (command: string, ...args: string[]) =>
    backup([command, command === 'create' ? '--to' : '--from', target, ...args], {
      ...environment,
      CALLBOARD_SERVER: source.server,
    });
  const first = await run('create');
  t.is(first.code, 0, first.error);
  async function expectRepair(...args: string[]): Promise<void> {
    const { code, json, error } = await run('create', ...args);
    t.is(code, 0, error);
    t.regex(json.notes.join(), /missing or damaged objects \(1\)/);
    t.is((await run('verify', '--id', json.id)).code, 0);
    t.like(await run('create'), { code: 0, json: { writtenBytes: 0, notes: { length: 0 } } });
  }
  return { run, expectRepair };
}

export const largeFilesIn = (folder: string): string[] =>
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .map((name) => join(folder, name))
    .filter((file) => statSync(file).size > SMALL_BYTES);
