/** The feed behind `__consumer_offsets`: readers arrive at the coordinator's state, and its memory stays bounded. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import fc from 'fast-check';
import { Groups, Topics } from '../../../../src/core/group/groups.ts';
import { OffsetsFeed } from '../../../../src/core/group/offsets/feed.ts';
import { readFeed } from '../../../../src/core/group/offsets/feed-records.ts';
import { partitionOf } from '../../../../src/core/group/partition-sets.ts';
import type { GroupRecord } from '../../../../src/core/group/record.ts';
import { id } from '../../../../src/model/ids.ts';
import { describeBatches } from '../../../support/kafka/offsets-records.ts';
import { seedOf } from '../../../support/seeds.ts';

function coordinator() {
  const [groups, topics] = [new Groups(), new Topics()];
  topics.put({ id: id(1), name: 'orders', partitions: 4 });
  let now = 1_000;
  let feed = new OffsetsFeed(groups, topics, now);
  return {
    groups,
    entries: () => [...feed.from(0)].length,
    restart(): void {
      now += 1_000;
      feed = new OffsetsFeed(groups, topics, now);
    },
    apply(record: GroupRecord): void {
      feed.follow(record, groups.get(record.group), topics, now);
      groups.apply(record);
    },
    /** Returns a function that reads on to the end, as a consumer does, and gives the latest value of each key. */
    reader(bytesMax: number, mayDescribe = (_: string) => true) {
      const latest = new Map<string, string>();
      let offset = 0;
      return (): string[] => {
        while (offset < feed.end) {
          const { bytes } = readFeed(feed, groups, { offset, bytesMax, mayDescribe }, crc32c);
          const { records, next = -1 } = describeBatches(bytes);
          if (next <= offset || (records.length > 1 && bytes.length > bytesMax)) throw new Error('a wrong read');
          for (const record of records) latest.set(record.split('=')[0] as string, record);
          offset = next;
        }
        return [...latest.values()].filter((record) => !record.endsWith('=null')).sort();
      };
    },
  };
}

const stateOf = (groups: Groups): string[] =>
  [...groups.all()]
    .flatMap(({ name, offsets }) =>
      [...offsets].map(([key, one]) => `${name} orders:${partitionOf(key)}=${one.offset}`),
    )
    .sort();

const commit = (group: string, partition: number, offset: number) =>
  ({ group, type: 'offsets', offsets: [[1, partition, offset, '', -1, 500]] }) as const;

const record = fc
  .tuple(fc.constantFrom('a', 'b', 'hidden'), fc.nat(3), fc.nat(1_000), fc.nat(7))
  .map(([group, partition, offset, kind]): GroupRecord => {
    const others: GroupRecord[] = [
      { ...commit(group, partition, offset), type: 'pending', producer: 1, epoch: 0 },
      { group, type: 'settled', producer: 1, commit: offset % 2 === 0 },
      { group, type: 'dropped', places: [[1, partition]] },
      { group, type: 'forget', topics: [id(1)] },
      { group, type: 'deleted' },
    ];
    return others[kind] ?? commit(group, partition, offset);
  });

test('a reader that follows the feed has the committed offsets of the groups that it may describe', (t) => {
  for (const records of fc.sample(fc.array(record, { maxLength: 60, size: 'max' }), { seed: seedOf(1), numRuns: 60 })) {
    const { groups, apply, reader, restart } = coordinator();
    const [all, some] = [reader(300), reader(10_000, (group) => group !== 'hidden')];
    for (const [index, one] of records.entries()) {
      apply(one);
      t.deepEqual(all(), stateOf(groups));
      if (index % 7 !== 0) continue;
      t.deepEqual(
        some(),
        stateOf(groups).filter((line) => !line.startsWith('hidden')),
      );
      restart();
    }
  }
});

test('the feed is compacted, and a late reader still gets the latest commit of every partition', (t) => {
  const { groups, apply, reader, entries } = coordinator();
  apply(commit('quiet', 0, 7));
  for (let offset = 0; offset < 20_000; offset++) apply(commit('busy', offset % 4, offset));
  t.true(entries() < 4_000);
  t.deepEqual(reader(10_000)(), stateOf(groups));
});
