/** Uses the main calls of the JavaScript client, for tests in which the clients and the nodes are of different releases. */
import type { ExecutionContext } from 'ava';
import type { Client, Jobs, RunningJob } from '../../../src/client/index.ts';
import { readTexts } from '../plugins.ts';
import { until } from '../until.ts';
import { listAll, reaches } from './jobs/contents.ts';
import { deleteQueueUndoably, undo } from './undo.ts';

const WAIT = { timeoutMs: 60_000 };

/** The two clients share each topic and queue, whose names start with `name`. They may be the same client. */
export async function useClients(t: ExecutionContext, name: string, producer: Client, consumer: Client): Promise<void> {
  const uses = { topic: useTopic, queue: useQueue, schedules: useSchedules, jobs: useJobs, replaced: replaceJobs };
  await Promise.all(Object.entries(uses).map(([suffix, use]) => use(t, `${name}-${suffix}`, producer, consumer)));
}

async function useTopic(t: ExecutionContext, topic: string, producer: Client, consumer: Client): Promise<void> {
  const admin = producer.admin();
  await admin.createTopic(topic, { partitions: 1 });
  await admin.alterTopic(topic, { settings: { retentionBytes: 2 ** 30 } });
  await producer.producer().sendBatch(['a', 'b'].map((value) => ({ topic, value })));
  const texts: (string | null)[] = [];
  {
    await using member = consumer.consumer({ group: topic, topics: topic, from: 'begin' });
    for await (const message of member) {
      await member.commit(message);
      if (texts.push(message.text()) === 2) break;
    }
  }
  t.deepEqual(texts, ['a', 'b']);
  t.like(await admin.describeGroup(topic), { partitions: [{ committed: 2 }] });
  t.is((await admin.describeCluster()).nodes.length, 3);

  await admin.deleteTopic(topic);
  await undo(consumer, 'topic delete', topic);
  t.like(await admin.describeTopic(topic), { topic: { settings: { retentionBytes: 2 ** 30 } } });
  t.deepEqual(await readTexts(consumer, topic, 2), ['a', 'b']);
}

async function useQueue(t: ExecutionContext, queue: string, producer: Client, consumer: Client): Promise<void> {
  const admin = producer.admin();
  await admin.createTopic(queue, { partitions: 1 });
  await admin.queues.declare(queue, { topics: queue });
  await producer.producer().sendBatch(['acked', 'rejected', 'waiting'].map((value) => ({ topic: queue, value })));
  {
    await using worker = consumer.queue({ queue, topics: queue, prefetch: 1 });
    await (await worker.receive({ messagesMax: 1 }))[0]?.ack();
    await (await worker.receive({ messagesMax: 1 }))[0]?.reject('out of stock');
  }
  const letters = await until(() => admin.deadLetters.list(queue), { accept: ({ length }) => length > 0 });
  t.deepEqual(
    letters.map(({ message, error }) => [message.text(), error]),
    [['rejected', 'out of stock']],
  );

  await deleteQueueUndoably(producer, queue);
  await undo(consumer, 'queue delete', queue);
  t.like(await admin.queues.describe(queue), { ready: 1 });
}

async function useSchedules(t: ExecutionContext, topic: string, producer: Client, consumer: Client): Promise<void> {
  await producer.admin().createTopic(topic, { partitions: 1 });
  const { handle } = await producer.schedule({ topic, value: 'delayed' }, { delayMs: '1h' });
  const { scheduled, repeats } = consumer.admin();
  t.like(await scheduled.list({ topic }), [{ handle }, undefined]);
  await scheduled.reschedule(handle, { delayMs: 0 });
  t.deepEqual(await readTexts(consumer, topic, 1), ['delayed']);
  await producer.schedule({ topic, value: 'repeated' }, { name: 'hourly', everyMs: '1h' });
  t.like(await repeats.list({ topic }), [{ topic, name: 'hourly' }, undefined]);
}

/** Fails the first attempt of `flaky` data, and holds `slow` data until its job is cancelled. */
function startWorker(jobs: Jobs): unknown[] {
  const ran: unknown[] = [];
  const mail = async ({ data, signal, log }: RunningJob) => {
    const isFirst = !ran.includes(data);
    ran.push(data);
    log('begun');
    if (isFirst && String(data).startsWith('flaky')) throw new Error('try again');
    if (data === 'slow') await until(() => signal.aborted);
    return `sent ${data}`;
  };
  void jobs.work({ mail }, { concurrency: 10 });
  return ran;
}

async function useJobs(t: ExecutionContext, name: string, producer: Client, consumer: Client): Promise<void> {
  const [jobs, workers] = [producer.jobs(name), consumer.jobs(name)];
  const add = (id: string, options = {}) => jobs.add('mail', id, { id, ...options });
  const added = [
    await jobs.add('mail', 'plain'),
    await jobs.add('mail', 'soon', { delayMs: 50 }),
    await add('own'),
    await add('own-soon', { delayMs: 50 }),
  ];
  const later = [await add('later', { delayMs: '1h' }), await jobs.add('mail', 'later too', { delayMs: '1h' })];
  await add('flaky', { backoff: '1h' });
  await add('flaky-once', { attempts: 1 });
  await add('slow');
  for (const delayMs of [0, 3_600_000]) {
    const job = await add(`unwanted-${delayMs}`, { delayMs });
    t.true(await workers.cancel(job.id));
    await t.throwsAsync(job.result(WAIT), { code: 'JOB_CANCELLED' });
  }
  for (const side of [jobs, workers]) {
    for (const id of ['own', 'later']) t.true((await side.add('mail', 'again', { id })).duplicate, `${name}: ${id}`);
    await until(() => side.counts(), { accept: ({ waiting }) => waiting === 7 });
    t.like(await side.counts(), { delayed: 2, cancelled: 2 }, name);
    t.deepEqual((await listAll(side)).delayed?.map(({ data }) => data).sort(), ['later', 'later too'], name);
    for (const { id } of later) t.like(await side.get(id), { state: 'delayed', attempts: 0 }, name);
  }

  const ran = startWorker(workers);
  const results = await Promise.all(added.map((job) => job.result(WAIT)));
  t.deepEqual(results, ['sent plain', 'sent soon', 'sent own', 'sent own-soon']);
  await t.throwsAsync(jobs.result('flaky-once', WAIT), { code: 'JOB_FAILED', message: /try again/ });
  await reaches(jobs, 'flaky', 'retrying');
  t.like(await jobs.get('flaky'), { attempts: 1, errors: [{ message: 'try again' }], log: ['begun'] });
  await until(() => ran.includes('slow'));
  t.true(await jobs.cancel('slow'));
  for (const id of ['flaky', 'flaky-once', ...later.map(({ id }) => id)]) {
    t.true(await jobs.retry(id), `${name}: ${id}`);
    t.regex(String(await jobs.result(id, WAIT)), /^sent /);
  }
  for (const side of [jobs, workers]) {
    t.like(await side.counts(), { delayed: 0, waiting: 0, retrying: 0, completed: 8, failed: 0, cancelled: 3 }, name);
    t.is((await side.list({ state: 'completed' })).jobs.length, 8);
  }
  t.is(ran.length, 11, String(ran));

  await jobs.schedule('mail', 'tick', { everyMs: 100 });
  await until(() => ran.includes('tick'));
  await workers.unschedule('mail');
  await workers.close();
}

async function replaceJobs(t: ExecutionContext, name: string, producer: Client, consumer: Client): Promise<void> {
  const [jobs, workers] = [producer.jobs(name), consumer.jobs(name)];
  const first = await workers.add('mail', 'first', { id: 'kept', delayMs: '1h' });
  const second = await jobs.add('mail', 'second', { id: 'kept', replace: true });
  await t.throwsAsync(first.result(WAIT), { code: 'JOB_CANCELLED' });
  startWorker(workers);
  t.is(await second.result(WAIT), 'sent second');
  t.true(await jobs.remove('kept'));
  t.is(await workers.get('kept'), undefined);
  await workers.close();
}
