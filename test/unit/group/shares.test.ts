/** The members of a group count against the share of its creator. */
import test from 'ava';
import { join } from '../../../src/core/group/classic/requests.ts';
import { Groups } from '../../../src/core/group/groups.ts';
import { ClassicWorld, GROUP } from '../../support/group/classic-world.ts';
import { MachineWorld } from '../../support/group/machine-world.ts';

/** About 16 KB of each budget. */
const GREEDY = { user: 'greedy', share: 0.001 };
const OTHER = { user: 'other', share: 0.001 };
const ATTEMPTS = 200;

function fill(world: MachineWorld) {
  for (let number = 0; number < ATTEMPTS; number++) {
    const refused = world.beat({ member: `member-${number}`, epoch: 0, topics: ['orders'] });
    if (refused !== null) return refused;
  }
  return null;
}

test('a KIP-848 group takes members up to the share, and again after one has left', (t) => {
  const world = new MachineWorld();
  world.groups.admit(GROUP, GREEDY);
  world.topic(1, 'orders', 4);
  t.like(fill(world), { code: 'GROUP_FULL' });
  t.is(world.groups.admit('theirs', OTHER), null);
  t.is(world.groups.checkMemory('theirs'), null);
  t.is(world.beat({ member: 'member-0', epoch: -1 }), null);
  t.is(world.beat({ member: 'member-1', epoch: -1 }), null);
  t.is(world.beat({ member: 'late', epoch: 0, topics: ['orders'] }), null);
});

test('after a restart, a group counts against the next user who uses it', (t) => {
  const world = new MachineWorld();
  world.topic(1, 'orders', 4);
  t.is(fill(world), null);
  world.groups = new Groups();
  for (const record of world.records) world.groups.apply(record);
  t.is(world.groups.admit(GROUP, GREEDY), null);
  t.regex(world.beat({ member: 'late', epoch: 0, topics: ['orders'] })?.message ?? '', /user greedy may have/);
});

test('the metadata of classic members is limited across the groups of a user, until they time out', (t) => {
  const world = new ClassicWorld();
  const { groups } = world;
  const joinAs = (allowance: typeof GREEDY, group: string) => {
    const protocols = [{ name: 'range', metadata: new Uint8Array(10_000), topics: [], owned: null }];
    const params = {
      group,
      member: '',
      protocolType: 'other',
      protocols,
      sessionMs: 10_000,
      rebalanceMs: 10_000,
      twoSteps: false,
      maySkip: false,
    };
    const joiner = { request: 1, client: 'test', host: '', freshId: 'first' };
    return (groups.admit(group, allowance) ?? join(groups, params, joiner, world.now))?.code;
  };
  t.is(joinAs(GREEDY, GROUP), undefined);
  t.is(joinAs(GREEDY, 'second'), 'GROUP_FULL');
  t.is(joinAs(OTHER, 'theirs'), undefined);
  for (const now of [10_000, 400_000]) groups.classicGroups.get(GROUP)?.tick(now);
  t.is(joinAs(GREEDY, 'second'), undefined);
});
