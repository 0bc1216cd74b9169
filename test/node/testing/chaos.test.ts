/** The checks and the options of the chaos harness. */

import { join } from 'node:path';
import test from 'ava';
import { chaosHtml } from '../../../src/cli/chaos-html.ts';
import { History } from '../../../src/testing/chaos/history.ts';
import { runChaos } from '../../../src/testing/chaos/run.ts';
import { callboard } from '../../support/node.ts';
import { folder } from '../../support/testing/chaos.ts';

test('rolling-restart runs alone, and only it can keep a node', async (t) => {
  await t.throwsAsync(runChaos({ scenarios: ['rolling-restart', 'pause'] }), { message: /rolling-restart alone/ });
  await t.throwsAsync(runChaos({ keptNode: 1 }), { message: /only rolling-restart/ });
  await t.throwsAsync(runChaos({ scenarios: ['rolling-restart'], keptNode: 4 }), { message: /expected 1 to 3/ });
});

test('node settings are checked before the nodes start', async (t) => {
  await t.throwsAsync(runChaos({ settings: { 'native.port': 1 } }), { message: /cannot set native\.port/ });
  await t.throwsAsync(runChaos({ settings: { shard: 1 } }), { message: /did you mean shards/ });
  await t.throwsAsync(runChaos({ config: join(folder, 'absent.yaml') }), { message: /cannot be read/ });
});

test('a check that did not finish counts nothing as lost', (t) => {
  const history = new History();
  history.recordAcknowledged('p0-0', 0);
  history.unfinished.add('node 1 did not become ready');
  t.like(history.report(1, {}), { verdict: 'none', passed: false, log: { lost: 0 }, consumer: { lost: 0 } });
});

test('an unknown scenario is a usage error that lists the known ones', async (t) => {
  const { code, stderr } = await callboard(['chaos', '--scenario=meteor']);
  t.is(code, 2);
  t.regex(stderr, /meteor.*kill-leader/);
});

test('a run without faults or messages fails', (t) => {
  t.deepEqual(new History().report(1, {}).failures, ['no fault was injected', 'no message was acknowledged']);
});

test('a pass with few faults says how little it shows', (t) => {
  const notesAfter = (count: number): string => {
    const history = new History();
    history.recordAcknowledged('p0-0', 0);
    history.faults.push(...Array(count).fill({ kind: 'pause', node: 1, fromMs: 0, toMs: 1 }));
    return history.report(1, {}).notes.join();
  };
  t.regex(notesAfter(1), /only 1 fault shows little.*67%.*--duration 3min/);
  t.is(notesAfter(8), '');
});

test('the timeline spreads the results over the time between two readings', (t) => {
  const history = new History();
  let nowMs = 0;
  history.timeOf = () => nowMs;
  history.replaceResults([]);
  nowMs = 3_000;
  history.replaceResults(['1', '2', '3', '4', '5', '6']);
  t.deepEqual(
    history.report(1, {}).timeline.map(({ processed }) => processed),
    [2, 2, 2],
  );
});

test('loss, duplicates, reordering and slow acknowledgements are reported, with values as text', (t) => {
  const history = new History();
  for (const value of ['p0-1', 'p0-2', '<script>']) history.recordAcknowledged(value, -20_000);
  for (const value of ['p0-2', 'p0-1', 'p0-1']) history.log.add(value);
  Object.assign(history.complete, { log: true, consumer: true });
  const report = history.report(1, {});
  t.like(report, { passed: false, log: { lost: 1, duplicated: 1, reordered: 1 }, consumer: { lost: 3 } });
  t.regex(report.failures.at(-1) ?? '', /an acknowledgement took/);
  t.notRegex(chaosHtml(report), /<script/);
});
