/** Jobs on three nodes with accounts, while nodes and workers are killed. */
import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, type JobInfo, type JobState, type Jobs } from '../../src/client/index.ts';
import { recordingLogger } from '../client/embedded.ts';
import { peakOf, peakPerKey, peakRate } from '../support/limits.ts';
import { sized } from '../support/long.ts';
import { needs } from '../support/optional.ts';
import { PASSWORD, rule } from '../support/secure-node.ts';
import { startCluster } from '../support/start.ts';
import { until } from '../support/until.ts';
import type { AttemptLine, Kinds } from './cluster-worker.ts';

const JOBS = sized(900, 50_000);
/** Each round adds its share of the jobs, and kills a node and a worker. */
const ROUNDS = sized(3, 9);
const LIMITS = { concurrencyMax: sized(24, 60), keyConcurrencyMax: sized(4, 10), rateMax: sized(50, 250) };
const SETTINGS = { ...LIMITS, rateWindowMs: 500, leaseMs: sized(2_000, 5_000), deliveriesMax: 50, backoff: '50ms' };
const KEYS = 12;
/** A lease id is ahead of its acquire time if the job had another lease in the same millisecond. */
const ID_SLACK_MS = 2;
const WAIT = { timeoutMs: sized(120_000, 600_000) };
const FINAL_STATES = ['completed', 'failed', 'cancelled'] as const;
const RIGHTS = {
  producer: ['write topic load'],
  worker: ['read group load', 'read topic load', 'read topic load.results'],
};

/** One job in twenty gets a cancellation. A `good` one may finish first, but the others would never end. */
function planOf(serial: number) {
  const share = serial % 100;
  const special: Record<number, keyof Kinds> = { 1: 'bad', 2: 'fatal', 3: 'slow', 20: 'endless' };
  const name = special[share] ?? (share % 10 === 4 ? 'flaky' : 'good');
  const delayMs = share === 40 ? 3_600_000 : share % 10 === 5 || share === 60 ? 1_000 : 0;
  const job = {
    name,
    data: serial,
    id: `job-${serial}`,
    key: `customer-${serial % 7 < 2 ? 0 : serial % KEYS}`,
    priority: serial % 3,
    delayMs,
    ...(name === 'bad' && { attempts: 2 }),
  };
  return { job, isCancelled: share % 20 === 0, state: name === 'bad' || name === 'fatal' ? 'failed' : 'completed' };
}

async function listAll(jobs: Jobs<Kinds>, state: JobState): Promise<JobInfo<Kinds>[]> {
  const all: JobInfo<Kinds>[] = [];
  let cursor: string | undefined;
  do {
    const page = await jobs.list({ state, cursor, limit: 1_000, ...WAIT });
    all.push(...page.jobs);
    cursor = page.cursor;
  } while (cursor !== undefined);
  return all;
}

/** An attempt whose worker was killed has no end. */
function attemptsIn(folder: string): AttemptLine[] {
  const lines = readdirSync(folder).flatMap((name) =>
    readFileSync(join(folder, name), 'utf8').split('\n').slice(0, -1),
  );
  const attempts = lines.map((line): AttemptLine => JSON.parse(line));
  return [...new Map(attempts.map((attempt) => [`${attempt.id}/${attempt.start}`, attempt])).values()];
}

needs('ci')('each job ends in exactly one final state, within the limits of the whole queue', async (t) => {
  t.timeout(2 * WAIT.timeoutMs);
  const cluster = await startCluster({ settings: { 'auth.enabled': true, 'admin.password': PASSWORD } });
  const folder = mkdtempSync(join(tmpdir(), 'callboard-jobs-'));
  const workers: ChildProcess[] = [];
  t.teardown(async () => {
    for (const worker of workers) worker.kill('SIGKILL');
    await cluster.stop();
    rmSync(folder, { recursive: true });
  });
  const login = async (user: string) => {
    const options = { servers: cluster.servers, user, password: PASSWORD, connectTimeoutMs: WAIT.timeoutMs };
    const client = await connect({ ...options, logger: recordingLogger() });
    t.teardown(() => client.close({ signal: AbortSignal.abort() }).catch((error) => t.log(`closing: ${error.code}`)));
    return client;
  };
  const admin = await login('admin');
  for (const [user, rights] of Object.entries(RIGHTS)) {
    await admin.access().addUser(user, { password: PASSWORD });
    await admin.access().addRules(rights.map((right) => rule(user, right)));
  }
  await admin.admin().createTopic('load', { partitions: 3 });
  const jobs = admin.jobs<Kinds>('load', { settings: SETTINGS });
  await jobs.counts(WAIT);
  const producer = (await login('producer')).jobs<Kinds>('load');

  const program = join(import.meta.dirname, 'cluster-worker.ts');
  const startWorker = (): number => {
    const args = [cluster.servers.join(), 'worker', PASSWORD, join(folder, `${workers.length}`)];
    return workers.push(fork(program, [...args, `${LIMITS.concurrencyMax}`], { execArgv: [] }));
  };
  startWorker();
  startWorker();

  const plans = Array.from({ length: JOBS }, (_, serial) => planOf(serial));
  /** When each job's cancellation was first requested, and when it was confirmed. */
  const cancellations = new Map<string, { sentAt: number; confirmedAt?: number }>();
  /** A call that outlasts an outage fails, and its ids make it safe to repeat. */
  const insist = <T>(call: () => Promise<T>) => until(call, { ...WAIT, retryErrors: true, accept: () => true });
  async function addAndCancel(share: typeof plans): Promise<void> {
    for (let at = 0; at < share.length; at += 200) {
      const some = share.slice(at, at + 200);
      await producer.addBulk(
        some.map(({ job }) => job),
        WAIT,
      );
      const cancel = async (id: string): Promise<void> => {
        const sentAt = Date.now();
        const isCancelled = await insist(() => jobs.cancel(id));
        cancellations.set(id, { sentAt, ...(isCancelled && { confirmedAt: Date.now() }) });
      };
      await Promise.all(some.filter(({ isCancelled }) => isCancelled).map(({ job }) => cancel(job.id)));
    }
  }
  const finished = async (): Promise<number> => {
    const counts = await insist(() => jobs.counts());
    return counts.completed + counts.failed + counts.cancelled;
  };

  for (let round = 0; round < ROUNDS; round++) {
    const [from, to] = [round, round + 1].map((part) => Math.floor((part * JOBS) / ROUNDS)) as [number, number];
    const disturb = async (): Promise<void> => {
      await until(finished, { ...WAIT, accept: (count) => count > from + 20 });
      const [node, worker] = [(round % 3) + 1, workers[round] as ChildProcess];
      t.is(worker.exitCode, null, 'the worker has exited by itself');
      worker.kill('SIGKILL');
      await Promise.all([cluster.kill(node), once(worker, 'exit')]);
      startWorker();
      await until(finished, { ...WAIT, accept: (count) => count > (from + to) / 2 });
      await cluster.restart(node);
    };
    await Promise.all([addAndCancel(plans.slice(from, to)), disturb()]);
  }
  const none = { delayed: 0, waiting: 0, running: 0, retrying: 0 };
  await until(() => insist(() => jobs.counts()), {
    ...WAIT,
    accept: (counts) => Object.keys(none).every((state) => counts[state as JobState] === 0),
  });
  const listEnded = async () =>
    Map.groupBy((await Promise.all(FINAL_STATES.map((state) => listAll(jobs, state)))).flat(), ({ id }) => id);
  const ended = await until(listEnded, { accept: ({ size }) => size >= JOBS, timeoutMs: 30_000 }).catch(listEnded);
  const wrong = plans.flatMap(({ job: { id, data }, state }) => {
    const expected = cancellations.get(id)?.confirmedAt === undefined ? state : 'cancelled';
    const found = (ended.get(id) ?? []).map((job) => `${job.state} ${job.result}`).join();
    return found === `${expected} ${expected === 'completed' ? data : undefined}`
      ? []
      : `${id} is not ${expected}: ${found}`;
  });
  t.deepEqual(wrong.slice(0, 10), []);
  t.is(ended.size, JOBS);
  t.is(await finished(), JOBS);

  const attempts = attemptsIn(folder);
  t.deepEqual(
    attempts.filter(({ id, start }) => start > (cancellations.get(id)?.confirmedAt ?? Infinity) + ID_SLACK_MS),
    [],
  );
  // A lease certainly lasts until its handler ends, its first term is over, or its job is cancelled.
  const spans = attempts.map(({ id, key, start, end = start }) => ({
    key,
    start,
    end: Math.min(end, start + SETTINGS.leaseMs - ID_SLACK_MS, cancellations.get(id)?.sentAt ?? Infinity),
  }));
  const starts = spans.map(({ start }) => start);
  const peaks = {
    concurrencyMax: peakOf(spans),
    keyConcurrencyMax: peakPerKey(spans),
    rateMax: peakRate(starts, SETTINGS.rateWindowMs - ID_SLACK_MS),
  };
  t.log({ attempts: attempts.length, ...peaks });
  for (const [name, limit] of Object.entries(LIMITS)) t.true(peaks[name as keyof typeof peaks] <= limit, name);
});
