/** Questions about one job, and counts, in a long queue and in a short one. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client, Jobs } from '../../../../src/client/index.ts';
import type { CallboardSpec, Case, Workload } from '../workload.ts';

const [FEW, MANY] = [50, 100_000];
const PER_ADD = 50;
const PRIORITY_MAX = 10;
const RUNNING_PER_WORKER = 1_000;
const DAY_MS = 86_400_000;
const STATES = ['waiting', 'prioritized', 'delayed', 'running', 'completed', 'failed'] as const;
const BASELINE = `get, ${FEW} waiting`;
/** A prime, so that consecutive calls ask about distant jobs. */
const STRIDE = 48_611;

type State = (typeof STATES)[number];

async function fill(jobs: Jobs, count: number, state: State): Promise<void> {
  const jobAt = (serial: number) => ({
    name: 'a',
    data: 'x'.repeat(100),
    id: `j${serial}`,
    ...(state === 'prioritized' && { priority: serial % PRIORITY_MAX }),
    ...(state === 'delayed' && { delayMs: DAY_MS }),
    ...(state === 'failed' && { attempts: 1 }),
  });
  for (let first = 0; first < count; first += PER_ADD)
    await jobs.addBulk(Array.from({ length: PER_ADD }, (_, at) => jobAt(first + at)));
}

async function reach(client: Client, state: State): Promise<void> {
  const settings = state === 'prioritized' ? { priorityMax: PRIORITY_MAX } : { leaseMs: 3_600_000, unackedMax: MANY };
  const jobs = client.jobs(state, { settings, onError() {} });
  await fill(jobs, MANY, state);
  if (state === 'running')
    for (let count = 0; count < MANY; count += RUNNING_PER_WORKER)
      void jobs.work(() => new Promise(() => {}), { concurrency: RUNNING_PER_WORKER });
  else if (state === 'completed') void jobs.work(() => 'done', { concurrency: 200 });
  else if (state === 'failed') void jobs.work(() => Promise.reject(new Error('no')), { concurrency: 200 });
  else return;
  while ((await jobs.counts())[state] < MANY) await sleep(200);
  if (state !== 'running') await jobs.close();
}

const server: CallboardSpec = {
  async prepare({ connect, defer }) {
    const client = await connect();
    defer(() => client.close({ graceMs: 0 }));
    await Promise.all([fill(client.jobs('few'), FEW, 'waiting'), ...STATES.map((state) => reach(client, state))]);
  },
};

function asking(queue: string, ask: (jobs: Jobs, index: number) => Promise<unknown>, callsPerRoundMax?: number): Case {
  return {
    server,
    async start({ connect }) {
      const jobs = (await connect()).jobs(queue);
      return { loops: 10, run: (index) => ask(jobs, index), ...(callsPerRoundMax && { callsPerRoundMax }) };
    },
  };
}

/** `get` asks about the even jobs, and `remove` takes the odd ones. */
const idOf = (index: number, count: number, parity: 0 | 1): string =>
  `j${2 * ((index * STRIDE) % (count / 2)) + parity}`;

async function get(jobs: Jobs, id: string): Promise<void> {
  if ((await jobs.get(id)) === undefined) throw new Error(`job ${id} is missing`);
}

const questions = STATES.flatMap((state): [name: string, asked: Case, target: number][] => [
  [`get, ${state}`, asking(state, (jobs, index) => get(jobs, idOf(index, MANY, 0))), 2],
  [`counts, ${state}`, asking(state, (jobs) => jobs.counts()), 2],
  [`remove, ${state}`, asking(state, (jobs, index) => jobs.remove(idOf(index, MANY, 1)), 2_000), 5],
]);

export const workload: Workload = {
  about: 'get, counts and remove among 100,000 jobs, against get among 50',
  cases: {
    [BASELINE]: asking('few', (jobs, index) => get(jobs, idOf(index, FEW, 0))),
    ...Object.fromEntries(questions.map(([name, asked]) => [name, asked])),
  },
  ratios: questions.map(([name, , target]) => ({ of: name, against: BASELINE, target })),
};
