/** Offset expiry for empty groups and for unsubscribed topics. */

import test from 'ava';
import type { Group } from '../../../../src/core/group/group.ts';
import { expire } from '../../../../src/core/group/offsets/expiry.ts';
import { commitKafkaOffsets } from '../../../../src/core/group/offsets/kafka-commits.ts';
import { commit as decide } from '../../../../src/core/group/offsets/offsets.ts';
import { topicOf } from '../../../../src/core/group/partition-sets.ts';
import type { CommittedEntry } from '../../../../src/core/group/record.ts';
import { COMPONENT_KINDS, type Component, declare } from '../../../../src/model/components/components.ts';
import { id } from '../../../../src/model/ids.ts';
import { ClassicWorld, INITIAL_MS } from '../../../support/group/classic-world.ts';
import { FakeConsumer, GROUP, MachineWorld } from '../../../support/group/machine-world.ts';

const RETENTION_MS = 1_000;

function made(): MachineWorld {
  const world = new MachineWorld();
  world.topic(1, 'orders', 2);
  world.topic(2, 'payments', 1);
  return world;
}
const commit = (world: MachineWorld, ...offsets: CommittedEntry[]): void =>
  void world.carryOut([{ group: GROUP, type: 'offsets', offsets }]);
/** Runs an expiry scan in which no message is unread. Returns the topics that still have offsets, or null if the group is deleted. */
function left(world: MachineWorld, at: number): number[] | null {
  const { group } = world;
  if (group !== undefined)
    world.carryOut(expire(world.groups, world.topics, group, at, RETENTION_MS, at, undefined, () => false));
  return world.group === undefined ? null : [...world.group.offsets.keys()].map((key) => Math.floor(key / 16_384));
}

test('offsets of an empty group expire by commit time, and the group is deleted with the last', (t) => {
  const world = made();
  commit(world, [1, 0, 5, '', -1, 100], [2, 0, 5, '', -1, 800]);
  t.deepEqual(left(world, 100), [1, 2]);
  t.deepEqual(left(world, 1_099), [1, 2]);
  t.deepEqual(left(world, 1_100), [2]);
  t.deepEqual(left(world, 1_799), [2]);
  t.is(left(world, 1_800), null);
});

test("only a group that is known to be Kafka's expires with unread messages, across a restart", (t) => {
  const [kafka, rocketmq, undo] = [{ isKafka: true }, { isRocketmq: true }, {}];
  function expiresAfter(...committers: object[]): boolean {
    const world = made();
    for (const [offset, committer] of committers.entries()) {
      const request = { group: GROUP, member: '', generation: -1, ...committer };
      const decision = commitKafkaOffsets(
        world.groups,
        world.topics,
        {
          ...request,
          offsets: [{ topic: id(1), partition: id(0), offset: id(offset), metadata: '', leaderEpoch: -1 }],
        },
        { now: 0, at: 0 },
      );
      if (decision.ok && decision.value.record) world.carryOut([decision.value.record]);
    }
    const again = made();
    again.carryOut([...world.groups.snapshot()]);
    for (const at of [0, RETENTION_MS])
      again.carryOut(expire(again.groups, again.topics, again.group as Group, at, RETENTION_MS));
    return again.group === undefined;
  }
  t.true(expiresAfter(kafka));
  t.true(expiresAfter(kafka, undo));
  for (const other of [rocketmq, undo]) t.false(expiresAfter(other, kafka));
  t.false(expiresAfter(kafka, rocketmq));
});

/** The topics in which the component's group still has offsets after two scans, of which the last is at `at`. */
function keptFor(component: Component, at: number, store = 'elsewhere') {
  const world = made();
  const { group: name } = component;
  world.topic(3, `${name}.${store}`, 2);
  world.carryOut([{ group: name, type: 'offsets', offsets: [1, 2].map((topic) => [topic, 0, 5, '', -1, 100]) }]);
  const group = world.groups.get(name) as Group;
  for (const now of [100, at])
    world.carryOut(expire(world.groups, world.topics, group, now, RETENTION_MS, now, component));
  return [...group.offsets.keys()].map(topicOf);
}

const declared = (kind: Component['kind'], patterns: string[], more = {}) => ({
  ...declare(kind, kind === 'connector' ? 'connector-crm' : 'tally', { patterns, hasStore: true }),
  ...{ changedAt: 5_000, isEnabled: false, ...more },
});

test("a component's offsets last for as long as it reads their topic, and one retention longer", (t) => {
  for (const kind of COMPONENT_KINDS) {
    t.deepEqual(keptFor(declared(kind, ['ord*']), 5_999), [1, 2], kind);
    t.deepEqual(keptFor(declared(kind, ['ord*']), 6_000), [1], kind);
    t.deepEqual(keptFor(declared(kind, ['ord*']), 1e12), [1], kind);
    t.deepEqual(keptFor(declared(kind, ['ord*'], { isRemoved: true }), 5_999), [1, 2], kind);
    t.deepEqual(keptFor(declared(kind, ['ord*'], { isRemoved: true }), 6_000), [], kind);
  }
});

test("a removed plugin's offsets do not expire while their store exists, unlike a connector's", (t) => {
  const removed = { isRemoved: true };
  t.deepEqual(keptFor(declared('plugin', [], removed), 9_000, 'state.orders'), [1]);
  t.deepEqual(keptFor(declared('actors', [], removed), 9_000, 'state'), [1, 2]);
  t.deepEqual(keptFor(declared('connector', [], removed), 9_000, 'state.orders'), []);
});

test('retention counts from when the group was found empty, across a restart', (t) => {
  const world = made();
  const member = new FakeConsumer('a', ['orders']);
  member.join(world);
  commit(world, [1, 0, 5, '', -1, 100]);
  t.deepEqual(left(world, 50_000), [1], 'the topic is subscribed');
  member.leave(world, -1);
  t.deepEqual(left(world, 50_000), [1]);
  const before = world.records.splice(0);
  const again = made();
  again.carryOut([...world.groups.snapshot()]);
  t.true(before.length > 0);
  t.deepEqual(left(again, 50_999), [1]);
  t.is(left(again, 51_000), null);
});

test('a member that joins in time restarts the retention period', (t) => {
  const world = made();
  commit(world, [1, 0, 5, '', -1, 100]);
  t.deepEqual(left(world, 900), [1]);
  const member = new FakeConsumer('a', ['orders']);
  member.join(world);
  t.deepEqual(left(world, 5_000), [1]);
  member.leave(world, -1);
  t.deepEqual(left(world, 5_100), [1]);
  t.deepEqual(left(world, 6_099), [1]);
  t.is(left(world, 6_100), null);
});

test('offsets of unsubscribed topics expire in a group with members', (t) => {
  const world = made();
  new FakeConsumer('a', ['orders']).join(world);
  commit(world, [1, 0, 5, '', -1, 100], [2, 0, 5, '', -1, 100]);
  t.deepEqual(left(world, 1_099), [1, 2]);
  t.deepEqual(left(world, 1_100), [1]);
});

test('an offset with a pending transactional commit does not expire', (t) => {
  const world = made();
  commit(world, [1, 0, 5, '', -1, 100]);
  left(world, 100);
  world.carryOut([{ group: GROUP, type: 'pending', producer: 7, epoch: 0, offsets: [[1, 0, 9, '', -1, 200]] }]);
  t.deepEqual(left(world, 9_000), [1]);
  world.carryOut([{ group: GROUP, type: 'settled', producer: 7, commit: false }]);
  t.is(left(world, 9_000), null);
});

test('recommitting the same offset keeps it from expiring', (t) => {
  const world = made();
  const offsets = [{ topic: id<never>(1), partition: id<never>(0), offset: id<never>(7) }];
  for (let at = 1; at < 3 * RETENTION_MS; at += RETENTION_MS / 10) {
    const decided = decide(
      world.groups,
      world.topics,
      { group: GROUP, member: '', epoch: -1, offsets },
      at,
      RETENTION_MS,
    );
    if (decided.ok && decided.value.record !== null) world.carryOut([decided.value.record]);
    t.deepEqual(left(world, at), [1], `after ${at} ms`);
  }
});

test('offsets of deleted topics expire in a classic group', (t) => {
  const world = made();
  const { groups } = world;
  const who = { instance: null, client: '', host: '', sessionMs: 6_000, rebalanceMs: 6_000 };
  const told = { metadata: new Uint8Array(0), topics: ['orders'], assignment: new Uint8Array(0) };
  const generation = { generation: 1, protocolType: 'consumer', protocol: 'range', leader: 'a' };
  groups.apply({ group: GROUP, type: 'generation', ...generation });
  groups.apply({ group: GROUP, type: 'assigned', member: 'a', ...who, ...told, places: null, owned: [] });
  groups.classicGroups.restore(groups.all(), 1);
  // Topic 9 does not exist, as when a transaction commits after its topic was deleted.
  commit(world, [1, 0, 5, '', -1, 100], [9, 0, 5, '', -1, 100]);
  t.deepEqual(left(world, 1_099), [1, 9]);
  t.deepEqual(left(world, 1_100), [1]);
});

test('offsets are kept while a classic subscription cannot be decoded, across a restart', (t) => {
  const world = new ClassicWorld();
  const protocols = [{ name: 'own', metadata: new Uint8Array(1), topics: [], owned: null }];
  const times = { sessionMs: 6_000, rebalanceMs: 6_000, twoSteps: false, maySkip: true };
  world.join({ member: '', protocolType: 'consumer', protocols, ...times }, 'a', () => {});
  world.pass(INITIAL_MS);
  const assignments = [{ member: 'a', assignment: new Uint8Array(1), places: null }];
  world.sync({ group: GROUP, member: 'a', generation: 1, assignments }, () => {});
  world.record({ group: GROUP, type: 'offsets', offsets: [[1, 0, 5, '', -1, 100]] });
  for (let life = 0; life < 2; life++) {
    const group = world.groups.get(GROUP);
    t.is(group?.generation?.members.size, 1);
    if (group !== undefined)
      for (const record of expire(world.groups, world.topics, group, 9_000, RETENTION_MS)) world.record(record);
    t.is(group?.offsets.size, 1);
    world.restart();
  }
});
