/** Jobs on three nodes with accounts, while nodes and workers are killed, and workers are deployed. */

import { type ChildProcess, fork } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { Kafka, logLevel, Partitioners } from 'kafkajs';
import { connect, type JobInfo, type JobState, type Jobs } from '../../../src/client/index.ts';
import { recordingLogger } from '../../support/client/embedded.ts';
import type { AttemptLine, Kinds } from '../../support/jobs/cluster-worker.ts';
import { peakOf, peakPerKey, peakRate } from '../../support/limits.ts';
import { sized } from '../../support/long.ts';
import { PASSWORD, rule } from '../../support/secure-node.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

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

const NAMES: Record<number, keyof Kinds> = {
  1: 'bad',
  2: 'fatal',
  3: 'slow',
  6: 'postponing',
  7: 'overrunning',
  20: 'endless',
};

/**
 * One job in twenty gets a cancellation. A `good` one may finish first, but the others would never end. One in a hundred is
 * removed during its delay, and one is added again with `replace`. Three come from a Kafka producer.
 */
function planOf(serial: number) {
  const share = serial % 100;
  const name = NAMES[share] ?? (share % 10 === 4 ? 'flaky' : share % 10 === 8 ? 'new' : 'good');
  const isHeld = share === 40 || share === 41 || share === 42;
  const attempts = name === 'bad' ? 2 : name === 'overrunning' || (share % 10 >= 6 && share < 90) ? 1 : undefined;
  const job = {
    name,
    data: serial,
    id: `job-${serial}`,
    key: `customer-${serial % 7 < 2 ? 0 : serial % KEYS}`,
    priority: serial % 3,
    delayMs: isHeld ? 3_600_000 : share % 10 === 5 || share === 60 ? 1_000 : 0,
    ...(attempts && { attempts }),
    ...(name === 'overrunning' && { runMsMax: 20 }),
  };
  const state = name === 'bad' || name === 'fatal' || name === 'overrunning' ? 'failed' : 'completed';
  const [isCancelled, isRemoved, isReplaced] = [share % 20 === 0, share === 41, share === 42];
  return { job, state, isCancelled, isRemoved, isReplaced, isForeign: share >= 96 && share !== 98 };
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

test('each job ends in exactly one final state, within the limits of the whole queue', async (t) => {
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

  const program = join(import.meta.dirname, '../../support/jobs/cluster-worker.ts');
  const startWorker = (version = 'new'): number => {
    const args = [cluster.servers.join(), 'worker', PASSWORD, join(folder, `${workers.length}`)];
    return workers.push(fork(program, [...args, `${LIMITS.concurrencyMax}`, version], { execArgv: [] }));
  };
  startWorker('old');
  startWorker('old');
  const kafka = new Kafka({
    brokers: cluster.brokers,
    sasl: { mechanism: 'plain', username: 'producer', password: PASSWORD },
    logLevel: logLevel.NOTHING,
  }).producer({ createPartitioner: Partitioners.DefaultPartitioner });
  await kafka.connect();
  t.teardown(() => kafka.disconnect());

  const plans = Array.from({ length: JOBS }, (_, serial) => planOf(serial));
  /** When each job's cancellation was first requested, and when it was confirmed. */
  const cancellations = new Map<string, { sentAt: number; confirmedAt?: number }>();
  /** A call that outlasts an outage fails, and its ids make it safe to repeat. */
  const insist = <T>(call: () => Promise<T>) => until(call, { ...WAIT, retryErrors: true, accept: () => true });
  async function addAndCancel(share: typeof plans): Promise<void> {
    for (let at = 0; at < share.length; at += 200) {
      const some = share.slice(at, at + 200);
      await producer.addBulk(
        some.flatMap(({ job, isForeign }) => (isForeign ? [] : job)),
        WAIT,
      );
      const messages = some.flatMap(({ job: { name, data, id, key }, isForeign }) =>
        isForeign ? { key, value: `${data}`, headers: { 'job.name': name, 'message-id': id } } : [],
      );
      // When kafkajs retries a call, it drops the messages whose new leader has already answered for other partitions.
      for (const message of messages) await insist(() => kafka.send({ topic: 'load', messages: [message] }));
      for (const { job, isRemoved, isReplaced } of some) {
        if (isRemoved || isReplaced) t.true((await producer.add(job.name, -1, { id: job.id, ...WAIT })).duplicate);
        if (isRemoved) await insist(() => jobs.remove(job.id));
        if (isReplaced) await producer.add(job.name, job.data, { id: job.id, replace: true, ...WAIT });
      }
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
      const [node, worker] = [(round % 3) + 1, workers[2 * round] as ChildProcess];
      t.is(worker.exitCode, null, 'the worker has exited by itself');
      worker.kill('SIGKILL');
      await Promise.all([cluster.kill(node), once(worker, 'exit')]);
      startWorker();
      await until(finished, { ...WAIT, accept: (count) => count > (from + to) / 2 });
      await cluster.restart(node);
      startWorker();
      const replaced = workers[2 * round + 1] as ChildProcess;
      await Promise.all([once(replaced, 'exit'), replaced.kill('SIGTERM')]);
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
  const kept = plans.filter(({ isRemoved }) => !isRemoved).length;
  const ended = await until(listEnded, { accept: ({ size }) => size >= kept, timeoutMs: 30_000 }).catch(listEnded);
  const attempts = attemptsIn(folder);
  const attemptsOf = Map.groupBy(attempts, ({ id }) => id);
  const wrong = plans.flatMap(({ job: { id, data, attempts }, state, isRemoved, isReplaced, isForeign }) => {
    const endings = ended.get(id) ?? [];
    const begun = attemptsOf.get(id)?.length ?? 0;
    const unbegun = endings.find((job) => job.state === 'failed' && job.attempts > begun);
    if (unbegun !== undefined) return `${id} has failed after ${unbegun.attempts} attempts, of which ${begun} began`;
    const hasStalled = attempts === 1 && /lease ended/.test(endings[0]?.errors[0]?.message ?? '');
    const isCancelled = cancellations.get(id)?.confirmedAt !== undefined;
    const expected = isCancelled ? 'cancelled' : hasStalled ? 'failed' : state;
    const wanted = isRemoved ? [] : [`${expected} ${expected === 'completed' ? data : undefined}`];
    const found = endings.map((job) => `${job.state} ${job.result}`);
    // A Kafka producer that repeats a record after its job has finished adds another job.
    const distinct = isForeign ? [...new Set(found)] : found;
    if (isReplaced) wanted.push('cancelled undefined');
    return distinct.join() === wanted.join() ? [] : `${id} is not ${wanted}: ${found}`;
  });
  t.deepEqual(wrong.slice(0, 10), []);
  t.is(ended.size, kept);
  t.is(await finished(), [...ended.values()].flat().length);
  t.false(attempts.some(({ serial }) => serial === -1));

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
