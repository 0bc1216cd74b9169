/** Whole chaos runs with a check of the application's rule, with a plugin as the application, and with an early mark. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { ChaosReport } from '../../../../src/model/operations/chaos.ts';
import { BIN } from '../../../support/node.ts';
import { needs } from '../../../support/optional.ts';
import { chaos, folder } from '../../../support/testing/chaos.ts';

const test = needs('posix');

async function run(t: ExecutionContext, expectedCode: number, ...args: string[]): Promise<ChaosReport> {
  t.timeout(600_000);
  const { code, stdout, stderr } = await chaos(...args);
  t.is(code, expectedCode, stdout + stderr);
  return JSON.parse(stdout);
}

/** Returns the arguments for a queue worker that runs `work` for each `id`, and has its results in `NAME.rows`. */
function worker(name: string, work: string): string[] {
  writeFileSync(
    join(folder, `${name}.mjs`),
    `import { appendFileSync, existsSync, writeFileSync } from 'node:fs';
    import { setTimeout as sleep } from 'node:timers/promises';
    import { connect } from '${import.meta.resolve('../../../../src/client/index.ts')}';
    const queue = (await connect()).queue({ queue: 'work', topics: 'chaos', settings: { leaseMs: '3s' } });
    await queue.run(async (message) => { const id = message.json(); ${work} }, { concurrency: 100 });`,
  );
  return ['--scenario=kill-program', '--rate=10', `--results=cat ${name}.rows`, '--', process.execPath, `${name}.mjs`];
}

const ACTORS = `export default { name: 'bank', actors: { initial: () => 0, receive(message, self) {
  self.state++;
  if (self.key === 'total') self.publish({ topic: 'out', value: message.text() });
  else self.send('total', message.text());
} } };`;
writeFileSync(join(folder, 'bank.mjs'), ACTORS);

test.serial('keyed actors pass as an app of an applied file, and the check reads their state', async (t) => {
  writeFileSync(
    join(folder, 'production.yaml'),
    `users: [{ name: bank, password: a-long-enough-password }]
apps: [{ name: bank, produce: [out] }]`,
  );
  const report = await run(
    t,
    0,
    ...[
      '--plugins=bank.mjs',
      '--apply=production.yaml',
      '--app=bank',
      '--topic=plugin.bank.inbox',
      '--key=account-{{id}}',
      '--output-topic=out',
      '--exactly-once',
    ],
    '--scenario=kill-plugin,kill-leader',
    `--check=CALLBOARD_USER=bank CALLBOARD_PASSWORD=a-long-enough-password "${process.execPath}" "${BIN}" actor state bank total --json`,
  );
  t.like(report.faults, [{ kind: 'kill-plugin' }, { kind: 'kill-leader' }]);
  t.is(JSON.parse(report.check?.output.join('') ?? '').state, report.acknowledged);
});

test.serial('a run whose plugin does not read the topic names the topics that it reads', async (t) => {
  const { unfinished } = await run(t, 7, '--plugins=bank.mjs', '--output-topic=out');
  t.deepEqual(unfinished, ['no plugin reads the topic chaos; pass --topic with one of plugin.bank.inbox']);
});

test.serial('a consuming plugin that does not await its work fails when it is killed', async (t) => {
  writeFileSync(
    join(folder, 'early.mjs'),
    `import { appendFileSync } from 'node:fs';
    export default { name: 'early', consume: { topics: 'chaos', handle(messages) {
      for (const one of messages) setTimeout(() => appendFileSync('early.rows', one.text() + '\\n'), 1_500);
    } } };`,
  );
  const report = await run(t, 1, '--plugins=early.mjs', '--results=cat early.rows', '--scenario=kill-plugin');
  t.is(report.explanations[0]?.cause, 'committed-before-the-work');
});

test.serial('only the check finds work that is repeated outside the transaction of the id', async (t) => {
  const work = `if (existsSync('paid-' + id)) return;
    appendFileSync('balance.txt', '1\\n');
    await sleep(1_500);
    appendFileSync('balance.rows', id + '\\n');
    writeFileSync('paid-' + id, '');`;
  const check = '--check=test $(wc -l < balance.txt) = $(wc -l < balance.rows)';
  const report = await run(t, 1, check, ...worker('balance', work));
  t.deepEqual(report.failures, ['the check exited with 1']);
  t.regex(report.notes.join(), /were delivered more than once/);
});

test.serial('a worker that marks an id before its work is told so', async (t) => {
  const work = `if (existsSync('seen-' + id)) return;
    writeFileSync('seen-' + id, '');
    await sleep(1_500);
    appendFileSync('marker.rows', id + '\\n');`;
  const { explanations } = await run(t, 1, ...worker('marker', work));
  t.deepEqual([...new Set(explanations.map(({ cause }) => cause))], ['marked-before-the-work']);
});
