/** Members whose heartbeats come late: because of the network, or because the node itself stood still. */
import test from 'ava';
import type { Topic } from '../../../src/model/topic.ts';
import type { HeartbeatReply } from '../../../src/protocols/request.ts';
import type { Asker } from '../state-world.ts';
import { type Beat, beatOf, codeOf, joining, owned, partitionsOf, replyOf, world } from './group-world.ts';

const LATE = {
  'what it holds': (topic: Topic, epoch: number) => beatOf({ member: 'a', epoch, owned: owned(topic, 0, 1) }),
  'that it joins': () => joining('a'),
  'that it leaves': () => beatOf({ member: 'a', epoch: -1 }),
};

for (const [what, lateOf] of Object.entries(LATE))
  test(`who said long ago ${what} does not lose what it reads by now`, (t) => {
    const { world: it, topic } = world(2);
    const [now, before] = it.askers as [Asker, Asker];
    const beat = (by: Asker, openedAt: number, said: Beat): HeartbeatReply => replyOf(by.call(beatOf(said), openedAt));
    const first = replyOf<HeartbeatReply>(before.call(joining('a'), 1));
    it.call(joining('b'));
    beat(before, 1, { member: 'a', epoch: first.epoch });
    const half = beat(before, 1, { member: 'a', epoch: first.epoch, owned: owned(topic, 0, 1) });
    it.beat({ member: 'b', epoch: -1 });
    const all = beat(now, 2, { member: 'a', epoch: half.epoch });
    t.deepEqual(partitionsOf(all.assignment), [0, 1, 2, 3]);
    const { epoch } = it.call<HeartbeatReply>(joining('c'));
    const told = beat(now, 2, { member: 'a', epoch: all.epoch });
    t.deepEqual(partitionsOf(told.assignment), [0, 1], 'two are to be given up');

    t.is(codeOf(before.call(lateOf(topic, half.epoch), 1)), 'OVERLOADED');
    t.deepEqual(it.beat({ member: 'c', epoch, owned: [] }).assignment ?? [], []);
    beat(now, 2, { member: 'a', epoch: all.epoch, owned: owned(topic, 0, 1) });
    t.deepEqual(partitionsOf(it.beat({ member: 'c', epoch, owned: [] }).assignment), [2, 3]);
  });

test('a member that speaks on several connections is heard on the older one, too, when it comes again', (t) => {
  const { world: it } = world(2);
  const [one, other] = it.askers as [Asker, Asker];
  replyOf<HeartbeatReply>(one.call(joining('a'), 2));
  const leaving = beatOf({ member: 'a', epoch: -1 });
  t.deepEqual([codeOf(other.call(leaving, 1)), codeOf(other.call(leaving, 1))], ['OVERLOADED', undefined]);
});

test('a node that stood still for longer than a session throws nobody out for it', (t) => {
  const { world: it } = world();
  const { epoch } = it.call<HeartbeatReply>(joining('a'));
  it.call(joining('b'));
  it.advance(1_000);
  it.world.clock.standStill(3_600_000);
  it.advance(2_000);
  t.is(it.code(beatOf({ member: 'a', epoch })), undefined);
  it.advance(3_500);
  t.is(it.code(beatOf({ member: 'b', epoch: 2 })), 'UNKNOWN_MEMBER', 'who is silent while it runs is out');
  t.is(it.code(beatOf({ member: 'a', epoch })), undefined);
});
