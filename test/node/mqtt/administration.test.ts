/** Sessions and retained messages through the command line and the admin API. */
import test from 'ava';
import { cli } from '../../../src/cli/index.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { apiClient } from '../../support/http.ts';
import { persistent, startMqttNode, willOf } from '../../support/mqtt-wire.ts';
import { shardsOr } from '../../support/shards.ts';
import { until } from '../../support/until.ts';

const node = await startMqttNode({ shards: shardsOr(2) });
test.after.always(() => node.stop());
const api = apiClient(`http://127.0.0.1:${node.admin.port}`);

async function run(...args: string[]): Promise<string> {
  const console = testConsole('', { CALLBOARD_SERVER: node.server });
  const code = await cli(['mqtt', ...args], testDependencies(), console);
  return code === 0 ? console.out() : `exit ${code}: ${console.err()}`;
}
const listed = async (kind: string, key: string, ...args: string[]): Promise<string[]> =>
  JSON.parse(await run(kind, 'list', '--json', ...args)).items.map((item: Record<string, string>) => item[key]);

test.serial('a node without MQTT clients has nothing to show', async (t) => {
  t.deepEqual(
    [await run('session', 'list'), await run('retained', 'list'), await run('retained', 'delete', '#')],
    ['No sessions.\n', 'No retained messages.\n', 'Deleted 0 retained messages.\n'],
  );
  t.regex(await run('session', 'delete', 'nobody'), /^exit \d.*no MQTT session nobody/);
  t.regex(await run('retained', 'list', 'a/#/b'), /^exit \d.*must be an MQTT topic filter/);
});

test.serial('sessions are found by id or subscription, and show their backlog', async (t) => {
  await (await node.subscriber('Garden/#', persistent('pump/1'))).disconnect();
  const lamp = await node.subscriber('hall', { clientId: 'Lamp' });
  for (const value of ['1', '2']) await lamp.publish('Garden/soil', value);
  t.deepEqual(await listed('session', 'clientId', 'lAMP'), ['Lamp']);
  t.deepEqual(await listed('session', 'clientId', 'garden'), ['pump/1']);
  t.deepEqual(await listed('session', 'clientId', '--state', 'offline'), ['pump/1']);
  await until('the backlog', async () => (await api('GET /mqtt/sessions/pump%2F1')).queued === 2);
  t.regex(await run('session', 'describe', 'pump/1'), /pump\/1 +offline +1 +2 +0.*Garden\/# +1/s);
  t.like(await api('GET /mqtt/sessions?search=127.0.0.1'), { total: 1 });
  await lamp.disconnect();
});

test.serial('a deleted session loses its backlog and its connection, and its will is published', async (t) => {
  const watcher = await node.subscriber('wills/#');
  const [online, offline] = [
    await node.connect({ ...persistent('online'), will: willOf('wills/online', 3_600) }),
    await node.connect({ ...persistent('offline'), will: willOf('wills/offline', 3_600) }),
  ];
  offline.socket.destroy();
  await until('the disconnect', async () => (await api('GET /mqtt/sessions/offline')).connection === null);
  await api('DELETE /mqtt/sessions/online');
  t.is(await online.closed(), 0x98);
  t.deepEqual(await watcher.take(), ['wills/online=gone']);
  for (const client of ['offline', 'pump/1']) await run('session', 'delete', client);
  t.deepEqual(await watcher.take(), ['wills/offline=gone']);
  const pump = await node.connect(persistent('pump/1'));
  t.false(pump.connack.sessionPresent);
  await pump.expectNothing();
  await Promise.all([pump.disconnect(), watcher.disconnect()]);
});

test.serial('retained messages are listed in pages and deleted by filter, without telling subscribers', async (t) => {
  const wire = await node.connect();
  const names = Array.from({ length: 1_200 }, (_, index) => `fleet/${index}/state`);
  wire.send(...names.map((name) => wire.message(name, 'on', { retain: true, qos: 0 })));
  await wire.publish('home/text', `\u001b${'é'.repeat(1_000)}`, { retain: true });
  await wire.publish('home/binary', Buffer.from([0xff]), { retain: true });
  t.deepEqual(await listed('retained', 'name', 'fleet/+/state', '--limit', '5000'), names.toSorted());
  t.like(await api('GET /mqtt/retained?filter=home/%23'), {
    total: 2,
    items: [
      { name: 'home/binary', bytes: 1, payload: null, qos: 1, expiresAt: null },
      { name: 'home/text', bytes: 2_001, payload: `\u001b${'é'.repeat(511)}` },
    ],
  });
  t.regex(await run('retained', 'list', 'home/text'), /\\u001bé/);
  const watcher = await node.subscriber('#', {}, { rh: 2 });
  t.is(await run('retained', 'delete', 'fleet/#'), 'Deleted 1200 retained messages.\n');
  t.like(await api('DELETE /mqtt/retained?filter=home/text'), { deleted: 1 });
  await watcher.expectNothing();
  const late = await node.subscriber('#');
  t.is((await late.next('publish')).topic, 'home/binary');
  await late.expectNothing();
  await Promise.all([wire, watcher, late].map((one) => one.disconnect()));
});
