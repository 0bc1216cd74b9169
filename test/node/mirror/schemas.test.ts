/** A mirror's copy of the schema registry. The tests share one registry on each side, so they run in order. */
import { once } from 'node:events';
import { createServer } from 'node:http';
import test from 'ava';
import { problemOf, recordsIn, registryOf, site } from '../../support/mirror/support.ts';
import { until } from '../../support/until.ts';

const [primary, standby] = [await site(), await site()];
const behind = await registryOf(primary);

/** Stands in front of the primary's registry, so that it can fail while the brokers answer. */
const front = { isDown: false, paths: [] as string[] };
const proxy = createServer(async ({ url = '' }, response) => {
  front.paths.push(url);
  if (front.isDown) return void response.writeHead(503).end();
  const answer = await fetch(behind.url + url);
  response.writeHead(answer.status).end(await answer.text());
}).listen(0, '127.0.0.1');
await once(proxy, 'listening');
const schemas = { url: `http://127.0.0.1:${(proxy.address() as { port: number }).port}` };

test.after.always(async () => {
  await standby.stop();
  proxy.close().closeAllConnections();
  await primary.stop();
});

type Site = typeof primary;
async function registry({ url }: Site, method: string, path: string, body?: object) {
  const response = await fetch(`${url}/registry${path}`, { method, body: body ? JSON.stringify(body) : null });
  return (await response.json()) as Record<string, unknown>;
}
const avro = (name: string, type = 'int') => JSON.stringify({ type: 'record', name, fields: [{ name: 'n', type }] });
const register = async (at: Site, subject: string, name: string, more = {}) =>
  (await registry(at, 'POST', `/subjects/${subject}/versions`, { schema: avro(name), ...more })).id as number;
const nameOf = async (at: Site, id: number) =>
  JSON.parse(String((await registry(at, 'GET', `/schemas/ids/${id}`)).schema ?? '{}')).name;
const setLevel = (at: Site, subject: string, compatibility: string) =>
  registry(at, 'PUT', `/config/${subject}`, { compatibility });
const levelOf = async (at: Site, subject: string) =>
  (await registry(at, 'GET', `/config/${subject}`)).compatibilityLevel;
async function erase(at: Site, subject: string) {
  for (const query of ['', '?permanent=true']) await registry(at, 'DELETE', `/subjects/${subject}${query}`);
}
function framed(id: number) {
  const payload = Buffer.from([0, 0, 0, 0, 0, 2]);
  payload.writeUInt32BE(id, 1);
  return payload;
}
const countOf = async (topic: string) => (await recordsIn(standby.client, topic)).length;
const verify = () => standby.mirrors.verify('standby');

test.serial.before(async () => {
  for (const topic of ['events', 'keyed', 'plain']) await primary.admin.createTopic(topic);
  await standby.mirrors.create('standby', { from: primary.from, schemas });
});

test.serial('the registry takes changes again after a rehearsal that began while it was empty', async (t) => {
  for (const name of ['First', 'Second']) {
    await standby.mirrors.promote('standby', { trial: true });
    const id = await register(standby, 'rehearsed', name);
    t.true(id > 1_000);
    await standby.mirrors.resume('standby');
    t.deepEqual([await registry(standby, 'GET', '/subjects?deleted=true'), await nameOf(standby, id)], [[], undefined]);
  }
});

test.serial('a record is copied after its schema and the schemas that it references', async (t) => {
  const producer = primary.client.producer({ lingerMs: 0, compression: 'gzip' });
  const part = await register(primary, 'part', 'Part');
  const references = [{ name: 'Part', subject: 'part', version: 1 }];
  const value = await register(primary, 'events-value', 'Whole', { schema: avro('Whole', 'Part'), references });
  await producer.sendBatch(Array.from({ length: 50 }, () => ({ topic: 'events', value: framed(value) })));
  await until(async () => (await countOf('events')) === 50);
  t.deepEqual([await nameOf(standby, value), await nameOf(standby, part)], ['Whole', 'Part']);

  const key = await register(primary, 'keyed-key', 'Key');
  await producer.send({ topic: 'keyed', key: framed(key), value: 'text' });
  await until(async () => (await countOf('keyed')) === 1);
  t.is(await nameOf(standby, key), 'Key');
});

test.serial('a delayed message is copied after its schema', async (t) => {
  const id = await register(primary, 'delayed-value', 'Delayed');
  await primary.client.schedule({ topic: 'events', value: framed(id) }, { delayMs: '1d' });
  const scheduledAt = Date.now();
  await until(async () => Number((await standby.mirrors.status('standby')).stateAt) > scheduledAt);
  t.is(await nameOf(standby, id), 'Delayed');
});

test.serial('binary numbers that look like ids are copied, and cost the registry few requests', async (t) => {
  front.paths.length = 0;
  const records = Array.from({ length: 200 }, (_, index) => ({ topic: 'keyed', value: framed(1_000 + index) }));
  await primary.client.producer().sendBatch(records);
  await until(async () => (await countOf('keyed')) === 201);
  t.true(front.paths.filter((path) => path.startsWith('/schemas/ids/')).length <= 6);
});

test.serial('a registry that is down holds back only the records of its new schemas', async (t) => {
  front.isDown = true;
  const id = await register(primary, 'late-value', 'Late');
  await primary.client.producer().send({ topic: 'events', value: framed(id) });
  await primary.send('plain', 'text');
  await until(async () => (await countOf('plain')) === 1);
  t.like(await problemOf(standby.client, 'standby'), { cause: 'schemas' });
  t.is(await countOf('events'), 50);
  front.isDown = false;
  await until(async () => (await countOf('events')) === 51);
  t.is(await nameOf(standby, id), 'Late');
});

test.serial('versions and levels follow the source, and the ids that it has deleted stay readable', async (t) => {
  const [draft, gone] = [await register(primary, 'reused', 'Draft'), await register(primary, 'gone', 'Gone')];
  for (const subject of ['late-value', 'part', '']) await setLevel(primary, subject, 'NONE');
  t.like(await verify(), { equal: true });
  await erase(primary, 'reused');
  await erase(primary, 'gone');
  const final = await register(primary, 'reused', 'Final');
  await setLevel(primary, 'late-value', 'FULL');
  for (const subject of ['part', '']) await registry(primary, 'DELETE', `/config/${subject}`);
  t.like(await verify(), { equal: true });
  t.like(await registry(standby, 'GET', '/subjects/reused/versions/1'), { id: final });
  t.deepEqual(await registry(standby, 'GET', '/subjects'), await registry(primary, 'GET', '/subjects'));
  t.deepEqual([await nameOf(standby, draft), await nameOf(standby, gone)], ['Draft', 'Gone']);
  const levels = await Promise.all(['late-value', 'part', ''].map((subject) => levelOf(standby, subject)));
  t.deepEqual(levels, ['FULL', undefined, 'BACKWARD']);
});

test.serial('a level that was set here stays, and verify does not call it equal', async (t) => {
  await setLevel(standby, 'late-value', 'FORWARD');
  const { equal, stateDifferences } = await verify();
  t.false(equal);
  t.regex(stateDifferences?.join() ?? '', /late-value.* keeps its level FORWARD; the source has FULL/);
  t.is(await levelOf(standby, 'late-value'), 'FORWARD');
  await setLevel(standby, 'late-value', 'FULL');
  t.like(await verify(), { equal: true });
});

test.serial('the registry takes changes after a binding was copied', async (t) => {
  await primary.admin.createTopic('bound');
  const headers = { 'content-type': 'application/json' };
  const body = JSON.stringify({ value: ['reused'] });
  t.true((await fetch(`${primary.url}/api/v1/topics/bound/schema`, { method: 'PUT', headers, body })).ok);
  await until(async () => (await fetch(`${standby.url}/api/v1/topics/bound/schema`)).ok);
  t.like(await setLevel(standby, 'late-value', 'FULL'), { compatibility: 'FULL' });
});

test.serial('a record waits while its id has another schema here, until that is deleted', async (t) => {
  const id = await register(standby, 'local', 'Local');
  t.is(await register(primary, 'clashing', 'Clashing'), id);
  const before = await countOf('events');
  await primary.client.producer().send({ topic: 'events', value: framed(id) });
  t.regex(String((await verify()).stateDifferences), /delete version 1 of subject "local" here/);
  await primary.send('plain', 'later');
  await until(async () => (await countOf('plain')) === 2);
  t.is(await countOf('events'), before);
  await erase(standby, 'local');
  await until(async () => (await countOf('events')) > before);
  t.is(await nameOf(standby, id), 'Clashing');
});

test.serial('after a forced promotion, no id is issued that the source may have issued', async (t) => {
  front.isDown = true;
  const uncopied = await register(primary, 'events-value-2', 'Uncopied');
  await standby.mirrors.promote('standby', { force: true });
  const issued = await register(standby, 'events-value-2', 'Issued');
  t.true(issued >= uncopied + 1_000);
  t.is(await nameOf(standby, uncopied), undefined);

  await setLevel(standby, 'late-value', 'NONE');
  const back = { from: standby.from, schemas: { url: `${standby.url}/registry` } };
  await primary.mirrors.reverse('back', back);
  t.like(await primary.mirrors.verify('back'), { equal: true, stateDifferences: [] });
  t.deepEqual([await nameOf(primary, uncopied), await nameOf(primary, issued)], ['Uncopied', 'Issued']);
  t.is(await levelOf(primary, 'late-value'), 'NONE');
  await primary.mirrors.promote('back', { idleMs: 0 });
  t.is(await register(primary, 'ours', 'Ours'), await register(standby, 'theirs', 'Theirs'));
  await standby.mirrors.delete('standby');
  const again = { from: primary.from, schemas: { url: `${primary.url}/registry` } };
  await t.throwsAsync(standby.mirrors.reverse('again', again), {
    message: /delete version 1 of subject "theirs" here/,
  });
});
