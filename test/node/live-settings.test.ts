/** Live settings change a running node through the CLI, the API and Kafka's broker configs. */
import anyTest from 'ava';
import { cli } from '../../src/cli/index.ts';
import { connect } from '../../src/client/index.ts';
import { livenessOf } from '../../src/model/metadata/live-settings.ts';
import { describeConfigs } from '../../src/protocols/kafka/calls/describe-configs.ts';
import { incrementalAlterConfigs } from '../../src/protocols/kafka/calls/incremental-alter-configs.ts';
import { type Rule, rules, settingKeys } from '../../src/settings/settings.ts';
import { testConsole, testDependencies } from '../support/console.ts';
import { apiClient } from '../support/http.ts';
import { Wire } from '../support/kafka/wire.ts';
import { startMqttNode } from '../support/mqtt-wire.ts';
import { callboard, TestNode } from '../support/node.ts';
import { shardsOr } from '../support/shards.ts';
import { until } from '../support/until.ts';

const test = anyTest.serial;
const node = await startMqttNode({ 'audit.enabled': true, 'topics.partitions': 2 });
const client = await connect({ server: node.server });
const api = apiClient(`http://127.0.0.1:${node.admin.port}`);
anyTest.after.always(() => client.close().then(node.stop));

async function config(...words: string[]) {
  const console = testConsole();
  const code = await cli(['config', ...words, '--server', node.server], testDependencies(), console);
  return { code, out: console.out(), err: console.err() };
}
const read = async (key: string) => JSON.parse((await config('get', key, '--json')).out)[0];

test('no live setting accepts a path, a URL or a module, and none is a secret', (t) => {
  const live = settingKeys.filter((key) => livenessOf(key) !== 'restart');
  t.true(live.length > 50);
  for (const key of live) {
    const rule: Rule<unknown> = rules[key];
    t.falsy(rule.secret, key);
    for (const text of ['/etc/passwd', 'http://127.0.0.1/', 'plugin.ts', 'name'])
      t.is(rule.parse(text), undefined, key);
  }
});

test('a default applies to the next topic, and unset returns to the value at the start', async (t) => {
  t.is((await config('set', 'topics.partitions', '7')).out, 'topics.partitions is 7 on every node.\n');
  t.is((await client.admin().createTopic('seven')).partitions.length, 7);
  t.like(await read('topics.partitions'), { value: 7, from: 'cluster', applies: 'at once' });
  await config('unset', 'topics.partitions');
  t.is((await client.admin().createTopic('two')).partitions.length, 2);
  t.like(await read('topics.partitions'), { value: 2, from: 'node' });
});

test('topics without a value of their own follow a default', async (t) => {
  await client.admin().createTopic('own', { settings: { retentionMs: 5_000 } });
  t.is((await config('set', 'topics.retentionMs', '-1')).code, 0);
  const retentionOf = async (name: string) => (await client.admin().describeTopic(name)).topic.settings.retentionMs;
  t.deepEqual([await retentionOf('two'), await retentionOf('own')], [-1, 5_000]);
  await config('unset', 'topics.retentionMs');
  t.is(await retentionOf('two'), 604_800_000);
});

test('limits apply to open connections at once', async (t) => {
  const mqtt = await node.connect();
  await config('set', 'topics.autoCreate=off', 'scheduler.delayMsMax=1min', 'mqtt.subscriptionsMax=1');
  t.like((await client.call({ call: 'resolve', names: ['new'], create: true })).topics[0], {
    fault: { code: 'UNKNOWN_TOPIC' },
  });
  await t.throwsAsync(client.schedule({ topic: 'two', value: 'x' }, { delayMs: 120_000 }), {
    code: 'DELAY_TOO_LONG',
  });
  t.deepEqual([await mqtt.subscribe('a'), await mqtt.subscribe('b')], [1, 0x97]);
  await config('unset', 'topics.autoCreate', 'scheduler.delayMsMax', 'mqtt.subscriptionsMax');
  t.is(await mqtt.subscribe('b'), 1);
  await mqtt.disconnect();
});

test('a connection keeps the limits that it was told', async (t) => {
  const before = await node.connect();
  t.regex((await config('set', 'mqtt.topicAliasesMax', '2')).out, /for new connections/);
  const after = await node.connect();
  t.is(after.connack.properties?.topicAliasMaximum, 2);
  t.true((await before.publish('a', 'x', { properties: { topicAlias: 100 } })) < 0x80);
  await Promise.all([before.disconnect(), after.disconnect()]);
});

test('an invalid change is refused as a whole', async (t) => {
  const refusals = [
    [['log.levl', 'debug'], /did you mean log\.level/],
    [['log.level', 'loud'], /must be debug or info/],
    [['data', '/tmp'], /not a live setting; restart each node with --data/],
    [['topics.engine', 'memory'], /not a live setting/],
    [['log.level=error', 'groups.sessionMs=20min'], /at most groups\.sessionMsMax/],
    [['log.level=error', 'topics.cleanup=compact'], /does not support compaction/],
    [['topics.batchBytesMax', '90MiB'], /must be at (most|least)/],
    [['log.level=error', 'log.level=warn'], /given twice/],
  ] as const;
  for (const [words, reason] of refusals) t.regex((await config('set', ...words)).err, reason);
  t.like(await read('log.level'), { value: 'warn', from: 'node' });
  t.is((await config('set', 'groups.sessionMsMax=30min', 'groups.sessionMs=20min')).code, 0);
  t.regex((await config('unset', 'groups.sessionMsMax')).err, /at most groups\.sessionMsMax/);
});

test('changes are audited, without the value of a refused secret', async (t) => {
  await config('set', 'alerts.webhook', 'https://hooks.example/hunter2');
  await api('PUT /settings/limits.connections', { value: 500 });
  const log = await until(async () => {
    const text = JSON.stringify(await client.access().auditLog());
    return text.includes('limits.connections') ? text : null;
  });
  t.regex(log, /alerts\.webhook/);
  t.notRegex(log, /hunter2/);
  t.like((await api('GET /settings?search=limits.connections')).items[0], { value: '500', from: 'cluster' });
  await api('DELETE /settings/limits.connections');
  t.is((await api.attempt('PUT /settings/plugins', { value: 'evil.ts' })).status, 400);
});

test("Kafka's broker configs and root logger are the same settings", async (t) => {
  const wire = await Wire.connect(node.kafka?.port as number);
  const alter = async (resourceType: number, resourceName: string, values: Record<string, string>) => {
    const configs = Object.entries(values).map(([name, value]) => ({ name, value, configOperation: 0 }));
    const request = { resources: [{ resourceType, resourceName, configs }], validateOnly: false };
    return (await wire.request(incrementalAlterConfigs, 1, request))?.responses[0]?.errorCode;
  };
  t.is(await alter(4, '', { 'offsets.retention.minutes': '90' }), 0);
  t.like(await read('groups.offsetRetentionMs'), { value: 5_400_000 });
  t.is(await alter(8, '1', { root: 'ERROR' }), 0);
  t.like(await read('log.level'), { value: 'error' });
  t.not(await alter(8, '1', { 'kafka.server': 'DEBUG' }), 0);
  t.not(await alter(4, '', { 'log.retention.bytes': '1000', 'num.partitions': '0' }), 0);
  t.like(await read('topics.retentionBytes'), { value: -1 });

  t.is(await alter(4, '1', { 'log.retention.bytes': '1000' }), 0);
  await config('set', 'topics.retentionBytes=2000', 'topics.partitions=3');
  const configurationKeys = ['log.retention.bytes', 'num.partitions'];
  const described = await wire.request(describeConfigs, 4, {
    resources: [{ resourceType: 4, resourceName: '1', configurationKeys }],
    includeSynonyms: false,
    includeDocumentation: false,
  });
  t.deepEqual(
    described?.results[0]?.configs.map(({ value, configSource }) => [value, configSource]),
    [
      ['2000', 3],
      ['3', 3],
    ],
  );
  wire.end();
});

test('the log level reaches the shards, and settings survive a crash', async (t) => {
  const own = await TestNode.start({ shards: shardsOr(2) });
  t.teardown(() => own.dispose());
  await callboard(['config', 'set', 'log.level=debug', 'topics.partitions=9'], { server: own.server });
  // A shard logs the replay of a state log at this level, and a group's first request starts one.
  await callboard(['group', 'list'], { server: own.server });
  t.regex(own.output, /state log replayed/);
  await own.kill();
  await own.startAgain();
  t.regex((await callboard(['topic', 'create', 'a'], { server: own.server })).stdout, /9 partitions/);
  t.regex((await callboard(['config', '--server', own.server])).stdout, /log\.level +cluster +at once +debug/);
});
