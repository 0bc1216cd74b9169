/** The tests of an archive's identity, owner and end, for each kind of store. */
import { rmSync } from 'node:fs';
import { mock } from 'node:test';
import test, { type ExecutionContext } from 'ava';
import { RemoteWriter } from '../../../src/node/remote/writer.ts';
import { type ApiClient, apiClient, basic } from '../http.ts';
import { caughtUp, runCli, site } from '../mirror/support.ts';
import { type StoreServer, temporaryFolder } from '../object-stores.ts';
import { type Need, needs } from '../optional.ts';
import { PASSWORD } from '../secure-node.ts';
import { undoNode } from '../undo-node.ts';
import { until } from '../until.ts';
import { describe, offloaded } from './harness.ts';

const ARCHIVED = { settings: { archive: true } };
const DAY_MS = 86_400_000;
const syncs = mock.method(RemoteWriter.prototype, 'sync');

/** The store's folders of all archive logs that have had this name. */
const foldersOf = (name: string): string[] => [
  ...new Set(
    syncs.mock.calls.flatMap(({ arguments: [{ head }] }) =>
      head.kind === 'archive' && head.topicName === name && head.folder ? head.folder : [],
    ),
  ),
];

/** The values in an archive, over pages of two. */
async function archived(api: ApiClient, topic: string): Promise<string> {
  const values: string[] = [];
  for (let cursor = ''; cursor !== null; ) {
    const page = await api(`GET /archives/${topic}/messages?limit=2${cursor && `&cursor=${cursor}`}`).catch((error) =>
      /404/.test(error.message) ? { items: [], cursor: null } : Promise.reject(error),
    );
    values.push(...page.items.map(({ value }: { value: string }) => value));
    cursor = page.cursor;
  }
  return values.join(' ');
}

/** Waits for the upload of a value, and returns the whole archive. */
const archivedWith = (api: ApiClient, topic: string, value: string): Promise<string> =>
  until(`the upload of ${value}`, () => archived(api, topic), { accept: (all) => all.split(' ').includes(value) });

function backupFolder(t: ExecutionContext): string {
  const folder = temporaryFolder();
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

export function testArchives(name: string, server: () => Promise<StoreServer>, ...all: Need[]): void {
  let starting: ReturnType<typeof undoNode> | undefined;
  const shared = () => (starting ??= server().then(({ settings }) => undoNode(settings)));
  test.after.always(async () => (await starting)?.stop());
  const check = (title: string, run: (t: ExecutionContext) => Promise<void>) =>
    needs(...all).serial(`${name}: ${title}`, run);

  async function openSite(t: ExecutionContext) {
    const opened = await site((await server()).settings);
    t.teardown(opened.stop);
    return { ...opened, api: apiClient(opened.url) };
  }

  async function fillArchive(topic: string, values: string, settings = {}): Promise<void> {
    const { client, api } = await shared();
    await client.admin().createTopic(topic, { settings: { archive: true, ...settings } });
    await api.send(topic, values.split(' '));
    await archivedWith(api, topic, values.split(' ').at(-1) as string);
  }

  async function objectsOf(topic: string): Promise<string[]> {
    const { store } = await server();
    return (await Promise.all(foldersOf(topic).map((folder) => store.list(folder)))).flat();
  }
  const removed = (topic: string) => until('the removal', async () => (await objectsOf(topic)).length === 0);

  check('a deleted archive can be taken back, and leaves the store once its undo is given up', async (t) => {
    const { api, client, mistake, run, succeeds } = await shared();
    await fillArchive('ended', 'a b');
    const undo = await mistake(t, 'archive delete ended');
    await api.send('ended', ['c']);
    t.is(await archivedWith(api, 'ended', 'c'), 'c');
    t.regex((await run('archive delete ended')).text, /earlier deletion .* undo forget/s);
    await succeeds(t, undo);
    t.is(await archived(api, 'ended'), 'a b c');

    await succeeds(t, (await mistake(t, 'archive delete ended')).replace('apply', 'forget'));
    await removed('ended');
    await api.send('ended', ['d']);
    t.is(await archivedWith(api, 'ended', 'd'), 'd');

    await succeeds(t, (await mistake(t, 'topic delete ended')).replace('apply', 'forget'));
    const { deleted, undo: kept } = await client.admin().deleteArchive('ended');
    t.is(deleted, 1);
    t.deepEqual((await api('GET /archives?search=ended')).items, []);
    t.not((await objectsOf('ended')).length, 0);
    await succeeds(t, `undo forget ${kept?.id}`);
    await removed('ended');
  });

  check('protection refuses only a retention that would delete from the archive or the tier', async (t) => {
    const { api, client, succeeds } = await shared();
    const admin = client.admin();
    const alter = (topic: string, settings: object) => admin.alterTopic(topic, { settings });
    await fillArchive('idle', 'a b', { protected: true, retentionMs: 1_000 });
    await until('retention', async () => (await describe(client, 'idle')).begin === 2);
    for (const settings of [{ archiveRetentionMs: 730 }, { archiveRetentionBytes: 0 }])
      await t.throwsAsync(alter('idle', settings), { message: /protected/ });
    await alter('idle', { archiveRetentionMs: 730 * DAY_MS });
    await alter('idle', { protected: false });
    await t.throwsAsync(alter('idle', { archiveRetentionMs: 730 }), { code: 'UNDO_UNAVAILABLE' });
    const planned = await succeeds(t, 'topic alter idle --set archiveRetentionMs=1 --dry-run --final');
    t.regex(planned, /Deletes 2 messages.*no undo brings back/s);
    t.is(await archived(api, 'idle'), 'a b');

    const tiered = { tiered: true, protected: true, localRetentionMs: 1_000, retentionMs: 365 * DAY_MS };
    await admin.createTopic('tiered', { settings: tiered });
    await api.send('tiered', ['a']);
    await offloaded(client, 'tiered', 0);
    await alter('tiered', { retentionMs: 300 * DAY_MS });
    for (const settings of [{ retentionMs: 300 }, { retentionBytes: 0 }])
      await t.throwsAsync(alter('tiered', settings), { message: /protected/ });
    t.like(await describe(client, 'tiered'), { begin: 0 });
    await alter('tiered', { protected: false });
    t.notRegex(await succeeds(t, 'topic alter tiered --set retentionMs=200d --dry-run'), /Deletes/);
    t.regex(await succeeds(t, 'topic alter tiered --set retentionMs=1 --dry-run'), /Deletes 1 message/);
  });

  check("a later app or creator does not read or delete a former owner's archive", async (t) => {
    const { api, node, addUser, run, succeeds } = await shared();
    const as = (user: string, password = PASSWORD) =>
      apiClient(`http://127.0.0.1:${node.admin.port}`, basic(user, password));
    const createApp = async () => as('shop', (await api('POST /apps', { name: 'shop', adopt: true })).password);
    const first = await createApp();
    await fillArchive('shop.orders', 'first');
    t.is(await archived(first, 'shop.orders'), 'first');
    await succeeds(t, 'app delete shop');
    const second = await createApp();
    await api.send('shop.orders', ['second']);
    t.is(await archivedWith(second, 'shop.orders', 'second'), 'second');
    await second('DELETE /archives/shop.orders');
    t.is(await archived(api, 'shop.orders'), 'first second');
    t.regex(await succeeds(t, 'app delete shop --with-data --dry-run'), /archives are deleted too.* 2 messages/);
    await succeeds(t, 'app delete shop --with-data');
    t.is(await archived(api, 'shop.orders'), '');
    await removed('shop.orders');

    for (const user of ['ann', 'bob']) {
      await addUser(user, 'all topic passed');
      t.is((await run('topic create passed --set archive=true', user)).code, 0);
      await api.send('passed', [user]);
      t.is(await archivedWith(as(user), 'passed', user), user);
      if (user === 'ann') await succeeds(t, 'topic delete passed');
    }
    t.is((await run('archive delete passed', 'bob')).code, 0);
    t.is(await archived(as('ann'), 'passed'), 'ann');
    t.regex((await run('undo list', 'bob')).text, /archive delete/);
    await succeeds(t, 'user delete bob');
    await addUser('bob', 'all topic passed');
    t.notRegex((await run('undo list', 'bob')).text, /archive delete/);
  });

  check('a restored topic continues its archive', async (t) => {
    const { api, mistake, succeeds } = await shared();
    const folder = backupFolder(t);
    await fillArchive('restored', 'a b', { tiered: true });
    await succeeds(t, `backup create --to ${folder}`);
    await api.send('restored', ['lost']);
    await archivedWith(api, 'restored', 'lost');
    let expected = 'a b lost';
    for (const [value, option] of [
      ['c', ''],
      ['d', ' --no-consumers'],
    ] as const) {
      await succeeds(t, (await mistake(t, 'topic delete restored')).replace('apply', 'forget'));
      await succeeds(t, `backup restore --from ${folder} --topics restored${option}`);
      await api.send('restored', [value]);
      expected += ` ${value}`;
      t.is(await archivedWith(api, 'restored', value), expected);
    }
  });

  check('an undo that merges a newer topic leaves each message in the archive once', async (t) => {
    const { api, client, mistake, succeeds } = await shared();
    await fillArchive('merged', 'a b');
    const undo = await mistake(t, 'topic delete merged');
    await fillArchive('merged', 'emptied');
    await client.admin().emptyTopic('merged');
    await api.send('merged', ['c', 'd']);
    await archivedWith(api, 'merged', 'd');
    await succeeds(t, undo);
    await api.send('merged', ['e']);
    t.is(await archivedWith(api, 'merged', 'e'), 'a b c d e emptied');
  });

  check('a rehearsal leaves nothing in the archive, and a reversal only what was set aside', async (t) => {
    const [primary, standby] = await Promise.all([openSite(t), openSite(t)]);
    await primary.admin.createTopic('copied', { settings: { archive: true, tiered: true } });
    await primary.send('copied', 'a', 'b');
    await standby.mirrors.create('standby', { from: primary.from });
    await archivedWith(standby.api, 'copied', 'b');
    await standby.mirrors.promote('standby', { trial: true });
    await standby.admin.createTopic('drill', ARCHIVED);
    for (const topic of ['copied', 'drill']) {
      await standby.send(topic, 'test');
      await archivedWith(standby.api, topic, 'test');
    }
    await standby.mirrors.resume('standby');
    t.is(await archived(standby.api, 'drill'), '');
    await primary.send('copied', 'c');
    t.is(await archivedWith(standby.api, 'copied', 'c'), 'a b c');
    await removed('drill');

    await caughtUp(standby.client, 'standby');
    await standby.mirrors.promote('standby', { force: true });
    await Promise.all([primary.send('copied', 'aside'), standby.send('copied', 'd')]);
    await archivedWith(primary.api, 'copied', 'aside');
    await primary.mirrors.reverse('back', { from: standby.from });
    t.is(await archivedWith(primary.api, 'copied', 'd'), 'a b c aside d');
  });

  check("a full restore reads the archives, and leaves the original cluster's objects alone", async (t) => {
    const [original, restored] = await Promise.all([openSite(t), openSite(t)]);
    const folder = backupFolder(t);
    for (const topic of ['whole', 'gone']) {
      await original.admin.createTopic(topic, ARCHIVED);
      await original.send(topic, 'a', 'b', 'c');
      await archivedWith(original.api, topic, 'c');
    }
    await original.admin.deleteTopic('gone');
    t.like(await runCli(['backup', 'create', '--to', folder, '--server', original.server]), { code: 0 });
    await original.send('whole', 'later');
    await archivedWith(original.api, 'whole', 'later');
    t.like(await runCli(['backup', 'restore', '--from', folder, '--server', restored.server]), { code: 0 });
    await restored.send('whole', 'd');
    t.is(await archivedWith(restored.api, 'whole', 'd'), 'a b c later d');
    t.is(await archived(restored.api, 'gone'), 'a b c');

    const { undo, notes } = await restored.admin.deleteArchive('gone');
    t.regex(notes.join(), /stay in the store/);
    await restored.admin.undo.forget(undo?.id as string);
    await until('the end of the archive', () =>
      restored.admin.deleteArchive('gone', { dryRun: true }).then(
        () => false,
        ({ code }) => code === 'UNKNOWN_TOPIC',
      ),
    );
    t.is(await archived(original.api, 'gone'), 'a b c');
  });
}
