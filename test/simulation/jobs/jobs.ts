/**
 * Adds, works on, finds, cancels and retries jobs. Several calls compete for some ids, some calls are repeated as if their
 * response was lost, and some are given up. history.ts has the checks.
 */

import { MIB } from '../../../src/model/limits.ts';
import { JOB, RESULT_PARTITIONS, resultsTopicOf } from '../../../src/model/queues/job.ts';
import { deadLetterTopicOf } from '../../../src/model/queues/named-queue.ts';
import type { HeldMessage } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { PROPERTY, textHeader } from '../../../src/records/properties.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Broker, textOf } from '../queues/broker.ts';
import { checkJobs, Job, SLACK_MS } from './history.ts';

export const queue = { name: 'jobs' };
const SETTINGS = {
  jobs: true,
  deadLetterTopic: deadLetterTopicOf(queue.name),
  priorityMax: 1,
  keyConcurrencyMax: 2,
  unackedMax: 20,
  leaseMs: 1_500,
  deliveriesMax: 3,
};
const HOUR_MS = 3_600_000;
const DELAYS_MS = [0, 0, 0, 0, 20, 1_000, HOUR_MS];
/** The first call makes a backlog that spills. */
const FIRST_JOBS = 50;
const CONTESTED = 'contested-';

type Topics = Readonly<Record<'topic' | 'results' | 'deadLetters', Topic>>;

export function* createJobQueue(broker: Broker): Task<Topics> {
  const topic = yield* broker.createTopic(queue.name, { keyIndex: true }, 2);
  const results = yield* broker.createTopic(resultsTopicOf(queue.name), { keyIndex: true }, 3);
  const deadLetters = yield* broker.createTopic(SETTINGS.deadLetterTopic, { keyIndex: true });
  yield* broker.call({ call: 'declareQueue', queue, settings: SETTINGS });
  yield* broker.call({ call: 'bind', queue, topic: topic.id });
  return { topic, results, deadLetters };
}

export const contentOf = ({ id, token }: Pick<Job, 'id' | 'token'>, key = 0, priority = 0) => ({
  key: Uint8Array.of(key),
  value: Buffer.from(token),
  headers: [textHeader(PROPERTY.messageId, id), textHeader(JOB.token, token), textHeader(PROPERTY.priority, priority)],
});

export function* jobWorkload(broker: Broker, { topic, results, deadLetters }: Topics): Task {
  const { cluster, run } = broker;
  const { random } = run;
  const jobs: Job[] = [];
  const byToken = new Map<string, Job>();
  const jobOf = (message: Parameters<typeof textOf>[0]): Job => byToken.get(textOf(message)) as Job;
  const pickJob = (): Job => cluster.pick(random.chance(0.7) ? jobs.slice(-15) : jobs);
  let isDrained = false;

  function newJob(): Job {
    const id = random.chance(0.35) ? `${CONTESTED}${(jobs.length >> 4) + random.below(2)}` : `own-${jobs.length}`;
    const job = new Job(id, `${id}/${jobs.length}`);
    jobs.push(job);
    byToken.set(job.token, job);
    return job;
  }

  function* add(count: number): Task {
    const added = Array.from({ length: count }, newJob);
    const messages = added.map((job) => contentOf(job, random.below(4), random.below(2)));
    for (const job of added) job.delayMs = cluster.pick(DELAYS_MS);
    const delaysMs = added.map(({ delayMs }) => delayMs);
    for (let isRepeated = true; isRepeated; ) {
      for (const job of added) job.requests++;
      const reply = yield* broker.attempt({ call: 'addJobs', queue, topic: topic.id, messages, delaysMs });
      for (const [index, job] of reply === null ? [] : added.entries()) {
        job.added ||= reply?.added[index];
        if (job.added) job.since = Math.min(job.since, run.now);
        else run.mark('jobs: duplicate refused');
      }
      isRepeated = random.chance(reply === null ? 0.8 : 0.25);
      if (!isRepeated || reply === null) continue;
      run.mark('jobs: add repeated');
      yield* cluster.sleep(0, 1_000);
    }
  }

  /** As a client of another protocol does, which does not learn whether the id was in use. */
  function* produce(): Task {
    const job = newJob();
    const { headers, ...content } = contentOf(job, random.below(4), random.below(2));
    job.requests++;
    job.mayBeDropped = job.id.startsWith(CONTESTED);
    const sent = yield* broker.send([
      { topic: topic.id, ...content, headers: headers.filter(({ key }) => key !== JOB.token) },
    ]);
    if (sent.length > 0 && !job.mayBeDropped) job.added = true;
  }

  function* work(): Task {
    const messagesMax = run.stopping ? 8 : 2;
    const acquired = yield* broker.attempt({ call: 'acquire', queue, messagesMax, bytesMax: MIB, waitMs: 1_000 });
    const leases = acquired?.messages ?? [];
    for (const lease of leases) {
      const job = jobOf(lease);
      job.seen(lease.leaseId - SLACK_MS, lease.leaseId);
      job.lastLeaseAt = Math.max(job.lastLeaseAt, lease.leaseId);
    }
    if (leases.length === 0 || (!run.stopping && random.chance(0.05))) return;
    if (!run.stopping && random.chance(0.15)) yield* cancel(jobOf(cluster.pick(leases)));
    if (!run.stopping) yield* cluster.sleep(0, 500);
    const settlements = leases.map(({ position, leaseId, value }) => {
      const action = cluster.pick(['ack', 'ack', 'ack', 'ack', 'nack', 'reject', 'release'] as const);
      const report = action === 'release' ? {} : { report: value as Uint8Array };
      return { first: position, last: position, leaseId, action, delayMs: cluster.pick([0, 300, HOUR_MS]), ...report };
    });
    const settled = yield* broker.attempt({ call: 'settle', queue, settlements });
    for (const [index, lease] of leases.entries())
      if (settlements[index]?.action === 'ack' && 'leaseId' in (settled?.outcomes[index] ?? {}))
        jobOf(lease).endedAt = Math.min(jobOf(lease).endedAt, run.now);
  }

  function* cancel(job: Job): Task {
    const reply = yield* broker.attempt({ call: 'changeMessage', queue, action: 'cancel', id: job.id });
    if (!reply?.changed || job.id.startsWith(CONTESTED)) return;
    job.isCancelled = true;
    job.endedAt = Math.min(job.endedAt, run.now);
  }

  function* retry({ id }: Job): Task {
    if ((yield* broker.attempt({ call: 'changeMessage', queue, action: 'retry', id }))?.changed)
      run.mark('jobs: retried now');
  }

  /** Null without a response. */
  function* find(wanted: readonly Job[]): Task<readonly HeldMessage[] | null> {
    const from = run.now;
    const ids = [...new Set(wanted.map(({ id }) => id))];
    const reply = yield* broker.attempt({ call: 'findJobs', queue, ids });
    if (reply === null) return null;
    for (const held of reply.messages)
      if (
        !['completed', 'cancelled', 'failed'].includes(held.state) &&
        (held.position >= 0 || !jobOf(held).mayBeDropped)
      )
        jobOf(held).seen(from, run.now);
    const found = new Set(reply.messages.map(jobOf));
    const covered = new Set(ids.slice(0, reply.runs.length));
    for (const job of jobs) if (covered.has(job.id) && !found.has(job)) job.misses.push({ from, to: run.now });
    return covered.size < ids.length ? null : reply.messages;
  }

  function* operate(): Task {
    const job = pickJob();
    if (random.chance(0.5)) yield* find([job, pickJob(), pickJob()]);
    // The retry of a failed job is not ordered with the adds of its id.
    else if (random.chance(0.6) || job.id.startsWith(CONTESTED)) yield* cancel(job);
    else yield* retry(job);
  }

  function* repeat(step: () => Task, pauseMsMax: number, isDone = () => run.stopping): Task {
    while (!isDone()) {
      yield* step();
      yield* cluster.sleep(0, pauseMsMax);
    }
  }

  /** Only retries, so a job whose cancellation was given up must finish without another. */
  function* drain(): Task {
    const held: HeldMessage[] = [];
    for (let at = 0; at < jobs.length; at += 100)
      held.push(...(yield* run.retry(() => find(jobs.slice(at, at + 100)))));
    isDrained = held.length === 0;
    yield* run.all(
      held
        .filter(({ until, state }) => until > 0 && state !== 'running')
        .map(jobOf)
        .map(retry),
    );
  }

  yield* add(FIRST_JOBS);
  const addSome = (): Task => add(1 + random.below(3));
  for (let workers = 0; workers < 2; workers++) cluster.spawn(repeat(work, 10, () => isDrained));
  yield* run.all([
    repeat(addSome, 1_000),
    repeat(addSome, 1_000),
    repeat(addSome, 1_000),
    repeat(produce, 400),
    repeat(operate, 300),
  ]);
  // Requests that have timed out may still be served.
  yield* cluster.sleep(12_000);
  yield* repeat(drain, 3_000, () => isDrained);
  checkJobs(run, jobs, [
    ...(yield* broker.messagesOf(results, RESULT_PARTITIONS.completed)),
    ...(yield* broker.messagesOf(results, RESULT_PARTITIONS.cancelled)),
    ...(yield* broker.messagesOf(deadLetters)),
  ]);
}
