import test from 'ava';
import { PartitionMap } from '../../../src/model/topics/partition-map.ts';

test('a partition map keeps topics apart, and forgets a topic with its last partition', (t) => {
  const map = new PartitionMap<string, string>();
  map.set('a', 11, 'replaced');
  map.set('a1', 1, 'third');
  map.set('a', 1, 'second');
  map.set('a', 11, 'first');
  t.deepEqual([...map.values()], ['first', 'second', 'third']);
  t.is(map.get('a1', 11), undefined);

  map.delete('a', 1);
  map.delete('a1', 1);
  map.delete('unknown', 11);
  t.deepEqual([map.isEmpty, map.get('a', 11)], [false, 'first']);
  map.delete('a', 11);
  t.true(map.isEmpty);
});
