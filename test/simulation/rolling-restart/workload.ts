/**
 * The rolling restart. Clients of all five protocols use one node, while the others restart, take their leaderships back,
 * exchange replicas and leave. No client may see a loss, a repeat, a reordering, an error or a long pause.
 */
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { ALL_COORDINATORS } from '../../../actors/mqtt/contract.ts';
import { RETURN_MS_MAX } from '../../../actors/queue-coordinator/contract.ts';
import type { OperatorCommand } from '../../../src/model/metadata/cluster-commands.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { amqp } from '../amqp/workload.ts';
import type { Run } from '../cluster/run.ts';
import type { ClusterWorkload } from '../cluster/workload.ts';
import { mqtt } from '../mqtt/workload.ts';
import { rocketmq } from '../rocketmq/workload.ts';
import { transactions } from '../transactions/workload.ts';
import { amqpClients } from './amqp.ts';
import { leasingClients } from './leases.ts';
import { mqttClients } from './mqtt.ts';

const STEPS = ['stop', 'start', 'return of leaderships', 'move', 'rebalance', 'removal'] as const;
const PROTOCOLS = ['native', 'Kafka', 'AMQP', 'MQTT', 'RocketMQ'];

export const rollingRestart: ClusterWorkload = {
  name: 'rolling-restart',
  settings: { 'kafka.enabled': true, 'amqp.enabled': true, 'mqtt.enabled': true, 'rocketmq.enabled': true },
  listeners: [transactions, amqp, mqtt, rocketmq].flatMap(({ listeners = [] }) => listeners),
  actors: /^$/,
  crashPoints: {},
  marks: [...STEPS, ...PROTOCOLS.map((name) => `${name} message`)].map((mark) => `rolling restart: ${mark}`),
  maintenance: { nodes: 4, perform },
  *start(run) {
    run.home = run.pickNode();
    yield* run.cluster.sleep(0, 500);
    return { clients: run.all([...amqpClients(run), ...mqttClients(run), ...leasingClients(run)]) };
  },
};

function* perform(run: Run): Task {
  const { cluster } = run;
  const home = run.pickNode();
  const others = cluster.nodes.filter((node) => node !== home);
  const isSettled = (): boolean => cluster.problems.length === 0;

  function* step(name: (typeof STEPS)[number], act: () => void, isDone = isSettled): Task {
    run.isBusy = name !== 'start';
    yield* cluster.sleep(20, 60);
    cluster.trace(`maintenance: ${name}`);
    act();
    yield* cluster.sleep(30, 120);
    run.isBusy = false;
    do yield* cluster.sleep(0, 200);
    while (!isDone());
    run.mark(`rolling restart: ${name}`);
  }
  const order = (command: OperatorCommand) => (): void =>
    home.ask(catalogAddress(home.id), { type: 'cluster', request: 0, command }, ({ type }) =>
      cluster.trace(`${command.kind}: ${type}`),
    );

  for (const node of others) {
    const stop = (): void => node.stop((isClean) => run.check(isClean, `${node.name} did not stop cleanly`));
    yield* step('stop', stop, () => !node.up);
    yield* step('start', () => cluster.start(node));
    yield* step('return of leaderships', order({ kind: 'preferLeaders', partitions: null }));
  }
  const moves = ALL_COORDINATORS.map((partition) => ({ partition, replicas: others.map(({ id }) => id) }));
  yield* step('move', order({ kind: 'move', moves }));
  yield* step('rebalance', order({ kind: 'rebalance', dryRun: false }));
  const leaver = cluster.pick(others);
  const isRemoved = (): boolean => cluster.state.nodes.get(leaver.id)?.state === 'removed';
  yield* step('removal', order({ kind: 'removeNode', node: leaver.id }), isRemoved);
  leaver.crash('process');
  // What a successor has kept for a client would be released by now if the client had not returned.
  if (run.random.chance(0.3)) yield* cluster.sleep(RETURN_MS_MAX + 1_000);
}
