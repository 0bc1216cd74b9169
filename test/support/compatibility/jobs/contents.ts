/** The jobs of the recordings. `fillEveryState` uses only calls that the client of 0.3.0 has too. */
import type { Client, JobInfo, Jobs, RunningJob } from '../../../../src/client/index.ts';
import { JOB } from '../../../../src/model/queues/job.ts';
import { MESSAGE_STATES } from '../../../../src/model/queues/queue.ts';
import { PROPERTY } from '../../../../src/records/properties.ts';
import { recordsIn } from '../../mirror/support.ts';
import { until } from '../../until.ts';

export const RELEASE_0_3 = '2bbf21c3';
/** The tests open a recording this long after it was made, whatever the date is. */
export const DOWNTIME_MS = 70 * 60_000;
/** Each has a job in every state, and is named for what a test does to those jobs. */
export const QUEUES = ['run', 'replace', 'remove', 'cancel', 'retry', 'clean'] as const;
/** Enough jobs for each kind of shelf. The delayed ones also spill to pages. */
export const SET_ASIDE = { delayed: 1_200, retrying: 300, unknown: 150 } as const;

/** By queue and state, the jobs as JSON. */
export type Listing = Record<string, Record<string, JobInfo[]>>;

export const idsOf = (prefix: string, count: number): string[] =>
  Array.from({ length: count }, (_, index) => `${prefix}-${index}`);

export const reaches = (jobs: Jobs, id: string, state: JobInfo['state']) =>
  until(`${id} of ${jobs.name} to be ${state}`, () => jobs.get(id), { accept: (job) => job?.state === state });

export async function listAll(jobs: Jobs): Promise<Listing[string]> {
  const found: Listing[string] = {};
  for (const state of MESSAGE_STATES) {
    const all: JobInfo[] = [];
    for (let cursor: string | undefined, isFirst = true; isFirst || cursor !== undefined; isFirst = false) {
      const page = await jobs.list({ state, limit: 1_000, ...(cursor !== undefined && { cursor }) });
      all.push(...page.jobs);
      cursor = page.cursor;
    }
    // A job's worker is known only while it is connected.
    const stored = all.map(({ worker: _, ...job }) => job).sort((one, other) => (one.id < other.id ? -1 : 1));
    found[state] = JSON.parse(JSON.stringify(stored));
  }
  return found;
}

/** A job's data is its id, if it has one of its own. */
const add = (jobs: Jobs, id: string, options: Parameters<Jobs['add']>[2] = {}) =>
  jobs.add('mail', id, { id, ...options });

function handle({ id, attempt, log, progress }: RunningJob): unknown {
  log(`attempt ${attempt}`);
  progress(attempt);
  if (id === 'running') return new Promise(() => {});
  if (id === 'completed' && attempt === 2) return { sent: true };
  // A job stores the stack of its error, which would have the paths of the recording machine.
  const message = `error ${attempt} of ${id}`;
  throw Object.assign(new Error(message), { stack: `Error: ${message}` });
}

/** Leaves the job `running` with a worker that takes no other job. */
async function startRunning(jobs: Jobs): Promise<void> {
  const stop = new AbortController();
  await add(jobs, 'running');
  void jobs.work(handle, { signal: stop.signal });
  await until(async () => (await jobs.get('running'))?.progress === 1);
  stop.abort();
}

async function workUntil(jobs: Jobs, handlers: Parameters<Jobs['work']>[0], done: () => Promise<unknown>) {
  const stop = new AbortController();
  const working = jobs.work(handlers, { signal: stop.signal, concurrency: 20 });
  await done();
  stop.abort();
  await working;
}

export async function fillQueue(client: Client, name: string): Promise<void> {
  const jobs = client.jobs(name, { settings: { leaseMs: '7d', priorityMax: 9 }, onError() {} });
  await add(jobs, 'completed', { backoff: 0 });
  await add(jobs, 'failed', { attempts: 2, backoff: 0 });
  await add(jobs, 'retrying', { backoff: '1ms,6d' });
  await workUntil(jobs, handle, async () => {
    for (const id of ['completed', 'failed'] as const) await reaches(jobs, id, id);
    await until(async () => (await jobs.get('retrying'))?.errors.length === 2);
  });
  await startRunning(jobs);
  await add(jobs, 'waiting', { key: 'ada' });
  await jobs.add('mail', 'waiting without an id', { priority: 5 });
  await add(jobs, 'urgent', { priority: 9 });
  await add(jobs, 'delayed', { delayMs: '6d', priority: 3 });
  await jobs.add('mail', 'delayed without an id', { delayMs: '6d' });
  await jobs.cancel((await add(jobs, 'cancelled')).id);
  await jobs.cancel((await add(jobs, 'cancelled-early', { delayMs: '6d' })).id);
}

/** Returns the queues that the downtime does not change. In the queue `timers`, every wait ends. */
export async function fillEveryState(client: Client): Promise<string[]> {
  for (const name of QUEUES) await fillQueue(client, name);
  const timers = client.jobs('timers', { settings: { leaseMs: '3s' }, onError() {} });
  await add(timers, 'retrying', { backoff: '1h' });
  await workUntil(timers, handle, () => reaches(timers, 'retrying', 'retrying'));
  await startRunning(timers);
  await add(timers, 'delayed', { delayMs: '1h' });
  await timers.schedule('mail', 'tick', { name: 'hourly', everyMs: '1h' });
  return [...QUEUES];
}

/** Adds what format 8 has brought. Returns the queues that the downtime does not change. */
export async function fillNewStates(client: Client): Promise<string[]> {
  const aside = client.jobs('aside', { onError() {} });
  const addAll = (name: string, ids: readonly string[], options = {}) =>
    aside.addBulk(ids.map((id) => ({ name, data: id, id, ...options })));
  await addAll('mail', idsOf('delayed', SET_ASIDE.delayed), { delayMs: '6d' });
  await addAll('unknown', idsOf('unknown', SET_ASIDE.unknown));
  await addAll('mail', idsOf('retrying', SET_ASIDE.retrying), { backoff: '6d' });
  await workUntil(aside, { mail: handle }, () =>
    until(async () => (await aside.counts()).retrying === SET_ASIDE.retrying),
  );

  const following = client.jobs('following', { settings: { leaseMs: '7d' } });
  await startRunning(following);
  await add(following, 'running');
  for (const jobs of [following, client.jobs('timers')])
    await jobs.add('mail', 'follower', { id: 'running', replace: true });

  const erased = client.jobs('erased', { eraseWithinMs: '1min' });
  for (const id of ['first', 'cancelled', 'last']) await add(erased, id);
  await erased.cancel('cancelled');
  await until(async () => (await recordsIn(client, 'erased')).length === 2, { timeoutMs: 180_000 });
  return ['aside', 'following', 'erased'];
}

/** Adds jobs with dates, as the outbox does since format 9. Their delays are wrong, so that only the dates give the right result. */
export async function fillDates(client: Client): Promise<string[]> {
  for (const [topic, inMs, delayMs] of [
    ['dated', 6 * 86_400_000, 1],
    ['passed', 3_600_000, 6 * 86_400_000],
  ] as const) {
    const jobs = client.jobs(topic);
    await add(jobs, 'delayed', { delayMs: '6d' });
    const times = { [JOB.delay]: `${delayMs}`, [JOB.dueAt]: `${Date.now() + inMs}` };
    const headers = { [JOB.name]: 'mail', [PROPERTY.messageId]: 'dated', ...times };
    await client.producer().send({ topic, partition: 0, value: '"dated"', headers });
    await reaches(jobs, 'dated', 'delayed');
  }
  return ['dated'];
}
