/**
 * Seeded storage histories with crashes and disk faults. Acknowledged records must be present once and in order,
 * aborted ones absent, no producer stuck and no corruption reported. `TEST_SEED=7` runs only seed 7, or starts a long
 * run there.
 */
import test from 'ava';
import { ExpectedLog, type KeyedRecord } from '../../support/histories/expected-log.ts';
import { runHistory, type Verdict } from '../../support/histories/history.ts';
import { LONG, sized } from '../../support/long.ts';

const FIRST = Number(process.env.TEST_SEED ?? 1);
const seeds = (long: number): number => (process.env.TEST_SEED !== undefined && !LONG ? 1 : sized(2, long));
const SEEDS = { busy: seeds(2_000), cold: seeds(500) };
/** Stop after enough failures to tell whether they share a cause. */
const FAILURES_MAX = 5;
const STACK_LINES = 6;
const LOG_LINES = 6;
const LINE_CHARS_MAX = 600;

function failureReport(seed: number, { wrong, steps, logged }: Verdict): string {
  const why = wrong?.split('\n').slice(0, STACK_LINES).join('\n');
  const log = logged.slice(-LOG_LINES).map((line) => line.slice(0, LINE_CHARS_MAX));
  const again = `TEST_SEED=${seed} npx ava test/simulation/histories/histories.test.ts`;
  return [`seed ${seed}: ${why}`, 'steps:', ...steps, 'the log:', ...log, `again: ${again}`].join('\n  ');
}

for (const load of ['busy', 'cold'] as const)
  test(`the storage guarantees hold in ${SEEDS[load]} ${load} histories from seed ${FIRST}`, (t) => {
    const failed: number[] = [];
    let expected = 0;
    for (let seed = FIRST; seed < FIRST + SEEDS[load] && failed.length < FAILURES_MAX; seed++) {
      const verdict = runHistory(seed, load);
      expected += verdict.owed;
      if (verdict.wrong === null) continue;
      failed.push(seed);
      t.log(failureReport(seed, verdict));
    }
    t.deepEqual(failed, [], 'seeds that failed');
    t.true(expected > 50 * SEEDS[load], `only ${expected} records were acknowledged`);
  });

for (const [seed, what] of [
  [43, 'a large batch that recovery cannot place is superseded in the journal'],
  [198, 'a crash undoes the deletion of aborted records'],
] as const)
  test(`the guarantees hold if ${what}`, (t) => {
    t.is(runHistory(seed).wrong, null);
  });

test('a seed determines its history', (t) => {
  const { steps } = runHistory(FIRST);
  t.deepEqual(runHistory(FIRST).steps, steps);
  t.notDeepEqual(runHistory(FIRST + 1).steps, steps);
});

/** Three records; the last is a tombstone for the first. */
const KEPT: readonly KeyedRecord[] = [
  ['a', '1'],
  ['b', '2'],
  ['a', null],
];

function verdictOn(found: readonly (readonly [offset: number, record: KeyedRecord])[], compacts: boolean): string {
  const expected = new ExpectedLog(64, { compacts, tombstonesStay: true });
  expected.keep(0, KEPT);
  return expected.check(new Map(found), 0) ?? 'all is well';
}

test('the checker detects lost, unexpected and resurrected records', (t) => {
  const [one, two, out] = KEPT as [KeyedRecord, KeyedRecord, KeyedRecord];
  const whole = [[0, one] as const, [1, two] as const, [2, out] as const];
  t.is(verdictOn(whole, false), 'all is well');
  t.is(verdictOn(whole.slice(1), false), 'offset 0: a = 1 is lost');
  t.is(verdictOn(whole.slice(1), true), 'all is well');
  t.is(verdictOn([[1, two]], true), 'all is well');
  t.is(verdictOn([[2, out]], true), 'offset 1: b = 2 is lost');
  t.is(verdictOn(whole.slice(0, 2), true), 'offset 0: found a = 1, whose key was deleted at 2');
  t.is(verdictOn([...whole, [3, two]], false), 'offset 3: found b = 2, expected nothing');
  t.is(verdictOn([[0, two], ...whole.slice(1)], false), 'offset 0: found b = 2, expected a = 1');
});

test('the checker bounds the log start offset', (t) => {
  const expected = new ExpectedLog(64, { compacts: false, tombstonesStay: true });
  expected.keep(0, KEPT);
  t.regex(expected.checkLogStart(1) ?? '', /begins at 1/);
  expected.deletionRequested(2);
  for (const begin of [0, 2, 1]) t.is(expected.checkLogStart(begin), null);
  expected.deletionAcknowledged(2);
  t.is(expected.checkLogStart(2), null);
  t.regex(expected.checkLogStart(1) ?? '', /begins at 1/, 'deleted records must not reappear');
  t.regex(expected.checkLogStart(3) ?? '', /begins at 3/);
});
