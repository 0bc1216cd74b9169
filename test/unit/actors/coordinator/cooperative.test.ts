/** Cooperative rebalancing (KIP-429) in the window between a revocation and the follow-up join. */
import test from 'ava';
import type { ReplyOf, RequestOf } from '../../../../src/requests/request.ts';
import {
  beatOf,
  GROUP,
  GroupWorld,
  joining,
  owned,
  partitionsOf,
} from '../../../support/actors/coordinator/group-world.ts';

const TOPIC = 'orders';
const ALL = [0, 1, 2, 3];
const places = (partitions: readonly number[]) => [{ topic: TOPIC, partitions }];

interface Cooperative {
  readonly member?: string;
  readonly instance?: string;
  readonly holds?: readonly number[];
}
const join = ({ member = '', instance, holds = [] }: Cooperative): RequestOf<'joinGroup'> => ({
  ...{ call: 'joinGroup', group: GROUP, member, protocolType: 'consumer' },
  protocols: [{ name: 'cooperative', metadata: Uint8Array.from(holds), topics: [TOPIC], owned: places(holds) }],
  ...{ sessionMs: 6_000, rebalanceMs: 10_000, twoSteps: false, maySkip: true },
  ...(instance === undefined ? {} : { instance }),
});
const named = (instance?: string) => (instance === undefined ? {} : { instance });

/** A SyncGroup request. `given` is the leader's assignment by member. */
const sync = (
  of: ReplyOf<'joinGroup'>,
  instance?: string,
  given: readonly (readonly [string, readonly number[]])[] = [],
): RequestOf<'syncGroup'> => ({
  ...{ call: 'syncGroup', group: GROUP, member: of.member, generation: of.generation, ...named(instance) },
  assignments: given.map(([member, partitions]) => {
    return { member, assignment: Uint8Array.from(partitions), places: places(partitions) };
  }),
});

/**
 * A group in which the owner of all partitions has been told to revoke half of them, but has not rejoined yet.
 * @param restarted also restart the node at that point.
 */
function betweenTheSteps(instance?: string, restarted = false) {
  const it = new GroupWorld();
  const topic = it.topic(TOPIC, ALL.length);
  const first = it.asker.sendCall(join(named(instance)));
  it.advance(2_000);
  const alone = it.asker.reply(first) as ReplyOf<'joinGroup'>;
  it.call(sync(alone, instance, [[alone.member, ALL]]));
  const second = it.asker.sendCall(join({}));
  it.settle();
  const a = it.call<ReplyOf<'joinGroup'>>(join({ member: alone.member, holds: ALL, ...named(instance) }));
  const b = it.asker.reply(second) as ReplyOf<'joinGroup'>;
  const given = [
    [a.member, [0, 1]],
    [b.member, []],
  ] as const;
  it.call(sync(a, instance, given));
  it.call(sync(b));
  return { it: restarted ? it.restart() : it, topic, a, b };
}

for (const restarted of [false, true])
  test(`a static member that restarts during a revocation triggers a rebalance${restarted ? ', also after a node restart' : ''}`, (t) => {
    const { it, b } = betweenTheSteps('one', restarted);
    const back = it.asker.sendCall(join({ instance: 'one' }));
    it.settle();
    const alive = { call: 'keepAlive', group: GROUP, member: b.member, generation: b.generation } as const;
    t.is(it.code(alive), 'REBALANCE_IN_PROGRESS', 'the other member must receive the revoked partitions');
    const again = it.call<ReplyOf<'joinGroup'>>(join({ member: b.member }));
    t.is((it.asker.reply(back) as ReplyOf<'joinGroup'>).generation, again.generation);
    t.is(again.generation, b.generation + 1);
  });

test('a static member that restarts after its revocation causes no rebalance', (t) => {
  const { it, a, b } = betweenTheSteps('one');
  const second = it.asker.sendCall(join({ member: a.member, instance: 'one', holds: [0, 1] }));
  const other = it.call<ReplyOf<'joinGroup'>>(join({ member: b.member }));
  const next = it.asker.reply(second) as ReplyOf<'joinGroup'>;
  const [leader, given] = [
    next.leader === next.member ? next : other,
    [
      [next.member, [0, 1]],
      [b.member, [2, 3]],
    ] as const,
  ];
  const waits = it.asker.sendCall(sync(leader === next ? other : next, leader === next ? undefined : 'one'));
  it.call(sync(leader, leader === next ? 'one' : undefined, given));
  it.asker.reply(waits);
  const back = it.call<ReplyOf<'joinGroup'>>(join({ instance: 'one' }));
  t.is(back.generation, next.generation);
  t.deepEqual([...it.call<ReplyOf<'syncGroup'>>(sync(back, 'one')).assignment], [0, 1]);
});

for (const restarted of [false, true])
  test(`a revoked partition stays owned across an upgrade to KIP-848${restarted ? ' after a restart' : ''}`, (t) => {
    // Member a acts as if the SyncGroup response with the revocation was lost.
    const { it, topic, a } = betweenTheSteps(undefined, restarted);
    const n = it.call<ReplyOf<'heartbeat'>>(joining('n'));
    t.deepEqual(partitionsOf(n.assignment), [], 'it may be reading all of them');
    const again = it.call<ReplyOf<'joinGroup'>>(join({ member: a.member, holds: ALL }));
    const kept = it.call<ReplyOf<'syncGroup'>>(sync(again)).places?.flatMap(({ partitions }) => partitions) ?? [];
    it.call(join({ member: a.member, holds: kept }));
    const free = ALL.filter((partition) => !kept.includes(partition));
    const later = it.beat(beatOf({ member: 'n', epoch: n.epoch, owned: owned(topic) }));
    const given = partitionsOf(later.assignment) ?? [];
    t.true(given.length > 0);
    t.deepEqual(
      given.filter((partition) => !free.includes(partition)),
      [],
    );
  });
