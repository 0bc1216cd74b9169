/** Connectors share a process, and failures separate them. */

import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { MIB } from '../../../src/model/limits.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { needs } from '../../support/optional.ts';
import { read } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

/** The processes of connectors that this one has started. */
function workers() {
  const tasks = readdirSync('/proc/self/task');
  const text = (path: string) => {
    try {
      return readFileSync(`/proc/${path}`, 'utf8');
    } catch {
      return '';
    }
  };
  const children = tasks.flatMap((task) => text(`self/task/${task}/children`).match(/\d+/g) ?? []);
  return children.filter((pid) => text(`${pid}/cmdline`).includes('worker/main')).map(Number);
}

const copy = (name: string, more = {}) => ({ [name]: { from: { topic: 'in' }, to: { topic: name }, ...more } });

const onLinux = needs('linux').serial;

onLinux('twenty connectors share one process of under 250 MiB, and leave it one by one', async (t) => {
  const names = Array.from({ length: 20 }, (_, index) => `copy${index}`);
  const { admin, client, send } = await startConnectors(t, Object.assign({}, ...names.map((name) => copy(name))));
  await send('in', [1]);
  for (const name of names) await read(client, name, 1);
  const before = workers();
  t.is(before.length, 1);
  const [, residentKib] = /VmRSS:\s+(\d+)/.exec(readFileSync(`/proc/${before[0]}/status`, 'utf8')) ?? [];
  t.true(1024 * Number(residentKib) < 250 * MIB, `${residentKib} KiB`);
  for (const name of names.slice(1)) await admin.pauseConnector(name);
  await send('in', [2]);
  await read(client, 'copy0', 2);
  t.deepEqual(workers(), before);
  t.is((await admin.describeConnector('copy1')).lag, 1);
  await admin.pauseConnector('copy0');
  t.deepEqual(workers(), []);
});

onLinux('a stuck connector holds up no other, ends when it is paused, and then runs alone', async (t) => {
  const server = createServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  t.teardown(() => server.close());
  const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  const stuck = { from: { topic: 'in' }, to: { http: { url } } };
  const { admin, client, send, caughtUp } = await startConnectors(t, { stuck, ...copy('out') });
  const [[request]] = await Promise.all([once(server, 'request'), send('in', [1])]);
  await send('in', [2]);
  await read(client, 'out', 2);
  await Promise.all([new Promise((resolve) => request.socket.on('close', resolve)), admin.pauseConnector('stuck')]);
  await send('in', [3]);
  t.is((await read(client, 'out', 3)).map(({ value }) => value).join(), '1,2,3');
  t.like(await caughtUp('out'), { lastError: '', nodes: [{ restarts: 0 }] });
  server.on('request', (_, response) => response.end());
  await admin.resumeConnector('stuck');
  await caughtUp('stuck');
  t.is(workers().length, 2);
});

onLinux('process: own keeps a connector apart', async (t) => {
  const { caughtUp } = await startConnectors(t, { ...copy('a'), ...copy('b'), ...copy('c', { process: 'own' }) });
  for (const name of 'abc') await caughtUp(name);
  t.is(workers().length, 2);
});

for (const [what, signal] of [
  ['dies', 'SIGKILL'],
  ['hangs', 'SIGSTOP'],
] as const)
  onLinux(`the connectors of a process that ${what} continue as two groups`, async (t) => {
    const { client, send } = await startConnectors(t, { ...copy('a'), ...copy('b'), ...copy('c') });
    await send('in', [1]);
    for (const name of 'abc') await read(client, name, 1);
    process.kill(workers()[0] as number, signal);
    await send('in', [2]);
    await until('two processes', () => workers().length === 2, { timeoutMs: 60_000 });
    for (const name of 'abc') t.is((await read(client, name, 2)).map(({ value }) => value).join(), '1,2');
    t.is(workers().length, 2);
  });
