/** Helpers for the tests that search data folders for finished jobs. */
import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Client, JobState, Jobs } from '../../../src/client/index.ts';
import { until } from '../until.ts';

export const QUIET = { info() {}, warn() {}, error() {} };
export const WAIT = { timeoutMs: 180_000 };
export const OPTIONS = { eraseWithinMs: '1min', resultsMs: '5s' } as const;

export async function filesWith(marker: string, folders: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  for (const folder of folders)
    for (const name of await readdir(folder, { recursive: true }).catch(() => ['.'])) {
      // Folders and sockets cannot be read, and files may be deleted meanwhile.
      const bytes = await readFile(join(folder, name)).catch(() => null);
      if (name === '.' || bytes?.includes(marker)) found.push(join(folder, name));
    }
  return found;
}

export async function erased(marker: string, folders: readonly string[]): Promise<void> {
  const look = async (): Promise<string[]> => {
    await new Promise((resolve) => setTimeout(resolve, 1_000));
    return filesWith(marker, folders);
  };
  await until(`no file to have ${marker}`, look, { ...WAIT, accept: (files) => files.length === 0 });
}

const reaches = (jobs: Jobs, id: string, state: JobState) =>
  until(`${id} to be ${state}`, async () => (await jobs.get(id))?.state === state, WAIT);

/** Leaves the job `survivor` waiting for its retry, in front of jobs that have ended in every way. */
export async function finishJobs(client: Client, jobs: Jobs, name: string): Promise<void> {
  const stop = new AbortController();
  const runs = new Set<string>();
  const working = jobs.work(
    ({ id, data, log }) => {
      log(`log of ${data}`);
      const isFirst = runs.size < runs.add(id).size;
      if (isFirst && id !== 'completed') throw new Error(`error of ${data}`);
      return `result of ${data}`;
    },
    { signal: stop.signal },
  );
  await jobs.add('x', 'SURVIVOR', { id: 'survivor', attempts: 2, backoff: '1h' });
  await jobs.add('x', 'PRIVATE', { id: 'completed' });
  await jobs.add('x', 'PRIVATE', { id: 'repeated', attempts: 2, backoff: '1ms' });
  await jobs.add('x', 'PRIVATE', { id: 'retried', attempts: 1 });
  await jobs.add('x', 'PRIVATE', { id: 'resolved', attempts: 1 });
  await jobs.add('x', 'UNRESOLVED', { id: 'failed', attempts: 1 });
  await jobs.add('x', 'PRIVATE', { id: 'cancelled', delayMs: '1h' });
  await jobs.add('x', 'DELAYED', { id: 'delayed', delayMs: '1h' });
  for (const id of ['retried', 'resolved', 'failed']) await reaches(jobs, id, 'failed');
  await jobs.cancel('cancelled');
  await jobs.retry('retried');
  await client.admin().deadLetters.delete(name, { search: 'PRIVATE' });
  await jobs.schedule('tick', 'PRIVATE', { everyMs: '1s' });
  await until(() => runs.size > 6, WAIT);
  await jobs.unschedule('tick');
  // Each tick fails once.
  await until(async () => {
    const { waiting, running, retrying } = await jobs.counts();
    return waiting + running === 0 && retrying === 1;
  }, WAIT);
  stop.abort();
  await working;
}

export async function remainingData(jobs: Jobs): Promise<unknown[]> {
  const stop = new AbortController();
  const { log } = (await jobs.get('survivor')) ?? {};
  const failed = await jobs.get('failed');
  const working = jobs.work(({ data }) => data, { signal: stop.signal });
  const results = ['survivor', 'delayed'].map((id) => jobs.result(id, WAIT));
  for (const id of ['survivor', 'delayed']) await jobs.retry(id);
  const found = [log, failed?.data, ...(await Promise.all(results))];
  stop.abort();
  await working;
  return found;
}
export const REMAINING = [['log of SURVIVOR'], 'UNRESOLVED', 'SURVIVOR', 'DELAYED'];
