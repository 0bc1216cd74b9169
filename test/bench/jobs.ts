/**
 * Usage: `npm run bench -- jobs [--rounds N] [--only bullmq|backlog] [--jobs N]`. The method is in
 * docs/contributing/benchmarks.md.
 *
 * `--only backlog` adds 5 million jobs with own ids to a node with 512 MiB. A third of them wait, a third are delayed, and
 * the rest wait for a retry. It then times `get`, a duplicate `add`, `cancel` and `list`.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs } from 'node:util';
import { connect } from '../../src/client/index.ts';
import { TestNode } from '../support/node.ts';
import { bullmq, type Contestant, callboard, DATA } from './job-queues.ts';
import { elapsedMs, rateOf, usageOf, withNode } from './queues/broker.ts';
import * as servers from './small/servers.ts';

const { values } = parseArgs({
  options: {
    rounds: { type: 'string', default: '3' },
    only: { type: 'string', default: 'bullmq' },
    jobs: { type: 'string', default: '5000000' },
  },
});
const BULK = 5_000;
/** Each is a third of the backlog. The first are retrying once a worker has failed them, and the last stay waiting. */
const KINDS = [{ name: 'hook', backoff: '1d' }, { name: 'mail', delayMs: '1d' }, { name: 'mail' }];

const median = (numbers: readonly number[]): number => numbers.toSorted((a, b) => a - b)[numbers.length >> 1] ?? 0;
const rounded = (number: number): number => Number(number.toPrecision(3));

async function timed(work: () => Promise<unknown>): Promise<number> {
  const start = performance.now();
  await work();
  return performance.now() - start;
}

async function adding(
  queue: Contestant,
  count: number,
  callers: number,
  idPrefix?: string,
  attempts?: number,
): Promise<number> {
  let added = 0;
  const caller = async (): Promise<void> => {
    while (added++ < count) await queue.add(idPrefix && `${idPrefix}-${added}`, attempts);
  };
  return rateOf(count, await timed(() => Promise.all(Array.from({ length: callers }, caller))));
}

async function working(queue: Contestant, count: number, concurrency: number, batchStarts = false): Promise<number> {
  const all = Promise.withResolvers<void>();
  let left = count;
  const handler = (): string => {
    if (--left === 0) all.resolve();
    return 'sent';
  };
  const start = performance.now();
  const stop = queue.work(handler, concurrency, batchStarts);
  await all.promise;
  const rate = rateOf(count, performance.now() - start);
  await stop();
  return rate;
}

async function startDelayMs(queue: Contestant): Promise<number> {
  let started = Promise.withResolvers<void>();
  const stop = queue.work(() => String(started.resolve()), 1);
  const times: number[] = [];
  while (times.length < 100) {
    await sleep(10);
    started = Promise.withResolvers();
    const start = performance.now();
    await Promise.all([queue.add(), started.promise.then(() => times.push(performance.now() - start))]);
  }
  await stop();
  return median(times);
}

async function resultDelayMs(queue: Contestant): Promise<number> {
  const stop = queue.work(() => 'sent', 1);
  const times: number[] = [];
  while (times.length < 100) {
    await sleep(10);
    times.push(await timed(queue.run));
  }
  await stop();
  return median(times);
}

async function workingOnce(queue: Contestant, count: number, concurrency: number): Promise<number> {
  await adding(queue, count, 100, undefined, 1);
  return working(queue, count, concurrency);
}

const round = async (queue: Contestant): Promise<Record<string, number>> => ({
  'Add one at a time, per s': await adding(queue, 500, 1),
  'Work with a concurrency of 1, per s': await working(queue, 500, 1),
  'Add from 100 callers, per s': await adding(queue, 10_000, 100),
  'Work with a concurrency of 100, per s': await working(queue, 10_000, 100),
  'The same with batchStarts, per s': await adding(queue, 10_000, 100).then(() => working(queue, 10_000, 100, true)),
  'Work on single attempts with a concurrency of 1, per s': await workingOnce(queue, 500, 1),
  'Work on single attempts with a concurrency of 100, per s': await workingOnce(queue, 10_000, 100),
  'From adding to starting, ms': await startDelayMs(queue),
  'From adding to the result, ms': await resultDelayMs(queue),
  'Add with own ids, one at a time, per s': await adding(queue, 500, 1, 'a'),
  'Add with own ids, from 100 callers, per s': await adding(queue, 10_000, 100, 'b'),
});

async function againstBullmq(): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-bench-'));
  const redis = await servers.redis({ below: folder }, servers.REDIS_SYNCING);
  const port = redis.ports?.redis as number;
  const node = await TestNode.start({ shards: 1 });
  try {
    const sides = [(name: string) => callboard(node.server, name), (name: string) => bullmq(port, name)];
    const results = sides.map((): Record<string, number>[] => []);
    for (let number = 0; number <= Number(values.rounds); number++)
      for (const [side, open] of sides.entries()) {
        const queue = await open(`jobs-${number}`);
        const result = await round(queue);
        await queue.close();
        // The first round warms up.
        if (number > 0) results[side]?.push(result);
      }
    console.log('| Workload | Callboard | BullMQ | Ratio |\n|---|---|---|---|');
    for (const name of Object.keys(results[0]?.[0] ?? {})) {
      const [own = 0, other = 0] = results.map((rounds) => median(rounds.map((result) => result[name] ?? 0)));
      console.log(`| ${name} | ${[own, other, own / other].map(rounded).join(' | ')} |`);
    }
  } finally {
    await node.dispose();
    await redis.stop();
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  }
}

const backlog = (count: number): Promise<void> =>
  withNode(async (node) => {
    await using client = await connect(node.server);
    const jobs = client.jobs('backlog', { onError() {} });
    const sample: string[] = [];
    const fillMs = await elapsedMs(async () => {
      for (let first = 0; first < count; first += BULK) {
        const kind = KINDS[Math.floor((KINDS.length * first) / count)] as (typeof KINDS)[number];
        const bulk = Array.from({ length: BULK }, (_, index) => ({ ...kind, data: DATA, id: `job-${first + index}` }));
        sample.push((await jobs.addBulk(bulk))[Math.floor(Math.random() * BULK)]?.id as string);
      }
    });
    console.log(`added ${count} jobs at ${rateOf(count, fillMs)}/s; ${usageOf(node)}`);
    const hooks = BULK * Math.ceil(count / KINDS.length / BULK);
    let left = hooks;
    const outage = new Error('503');
    const stop = new AbortController();
    const hook = (): never => {
      if (--left === 0) stop.abort();
      throw outage;
    };
    const failMs = await elapsedMs(() => jobs.work({ hook }, { concurrency: 100, signal: stop.signal }));
    console.log(`failed ${hooks} attempts at ${rateOf(hooks, failMs)}/s; ${usageOf(node)}`, await jobs.counts());
    let cursor: string | undefined;
    const calls: Record<string, (id: string) => Promise<unknown>> = {
      get: (id) => jobs.get(id),
      duplicate: async (id) => (await jobs.add('mail', DATA, { id })).duplicate,
      cancel: (id) => jobs.cancel(id),
      list: async () => {
        ({ cursor } = await jobs.list({ state: 'waiting', cursor, limit: 50 }));
        return cursor;
      },
    };
    for (const [name, call] of Object.entries(calls)) {
      const times: number[] = [];
      while (times.length < 50 && sample.length > 0) {
        const [id = ''] = sample.splice(Math.floor(Math.random() * sample.length), 1);
        times.push(await timed(async () => (await call(id)) || Promise.reject(new Error(`${name} of ${id} failed`))));
      }
      console.log(
        `${name}: median ${rounded(median(times))} ms, longest ${rounded(Math.max(...times))} ms (target 100)`,
      );
    }
    console.log(usageOf(node));
  });

if (values.only === 'bullmq') await againstBullmq();
else if (values.only === 'backlog') await backlog(Number(values.jobs));
else throw new Error(`--only must be bullmq or backlog, got ${values.only}`);
