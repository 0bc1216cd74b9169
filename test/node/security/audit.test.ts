/** What the audit log of a real node says, and what a search of it finds. */
import { appendFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import amqp from 'amqplib';
import anyTest from 'ava';
import { connectAsync } from 'mqtt';
import { cli } from '../../../src/cli/index.ts';
import { connect } from '../../../src/client/index.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { apiClient, basic } from '../../support/http.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const password = 'a-test-password';
const [mqttPort, amqpPort, managementPort] = [await freePorts(), await freePorts(), await freePorts()];
const node = await startNode({
  engine: 'memory',
  'auth.enabled': true,
  'admin.password': password,
  'mqtt.port': mqttPort,
  'amqp.port': amqpPort,
  'amqp.managementPort': managementPort,
});
const server = `127.0.0.1:${node.native.port}`;
const url = `http://127.0.0.1:${node.admin.port}`;
const api = apiClient(url, basic('admin', password));
const client = await connect({ server, user: 'admin', password });
const access = client.access();
anyTest.after.always(async () => {
  await client.close();
  await node.stop();
});

/** Waits until the search finds this many entries. */
async function find(search: string, count: number) {
  const found = () => access.searchAuditLog(search);
  return (await until(found, { accept: ({ entries }) => entries.length >= count })).entries;
}
const wordsOf = async (search: string, count: number): Promise<string[]> =>
  (await find(search, count)).map(({ user, operation, action, error }) =>
    [user, operation, action, error].filter(Boolean).join(' '),
  );

test('the entries of an account, its rules and its bans name the user, and say what was done', async (t) => {
  const rules = ['bob', 'alice'].map((user) => ({ user, action: 'read', name: 'orders' }) as const);
  await access.addUser('alice', { password });
  await client.call({ call: 'alterUser', name: 'alice', create: false, admin: true });
  await access.addRules(rules);
  await access.removeRules(rules);
  await access.ban({ type: 'user', name: 'alice', until: Date.now() + 60_000 });
  await access.ban({ type: 'user', name: 'alice', until: Date.now() - 60_000 });
  await client.call({ call: 'deleteUser', name: 'alice' });
  t.deepEqual(await wordsOf('user:alice', 7), [
    'admin alterUser create user',
    'admin alterUser change user',
    'admin alterAcls add rule',
    'admin alterAcls remove rule',
    'admin alterBan add ban',
    'admin alterBan lift ban',
    'admin deleteUser',
  ]);
});

test('cancelling a delayed message and removing a repeating one are recorded with the name of the topic', async (t) => {
  await api('POST /topics', { name: 'reminders' });
  const sent = { topic: 'reminders', message: { value: 'hello' } };
  await api(`DELETE /scheduled/${(await api('POST /scheduled', { ...sent, delayMs: 1e7 })).handle}`);
  await api('POST /repeats', { ...sent, name: 'daily', everyMs: 1e7 });
  await client.admin().repeats.remove('reminders', 'daily');
  t.like(await find('"topic":"reminders"', 2), [
    { operation: 'cancelScheduled', resource: 'topic:reminders' },
    { operation: 'removeRepeat', resource: 'topic:reminders' },
  ]);
});

test("a disconnect's entry has the client's own id and its user", async (t) => {
  const login = { clientId: 'sensor-17', username: 'admin', password, reconnectPeriod: 0 };
  const device = await connectAsync(`mqtt://127.0.0.1:${mqttPort}`, login);
  t.teardown(() => device.endAsync(true));
  await api(`DELETE /clients/${(await api('GET /clients?search=sensor-17')).items[0].id}`);
  const [entry] = (await api('GET /audit?search=sensor-17')).items;
  t.like(entry, { operation: 'disconnectClient', resource: 'client:sensor-17' });
  t.like(JSON.parse(entry.details), { user: 'admin', protocol: 'mqtt' });
});

test("RabbitMQ's management API records a closed connection by its name and its user", async (t) => {
  const clientProperties = { connection_name: 'invoicing' };
  const connection = await amqp.connect(`amqp://admin:${password}@127.0.0.1:${amqpPort}`, { clientProperties });
  connection.on('error', () => {});
  const closing = { method: 'DELETE', headers: basic('admin', password) };
  t.is((await fetch(`http://127.0.0.1:${managementPort}/api/connections/username/admin`, closing)).status, 204);
  const [entry] = await find('client:invoicing', 1);
  t.like(JSON.parse(entry?.details ?? ''), { user: 'admin' });
});

test('password logins and logouts are recorded, without an unknown name', async (t) => {
  await access.addUser('carol', { password });
  const { token } = await apiClient(url)('POST /login', { user: 'carol', password });
  await apiClient(url, { authorization: `Bearer ${token}` })('DELETE /login');
  await (await connect({ server, user: 'carol', password, mechanism: 'SCRAM-SHA-256' })).close();
  await apiClient(url, basic('carol', password))('GET /login');
  await t.throwsAsync(connect({ server, user: 'carol', password: 'hunter2', mechanism: 'SCRAM-SHA-256' }));
  await t.throwsAsync(apiClient(url)('POST /login', { user: 'hunter2', password: 'carol' }));
  t.deepEqual((await wordsOf('user:carol', 5)).slice(1), [
    'carol login portal',
    'carol logout',
    'carol login password',
    'carol login password AUTHENTICATION_FAILED',
  ]);
  t.deepEqual(await wordsOf('user:ANONYMOUS', 1), ['ANONYMOUS login portal AUTHENTICATION_FAILED']);
  t.deepEqual(await find('hunter2', 0), []);
});

test('the API and the command find an entry of the oldest file, and say when a list is cut', async (t) => {
  const file = join(node.folder, 'audit.log');
  renameSync(file, `${file}.9`);
  const line = JSON.stringify({ time: new Date(), user: 'app', address: '', operation: 'x', resource: 'queue:tmp' });
  appendFileSync(file, `${line}\n`.repeat(1_001));
  t.like(await api('GET /audit?search=Lift%20ban'), { items: [{ resource: 'user:alice' }], total: 1, more: false });
  t.like(await api('GET /audit?search=queue:tmp'), { total: 1_000, more: true, missing: [] });
  const console = testConsole('', { CALLBOARD_SERVER: server, CALLBOARD_USER: 'admin', CALLBOARD_PASSWORD: password });
  t.is(await cli(['audit', '--search', 'alterBan', '--count', '1'], testDependencies(), console), 0);
  t.regex(console.out(), /^TIME.*\n.*alterBan \(lift ban\) +user:alice.*\n$/);
  t.regex(console.err(), /the list is cut/);
});
