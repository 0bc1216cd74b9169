/** Tests the admin server over HTTP: routes, error responses and limits. */
import { spawnSync } from 'node:child_process';
import { once } from 'node:events';
import type { ServerResponse } from 'node:http';
import { connect } from 'node:net';
import test, { type ExecutionContext } from 'ava';
import { CONNECTIONS_MAX, REQUESTS_MAX } from '../../../src/admin/connections.ts';
import { type Admin, type Metric, type NodeView, startAdmin } from '../../../src/admin/server.ts';
import type { AdminServices } from '../../../src/admin/services.ts';
import { LONG } from '../../support/long.ts';
import { freePort } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { until } from '../../support/until.ts';

interface Fixture {
  readonly admin: Admin;
  readonly url: string;
  reason: string | null;
  metrics: readonly Metric[];
}

async function bench(t: ExecutionContext, port = 0): Promise<Fixture> {
  const state = { reason: null as string | null, metrics: [] as readonly Metric[] };
  const view: NodeView = { unready: () => state.reason, metrics: () => state.metrics };
  const admin = await startAdmin({ host: '127.0.0.1', port, view });
  t.teardown(() => admin.close());
  return Object.assign(state, { admin, url: `http://127.0.0.1:${admin.port}` });
}

/** Sends raw bytes and returns everything received until the connection closes. */
function raw(port: number, bytes: string): Promise<string> {
  return new Promise((resolve, reject) => {
    let answer = '';
    const socket = connect(port, '127.0.0.1', () => socket.write(bytes));
    socket.setEncoding('latin1');
    socket.on('data', (chunk) => {
      answer += chunk;
    });
    socket.on('close', () => resolve(answer));
    socket.on('error', (error: NodeJS.ErrnoException) =>
      error.code === 'ECONNRESET' ? resolve(answer) : reject(error),
    );
  });
}

test('liveness always succeeds, and a failed readiness check gives the reason', async (t) => {
  const node = await bench(t);
  const live = await fetch(`${node.url}/health/live`);
  t.is(live.status, 200);
  t.deepEqual(await live.json(), { status: 'live' });
  t.is((await fetch(`${node.url}/health/ready`)).status, 200);
  node.reason = 'the catalog is being read';
  const ready = await fetch(`${node.url}/health/ready?verbose=1`);
  t.is(ready.status, 503);
  t.deepEqual(await ready.json(), { status: 'not ready', reason: 'the catalog is being read' });
  t.is((await fetch(`${node.url}/health/live`)).status, 200);
});

test("HAProxy's default check gets the state of the node, and an idle connection outlasts a balancer's", async (t) => {
  const node = await bench(t);
  t.regex(await raw(node.admin.port, 'OPTIONS /health/ready HTTP/1.0\r\n\r\n'), /^HTTP\/1\.1 200 /);
  node.reason = 'stopping';
  for (const method of ['OPTIONS', 'HEAD'])
    t.regex(await raw(node.admin.port, `${method} /health/ready HTTP/1.0\r\n\r\n`), /^HTTP\/1\.1 503 /);
  t.is((await fetch(`${node.url}/health/live`)).headers.get('keep-alive'), 'timeout=620');
});

test('metrics are refreshed on each scrape and labelled by shard', async (t) => {
  const node = await bench(t);
  const appended = { name: 'partition.bytes-appended', kind: 'counter', help: 'Bytes.' } as const;
  node.metrics = [
    { ...appended, values: [5, 7] },
    { name: 'connections', kind: 'gauge', help: 'Open.', values: [1, 2] },
  ];
  const first = await fetch(`${node.url}/metrics`);
  t.regex(first.headers.get('content-type') ?? '', /^text\/plain; version=0\.0\.4/);
  const text = await first.text();
  t.regex(text, /^# TYPE callboard_partition_bytes_appended_total counter$/m);
  t.regex(text, /^callboard_partition_bytes_appended_total\{shard="1"\} 7$/m);
  t.regex(text, /^callboard_connections\{shard="0"\} 1$/m);
  t.regex(text, /^process_resident_memory_bytes \d+$/m);
  t.regex(text, /^process_cpu_seconds_total [\d.]+$/m);
  node.metrics = [{ ...appended, values: [6, 7] }];
  t.regex(await (await fetch(`${node.url}/metrics`)).text(), /appended_total\{shard="0"\} 6$/m);
});

test('unknown paths and methods are rejected with the list of routes', async (t) => {
  const node = await bench(t);
  for (const path of ['/', '/health', '/metrics/x', '/__proto__', '/constructor', '/../etc/passwd']) {
    const answer = await fetch(node.url + path);
    t.is(answer.status, 404, path);
    t.regex(await answer.text(), /\/health\/ready/);
  }
  const posted = await fetch(`${node.url}/metrics`, { method: 'POST', body: 'x' });
  t.is(posted.status, 405);
  t.is(posted.headers.get('allow'), 'GET, HEAD');
  const head = await fetch(`${node.url}/health/live`, { method: 'HEAD' });
  t.is(head.status, 200);
  t.is(await head.text(), '');
});

test('a view that throws causes a 500 and the server keeps running', async (t) => {
  const view: NodeView = {
    unready: () => null,
    metrics: () => {
      throw new Error('counters are gone');
    },
  };
  const admin = await startAdmin({ host: '127.0.0.1', port: 0, view });
  t.teardown(() => admin.close());
  const answer = await fetch(`http://127.0.0.1:${admin.port}/metrics`);
  t.is(answer.status, 500);
  t.regex(await answer.text(), /counters are gone/);
  t.is((await fetch(`http://127.0.0.1:${admin.port}/health/ready`)).status, 200);
});

test('request bodies, oversized headers and garbage get an error status and close the connection', async (t) => {
  const { admin } = await bench(t);
  const line = 'GET /metrics HTTP/1.1\r\nhost: x\r\n';
  t.regex(await raw(admin.port, `${line}content-length: 1000000\r\n\r\nxx`), /^HTTP\/1\.1 413 /);
  t.regex(await raw(admin.port, `${line}transfer-encoding: chunked\r\n\r\n1\r\nx\r\n`), /^HTTP\/1\.1 413 /);
  t.regex(await raw(admin.port, `${line}x: ${'y'.repeat(40_000)}\r\n\r\n`), /^HTTP\/1\.1 431 /);
  t.regex(await raw(admin.port, `${line}${'a: b\r\n'.repeat(1_000)}\r\n`), /^HTTP\/1\.1 431 /);
  t.regex(await raw(admin.port, '\0\0\0\x10binary nonsense\r\n\r\n'), /^HTTP\/1\.1 400 /);
  t.regex(await raw(admin.port, `${line}connection: close\r\n\r\n`), /^HTTP\/1\.1 200 /);
});

test('an incomplete request times out', async (t) => {
  const { admin } = await bench(t);
  const started = performance.now();
  const answer = await raw(admin.port, 'GET /metrics HTTP/1.1\r\nhost: x\r\n');
  t.regex(answer, /^HTTP\/1\.1 408 /);
  if (LONG) t.true(performance.now() - started < 45_000, "Node's default timeout is one minute");
});

test('a port in use is reported, and close releases the port', async (t) => {
  const { admin } = await bench(t, await freePort());
  const view: NodeView = { unready: () => null, metrics: () => [] };
  const taken = await t.throwsAsync(startAdmin({ host: '127.0.0.1', port: admin.port, view }));
  t.regex(taken?.message ?? '', new RegExp(`cannot listen on 127\\.0\\.0\\.1:${admin.port}: the port is in use`));
  await fetch(`http://127.0.0.1:${admin.port}/health/live`);
  await admin.close();
  const again = await startAdmin({ host: '127.0.0.1', port: admin.port, view });
  await again.close();
  t.pass();
});

test.serial('the process start time is unaffected by clock adjustments', async (t) => {
  const node = await bench(t);
  const startOf = async (): Promise<string | undefined> =>
    /^process_start_time_seconds (\d+)$/m.exec(await (await fetch(`${node.url}/metrics`)).text())?.[1];
  const before = await startOf();
  const now = Date.now;
  Date.now = () => now() + 10_000;
  const after = await startOf().finally(() => {
    Date.now = now;
  });
  t.truthy(before);
  t.is(after, before);
});

const WITHOUT_DESCRIPTORS = `
import { takeDescriptors } from '${new URL('../../support/runtime/descriptors.ts', import.meta.url).href}';
import { shardMetrics } from '${new URL('../../../src/admin/metrics.ts', import.meta.url).href}';
const metrics = [{ name: 'requests', kind: 'counter', help: 'x', values: [7] }];
shardMetrics(metrics);
takeDescriptors();
console.log(shardMetrics(metrics));
`;

needs('linux')('metrics are served when the process is out of file descriptors', (t) => {
  const limited = ['-c', 'ulimit -n 64; exec "$0" "$@"', process.execPath, '--input-type=module', '-e'];
  const { stdout, stderr } = spawnSync('sh', [...limited, WITHOUT_DESCRIPTORS], { encoding: 'utf8' });
  t.regex(stdout, /^callboard_requests_total\{shard="0"\} 7$/m, stderr);
});

/** Opens connections that each send `request`, and collects the status lines that they receive. */
async function crowd(t: ExecutionContext, port: number, count: number, request: string): Promise<string[]> {
  const statuses: string[] = [];
  for (let opened = 0; opened < count; opened++) {
    const socket = connect(port, '127.0.0.1').on('error', () => {});
    t.teardown(() => void socket.destroy());
    socket.once('data', (bytes) => statuses.push(String(bytes).slice(9, 12)));
    await once(socket, 'connect');
    socket.write(request);
  }
  return statuses;
}

for (const [who, request] of [
  ['keep-alive', 'GET /health/live HTTP/1.1\r\nhost: x\r\n\r\n'],
  ['silent', ''],
  ['slow', 'GET /health/li'],
] as const)
  test(`${who} clients beyond the connection limit do not lock out a health probe`, async (t) => {
    const { admin, url } = await bench(t);
    await crowd(t, admin.port, CONNECTIONS_MAX + 10, request);
    t.is((await fetch(`${url}/health/live`)).status, 200);
  });

test('waiting readers and other API requests each have a share, and leave room for probes', async (t) => {
  const held: ServerResponse[] = [];
  const services = {
    start() {},
    async close() {},
    serves: ({ url = '' }) => url.startsWith('/api'),
    handle: async (_request: unknown, response: ServerResponse) => void held.push(response),
    labelledMetrics: async () => '',
  } as unknown as AdminServices;
  const view = { unready: () => null, metrics: () => [] };
  const admin = await startAdmin({ host: '127.0.0.1', port: 0, view, services });
  t.teardown(() => admin.close());
  const status = async (path: string) => (await fetch(`http://127.0.0.1:${admin.port}${path}`)).status;
  for (const [query, kind] of [
    ['?wait%4Ds=5000', 'waiting read'],
    ['?waitMs=0', 'API'],
  ] as const) {
    const refused = await crowd(t, admin.port, REQUESTS_MAX[kind] + 5, `GET /api${query} HTTP/1.1\r\nhost: x\r\n\r\n`);
    await until('the surplus is refused', () => refused.length === 5);
    t.deepEqual(new Set(refused), new Set(['503']));
  }
  await crowd(t, admin.port, CONNECTIONS_MAX, '');
  for (const path of ['/health/live', '/health/ready', '/metrics']) t.is(await status(path), 200, path);
  t.is(held.filter(({ destroyed }) => !destroyed).length, REQUESTS_MAX.API + REQUESTS_MAX['waiting read']);

  for (const response of held.splice(0)) response.end();
  const next = status('/api?waitMs=1');
  (await until('a place is free again', () => held[0])).end();
  t.is(await next, 200);
});

test('pipelined requests wait while the client is not reading responses', async (t) => {
  const node = await bench(t);
  node.reason = 'x'.repeat(9_000_000);
  const socket = connect(node.admin.port, '127.0.0.1').pause();
  const ask = (more: string): string => `GET /health/ready HTTP/1.1\r\nhost: x\r\n${more}\r\n`;
  socket.write(ask(''));
  await once(socket, 'readable');
  node.reason = null;
  const padded = ask(`x: ${'y'.repeat(900)}\r\n`);
  socket.write(padded.repeat(3) + ask('connection: close\r\n'));
  let answers = 0;
  for await (const chunk of socket.setEncoding('latin1')) answers += String(chunk).split('HTTP/1.1 ').length - 1;
  t.is(answers, 5);
});

test('the memory setting makes room for further connections, whose headers must be shorter', async (t) => {
  const view = { unready: () => null, metrics: () => [] };
  const admin = await startAdmin({ host: '127.0.0.1', port: 0, view, memory: 2 ** 30 });
  t.teardown(() => admin.close());
  const headers = { long: 'x'.repeat(10_000), connection: 'close' };
  const status = async () => (await fetch(`http://127.0.0.1:${admin.port}/health/live`, { headers })).status;
  t.is(await status(), 200);
  const answered = await crowd(t, admin.port, 1_010, 'GET /health/live HTTP/1.1\r\nhost: x\r\n\r\n');
  await until('all are answered', () => answered.length === 1_010);
  t.is(await status(), 431);
});
