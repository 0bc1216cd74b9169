/** A tier, an archive, a backup and a data lake on a real HDFS survive kills and failovers during their uploads. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { fetchLimited } from '../../../src/client/http/http-client.ts';
import { backup, start } from '../../support/backup/support.ts';
import { helpersOf } from '../../support/connectors/harness.ts';
import { startHdfs } from '../../support/object-stores.ts';
import { needs } from '../../support/optional.ts';
import {
  contentOf,
  fill,
  offloaded,
  range,
  readThrough,
  startBroker,
  TIERED,
  VALUE_BYTES,
} from '../../support/remote/harness.ts';
import { startGate } from '../../support/remote/hdfs/gate.ts';
import { until } from '../../support/until.ts';

const LAUNCHER = join(import.meta.dirname, '../../../bin/callboard.js');
const WRITERS = ['remote/tier', 'remote/archive', 'backup', 'lake'];
const PATIENT = { retryErrors: true, timeoutMs: 120_000 };

let starting: ReturnType<typeof startHdfs> | undefined;
test.after.always(async () => (await starting)?.stop());

const isTemporary = (path: string): boolean => path.includes('/.');
const finalPathOf = (path: string): string => path.replace(/\/\.([^/]+)\.\w+\.tmp$/, '/$1');

async function setUp(t: ExecutionContext, root: string) {
  starting ??= startHdfs();
  const hdfs = await starting;
  const gate = await startGate(t, hdfs.nameNodes);
  const user = hdfs.settings['remote.user'];
  const files = { url: `${gate.url}${root}/lake`, format: 'jsonl', intervalMs: 200 };
  const { node, client, archive, stop } = await startBroker({
    ...hdfs.settings,
    'remote.url': `${gate.url}${root}/remote`,
    'remote.intervalMs': 100,
    'remote.timeoutMs': 10_000,
    connectors: JSON.stringify({ lake: { from: { topic: 'orders' }, to: { files } } }),
  });
  t.teardown(stop);
  await client.admin().createTopic('orders', { settings: { ...TIERED, archive: true } });
  const target = `${gate.url}${root}/backup`;
  const environment = {
    CALLBOARD_REMOTE_USER: user,
    CALLBOARD_REMOTE_TIMEOUT_MS: '10s',
    CALLBOARD_SERVER: node.server,
  };
  let count = 0;

  /** Bypasses the adapter, to see what Hadoop's other users see. */
  const ask = (path: string, query: string, init: RequestInit = {}) =>
    fetch(`http://${hdfs.activeNameNode()}/webhdfs/v1${path}?${query}&user.name=${user}`, init);

  async function filesIn(folder: string): Promise<string[]> {
    const { FileStatuses } = JSON.parse(await (await ask(folder, 'op=LISTSTATUS')).text());
    const paths: string[] = [];
    for (const { type, pathSuffix } of FileStatuses.FileStatus)
      paths.push(...(type === 'FILE' ? [`${folder}/${pathSuffix}`] : await filesIn(`${folder}/${pathSuffix}`)));
    return paths;
  }

  async function runBackup(...args: string[]): Promise<void> {
    const { code, error } = await backup(args, environment);
    t.is(code, 0, error);
  }

  /** Resolves once Hadoop has half of an upload from each writer. */
  async function beginUploads() {
    gate.hold(VALUE_BYTES);
    await fill(client, 'orders', count, count + 20);
    count += 20;
    // Hadoop's orderly stop waits for open requests, and can leave no active name node for over a minute.
    const child = spawn(process.execPath, [LAUNCHER, 'backup', 'create', '--to', target, '--timeout', '4min'], {
      env: { ...process.env, ...environment },
      stdio: ['ignore', 'ignore', 'pipe'],
    });
    t.teardown(() => void child.kill('SIGKILL'));
    const exited = Promise.all([once(child, 'exit'), child.stderr.toArray()]);
    await until('the uploads', async () => (await filesIn(root)).filter((path) => gate.held().includes(path)), {
      ...PATIENT,
      accept: (paths) => WRITERS.every((writer) => paths.some((path) => path.startsWith(`${root}/${writer}/`))),
    });
    return { child, exited };
  }

  async function checkLake(): Promise<void> {
    await helpersOf(client).caughtUp('lake');
    const offsets: number[] = [];
    for (const path of await filesIn(`${root}/lake`)) {
      t.false(isTemporary(path), path);
      for (const line of (await (await ask(path, 'op=OPEN')).text()).trim().split('\n')) {
        const { offset, value_base64 } = JSON.parse(line);
        offsets.push(value_base64 === contentOf(offset).toString('base64') ? offset : -1);
      }
    }
    t.deepEqual(
      offsets.sort((a, b) => a - b),
      range(0, count),
    );
  }

  async function checkNode(): Promise<void> {
    await checkLake();
    await until('the archive', () => archive('get', 'orders', '0', String(count - 1)), PATIENT);
    await offloaded(client, 'orders');
    t.deepEqual(await readThrough(client, 'orders', count - 1), range(0, count));
  }

  async function checkRestores(): Promise<void> {
    await archive('restore', 'orders', '--into', 'replay');
    t.deepEqual(await readThrough(client, 'replay', count - 1), range(0, count));
    await runBackup('prune', '--from', target, '--keep', '1');
    await runBackup('verify', '--from', target);
    await until('the cleanup', () => filesIn(root), { ...PATIENT, accept: (paths) => !paths.some(isTemporary) });
    const empty = await start(t, { 'remote.url': `${gate.url}${root}/restored`, 'remote.user': user });
    await runBackup('restore', '--from', target, '--server', empty.server);
    t.deepEqual(await readThrough(empty.client, 'orders', count - 1), range(0, count));
  }

  return { hdfs, gate, node, target, ask, filesIn, runBackup, beginUploads, checkNode, checkRestores };
}

needs('hdfs').serial('a kill during an upload shows no partial file, and loses and repeats nothing', async (t) => {
  const { gate, node, target, ask, filesIn, runBackup, beginUploads, checkNode, checkRestores } = await setUp(
    t,
    '/kills',
  );
  for (const [end, leftover] of [
    ['kill', null],
    ['stop', '{"topic":"ord'],
    ['kill', ''],
  ] as const) {
    const { child, exited } = await beginUploads();
    child.kill('SIGKILL');
    await Promise.all([node[end](), exited]);
    const interrupted = gate.held().map(finalPathOf);
    t.deepEqual(
      (await filesIn('/kills')).filter((path) => interrupted.includes(path)),
      [],
    );
    // Release 0.4.0 left partial and empty files under their final names.
    if (leftover !== null)
      for (const path of new Set(interrupted)) {
        const { headers } = await ask(path, 'op=CREATE', { method: 'PUT', redirect: 'manual' });
        // `fetch` fails on the "100 Continue" that a data node sends unasked.
        t.like(
          await fetchLimited(String(headers.get('location')), { method: 'PUT', body: leftover, bytesMax: 1_000 }),
          { status: 201 },
        );
      }
    gate.release();
    await node.start();
    await runBackup('create', '--to', target);
    await checkNode();
  }
  await checkRestores();
});

needs('hdfs').serial('uploads continue when the active name node steps down, hangs or stops', async (t) => {
  const { hdfs, gate, beginUploads, checkNode, checkRestores } = await setUp(t, '/failovers');
  for (const fate of ['standby', 'hang', 'stop'] as const) {
    const { exited } = await beginUploads();
    gate.hanging.clear();
    if (fate === 'hang') gate.hanging.add(hdfs.nameNodes.indexOf(hdfs.activeNameNode()));
    await hdfs.failOver(fate === 'stop' ? 'stop' : 'standby');
    gate.release();
    const [[code], errors] = await exited;
    t.is(code, 0, `${fate}: ${errors.join('')}`);
    await checkNode();
  }
  await checkRestores();
});
