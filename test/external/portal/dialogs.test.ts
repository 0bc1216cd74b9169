/** Every dialog of the portal understands its input, and acts on what it showed. The tests need Chromium. */

import { dirname } from 'node:path';
import type { ExecutionContext } from 'ava';
import type { Locator } from 'playwright-core';
import { connect, UnrecoverableError } from '../../../src/client/index.ts';
import { apiClient, basic } from '../../support/http.ts';
import { startFolder } from '../../support/object-stores.ts';
import { needs } from '../../support/optional.ts';
import { example } from '../../support/plugins.ts';
import { buildPortal, openPortal } from '../../support/portal/browser.ts';
import { dialogsOf, pagesOf, settle } from '../../support/portal/crawl.ts';
import { type RunningNode, startNode } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = needs('chromium').serial;
const password = 'a-test-password';
/** The name of one object of each kind. */
const TAKEN = 'taken';
/** An app cannot have the name of a queue. */
const APP = 'shop';
let store: Awaited<ReturnType<typeof startFolder>>;
let node: RunningNode;
let api: ReturnType<typeof apiClient>;
let portal: Awaited<ReturnType<typeof openPortal>>;

/** Runs jobs until they have failed, one after the other. */
async function failJobs(queue: string, ...added: [id: string, data: unknown][]): Promise<void> {
  await using client = await connect({ server: node.native, user: 'admin', password });
  const jobs = client.jobs(queue, { onError() {} });
  void jobs.work(() => Promise.reject(new UnrecoverableError('broken')));
  for (const [id, data] of added) await Promise.allSettled([(await jobs.add('report', data, { id })).result()]);
}

test.before(async () => {
  buildPortal();
  store = await startFolder();
  node = await startNode({
    ...store.settings,
    engine: 'memory',
    'amqp.port': 0,
    'auth.enabled': true,
    'admin.password': password,
    'plugin.folder': dirname(example('devices')),
  });
  api = apiClient(`http://127.0.0.1:${node.admin.port}`, basic('admin', password));
  await api('POST /apps', { name: APP });
  await api('POST /users', { name: TAKEN, password });
  await api('POST /topics', { name: TAKEN, partitions: 1, settings: { engine: 'local', archive: true } });
  await failJobs(TAKEN, ['one', 1]);
  await api(`PUT /alerts/rules/${TAKEN}`, { measure: 'nodesDown', above: 1 });
  await api('POST /scheduled', { topic: TAKEN, message: { value: '1' }, delayMs: 3_600_000 });
  await api('POST /repeats', { topic: TAKEN, name: TAKEN, cron: '@yearly', message: { value: '1' } });
  await api('POST /groups/readers/commit', { topic: TAKEN, cursor: '0:0' });
  await until('the archive', async () => (await api('GET /archives')).total > 0);
  portal = await openPortal(api.url);
  await portal.logIn('admin', password);
});
test.after.always(async () => {
  await portal?.close();
  await node.stop().finally(store.stop);
});

const isSeeded = (path: string): boolean => new RegExp(`^[^/]+/(${TAKEN}|${APP}|readers)$|amq\\.topic$`).test(path);
const button = (name: string, within: Pick<Locator, 'getByRole'> = portal.page) =>
  within.getByRole('button', { name, exact: true });
const submit = () => portal.page.locator('dialog [type=submit]').click();
const closed = () => portal.page.getByRole('dialog').waitFor({ state: 'detached' });
const refresh = () => portal.page.evaluate('document.dispatchEvent(new Event("visibilitychange"))');
const problemOf = (input: Locator): Promise<string> => input.evaluate((one) => Reflect.get(one, 'validationMessage'));

async function open(path: string, name: string, fields: Record<string, string> = {}): Promise<Locator> {
  await portal.visit(path);
  await button(name).first().click();
  const dialog = portal.page.getByRole('dialog');
  for (const [label, value] of Object.entries(fields)) await dialog.getByLabel(new RegExp(`^${label}`)).fill(value);
  return dialog;
}

/** Tells the kind of a field by the words that a user sees, and not by how the portal has declared it. */
function kindOf(title: string, label: string, text: string): 'duration' | 'size' | 'name' | 'json' | undefined {
  const isDuration =
    /duration|retention|interval|period|^For |( in| for)$/i.test(label) || /\b\d+(s|m|min|h|d)\b/.test(text);
  if (isDuration || /Ms(Max|Min)?$/.test(title)) return 'duration';
  if (/bytes/i.test(`${title} ${label}`) || /\d[KMG]iB/.test(text)) return 'size';
  if (/\btopics?\b|^User/i.test(label)) return 'name';
  return /JSON,|State as JSON/.test(`${label} ${text}`) ? 'json' : undefined;
}

async function checkFields(t: ExecutionContext, title: string, dialog: Locator, checked: Map<string, string>) {
  for (const field of await dialog.locator('.field:has(input[type=text], textarea)').all()) {
    const input = field.locator('input, textarea');
    const label = await field.locator('label').innerText();
    const where = `${title}: ${label}`;
    const shown = `${await input.inputValue()} ${title.startsWith('Edit ') ? '' : await field.locator('small').innerText()}`;
    const kind = title === 'Edit backoff' ? undefined : kindOf(title, label, shown);
    if (kind === undefined || checked.has(where)) continue;
    checked.set(where, kind);
    if ((await input.inputValue()) !== '') t.is(await problemOf(input), '', where);
    if (kind === 'name') {
      await input.fill('tkaen');
      await field.getByText('“tkaen” is a new name').waitFor();
      await input.fill('tak');
      await field.locator(`option[value=${TAKEN}]`).waitFor({ state: 'attached' });
      continue;
    }
    for (const wrong of kind === 'json' ? ['{"n": 12345678901234567891}', '[1e400]', '{'] : ['7', ' ']) {
      await input.fill(wrong);
      t.not(await problemOf(input), '', `${where} accepts "${wrong}"`);
    }
    if (kind === 'json') continue;
    await input.fill(kind === 'size' ? '2048KiB' : '168h');
    t.is(
      await field.locator('.understood').innerText(),
      kind === 'size' ? '= 2 MiB (2,097,152 bytes)' : '= 7 d',
      where,
    );
  }
}

/** A time that is typed in one zone is the same instant in the URL, and another clock time in another zone. */
async function checkTimes(t: ExecutionContext, path: string): Promise<number> {
  const { page } = portal;
  const start = page.locator('select[aria-label=Start]');
  if (await start.isVisible()) await start.selectOption('timestamp');
  const inputs = await page.locator('main [type=datetime-local]').all();
  if (inputs.length === 0) return 0;
  const session = await page.context().newCDPSession(page);
  await session.send('Emulation.setTimezoneOverride', { timezoneId: 'Asia/Tokyo' });
  for (const input of inputs) await input.fill('2027-01-02T09:00:05');
  if (await button('Find').isVisible()) await button('Find').click();
  t.is(decodeURIComponent(page.url()).split('2027-01-02T00:00:05.000Z').length - 1, inputs.length, path);
  await session.send('Emulation.setTimezoneOverride', { timezoneId: 'America/New_York' });
  await page.reload();
  for (const input of inputs) t.is(await input.inputValue(), '2027-01-01T19:00:05', path);
  await session.detach();
  return inputs.length;
}

test('every field for a duration, size, time, name or JSON refuses what it could misread', async (t) => {
  const [seen, checked] = [new Set<string>(), new Map<string, string>()];
  let times = 0;
  for await (const path of pagesOf(portal, isSeeded)) {
    for await (const [title, dialog] of dialogsOf(portal, seen)) {
      // Some fields appear only after a choice, or with a new password.
      for (const input of await dialog.locator('[type=password]').all()) await input.fill('a-password');
      await checkFields(t, title, dialog, checked);
      const choice = dialog.locator('select').first();
      if ((await choice.locator('option').count()) === 2) {
        await choice.selectOption({ index: 1 });
        await checkFields(t, title, dialog, checked);
      }
    }
    times += await checkTimes(t, path);
  }
  t.deepEqual([...new Set(checked.values())].sort(), ['duration', 'json', 'name', 'size']);
  t.true(checked.size > 20 && times >= 5, `${checked.size} fields and ${times} times`);
  t.deepEqual(portal.problems, []);
});

test('every dialog stays as it opened while its page changes, and every Create refuses a name that exists', async (t) => {
  const { page } = portal;
  let isChanged = false;
  // Every list becomes empty, and every switch is flipped.
  const changed = (key: string, value: unknown) => (key === 'items' ? [] : key === 'paused' ? !value : value);
  await page.route('**/api/v1/**', async (route) => {
    if (!isChanged || route.request().method() !== 'GET') return route.continue();
    const response = await route.fetch();
    await route.fulfill({ response, json: JSON.parse(await response.text(), changed) });
  });
  t.teardown(() => page.unrouteAll({ behavior: 'ignoreErrors' }));
  const seen = new Set<string>();
  const created: string[] = [];
  for await (const path of pagesOf(portal, isSeeded)) {
    for await (const [title, dialog] of dialogsOf(portal, seen)) {
      const texts = () => dialog.locator('h2, form > p.muted:not(.impact), label, [type=submit]').allInnerTexts();
      const before = await texts();
      for (isChanged of [true, false]) {
        await refresh();
        await settle(portal);
        t.deepEqual(await texts(), before, `${path}: ${title}`);
      }
      if (!title.startsWith('Create')) continue;
      for (const input of await dialog.locator('input[required]').all())
        if ((await input.inputValue()) === '')
          await input.fill(
            { number: '1', password }[String(await input.getAttribute('type'))] ??
              (title === 'Create app' ? APP : TAKEN),
          );
      await submit();
      t.regex(await dialog.getByRole('alert').innerText(), /exists/, title);
      created.push(title);
    }
  }
  t.true(seen.size > 50 && created.length >= 5, `${seen.size} dialogs, of which ${created} create`);
  t.deepEqual(portal.problems, []);
});

test('a Pause that another operator was quicker with leaves the queue paused', async (t) => {
  await open(`queues/${TAKEN}`, 'Pause');
  await api(`PATCH /queues/${TAKEN}`, { settings: { paused: true } });
  await refresh();
  await portal.page.locator('.page-header button', { hasText: 'Resume' }).waitFor();
  await submit().then(closed);
  t.true((await api(`GET /queues/${TAKEN}`)).settings.paused);
});

test("a row's link and buttons act on that job, although others have its id", async (t) => {
  const { page } = portal;
  await failJobs('daily', ['daily', 'first'], ['daily', 'second'], ['daily', 'third']);
  const valuesIn = async (state: string): Promise<string[]> =>
    (await api(`GET /queues/daily/messages?state=${state}`)).items.map(({ value }: { value: string }) =>
      JSON.parse(value),
    );
  const onOldest = async (state: string, name: string) => {
    await portal.visit(`queues/daily?state=${state}`);
    await refresh().then(() => settle(portal));
    await button(name).last().click();
    await submit().then(closed);
  };
  await portal.visit('queues/daily?state=failed');
  await page.locator('tbody a').last().click();
  await page.getByRole('region', { name: 'Data' }).getByText('"first"').waitFor();
  await onOldest('failed', 'Retry now');
  await until('the retry', async () => (await valuesIn('waiting')).join() === 'first');
  await onOldest('failed', 'Remove');
  t.deepEqual([await valuesIn('waiting'), await valuesIn('failed')], [['first'], ['third']]);
  await onOldest('waiting', 'Remove');
  t.deepEqual([await valuesIn('waiting'), await valuesIn('failed')], [[], ['third']]);
});

test('an edited job keeps its name and id, and its data stays JSON', async (t) => {
  await failJobs('edited', ['mine', { n: 1 }]);
  const dialog = await open('dead-letters/edited', 'Send again', { Data: '{', Headers: '' });
  await submit();
  t.regex(await dialog.getByRole('alert').innerText(), /must be JSON/);
  await dialog.getByLabel('Data').fill('{"n":2}');
  await submit().then(closed);
  await until(
    'the copy',
    async () => (await api('GET /queues/edited/message?id=mine').catch(() => ({}))).state === 'waiting',
  );
  t.like(await api('GET /queues/edited/message?id=mine'), { value: '{"n":2}', job: { name: 'report' } });
});

test('Discard all spares the dead letters that arrived after it opened, also after a failed request', async (t) => {
  await failJobs('lost', ['a', 1], ['b', 2]);
  const dialog = await open('dead-letters/lost', 'Discard all', { Type: 'lost' });
  await dialog.getByText('2 messages').waitFor();
  await failJobs('lost', ['c', 3]);
  await portal.page.route('**/discard', (route) => route.abort(), { times: 1 });
  await submit();
  await dialog.getByRole('alert').waitFor();
  await submit().then(closed);
  t.like(await api('GET /dead-letters/lost'), { total: 1, items: [{ value: '3' }] });
});

test('a mistyped topic is called new before anything is created', async (t) => {
  const dialog = await open('scheduled', 'Schedule message', { Topic: 'tkaen', Value: '1' });
  await submit();
  await button('Schedule message anyway', dialog).waitFor();
  t.is((await api.attempt('GET /topics/tkaen')).status, 404);
  await submit().then(closed);
  t.is((await api.attempt('GET /topics/tkaen')).status, 200);
});

test('a ban or rule that would not do what it says, and the deletion of an app’s user, are refused', async (t) => {
  await api('POST /bans', { type: 'user', name: TAKEN });
  const refusals: [path: string, action: string, fields: Record<string, string>, cause: RegExp][] = [
    ['access/bans', 'Add ban', { User: TAKEN, Duration: '0' }, /longer than 0/],
    ['access/rules', 'Add rule', { User: TAKEN, 'Resource name': '*.pay' }, /only be the last character/],
  ];
  for (const [path, action, fields, cause] of refusals) {
    const dialog = await open(path, action, fields);
    await submit();
    t.regex(await dialog.getByRole('alert').innerText(), cause);
  }
  const refusal = async (route: string, body?: object): Promise<string> =>
    (await api.attempt(route, body)).body.error.message;
  t.regex(await refusal('POST /bans', { type: 'user', name: TAKEN, until: 1 }), /must be in the future/);
  t.regex(await refusal('POST /bans', { type: 'user', name: '10.0.0.5' }), /is an address/);
  t.regex(await refusal(`DELETE /users/${APP}`), /user of the app shop/);
  t.like(await api('GET /bans'), { total: 1, items: [{ name: TAKEN }] });
});

test('a refused trace replaces the previous result, and an empty search names the double quotes', async (t) => {
  const { page } = portal;
  await portal.visit(`topics/${TAKEN}/trace?at=0:0`);
  await settle(portal);
  await page.getByLabel('Position').fill('99:0');
  await button('Trace').click();
  await page.getByRole('alert').waitFor();
  t.is(await page.locator('main table').count(), 0);
  await portal.visit(`topics/${TAKEN}?filter=${encodeURIComponent('$.order = "O777"')}`);
  await page.getByText('Write text in single quotes').waitFor();
});

test('the API refuses a number that it would change', async (t) => {
  for (const number of ['12345678901234567891', '1e400']) {
    const request = { method: 'PATCH', headers: basic('admin', password), body: `{"state": {"n": ${number}}}` };
    const response = await fetch(`${api.url}/api/v1/plugins/devices/actor?key=a`, request);
    t.regex(await response.text(), new RegExp(`has the number ${number}, which would become`));
  }
});
