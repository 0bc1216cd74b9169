/** Runs nodes and `callboard backup` in this process, and reads whole topics. */

import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { createBackup } from '../../../src/backup/create.ts';
import type { Manifest } from '../../../src/backup/manifest.ts';
import { type Run, RunProgress } from '../../../src/backup/run.ts';
import { openTarget, type Target } from '../../../src/backup/target.ts';
import { readMetadata, topicsOf } from '../../../src/backup/verify.ts';
import { cli } from '../../../src/cli/index.ts';
import { type Client, connect } from '../../../src/client/index.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import type { Request } from '../../../src/requests/request.ts';
import { testConsole, testDependencies } from '../console.ts';
import { type NodeOptions, startNode } from '../start.ts';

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

const FREE_PORTS = { 'native.port': 0, 'kafka.port': 0, 'admin.port': 0 };

export async function start(t: ExecutionContext, options: NodeOptions = {}) {
  const data = options.data ?? join(temporaryFolder(t), 'data');
  const node = await startNode({
    ...FREE_PORTS,
    data,
    'topics.partitions': 1,
    'log.level': 'error',
    ...options,
  });
  const server = `127.0.0.1:${node.native.port}`;
  const password = options['admin.password'] as string | undefined;
  const client = await connect({ server, ...(password && { user: 'admin', password }) });
  const stop = (): Promise<void> => client.close().then(() => node.stop());
  t.teardown(stop);
  const environment = {
    CALLBOARD_SERVER: server,
    ...(password && { CALLBOARD_USER: 'admin', CALLBOARD_PASSWORD: password }),
  };
  const run = (...args: string[]) => backup(args, environment);
  const [url, kafkaPort] = [`http://127.0.0.1:${node.admin.port}`, node.kafka?.port ?? 0];
  return { data, server, url, kafkaPort, client, admin: client.admin(), producer: client.producer(), run, stop };
}

/** A run whose requests pass through `before`, which may act on the cluster or throw. */
export const runOf = (client: Client, before: (request: Request) => unknown): Run => ({
  client: {
    async call(request, options) {
      await before(request);
      return client.call(request, options);
    },
  },
  progress: new RunProgress(),
  timeoutMs: 60_000,
  signal: new AbortController().signal,
});

export const targetOf = (folder: string) =>
  openTarget(folder, { environment: {}, closed: new AbortController().signal });

export const messages = (topic: string, count: number, bytes = 10) =>
  Array.from({ length: count }, (_, index) => ({ topic, key: `k${index}`, value: `${index}`.padEnd(bytes, '.') }));

export function flipBit(file: string): () => void {
  const bytes = readFileSync(file);
  writeFileSync(file, bytes.with(bytes.length >> 1, (bytes[bytes.length >> 1] as number) ^ 1));
  return () => writeFileSync(file, bytes);
}

export async function newestIn(target: Target): Promise<Manifest> {
  const newest = await target.newest(({ state }) => state === 'complete');
  if (newest?.state !== 'complete') throw new Error('the target has no backup');
  return newest.manifest;
}

/** A topic's whole record, of which clients see only a part. */
export async function backedUpTopic(t: ExecutionContext, client: Client, name: string): Promise<Topic> {
  const target = await targetOf(temporaryFolder(t));
  const { manifest } = await createBackup(
    target,
    runOf(client, () => undefined),
  );
  return topicsOf(await readMetadata(target, manifest)).find((topic) => topic.name === name) as Topic;
}
