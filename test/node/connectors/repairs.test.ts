/** The repairs of connectors, a restart with an invalid one, and what does not wait for the first MQTT client. */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { callboard, TestNode } from '../../support/node.ts';
import { startReceiver } from '../../support/receiver.ts';
import { until } from '../../support/until.ts';

const range = (count: number): number[] => Array.from({ length: count }, (_, index) => index);

function folderFor(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-repairs-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

async function start(t: ExecutionContext, connectors: Record<string, object>) {
  const started = await startConnectors(t, connectors);
  const server = `${started.node.native.host}:${started.node.native.port}`;
  return {
    ...started,
    cli: (line: string) => callboard(['connector', ...line.split(' ')], { server, isInProcess: true }),
  };
}

test('each message that a web service fails on is found and set aside, despite a long backoff', async (t) => {
  const receiver = await startReceiver(t);
  const accepted: number[] = [];
  receiver.respond = (response, { body }) => {
    const ids: number[] = JSON.parse(String(body));
    if (ids.includes(5) || ids.includes(12)) return response.writeHead(500).end('cannot');
    accepted.push(...ids);
    return response.end();
  };
  const hook = { from: { topic: 'in' }, backoff: '10min', to: { http: receiver.url } };
  const { send, status, caughtUp, deadLetters, cli } = await start(t, { hook });
  const isBlocked = () => status('hook', ({ state }) => state === 'retrying');
  await send('in', range(20));
  await isBlocked();
  t.regex((await cli('set-aside hook --dry-run')).stdout, /Would search in\/0 from offset 0: HTTP 500/);
  t.regex((await cli('set-aside hook --partition 1')).stdout, /No message blocks hook/);
  t.regex((await cli('set-aside hook')).stdout, /Set offset 5 of in\/0 aside: HTTP 500: cannot/);
  await isBlocked();
  t.regex((await cli('set-aside hook')).stdout, /Set offset 12 of in\/0 aside/);
  await caughtUp('hook');
  t.deepEqual(
    accepted,
    range(20).filter((id) => id !== 5 && id !== 12),
  );
  t.deepEqual(
    (await deadLetters('hook', 2)).map((letter) => letter.text()),
    ['5', '12'],
  );

  receiver.down();
  await send('in', [20]);
  await isBlocked();
  const outage = await cli('set-aside hook');
  t.regex(outage.stdout, /still blocked, and no single message is at fault/);
  t.not(outage.code, 0);
  t.like(await status('hook', ({ deadLetters }) => deadLetters >= 2), { written: 18, deadLetters: 2, lag: 1 });
});

test('a replay reaches a topic, a web service and files, and only goes back', async (t) => {
  const [receiver, folder] = [await startReceiver(t), folderFor(t)];
  const from = { topic: 'in' };
  const connectors = {
    copy: { from, to: { topic: 'out' } },
    hook: { from, to: { http: { url: receiver.url, format: 'single' } } },
    lake: { from, to: { files: { url: `file://${folder}`, format: 'jsonl', intervalMs: 100 } } },
  };
  const { producer, admin, caughtUp, readAll, cli } = await start(t, connectors);
  const now = Date.now();
  const send = (id: number, ageMs: number) => producer.send({ topic: 'in', value: String(id), timestamp: now - ageMs });
  const files = () => readdirSync(folder, { recursive: true }).filter((name) => String(name).endsWith('.jsonl'));
  await send(0, 7_200_000);
  await send(1, 0);
  for (const name of Object.keys(connectors)) await caughtUp(name);
  const filesBefore = files().length;

  t.regex((await cli('replay copy --from beginning --dry-run')).stdout, /connector copy: 2 messages repeated/);
  for (const name of Object.keys(connectors)) {
    t.regex((await cli(`replay ${name} --from 1h`)).stdout, /1 message repeated/);
    await caughtUp(name);
  }
  t.deepEqual(
    (await readAll('out')).map((message) => message.text()),
    ['0', '1', '1'],
  );
  t.deepEqual(
    receiver.requests.map(({ body }) => String(body)),
    ['0', '1', '1'],
  );
  t.is(new Set(receiver.requests.map(({ key }) => key)).size, 3);
  t.is(files().length, filesBefore + 1);

  await admin.pauseConnector('copy');
  await cli('replay copy --from beginning');
  t.regex((await cli('replay copy --from 1h')).stdout, /no messages dropped or repeated.*stays paused/s);
  t.like(await admin.describeConnector('copy'), { state: 'paused', lag: 2 });
  t.regex((await cli('replay copy --from beginning --topic other')).stderr, /has not read topic other/);
  t.regex((await cli('replay copy --from end')).stderr, /expected beginning/);
});

test('a node that has data restarts although a connector lacks its variable', async (t) => {
  const file = join(folderFor(t), 'callboard.yaml');
  writeFileSync(file, 'connectors: {}');
  const node = await TestNode.start({ flags: ['--config', file] });
  t.teardown(() => node.dispose());
  await node.kill();
  writeFileSync(file, `connectors: { crm: { from: { topic: in }, to: { http: "\${NOT_SET_FOR_CRM}" } } }`);
  await node.startAgain();
  const describe = () => callboard(['connector', 'describe', 'crm'], { server: node.server, isInProcess: true });
  t.regex((await until(describe, { accept: ({ code }) => code === 0 })).stdout, /invalid.*NOT_SET_FOR_CRM is not set/s);
});

test('a retained message that another protocol writes before the first MQTT connection is retained', async (t) => {
  const { client, admin, producer } = await startConnectors(t, {}, { 'mqtt.port': await freePorts() });
  await admin.createTopic('lamps', { settings: { mqttPrefix: 'lamps' } });
  await producer.send({ topic: 'lamps', key: 'hall', value: 'on', headers: { 'mqtt.retain': '1' } });
  const retained = () => client.call({ call: 'mqttRetained', filter: '#', after: '', limit: 10 });
  t.like(await until(retained, { accept: ({ total }) => total > 0 }), { items: [{ name: 'lamps/hall' }] });
});
