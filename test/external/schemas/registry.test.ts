/** The registry API, bindings and validation on a real node, also with Confluent's Python serializers. */

import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import test from 'ava';
import { crc32c } from '../../../src/client/checksum.ts';
import { type Client, connect, type Producer } from '../../../src/client/index.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { append } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { example, readTexts } from '../../support/plugins.ts';

let node: TestNode;
let base: string;
let client: Client;
let producer: Producer;
test.before(async () => {
  node = await TestNode.start({ flags: ['--topics-partitions', '1', '--plugins', example('route')] });
  base = `http://127.0.0.1:${node.adminPort}`;
  client = await connect({ server: node.server });
  producer = client.producer();
});

test.after.always(async () => {
  await client.close();
  await node.dispose();
});

async function http(method: string, path: string, body?: object): Promise<Record<string, unknown>> {
  const response = await fetch(base + path, { method, body: JSON.stringify(body) });
  return JSON.parse((await response.text()) || '{}');
}
const register = (subject: string, schema: object, more = {}) =>
  http('POST', `/registry/subjects/${subject}/versions`, { schema: JSON.stringify(schema), ...more });
const bind = (topic: string, binding: object) => http('PUT', `/api/v1/topics/${topic}/schema`, binding);
const record = (...fields: object[]) => ({ type: 'record', name: 'Item', fields });
const ID = { name: 'id', type: 'int' };

test.serial('equal schemas share an id, and new versions must be compatible', async (t) => {
  for (const subject of ['items', 'items', 'copy'])
    t.deepEqual(await register(subject, record(ID)), { id: 1, version: 1 });
  const breaking = record(ID, { name: 'size', type: 'int' });
  const refused = await register('items', breaking);
  t.is(refused.error_code, 409);
  t.regex(String(refused.message), /Item.size/);
  const check = await http('POST', '/registry/compatibility/subjects/items/versions/latest', {
    schema: JSON.stringify(breaking),
  });
  t.deepEqual(check, { is_compatible: false });
  t.like(await register('items', record(ID, { name: 'size', type: 'int', default: 0 })), { version: 2 });
  await http('PUT', '/registry/config/items', { compatibility: 'BACKWARD_TRANSITIVE' });
  t.like(await register('items', breaking), { error_code: 409 });
  await http('DELETE', '/registry/config/items');
  t.like(await register('items', breaking), { version: 3 });
  t.deepEqual(await http('GET', '/registry/config'), { compatibilityLevel: 'BACKWARD' });
  t.deepEqual(await http('GET', '/registry/subjects/items/versions/1/schema'), record(ID));
  t.deepEqual(await http('GET', '/registry/schemas/ids/1/subjects'), ['copy', 'items']);
  t.like(await http('POST', '/api/v1/schemas/decode', { value: btoa('\0\0\0\0\x01\x0e') }), { value: { id: 7 } });
});

test.serial('deletion is soft first, and spares referenced versions', async (t) => {
  const references = [{ name: 'Item', subject: 'copy', version: -1 }];
  const { id } = await register('list', { type: 'array', items: 'Item' }, { references });
  t.like(await http('DELETE', '/registry/subjects/copy'), {
    error_code: 42206,
    message: `Schema ${id} (version 1 of subject 'list') references version 1`,
  });
  t.like(await http('DELETE', '/registry/subjects/list?permanent=true'), { error_code: 40405 });
  t.deepEqual(await http('DELETE', '/registry/subjects/list'), [1]);
  t.like(await http('GET', `/registry/schemas/ids/${id}`), { references: [{ version: 1 }] });
  t.deepEqual(await http('DELETE', '/registry/subjects/list/versions/1?permanent=true'), 1);
  t.like(await http('GET', `/registry/schemas/ids/${id}`), { error_code: 40403 });
  t.like(await register('list', { type: 'string' }), { id: Number(id) + 1 });
});

test.serial('bad requests get the error codes that Confluent clients expect', async (t) => {
  t.like(await register('bad', { type: 'nothing' }), { error_code: 42201 });
  t.like(await register('bad', {}, { schemaType: 'XML' }), { error_code: 42201 });
  t.like(await register('bad', { $ref: `${base}/health/live` }, { schemaType: 'JSON' }), { error_code: 42201 });
  t.like(await http('GET', '/registry/subjects/bad/versions'), { error_code: 40401 });
  t.like(await http('GET', '/registry/subjects/items/versions/9'), { error_code: 40402 });
  t.like(await http('GET', '/registry/subjects/items/versions/first'), { error_code: 42202 });
  t.like(await http('PUT', '/registry/config', { compatibility: 'SOME' }), { error_code: 42203 });
  t.like(await bind('a', { value: ['bad'] }), { error: { message: "Subject 'bad' not found." } });
});

test.serial('other spellings of a schema share its id, also after a restart', async (t) => {
  const { id } = await register('spelled', { ...record(ID), name: 'shop.Item' });
  await node.kill();
  await node.startAgain();
  const other = { ...record({ ...ID, type: { type: 'int' } }), namespace: 'shop' };
  t.like(await http('POST', '/registry/subjects/spelled', { schema: JSON.stringify(other) }), { id, version: 1 });
  t.deepEqual(await register('respelled', other), { id, version: 1 });
  t.like(await register('respelled', { ...other, doc: 'An item.' }), { id: Number(id) + 1, version: 2 });
});

test.serial('deletedOnly lists only deleted entries, and a config update may omit the level', async (t) => {
  for (const subject of ['gone', 'partly'])
    for (const doc of ['1', '2']) await register(subject, { ...record(ID), doc });
  await http('DELETE', '/registry/subjects/gone');
  await http('DELETE', '/registry/subjects/partly/versions/1');
  t.deepEqual(await http('GET', '/registry/subjects?deletedOnly=true'), ['gone']);
  t.deepEqual(await http('GET', '/registry/subjects/partly/versions?deletedOnly=true'), [1]);
  await http('PUT', '/registry/config/partly', { compatibility: 'FULL' });
  t.deepEqual(await http('PUT', '/registry/config/partly', { normalize: true }), { normalize: true });
  t.deepEqual(await http('GET', '/registry/config/partly'), { compatibilityLevel: 'FULL' });
  t.like(await http('PUT', '/registry/config/partly', { alias: 'other' }), { error_code: 42205 });
});

test.serial("schemas that only Confluent's leniency allows are accepted, and returned as plain JSON", async (t) => {
  const schema = { ...record({ name: 'größe', type: 'string', default: null }), namespace: 'my-co.x' };
  const { id } = await register('lenient', {}, { schema: `/* An item. */ ${JSON.stringify(schema)} // The end.` });
  t.deepEqual(await http('GET', `/registry/schemas/ids/${id}/schema`), schema);
  t.deepEqual(await register('lenient', schema), { id, version: 1 });
  const importing = (fields: string) => ({
    schemaType: 'PROTOBUF',
    schema: `syntax = "proto3"; import "missing.proto"; message M { ${fields} }`,
  });
  t.like(await register('importing', {}, importing('Missing a = 1;')), { error_code: 42201 });
  t.like(await register('importing', {}, importing('')), { version: 1 });
});

test.serial('a subject keeps its compatibility level until it is deleted permanently', async (t) => {
  await register('leveled', record(ID));
  await http('PUT', '/registry/config/leveled', { compatibility: 'FULL' });
  await http('DELETE', '/registry/subjects/leveled');
  t.deepEqual(await http('GET', '/registry/config/leveled'), { compatibilityLevel: 'FULL' });
  await http('DELETE', '/registry/subjects/leveled?permanent=true');
  t.like(await http('GET', '/registry/config/leveled'), { error_code: 40408 });
});

test.serial('deep JSON is a client error, and large numbers keep their digits', async (t) => {
  const post = async (path: string, body: string) => (await fetch(base + path, { method: 'POST', body })).text();
  const deep = '['.repeat(20_000) + ']'.repeat(20_000);
  t.regex(await post('/api/v1/queues', `{"name":"q","topics":["t"],"settings":{"backoff":${deep}}}`), /256 levels/);
  for (const schemaType of ['JSON', 'AVRO'])
    t.like(await register('deep', {}, { schemaType, schema: `{"default":${deep}}` }), { error_code: 42201 });
  const value = '{"id":1234567890123456789}';
  await client.admin().createTopic('ids');
  await post('/api/v1/topics/ids/messages', `{"messages":[{"value":${value},"timestamp":1.7e12}]}`);
  t.deepEqual(await readTexts(client, 'ids', 1), [value]);
  const { id } = await register('ids', {}, { schemaType: 'JSON' });
  const framed = Buffer.concat([Buffer.of(0, 0, 0, 0, Number(id)), Buffer.from(value)]).toString('base64');
  t.is(
    await post('/api/v1/schemas/decode', `{"value":"${framed}"}`),
    `{"id":${id},"schemaType":"JSON","value":${value}}`,
  );
});

test.serial('a binding applies at once, to routed records too, and survives a crash', async (t) => {
  await register('priced', { properties: { price: { type: 'number' } }, required: ['price'] }, { schemaType: 'JSON' });
  await bind('orders.eu', { value: ['priced'] });
  const rejected = { code: 'REJECTED_RECORD', message: /priced version 1: field price: must be number/ };
  const value = '{"region":"eu","price":"low"}';
  for (const topic of ['orders.eu', 'orders']) await t.throwsAsync(producer.send({ topic, value }), rejected);
  t.like(await http('DELETE', '/registry/subjects/priced'), { error_code: 42206 });
  await node.kill();
  await node.startAgain();
  const topic = 'orders.eu';
  await t.throwsAsync(client.producer({ compression: 'gzip' }).send({ topic, value }), rejected);
  await producer.sendBatch([
    { topic, value: '{"price":1}' },
    { topic, value: null },
  ]);
  await http('DELETE', `/api/v1/topics/${topic}/schema`);
  await producer.send({ topic, value: 'free' });
  t.deepEqual(await readTexts(client, topic, 3), ['{"price":1}', null, 'free']);
});

test.serial('the options of a binding decide what is accepted', async (t) => {
  const cases: [object, boolean][] = [
    [{ value: ['priced', 'copy'] }, true],
    [{ value: ['priced', 'copy'], match: 'all' }, false],
    [{ value: ['priced'], encoding: 'confluent' }, false],
    [{ key: ['priced'] }, false],
    [{ key: ['priced'], onFailure: 'ignore' }, true],
  ];
  for (const [binding, accepted] of cases) {
    await bind('options', binding);
    const sent = producer.send({ topic: 'options', key: 'k', value: '{"price":1}' });
    t.is(await sent.then(Boolean, () => false), accepted, JSON.stringify(binding));
  }
  t.like(await http('GET', '/api/v1/schemas?search=priced'), { items: [{ schemaType: 'JSON', topics: ['options'] }] });
  t.like(await http('POST', '/api/v1/plugins/route/disable'), { items: [{ state: 'disabled' }] });
});

test.serial('a record that is too costly to validate is rejected for good, and other topics go first', async (t) => {
  await register('costly', { pattern: '^(a+)+$' }, { schemaType: 'JSON' });
  for (const topic of ['costly', 'calm']) {
    await bind(topic, { value: ['costly'] });
    await producer.send({ topic, value: '"aaa"' });
  }
  const publish = (topic: string, value: string) =>
    http('POST', `/api/v1/topics/${topic}/messages`, { messages: [{ value }] });
  // Together they exceed the bytes that a plugin's process is sent at once.
  const value = `"${'a'.repeat(40)}!"`.padEnd(400_000);
  const senders = Array.from({ length: 8 }, () => client.producer());
  let rejected = 0;
  const costly = senders.map(async (sender) => {
    const expected = { code: 'REJECTED_RECORD', message: /validation took more than \d+ ms.*pattern/ };
    await t.throwsAsync(sender.send({ topic: 'costly', value }), expected);
    rejected++;
  });
  await Promise.race(costly);
  t.is((await publish('calm', '"aa"')).error, undefined);
  t.true(rejected < senders.length - 2, `${rejected} costly records went first`);
  await Promise.all(costly);
  await producer.send({ topic: 'costly', value: '"a"' });
  t.deepEqual(await readTexts(client, 'costly', 2), ['"aaa"', '"a"']);
  t.notRegex(node.output, /within its deadline/);
});

needs('serializers').serial("confluent-kafka's serializers round-trip, and a rejection names the field", async (t) => {
  const script = fileURLToPath(new URL('../../support/schemas/serializers.py', import.meta.url));
  const { stdout } = await promisify(execFile)('python3', [script, node.kafka, base]);
  t.is(JSON.parse(stdout).length, 3);
  const wire = await Wire.connect(node.kafkaPort);
  t.teardown(() => wire.end());
  for (const { topic, equal, errors, invalid } of JSON.parse(stdout)) {
    t.true(equal);
    t.deepEqual(errors, ['INVALID_RECORD', null]);
    // The Python binding does not expose the broker's message.
    const builder = new BatchBuilder();
    builder.add(Date.now(), null, Buffer.from(invalid, 'hex'));
    t.regex((await append(wire, topic, builder.finish(crc32c)))?.errorMessage ?? '', /field name: /);
  }
  t.regex(node.output, /rejected a record for \S+: .*field /);
});

needs('librdkafka').serial(
  "confluent-kafka's serializers find the schemas that were registered from files",
  async (t) => {
    const script = fileURLToPath(new URL('../../support/schemas/from-files.py', import.meta.url));
    const { stdout } = await promisify(execFile)('python3', [script, node.kafka, base]);
    const modes = ['lookup', 'auto', 'latest', 'fresh'];
    const expected = { equal: true, error: null, versions: [1], sameId: true };
    t.deepEqual(
      JSON.parse(stdout),
      Object.fromEntries(
        ['avro', 'json', 'protobuf'].flatMap((type) => modes.map((mode) => [`${type}-${mode}`, expected])),
      ),
    );
  },
);
