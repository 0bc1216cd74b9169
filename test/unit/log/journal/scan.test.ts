/** Journal recovery: telling valid groups, torn tails and damage apart. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { classifyFiles, type FileReport, FileScan, reportGroup } from '../../../../src/core/log/journal/scan.ts';
import { KIB } from '../../../../src/model/limits.ts';
import { begin, give, groupOf, store, take, written } from '../../../support/log/journals.ts';

type Group = { number: number; durable: number; clean?: boolean; continued?: boolean };

function file(sequence: number, groups: readonly Group[]): FileReport {
  const reports = groups.map(({ number, durable, clean = true, continued = false }, index) => ({
    number,
    durable,
    clean,
    continued,
    position: index * 4_096,
    end: 0,
    lacksEntries: false,
    partitions: [],
  }));
  return { name: `0-${sequence}`, sequence, shard: 0, shards: 1, groups: reports, unfinished: null };
}

test('corruption is a torn tail after the last durable group, and damage before it', (t) => {
  const [torn] = classifyFiles([
    file(1, [
      { number: 1, durable: 0 },
      { number: 2, durable: 1 },
      { number: 3, durable: 2, clean: false },
    ]),
  ]);
  t.like(torn, { cutAt: 8_192, numbers: [1, 3], damaged: [] });
  const [damaged] = classifyFiles([
    file(1, [
      { number: 1, durable: 0 },
      { number: 2, durable: 1, clean: false },
      { number: 3, durable: 2 },
    ]),
  ]);
  t.like(damaged, { cutAt: null, numbers: [1, 4], damaged: [2] });
  const [missing] = classifyFiles([
    file(1, [
      { number: 1, durable: 0 },
      { number: 3, durable: 2 },
    ]),
  ]);
  t.like(missing, { cutAt: null, damaged: [2] });
  const [hole] = classifyFiles([
    file(1, [
      { number: 1, durable: 0 },
      { number: 3, durable: 0 },
    ]),
  ]);
  t.like(hole, { cutAt: 4_096, numbers: [1, 3] });
});

test('groups superseded by a later file are ignored, even if corrupt', (t) => {
  const [first, second] = classifyFiles([
    file(1, [
      { number: 1, durable: 0 },
      { number: 2, durable: 1, clean: false },
    ]),
    file(2, [
      { number: 2, durable: 1 },
      { number: 3, durable: 2 },
    ]),
  ]);
  t.like(first, { cutAt: null, numbers: [1, 2], damaged: [] });
  t.like(second, { cutAt: null, numbers: [2, 4], unprovenFrom: 4_096 });
});

test('a replacement chain takes effect only when it is complete and intact', (t) => {
  const failed = file(1, [
    { number: 1, durable: 0 },
    { number: 2, durable: 1 },
  ]);
  const first = { number: 2, durable: 1, continued: true };
  for (const [groups, isThere] of [
    [[first], false],
    [[first, { number: 3, durable: 1, clean: false }], false],
    [[first, { number: 3, durable: 1 }], true],
    [[first, { number: 3, durable: 1, clean: false }, { number: 4, durable: 3 }], true],
    [
      [
        { ...first, clean: false },
        { number: 3, durable: 1 },
      ],
      false,
    ],
    [[first, { number: 4, durable: 1 }], false],
    [[{ ...first, continued: false, clean: false }], false],
    [[{ number: 3, durable: 1 }], false],
  ] as const) {
    const judged = classifyFiles([failed, file(2, groups)]);
    t.deepEqual(judged[0]?.numbers, isThere ? [1, 2] : [1, 3]);
    t.is(judged[1]?.cutAt, isThere ? null : 0);
  }
});

test('a scan continues past a corrupt header and ignores leftovers in a recycled file', (t) => {
  const journal = begin(64 * KIB);
  give(journal, store(64, 0));
  journal.prepared(null);
  const groups: Uint8Array[] = [];
  for (let base = 0; base < 3; base++) {
    if (base > 0) give(journal, store(64, base));
    const effects = take(journal);
    groups.push(groupOf(effects));
    written(journal, null, base + 1);
  }
  const bytes = new Uint8Array(16_384);
  for (const [index, group] of groups.entries()) bytes.set(group, index * 4_096);
  const numbers = (window: Uint8Array): number[] =>
    new FileScan(1, crc32c).scan(window, 0, true).groups.map((group) => reportGroup(group).number);
  t.deepEqual(numbers(bytes), [1, 2, 3]);
  const blind = bytes.slice();
  blind.fill(0, 4_096, 4_096 + 64);
  t.deepEqual(numbers(blind), [1, 2, 3]);
  blind.fill(0, 4_096, 8_192);
  t.deepEqual(numbers(blind), [1, 3]);
  t.deepEqual(new FileScan(2, crc32c).scan(bytes, 0, true).groups, []);
});
