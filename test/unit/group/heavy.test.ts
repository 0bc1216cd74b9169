/** At its memory limit, a coordinator rejects requests that add state and serves all others. */
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import test from 'ava';
import { Groups } from '../../../src/core/group/groups.ts';
import { evictUnused } from '../../../src/core/group/offsets/expiry.ts';
import { commitKafkaOffsets } from '../../../src/core/group/offsets/kafka-commits.ts';
import { commit } from '../../../src/core/group/offsets/offsets.ts';
import { commitInTransaction } from '../../../src/core/group/offsets/pending-commits.ts';
import { HeapBudget } from '../../../src/model/budgets/heap-account.ts';
import { MARGIN_BYTES } from '../../../src/model/budgets/heap-charge.ts';
import { GROUP_BOUNDS } from '../../../src/model/groups/group-settings.ts';
import { id } from '../../../src/model/ids.ts';
import { COMMIT_METADATA_CHARS_MAX } from '../../../src/model/limits.ts';
import { GROUP, MachineWorld } from '../../support/group/machine-world.ts';

const PARTITIONS = 3_000;
const METADATA = 'x'.repeat(COMMIT_METADATA_CHARS_MAX);

/** Commits from outside the group, and returns the fault codes. */
function commitBy(world: MachineWorld, group: string, partitions: readonly number[], offset: number, metadata: string) {
  const offsets = partitions.map((partition) => ({
    topic: id<never>(1),
    partition: id<never>(partition),
    offset: id<never>(offset),
    metadata,
  }));
  const decided = commit(world.groups, world.topics, { group, member: '', epoch: -1, offsets }, 0);
  if (!decided.ok) return [decided.fault.code];
  if (decided.value.record !== null) world.carryOut([decided.value.record]);
  return decided.value.parts.flatMap((part) => (part.fault === undefined ? [] : [part.fault.code]));
}

function full(): MachineWorld {
  const world = new MachineWorld();
  world.topic(1, 'orders', PARTITIONS);
  for (let at = 0; at < PARTITIONS && !world.groups.atMemoryLimit; at++) commitBy(world, 'hoarder', [at], 1, METADATA);
  return world;
}

test('at the memory limit, new offsets are rejected but existing ones can advance', (t) => {
  const world = full();
  t.true(world.groups.atMemoryLimit, 'the limit is reached');
  t.deepEqual(commitBy(world, 'hoarder', [PARTITIONS - 1], 1, ''), ['OFFSETS_FULL']);
  t.deepEqual(commitBy(world, 'other', [0, 1], 1, ''), ['OFFSETS_FULL', 'OFFSETS_FULL']);
  t.deepEqual(commitBy(world, 'hoarder', [0], 2, METADATA), []);
  t.deepEqual(commitBy(world, 'hoarder', [0], 3, ''), []);
  t.false(world.groups.atMemoryLimit, 'shorter metadata freed memory');
  t.deepEqual(commitBy(world, 'other', [0], 1, ''), []);
});

test('joins are rejected at the memory limit and accepted once offsets are deleted', (t) => {
  const world = full();
  const join = { member: 'a', epoch: 0, topics: ['orders'] };
  t.is(world.beat(join)?.code, 'OVERLOADED');
  t.is(world.groups.get(GROUP), undefined);
  world.carryOut([{ group: 'hoarder', type: 'forget', topics: [id(1)] }]);
  world.carryOut([{ group: 'hoarder', type: 'deleted' }]);
  t.is(world.beat(join), null);
  t.is(world.beat({ member: 'a', epoch: -1 }), null);
  t.false(world.groups.atMemoryLimit);
});

test('deleting a group releases all of its memory', (t) => {
  const world = new MachineWorld();
  world.topic(1, 'orders', 4);
  for (let round = 0; round < 2_000; round++) {
    commitBy(world, 'passing', [0, 1, 2, 3], 1, METADATA);
    world.carryOut([{ group: 'passing', type: 'deleted' }]);
  }
  t.false(world.groups.atMemoryLimit);
});

for (const producer of [null, 7])
  test(`Kafka commits count against the limit${producer === null ? '' : ' while their transaction is open'}`, (t) => {
    const world = new MachineWorld();
    world.topic(1, 'orders', PARTITIONS);
    const commitAt = (partition: number, metadata = METADATA): string | undefined => {
      const place = { topic: id<never>(1), partition: id<never>(partition) };
      const offsets = [{ ...place, offset: id<never>(1), leaderEpoch: -1, metadata }];
      const ask = { group: 'hoarder', member: '', generation: -1, offsets };
      const moment = { now: 1, at: 1 };
      const decided =
        producer === null
          ? commitKafkaOffsets(world.groups, world.topics, ask, moment)
          : commitInTransaction(world.groups, world.topics, { ...ask, producer, epoch: 0 }, moment);
      if (!decided.ok) return decided.fault.code;
      if (decided.value.record !== null) world.carryOut([decided.value.record]);
      return decided.value.parts[0]?.fault?.code;
    };
    let at = 0;
    while (at < PARTITIONS && commitAt(at) === undefined) at++;
    t.true(at < PARTITIONS, 'the limit is reached');
    t.is(commitAt(at, ''), 'OFFSETS_FULL');
    if (producer !== null) world.carryOut([{ group: 'hoarder', type: 'settled', producer, commit: false }]);
    else world.carryOut([{ group: 'hoarder', type: 'forget', topics: [id(1)] }]);
    t.is(commitAt(at), undefined, 'memory was released');
  });

test('an empty group with one offset uses less than 1 KB', (t) => {
  setFlagsFromString('--expose-gc');
  const collect = runInNewContext('gc') as () => void;
  const used = (): number => {
    collect();
    return process.memoryUsage().heapUsed;
  };
  const world = new MachineWorld();
  const GROUPS = 10_000;
  const before = used();
  for (let group = 0; group < GROUPS; group++)
    world.groups.apply({ group: `console-consumer-${group}`, type: 'offsets', offsets: [[1, 0, 7, '', -1, 1]] });
  const each = (used() - before) / GROUPS;
  t.is(world.groups.size, GROUPS);
  t.true(each < 1_000, `${each} bytes`);
});

test('an exhausted shard budget rejects new groups but serves existing ones', (t) => {
  const budget = new HeapBudget(100_000);
  const world = new MachineWorld();
  world.groups = new Groups(0, 'bidirectional', GROUP_BOUNDS, budget);
  world.topic(1, 'orders', PARTITIONS);
  let groups = 0;
  while (groups < 1_000 && commitBy(world, `job ${groups}`, [0], 1, '').length === 0) groups++;
  t.true(groups > 100 && groups < 200, `${groups} groups`);
  t.deepEqual(commitBy(world, 'job 0', [0, 1], 2, ''), []);
  t.is(world.beat({ member: 'a', epoch: 0, topics: ['orders'] })?.code, 'INVALID_REQUEST');
  for (let group = 0; group < 5; group++) world.carryOut([{ group: `job ${group}`, type: 'deleted' }]);
  t.is(world.beat({ member: 'a', epoch: 0, topics: ['orders'] }), null);
  world.groups.dispose();
  t.is(budget.bytes, 0);
});

test('groups without members or offsets are evicted only when they would block new groups', (t) => {
  const world = new MachineWorld();
  world.groups = new Groups(0, 'bidirectional', GROUP_BOUNDS, new HeapBudget(10_000));
  world.topic(1, 'orders', 1);
  commitBy(world, 'kept', [0], 1, '');
  for (let count = 1; !world.groups.full && count < 100; count++) {
    world.carryOut(evictUnused(world.groups));
    t.is(world.groups.size, count);
    world.carryOut([{ group: `unused-${count}`, type: 'epoch', epoch: 1 }]);
  }
  world.carryOut(evictUnused(world.groups));
  t.deepEqual(
    [...world.groups.all()].map(({ name }) => name),
    ['kept'],
  );
});

test('an existing group grows only by a margin while the budget is overdrawn', (t) => {
  const budget = new HeapBudget(100_000);
  const world = new MachineWorld();
  world.groups = new Groups(0, 'bidirectional', GROUP_BOUNDS, budget);
  world.topic(1, 'orders', PARTITIONS);
  commitBy(world, GROUP, [0], 1, '');
  budget.note(1e9);
  t.is(world.beat({ member: 'a', epoch: 0, topics: ['orders'] }), null);
  t.is(world.beat({ member: 'a', epoch: -1 }), null);
  const refused = commitBy(world, GROUP, [...Array(PARTITIONS).keys()], 2, '');
  t.is(refused[0], 'OFFSETS_FULL');
  t.true(budget.bytes < 1e9 + MARGIN_BYTES + 1_000);
  t.deepEqual(commitBy(world, GROUP, [0, 1_000], 3, ''), []);
  world.carryOut([{ group: GROUP, type: 'deleted' }]);
  t.is(budget.bytes, 1e9);
});
