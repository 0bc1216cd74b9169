/**
 * A worker process for failover.test.ts. It appends a line to a file when an attempt starts and when it ends, so that the
 * lines survive a kill. Usage: `node cluster-worker.ts SERVERS USER PASSWORD FILE CONCURRENCY old|new`. SIGTERM closes it.
 */
import { openSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, type RunningJob, UnrecoverableError } from '../../../src/client/index.ts';

/** Only the workers of the new version know the last name. */
const NAMES = ['good', 'flaky', 'bad', 'fatal', 'slow', 'endless', 'postponing', 'overrunning', 'new'] as const;
export type Kinds = Record<(typeof NAMES)[number], (serial: number) => number>;

export interface AttemptLine {
  readonly id: string;
  readonly serial: number;
  readonly key: string;
  /** When the broker granted the lease. */
  readonly start: number;
  /** Only in the second line of an attempt. */
  readonly end?: number;
}

const [servers = '', user, password, path = '', concurrency, version] = process.argv.slice(2);
const file = openSync(path, 'a');
const write = (line: AttemptLine): number => writeSync(file, `${JSON.stringify(line)}\n`);
process.on('disconnect', () => process.exit());

const client = await connect({ servers: servers.split(','), user, password, connectTimeoutMs: 120_000 });
process.once('SIGTERM', () => void client.close({ graceMs: 100 }).finally(() => process.exit()));

async function handle({ id, key = '', name, data, attempt, signal, message, postpone }: RunningJob): Promise<unknown> {
  const line = { id, serial: data as number, key, start: message.leaseId };
  write(line);
  try {
    const isEndless = name === 'endless' || name === 'overrunning';
    await sleep(isEndless ? 3_600_000 : name === 'slow' ? 300 : 5, null, { signal });
    if (name === 'postponing' && Date.now() < message.timestamp + 2_000) postpone(500);
    if (name === 'fatal') throw new UnrecoverableError('fatal');
    if (name === 'bad' || (name === 'flaky' && attempt === 1)) throw new Error(name);
    return data;
  } finally {
    write({ ...line, end: Date.now() });
  }
}

const names = version === 'new' ? NAMES : NAMES.slice(0, -1);
const handlers = Object.fromEntries(names.map((name) => [name, handle]));
await client.jobs('load', { onError() {} }).work(handlers, { concurrency: Number(concurrency) });
