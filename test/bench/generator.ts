/**
 * The load generator process. Reads one JSON job per line from stdin and reports on stdout, staying alive between jobs
 * to keep its code warm. Uses the native codec directly, without retries, batching or reconnects.
 */
import { createInterface } from 'node:readline';
import { id, type PartitionIndex } from '../../src/model/ids.ts';
import { batchOf } from './batches.ts';
import { consume } from './consume.ts';
import type { CreateJob, HoldJob, Job } from './job.ts';
import { latency } from './latency.ts';
import { Link } from './link.ts';
import { pause, say } from './meter.ts';
import { produce } from './produce.ts';

/** Limit on concurrent connection attempts. */
const OPENING_MAX = 64;
const MESSAGES_AT_A_TIME = 500;

async function hold({ port, connections }: HoldJob): Promise<void> {
  const begin = performance.now();
  let opened = 0;
  const open = async (): Promise<void> => {
    while (opened < connections) {
      opened++;
      await Link.open(port);
    }
  };
  await Promise.all(Array.from({ length: OPENING_MAX }, open));
  end(begin, connections);
  await pause(86_400);
}

async function create({ port, topic: plan, touch }: CreateJob): Promise<void> {
  const link = await Link.open(port);
  const begin = performance.now();
  say({ phase: 'begin' });
  const { topic } = await link.ask({ call: 'createTopic', ...plan });
  end(begin, plan.partitions);
  const batch = batchOf(1024, 1).bytes;
  for (let from = 0; touch && from < plan.partitions; from += MESSAGES_AT_A_TIME) {
    const count = Math.min(MESSAGES_AT_A_TIME, plan.partitions - from);
    const parts = Array.from({ length: count }, (_, index) => ({
      topic: topic.id,
      partition: id<PartitionIndex>(from + index),
      batch,
    }));
    await link.ask({ call: 'produce', acks: 'all', timeoutMs: 60_000, parts });
  }
  if (touch) end(begin, plan.partitions);
  link.close();
}

function end(begin: number, requests: number): void {
  const seconds = (performance.now() - begin) / 1000;
  say({ phase: 'end', result: { seconds, requests, bytes: 0, records: 0, ownCpuSeconds: 0, threadCpuSeconds: 0 } });
}

async function run(job: Job): Promise<void> {
  switch (job.kind) {
    case 'produce':
      return produce(job);
    case 'consume':
      return consume(job);
    case 'latency':
      return latency(job);
    case 'hold':
      return hold(job);
    case 'create':
      return create(job);
  }
}

async function runAll(): Promise<void> {
  for await (const line of createInterface({ input: process.stdin })) {
    await run(JSON.parse(line) as Job);
    say({ phase: 'done' });
  }
}

process.stdin.once('end', () => process.exit());
runAll().catch((error: unknown) => {
  const why = error instanceof Error ? (error.stack ?? error.message) : String(error);
  // Pipe writes may be asynchronous, so exit from the callback.
  process.stdout.write(`${JSON.stringify({ phase: 'failed', why })}\n`, () => process.exit(1));
});
