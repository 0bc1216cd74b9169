/** Lists, changes and calls keyed actors on a real node, through the client, the command line and HTTP. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import anyTest from 'ava';
import { type ActorListOptions, connect } from '../../../src/client/index.ts';
import { runCli } from '../../support/mirror/support.ts';
import { PASSWORD } from '../../support/secure-node.ts';
import { startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = anyTest.serial;
const folder = mkdtempSync(join(tmpdir(), 'callboard-actor-operations-'));
const write = (members = '') =>
  writeFileSync(
    join(folder, 'sums.ts'),
    `import { defineActors, UnrecoverableError } from 'callboard/plugin';
    export default defineActors({
      name: 'sums', partitions: 2, deadlineMs: 60_000, initial: () => ({ sum: 0 }), retry: { deliveriesMax: 2, backoff: '1ms..2ms' },
      async receive(message, self) {
        const text = message.text() ?? '';
        if (text === 'invalid') throw new UnrecoverableError('not a number');
        if (text === 'throw') throw new Error('broken');
        if (text === 'slow') await new Promise((resolve) => setTimeout(resolve, 300));
        if (text === 'hang') return new Promise((resolve) => (globalThis.release = resolve));
        if (text === 'release') return globalThis.release();
        if (text === 'alarms') return self.setAlarm('1h', { name: 'later' });
        if (message.header('content-type') === 'x/echo') return self.reply(message.value);
        self.state.sum += text === 'slow' ? 1 : Number(text);
        self.reply(self.state);
      },
      alarm() {},
      ${members}
    });`,
  );
write();
const node = await startNode({
  ...{ engine: 'memory', 'auth.enabled': true, 'admin.password': PASSWORD, 'log.level': 'error' },
  ...{ 'plugin.folder': folder, data: join(folder, 'data') },
});
const client = await connect({ server: node.native, user: 'admin', password: PASSWORD });
await client.admin().addPlugin('sums.ts');
const sums = client.actors<{ sum: number }>('sums');

test.after.always(async () => {
  await client.close();
  await node.stop();
  rmSync(folder, { recursive: true });
});

const environment = { CALLBOARD_SERVER: `127.0.0.1:${node.native.port}`, CALLBOARD_PASSWORD: PASSWORD };
const cli = (...args: string[]) => runCli(['actor', ...args], { ...environment, CALLBOARD_USER: 'admin' });

function http(
  route: string,
  body?: string | Uint8Array,
  headers: Record<string, string> = {},
  login = `admin:${PASSWORD}`,
) {
  const [method, path] = route.split(' ') as [string, string];
  return fetch(
    `http://127.0.0.1:${node.admin.port}/api/v1/${path.startsWith('/') ? path.slice(1) : `plugins/sums/${path}`}`,
    {
      method,
      headers: { authorization: `Basic ${btoa(login)}`, ...headers },
      ...(body !== undefined && { body: body as string }),
    },
  );
}

async function outcomeOf(responding: Promise<Response>): Promise<string> {
  const response = await responding;
  const text = await response.text();
  const repeated = response.headers.has('callboard-repeated') ? ' repeated' : '';
  return `${response.status}${repeated} ${response.ok ? text : JSON.parse(text).error.code}`.trim();
}

test('a request id makes a repeat return the first reply, and send reports a duplicate', async (t) => {
  const sent: Promise<void>[] = [sums.send('ids', '1', { requestId: 'a' }), sums.send('ids', '1', { requestId: 'a' })];
  await Promise.all(sent);
  t.deepEqual((await sums.ask('ids', '2', { requestId: 'ü' })).json(), { sum: 3 });
  t.deepEqual(JSON.parse((await cli('ask', 'sums', 'ids', '2', '--request-id', 'ü', '--json')).text), {
    reply: '{"sum":3}',
    repeated: true,
  });
  const id = { 'idempotency-key': Buffer.from('ü').toString('latin1') };
  t.is(await outcomeOf(http('POST actor/ask?key=ids', '2', id)), '200 repeated {"sum":3}');
  t.is(await outcomeOf(http('POST actor/ask?key=ids', '5', id)), '422 REQUEST_REFUSED');
  await t.throwsAsync(sums.ask('ids', '1', { requestId: '' }), { code: 'INVALID_OPTION' });

  const deduplication = { id: 'pay' };
  t.false((await sums.send('ids', '1', { deduplication })).duplicate);
  t.true((await sums.send('ids 2', '1', { deduplication })).duplicate);
});

test('each outcome of an ask over HTTP has its own status', async (t) => {
  t.is(await outcomeOf(http('POST actor/send?key=web', '1')), '202');
  t.is(await outcomeOf(http('POST actor/ask?key=web', 'alarms')), '200');
  t.is(await outcomeOf(http('POST actor/ask?key=web', 'invalid', { 'idempotency-key': 'x' })), '422 REQUEST_REFUSED');
  t.is(
    await outcomeOf(http('POST actor/ask?key=web', 'invalid', { 'idempotency-key': 'x' })),
    '422 repeated REQUEST_REFUSED',
  );
  t.is(await outcomeOf(http('POST actor/ask?key=web', 'throw')), '502 RESPONDER_FAILED');
  const late = await http('POST actor/ask?key=web&waitMs=50', 'slow', { 'idempotency-key': 'y' });
  t.is(late.status, 504);
  t.regex(await late.text(), /safe to repeat/);
  t.regex(await outcomeOf(http('POST actor/ask?key=web', 'slow', { 'idempotency-key': 'y' })), /^200.* {"sum":2}/);
  for (const verb of ['ask', 'send'])
    t.is(await outcomeOf(http(`POST /plugins/nope/actor/${verb}?key=web`, '1')), '404 UNKNOWN_TOPIC');
  t.is((await http('POST actor/ask?key=web', 'x'.repeat(2 ** 20 + 1))).status, 413);
});

test('the asks for a stuck key do not hold up those for other keys', async (t) => {
  await sums.send('stuck', 'hang');
  const waiting = Array.from({ length: 70 }, () => outcomeOf(http('POST actor/ask?key=stuck', '1')));
  await until(async () => (await sums.state('stuck'))?.waiting === 71);
  t.is(await outcomeOf(http('POST actor/ask?key=other', 'release')), '200');
  t.true((await Promise.all(waiting)).every((outcome) => outcome.startsWith('200')));
  for (const key of ['stuck', 'other']) await sums.delete(key);
  t.regex((await cli('delete', 'sums', 'other', '--yes')).text, /^Nothing was changed/);
});

test('a reply over HTTP keeps its bytes, and is never a page', async (t) => {
  for (const [value, type] of [
    ['<html><script>alert(1)</script>', 'text/plain; charset=utf-8'],
    ['{"n": 12345678901234567890}', 'application/json; charset=utf-8'],
    [Buffer.from([0xff, 0xfe, 0, 1]), 'application/octet-stream'],
  ] as const) {
    const response = await http('POST actor/ask?key=echo', value, { 'content-type': 'x/echo', accept: 'text/html' });
    t.deepEqual(Buffer.from(await response.arrayBuffer()), Buffer.from(value));
    t.like(Object.fromEntries(response.headers), { 'content-type': type, 'x-content-type-options': 'nosniff' });
  }
});

test('an app asks over one connection, and its right to send changes no actor', async (t) => {
  const { password } = (await (await http('POST /apps', '{"name":"shop"}')).json()) as { password: string };
  const asShop = (route: string, body?: string) => outcomeOf(http(route, body, {}, `shop:${password}`));
  t.is(await asShop('POST actor/ask?key=app', '1'), '403 TOPIC_DENIED');
  for (const [access, topic] of [
    ['produce', 'plugin.sums.inbox'],
    ['consume', 'plugin.sums.inbox.reply'],
  ])
    await http('POST /apps/shop/grants', JSON.stringify({ access, topic }));
  t.is(await asShop('POST actor/ask?key=app', '1'), '200 {"sum":1}');
  const connections = async () => {
    const { items } = (await (await http('GET /clients?limit=500')).json()) as {
      items: { id: string; user: string }[];
    };
    return items.flatMap(({ id, user }) => (user === 'shop' ? id : [])).sort();
  };
  const before = await connections();
  const outcomes = await Promise.all(
    ['1', 'invalid', '1', '1', 'invalid', '1'].map((value) => asShop('POST actor/ask?key=app', value)),
  );
  t.is(outcomes.filter((outcome) => outcome.startsWith('200')).length, 4);
  t.deepEqual([before.length, await connections()], [2, before]);

  for (const route of ['PATCH actor?key=app', 'DELETE actor?key=app', 'GET actors'])
    t.is(await asShop(route, route.startsWith('PATCH') ? '{"state":1}' : undefined), '403 TOPIC_DENIED');
  t.like(await sums.state('app'), { state: { sum: 5 } });
});

test('a redrive cannot pass a message off as a change', async (t) => {
  const history = { 'dlq.topic': 'plugin.sums.control', 'dlq.partition': '0', 'dlq.offset': '0' };
  await sums.ask('forged', '4');
  const letters = async () => JSON.stringify(await client.admin().offsets('plugin.sums.dlq', 'end'));
  const before = await letters();
  await client
    .producer()
    .send({ topic: 'plugin.sums.retry', key: 'forged', value: '{"op":"delete"}', headers: history });
  await until(async () => (await letters()) !== before || (await sums.state('forged')) === undefined);
  t.like(await sums.state('forged'), { state: { sum: 4 } });
});

test('the command line changes an actor, and prints commands that put it back', async (t) => {
  const key = "-it's";
  await sums.ask(key, '3');
  await sums.ask(key, 'alarms');
  const before = await sums.state(key);
  t.regex((await cli('state', '--', 'sums', key)).text, /alarm: +20.* "later"/);
  t.regex((await cli('delete', '--dry-run', '--', 'sums', key)).text, /Would delete/);
  t.like(await cli('set', '--if-state', '{"sum":2}', '--', 'sums', key, '{"sum":9}'), { code: 4 });
  for (const wrong of [['paid'], [], ['1', '--alarm', '5'], ['1', '--file', '-']])
    t.like(await cli('set', 'sums', 'k', ...wrong), { code: 2 });
  t.deepEqual(await sums.state(key), before);

  const { text } = await cli('delete', '--', 'sums', key);
  t.is(await sums.state(key), undefined);
  const at = new Date(before?.alarms?.[0]?.at ?? 0).toISOString();
  t.deepEqual(text.trim().split('\n').slice(-2), [
    `  callboard actor set --state-version=1 -- sums '-it'\\''s' '{"sum":3}'`,
    `  callboard actor set --alarm=${at} --alarm-name=later -- sums '-it'\\''s'`,
  ]);
  writeFileSync(join(folder, 'state.json'), '{ "sum": 3 }\n');
  await cli('set', '--file', join(folder, 'state.json'), `--alarm=${at}`, '--alarm-name=later', '--', 'sums', key);
  t.deepEqual(await sums.state(key), before);
  await cli('set', '--alarm=none', '--alarm-name=later', '--', 'sums', key);
  t.deepEqual(await sums.state(key), { key, state: { sum: 3 }, version: 1, alarmAt: null });
});

test('the API changes an actor, and the audit log has the key but not the state', async (t) => {
  const patch = (body: object) => outcomeOf(http('PATCH actor?key=api', JSON.stringify(body)));
  t.regex(await patch({ state: { sum: 424_242 } }), /^200 {"existed":false/);
  t.is(await patch({ state: { sum: 1 }, ifState: { sum: 0 } }), '409 REQUEST_REFUSED');
  t.regex(await patch({ state: { sum: 1 }, ifState: { sum: 0 }, dryRun: true }), /would be refused/);
  t.regex(await outcomeOf(http('DELETE actor?key=api')), /"previous":{"key":"api","state":{"sum":424242}/);
  const { entries } = await client.call({ call: 'auditLog', limit: 100 });
  const own = entries.map((entry) => JSON.stringify(entry)).filter((entry) => /checkActors.*api/.test(entry));
  t.deepEqual(own.map((entry) => /set|delete/.exec(entry)?.[0]).sort(), ['delete', 'set', 'set']);
  t.notRegex(own.join(), /424242/);
});

test('a list finds failed and overdue actors, and a disabled plugin refuses a change', async (t) => {
  const keys = async (options: ActorListOptions) => (await sums.list(options)).items.map(({ key }) => key);
  t.deepEqual(await keys({ prefix: 'i' }), ['ids']);
  const many = Array.from({ length: 101 }, (_, index) => `many-${index}`);
  await Promise.all(many.map((key) => sums.set(key, { state: { sum: 0 } })));
  t.is((await keys({ prefix: 'many-' })).length, many.length);
  await Promise.all(many.map((key) => sums.delete(key)));
  t.true(
    (await keys({})).every((key) => /^[\w-]/.test(key)),
    'kept replies are not listed',
  );
  t.regex((await cli('list', 'sums', '--failed')).text, /\nweb .*failed: .*broken/);
  t.regex((await cli('state', 'sums', 'web')).text, /failed: .*a message, in attempt 2: .*broken/);
  t.regex((await cli('list', 'sums', '--limit', '1', '--after', 'a')).text, /\napp .*\n.*--after=app\n$/);
  t.is(await outcomeOf(http('GET actors?retrying=true&overdue=true')), '200 {"items":[],"next":null,"complete":true}');
  await client.admin().changePlugin('sums', 'disable');
  await t.throwsAsync(sums.delete('web'), { message: /callboard plugin enable sums/ });
  t.like(await cli('delete', 'sums', 'web', '--dry-run'), { code: 4 });
  await client.admin().changePlugin('sums', 'enable');
});

test('a migration stores every old state in the new shape, and names the actors that fail', async (t) => {
  await sums.set('bad', { state: { sum: -1 } });
  const { items } = await sums.list();
  write(
    "version: 2, migrate: (old) => { if (old.sum < 0) throw new Error('negative'); return { ...old, isNew: true }; }",
  );
  await client.admin().changePlugin('sums', 'reload');
  t.like(await cli('migrate', 'sums', '--all', '--dry-run'), { code: 0 });
  await sums.migrate('app');
  t.like(await sums.state('app'), { version: 2, state: { isNew: true } });
  const { code, text } = await cli('migrate', 'sums', '--all');
  t.is(code, 4);
  t.regex(text, new RegExp(`^Migrated ${items.length - 2} actors of sums.\n  "bad" keeps its state: .*negative`));
  t.deepEqual(
    (await sums.list()).items.flatMap(({ key, version }) => (version === 1 ? key : [])),
    ['bad'],
  );
  await sums.set('bad', { state: { sum: 0 }, version: 1 });
  t.regex(await outcomeOf(http('POST actors/migrate')), /^200 {"migrated":1,"failures":\[\],"complete":true/);
});
