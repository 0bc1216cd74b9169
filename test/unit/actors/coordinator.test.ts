/** KIP-848 groups on the real actor kernel: long polls, restarts, full disks, topic changes and shutdown. */
import test from 'ava';
import type { ReplyOf } from '../../../src/requests/request.ts';
import {
  beatOf,
  codeOf,
  GROUP,
  GroupWorld,
  joining,
  owned,
  partitionsOf,
  world,
} from '../../support/actors/coordinator/group-world.ts';
import { codec, coordinatorName, RETENTION_MS } from '../../support/actors/state-world.ts';
import { batchOf } from '../../support/batches.ts';

for (const shards of [1, 3]) {
  test(`a second member gets half the partitions after the first releases them, on ${shards} shard(s)`, (t) => {
    const { world: it, topic } = world(shards);
    const first = it.call<ReplyOf<'heartbeat'>>(joining('a'));
    t.deepEqual(partitionsOf(first.assignment), [0, 1, 2, 3]);
    const held = it.asker.sendCall(beatOf({ member: 'a', epoch: first.epoch, waitMs: 5_000 }));
    it.settle();
    t.is(it.asker.answer(held), undefined, 'the heartbeat is held until there is an update');

    const second = it.call<ReplyOf<'heartbeat'>>(joining('b'));
    t.deepEqual(second.assignment, [], 'nothing is free yet');
    const told = it.asker.reply(held) as ReplyOf<'heartbeat'>;
    t.deepEqual(partitionsOf(told.assignment), [0, 1]);
    t.is(told.epoch, first.epoch, 'the epoch stays during revocation, so that the member can commit');

    const waiting = it.asker.sendCall(beatOf({ member: 'b', epoch: second.epoch, waitMs: 5_000 }));
    it.settle();
    t.is(it.asker.answer(waiting), undefined);
    const kept = it.beat({ member: 'a', epoch: told.epoch, owned: owned(topic, 0, 1) });
    t.true(kept.epoch > told.epoch);
    t.deepEqual(partitionsOf((it.asker.reply(waiting) as ReplyOf<'heartbeat'>).assignment), [2, 3]);
  });
}

test('a held heartbeat times out with a response that has no assignment', (t) => {
  const { world: it } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  const held = it.asker.sendCall(beatOf({ member: 'a', epoch, waitMs: 60_000 }));
  it.advance(1_500);
  t.is(it.asker.answer(held), undefined);
  it.advance(1_000);
  t.deepEqual(
    it.asker.reply(held),
    { call: 'heartbeat', member: 'a', epoch, heartbeatMs: 2_000 } as never,
    'a third of the session',
  );
});

test('a node restart fences no member and reuses no epoch', (t) => {
  const { world: it, topic } = world();
  const first = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  it.call(joining('b'));
  it.beat({ member: 'a', epoch: first.epoch });
  const after = it.restart();
  const back = after.beat({ member: 'a', epoch: first.epoch, owned: owned(topic, 0, 1) });
  t.deepEqual(partitionsOf(back.assignment), [0, 1]);
  const c = after.call<ReplyOf<'heartbeat'>>(joining('c'));
  t.true(c.epoch > back.epoch);
  after.advance(5_000);
  t.is(after.code(beatOf({ member: 'b', epoch: 2 })), undefined, 'sessions restart');
});

test('the assignment is resent to a member that still reports revoked partitions', (t) => {
  const { world: it, topic } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  it.call(joining('b'));
  // Ignore the response that revokes two partitions, as if it were lost on a live connection.
  it.beat({ member: 'a', epoch });
  const again = it.beat({ member: 'a', epoch, owned: owned(topic, 0, 1, 2, 3) });
  t.deepEqual(partitionsOf(again.assignment), [0, 1]);
  t.is(
    it.beat({ member: 'a', epoch, owned: owned(topic, 0, 1) }).assignment?.length,
    1,
    'a new epoch comes with the assignment',
  );
});

test('a member whose session expires is removed and its partitions are reassigned', (t) => {
  const { world: it, topic } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  it.call(joining('b'));
  it.beat({ member: 'a', epoch });
  const back = it.beat({ member: 'a', epoch, owned: owned(topic, 0, 1) });
  for (let n = 0; n < 4; n++) {
    it.advance(2_000);
    it.beat({ member: 'a', epoch: back.epoch });
  }
  const now = it.beat({ member: 'a', epoch: back.epoch, owned: owned(topic, 0, 1) });
  t.deepEqual(partitionsOf(now.assignment), [0, 1, 2, 3]);
  t.is(it.code(beatOf({ member: 'b', epoch: 2 })), 'UNKNOWN_MEMBER');
});

test('a member that does not release partitions within the rebalance timeout is removed', (t) => {
  const { world: it } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a', { rebalanceMs: 2_000 }));
  it.call(joining('b', { sessionMs: 60_000 }));
  for (let n = 0; n < 3; n++) {
    if (n < 2) it.beat({ member: 'a', epoch });
    it.advance(1_000);
  }
  t.is(it.code(beatOf({ member: 'a', epoch })), 'UNKNOWN_MEMBER');
  const b = it.beat({ member: 'b', epoch: 2, owned: [] });
  t.deepEqual(partitionsOf(b.assignment), [0, 1, 2, 3]);
});

test('a returning static member gets its partitions back without a rebalance', (t) => {
  const { world: it, topic } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a1', { instance: 'a' }));
  t.is(it.code(joining('a2', { instance: 'a' })), 'MEMBER_EXISTS');
  t.is(it.beat({ member: 'a1', epoch, instance: 'a' }).epoch, epoch);
  t.is(it.beat({ member: 'a1', epoch: -2, instance: 'a' }).epoch, -2);
  t.is(it.code(beatOf({ member: 'a1', epoch })), 'FENCED_MEMBER');
  const back = it.call<ReplyOf<'heartbeat'>>(joining('a2', { instance: 'a' }));
  t.deepEqual(back.assignment, owned(topic, 0, 1, 2, 3));
  t.is(back.epoch, epoch, 'no new target was needed');
  t.is(it.code(beatOf({ member: 'a1', epoch })), 'UNKNOWN_MEMBER');
  t.is(it.beat({ member: 'a2', epoch: -1 }).epoch, -1);
});

test('a full disk keeps sessions alive and rejects membership changes', (t) => {
  const { world: it } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  it.logOf(GROUP).refuse = { code: 'DISK_FULL', message: 'full', retryable: true, hint: '' };
  t.is(it.code(joining('b')), 'DISK_FULL');
  for (let n = 0; n < 10; n++) {
    it.advance(2_000);
    t.is(it.beat({ member: 'a', epoch }).epoch, epoch);
  }
  t.is(it.code(joining('b')), 'DISK_FULL');
  it.logOf(GROUP).refuse = null;
  it.advance(6_000);
  t.is(it.call<ReplyOf<'heartbeat'>>(joining('b')).epoch, epoch + 1, 'the refused joins have left nothing behind');
});

test('a failed write releases held requests and does not delay later ones', (t) => {
  const { world: it, topic } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  const held = it.asker.sendCall(beatOf({ member: 'a', epoch, waitMs: 60_000 }));
  it.settle();
  it.logOf(GROUP).refuse = { code: 'DISK_FULL', message: 'full', retryable: true, hint: '' };
  const offsets = [{ topic: topic.id, partition: 1 as never, offset: 3 as never }];
  t.is(it.code({ call: 'commit', group: GROUP, member: 'a', epoch, offsets }), 'DISK_FULL');
  t.is(codeOf(it.asker.answer(held) as never), 'UNAVAILABLE', 'the held heartbeat gets a retriable error');
  it.logOf(GROUP).refuse = null;
  it.advance(1_000);
  const b = it.asker.call(joining('b'));
  t.is(b?.type, 'answered', 'the join completes as soon as it commits');
});

test('assignments and offsets follow topic creation, growth and deletion', (t) => {
  const it = new GroupWorld({ shards: 2 });
  const { epoch, assignment } = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  t.deepEqual(assignment, [], 'a member may subscribe to a topic that does not exist yet');
  const held = it.asker.sendCall(beatOf({ member: 'a', epoch, waitMs: 60_000 }));
  it.settle();
  const topic = it.topic('orders', 1);
  t.deepEqual((it.asker.reply(held) as ReplyOf<'heartbeat'>).assignment, owned(topic, 0));
  it.asker.ask('catalog', { type: 'alter', name: 'orders', partitions: 2, settings: {} });
  const grown = it.beat({ member: 'a', epoch: epoch + 1 });
  t.deepEqual(grown.assignment, owned(topic, 0, 1));
  const offsets = [{ topic: topic.id, partition: 1 as never, offset: 3 as never }];
  it.call({ call: 'commit', group: GROUP, member: 'a', epoch: grown.epoch, offsets });
  it.asker.ask('catalog', { type: 'remove', name: 'orders' });
  t.deepEqual(it.beat({ member: 'a', epoch: grown.epoch }).assignment, []);
  t.deepEqual(it.call<ReplyOf<'committed'>>({ call: 'committed', group: GROUP }).parts, []);
  t.deepEqual(it.restart().call<ReplyOf<'committed'>>({ call: 'committed', group: GROUP }).parts, []);
});

test('Object.prototype property names work as group, member and topic names', (t) => {
  const it = new GroupWorld();
  const names = ['__proto__', 'constructor', 'toString', 'hasOwnProperty'];
  it.topic('constructor', 4);
  for (const group of names) {
    for (const member of names) {
      const reply = it.call<ReplyOf<'heartbeat'>>(joining(member, { group, topics: names, instance: member }));
      t.is(reply.member, member);
    }
    t.is(it.call<ReplyOf<'describeGroup'>>({ call: 'describeGroup', group }).members.length, 4);
  }
});

test('a crash of the coordinator or its log keeps all state and fails held requests', (t) => {
  const { world: it } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  const name = coordinatorName(GROUP);
  const held = it.asker.sendCall(beatOf({ member: 'a', epoch, waitMs: 60_000 }));
  const { bytes } = it.groupBudget;
  t.true(bytes > 0);
  it.asker.send(name.replace('coordinator', 'partition'), { type: 'crash' });
  it.advance(1_000);
  t.is(codeOf(it.asker.answer(held) as never), 'UNAVAILABLE');
  t.is(it.beat({ member: 'a', epoch }).epoch, epoch);
  it.asker.send(name, { type: 'nonsense' });
  it.advance(1_000);
  t.is(it.beat({ member: 'a', epoch }).epoch, epoch);
  t.is(it.groupBudget.bytes, bytes, 'its groups are counted once');
});

test('a log written by a newer version fails requests with UNSUPPORTED_VERSION', (t) => {
  const { world: it } = world();
  const batch = batchOf([{ timestamp: 1, key: null, value: codec.encode([2, 0, {}]), headers: [] }]);
  it.asker.ask(coordinatorName(GROUP).replace('coordinator', 'partition'), {
    type: 'append',
    acks: 'all',
    bytes: batch,
  });
  t.is(it.code(joining('a')), 'UNSUPPORTED_VERSION');
});

test('a clean stop completes pending writes and rejects held and new requests', (t) => {
  const { world: it, topic } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  const held = it.asker.sendCall(beatOf({ member: 'a', epoch, waitMs: 60_000 }));
  it.settle();
  it.logOf(GROUP).hold = true;
  const offsets = [{ topic: topic.id, partition: 0 as never, offset: 7 as never }];
  const commit = it.asker.sendCall({ call: 'commit', group: GROUP, member: 'a', epoch, offsets });
  it.settle();
  const left: string[][] = [];
  it.world.shards.shard(0).drain(3, 60_000, (names) => left.push(names));
  it.settle();
  t.is(it.code(joining('b')), 'SHUTTING_DOWN');
  t.deepEqual(left, [], 'the commit is not durable yet');
  it.logOf(GROUP).release();
  it.settle();
  t.is(it.asker.reply(commit)?.call, 'commit');
  t.is(codeOf(it.asker.answer(held) as never), 'SHUTTING_DOWN');
  t.deepEqual(left, [[]]);
});

test('offsets do not expire before consumers can reconnect after a long downtime', (t) => {
  const { world: it, topic } = world();
  const offsets = [{ topic: topic.id, partition: 0, offset: 3 }];
  it.call({ call: 'commit', group: GROUP, member: '', epoch: -1, offsets } as never);
  it.advance(RETENTION_MS / 2);
  const after = it.restart();
  // Coordinators start on demand, so none runs during this time.
  after.advance(RETENTION_MS * 2);
  const committed = (): number | undefined =>
    after.call<ReplyOf<'committed'>>({ call: 'committed', group: GROUP }).parts[0]?.offset;
  t.is(committed(), 3);
  after.beat(joining('a', { sessionMs: 1_800_000 }));
  after.advance(RETENTION_MS / 4);
  t.is(committed(), 3);
});

test('an empty group and its offsets expire after the retention period', (t) => {
  const { world: it, topic } = world();
  it.beat(joining('a'));
  const offsets = [{ topic: topic.id, partition: 0, offset: 3 }];
  it.call({ call: 'commit', group: GROUP, member: 'a', epoch: 1, offsets } as never);
  it.beat({ member: 'a', epoch: -1 });
  it.advance(RETENTION_MS / 2);
  const after = it.restart();
  t.is(after.code({ call: 'inspectGroup', group: GROUP }), undefined);
  after.advance(RETENTION_MS * 1.2);
  t.is(after.code({ call: 'inspectGroup', group: GROUP }), 'UNKNOWN_GROUP');
  t.is(after.restart().code({ call: 'inspectGroup', group: GROUP }), 'UNKNOWN_GROUP', 'the deletion is durable');
});
