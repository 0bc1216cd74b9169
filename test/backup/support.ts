/** Runs `callboard backup` in this process, and reads whole topics. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { cli } from '../../src/cli/index.ts';
import type { Client } from '../../src/client/index.ts';
import { testConsole, testDependencies } from '../support/console.ts';

export function temporaryFolder(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-backup-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

export async function backup(args: readonly string[], environment: Record<string, string> = {}) {
  const console = testConsole('', environment);
  const code = await cli(['backup', ...args, '--json'], testDependencies(), console);
  return { code, json: console.out() === '' ? undefined : JSON.parse(console.out()), error: console.err() };
}

export interface Stored {
  readonly partition: number;
  readonly offset: number;
  readonly timestamp: number;
  readonly key: string;
  readonly value: string;
}

/** The committed records, by partition and offset. */
export async function contentsOf(client: Client, topic: string): Promise<Stored[]> {
  const found: Stored[] = [];
  for await (const { partition, offset, timestamp, key, value } of client.find({ topic, since: 0 }))
    found.push({ partition, offset, timestamp, key: String(key), value: String(value) });
  return found;
}
