/** Injects a seeded mix of overlapping faults and operator actions into a simulated cluster. */

import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { journalAddress } from '../../../actors/journal/contract.ts';
import type { Address } from '../../../runtime/actor.ts';
import { FIRST_USER_PARTITION } from '../../model/ids.ts';
import type { SimulatedCluster, Task } from './cluster.ts';
import type { SimulatedClusterNode } from './node.ts';

/** Starts a fault. Returns the function that ends it, or null if it has no duration. */
type Inject = (cluster: SimulatedCluster, node: SimulatedClusterNode) => (() => void) | null;

const others = (cluster: SimulatedCluster, node: SimulatedClusterNode): SimulatedClusterNode[] =>
  cluster.nodes.filter((other) => other !== node);

const FAULTS = {
  'process crash': (cluster, node) => {
    node.crash('process');
    return () => cluster.start(node);
  },
  'power cut': (cluster, node) => {
    node.crash('power');
    return () => cluster.start(node);
  },
  'power cut on all hosts': (cluster) => {
    for (const node of cluster.nodes) node.crash('power');
    return () => cluster.nodes.map((node) => cluster.start(node));
  },
  'wiped disk': (cluster, node) => {
    node.wipe();
    return () => cluster.start(node);
  },
  'shard crash': (cluster, node) => {
    node.killShard(cluster.world.random.below(2));
    return null;
  },
  'actor crash': (cluster, node) => {
    const cells = node.shards
      .flatMap((shard) => [...shard.router.cells.values()])
      .filter(({ context }) => context !== null);
    const kind = cluster.pick([
      /^partition/,
      /^partition/,
      /^replica/,
      /^(catalog|raft|membership|metadata-cache|coordinator)/,
    ]);
    const matching = cells.filter(({ name }) => kind.test(name));
    if (matching.length > 0) cluster.pick(matching).crashed(new Error('injected crash'), 'injected');
    return null;
  },
  'isolated node': (cluster, node) => {
    for (const other of others(cluster, node)) {
      cluster.network.cut(node.name, other.name);
      cluster.network.cut(other.name, node.name);
    }
    return () => cluster.network.heal();
  },
  'one-way partition': (cluster, node) => {
    cluster.network.cut(node.name, cluster.pick(others(cluster, node)).name);
    return () => cluster.network.heal();
  },
  'message loss': ({ network }) => {
    Object.assign(network, { loss: 0.03, duplication: 0.03, latencyMsMax: 60 });
    return () => Object.assign(network, { loss: 0, duplication: 0, latencyMsMax: 1 });
  },
  'slow disk': ({ world }, node) =>
    world.disk(node.name).faults.add({ operations: ['write', 'sync'], effect: { kind: 'slow', ms: 300 } }).remove,
  'write error': ({ world }, node) =>
    world
      .disk(node.name)
      .faults.add({ operations: ['write', 'sync'], effect: { kind: 'error', code: 'EIO' }, times: 1 }).remove,
  'clean restart': (cluster, node) => {
    node.stop(() => undefined);
    return () => {
      node.crash('process');
      cluster.start(node);
    };
  },
  // Flushes make partitions without a quorum write checkpoints.
  'forced flushes': (cluster) => {
    let isActive = true;
    const flush = (): void => {
      for (const { id, shards } of cluster.nodes)
        for (const { router, shard } of shards)
          router.send(journalAddress(id, shard) as Address, { type: 'hurry' }, journalAddress(id, shard) as Address);
      if (isActive) cluster.world.clock.after(400, flush);
    };
    flush();
    return () => {
      isActive = false;
    };
  },
  'partition move': (cluster, node) => {
    const partitions = [...cluster.state.assignments.keys()].filter((partition) => partition >= FIRST_USER_PARTITION);
    const replicas = [node, ...others(cluster, node)].slice(0, 2 + cluster.world.random.below(2)).map(({ id }) => id);
    const command = { kind: 'move', moves: [{ partition: cluster.pick(partitions), replicas }] } as const;
    node.ask(catalogAddress(node.id), { type: 'cluster', request: 0, command }, ({ type }) =>
      cluster.trace(`${JSON.stringify(command)}: ${type}`),
    );
    return null;
  },
} as const satisfies Record<string, Inject>;

export type SimulatedFault = keyof typeof FAULTS;
export const SIMULATED_FAULTS = Object.keys(FAULTS) as readonly SimulatedFault[];

const FAULT_MS_MAX = 5_000;

/** Returns once every fault has ended. `counts` receives the number of faults of each kind. */
export function* injectFaults(
  cluster: SimulatedCluster,
  kinds: readonly SimulatedFault[],
  durationMs: number,
  counts: Record<string, number> = {},
): Task {
  const { clock, random } = cluster.world;
  let active = 0;
  for (const end = clock.monotonic() + durationMs; clock.monotonic() < end; ) {
    yield* cluster.sleep(0, random.chance(0.3) ? 100 : 3_000);
    if (kinds.length === 0) continue;
    const kind = cluster.pick(kinds);
    if (kind === 'wiped disk') {
      // Losing the only intact copy loses data by design, so a disk is wiped only in a healthy cluster.
      while (active > 0) yield* cluster.sleep(100);
      yield* cluster.sleep(3_000);
      if (cluster.problems.length > 0) continue;
    }
    const node = cluster.pick(cluster.nodes);
    cluster.trace(`fault: ${kind} on ${node.name}`);
    counts[kind] = (counts[kind] ?? 0) + 1;
    const undo = (FAULTS[kind] as Inject)(cluster, node);
    if (undo === null) continue;
    active++;
    clock.after(random.between(1, random.chance(0.3) ? 300 : FAULT_MS_MAX), () => {
      cluster.trace(`fault ends: ${kind} on ${node.name}`);
      active--;
      undo();
    });
  }
  while (active > 0) yield* cluster.sleep(100);
}
