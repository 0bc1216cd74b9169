import test from 'ava';
import { DiskComparison } from '../../../src/core/catalog/cluster/disk-comparison.ts';
import { id } from '../../../src/model/ids.ts';

/** Probes twice a second for an hour, and returns how often the verdict has changed. */
function changesOf(others: number[], durationOf: (probe: number, isSlow: boolean) => number): number {
  const comparison = new DiskComparison();
  let changes = 0;
  for (let probe = 0; probe < 7_200; probe++) {
    const { isSlow } = comparison;
    const ms = durationOf(probe, isSlow);
    for (const [node, other] of others.entries()) comparison.reported(id(node), other, 500 * probe);
    comparison.measured(ms, ms >= 750, 500 * probe);
    if (comparison.isSlow !== isSlow) changes++;
  }
  return changes;
}

for (const [own, others, isSlow] of [
  [400, [1, 1], true],
  [30, [1, 2], true],
  [10, [1, 1], false],
  [100, [20, 20], false],
  [400, [1, 400], false],
  [400, [1, 1, 1, 400], true],
  [900, [900, 900], false],
  [400, [], false],
  [900, [], true],
] as const)
  test(`a disk of ${own} ms among [${others}] is ${isSlow ? 'slow' : 'not slow'}`, (t) => {
    t.is(
      changesOf([...others], () => own),
      Number(isSlow),
    );
  });

test('occasional long writes change nothing', (t) => {
  t.is(
    changesOf([1, 1], (probe) => (probe % 5 === 0 ? 1_000 : 1)),
    0,
  );
});

test('a disk that wavers around the limit stays slow', (t) => {
  t.is(
    changesOf([1, 1], (probe) => (probe % 100 < 50 ? 30 : 20)),
    1,
  );
});

test('a disk that is slow only while its node leads gets its leaderships back ever more rarely', (t) => {
  t.is(
    changesOf([1, 1], (_, isSlow) => (isSlow ? 1 : 400)),
    15,
  );
});
