/** When alerts fire and clear. */
import test from 'ava';
import { Alerts } from '../../../src/admin/alerts/alerts.ts';
import { AlertEvaluator, type AlertState } from '../../../src/admin/alerts/evaluator.ts';
import { type AlertRule, DEFAULT_RULES, MEASURES } from '../../../src/admin/alerts/rules.ts';
import type { Snapshot } from '../../../src/admin/monitoring/sampler.ts';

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

test('a plugin that fails on one node for a minute fires the default alert', (t) => {
  const samples = [
    ['a', 0],
    ['a', 1],
    ['b', 0],
  ].map(([plugin, value]) => ['plugin_failing', [plugin], value]);
  const measure = () => MEASURES.pluginsFailing.read({ samples, complete: true } as unknown as Snapshot);
  const rules = DEFAULT_RULES.filter(({ name }) => name === 'plugin-down');
  const evaluator = new AlertEvaluator();
  let state: AlertState = { firing: [], events: [] };
  for (const at of [0, 30_000, 60_000]) state = evaluator.evaluate(state, rules, measure, at);
  t.like(state.events, [{ state: 'firing', subject: 'a', at: 60_000 }]);
  t.is(state.events.length, 1);
});

test('a disabled plugin has no value, so that its alert clears at once', (t) => {
  const samples = [
    ['plugin_up', ['off'], 0],
    ['plugin_failing', ['off'], 0],
    ['plugin_up', ['down'], 0],
    ['plugin_failing', ['down'], 1],
  ];
  t.deepEqual(
    [...MEASURES.pluginsFailing.read({ samples, complete: true } as unknown as Snapshot).values],
    [['down', 1]],
  );
});

test("an app's alert outlasts a failover, until the new controller has measured the app", (t) => {
  const rules = DEFAULT_RULES.filter(({ name }) => name === 'app-near-limit').map((rule) => ({ ...rule, forMs: 0 }));
  const limit = ['app_limit', ['shop', 'storedBytesMax'], 100];
  const stored = (bytes: number) => ['app_stored_bytes', ['shop'], bytes];
  let state: AlertState = { firing: [], events: [] };
  const firingAfter = (controller: number, ...samples: unknown[]): string[] => {
    const cluster = { node: 1, nodes: [{}], quorum: { controller } };
    const snapshot = { cluster, nodes: new Map([[1, {}]]), samples, rates: null } as unknown as Snapshot;
    state = new AlertEvaluator().evaluate(state, rules, (measure) => MEASURES[measure].read(snapshot), 0);
    return state.firing.map(({ subject }) => subject);
  };
  // The old controller and the new one both report the app.
  t.deepEqual(firingAfter(1, limit, stored(50), limit, stored(50)), []);
  t.deepEqual(firingAfter(1, limit, stored(90)), ['shop/storedBytesMax']);
  t.deepEqual(firingAfter(2), ['shop/storedBytesMax']);
  t.deepEqual(firingAfter(1, limit), ['shop/storedBytesMax']);
  t.deepEqual(firingAfter(1), []);
});

test('a rule on parked messages is stored in a form that 0.6.0 skips', async (t) => {
  let documents: { json: string }[] = [];
  const broker = {
    readDocuments: async () => documents,
    writeDocuments: async (_: string, writes: typeof documents) => {
      documents = writes;
    },
  };
  const alerts = new Alerts(broker as never, undefined as never);
  for (const enabled of [true, false]) {
    const rule: AlertRule = { ...(DEFAULT_RULES[0] as AlertRule), name: 'mine', measure: 'parkedMessages', enabled };
    await alerts.setRule('mine', rule);
    t.false(JSON.parse(documents[0]?.json ?? '').enabled);
    t.deepEqual((await alerts.rules()).at(-1), rule);
  }
});

test('a rule on apps that an earlier release has stored as disabled keeps its real state', async (t) => {
  const rule: AlertRule = { ...(DEFAULT_RULES[0] as AlertRule), name: 'mine', measure: 'appsFull', enabled: true };
  const broker = { readDocuments: async () => [{ json: JSON.stringify({ ...rule, enabled: false, isOn: true }) }] };
  t.deepEqual((await new Alerts(broker as never, undefined as never).rules()).at(-1), rule);
});
