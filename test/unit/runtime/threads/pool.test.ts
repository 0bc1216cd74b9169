/** The real thread pool: worker threads, error reporting and recovery. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import test from 'ava';
import { ThreadPool } from '../../../../runtime/threads/pool.ts';
import { needs } from '../../../support/optional.ts';

const functions = new URL('../../../support/runtime/threads/pool-functions.ts', import.meta.url).href;

function pool(queueMax = 16): ThreadPool {
  return new ThreadPool({
    functions: { sum: functions, fillShared: functions, fail: functions, exit: functions, gone: functions },
    threadsMax: 1,
    queueMax,
  });
}

function run(
  threads: ThreadPool,
  functionName: string,
  argument: unknown,
): Promise<{ error: string | null; result: unknown }> {
  return new Promise((resolve) => {
    let returned = false;
    threads.run(functionName, argument, (error, result) => {
      if (!returned) throw new Error('called back before the call had returned');
      resolve({ error, result });
    });
    returned = true;
  });
}

test('runs calls in a worker thread with access to shared memory', async (t) => {
  const threads = pool();
  t.deepEqual(await run(threads, 'sum', [1, 2, 3]), { error: null, result: 6 });
  const shared = new Uint8Array(new SharedArrayBuffer(4));
  const { error, result } = await run(threads, 'fillShared', shared);
  t.is(error, null);
  t.not(result, 0);
  t.deepEqual([...shared], [7, 7, 7, 7]);
  await new Promise<void>((resolve) => threads.close(resolve));
});

test('reports errors for throwing, unknown and unexported calls', async (t) => {
  const threads = pool();
  t.is((await run(threads, 'fail', 'no reason')).error, 'no reason');
  t.is((await run(threads, 'other', null)).error, 'no pool function is named other');
  t.is((await run(threads, '__proto__', null)).error, 'no pool function is named __proto__');
  t.not((await run(threads, 'gone', null)).error, null);
  await new Promise<void>((resolve) => threads.close(resolve));
});

test('a call fails if its thread dies, and the next call gets a new thread', async (t) => {
  const threads = pool();
  t.not((await run(threads, 'exit', null)).error, null);
  t.deepEqual(await run(threads, 'sum', [4]), { error: null, result: 4 });
  await new Promise<void>((resolve) => threads.close(resolve));
});

needs('posix')('a call fails without file descriptors, and the pool then recovers', async (t) => {
  const script = new URL('../../../support/runtime/threads/pool-process.ts', import.meta.url).pathname;
  const { stdout } = await promisify(execFile)('sh', ['-c', 'ulimit -n 128; exec "$0" "$1"', process.execPath, script]);
  const [first, second, third, fourth] = JSON.parse(stdout) as (string | null)[];
  t.regex(first ?? '', /too many open files/);
  t.is(second, null);
  t.regex(third ?? '', /EMFILE/);
  t.is(fourth, null);
});

test('rejects calls when the queue is full', async (t) => {
  const threads = pool(2);
  const answers = await Promise.all(Array.from({ length: 8 }, () => run(threads, 'sum', [1])));
  t.true(answers.some(({ error }) => error !== null));
  t.true(answers.some(({ error }) => error === null));
  await new Promise<void>((resolve) => threads.close(resolve));
});

test('closing the pool fails running and later calls', async (t) => {
  const threads = pool();
  const under = run(threads, 'sum', [1]);
  await new Promise<void>((resolve) => threads.close(resolve));
  t.not((await under).error, null);
  t.is((await run(threads, 'sum', [1])).error, 'the pool is closed');
  await new Promise<void>((resolve) => threads.close(resolve));
});
