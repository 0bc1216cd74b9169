/** Transactional and plain commits of one partition: the write that came last holds, also after a snapshot. */
import test from 'ava';
import fc from 'fast-check';
import { planReset } from '../../../../actors/coordinator/reset.ts';
import type { GroupTopics } from '../../../../actors/coordinator/topics.ts';
import type { Group } from '../../../../src/core/group/group.ts';
import { Groups } from '../../../../src/core/group/groups.ts';
import { commitKafkaOffsets, dropOffsets } from '../../../../src/core/group/offsets/kafka-commits.ts';
import { commitMirroredOffsets } from '../../../../src/core/group/offsets/mirrored.ts';
import { commit, resetMemoryTopicOffsets } from '../../../../src/core/group/offsets/offsets.ts';
import { commitInTransaction } from '../../../../src/core/group/offsets/pending-commits.ts';
import { partitionKey } from '../../../../src/core/group/partition-sets.ts';
import type { GroupRecord } from '../../../../src/core/group/record.ts';
import type { Result } from '../../../../src/model/faults.ts';
import type { KafkaCommit } from '../../../../src/model/groups/group.ts';
import { id } from '../../../../src/model/ids.ts';
import { GROUP, MachineWorld } from '../../../support/group/machine-world.ts';
import { seedOf } from '../../../support/seeds.ts';

const MOMENT = { now: 1, at: 1 };

const requestOf = (offset: number, partition = 0): KafkaCommit => ({
  group: GROUP,
  member: '',
  generation: -1,
  offsets: [{ topic: id(1), partition: id(partition), offset: id(offset), metadata: '', leaderEpoch: -1 }],
});

class World extends MachineWorld {
  constructor() {
    super();
    this.topic(1, 'orders', 2);
  }

  decide(decision: Result<{ readonly record: GroupRecord | null }>): void {
    if (decision.ok && decision.value.record !== null) this.carryOut([decision.value.record]);
  }

  stage(producer: number, offset: number, partition = 0): void {
    const request = { ...requestOf(offset, partition), producer, epoch: 0 };
    this.decide(commitInTransaction(this.groups, this.topics, request, MOMENT));
  }

  end(producer: number, commits = true): void {
    this.carryOut([{ group: GROUP, type: 'settled', producer, commit: commits }]);
  }

  commitNatively(offset: number): void {
    this.decide(commit(this.groups, this.topics, { ...requestOf(offset), epoch: -1 }, MOMENT.at));
  }

  restart(records: readonly GroupRecord[]): void {
    this.groups = new Groups();
    this.records.length = 0;
    this.carryOut(records);
  }

  offset(partition = 0): number | undefined {
    return this.group?.offsets.get(partitionKey(1, partition))?.offset;
  }
}

const step = fc.record({
  kind: fc.constantFrom(
    'stage',
    'stage',
    'stage',
    'commit',
    'commit',
    'abort',
    'plain',
    'delete',
    'snapshot',
    'replay',
  ),
  producer: fc.nat(2),
  partition: fc.nat(1),
  offset: fc.nat(1_000),
});

test('a group has the last written offset that is not in an open or aborted transaction', (t) => {
  const property = fc.property(fc.array(step, { maxLength: 60, size: 'max' }), (steps) => {
    const world = new World();
    /** In the order of writing. The producer is null once the write counts. */
    let writes: { partition: number; offset: number | undefined; producer: number | null }[] = [];
    for (const { kind, producer, partition, offset } of steps) {
      const { groups, topics } = world;
      if (kind === 'stage') {
        world.stage(producer, offset, partition);
        writes.push({ partition, offset, producer });
      } else if (kind === 'plain') {
        world.decide(commitKafkaOffsets(groups, topics, requestOf(offset, partition), MOMENT));
        writes.push({ partition, offset, producer: null });
      } else if (kind === 'delete') {
        world.decide(dropOffsets(groups, topics, { group: GROUP, places: requestOf(0, partition).offsets }));
        writes = writes.filter((write) => write.partition !== partition);
      } else if (kind === 'commit' || kind === 'abort') {
        world.end(producer, kind === 'commit');
        if (kind === 'abort') writes = writes.filter((write) => write.producer !== producer);
        for (const write of writes) if (write.producer === producer) write.producer = null;
      } else world.restart([...(kind === 'snapshot' ? groups.snapshot() : world.records)]);
      for (const index of [0, 1]) {
        const own = writes.filter((write) => write.partition === index);
        const isUnstable = world.group?.pending.has(partitionKey(1, index)) === true;
        if (world.offset(index) !== own.findLast((write) => write.producer === null)?.offset) return false;
        if (isUnstable !== own.some((write) => write.producer !== null)) return false;
      }
    }
    for (const producer of [0, 1, 2]) world.end(producer);
    return world.group?.pending.bytes === 0;
  });
  t.notThrows(() => fc.assert(property, { seed: seedOf(1), numRuns: 300 }));
});

test('a native commit overtakes only a lower pending offset, even if it changes nothing itself', (t) => {
  for (const [before, staged, committed, result] of [
    [5, 10, 20, 20],
    [5, 30, 20, 30],
    [20, 10, 20, 20],
    [20, 10, 5, 10],
  ] as const) {
    const world = new World();
    world.commitNatively(before);
    world.stage(1, staged);
    world.commitNatively(committed);
    world.end(1);
    t.is(world.offset(), result);
  }
});

test('an offset reset overtakes a pending offset', (t) => {
  const world = new World();
  world.stage(1, 10);
  const topics = { partition: () => 64 } as unknown as GroupTopics;
  const { decide } = planReset([{ topic: id(1), partition: id(0), to: 'begin' }], topics);
  const { record } = decide(world.group as Group, [{ type: 'found', request: 0, offset: id(3), timestamp: -1 }], 1);
  world.carryOut([record as GroupRecord]);
  world.end(1);
  t.is(world.offset(), 3);
});

test('the copy that a mirror makes does not overtake the pending offset of a local client', (t) => {
  const world = new World();
  world.stage(1, 10);
  const mirror = { isCopying: () => true, retentionMs: 1_000 };
  world.decide(commitMirroredOffsets(world.groups, world.topics, requestOf(20), MOMENT, mirror));
  t.is(world.offset(), 20);
  world.end(1);
  t.is(world.offset(), 10);
});

test('a pending offset ends with its topic, or with the records of an in-memory one', (t) => {
  const [deleted, emptied] = [new World(), new World()];
  for (const world of [deleted, emptied]) world.stage(1, 10);
  deleted.dropTopic(1);
  emptied.carryOut(resetMemoryTopicOffsets(emptied.group as Group, MOMENT.at + 1, () => true));
  for (const world of [deleted, emptied]) world.end(1);
  t.deepEqual([deleted.offset(), emptied.offset()], [undefined, 0]);
});
