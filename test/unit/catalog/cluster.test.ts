/** The controller's decisions: placement, failover, shrinking, lost disks and feature levels. */
import test from 'ava';
import { applyCommand } from '../../../src/core/catalog/cluster/commands.ts';
import { Draft } from '../../../src/core/catalog/cluster/draft.ts';
import { finalGroup, place, planRebalance } from '../../../src/core/catalog/cluster/placement.ts';
import { Reconciler } from '../../../src/core/catalog/cluster/reconciler.ts';
import { atOnce } from '../../../src/core/catalog/cluster/steps.ts';
import { Absences, nodeOfServer, wantedVoters } from '../../../src/core/catalog/cluster/voters.ts';
import { FEATURE_LEVEL, PREVIOUS_LEVEL, tooOldToJoin } from '../../../src/model/features.ts';
import type { NodeId, PartitionId } from '../../../src/model/ids.ts';
import {
  ClusterState,
  type NodeRegistration,
  type PartitionAssignment,
  type PartitionGroup,
  type StorageClass,
} from '../../../src/model/metadata/cluster.ts';

const plan = (draft: Draft) =>
  atOnce(
    planRebalance(draft, [{ partitions: [...draft.base.assignments.keys()].filter((partition) => partition >= 64) }]),
  );
const ids = (...nodes: number[]) => nodes as NodeId[];

/** One node per letter of `racks`, and 60 partitions. `group` is the one that node 1 prefers to lead. */
function controller(racks: string, replicas: number, storage: StorageClass = 'fsync') {
  const state = new ClusterState();
  const reconciler = new Reconciler();
  const world = { now: 0, down: [] as number[], cutOff: 0 };
  const change = <T>(edit: (draft: Draft) => T) => {
    const draft = new Draft(state);
    const result = edit(draft);
    for (const record of draft.finish()) state.apply(record);
    return result;
  };
  const reconcile = (changes: Partial<typeof world> = {}) => {
    const { now, down, cutOff } = Object.assign(world, changes);
    change((draft) =>
      reconciler.reconcile(draft, {
        controller: 3 as NodeId,
        now,
        failureTimeoutMs: 1_000,
        mayForm: true,
        impairmentOf: () => undefined,
        setAsideBy: () => undefined,
        isConfirmed: () => true,
        defaultPartitions: () => ids(...Array.from({ length: 30 }, (_, index) => 64 + index)) as never,
        isAlive: ({ id }) => !down.includes(id),
        reaches: (from, to) => from !== cutOff && to !== cutOff,
      }),
    );
  };
  const register = (id: number, given: Partial<NodeRegistration> = {}) => {
    const identity = { id: id as NodeId, name: `n${id}`, directory: 'first', rack: racks[id - 1] ?? 'a' };
    const node = {
      ...identity,
      shardTokens: [String(state.info.version)],
      version: '',
      featureLevel: PREVIOUS_LEVEL,
      endpoints: {},
      ...given,
    };
    return change((draft) => applyCommand(draft, { kind: 'register', node, hostCrashed: false }));
  };
  for (let node = 1; node <= racks.length; node++) register(node);
  reconcile();
  const partitions = Array.from({ length: 60 }, (_, index) => (64 + index) as PartitionId);
  change((draft) => place(draft, partitions, replicas, storage));
  const groups = () => partitions.map((partition) => state.groupOf(partition) as PartitionGroup);
  const group = () => groups().find(({ replicas: [first, second] }) => first === 1 && second === 2) as PartitionGroup;
  const progress = (nodes: NodeId[], version = group().version) =>
    change((draft) =>
      applyCommand(draft, { kind: 'groupProgress', group: group().id, version, inSync: nodes, caughtUp: nodes }),
    );
  return { state, change, reconcile, register, groups, group, progress };
}

test('replicas span the racks and leaders are spread evenly', (t) => {
  const { state, groups } = controller('aabbcc', 3);
  for (const { replicas } of groups()) t.is(new Set(replicas.map((node) => state.nodes.get(node)?.rack)).size, 3);
  for (const node of state.nodes.keys()) t.is(groups().filter(({ leader }) => leader === node).length, 10);
});

test('a new partition has a higher leader epoch than any before it, whichever group it joins', (t) => {
  const { state, change, reconcile } = controller('abc', 3);
  reconcile({ now: 10_000, down: [1] });
  reconcile({ now: 20_000, down: [] });
  const epochOf = (partition: PartitionId) => state.placementOf(partition)?.epoch ?? -1;
  const highest = Math.max(...[...state.assignments.keys()].map(epochOf));
  const added = Array.from({ length: 6 }, (_, index) => (200 + index) as PartitionId);
  change((draft) => place(draft, added, 3, 'fsync'));
  t.true(added.every((partition) => epochOf(partition) > highest));
});

for (const racks of ['aaaabbbbcccc', 'aaaaaabbbbbb', 'abcabc', 'aaaaaaaaaaaa'])
  test(`every node of the racks ${racks} gets the same load, from placement and from a rebalance`, (t) => {
    const { state, change, groups } = controller(racks, 3);
    const loads = (layouts: (readonly NodeId[])[]) => {
      const counts = (nodes: unknown[]) => [
        ...new Set([...state.nodes.keys()].map((id) => nodes.filter((node) => node === id).length)),
      ];
      return { leaders: counts(layouts.map(([leader]) => leader)), replicas: counts(layouts.flat()) };
    };
    const even = { leaders: [60 / racks.length], replicas: [180 / racks.length] };
    const placed = loads(groups().map(({ replicas }) => replicas));
    t.deepEqual(placed.leaders, even.leaders);
    // Placement also makes up for the state logs that are already there.
    t.true(
      placed.replicas.every((count) => Math.abs(count - 180 / racks.length) <= 2),
      String(placed.replicas),
    );
    change((draft) => applyCommand(draft, { kind: 'move', moves: plan(draft) }));
    const topics = [...state.assignments.values()].filter(({ partition }) => partition >= 64);
    t.deepEqual(loads(topics.map((assignment) => finalGroup(new Draft(state), assignment).replicas)), even);
  });

test('there is one voter below three nodes, then three, and five from seven nodes', (t) => {
  t.deepEqual(
    [1, 2, 3, 6, 7].map((nodes) => wantedVoters(controller('a'.repeat(nodes), 1).state, []).length),
    [1, 1, 3, 3, 5],
  );
});

const votersOf = (state: ClusterState, current: number[], absent: NodeId[] = []): number[] =>
  wantedVoters(
    state,
    current.map((node) => `${node}:first`),
    absent,
  )
    .map(nodeOfServer)
    .sort();

test('voters spread over the racks, but never onto a node that is down', (t) => {
  const { state, reconcile } = controller('aaabc', 3);
  t.deepEqual(votersOf(state, [1, 2, 3]), [1, 4, 5]);
  t.deepEqual(votersOf(state, [1, 2, 3, 4]), [1, 4, 5]);
  t.deepEqual(votersOf(state, [3, 4, 5]), [3, 4, 5]);
  reconcile({ down: [4, 5] });
  t.deepEqual(votersOf(state, [1, 2, 3]), [1, 2, 3]);
});

test('a voter is replaced after a minute of absence, if another node is up', (t) => {
  const { state, reconcile } = controller('aaaa', 3);
  const absences = new Absences();
  reconcile({ down: [2] });
  for (const now of [0, 59_999]) t.deepEqual(votersOf(state, [1, 2, 3], absences.update(state, now)), [1, 2, 3]);
  t.deepEqual(votersOf(state, [1, 2, 3], absences.update(state, 60_000)), [1, 3, 4]);
  reconcile({ down: [2, 4] });
  t.deepEqual(votersOf(state, [1, 2, 3], absences.update(state, 60_000)), [1, 2, 3]);
  reconcile({ down: [] });
  t.deepEqual(votersOf(state, [1, 3, 4], absences.update(state, 61_000)), [1, 3, 4]);
});

test('partitions with the default replica count grow with the cluster, and a later move to one node stands', (t) => {
  const { state, change, register, reconcile } = controller('a', 1);
  const replicasOf = (partition: number): number =>
    change((draft) => finalGroup(draft, state.assignments.get(partition as PartitionId) as never).replicas.length);
  for (const node of [2, 3]) {
    register(node);
    reconcile();
    t.deepEqual([1, 64, 93, 94].map(replicasOf), [node, node, node, 1]);
  }
  change((draft) => applyCommand(draft, { kind: 'move', moves: [{ partition: 64 as PartitionId, replicas: ids(2) }] }));
  reconcile();
  t.is(replicasOf(64), 1);
});

for (const failure of [{ down: [1] }, { cutOff: 1 }]) {
  test(`a leader is replaced after ${JSON.stringify(failure)}, and returns after 30 s in sync`, (t) => {
    const { group, reconcile, progress } = controller('aaa', 3);
    const { epoch } = group();
    reconcile(failure);
    t.like(group(), { leader: 2, members: [1, 2, 3] });
    t.true(group().epoch > epoch);
    reconcile({ down: [], cutOff: 0 });
    progress(ids(1, 2, 3));
    reconcile();
    reconcile({ now: 29_000 });
    t.is<unknown, unknown>(group().leader, 2);
    reconcile({ now: 30_000 });
    t.is<unknown, unknown>(group().leader, 1);
  });
}

test('two replicas shrink to the survivor, and the other returns through a joint phase', (t) => {
  const { group, reconcile, progress } = controller('aaa', 2);
  reconcile({ down: [1] });
  t.deepEqual(group().members, ids(1, 2), 'the survivor must first apply the record of the failure');
  reconcile();
  t.deepEqual(group().members, ids(2));
  reconcile({ down: [] });
  t.is(group().target, null);
  const stale = group().version;
  progress(ids(1, 2));
  reconcile();
  progress(ids(1, 2), stale);
  t.deepEqual([group().members, group().target], [ids(2), ids(1, 2)]);
  progress(ids(1, 2));
  t.deepEqual([group().members, group().target], [ids(1, 2), null]);
});

test('three replicas never shrink, and two do not shrink to one that lost its disk', (t) => {
  const three = controller('aaa', 3);
  three.reconcile({ down: [1, 2] });
  three.reconcile();
  t.is(three.group().members.length, 3);
  const two = controller('aaa', 2);
  two.register(1, { directory: 'second' });
  two.reconcile({ down: [2] });
  two.reconcile();
  t.like(two.group(), { members: [1, 2], rebuilding: [1], leader: 2 });
});

test('after two lost disks, only groups that do not fsync recover on their own', (t) => {
  for (const storage of ['fsync', 'interval', 'memory'] as const) {
    const { group, reconcile, register } = controller('aaa', 3, storage);
    for (const node of [1, 2]) register(node, { directory: 'second' });
    reconcile();
    t.is(group().unclean, storage !== 'fsync');
  }
});

test('the partitions of a topic reach every shard of every node, also if they are added later', (t) => {
  for (const [racks, shards] of [
    ['aa', 2],
    ['aa', 4],
    ['aaa', 1],
    ['aaa', 3],
    ['aaaa', 2],
    ['aaaa', 4],
  ] as const) {
    const { state, change, register, reconcile } = controller(racks, 2);
    for (let node = 1; node <= racks.length; node++) register(node, { shardTokens: [...'abcd'.slice(0, shards)] });
    reconcile();
    const partitions = Array.from({ length: racks.length * shards }, (_, index) => (201 + index) as PartitionId);
    change((draft) => place(draft, partitions.slice(0, 1), 2, 'fsync'));
    const existing = [state.assignments.get(201 as PartitionId) as PartitionAssignment];
    change((draft) => place(draft, partitions.slice(1), 2, 'fsync', existing));
    const places = partitions.map((partition) => `${state.groupOf(partition)?.replicas[0]}.${partition % shards}`);
    t.is(new Set(places).size, partitions.length, `${racks.length} nodes with ${shards} shards: ${places}`);
  }
});

test('a newer node may join, but not an older one or a stranger with a taken id', (t) => {
  const { state, register } = controller('aaa', 3);
  t.is(register(1, { featureLevel: FEATURE_LEVEL }), null);
  t.is(state.featureLevel, PREVIOUS_LEVEL);
  t.like(register(2, { featureLevel: PREVIOUS_LEVEL - 1 }), {
    code: 'UNSUPPORTED_VERSION',
    message: tooOldToJoin(2),
  });
  t.regex(register(2, { name: 'stranger', directory: 'other' })?.message ?? '', /belongs to n2/);
});

test('rebalancing gives a new node its share, a limited number of moves at a time, and then plans nothing more', (t) => {
  const { state, change, register, reconcile } = controller('aaa', 3);
  register(4);
  reconcile();
  t.is(change(plan).filter(({ partition, replicas }) => partition >= 64 && replicas?.[0] === 4).length, 15);
  change((draft) => applyCommand(draft, { kind: 'move', moves: plan(draft) }));
  reconcile();
  const arriving = (node: NodeId) =>
    [...state.running].filter((id) =>
      state.groups.get(state.assignments.get(id)?.move?.group ?? 0)?.members.includes(node),
    );
  t.is(Math.max(...ids(1, 2, 3, 4).map((node) => arriving(node).length)), 64);
  t.true(state.running.size < state.moving.size);
  t.deepEqual(change(plan), []);
});
