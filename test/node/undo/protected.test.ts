/** The setting `protected`, through every protocol that can delete messages. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import anyTest from 'ava';
import { connect } from '../../../src/client/index.ts';
import { alterConfigs } from '../../../src/protocols/kafka/calls/alter-configs.ts';
import { deleteTopics } from '../../../src/protocols/kafka/calls/delete-topics.ts';
import { describeConfigs } from '../../../src/protocols/kafka/calls/describe-configs.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { managedNode, PASSWORD } from '../../support/amqp/management-harness.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { recordsIn, runCli, site } from '../../support/mirror/support.ts';

const test = anyTest.serial;
const node = await site();
const { admin } = node;
const wire = await Wire.connect(node.kafkaPort);
const folder = mkdtempSync(join(tmpdir(), 'callboard-protected-'));
anyTest.after.always(async () => {
  wire.end();
  rmSync(folder, { recursive: true });
  await node.stop();
});

const run = (words: string) => runCli([...words.split(' '), '--server', node.server]);
const isProtected = async (name: string) => (await admin.describeTopic(name)).topic.settings.protected;

function fileOf(content: object): string {
  writeFileSync(join(folder, 'cluster.json'), JSON.stringify(content));
  return join(folder, 'cluster.json');
}

async function replaceConfigs(resourceName: string, values: Record<string, string>, resourceType = 2) {
  const configs = Object.entries(values).map(([name, value]) => ({ name, value }));
  const resources = [{ resourceType, resourceName, configs }];
  return (await wire.request(alterConfigs, 1, { resources, validateOnly: false }))?.responses[0]?.errorCode;
}

test('a protected topic refuses each loss, and names the step that allows it', async (t) => {
  await admin.createTopic('orders', { settings: { protected: true } });
  await node.send('orders', 'a', 'b');
  for (const words of [
    'topic delete orders --yes',
    'topic delete orders --dry-run',
    'topic alter orders --set retentionMs=7',
    'topic alter orders --set retentionMs=1min',
    'topic alter orders --set retentionBytes=1',
    'topic alter orders --set cleanup=compact',
    'topic alter orders --set protected=false --set retentionMs=7',
    'config set topics.retentionMs 30',
    `apply ${fileOf({ topics: [{ name: 'orders', settings: { retentionMs: 7, protected: false } }] })} --yes`,
  ]) {
    const { code, text } = await run(words);
    t.not(code, 0, words);
    t.regex(text, /callboard topic alter orders --set protected=false/, words);
  }
  t.is((await run('topic alter orders --set retentionMs=6d')).code, 0, 'this retention deletes nothing');
  t.deepEqual(await recordsIn(node.client, 'orders'), ['0:a', '1:b']);
});

test('Kafka clients get the codes of a policy, and only a request that names the config changes it', async (t) => {
  const deletion = await wire.request(deleteTopics, 1, { topicNames: ['orders'], topics: [], timeoutMs: 5_000 });
  t.is(deletion?.responses[0]?.errorCode, errors.TOPIC_DELETION_DISABLED);
  t.is(await node.trim('orders', 1), errors.POLICY_VIOLATION);
  t.is(await replaceConfigs('orders', { 'retention.ms': '7' }), errors.POLICY_VIOLATION);
  t.is(await replaceConfigs('orders', { 'segment.ms': '3600000' }), errors.NONE);
  t.is(await replaceConfigs('', { 'log.retention.ms': '7' }, 4), errors.POLICY_VIOLATION);
  t.is((await run(`apply ${fileOf({ topics: [{ name: 'orders' }] })} --prune --yes`)).code, 0);
  t.true(await isProtected('orders'));

  const resources = [{ resourceType: 2, resourceName: 'orders', configurationKeys: ['callboard.protected'] }];
  const described = async () =>
    (await wire.request(describeConfigs, 1, { resources, includeSynonyms: false }))?.results[0]?.configs;
  t.like((await described())?.[0], { value: 'true', readOnly: true }, 'MirrorMaker leaves read-only configs out');
  t.is(await replaceConfigs('orders', { 'callboard.protected': 'false' }), errors.NONE);
  t.deepEqual(await described(), []);
  t.is(await node.trim('orders', 1), errors.NONE);
});

test('the default protects the topics that have no value of their own', async (t) => {
  await admin.createTopic('clicks');
  await run('config set topics.protected true');
  t.deepEqual([await isProtected('clicks'), await isProtected('orders')], [true, false]);
  const refusal = await t.throwsAsync(admin.deleteTopic('clicks'), { message: /is protected/ });
  t.like(refusal, { manual: 'docs/reference/undo.md#protected-topics-and-queues' });
  await admin.alterTopic('clicks', { settings: { retentionMs: 60_000 } });
  await run('config unset topics.protected');
  await admin.deleteTopic('clicks');
});

test('a protected queue refuses what would empty it', async (t) => {
  await node.send('tasks', 'a', 'b');
  await admin.queues.declare('work', { topics: 'tasks', settings: { protected: true } });
  await admin.queues.declare('work', { topics: 'tasks' });
  await node.client.jobs('mails').add('send', {});
  await admin.queues.alter('mails', { protected: true });
  for (const words of [
    'queue purge work',
    'queue delete work',
    'queue reset work --topic tasks --to end',
    'queue alter work --set messageTtlMs=1 --set protected=false',
    'queue purge mails',
    'topic delete mails --yes',
  ])
    t.regex((await run(words)).text, /callboard queue alter \w+ --set protected=false/, words);
  await t.throwsAsync(node.client.jobs('mails').clean('waiting'), { message: /is protected/ });
  await admin.queues.reset('work', 'tasks', 'begin');
  t.like(await admin.queues.describe('work'), { ready: 2, settings: { protected: true } });
  await run('queue alter work --set protected=false');
  t.is(await admin.queues.purge('work'), 2);
});

test('an argument or a policy protects an AMQP queue, and so its virtual host', async (t) => {
  const managed = await managedNode();
  const client = await connect({ server: managed.server, user: 'admin', password: PASSWORD });
  t.teardown(() => client.close().then(managed.node.stop));
  const { api, login } = managed;
  const channel = async () => (await login(t, 'shop')).channel.on('error', () => {});
  const policy = (name: string, definition: object, priority = 0) =>
    api(`PUT /policies/shop/${name}`, { pattern: '^governed', definition, priority });
  const refused = { message: /protect/ };
  await api('PUT /vhosts/shop');
  await (await channel()).assertQueue('own', { arguments: { 'x-protected': true } });
  await (await channel()).assertQueue('own');
  await (await channel()).assertQueue('governed');
  await policy('guard', { protected: true });
  await policy('guard', { 'consumer-timeout': 60_000 });
  await policy('higher', { 'consumer-timeout': 90_000 }, 5);
  for (const queue of ['own', 'governed']) {
    await t.throwsAsync((await channel()).purgeQueue(queue), refused);
    await t.throwsAsync((await channel()).deleteQueue(queue), refused);
    await t.throwsAsync(api(`DELETE /queues/shop/${queue}`), refused);
  }
  await t.throwsAsync(policy('higher', { 'message-ttl': 1 }, 5), refused);
  await t.throwsAsync(api('DELETE /policies/shop/guard'), refused);
  await t.throwsAsync(api('DELETE /vhosts/shop'), refused);
  const temporary = { exclusive: true, arguments: { 'x-protected': true } };
  await t.throwsAsync((await channel()).assertQueue('temporary', temporary), refused);

  await policy('guard', { protected: false });
  await (await channel()).assertQueue('own', { arguments: { 'x-protected': false } });
  await (await channel()).purgeQueue('own');
  await api('DELETE /vhosts/shop');
});
