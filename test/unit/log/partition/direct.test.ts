/** Which batches bypass the journal. */
import test from 'ava';
import { DirectBatches } from '../../../../src/core/log/partition/direct.ts';
import { openSegment, type Segment } from '../../../../src/core/log/partition/segment.ts';
import { id } from '../../../../src/model/ids.ts';
import { KIB } from '../../../../src/model/limits.ts';

const SMALL = 10 * KIB;
const LARGE = 100 * KIB;

function begin(): { direct: DirectBatches; segment: Segment; way(length: number): 'direct' | 'journal' } {
  const direct = new DirectBatches();
  const segment = openSegment(id(0), 0);
  const way = (length: number): 'direct' | 'journal' => {
    const wanted = direct.wants(length, segment);
    segment.bytes += length;
    if (wanted) direct.add(id(segment.bytes - length), segment, segment.bytes);
    return wanted ? 'direct' : 'journal';
  };
  return { direct, segment, way };
}

test('only large batches bypass the journal', (t) => {
  const { way } = begin();
  t.deepEqual([LARGE, LARGE, SMALL, LARGE].map(way), ['direct', 'direct', 'journal', 'direct']);
});

test('a large batch behind a backlog is journaled, unless it is very large', (t) => {
  const { direct, segment, way } = begin();
  for (let i = 0; i < 25; i++) way(SMALL);
  t.is(way(LARGE), 'journal');
  t.is(way(SMALL), 'journal');
  t.is(way(300 * KIB), 'direct');
  t.is(way(LARGE), 'direct', 'the backlog is already being written');
  segment.written = segment.bytes;
  segment.synced = segment.bytes;
  direct.settle();
  t.is(way(LARGE), 'direct', 'there is no backlog');
  t.is(way(SMALL), 'journal');
  t.is(way(LARGE), 'direct', 'the backlog is small');
});

test('a long run of large batches bypasses the journal despite a backlog', (t) => {
  const { way } = begin();
  for (let i = 0; i < 25; i++) way(SMALL);
  const ways = Array.from({ length: 10 }, () => way(LARGE));
  t.deepEqual(ways, [...Array<string>(8).fill('journal'), 'direct', 'direct']);
});
