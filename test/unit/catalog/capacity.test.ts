/** The controller places no more replicas on a shard than its memory holds. */
import test from 'ava';
import { decideInCluster } from '../../../actors/cluster/decisions.ts';
import { Catalog } from '../../../src/core/catalog/catalog.ts';
import { Draft } from '../../../src/core/catalog/cluster/draft.ts';
import { planRebalance } from '../../../src/core/catalog/cluster/placement.ts';
import { atOnce } from '../../../src/core/catalog/cluster/steps.ts';
import { FEATURE_LEVEL } from '../../../src/model/features.ts';
import type { NodeId, PartitionId } from '../../../src/model/ids.ts';
import type { ClusterCommand, RequestedMove } from '../../../src/model/metadata/cluster-commands.ts';
import type { HeapRoom } from '../../../src/model/metadata/heap-size.ts';
import { TOPIC_DEFAULTS } from '../../../src/model/topics/topic.ts';
import { largeHeap } from '../../support/heap.ts';

const DEFAULTS = { partitions: 1, settings: TOPIC_DEFAULTS, undoKeepMs: 60_000 };
const ids = (...nodes: number[]) => nodes as NodeId[];

/** One node for each limit. The functions return the fault's message, or null. */
function clusterOf(limits: readonly (number | undefined)[], shards = 1) {
  const catalog = new Catalog();
  const rooms = new Map<number, HeapRoom>();
  const memory = { heap: largeHeap(), roomOf: (node: NodeId) => rooms.get(node) };
  let starts = 0;
  const decide = (message: object, moves: RequestedMove[] = []) => {
    const decision = decideInCluster(catalog, { request: 0, ...message } as never, DEFAULTS, 1, memory, moves);
    for (const record of decision.ok ? decision.value.records : []) catalog.apply(record);
    return decision.ok ? null : decision.fault.message;
  };
  const plan = () => atOnce(planRebalance(new Draft(catalog.shared.cluster), catalog.topics()));
  const command = (given: ClusterCommand) =>
    decide({ type: 'cluster', command: given }, given.kind === 'rebalance' ? plan() : []);
  const register = (id: number, shardReplicasMax: number | undefined) => {
    const identity = {
      id: id as NodeId,
      name: `n${id}`,
      directory: 'first',
      rack: '',
      version: '',
      featureLevel: FEATURE_LEVEL,
    };
    const shardTokens = Array.from({ length: shards }, () => String(++starts));
    const node = { ...identity, shardTokens, shardReplicasMax, endpoints: {} };
    return command({ kind: 'register', node, hostCrashed: false });
  };
  for (const [index, limit] of limits.entries()) register(index + 1, limit);
  return {
    catalog,
    rooms,
    write: (namespace: string, key: string, json: string | null) =>
      decide({ type: 'writeDocuments', namespace, writes: [{ key, json }] }),
    command,
    register,
    create: (name: string, partitions: number, replicas = 0, assignments?: NodeId[][]) =>
      decide({ type: 'create', name, partitions, settings: { replicas }, onDemand: false, assignments }),
    alter: (name: string, given: object) => decide({ type: 'alter', name, settings: {}, ...given }),
    remove: (name: string) => decide({ type: 'remove', name }),
    keep: (name: string) => decide({ type: 'remove', name, keep: { id: name, at: 0, messages: 1, bytes: 1 } }),
    move: (name: string, index: number, ...replicas: number[]) => {
      const partition = catalog.topic(name)?.partitions[index] as PartitionId;
      return command({ kind: 'move', moves: [{ partition, replicas: ids(...replicas) }] });
    },
  };
}

test('topics and partitions are refused beyond the limit of the smallest node, until others are deleted', (t) => {
  const { catalog, create, alter, remove } = clusterOf([100, 10, 100]);
  t.is(create('a', 6), null);
  t.regex(create('b', 5) ?? '', /^a shard of node 2 would have 11 replicas, but has memory for 10; raise/);
  t.is(catalog.topic('b'), undefined);
  t.is(create('b', 4), null);
  t.regex(alter('b', { partitions: 5 }) ?? '', /node 2 would have 11/);
  t.is(remove('a'), null);
  t.is(alter('b', { partitions: 10 }), null);
});

test('the limit applies to each shard', (t) => {
  const { create } = clusterOf([3, 3], 2);
  t.is(create('even', 6, 2), null);
  const alternating = Array.from({ length: 8 }, (_, index) => ids(1 + (index % 2)));
  t.regex(clusterOf([3, 3], 2).create('skewed', 8, 0, alternating) ?? '', /would have 4 replicas/);
});

test('a higher replication factor and queued moves count', (t) => {
  const { create, alter, move } = clusterOf([4, 4, 4]);
  t.is(
    create(
      'a',
      6,
      0,
      ids(1, 1, 1, 1, 2, 2).map((node) => [node]),
    ),
    null,
  );
  t.regex(alter('a', { settings: { replicas: 3 } }) ?? '', /would have 6 replicas/);
  t.regex(move('a', 4, 1) ?? '', /node 1 would have 5/);
  t.is(move('a', 0, 3), null);
  t.is(move('a', 4, 1), null);
  t.regex(move('a', 5, 1) ?? '', /node 1 would have 5/);
});

test('a rebalance, a drain and a removal need room on the nodes that receive replicas', (t) => {
  const { command, create, register } = clusterOf([10, 2]);
  t.is(create('a', 8, 0, new Array(8).fill(ids(1))), null);
  const [node] = ids(1) as [NodeId];
  t.regex(command({ kind: 'rebalance', dryRun: false }) ?? '', /node 2 would have 4/);
  t.regex(command({ kind: 'drain', node, cancel: false }) ?? '', /node 2 would have 8/);
  t.regex(command({ kind: 'removeNode', node }) ?? '', /node 2 would have 8/);
  t.is(register(2, 8), null);
  t.is(command({ kind: 'drain', node, cancel: false }), null);
});

test('a node over its limit blocks only the changes that add to it', (t) => {
  const { create, alter, move, register } = clusterOf([10, 10]);
  t.is(create('a', 8, 0, new Array(8).fill(ids(1))), null);
  t.is(register(1, 4), null);
  t.is(alter('a', { settings: { retentionMs: 60_000 } }), null);
  t.is(create('b', 1, 0, [ids(2)]), null);
  t.is(move('a', 0, 2), null);
  t.regex(create('c', 1, 0, [ids(1)]) ?? '', /node 1 would have 8/);
});

test('kept topics are given up, oldest first, before a topic is refused', (t) => {
  const { catalog, create, keep } = clusterOf([10, 10, 10]);
  const kept = () => [...catalog.keptTopics()].map(({ name }) => name);
  for (const name of ['a', 'b', 'c']) create(name, 3);
  for (const name of ['b', 'a', 'c']) t.is(keep(name), null);
  t.regex(create('d', 11) ?? '', /would have 11 replicas/);
  t.deepEqual(kept(), ['b', 'a', 'c']);
  t.is(create('d', 4), null);
  t.deepEqual(kept(), ['a', 'c']);
});

test('an old registration has no limit', (t) => {
  t.is(clusterOf([undefined, undefined]).create('a', 10_000), null);
});

test('the other state of a node leaves less room for replicas', (t) => {
  const { create, rooms } = clusterOf([100, 100, 100]);
  rooms.set(3, { replicasMax: 5, metadataBytesMax: 1e9 });
  t.regex(create('a', 6) ?? '', /node 3 would have 6 replicas, but has memory for 5/);
  t.is(create('a', 5), null);
});

test('a node without room for metadata stops additions, but no change or deletion', (t) => {
  const { create, alter, remove, write, rooms } = clusterOf([100, 100, 100]);
  create('a', 1);
  write('schemas', 'old', '1');
  rooms.set(2, { replicasMax: 100, metadataBytesMax: 0 });
  for (const refusal of [
    create('b', 1),
    alter('a', { partitions: 2 }),
    write('schemas', 'new', '1'),
    write('schemas', 'old', '1'.repeat(2_000)),
  ])
    t.regex(refusal ?? '', /^metadata memory is full/);
  for (const accepted of [
    alter('a', { settings: { retentionMs: 1_000 } }),
    write('schemas', 'old', '10'),
    write('alerts', 'state', '{}'),
    write('schemas', 'old', null),
    remove('a'),
  ])
    t.is(accepted, null);
});
