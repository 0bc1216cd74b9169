/** Committed offsets that point past records lost in a power failure under `interval` durability. */
import test from 'ava';
import type { Topic } from '../../../../src/model/topics/topic.ts';
import type { ReplyOf } from '../../../../src/requests/request.ts';
import { GROUP, GroupWorld } from '../../../support/actors/coordinator/group-world.ts';

function started(durability: 'interval' | 'fsync'): { world: GroupWorld; topic: Topic; partition: number } {
  const world = new GroupWorld();
  const message = { type: 'create', name: 'orders', partitions: 1, settings: { durability }, onDemand: false } as const;
  const topic = world.asker.ask('catalog', message)?.topic as Topic;
  return { world, topic, partition: topic.partitions[0] as number };
}

const commit = (world: GroupWorld, topic: Topic, offset: number): string | undefined =>
  world.code({
    ...{ call: 'commit', group: GROUP, member: '', epoch: -1 },
    offsets: [{ topic: topic.id, partition: 0 as never, offset: offset as never }],
  });
const committed = (world: GroupWorld): number | undefined =>
  world.call<ReplyOf<'committed'>>({ call: 'committed', group: GROUP }).parts[0]?.offset;

for (const durability of ['interval', 'fsync'] as const)
  test(`${durability}: a group resumes at the recovered end offset, despite later appends`, (t) => {
    const { world, topic, partition } = started(durability);
    world.fill(topic, 0, 10, 10);
    t.is(commit(world, topic, 100), undefined);
    const log = world.log(partition);
    if (durability === 'interval') {
      log.batches.splice(8);
      log.end = 80;
      log.committed = 80;
    }
    const after = world.restart({ startedAt: 2_000_000 });
    after.fill(topic, 0, 5, 10);
    t.is(committed(after), durability === 'interval' ? 80 : 100);
    t.is(commit(after, topic, 110), undefined);
    t.is(committed(after), 110, 'new commits are not rewound');
  });

test('an offset fetch fails retriably until the partition reports its end offset', (t) => {
  const { world, topic, partition } = started('interval');
  world.fill(topic, 0, 10, 10);
  commit(world, topic, 100);
  const after = world.restart({ startedAt: 2_000_000 });
  after.log(partition).silent = true;
  const incoming = after.asker.sendCall({ call: 'committed', group: GROUP });
  after.advance(3_000);
  t.like(after.asker.answer(incoming), { type: 'refused', fault: { code: 'OVERLOADED' } });
  after.log(partition).silent = false;
  t.is(committed(after), 100);
});

test('an unresponsive partition blocks offset fetches only for a limited time', (t) => {
  const { world, topic, partition } = started('interval');
  world.fill(topic, 0, 10, 10);
  commit(world, topic, 100);
  const after = world.restart({ startedAt: 2_000_000 });
  const log = after.log(partition);
  log.silent = true;
  const ask = (): unknown => {
    const incoming = after.asker.sendCall({ call: 'committed', group: GROUP });
    after.advance(3_000);
    return after.asker.answer(incoming)?.type;
  };
  after.advance(300_000);
  for (let times = 0; times < 20; times++) t.is(ask(), 'refused', 'the wait counts from the first fetch');
  t.is(ask(), 'answered');
  log.silent = false;
  log.opened = 80;
  t.is(committed(after), 80, 'the offset is still verified later');
});

test('commits since the process start are not rewound, even if the clock was set back', (t) => {
  const { world, topic, partition } = started('interval');
  const startedAt = 2_000_000;
  const after = world.restart({ startedAt });
  t.true(after.world.clock.now() < startedAt);
  after.fill(topic, 0, 10, 10);
  t.is(commit(after, topic, 100), undefined);
  const coordinatorAnew = after.restart({ startedAt });
  coordinatorAnew.asker.ask(`partition/${partition}`, { type: 'describe' });
  coordinatorAnew.log(partition).opened = 0;
  t.is(committed(coordinatorAnew), 100);
});
