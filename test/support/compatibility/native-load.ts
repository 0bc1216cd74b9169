/** Adds jobs and sends messages to keyed actors without a break, and checks that none of the acknowledged ones is lost. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client } from '../../../src/client/index.ts';
import { until } from '../until.ts';

const PAUSE_MS = 1_000;
const KEYS = ['a', 'b', 'c'];
const SLOW = { timeoutMs: 120_000, retryErrors: true };

/** The nodes must run plugins/meters.ts. Returns a function that ends the load, and throws if something is missing. */
export function startNativeLoad(client: Client): () => Promise<void> {
  const [jobs, meters] = [client.jobs('load'), client.actors<number>('meters')];
  const unfinished = new Set<string>();
  let rounds = 0;
  let isRunning = true;

  void jobs.work(({ id }) => void unfinished.delete(id), { concurrency: 5 });
  async function send(): Promise<void> {
    for (; isRunning; rounds++) {
      const id = `job-${rounds}`;
      unfinished.add(id);
      const added = jobs.add('step', rounds, { id, delayMs: rounds % 2 === 0 ? 0 : 2_000 });
      await Promise.all([added, ...KEYS.map((key) => meters.send(key, {}))]);
      await sleep(PAUSE_MS);
    }
  }
  const sending = Promise.allSettled([send()]);

  return async () => {
    isRunning = false;
    const [outcome] = await sending;
    if (outcome.status === 'rejected') throw outcome.reason;
    await until('all jobs to run', () => unfinished, { ...SLOW, accept: ({ size }) => size === 0 });
    await jobs.close();
    for (const key of KEYS)
      await until(`the actor ${key} to count ${rounds} messages`, () => meters.state(key), {
        ...SLOW,
        accept: (actor) => actor?.state === rounds,
      });
  };
}
