/** Runs docs/examples/plugins in a project that has installed the package, and crashes the node under the sinks. */
import { execFile, spawn } from 'node:child_process';
import { createHmac } from 'node:crypto';
import { once } from 'node:events';
import { appendFileSync, cpSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { json } from 'node:stream/consumers';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import { connect } from '../../../src/client/index.ts';
import { freePort } from '../node.ts';
import { numbers, readTexts } from '../plugins.ts';
import { root } from '../source.ts';
import { until } from '../until.ts';

const WITH_SINKS = 'start --plugins redact.ts,route.ts,counter.ts,device-stats.ts,file-sink.ts,webhook-sink.ts';
const WITH_LOGINS = 'start --auth-enabled --plugins device-login.ts';
const COMMANDS: readonly (readonly [command: string, output?: string])[] = [
  ["pub payments 'paid with 4111 1111 1111 1234'"],
  ["sub payments --from beginning --count 1 -f '%s\\n'", 'paid with ****1234\n'],
  ['pub orders \'{"region":"eu"}\''],
  ["sub orders.eu --from beginning --count 1 -f '%s\\n'", '{"region":"eu"}\n'],
  ['topic create clicks.total --partitions 1'],
  ['pub clicks home'],
  ["sub clicks.total --from beginning --count 1 -f '%s\\n'", '1\n'],
  ['pub readings \'{"temp":21}\' --key kitchen'],
  ["sub readings.stats --from beginning --count 1 -f '%s\\n'", '{"count":1,"mean":21}\n'],
  ['pub events signed-up'],
];

const wordsOf = (command: string): string[] =>
  [...command.matchAll(/'([^']*)'|\S+/g)].map(([word, quoted]) => quoted ?? word);

export async function runPluginExamples(t: ExecutionContext, project: string, node: string): Promise<void> {
  const installed = join(project, 'node_modules', 'callboard');
  const bin = join(installed, 'bin', 'callboard.js');
  const cwd = mkdtempSync(join(project, 'plugins-'));
  cpSync(join(installed, 'docs/examples/plugins'), cwd, { recursive: true });

  const [, unitTest = ''] = /```js\n(.*?)```/s.exec(readFileSync(join(root, 'docs/guides/plugins.md'), 'utf8')) ?? [];
  writeFileSync(join(cwd, 'stats.test.mjs'), unitTest);
  // It imports TypeScript, which needs a recent Node.
  await promisify(execFile)(process.execPath, ['stats.test.mjs'], { cwd, timeout: 60_000 });

  const posted = new Set<string>();
  const webhook = { stalls: false, stalled: false, port: await freePort() };
  const receiver = createServer(async (request, response) => {
    webhook.stalled = webhook.stalls;
    if (webhook.stalls) return;
    for (const { value } of (await json(request)) as { value: string }[]) posted.add(value);
    response.end();
  }).listen(webhook.port, '127.0.0.1');
  t.teardown(() => receiver.close().closeAllConnections());

  const [port, adminPort] = [await freePort(), await freePort()];
  const server = `127.0.0.1:${port}`;
  const env = {
    ...process.env,
    CALLBOARD_SERVER: server,
    WEBHOOK_URL: `http://127.0.0.1:${webhook.port}`,
    DEVICE_SECRET: 'example',
  };
  const start = async (command: string): Promise<() => Promise<unknown>> => {
    const args = wordsOf(`${command} --json --native-port ${port} --kafka-port 0 --admin-port ${adminPort}`);
    const child = spawn(node, [bin, ...args], { cwd, env, stdio: ['ignore', 'pipe', 'inherit'] });
    const ended = once(child, 'exit');
    const kill = async (): Promise<unknown> => child.kill('SIGKILL') && ended;
    t.teardown(async () => void (await kill()));
    await Promise.race([once(child.stdout, 'data'), ended]);
    return kill;
  };

  let kill = await start(WITH_SINKS);
  for (const [command, output] of COMMANDS) {
    const { stdout } = await promisify(execFile)(node, [bin, ...wordsOf(command)], { env, timeout: 60_000 });
    if (output !== undefined) t.is(stdout, output, command);
  }
  await until(() => posted.has('signed-up'));

  await using client = await connect({ server });
  webhook.stalls = true;
  const values = numbers(1_000);
  await client
    .producer()
    .sendBatch(values.flatMap((value) => ['events', 'clicks'].map((topic) => ({ topic, key: value, value }))));
  await until(() => webhook.stalled);
  await kill();
  webhook.stalls = false;
  kill = await start(WITH_SINKS);
  const file = join(cwd, 'events.jsonl');
  const written = () =>
    new Set(
      readFileSync(file, 'utf8')
        .split('\n')
        .slice(0, -1)
        .map((line) => JSON.parse(line).value),
    );
  await until(() => posted.size > values.length && written().size > values.length);
  t.deepEqual([...posted].sort(), [...values, 'signed-up'].sort());
  t.is((await readTexts(client, 'clicks.total', /^(?!1000)\d{4}$/)).at(-1), '1001');

  await client.admin().changePlugin('file-sink', 'disable');
  appendFileSync(file, '{"torn');
  await client.admin().changePlugin('file-sink', 'enable');
  t.true(readFileSync(file, 'utf8').endsWith('}\n'));
  t.deepEqual([...written()].sort(), [...posted].sort());
  await client.close();
  await kill();

  kill = await start(WITH_LOGINS);
  const password = createHmac('sha256', 'example').update('device-7').digest('hex');
  await using device = await connect({ server, user: 'device-7', password });
  await t.throwsAsync(device.admin().changePlugin('device-login', 'disable'), { code: 'ACCESS_DENIED' });
  const subjects = `http://127.0.0.1:${adminPort}/registry/subjects`;
  const headers = { authorization: `Basic ${btoa(`device-7:${password}`)}` };
  t.is((await fetch(subjects)).status, 401);
  t.is((await fetch(subjects, { headers })).status, 200);
  t.is((await fetch(`${subjects}/orders-value/versions`, { method: 'POST', headers, body: '{}' })).status, 403);
  await t.throwsAsync(connect({ server, user: 'device-8', password }), { code: 'AUTHENTICATION_FAILED' });
  await kill();
}
