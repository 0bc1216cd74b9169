/** A process that runs out of file descriptors, first while loading piscina and then while starting a pool thread. */
import { closeSync } from 'node:fs';
import { ThreadPool } from '../../../../runtime/threads/pool.ts';
import { takeDescriptors } from '../descriptors.ts';

const functions = new URL('./pool-functions.ts', import.meta.url).href;
const answers: (string | null)[] = [];

function sum(threads: ThreadPool): Promise<void> {
  return new Promise((resolve) => {
    threads.run('sum', [1, 2], (error) => {
      answers.push(error);
      resolve();
    });
  });
}

for (let pool = 0; pool < 2; pool++) {
  const threads = new ThreadPool({ functions: { sum: functions }, threadsMax: 1, queueMax: 16 });
  const taken = takeDescriptors();
  await sum(threads);
  for (const descriptor of taken) closeSync(descriptor);
  await sum(threads);
  await new Promise<void>((resolve) => threads.close(resolve));
}
console.log(JSON.stringify(answers));
