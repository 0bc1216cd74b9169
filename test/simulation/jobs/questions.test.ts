/** A question about one job or message reads what its answer holds, however long the log is. */
import test, { type ExecutionContext } from 'ava';
import { coordinatorOfScope } from '../../../src/model/queues/queue.ts';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { startFault } from '../../../src/testing/simulation/faults.ts';
import { Programs } from './programs.ts';

const COUNT = 3_000;
const PER_BATCH = 20;
const TEXT = 'x'.repeat(100);

interface Scene {
  readonly programs: Programs;
  readonly cluster: SimulatedCluster;
  /** The bytes that lookups read for a call, once a few calls have come before it. */
  bytesOf(call: (round: number) => Promise<unknown>): Promise<number>;
}

function simulated(title: string, steps: (t: ExecutionContext, scene: Scene) => Promise<void>): void {
  test.serial(title, async (t) => {
    const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1 });
    const programs = new Programs(cluster);
    const total = (): number => cluster.pick(cluster.nodes).total('lookup_read_bytes');
    const bytesOf: Scene['bytesOf'] = async (call) => {
      for (const round of [1, 2, 3]) await call(round);
      const before = total();
      await call(4);
      return total() - before;
    };
    cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
    await programs.run(steps(t, { programs, cluster, bytesOf }), 3_600_000);
  });
}

simulated('questions about finished jobs read only the batches of their answers', async (t, { programs, bytesOf }) => {
  const jobs = (await programs.start()).client.jobs('done');
  for (let first = 0; first < COUNT; first += PER_BATCH)
    await jobs.addBulk(Array.from({ length: PER_BATCH }, (_, n) => ({ name: 'x', data: TEXT, id: `id${first + n}` })));
  void jobs.work(() => 'done', { concurrency: PER_BATCH });
  await jobs.result(`id${COUNT - 1}`);
  t.is(await bytesOf(async () => t.is((await jobs.counts()).completed, COUNT)), 0);
  t.is(await bytesOf(async (round) => t.is(await jobs.get(`none${round}`), undefined)), 0);
  const costs = {
    get: await bytesOf(async (round) => t.is((await jobs.get(`id${500 * round}`))?.state, 'completed')),
    remove: await bytesOf(async (round) => t.true(await jobs.remove(`id${500 * round}`))),
    page: await bytesOf(() => jobs.list({ state: 'completed', order: 'oldest', limit: 10 })),
  };
  t.log(costs);
  // The results take about 1 MB.
  for (const [call, bytes] of Object.entries(costs)) t.true(bytes <= 150_000, `${call} has read ${bytes} bytes`);
});

simulated('the usual questions about jobs take one request besides the definition', async (t, scene) => {
  const { programs, cluster, bytesOf } = scene;
  const program = await programs.start();
  const jobs = program.client.jobs('asked');
  const handlers = { good: () => 'done', bad: () => Promise.reject(new Error('no')) };
  for (const name of ['good', 'bad', 'unhandled']) await jobs.add(name, 0, { id: name, attempts: 1 });
  await jobs.add('good', 0, { id: 'later', delayMs: '1d' });
  void jobs.work(handlers);
  await Promise.allSettled([jobs.result('good'), jobs.result('bad')]);
  await jobs.close();
  await jobs.counts();
  // The restart leaves a marker among the results.
  const restart = startFault(cluster, 'process crash', cluster.pick(cluster.nodes));
  await programs.sleep(100);
  restart?.();
  const counts = { waiting: 1, running: 0, delayed: 1, retrying: 0, completed: 1, cancelled: 0, failed: 1 };
  t.is(await bytesOf(async () => t.deepEqual(await jobs.counts(), counts)), 0);
  const questions = {
    counts: () => jobs.counts(),
    completed: async () => t.is((await jobs.get('good'))?.result, 'done'),
    failed: async () => t.is((await jobs.get('bad'))?.state, 'failed'),
    missing: async () => t.is(await jobs.get('none'), undefined),
    remove: async () => t.true(await jobs.remove('unhandled')),
  };
  await jobs.remove('none');
  for (const [name, ask] of Object.entries(questions)) {
    const before = program.writes;
    await ask();
    t.is(program.writes - before, 2, name);
  }
  t.true(await jobs.remove('good'));
  t.is(await jobs.get('good'), undefined);
  t.deepEqual(await jobs.counts(), { ...counts, waiting: 0, completed: 0 });
});

simulated('questions do not grow with the other queues and topics', async (t, { programs, cluster }) => {
  let receivedBytes = 0;
  const { client } = await programs.start((transport) => ({
    transport: {
      open: (address, handlers) =>
        transport.open(address, {
          ...handlers,
          data(chunk) {
            receivedBytes += chunk.length;
            handlers.data(chunk);
          },
        }),
    },
  }));
  const [jobs, admin] = [client.jobs('asked'), client.admin()];
  await jobs.add('x', 0, { id: 'one' });
  await admin.createTopic('later');
  await client.schedule({ topic: 'later', value: 'x' }, { delayMs: '1d' });
  const questions = {
    get: () => jobs.get('one'),
    counts: () => jobs.counts(),
    queue: () => admin.queues.describe('asked'),
    groups: () => admin.listGroups(),
    scheduled: () => admin.scheduled.list(),
    'scheduled in a topic': () => admin.scheduled.list({ topic: 'later' }),
  };
  const totals = () => ({ messages: cluster.pick(cluster.nodes).total('actor_messages'), bytes: receivedBytes });
  /** The least of a few calls, because timers add their own messages. */
  async function costOf(ask: () => Promise<unknown>) {
    const least = { messages: Infinity, bytes: Infinity };
    for (let round = 0; round < 5; round++) {
      const before = totals();
      await ask();
      least.messages = Math.min(least.messages, totals().messages - before.messages);
      least.bytes = Math.min(least.bytes, totals().bytes - before.bytes);
    }
    return least;
  }
  const alone = [];
  for (const ask of Object.values(questions)) alone.push(await costOf(ask));
  const others = Array.from({ length: 40 }, (_, n) => `other${n}`);
  const neighbour = others.find((name) => coordinatorOfScope(name) === coordinatorOfScope('asked')) ?? t.fail();
  await admin.queues.declare(neighbour, { topics: others, settings: { priorityMax: 1 } });
  for (const [name, ask] of Object.entries(questions)) {
    const [crowded, before] = [await costOf(ask), alone.shift() ?? t.fail()];
    const isSame = crowded.messages <= before.messages + 4 && crowded.bytes <= before.bytes + 10;
    t.true(isSame, `${name}: ${JSON.stringify([before, crowded])}`);
  }
});

for (const keyIndex of [true, false])
  simulated(`lookups with keyIndex=${keyIndex} read one batch, and follow appends and a crash`, async (t, scene) => {
    const { programs, cluster, bytesOf } = scene;
    const { client } = await programs.start();
    await client.admin().createTopic('keys', { partitions: 1, settings: { keyIndex } });
    const producer = client.producer();
    const send = (key: string) => producer.send({ topic: 'keys', key, value: TEXT });
    const offsetsOf = async (key: string): Promise<number[]> => {
      const offsets: number[] = [];
      for await (const { offset } of client.find({ topic: 'keys', key })) offsets.push(offset);
      return offsets;
    };
    for (let first = 0; first < COUNT; first += PER_BATCH)
      await Promise.all(Array.from({ length: PER_BATCH }, (_, n) => send(`k${first + n}`)));
    const bytes = await bytesOf(async (round) => t.deepEqual(await offsetsOf(`k${501 * round}`), [501 * round]));
    t.true(bytes <= 2 * PER_BATCH * TEXT.length, `it has read ${bytes} bytes`);
    await send('k7');
    t.deepEqual(await offsetsOf('k7'), [7, COUNT]);
    const restart = startFault(cluster, 'process crash', cluster.pick(cluster.nodes));
    await programs.sleep(100);
    restart?.();
    const { offset } = await send('k7');
    t.deepEqual(await offsetsOf('k7'), [7, COUNT, offset]);
  });
