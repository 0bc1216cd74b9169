/** Assignors give each partition to one subscriber. The sticky assignor also balances loads and limits movement. */
import test from 'ava';
import fc from 'fast-check';
import { assign, elect } from '../../../src/core/group/assignors/assign.ts';
import { type Candidate, placesOf, type TopicShape } from '../../../src/core/group/assignors/candidates.ts';
import { assignHeterogeneous } from '../../../src/core/group/assignors/heterogeneous.ts';
import { type PartitionKey, partitionKey, topicOf } from '../../../src/core/group/partition-sets.ts';
import { ASSIGNORS } from '../../../src/core/group/record.ts';
import { id, type TopicId } from '../../../src/model/ids.ts';

const NOTHING: ReadonlySet<PartitionKey> = new Set();
const shapes = fc
  .array(fc.integer({ min: 1, max: 12 }), { minLength: 1, maxLength: 5 })
  .map((sizes) => sizes.map((partitions, index): TopicShape => ({ topic: id(index + 1), partitions })));

const candidatesOf = (
  subscriptions: readonly (readonly number[])[],
  before: readonly ReadonlySet<PartitionKey>[],
): Candidate[] =>
  subscriptions.map((topics, index) => ({
    member: `m${index}`,
    topics: new Set(topics.map((topic) => id<TopicId>(topic + 1))),
    before: before[index] ?? NOTHING,
  }));

const subscriptions = fc.array(fc.uniqueArray(fc.nat({ max: 4 }), { maxLength: 5 }), { minLength: 1, maxLength: 7 });
const everything = [0, 1, 2, 3, 4];

const movesBetween = (from: readonly ReadonlySet<PartitionKey>[], to: readonly ReadonlySet<PartitionKey>[]): number =>
  to.reduce((sum, set, index) => sum + [...set].filter((key) => from[index]?.has(key) !== true).length, 0);

for (const assignor of ASSIGNORS) {
  test(`${assignor}: each subscribed partition goes to exactly one subscriber`, (t) => {
    fc.assert(
      fc.property(shapes, subscriptions, (topics, members) => {
        const candidates = candidatesOf(members, []);
        const assignment = assign(assignor, candidates, topics);
        const owned = assignment.flatMap((set) => [...set]);
        const wanted = placesOf(topics).filter((key) => candidates.some((each) => each.topics.has(topicOf(key))));
        t.deepEqual(
          owned.sort((a, b) => a - b),
          wanted,
        );
        for (const [index, set] of assignment.entries())
          for (const key of set) if (candidates[index]?.topics.has(topicOf(key)) !== true) throw new Error('unwanted');
      }),
    );
  });
}

test('sticky: identical subscriptions give loads within one and minimal movement', (t) => {
  fc.assert(
    fc.property(shapes, fc.integer({ min: 1, max: 8 }), fc.integer({ min: 1, max: 8 }), (topics, first, second) => {
      const before = assign('sticky', candidatesOf(Array(first).fill(everything), []), topics);
      const after = assign('sticky', candidatesOf(Array(second).fill(everything), before), topics);
      const loads = after.map((set) => set.size);
      if (Math.max(...loads) - Math.min(...loads) > 1) throw new Error(`unbalanced: ${loads.join(' ')}`);
      // Only partitions above a member's quota, and those of departed members, need to move.
      const total = placesOf(topics).length;
      const least = Math.floor(total / second);
      let extras = total % second;
      let kept = 0;
      for (const load of before
        .slice(0, second)
        .map((set) => set.size)
        .sort((a, b) => b - a)) {
        kept += Math.min(load, least + (load > least && extras > 0 ? 1 : 0));
        if (load > least && extras > 0) extras--;
      }
      t.is(movesBetween(before, after), total - kept);
    }),
  );
});

test('sticky: with different subscriptions, no partition could move to a member with two fewer', (t) => {
  fc.assert(
    fc.property(shapes, subscriptions, subscriptions, (topics, first, second) => {
      const before = assign('sticky', candidatesOf(first, []), topics);
      const candidates = candidatesOf(second, before);
      const after = assign('sticky', candidates, topics);
      const subscribed = placesOf(topics).filter((key) => candidates.some((each) => each.topics.has(topicOf(key))));
      t.deepEqual(
        after.flatMap((set) => [...set]).sort((a, b) => a - b),
        subscribed,
      );
      for (const [from, set] of after.entries()) {
        for (const key of set) {
          for (const [to, other] of after.entries()) {
            if (to === from || candidates[to]?.topics.has(topicOf(key)) !== true) continue;
            if (other.size < set.size - 1) throw new Error(`${key} should go from ${from} to ${to}`);
          }
        }
      }
      t.deepEqual(
        assign('sticky', candidatesOf(second, after), topics),
        after,
        'a balanced assignment does not change',
      );
    }),
  );
});

test('range: topics of equal size get the same consecutive ranges', (t) => {
  const topics: TopicShape[] = [
    { topic: id(1), partitions: 5 },
    { topic: id(2), partitions: 5 },
  ];
  const assignment = assign('range', candidatesOf([everything, everything], []), topics);
  t.deepEqual(
    assignment.map((set) => [...set]),
    [
      [0, 1, 2].flatMap((partition) => [partitionKey(1, partition)]).concat([0, 1, 2].map((p) => partitionKey(2, p))),
      [3, 4].flatMap((partition) => [partitionKey(1, partition)]).concat([3, 4].map((p) => partitionKey(2, p))),
    ],
  );
});

test('the most requested assignor wins, and members without a preference do not vote', (t) => {
  t.is(elect([]), 'sticky');
  t.is(elect([null, null, 'range']), 'range');
  t.is(elect(['range', 'roundrobin', 'roundrobin']), 'roundrobin');
  t.is(elect(['range', 'sticky']), 'sticky');
});

test('sticky: a join among 1,000 members moves only its share of 10,000 partitions', (t) => {
  const topics: TopicShape[] = [{ topic: id(1), partitions: 10_000 }];
  const members = Array(1_000).fill([0]);
  const before = assign('sticky', candidatesOf(members, []), topics);
  const after = assign('sticky', candidatesOf([...members, [0]], before), topics);
  t.is(movesBetween(before, after), 9);
});

for (const [topicCount, partitions, members] of [
  [11, 10_000, 2],
  [11_000, 1, 2],
  [200, 100, 100],
] as const)
  test(`sticky: ${topicCount} topics of ${partitions} partitions take a few searches for each of ${members} members`, (t) => {
    const topics = Array.from({ length: topicCount }, (_, index): TopicShape => ({ topic: id(index + 1), partitions }));
    const all = [...topics.keys()];
    const before = [new Set(placesOf(topics))];
    const candidates = candidatesOf([all, ...Array(members - 1).fill(all.slice(0, -1))], before);
    const { assignment, searches } = assignHeterogeneous(candidates, topics);
    t.true(searches <= 2 * members, `${searches} searches`);
    t.deepEqual(
      assignment.map(({ size }) => size),
      Array(members).fill((topicCount * partitions) / members),
    );
  });

test('sticky: the least preferred partitions move first, also with different subscriptions', (t) => {
  const keys = (...partitions: number[]) => new Set(partitions.map((partition) => partitionKey(1, partition)));
  const topics = [1, 2].map((topic): TopicShape => ({ topic: id(topic), partitions: 6 }));
  for (const members of [
    [[0], [0]],
    [[0], [0], [1]],
  ]) {
    const [first, second] = assign('sticky', candidatesOf(members, [keys(3, 4, 5, 0, 1, 2)]), topics);
    t.deepEqual(first, keys(3, 4, 5));
    t.deepEqual(new Set([...(second ?? [])].sort()), keys(0, 1, 2));
  }
});
