/** The check of the application's own rule in a chaos run, in a real shell. */
import { chaosHtml } from '../../../../src/cli/chaos-html.ts';
import { chaosText } from '../../../../src/cli/chaos-report.ts';
import type { ChaosOptions } from '../../../../src/model/operations/chaos.ts';
import { History } from '../../../../src/testing/chaos/history.ts';
import { TemplateMessages } from '../../../../src/testing/chaos/messages/messages.ts';
import { withDefaults } from '../../../../src/testing/chaos/options.ts';
import { Traffic } from '../../../../src/testing/chaos/program/traffic.ts';
import { checkApplicationRule, runCheck } from '../../../../src/testing/chaos/verdict/application-rule.ts';
import { needs } from '../../../support/optional.ts';

const test = needs('posix');

/** The report of a run that passes apart from its check. */
async function reportWith(check: NonNullable<ChaosOptions['check']>, hasCaughtUp = true) {
  const options = withDefaults({ program: ['app'], check });
  const history = new History(options);
  history.recordAcknowledged('1', 0);
  history.recordProcessed('1');
  history.faults.push({ kind: 'reset', node: null, fromMs: 0, toMs: 0 });
  history.complete.consumer = hasCaughtUp;
  const traffic = new Traffic(new TemplateMessages(options), history);
  await checkApplicationRule({ options, history, traffic, show: () => undefined }, { CHAOS_TOPIC: 'orders' });
  return history.report(1, options);
}

for (const [check, verdict, problem, output] of [
  ['echo $CHAOS_TOPIC', 'passed', /^$/, /^orders$/],
  ['echo too high >&2; exit 3', 'failed', /^the check exited with 3$/, /^too high$/],
  ['kill -9 $$', 'failed', /^the check was ended by SIGKILL$/, /^$/],
  ['./no-such-check', 'none', /^the check could not be started/, /no-such-check/],
  [({ CHAOS_TOPIC }: Record<string, string>) => CHAOS_TOPIC === 'orders', 'passed', /^$/, /^$/],
  [async () => undefined, 'passed', /^$/, /^$/],
  [async () => false, 'failed', /^the check returned false$/, /^$/],
  [() => Promise.reject(new Error('too high\nby 7')), 'failed', /^the check threw an error: too high$/, /by 7$/],
] as const)
  test(`the verdict is ${verdict} for the check ${check}`, async (t) => {
    const report = await reportWith(check);
    t.like(report, { verdict, check: { verdict } });
    t.regex([...report.failures, ...report.unfinished].join(), problem);
    t.regex(report.check?.output.join() ?? '', output);
  });

test('the check does not run before the application has caught up', async (t) => {
  const report = await reportWith(() => t.fail(), false);
  t.is(report.check, undefined);
  t.regex(report.notes.join(), /the check did not run/);
});

test('a check that hangs has no verdict, and an interrupt ends it', async (t) => {
  for (const check of ['sleep 1000 | cat', () => new Promise(() => undefined)]) {
    t.like(await runCheck(check, {}, 50), { verdict: 'none', problem: 'did not end within 0.05 s' });
    await t.throwsAsync(runCheck(check, {}, 1e6, AbortSignal.timeout(50)), { any: true, name: 'TimeoutError' });
  }
});

test("the check's output is bounded, and is shown as text", async (t) => {
  const report = await reportWith(String.raw`seq 100000; printf '%0900d\n<script>\a\n' 0; exit 1`);
  const output = report.check?.output ?? [];
  t.deepEqual([output.length, output.at(-3), output.at(-2)?.length], [100, '100000', 500]);
  t.regex(chaosText(report), /The check's last output:.*<script>\\u0007/s);
  t.regex(chaosHtml(report), /&#60;script&#62;/);
});
