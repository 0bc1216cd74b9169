/** The chaos harness: its checks, its command, and the example consumer with and without its bug. */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { chaosHtml } from '../../src/cli/chaos-report.ts';
import { History } from '../../src/testing/chaos/history.ts';
import { BIN } from '../support/node.ts';
import { needs } from '../support/optional.ts';

const folder = mkdtempSync(join(tmpdir(), 'callboard-chaos-'));
test.after.always(() => rmSync(folder, { recursive: true }));

const example = readFileSync(new URL('../../docs/examples/chaos-consumer.mjs', import.meta.url), 'utf8');
writeFileSync(
  join(folder, 'consumer.mjs'),
  example.replace("'callboard'", `'${import.meta.resolve('../../src/client/index.ts')}'`),
);

const chaos = (...args: string[]) =>
  new Promise<{ code: unknown; stdout: string; stderr: string }>((resolve) => {
    const flags = ['--json', '--duration=1s', '--seed=1', '--rate=50', '--max-unavailable=2min'];
    execFile(process.execPath, [BIN, 'chaos', ...flags, ...args], { cwd: folder }, (error, stdout, stderr) =>
      resolve({ code: error?.code ?? 0, stdout, stderr }),
    );
  });

needs('ci')('a correct consumer passes, and the timeline shows the faults', async (t) => {
  const { code, stdout, stderr } = await chaos(
    '--scenario=kill-leader,partition',
    '--html=ok.html',
    '--',
    process.execPath,
    'consumer.mjs',
  );
  t.is(code, 0, stdout + stderr);
  t.true(JSON.parse(stdout).processed > 100);
  t.regex(readFileSync(join(folder, 'ok.html'), 'utf8'), /partition, node \d/);
});

needs('ci')('a consumer that commits too early is caught', async (t) => {
  const { code, stdout, stderr } = await chaos(
    '--scenario=slow-disk,pause',
    '--',
    process.execPath,
    'consumer.mjs',
    '--commit-early',
  );
  t.is(code, 1, stdout + stderr);
  t.regex(JSON.parse(stdout).failures.join(), /^the consumer never processed/);
});

needs('ci')('no message is lost to broken disks and links', async (t) => {
  const scenarios = ['full-disk', 'hung-disk', 'broken-link', 'corrupt-file', 'restore-backup'];
  const { code, stdout, stderr } = await chaos(`--scenario=${scenarios}`);
  t.is(code, 0, stdout + stderr);
  t.deepEqual(
    JSON.parse(stdout).faults.map(({ kind }: { kind: string }) => kind),
    scenarios,
  );
});

test('an unknown scenario is a usage error that lists the known ones', async (t) => {
  const { code, stderr } = await chaos('--scenario=meteor');
  t.is(code, 2);
  t.regex(stderr, /meteor.*kill-leader/);
});

test('a run without faults or messages fails', (t) => {
  t.deepEqual(new History().report(1, {}).failures, ['no fault was injected', 'no message was acknowledged']);
});

test('loss, duplicates, reordering and slow acknowledgements are reported, with values as text', (t) => {
  const history = new History();
  for (const value of ['p0-1', 'p0-2', '<script>']) history.recordAcknowledged(value, -20_000);
  for (const value of ['p0-2', 'p0-1', 'p0-1']) history.log.add(value);
  const report = history.report(1, {});
  t.like(report, { passed: false, log: { lost: 1, duplicated: 1, reordered: 1 }, consumer: { lost: 3 } });
  t.regex(report.failures.at(-1) ?? '', /an acknowledgement took/);
  t.notRegex(chaosHtml(report), /<script/);
});
