/** The broker sets up a job queue, and refuses the changes of a topic that would break a queue's guarantees. */
import test, { type ExecutionContext } from 'ava';
import type { Admin, Client } from '../../../src/client/index.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { Programs } from './programs.ts';

interface Scene {
  readonly client: Client;
  readonly admin: Admin;
  /** Creates a topic with one partition, which has a record for each key. */
  fill(topic: string, keys: readonly string[], settings?: object): Promise<void>;
  settingsOf(topic: string): Promise<object>;
  refused(change: Promise<unknown>, message: RegExp): Promise<unknown>;
  sleep(ms: number): Promise<void>;
}

function simulated(title: string, steps: (t: ExecutionContext, scene: Scene) => Promise<void>): void {
  test.serial(title, async (t) => {
    const cluster = new SimulatedCluster({ seed: 1, shards: () => 1 });
    const programs = new Programs(cluster);
    cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the cluster');
    const run = async (): Promise<void> => {
      const { client } = await programs.start();
      const admin = client.admin();
      await steps(t, {
        client,
        admin,
        async fill(topic, keys, settings = {}) {
          await admin.createTopic(topic, { partitions: 1, settings });
          for (const key of keys) await client.producer().send({ topic, key, value: key });
          await programs.sleep(1_000);
        },
        settingsOf: async (topic) => (await admin.describeTopic(topic)).topic.settings,
        refused: (change, message) => t.throwsAsync(change, { code: 'INVALID_SETTING', message }),
        sleep: (ms) => programs.sleep(ms),
      });
    };
    await programs.run(run(), 600_000);
  });
}

const FOR_JOBS = { keepUnconsumed: true, keyIndex: true };
const jobs = { jobs: true };

simulated(
  'a job queue gets its topic settings from the broker',
  async (t, { client, admin, fill, settingsOf, sleep }) => {
    await fill('plain', []);
    const { id } = (await admin.describeTopic('plain')).topic;
    await client.call({ call: 'defineQueue', name: 'work', create: 'native', topics: [id], settings: jobs });
    await sleep(1_000);
    t.like(await settingsOf('plain'), FOR_JOBS);
    t.like(await settingsOf('work.dlq'), { retentionMs: -1 });

    // This leaves the topic like that of a queue from a release in which only the client gave these settings.
    await client.call({ call: 'alterTopic', name: 'plain', settings: {}, byDefault: ['keepUnconsumed', 'keyIndex'] });
    await sleep(1_000);
    t.like(await settingsOf('plain'), FOR_JOBS);

    await admin.deleteTopic('plain');
    await fill('plain', []);
    t.like(await settingsOf('plain'), FOR_JOBS);

    await admin.alterTopic('plain', { settings: { keepUnconsumed: false } });
    await sleep(1_000);
    t.like(await settingsOf('plain'), { keepUnconsumed: false, keyIndex: true });
  },
);

simulated('the topic of a job queue is never compacted', async (t, { admin, fill, refused }) => {
  await fill('compacted', [], { cleanup: 'compact' });
  await refused(admin.queues.declare('work', { topics: 'compacted', settings: jobs }), /would delete jobs/);
  t.deepEqual(await admin.queues.list(), []);
  await admin.queues.declare('work', { topics: 'other', settings: jobs });
  await refused(admin.queues.declare('work', { topics: 'compacted' }), /would delete jobs/);
  await refused(admin.alterTopic('other', { settings: { cleanup: 'compact' } }), /jobs of queue work/);
});

simulated('finished jobs run again only if the user chooses the start', async (t, { client, admin, refused }) => {
  const work = client.jobs('work');
  void work.work(() => 'done');
  await (await work.add('x', 0)).result();
  await work.close();
  await admin.queues.delete('work');
  await refused(admin.queues.declare('work', { topics: 'work', settings: jobs }), /finished jobs of an earlier queue/);
  await admin.queues.declare('work', { topics: 'work', settings: jobs, from: 'begin' });
  t.is((await admin.queues.describe('work')).ready, 1);
});

simulated('every kind of native queue starts at the beginning', async (t, { admin, fill }) => {
  await fill('early', ['a', 'b']);
  const kinds = [{}, { priorityMax: 9 }, { lengthMax: 5 }, { lengthBytesMax: 500 }, { concurrencyMax: 1 }, jobs];
  for (const [index, settings] of kinds.entries()) {
    await admin.queues.declare(`queue-${index}`, { topics: 'early', settings });
    t.is((await admin.queues.describe(`queue-${index}`)).ready, 2, JSON.stringify(settings));
  }
});

simulated('keys do not move under an ordered queue', async (t, { admin, fill, refused }) => {
  await fill('payments', ['a', 'b']);
  const ordered = { topics: 'payments', settings: { ordered: 'key' } } as const;
  await admin.queues.declare('unordered', { topics: 'payments' });
  for (const [name, more] of [['ledger', {}] as const, ['indexed', { concurrencyMax: 5 }] as const]) {
    await admin.queues.declare(name, { ...ordered, settings: { ...ordered.settings, ...more } });
    for (const dryRun of [true, false] as false[])
      await refused(admin.alterTopic('payments', { partitions: 4, dryRun }), new RegExp(`queue ${name} is ordered`));
    await admin.queues.purge(name);
    await refused(admin.alterTopic('payments', { partitions: 4 }), /is ordered/);
    await admin.queues.delete(name);
  }
  t.is((await admin.alterTopic('payments', { partitions: 4 })).partitions.length, 4);
  await refused(admin.queues.declare('later', ordered), /before it gained partitions/);
  await admin.queues.declare('later', { ...ordered, from: 'end' });
});

simulated('keys do not move in a compacted topic', async (t, { admin, fill, refused }) => {
  const compact = { cleanup: 'compact' } as const;
  await fill('empty', [], compact);
  t.is((await admin.alterTopic('empty', { partitions: 2 })).partitions.length, 2);
  await fill('prices', ['a'], compact);
  await refused(admin.alterTopic('prices', { partitions: 2 }), /is compacted and has records/);
  await fill('later', ['a']);
  await refused(admin.alterTopic('later', { partitions: 2, settings: compact }), /is compacted and has records/);
  await admin.alterTopic('later', { partitions: 2 });
  await refused(admin.alterTopic('later', { settings: compact }), /before it gained partitions/);
});
