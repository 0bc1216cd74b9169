/**
 * After the random faults, all disks fill under the writers of every protocol. Its consumers must still make progress.
 *
 * The check fills the disks while writers are busy, lets the clients consume and delete, and then makes room again. The
 * run fails if a client needs more than 20 s for those steps, if a writer's message is accepted meanwhile, or if a writer
 * does not resume afterwards. The same check runs in those seeds of `partitions` that drew the fault `all-disks-full`.
 */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { checkFullDisks, type DiskUser, partitionUser } from '../../../src/testing/simulation/full-disks.ts';
import { amqp } from '../amqp/workload.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { mqtt } from '../mqtt/workload.ts';
import { rocketmq } from '../rocketmq/workload.ts';
import { transactions } from '../transactions/workload.ts';
import { amqpUser, jobUser, kafkaUser, mqttUser, queueUser, rocketmqUser } from './users.ts';

const PROTOCOLS = [amqp, mqtt, rocketmq, transactions];
const MARK = 'full-disks: consumed and deleted';

export function* allUsers(run: Run): Task<DiskUser[]> {
  return [
    yield* partitionUser(run.cluster),
    yield* amqpUser(run),
    yield* jobUser(run),
    yield* queueUser(run),
    yield* mqttUser(run, 1),
    yield* mqttUser(run, 2),
    yield* rocketmqUser(run),
    yield* kafkaUser(run),
  ];
}

/** The node starts on a full disk. Its successors take over partitions whose last batches may not be committed. */
export function* restartOne({ cluster }: Run): Task {
  const node = cluster.pick(cluster.nodes);
  node.crash('process');
  yield* cluster.sleep(3_000);
  cluster.start(node);
}

export const fullDisks: ClusterWorkload = {
  name: 'full-disks',
  settings: Object.assign({}, ...PROTOCOLS.map(({ settings }) => settings)),
  listeners: PROTOCOLS.flatMap(({ listeners = [] }) => listeners),
  actors: /^(queue-coordinator|scheduler|janitor)\//,
  crashPoints: {},
  marks: [MARK],
  *start(run) {
    const users = yield* allUsers(run);
    function* check(): Task {
      while (!run.stopping) yield* run.cluster.sleep(500);
      yield* run.cluster.sleep(3_000);
      yield* run.expectAll('the cluster did not recover', () => run.cluster.problems);
      yield* checkFullDisks(run.cluster, users, run.random.chance(0.5) ? { disturb: () => restartOne(run) } : {});
      run.mark(MARK);
    }
    return { 'clients of full disks': check() };
  },
};
