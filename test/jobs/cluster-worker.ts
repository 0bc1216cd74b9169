/**
 * A worker process for cluster.test.ts. It appends a line to a file when an attempt starts and when it ends, so that the
 * lines survive a kill. Usage: `node cluster-worker.ts SERVERS USER PASSWORD FILE CONCURRENCY`.
 */
import { openSync, writeSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect, UnrecoverableError } from '../../src/client/index.ts';

export type Kinds = Record<'good' | 'flaky' | 'bad' | 'fatal' | 'slow' | 'endless', (serial: number) => number>;

export interface AttemptLine {
  readonly id: string;
  readonly key: string;
  /** When the broker granted the lease. */
  readonly start: number;
  /** Only in the second line of an attempt. */
  readonly end?: number;
}

const [servers = '', user, password, path = '', concurrency] = process.argv.slice(2);
const file = openSync(path, 'a');
const write = (line: AttemptLine): number => writeSync(file, `${JSON.stringify(line)}\n`);
process.on('disconnect', () => process.exit());

const client = await connect({ servers: servers.split(','), user, password, connectTimeoutMs: 120_000 });
await client.jobs('load', { onError() {} }).work(
  async ({ id, key = '', name, data, attempt, signal, message }) => {
    const line = { id, key, start: message.leaseId };
    write(line);
    try {
      await sleep(name === 'endless' ? 3_600_000 : name === 'slow' ? 300 : 5, null, { signal });
      if (name === 'fatal') throw new UnrecoverableError('fatal');
      if (name === 'bad' || (name === 'flaky' && attempt === 1)) throw new Error(name);
      return data;
    } finally {
      write({ ...line, end: Date.now() });
    }
  },
  { concurrency: Number(concurrency) },
);
