/** Keyed actors gain partitions twice, while their processes fail, freeze, end, and run code with different numbers. */
import { isDeepStrictEqual } from 'node:util';
import test from 'ava';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { REQUEST_ID } from '../../../src/model/components/actor-requests.ts';
import { textHeader } from '../../../src/records/properties.ts';
import { sized } from '../../support/long.ts';
import { ActorCluster, type Process } from '../../support/plugins/actor-cluster.ts';
import sequences from '../../support/plugins/fixtures/sequences.ts';
import { actorsIn, SequenceWorkload } from '../../support/plugins/sequences.ts';

const { ACTOR_SEED } = process.env;
const SEEDS = ACTOR_SEED ? [Number(ACTOR_SEED)] : [...Array(sized(5, 200)).keys()];
const NODES = [0, 1, 2];
const STEP_MS = 5;
const STEPS = 4_000;

type Request = Readonly<Parameters<ActorCluster['append']>>;

const codeWith = (partitions: number) => ({ ...sequences, actors: { ...sequences.actors, partitions } });

async function run(cluster: ActorCluster, steps: number, each?: (step: number) => void): Promise<void> {
  for (let step = 0; step < steps; step++) {
    cluster.elapsedMs += STEP_MS;
    each?.(step);
    await cluster.step();
  }
}

test.serial('each message is handled once and in order, and each actor ends in its new partition', async (t) => {
  t.timeout(600_000);
  for (const seed of SEEDS) {
    const replay = `ACTOR_SEED=${seed} npx ava test/simulation/plugins/actor-growth.test.ts`;
    const random = new SeededRandom(seed);
    const cluster = new ActorCluster(random);
    const workload = new SequenceWorkload(random.below(STEPS * STEP_MS));
    const first = 1 + random.below(2);
    const counts = [first, 2 * first, 6 * first] as const;
    cluster.topic('numbers', 2);
    for (const node of NODES) cluster.start(node, codeWith(first));
    await run(cluster, 200);

    const requests: Request[] = [];
    cluster.failureRate = 0.004;
    await run(cluster, STEPS, (step) => {
      if (step % 10 === 0) {
        const request = [workload.next(`key-${random.below(30)}`), [textHeader(REQUEST_ID, String(step))]] as const;
        requests.push(request);
        cluster.append(...request);
      }
      // Only its kept reply stops a repeated request from counting twice.
      if (step % 50 === 0) cluster.append(...(requests[random.below(requests.length)] as Request));
      // A key that retries gets more messages than its record can hold.
      if (step % 1_000 === 0) {
        const [key, notBefore] = [`stuck-${random.below(4)}`, cluster.time.now() + random.below(STEPS * STEP_MS)];
        for (let count = 0; count < 40; count++)
          cluster.append(workload.next(key, { notBefore, padding: 'x'.repeat(2_000) }));
      }
      const node = random.below(NODES.length);
      const process = cluster.processes[node] as Process;
      const event = random.below(400);
      // A restart mostly brings the newest code of its time, and sometimes the one before.
      const newest = Math.min(2, Math.ceil((3 * step) / STEPS - 0.3));
      if (event < 2) cluster.start(node, codeWith(counts[Math.max(0, newest - Number(random.chance(0.3)))] as number));
      else if (event < 4) {
        process.isFrozen = true;
        if (random.chance(0.7)) cluster.failOver(node, (node + 1) % NODES.length);
      } else if (event < 12) process.isFrozen = false;
      else if (event < 14) process.isLagging = !process.isLagging;
    });

    cluster.failureRate = 0;
    for (const node of NODES) cluster.start(node, codeWith(counts[2]));
    const expected = workload.expected(counts[2]);
    const actors = () => actorsIn(cluster.records('plugin.sequences.state'));
    for (let round = 0; round < 100 && !isDeepStrictEqual(actors(), expected); round++) await run(cluster, 500);
    await run(cluster, 500);
    t.deepEqual(cluster.errors, [], replay);
    t.deepEqual(actors(), expected, replay);
    t.deepEqual(cluster.records('plugin.sequences.dlq'), [], replay);
  }
});

test.serial('a source that has missed the whole move cannot route by the old number', async (t) => {
  const cluster = new ActorCluster(new SeededRandom(0));
  const workload = new SequenceWorkload(1);
  const sendToAll = (): void => {
    for (let number = 0; number < 10; number++) cluster.append(workload.next(`key-${number}`));
  };
  for (const node of [0, 1]) cluster.start(node, codeWith(1));
  sendToAll();
  await run(cluster, 500);
  cluster.failOver(1, 0);
  cluster.assign(cluster.topic('numbers'), 1);
  await run(cluster, 500);

  const lagging = cluster.processes[1] as Process;
  lagging.isLagging = true;
  cluster.start(0, codeWith(4));
  await run(cluster, 2_000);
  sendToAll();
  await run(cluster, 500);
  lagging.isLagging = false;
  await run(cluster, 2_000);
  t.deepEqual(actorsIn(cluster.records('plugin.sequences.state')), workload.expected(4));
});

test.serial('the actors keep running on their partitions while only the state topic can grow', async (t) => {
  const cluster = new ActorCluster(new SeededRandom(0));
  const workload = new SequenceWorkload(1);
  for (const [wanted, isPresent, actual] of [
    [2, false, 2],
    [4, true, 2],
    [4, false, 4],
  ] as const) {
    cluster.fullTopic = isPresent ? 'plugin.sequences.repartition' : '';
    cluster.start(0, codeWith(wanted));
    for (let number = 0; number < 10; number++) cluster.append(workload.next(`key-${number}`));
    await run(cluster, 2_000);
    t.deepEqual(actorsIn(cluster.records('plugin.sequences.state')), workload.expected(actual));
  }
});
