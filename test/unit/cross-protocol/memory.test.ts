/** The memory check of the chaos run. */
import test from 'ava';
import { MIB } from '../../../src/model/limits.ts';
import { judgeMemory } from '../../support/cross-protocol/memory.ts';

/** Judges ten minutes of probes, with the given heap of the shard and the code in that heap, in MiB. */
function failuresOf(heapAt: (sample: number) => number, limitMib = 384, codeAt = (_sample: number) => 0): string[] {
  const line = (probedThread: number, heapMib: number, codeMib: number): string =>
    JSON.stringify({
      probedThread,
      heap: heapMib * MIB,
      code: codeMib * MIB,
      buffers: 0,
      arena: 0,
      resident: 200 * MIB,
    });
  const lines = Array.from({ length: 60 }, (_, sample) => [line(1, heapAt(sample), codeAt(sample)), line(0, 10, 0)]);
  return judgeMemory(lines.flat(), 600_000, limitMib * MIB).failures;
}

test('warm-up and a spike pass, and steady growth fails', (t) => {
  t.deepEqual(
    failuresOf((sample) => (sample === 50 ? 90 : Math.min(sample, 20))),
    [],
  );
  t.deepEqual(
    failuresOf((sample) => sample / 5),
    ['heap memory grew from 16 to 20 MiB', 'data memory grew from 16 to 20 MiB'],
  );
});

test('discarded code does not hide a leak', (t) => {
  t.deepEqual(
    failuresOf(
      () => 20,
      384,
      (sample) => 12 - sample / 5,
    ),
    ['data memory grew from 24 to 28 MiB'],
  );
});

test('a run above the memory setting or without samples fails', (t) => {
  t.deepEqual(
    failuresOf(() => 20, 150),
    ['resident memory reached 200 MiB; the limit is 150 MiB'],
  );
  t.deepEqual(judgeMemory([], 600_000, MIB).failures, ['the node logged no memory samples']);
});
