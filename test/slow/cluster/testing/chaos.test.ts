/** Whole runs of the chaos harness, with workers, plugins and every kind of fault. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { CHAOS_SCENARIOS } from '../../../../src/model/operations/chaos.ts';
import { chaos, folder } from '../../../support/testing/chaos.ts';

test('a job worker passes', async (t) => {
  const worker = `const client = await (await import('${import.meta.resolve('../../../../src/client/index.ts')}')).connect();
    const jobs = client.jobs(process.env.CHAOS_TOPIC, { settings: { leaseMs: '3s', deliveriesMax: -1 } });
    await jobs.work(({ data }) => console.log('processed ' + data), { concurrency: 20 });`;
  writeFileSync(join(folder, 'jobs.mjs'), worker);
  const { code, stdout, stderr } = await chaos('--scenario=kill-leader', '--', process.execPath, 'jobs.mjs');
  t.is(code, 0, stdout + stderr);
  t.true(JSON.parse(stdout).processed > 50);
});

test('no message is lost to broken disks, links and clocks', async (t) => {
  const scenarios = [
    'full-disk',
    'all-disks-full',
    'hung-disk',
    'broken-link',
    'corrupt-file',
    'restore-backup',
    'clock-skew',
    'clock-step',
  ];
  const { code, stdout, stderr } = await chaos(`--scenario=${scenarios}`);
  t.is(code, 0, stdout + stderr);
  t.deepEqual(
    JSON.parse(stdout).faults.map(({ kind }: { kind: string }) => kind),
    scenarios,
  );
});

test.serial('a correct queue worker with the default lease passes ten runs', async (t) => {
  t.timeout(3_600_000);
  for (const [seed, scenario] of CHAOS_SCENARIOS.entries()) {
    const flags = [`--scenario=${scenario}`, `--seed=${seed}`, '--html=worker.html'];
    const { code, stdout, stderr } = await chaos(...flags, '--', process.execPath, 'worker.mjs');
    t.is(code, 0, stdout + stderr);
  }
});

test.serial('a queue worker that acknowledges too early fails', async (t) => {
  // Each fault comes with one kill, which may find the worker without work on a busy machine.
  const scenarios = '--scenario=slow-disk,pause,broken-link';
  const { code, stdout, stderr } = await chaos(scenarios, '--', process.execPath, 'worker.mjs', '--ack-early');
  t.is(code, 1, stdout + stderr);
  t.regex(JSON.parse(stdout).failures.join(), /^the consumer never processed/);
});

test.serial('an AMQP consumer gets its address and the messages of the topic', async (t) => {
  const program = fileURLToPath(new URL('../../../support/testing/fixtures/amqp-consumer.ts', import.meta.url));
  const { code, stdout, stderr } = await chaos('--scenario=slow-disk', '--wait-ready', '--', process.execPath, program);
  t.is(code, 0, stdout + stderr);
});

test.serial('a worker processes each message once through a rolling restart', async (t) => {
  const { code, stdout, stderr } = await chaos('--scenario=rolling-restart', '--', process.execPath, 'worker.mjs');
  t.is(code, 0, stdout + stderr);
  t.like(JSON.parse(stdout), { faults: [{ node: 1 }, { node: 2 }, { node: 3 }], consumer: { duplicated: 0 } });
});

test.serial('a rolling restart leaves the kept node and its AMQP consumer alone', async (t) => {
  const program = fileURLToPath(new URL('../../../support/testing/fixtures/amqp-consumer.ts', import.meta.url));
  const flags = ['--scenario=rolling-restart', '--keep-node=1', '--wait-ready', '--ordered'];
  const { code, stdout, stderr } = await chaos(...flags, '--', process.execPath, program);
  t.is(code, 0, stdout + stderr);
  t.like(JSON.parse(stdout).faults, [{ node: 2 }, { node: 3 }]);
});

test.serial('a run fails if its plugin keeps failing', async (t) => {
  const handle = "handle() { throw new Error('broken'); }";
  writeFileSync(
    join(folder, 'broken.mjs'),
    `export default { name: 'broken', consume: { topics: 'chaos', ${handle} } };`,
  );
  const { code, stdout, stderr } = await chaos('--scenario=slow-disk', '--plugins=broken.mjs');
  t.is(code, 1, stdout + stderr);
  t.regex(JSON.parse(stdout).failures.join(), /^plugin broken keeps failing on node \d: .*broken/);
});
