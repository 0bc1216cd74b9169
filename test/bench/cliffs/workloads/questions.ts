/** Questions about one job, and counts, in a long queue and in a short one. */
import type { Jobs } from '../../../../src/client/index.ts';
import type { CallboardSpec, Case, Workload } from '../workload.ts';

const [FEW, MANY] = [50, 100_000];
const PER_ADD = 50;
const STATES = ['waiting', 'delayed', 'completed'] as const;
const BASELINE = `get, ${FEW} waiting`;
/** A prime, so that consecutive calls ask about distant jobs. */
const STRIDE = 48_611;

async function fill(jobs: Jobs, count: number, delayMs = 0): Promise<void> {
  const data = 'x'.repeat(100);
  for (let first = 0; first < count; first += PER_ADD)
    await jobs.addBulk(
      Array.from({ length: PER_ADD }, (_, at) => ({ name: 'a', data, id: `j${first + at}`, delayMs })),
    );
}

const server: CallboardSpec = {
  async prepare({ connect }) {
    const client = await connect();
    const completed = client.jobs('completed');
    await Promise.all([
      fill(client.jobs('few'), FEW),
      ...STATES.map((state) => fill(client.jobs(state), MANY, state === 'delayed' ? 86_400_000 : 0)),
    ]);
    const working = completed.work(() => 'done', { concurrency: 200 });
    await completed.result(`j${MANY - 1}`);
    await completed.close();
    await working;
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
