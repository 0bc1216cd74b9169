/**
 * Faults that take a stopped node's disk back in time. Each is staged so that the damage matters: a third node misses
 * some writes, and returns together with the damaged node before the only intact one does.
 */
import type { DiskBackup } from '../../../runtime/simulated/tree.ts';
import { nodesOf } from '../../model/metadata/cluster.ts';
import type { SimulatedCluster, Task } from './cluster.ts';
import type { SimulatedNode } from './node.ts';

/** Prepares the damage while the node is healthy, and returns the function that does it once the node is down. */
type Damage = (cluster: SimulatedCluster, node: SimulatedNode) => Task<() => string>;

/** Longer than the flush interval of the `interval` topic, because a mark covers only what is fsynced. */
const LAST_MARK_MS = 700;
const HEALING_MS_MAX = 60_000;

/** A file or folder of the broker. Each kind is equally likely, whatever the number of partitions. */
function pickPath(cluster: SimulatedCluster, backup: DiskBackup, withFolders: boolean): string {
  const files = [...backup.keys()];
  const folders = files.flatMap((path) => (path.includes('/') ? [path.slice(0, path.lastIndexOf('/'))] : []));
  const paths = withFolders ? [...files, ...folders, 'partitions'] : files;
  const kindOf = (path: string): string => path.replace(/[\d-]+/g, '');
  const kind = cluster.pick([...new Set(paths.map(kindOf))]);
  return cluster.pick(paths.filter((path) => kindOf(path) === kind));
}

/** A position among the bytes in use, since journal files are mostly preallocated. */
function pickPosition(cluster: SimulatedCluster, node: SimulatedNode, path: string): number {
  const used = cluster.world.disk(node.name).peek(path).findLastIndex(Boolean) + 1;
  const { random } = cluster.world;
  return random.chance(0.5) ? random.below(used + 1) : Math.max(0, used - 1 - random.below(300));
}

const immediately = (damage: (cluster: SimulatedCluster, node: SimulatedNode) => string): Damage =>
  function* (cluster, node) {
    yield* cluster.sleep(0);
    return () => damage(cluster, node);
  };

export const DISK_DAMAGE = {
  *'restored backup'(cluster, node) {
    node.crash('process');
    const restore = node.backUp();
    cluster.start(node);
    yield* untilHealthy(cluster);
    return () => {
      restore();
      return 'the data folder';
    };
  },
  *'rolled-back file'(cluster, node) {
    const backup = cluster.world.disk(node.name).backUp();
    yield* cluster.sleep(0, 2_000);
    return () => {
      const disk = cluster.world.disk(node.name);
      const path = pickPath(cluster, disk.backUp(), true);
      disk.restore(backup, path);
      return path;
    };
  },
  'deleted file': immediately((cluster, node) => {
    const disk = cluster.world.disk(node.name);
    const path = pickPath(cluster, disk.backUp(), true);
    disk.restore(new Map(), path);
    return path;
  }),
  'truncated file': immediately((cluster, node) => {
    const disk = cluster.world.disk(node.name);
    const path = pickPath(cluster, disk.backUp(), false);
    const length = pickPosition(cluster, node, path);
    disk.cut(path, length);
    return `${path} at ${length}`;
  }),
  'flipped bit': immediately((cluster, node) => {
    const disk = cluster.world.disk(node.name);
    const path = pickPath(cluster, disk.backUp(), false);
    const position = pickPosition(cluster, node, path);
    disk.flip(path, position, cluster.world.random.below(8));
    return `${path} at ${position}`;
  }),
} as const satisfies Record<string, Damage>;

/** The cluster must be healthy, and is healthy again afterwards. */
export function* damageDisk(cluster: SimulatedCluster, node: SimulatedNode, kind: keyof typeof DISK_DAMAGE): Task {
  const damage = yield* DISK_DAMAGE[kind](cluster, node);
  const others = cluster.nodes.filter((other) => other !== node);
  const absent = cluster.pick(others);
  // A pair would shrink to the damaged node, which would then be the only one to acknowledge.
  const isInPair = [...cluster.state.groups.values()].some(
    (group) => nodesOf(group).length < 3 && nodesOf(group).includes(node.id),
  );
  if (!isInPair && cluster.world.random.chance(0.8)) {
    absent.crash('process');
    yield* cluster.sleep(1_000, 3_000);
    for (const other of others) other.crash('process');
    yield* cluster.sleep(LAST_MARK_MS);
  }
  if (cluster.world.random.chance(0.5)) yield (resume) => node.stop(resume);
  else node.crash('process');
  cluster.trace(`fault: ${kind} on ${node.name}: ${damage()}`);
  cluster.start(node);
  cluster.start(absent);
  yield* cluster.sleep(0, 4_000);
  for (const other of others) cluster.start(other);
  yield* untilHealthy(cluster);
}

function* untilHealthy(cluster: SimulatedCluster): Task {
  yield* cluster.sleep(1_000);
  for (let waitedMs = 0; cluster.problems.length > 0; waitedMs += 100) {
    if (waitedMs === HEALING_MS_MAX) cluster.violate(`no recovery from a damaged disk; ${cluster.problems.join('; ')}`);
    yield* cluster.sleep(100);
  }
}
