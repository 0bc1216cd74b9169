/** When alerts fire and clear. */
import test from 'ava';
import { AlertEvaluator, type AlertState } from '../../src/admin/alerts/evaluator.ts';
import type { AlertRule } from '../../src/admin/alerts/rules.ts';

const RULE: AlertRule = {
  name: 'lag',
  measure: 'lagMessages',
  subject: 'web*',
  above: 5,
  forMs: 2,
  severity: 'warning',
  enabled: true,
};

/** Evaluates one value per millisecond. Undefined means that the group is not listed. */
function eventsOf(values: (number | null | undefined)[], { subject = 'web-1', complete = true } = {}): string[] {
  const evaluator = new AlertEvaluator();
  let state: AlertState = { firing: [], events: [] };
  for (const [at, value] of values.entries())
    state = evaluator.evaluate(
      state,
      [RULE],
      () => ({ values: new Map(value === undefined ? [] : [[subject, value]]), complete }),
      at,
    );
  return state.events.map(({ state, at }) => `${state} at ${at}`);
}

test('a lasting crossing fires once and clears once, and a short one does nothing', (t) => {
  t.deepEqual(eventsOf([9, 9, 5, 9, 9, 9, 9, 0, 9, 5, 5, 5, 5]), ['firing at 5', 'cleared at 11']);
});

test('missing data neither fires nor clears', (t) => {
  t.deepEqual(eventsOf([null, 9, null, null, 9, null, null, null, undefined], { complete: false }), ['firing at 4']);
});

test('an alert clears when its subject is deleted', (t) => {
  t.deepEqual(eventsOf([9, 9, 9, undefined]), ['firing at 2', 'cleared at 3']);
});

test('a rule ignores other subjects', (t) => {
  t.deepEqual(eventsOf([9, 9, 9], { subject: 'batch' }), []);
});
