/** Callboard's job queue and BullMQ's behind one interface. BullMQ is installed on first use. */
import { mkdirSync } from 'node:fs';
import { createRequire } from 'node:module';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { connect } from '../../src/client/index.ts';
import { once, run } from './kafka/tools.ts';

export interface Contestant {
  add(id?: string, attempts?: number): Promise<unknown>;
  /** Adds a job, and waits for its result. */
  run(): Promise<unknown>;
  /** Returns a function that stops the worker, once its results are stored. */
  work(handler: () => string, concurrency: number, batchStarts?: boolean): () => Promise<unknown>;
  close(): Promise<unknown>;
}

export const DATA = { to: 'someone@example.com', text: 'x'.repeat(60) };
const PACKAGES = ['bullmq@6', 'ioredis@5'];

export async function callboard(server: string, name: string): Promise<Contestant> {
  const client = await connect(server);
  const jobs = client.jobs(name);
  await jobs.counts();
  return {
    add: (id, attempts) => jobs.add('mail', DATA, { id, attempts }),
    run: async () => (await jobs.add('mail', DATA)).result(),
    work(handler, concurrency, batchStarts) {
      void jobs.work(handler, { concurrency, batchStarts });
      return () => jobs.close();
    },
    close: () => client.close(),
  };
}

export async function bullmq(port: number, name: string): Promise<Contestant> {
  const tools = join(homedir(), '.cache', 'callboard-bench');
  mkdirSync(tools, { recursive: true });
  once(tools, 'bullmq', console.error, (target) =>
    run('npm', ['install', '--silent', '--prefix', target, ...PACKAGES]),
  );
  const { Queue, QueueEvents, Worker } = createRequire(join(tools, 'bullmq', 'index.js'))('bullmq');
  const connection = { host: '127.0.0.1', port };
  const queue = new Queue(name, { connection });
  // Each caller that waits for a result adds a listener.
  queue.setMaxListeners(0);
  await queue.waitUntilReady();
  // Listening costs time, so it lasts only from the first result until the worker stops.
  let events: { waitUntilReady(): Promise<unknown>; close(): Promise<unknown> } | undefined;
  return {
    add: (jobId, attempts) => queue.add('mail', DATA, { jobId, ...(attempts && { attempts }) }),
    async run() {
      events ??= new QueueEvents(name, { connection });
      await events?.waitUntilReady();
      return (await queue.add('mail', DATA)).waitUntilFinished(events);
    },
    work(handler, concurrency) {
      const worker = new Worker(name, async () => handler(), { connection, concurrency });
      return async () => {
        await Promise.all([worker.close(), events?.close()]);
        events = undefined;
      };
    },
    close: () => queue.close(),
  };
}
