/** What the calls of the jobs client wait for and cost, in simulated time. Each durable write takes as long as a slow disk. */
import test, { type ExecutionContext } from 'ava';
import { SimulatedCluster } from '../../../src/testing/simulation/cluster.ts';
import { startFault } from '../../../src/testing/simulation/faults.ts';
import { Programs } from './programs.ts';

/** Far longer than anything else that a call does. */
const DISK_MS = 1_000;

function simulated(
  title: string,
  steps: (t: ExecutionContext, programs: Programs, cluster: SimulatedCluster) => Promise<void>,
) {
  test.serial(title, async (t) => {
    const cluster = new SimulatedCluster({ seed: 1, standalone: true, shards: () => 1 });
    const programs = new Programs(cluster);
    cluster.runUntil(() => cluster.problems.length === 0, 60_000, 'the node');
    await programs.run(steps(t, programs, cluster), 3_600_000);
  });
}

/** How many operations of these kinds on the disk the call waits for, one after the other. */
async function waitsOf({ world }: SimulatedCluster, operation: 'write' | 'read', call: () => Promise<unknown>) {
  const fault = world.disk('n1').faults.add({ operations: [operation], effect: { kind: 'slow', ms: DISK_MS } });
  const startMs = world.clock.monotonic();
  await call();
  fault.remove();
  return Math.floor((world.clock.monotonic() - startMs) / DISK_MS);
}

simulated(
  'an add with a new id waits for one durable write and reads nothing, also after a restart',
  async (t, programs, cluster) => {
    const jobs = (await programs.start()).client.jobs('ids');
    await jobs.addBulk(
      Array.from({ length: 5_000 }, (_, n) => ({ name: 'x', data: n, id: `old-${n}`, delayMs: n % 2 ? 0 : '1h' })),
    );
    for (const round of ['first', 'second']) {
      await jobs.add('x', 0, { id: round });
      for (const delayMs of [0, 60_000]) {
        await programs.sleep(10_000);
        t.is(
          await waitsOf(cluster, 'write', () => jobs.add('x', 0, { id: `${round}-written-${delayMs}`, delayMs })),
          1,
        );
        await programs.sleep(10_000);
        t.is(await waitsOf(cluster, 'read', () => jobs.add('x', 0, { id: `${round}-read-${delayMs}`, delayMs })), 0);
      }
      t.true((await jobs.add('x', 0, { id: 'old-17' })).duplicate);
      await programs.perform(restart(cluster));
    }
  },
);

function* restart(cluster: SimulatedCluster) {
  const undo = startFault(cluster, 'process crash', cluster.nodes[0] as SimulatedCluster['nodes'][number]);
  yield* cluster.sleep(100);
  undo?.();
  while (cluster.problems.length > 0) yield* cluster.sleep(100);
}

simulated('an add and its result wait for three durable writes', async (t, programs, cluster) => {
  const jobs = (await programs.start()).client.jobs('results');
  void (await programs.start()).client.jobs('results').work(() => 'done');
  for (const id of [undefined, 'own']) {
    const call = async () => t.is(await (await jobs.add('x', 0, { id })).result(), 'done');
    await call();
    await programs.sleep(5_000);
    t.is(await waitsOf(cluster, 'write', call), 3);
    await programs.sleep(10_000);
  }
});

for (const kind of ['job queues', 'plain queues'])
  simulated(`an idle client with 100 workers of ${kind} makes at most 10 requests per second`, async (t, programs) => {
    const program = await programs.start();
    const { client } = program;
    let handled = 0;
    const handler = (): void => void handled++;
    for (const name of Array.from({ length: 100 }, (_, tenant) => `tenant-${tenant}`)) {
      if (kind === 'job queues') void client.jobs(name).work(handler);
      else {
        await client.admin().createTopic(name, { partitions: 2 });
        void client.queue({ queue: name, topics: name }).run(handler);
      }
    }
    await programs.sleep(30_000);
    const before = program.writes;
    await programs.sleep(100_000);
    t.log(`${(program.writes - before) / 100} requests per second`);
    t.true(program.writes - before <= 1_000);
    if (kind === 'plain queues') await client.admin().alterTopic('tenant-7', { partitions: 3 });
    await client.producer().send({ topic: 'tenant-7', partition: kind === 'plain queues' ? 2 : 0, value: '1' });
    await programs.sleep(4_500);
    t.is(handled, 1, 'an idle worker hears of a message, also in a new partition');
  });
