/** Queues on three simulated nodes under faults. QUEUE_SEEDS=FIRST-LAST chooses the seeds, and QUEUE_TRACE=1 prints a trace. */
import test from 'ava';
import type { NodeInit } from '../../../actors/node.ts';
import { SimulatedCluster, type Task } from '../../../src/testing/simulation/cluster.ts';
import { injectFaults, SIMULATED_FAULTS } from '../../../src/testing/simulation/faults.ts';
import { sized } from '../../support/long.ts';
import { bindingWorkload } from './bindings.ts';
import { Broker } from './broker.ts';
import { delayWorkload } from './delays.ts';
import { leaseWorkload } from './leases.ts';

const CALM_MS = 6_000;
const FAULTS_MS = 15_000;
const RUN_MS_MAX = 180_000;
/** The chance that a coordinator crashes just before it writes a record of this type, or of this type after another. */
const CRASH_POINTS: Readonly<Record<string, number>> = { moveFinished: 0.1, relocated: 0.3, 'unfollowed window': 0.5 };

/** Random faults rarely fall between the two writes of one operation, so these places get crashes of their own. */
function withCrashPoints(init: NodeInit, chance: (probability: number) => boolean): NodeInit {
  let previous = '';
  const encode = (value: unknown): Uint8Array => {
    const type = (value as { type?: string }[])[2]?.type ?? '';
    const probability = CRASH_POINTS[type] ?? CRASH_POINTS[`${previous} ${type}`];
    previous = type;
    if (probability !== undefined && chance(probability)) throw new Error(`injected crash before ${type}`);
    return init.codec.encode(value);
  };
  return { ...init, codec: { ...init.codec, encode } };
}

/** Adds the number of messages that each workload has checked to `checked`. */
function* run(broker: Broker, checked: number[]): Task {
  const { cluster } = broker;
  // Decompression makes routing lag behind the confirms.
  const routed = { compression: 'gzip', keepUnconsumed: true, retentionMs: 1_000, segmentMs: 1_000 } as const;
  const workloads = [
    leaseWorkload(broker, yield* broker.createTopic('shared'), yield* broker.createTopic('shared.dlq'), false),
    leaseWorkload(broker, yield* broker.createTopic('indexed'), yield* broker.createTopic('indexed.dlq'), true),
    bindingWorkload(broker, yield* broker.createTopic('routed', routed)),
    delayWorkload(broker, yield* broker.createTopic('delayed')),
  ];
  function* count(workload: Task<number>): Task {
    checked.push(yield* workload);
  }
  for (const workload of workloads) cluster.spawn(count(workload));
  yield* cluster.sleep(CALM_MS);
  yield* injectFaults(
    cluster,
    ['process crash', ...SIMULATED_FAULTS.filter(() => cluster.world.random.chance(0.4))],
    FAULTS_MS,
  );
  broker.stopping = true;
  while (checked.length < workloads.length) yield* cluster.sleep(100);
}

const [first = 1, last = first] = (process.env.QUEUE_SEEDS ?? `1-${sized(2, 30)}`).split('-').map(Number);

for (let seed = first; seed <= last; seed++) {
  test.serial(`queues keep their guarantees under faults (QUEUE_SEEDS=${seed})`, (t) => {
    const cluster: SimulatedCluster = new SimulatedCluster({
      seed,
      trace: process.env.QUEUE_TRACE ? console.log : undefined,
      adjustInit: (init) =>
        withCrashPoints(init, (probability) => !broker.stopping && cluster.world.random.chance(probability)),
    });
    const broker = new Broker(cluster);
    const checked: number[] = [];
    cluster.runUntil(() => cluster.problems.length === 0, RUN_MS_MAX, 'the cluster to form');
    cluster.runUntil(cluster.spawn(run(broker, checked)), RUN_MS_MAX, 'the workloads to finish');
    t.deepEqual(cluster.violations.slice(0, 3), []);
    t.true(Math.min(...checked) > 0);
  });
}
