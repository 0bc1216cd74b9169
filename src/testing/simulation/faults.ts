/** Injects a seeded mix of overlapping faults and operator actions into a simulated cluster. */

import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { journalAddress } from '../../../actors/journal/contract.ts';
import type { Address } from '../../../runtime/actor.ts';
import type { SeededRandom } from '../../../runtime/simulated/random.ts';
import { FIRST_USER_PARTITION } from '../../model/ids.ts';
import { GIB, KIB, MIB } from '../../model/limits.ts';
import { THROTTLES_NAMESPACE, throttleWrites } from '../../model/metadata/throttles.ts';
import { CLOCK_FAULTS } from './clock-faults.ts';
import type { SimulatedCluster, Task } from './cluster.ts';
import { DISK_DAMAGE, damageDisk } from './disk-damage.ts';
import type { SimulatedNode } from './node.ts';

/** Starts a fault. Returns the function that ends it, or null if it has no duration. */
type Inject = (cluster: SimulatedCluster, node: SimulatedNode) => (() => void) | null;

const others = (cluster: SimulatedCluster, node: SimulatedNode): SimulatedNode[] =>
  cluster.nodes.filter((other) => other !== node);

function cutLinks({ network }: SimulatedCluster, node: SimulatedNode, peers: readonly SimulatedNode[]): () => void {
  for (const peer of peers) {
    network.cut(node.name, peer.name);
    network.cut(peer.name, node.name);
  }
  return () => network.heal();
}

/** Leaves each disk less space than the limit, but enough for the state logs. Returns the function that makes room. */
export function fillDisks({ nodes, world }: SimulatedCluster, freeBytes = 64 * MIB): () => void {
  for (const { name } of nodes) world.disk(name).resize(world.disk(name).usedBytes + freeBytes);
  return () => {
    for (const { name } of nodes) world.disk(name).resize(1_024 * GIB);
  };
}

const CHANGES = ['write', 'sync', 'truncate', 'rename', 'remove', 'syncFolder'] as const;

/** The node keeps running and its clients still reach it, but it cannot do its job. */
const PARTIAL_FAULTS = {
  'isolated node': (cluster, node) => cutLinks(cluster, node, others(cluster, node)),
  'broken link': (cluster, node) => cutLinks(cluster, node, [cluster.pick(others(cluster, node))]),
  'hung disk': ({ world }, node) => {
    let isHung = true;
    const rule = world
      .disk(node.name)
      .faults.add({ operations: CHANGES, effect: { kind: 'hang', lasts: () => isHung } });
    return () => {
      isHung = false;
      rule.remove();
    };
  },
  'failing disk': ({ world }, node) =>
    world.disk(node.name).faults.add({ operations: CHANGES, effect: { kind: 'error', code: 'EIO' } }).remove,
  'full disk': (cluster, node) => {
    const disk = () => cluster.world.disk(node.name);
    disk().resize(disk().usedBytes + cluster.pick([0, 32 * MIB]));
    return () => disk().resize(1_024 * GIB);
  },
} as const satisfies Record<string, Inject>;

const FAULTS = {
  'process crash': (cluster, node) => {
    node.crash('process');
    return () => cluster.start(node);
  },
  'power cut': (cluster, node) => {
    node.crash('power');
    return () => cluster.start(node);
  },
  // The volume refuses every write, and loses its cache when it is mounted again. The host keeps running.
  'dropped volume': (cluster, node) => {
    const repair = PARTIAL_FAULTS['failing disk'](cluster, node);
    return () => {
      node.crash('remount');
      repair();
      cluster.start(node);
    };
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
    node.killShard(cluster.world.random.below(node.shardCount));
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
      /^(catalog|raft|membership|metadata-cache|coordinator|produce)/,
    ]);
    const matching = cells.filter(({ name }) => kind.test(name));
    if (matching.length > 0) cluster.pick(matching).crashed(new Error('injected crash'), 'injected');
    return null;
  },
  ...PARTIAL_FAULTS,
  'all-disks-full': (cluster) => fillDisks(cluster),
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
  ...CLOCK_FAULTS,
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
    // Just after a power cut on all hosts, no node has loaded its metadata.
    if (partitions.length === 0) return null;
    const replicas = [node, ...others(cluster, node)].slice(0, 2 + cluster.world.random.below(2)).map(({ id }) => id);
    const command = { kind: 'move', moves: [{ partition: cluster.pick(partitions), replicas }] } as const;
    if (cluster.world.random.chance(0.3)) {
      const writes = throttleWrites({ node: node.id, send: 32 * KIB, receive: 32 * KIB });
      node.ask(
        catalogAddress(node.id),
        { type: 'writeDocuments', request: 0, namespace: THROTTLES_NAMESPACE, writes },
        () => undefined,
      );
    }
    node.ask(catalogAddress(node.id), { type: 'cluster', request: 0, command }, ({ type }) =>
      cluster.trace(`${JSON.stringify(command)}: ${type}`),
    );
    return null;
  },
} as const satisfies Record<string, Inject>;

type OverlappingFault = keyof typeof FAULTS;
export type PartialFault = keyof typeof PARTIAL_FAULTS;
export type SimulatedFault = OverlappingFault | keyof typeof DISK_DAMAGE;
export const SIMULATED_FAULTS = Object.keys({ ...FAULTS, ...DISK_DAMAGE }) as readonly SimulatedFault[];

export const isPartial = (kind: SimulatedFault): kind is PartialFault => kind in PARTIAL_FAULTS;
const isDamage = (kind: SimulatedFault): kind is keyof typeof DISK_DAMAGE => kind in DISK_DAMAGE;

/** A random part of the faults. Disk damage is rarer, because each case takes many simulated seconds. */
export const chooseFaults = (random: SeededRandom, kinds = SIMULATED_FAULTS): SimulatedFault[] =>
  kinds.filter((kind) => random.chance(isDamage(kind) ? 0.2 : 0.4));

const FAULT_MS_MAX = 5_000;

export function startFault(cluster: SimulatedCluster, kind: OverlappingFault, node: SimulatedNode): ReturnType<Inject> {
  cluster.trace(`fault: ${kind} on ${node.name}`);
  return (FAULTS[kind] as Inject)(cluster, node);
}

/** Returns once every fault has ended. `counts` receives the number of faults of each kind. */
export function* injectFaults(
  cluster: SimulatedCluster,
  kinds: readonly SimulatedFault[],
  durationMs: number,
  counts: Record<string, number> = {},
): Task {
  const { clock, random } = cluster.world;
  let active = 0;
  // Damage can lie unnoticed in old segments, so it all goes to one disk, and no other disk is wiped after it.
  let damaged: SimulatedNode | undefined;
  for (const end = clock.monotonic() + durationMs; clock.monotonic() < end; ) {
    yield* cluster.sleep(0, random.chance(0.3) ? 100 : 3_000);
    if (kinds.length === 0) continue;
    const kind = cluster.pick(kinds);
    const losesData = kind === 'wiped disk' || isDamage(kind);
    if (losesData) {
      // Losing the only intact copy loses data by design, so a disk loses data only in a healthy cluster.
      while (active > 0) yield* cluster.sleep(100);
      yield* cluster.sleep(3_000);
      if (cluster.problems.length > 0) continue;
    }
    const node = (losesData && damaged) || cluster.pick(cluster.nodes);
    counts[kind] = (counts[kind] ?? 0) + 1;
    if (isDamage(kind)) {
      damaged = node;
      yield* damageDisk(cluster, node, kind);
      continue;
    }
    const undo = startFault(cluster, kind, node);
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
