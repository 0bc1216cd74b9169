/** Which cuts a mirror keeps, and whose state a lagging topic holds back. */
import test from 'ava';
import { CUTS_MAX, cutOf, neededCuts, withDependents } from '../../../actors/mirror/state/cuts.ts';
import { id, type TopicId } from '../../../src/model/ids.ts';
import type { SavedCut } from '../../../src/model/mirror/state.ts';

const ids = (...topics: number[]) => topics.map((topic) => id<TopicId>(topic));
const cut = (at: number, behind: number[] = [], gone: number[] = []): SavedCut => ({
  ...{ at, logs: [], markers: [], version: '', topic: null },
  ...{ behind: ids(...behind, ...gone), gone: ids(...gone) },
});
const kept = (cuts: SavedCut[], copying = [1, 2]) => neededCuts(cuts, new Set(ids(...copying))).map(({ at }) => at);

test('a lagging topic keeps the cut that it has reached and the next, and a deleted one only its last', (t) => {
  t.deepEqual(kept([cut(3), cut(2, [1]), cut(1)]), [3]);
  t.deepEqual(kept([cut(5, [1]), cut(4, [1]), cut(3, [1]), cut(2), cut(1)]), [5, 3, 2]);
  t.deepEqual(kept([cut(4, [], [1]), cut(3, [], [1]), cut(2), cut(1)]), [4, 2]);
  t.deepEqual(kept([cut(3, [1]), cut(2, [1]), cut(1, [1])]), [3, 1]);
  t.deepEqual(kept([cut(2, [1]), cut(1)], [2]), [2]);
});

test('beyond the limit, no topic gets a cut that it has not reached', (t) => {
  const topics = Array.from({ length: 20 }, (_, index) => index + 1);
  let cuts = [cut(0)];
  for (const last of topics) cuts = neededCuts([cut(last, topics.slice(0, last)), ...cuts], new Set(ids(...topics)));
  t.is(cuts.length, CUTS_MAX);
  for (const topic of ids(...topics)) t.false(cutOf(cuts, topic)?.behind?.includes(topic));
});

test('a queue waits for its dead-letter topic, which does not wait for the queue', (t) => {
  const [deadLetters] = ids(9);
  const units = [ids(1), ids(2)].map((topics) => ({ topics, deadLetters }));
  const all = [...units, { topics: ids(2, 3), deadLetters: undefined }];
  t.deepEqual([...withDependents(ids(1), all)], [1]);
  t.deepEqual([...withDependents(ids(9), all)], [9, 1, 2, 3]);
});
