/**
 * Checks the jobs of contents.ts in a folder that was left by kill -9, and in the copies that are made from it. A failure here
 * means a breaking change: fix the code instead of recording the folder again.
 *
 * The tests set the clock to 70 minutes after the recording, so that the recorded jobs have the same age on whichever date
 * the tests run, and have not expired. They also check the jobs in a new backup and in a promoted mirror.
 */

import assert from 'node:assert/strict';
import { readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import type { Client, JobState, Jobs } from '../../../../src/client/index.ts';
import type { Offset, PartitionIndex } from '../../../../src/model/ids.ts';
import { start, temporaryFolder } from '../../backup/support.ts';
import { recordsIn } from '../../mirror/support.ts';
import { until } from '../../until.ts';
import { differences } from '../compare.ts';
import { readRecorded, restoreFolder, setClock } from '../fixtures.ts';
import { DOWNTIME_MS, idsOf, type Listing, listAll, SET_ASIDE } from './contents.ts';

/** With one shard, a node runs in this thread and reads its clock. */
const ONE_SHARD = { shards: 1 };
/** The jobs that have ids of their own and can still run, in the order of their priorities. */
const PENDING = ['urgent', 'delayed', 'retrying', 'waiting'];
const UNFINISHED = [...PENDING, 'running'];
const FINISHED = ['completed', 'failed', 'cancelled', 'cancelled-early'];
const ANONYMOUS = 'waiting without an id';

const upgraded = (t: ExecutionContext, folder: string) => start(t, { ...ONE_SHARD, data: join(folder, 'data') });

async function restored(t: ExecutionContext, from: string): Promise<Client> {
  const target = await start(t, ONE_SHARD);
  const { code, error } = await target.run('restore', '--from', from);
  assert.equal(code, 0, error);
  return target.client;
}

const ROUTES = {
  'the recorded folder': async (t, folder) => (await upgraded(t, folder)).client,
  'the recorded backup': (t, folder) => restored(t, join(folder, 'backup')),
  async 'a new backup'(t, folder) {
    const [source, backups] = [await upgraded(t, folder), temporaryFolder(t)];
    await useQueues(source.client);
    const { code, error } = await source.run('create', '--to', backups);
    assert.equal(code, 0, error);
    await source.stop();
    return restored(t, backups);
  },
  async 'a promoted mirror'(t, folder) {
    const [source, standby] = [await upgraded(t, folder), await start(t, ONE_SHARD)];
    await useQueues(source.client);
    // The copies then get other ids than their sources.
    await standby.admin.createTopic('local', { partitions: 3 });
    await standby.admin.mirrors.create('jobs', { from: [`127.0.0.1:${source.kafkaPort}`] });
    await standby.admin.mirrors.promote('jobs', { idleMs: 0, timeoutMs: 120_000 });
    await source.stop();
    return standby.client;
  },
} satisfies Record<string, (t: ExecutionContext, folder: string) => Promise<Client>>;

/** A queue of 0.3.0 begins to write the records of format 8 when it routes a job. The job `soon` becomes due in the copy. */
async function useQueues(client: Client): Promise<void> {
  const topics = await client.admin().listTopics();
  for (const { name } of topics.filter(({ name }) => ['run', 'replace', 'remove', 'dated'].includes(name)))
    assert((await client.jobs(name).add('mail', 'again', { id: 'delayed' })).duplicate);
  await client.jobs('soon').add('mail', 'soon', { delayMs: '2s' });
}

/** Runs a worker until nothing waits and `count` jobs have run. Returns their data and attempts, in order. */
async function runAll(jobs: Jobs, count: number, concurrency = 1): Promise<string[]> {
  const ran: string[] = [];
  const stop = new AbortController();
  const working = jobs.work(({ data, attempt }) => void ran.push(`${data} #${attempt}`), {
    signal: stop.signal,
    concurrency,
  });
  await until(`${count} jobs of ${jobs.name} to run`, () => ran, { accept: () => ran.length >= count });
  await until(async () => (await jobs.counts()).waiting === 0);
  stop.abort();
  await working;
  return ran;
}

/** The ids for which the call returns true. */
async function where(ids: readonly string[], call: (id: string) => Promise<boolean>): Promise<string[]> {
  const answers = await Promise.all(ids.map(call));
  return ids.filter((_, index) => answers[index]);
}

const duplicatesAmong = (jobs: Jobs, ids: readonly string[]) =>
  where(ids, async (id) => (await jobs.add('mail', `new ${id}`, { id })).duplicate);

const countsOf = (counts: Partial<Record<JobState, number>>) => ({
  ...{ delayed: 0, waiting: 0, running: 0, retrying: 0, completed: 0, failed: 0, cancelled: 0 },
  ...counts,
});

type Check = (t: ExecutionContext, jobs: Jobs, client: Client) => Promise<void>;

/** By queue. The lease of the job `running` lasts for days, except in `timers`. */
export const EVERY_STATE = {
  async run(t, jobs) {
    t.deepEqual(await jobs.result('completed'), { sent: true });
    await t.throwsAsync(jobs.result('failed'), { code: 'JOB_FAILED', message: /error 2 of failed/ });
    await t.throwsAsync(jobs.result('cancelled-early'), { code: 'JOB_CANCELLED' });
    t.deepEqual(await duplicatesAmong(jobs, UNFINISHED), UNFINISHED);
    const waiting = await jobs.add('mail', 'again', { id: 'delayed' });
    t.deepEqual(await runAll(jobs, 3), ['urgent #1', `${ANONYMOUS} #1`, 'waiting #1']);
    for (const { id } of (await jobs.list({ state: 'delayed' })).jobs) t.true(await jobs.retry(id));
    t.true(await jobs.retry('retrying'));
    t.deepEqual((await runAll(jobs, 3)).sort(), ['delayed #1', 'delayed without an id #1', 'retrying #3']);
    await waiting.result();
    t.deepEqual(await jobs.counts(), countsOf({ running: 1, completed: 7, failed: 1, cancelled: 2 }));
    t.deepEqual(await duplicatesAmong(jobs, [...UNFINISHED, ...FINISHED]), ['running']);
  },

  async replace(t, jobs) {
    for (const id of [...UNFINISHED, ...FINISHED])
      t.false((await jobs.add('mail', `new ${id}`, { id, replace: true })).duplicate, id);
    const expected = [ANONYMOUS, ...[...PENDING, ...FINISHED].map((id) => `new ${id}`)].map((data) => `${data} #1`);
    t.like(await jobs.get('running'), { state: 'waiting', data: 'new running' });
    await jobs.remove('running');
    t.like(await jobs.get('running'), { state: 'running', data: 'running' });
    t.deepEqual(await runAll(jobs, expected.length), expected);
    t.deepEqual(await jobs.counts(), countsOf({ delayed: 1, running: 1, completed: 10, failed: 1, cancelled: 6 }));
  },

  async remove(t, jobs) {
    const ids = [...UNFINISHED, ...FINISHED];
    t.deepEqual(await where(ids, (id) => jobs.remove(id)), [...PENDING, ...FINISHED]);
    t.deepEqual(await where(ids, async (id) => (await jobs.get(id)) !== undefined), ['running']);
    t.deepEqual(await jobs.counts(), countsOf({ delayed: 1, waiting: 1, running: 1 }));
    t.deepEqual(await duplicatesAmong(jobs, ids), ['running']);
  },

  async cancel(t, jobs) {
    t.deepEqual(await where([...UNFINISHED, 'completed', 'failed'], (id) => jobs.cancel(id)), UNFINISHED);
    t.like(await jobs.get('retrying'), { state: 'cancelled', attempts: 2 });
    t.deepEqual(await runAll(jobs, 1), [`${ANONYMOUS} #1`]);
    // The lease of a cancelled job counts as running until it ends.
    t.deepEqual(await jobs.counts(), countsOf({ delayed: 1, running: 1, completed: 2, failed: 1, cancelled: 7 }));
    t.deepEqual(await duplicatesAmong(jobs, UNFINISHED), []);
  },

  async retry(t, jobs) {
    t.deepEqual(await where([...UNFINISHED, ...FINISHED], (id) => jobs.retry(id)), ['delayed', 'retrying', 'failed']);
    t.deepEqual(await duplicatesAmong(jobs, ['delayed', 'retrying', 'failed']), ['delayed', 'retrying', 'failed']);
    const expected = ['delayed #1', 'failed #1', 'retrying #3', 'urgent #1', 'waiting #1', `${ANONYMOUS} #1`];
    t.deepEqual((await runAll(jobs, expected.length)).sort(), expected);
    t.deepEqual(await jobs.counts(), countsOf({ delayed: 1, running: 1, completed: 7, cancelled: 2 }));
  },

  async clean(t, jobs) {
    const counts = { delayed: 2, waiting: 3, retrying: 1, completed: 1, failed: 1, cancelled: 2 };
    for (const state of Object.keys(counts) as (keyof typeof counts)[]) {
      t.is(await jobs.clean(state, { olderThanMs: '1d' }), 0, state);
      // A scheduler does not know the age of a job.
      t.is(await jobs.clean(state, state === 'delayed' ? {} : { olderThanMs: '1h' }), counts[state], state);
    }
    t.deepEqual(await jobs.counts(), countsOf({ running: 1 }));
    t.deepEqual(await duplicatesAmong(jobs, UNFINISHED), ['running']);
  },
} satisfies Record<string, Check>;

const timersOf =
  (afterLease: string): Check =>
  async (t, jobs, client) => {
    // With the recorded lease of 3 s, a job would run twice if a busy machine stalled this thread.
    await until(async () => (await jobs.counts()).running === 0);
    const patient = client.jobs(jobs.name, { settings: { leaseMs: '1min' } });
    t.deepEqual((await runAll(patient, 4)).sort(), ['delayed #1', 'retrying #2', 'tick #1', afterLease].sort());
    t.like(await jobs.counts(), { delayed: 0, retrying: 0, running: 0, completed: 4 });
    t.like(await client.admin().repeats.list(), [{ topic: 'timers', name: 'hourly' }, undefined]);
  };

const NEW_STATES: Record<string, Check> = {
  async aside(t, jobs) {
    const [delayed, retrying, unknown] = Object.entries(SET_ASIDE).map(([kind, count]) => idsOf(kind, count)) as [
      string[],
      string[],
      string[],
    ];
    const all = [...delayed, ...retrying, ...unknown];
    t.deepEqual(await duplicatesAmong(jobs, all), all);
    // The rest of the delayed jobs would only take time.
    const retried = [...delayed.filter((_, index) => index % 100 === 0), ...retrying];
    t.deepEqual(await where(retried, (id) => jobs.retry(id)), retried);
    const expected = [...retried, ...unknown].map((id) => `${id} #${id.startsWith('retrying') ? 2 : 1}`);
    t.deepEqual((await runAll(jobs, expected.length, 50)).sort(), expected.sort());
    const left = all.length - expected.length;
    t.deepEqual(await jobs.counts(), countsOf({ delayed: left, completed: expected.length }));
  },

  async following(t, jobs) {
    t.deepEqual(await duplicatesAmong(jobs, ['running']), ['running']);
    await jobs.add('mail', 'other');
    const stop = new AbortController();
    const ran: unknown[] = [];
    const working = jobs.work(({ data }) => void ran.push(data), { signal: stop.signal });
    await until(async () => (await jobs.counts()).completed > 0);
    stop.abort();
    await working;
    t.deepEqual(ran, ['other']);
    t.true(await jobs.cancel('running'));
    t.deepEqual(await jobs.counts(), countsOf({ running: 1, completed: 1, cancelled: 2 }));
  },

  async erased(t, jobs, client) {
    t.deepEqual(await recordsIn(client, 'erased'), ['0:"first"', '2:"last"']);
    t.is((await client.admin().describeTopic('erased')).topic.settings.eraseWithinMs, 60_000);
    t.deepEqual(await runAll(jobs, 2), ['first #1', 'last #1']);
  },
};

const DATES: Record<string, Check> = {
  async dated(t, jobs) {
    t.deepEqual(await duplicatesAmong(jobs, ['dated']), ['dated']);
    t.true(await jobs.retry('dated'));
    t.deepEqual(await runAll(jobs, 1), ['dated #1']);
  },

  async passed(t, jobs) {
    t.deepEqual(await runAll(jobs, 1), ['dated #1']);
    t.deepEqual(await jobs.counts(), countsOf({ delayed: 1, completed: 1 }));
  },
};

/** A client that has added records before the crash can still ask which of them were duplicates. */
async function checkDuplicates(t: ExecutionContext, client: Client): Promise<void> {
  const { id: topic } = (await client.admin().describeTopic('following')).topic;
  const place = { topic, partition: 0 as PartitionIndex, offsets: [0, 1, 2] as Offset[] };
  const { added } = await client.call({ call: 'confirmJobs', queue: { name: 'following' }, ...place });
  t.deepEqual(added, [true, false, true]);
}

/** Each test file checks one recording, because it sets the clock of its process. */
export function checkRecording(format: 7 | 8 | 9): void {
  const archive = `format-${format}-jobs`;
  const { at, listing } = readRecorded<{ at: number; listing: Listing }>(archive);
  setClock(at + DOWNTIME_MS);
  const checks = {
    7: { ...EVERY_STATE, timers: timersOf('running #2') },
    8: { ...EVERY_STATE, ...NEW_STATES, timers: timersOf('follower #1') },
    9: DATES,
  }[format];

  for (const [route, open] of Object.entries(ROUTES))
    test.serial(`jobs in every state survive in ${route}`, async (t) => {
      const folder = restoreFolder(archive);
      t.teardown(() => rmSync(folder, { recursive: true }));
      t.is(JSON.parse(readFileSync(join(folder, 'data/node.json'), 'utf8')).format, format);
      const client = await open(t, folder);
      for (const [name, recorded] of Object.entries(listing))
        t.deepEqual(differences(recorded, await listAll(client.jobs(name)), name), []);
      if (format === 8 && route !== 'a promoted mirror') await checkDuplicates(t, client);
      await Promise.all(Object.entries(checks).map(([name, check]) => check(t, client.jobs(name), client)));
      if (!route.includes('recorded')) t.deepEqual(await runAll(client.jobs('soon'), 1), ['soon #1']);
    });
}
