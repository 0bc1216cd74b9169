/** Heartbeats delayed by the network or by a suspended node. */
import test from 'ava';
import type { Topic } from '../../../../src/model/topics/topic.ts';
import type { ReplyOf } from '../../../../src/requests/request.ts';
import {
  type Beat,
  beatOf,
  codeOf,
  joining,
  owned,
  partitionsOf,
  replyOf,
  world,
} from '../../../support/actors/coordinator/group-world.ts';
import type { TestClient } from '../../../support/actors/state-world.ts';

const LATE = {
  'ownership report': (topic: Topic, epoch: number) => beatOf({ member: 'a', epoch, owned: owned(topic, 0, 1) }),
  'join request': () => joining('a'),
  'leave request': () => beatOf({ member: 'a', epoch: -1 }),
};

for (const [what, lateOf] of Object.entries(LATE))
  test(`a delayed ${what} on an old connection does not release partitions`, (t) => {
    const { world: it, topic } = world(2);
    const [now, before] = it.askers as [TestClient, TestClient];
    const beat = (by: TestClient, openedAt: number, said: Beat): ReplyOf<'heartbeat'> =>
      replyOf(by.call(beatOf(said), openedAt));
    const first = replyOf<ReplyOf<'heartbeat'>>(before.call(joining('a'), 1));
    it.call(joining('b'));
    beat(before, 1, { member: 'a', epoch: first.epoch });
    const half = beat(before, 1, { member: 'a', epoch: first.epoch, owned: owned(topic, 0, 1) });
    it.beat({ member: 'b', epoch: -1 });
    const all = beat(now, 2, { member: 'a', epoch: half.epoch });
    t.deepEqual(partitionsOf(all.assignment), [0, 1, 2, 3]);
    const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('c'));
    const told = beat(now, 2, { member: 'a', epoch: all.epoch });
    t.deepEqual(partitionsOf(told.assignment), [0, 1], 'two partitions are revoked');

    t.is(codeOf(before.call(lateOf(topic, half.epoch), 1)), 'OVERLOADED');
    t.deepEqual(it.beat({ member: 'c', epoch, owned: [] }).assignment ?? [], []);
    beat(now, 2, { member: 'a', epoch: all.epoch, owned: owned(topic, 0, 1) });
    t.deepEqual(partitionsOf(it.beat({ member: 'c', epoch, owned: [] }).assignment), [2, 3]);
  });

test('a request on an older connection is accepted when retried', (t) => {
  const { world: it } = world(2);
  const [one, other] = it.askers as [TestClient, TestClient];
  replyOf<ReplyOf<'heartbeat'>>(one.call(joining('a'), 2));
  const leaving = beatOf({ member: 'a', epoch: -1 });
  t.deepEqual([codeOf(other.call(leaving, 1)), codeOf(other.call(leaving, 1))], ['OVERLOADED', undefined]);
});

test('sessions do not expire while the node is suspended', (t) => {
  const { world: it } = world();
  const { epoch } = it.call<ReplyOf<'heartbeat'>>(joining('a'));
  it.call(joining('b'));
  it.advance(1_000);
  it.world.clock.standStill(3_600_000);
  it.advance(2_000);
  t.is(it.code(beatOf({ member: 'a', epoch })), undefined);
  it.advance(3_500);
  t.is(it.code(beatOf({ member: 'b', epoch: 2 })), 'UNKNOWN_MEMBER', 'sessions still expire while the node runs');
  t.is(it.code(beatOf({ member: 'a', epoch })), undefined);
});
