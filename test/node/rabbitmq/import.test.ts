/** `callboard import rabbitmq`, and the import and export of the management API. */
import { createHash } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import fc from 'fast-check';
import { ManagementError } from '../../../src/admin/rabbitmq/errors.ts';
import { planDefinitions } from '../../../src/admin/rabbitmq/import-plan.ts';
import { cli } from '../../../src/cli/index.ts';
import { drain, send } from '../../support/amqp/harness.ts';
import { ALL, managedNode, PASSWORD } from '../../support/amqp/management-harness.ts';
import { testConsole, testDependencies } from '../../support/console.ts';
import { apiClient, basic } from '../../support/http.ts';
import { seedOf } from '../../support/seeds.ts';

const folder = mkdtempSync(join(tmpdir(), 'callboard-definitions-'));
const { node, api, call, login, server } = await managedNode();
test.after.always(() => node.stop().finally(() => rmSync(folder, { recursive: true })));

function user(name: string, digest = 'sha256') {
  const salt = Buffer.from('salt');
  const hash = createHash(digest).update(salt).update(`${name}-sécret`).digest();
  const password_hash = Buffer.concat([salt, hash]).toString('base64');
  return { name, password_hash, hashing_algorithm: `rabbit_password_hashing_${digest}`, tags: [], limits: {} };
}

const vhost = 'shop';
const declared = { vhost, durable: true, auto_delete: false };
const binding = {
  vhost,
  source: 'events',
  destination: 'jobs',
  destination_type: 'queue',
  routing_key: '#',
  arguments: {},
};
const WHOLE = {
  users: [user('app'), user('old', 'md5'), user('wide', 'sha512')],
  permissions: [{ user: 'app', vhost, ...ALL }],
  policies: [
    { vhost, name: 'short', pattern: '^jobs$', 'apply-to': 'queues', definition: { 'max-length': 2 }, priority: 0 },
  ],
  exchanges: [{ name: 'events', ...declared, type: 'topic', internal: false, arguments: {} }],
  queues: [{ name: 'jobs', ...declared, arguments: { 'x-queue-type': 'quorum' } }],
  bindings: [binding],
};
const DEFINITIONS = {
  ...WHOLE,
  vhosts: [{ name: vhost }],
  users: [...WHOLE.users, user('guest'), user('admin')],
  permissions: [...WHOLE.permissions, { user: 'old', vhost, configure: '', write: '.*', read: 'obs$' }],
  topic_permissions: [{ user: 'old', vhost, exchange: 'events', write: '^public', read: '.*' }],
  parameters: [{ vhost, component: 'shovel', name: 'move', value: {} }],
  policies: [{ ...WHOLE.policies[0], definition: { 'max-length': 2, 'federation-upstream': 'a' } }],
  exchanges: [...WHOLE.exchanges, { name: 'dice', ...declared, type: 'x-random' }],
  bindings: [binding, { ...binding, source: 'dice' }],
};

async function run(content: string | Buffer, ...flags: string[]) {
  const path = join(mkdtempSync(join(folder, 'case-')), 'definitions.json');
  writeFileSync(path, content);
  const console = testConsole('', { CALLBOARD_ADMIN_PASSWORD: PASSWORD, CALLBOARD_SERVER: server });
  const code = await cli(['import', 'rabbitmq', path, ...flags], testDependencies(), console);
  return { code, out: console.out(), err: console.err() };
}

test.serial('a dry run and the API report what has no equivalent, and change nothing', async (t) => {
  const { code, out } = await run(Buffer.from(`\uFEFF${JSON.stringify(DEFINITIONS)}`, 'utf16le'), '--dry-run');
  t.is(code, 0);
  for (const part of [
    'guest',
    "'obs$'",
    "exchange 'events' is denied",
    'shovel',
    'federation-upstream',
    'x-random',
    "binding of 'dice'",
  ])
    t.true(out.includes(part), part);
  t.regex((await call('POST /definitions', DEFINITIONS)).body.reason, /nothing was imported.*shovel.*connectors/);
  t.is((await call(`GET /vhosts/${vhost}`)).status, 404);
});

test.serial('an import can be repeated, keeps passwords, and grants no more than the source', async (t) => {
  for (const prefix of ['', '\uFEFF']) t.like(await run(prefix + JSON.stringify(DEFINITIONS)), { code: 0, err: '' });
  const { channel } = await login(t, vhost, 'app', 'app-sécret');
  await send(channel, 'any', 'abc', {}, 'events');
  t.is(await drain(channel, 'jobs'), 'bc');
  const as = async (name: string) => (await login(t, vhost, name, `${name}-sécret`)).channel;
  await send(await as('old'), 'any', 'a', {}, 'amq.topic');
  await t.throwsAsync(send(await as('old'), 'private', 'a', {}, 'events'));
  await t.throwsAsync((await as('wide')).get('jobs'), { code: 403 });
  for (const name of ['guest', 'admin']) await t.throwsAsync(as(name));

  const exported = await api('GET /definitions');
  const { users, permissions } = DEFINITIONS;
  t.like(exported, { ...WHOLE, users: [{ name: 'admin', password_hash: '' }, ...users.slice(0, 3)], permissions });
  await api('POST /definitions?partial=true', exported);
  t.deepEqual(await api('GET /definitions'), exported);
});

test.serial('a topic permission binds until another one replaces it, and an export keeps it', async (t) => {
  const exchange = 'amq.topic';
  const permissions = [{ user: 'keyed', vhost: '/', ...ALL }];
  const limit = (write: string) => ({
    topic_permissions: [{ user: 'keyed', vhost: '/', exchange, write, read: '.*' }],
  });
  const mayPublishAfter = async (definitions: object): Promise<boolean> => {
    await api('POST /definitions?partial=true', definitions);
    const { channel } = await login(t, '/', 'keyed', 'keyed-sécret');
    return send(channel, 'a\nb', 'a', {}, exchange).then(
      () => true,
      () => false,
    );
  };
  t.true(await mayPublishAfter({ users: [user('keyed')], permissions }));
  t.false(await mayPublishAfter({ users: [], ...limit('^.*$') }));
  t.false(await mayPublishAfter({ permissions }));
  const { topic_permissions } = await api('GET /definitions');
  t.true(await mayPublishAfter({ permissions, ...limit('.*') }));
  t.false(await mayPublishAfter({ permissions, topic_permissions }));
});

test.serial('a password that RabbitMQ refuses does not log in', async (t) => {
  const password_hash = Buffer.concat([Buffer.from('salt'), createHash('sha256').update('salt').digest()]);
  const users = [{ ...user('blank'), password_hash: password_hash.toString('base64') }, user('cleared')];
  const statusOf = async (name: string, password: string) =>
    (await apiClient(`http://127.0.0.1:${node.admin.port}`, basic(name, password)).attempt('GET /login')).status;
  await api('POST /definitions', { users });
  t.deepEqual([await statusOf('blank', ''), await statusOf('cleared', 'cleared-sécret')], [401, 200]);
  await api('POST /definitions', { users: [{ ...user('cleared'), password_hash: '' }] });
  t.is(await statusOf('cleared', 'cleared-sécret'), 401);
});

test("the loss of a virtual host's protection is reported", (t) => {
  const { notes } = planDefinitions({ vhosts: [{ name: 'a', metadata: { protected_from_deletion: true } }] });
  t.regex(notes[0]?.message ?? '', /protection from deletion is left out/);
});

test.serial('a conflict fails the command, and the rest is imported', async (t) => {
  const queues = [{ name: 'jobs', type: 'classic' }, { name: 'more' }];
  const { code, out } = await run(JSON.stringify({ queues }), '--vhost', vhost);
  t.is(code, 1);
  t.regex(out, /Refused by the broker:\n {2}queue 'jobs'.*inequivalent/);
  t.like(await api(`GET /queues/${vhost}/more`), { durable: true });
});

test('other files get a clear error', async (t) => {
  for (const content of [
    '',
    '{"users": [',
    '[]',
    '{}',
    '{"queues": 1}',
    '['.repeat(100_000),
    Buffer.from([0xc3, 0x28]),
  ])
    t.like(await run(content, '--dry-run'), { code: 2, out: '' });
});

test('any value in any field gives a plan or a refusal', (t) => {
  const sections = Object.entries(DEFINITIONS).flatMap(([section, [entry]]) =>
    Object.keys(entry as object).map((field) => (value: unknown) => ({ [section]: [{ ...entry, [field]: value }] })),
  );
  const answers = (make: (value: unknown) => object, value: unknown): boolean => {
    try {
      return Array.isArray(planDefinitions(make(value)).notes);
    } catch (error) {
      return error instanceof ManagementError;
    }
  };
  t.true(sections.every((make) => answers(make, { toString: [] }) && answers(make, [{ toString: [] }])));
  t.notThrows(() =>
    fc.assert(fc.property(fc.constantFrom(...sections), fc.jsonValue(), answers), { seed: seedOf(1), numRuns: 3_000 }),
  );
});

test('a permission is not imported without what restricted it', (t) => {
  const permission = { user: 'a', vhost: 'test', configure: '.*', write: '.*', read: '.*' };
  const granted = (rest: object, only?: string) =>
    planDefinitions({ permissions: [permission], ...rest }, only).permissions.length;
  const locked = { 'max-connections': 0 };
  t.is(granted({ users: [{ name: 'a', limits: { 'max-connections': 1 } }] }, 'test'), 1);
  t.is(granted({}, 'production'), 0);
  t.is(granted({ permissions: [{ ...permission, vhost: undefined }] }), 0);
  t.is(granted({ users: [{ name: 'a', limits: locked }] }), 0);
  t.is(granted({ parameters: [{ component: 'vhost-limits', name: 'limits', vhost: 'test', value: locked }] }), 0);
  for (const wrong of [{ write: ['^a'] }, { exchange: undefined }, { vhost: undefined }, { user: 7 }])
    t.throws(() => granted({ topic_permissions: [{ ...permission, exchange: 'amq.topic', ...wrong }] }), {
      instanceOf: ManagementError,
    });
});
