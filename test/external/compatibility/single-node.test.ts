/** One data folder passes between the previous release and this one. The tests share it, and run in order. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import { binOf, checkOut, connectOf, PREVIOUS_RELEASE } from '../../support/check-out.ts';
import { recordingLogger } from '../../support/client/embedded.ts';
import { checkSequence, leaveUnfinishedWork } from '../../support/compatibility/actor-work.ts';
import { METERS } from '../../support/compatibility/all-features/releases.ts';
import { formatOf } from '../../support/compatibility/fixtures.ts';
import { callboard, type NodeOptions, TestNode } from '../../support/node.ts';
import { needs } from '../../support/optional.ts';
import { read, readTexts } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

const test = needs('posix', 'history');

const WITH_ACTORS = ['--plugins', METERS];
const BUSY_KEYS = ['a', 'b', 'c', 'd'];

const folder = mkdtempSync(join(tmpdir(), 'callboard-'));
const [data, backups] = [join(folder, 'data'), join(folder, 'backups')];
test.after.always(() => rmSync(folder, { recursive: true, force: true }));

async function start(t: ExecutionContext, release: 'old' | 'new', options: NodeOptions) {
  const node = await TestNode.start({ ...options, ...(release === 'old' && { bin: binOf(PREVIOUS_RELEASE) }) });
  const connectTo = release === 'old' ? await connectOf(checkOut(PREVIOUS_RELEASE)) : connect;
  const client = await connectTo({ server: node.server, logger: recordingLogger() });
  const kill = async (): Promise<void> => {
    await node.abandon();
    // The close fails if it gives up unsent messages.
    await Promise.allSettled([client.close({ signal: AbortSignal.abort() })]);
  };
  t.teardown(kill);
  return { node, client, kill };
}

/** Sends without a pause until the client is closed, so that the actor is always committing. */
async function keepBusy(client: Client, key: string): Promise<never> {
  for (let sequence = 1; ; sequence++) await client.actors('meters').send(key, { sequence });
}

test.serial('a node that has run no transactional plugin can go back', async (t) => {
  const current = await start(t, 'new', { data });
  await current.client.producer().send({ topic: 'orders', value: 'kept' });
  await current.kill();
  t.is(formatOf(data), 10);
  const old = await start(t, 'old', { data });
  t.deepEqual(await readTexts(old.client, 'orders', 1), ['kept']);
});

test.serial('actors continue exactly after the old release was killed in the middle of commits', async (t) => {
  t.timeout(300_000);
  const old = await start(t, 'old', { data, flags: WITH_ACTORS });
  const finishWork = await leaveUnfinishedWork(t, old.client);
  const sending = Promise.allSettled(BUSY_KEYS.map((key) => keepBusy(old.client, key)));
  await until(async () => Number((await old.client.actors('meters').state('a'))?.state) >= 100);
  await old.kill();
  await sending;

  const { node, client } = await start(t, 'new', { data, flags: WITH_ACTORS });
  await client.actors('meters').send('end', { isEnd: true });
  const stored = await read(client, 'plugin.meters.inbox', /isEnd/);
  for (const key of BUSY_KEYS)
    await checkSequence(t, client, key, stored.filter((message) => String(message.key) === key).length);
  await finishWork(client);
  t.is(formatOf(data), 11);
  t.like(await callboard(['backup', 'create', '--to', backups], { server: node.server }), { code: 0 });
});

test.serial('the old release refuses the folder and the backup of a node whose actors have run', async (t) => {
  const bin = binOf(PREVIOUS_RELEASE);
  await t.throwsAsync(TestNode.start({ bin, data }), {
    message: /is in format 11; this version reads formats up to 10/,
  });
  const { node, client } = await start(t, 'old', { data: join(folder, 'empty') });
  const { code, stderr } = await callboard(['backup', 'restore', '--from', backups], { bin, server: node.server });
  t.not(code, 0);
  t.regex(stderr, /upgrade all nodes first/);
  t.deepEqual(await client.admin().listTopics(), []);
});

test.serial('a restore of that backup raises the folder before it writes any log', async (t) => {
  const { node, client } = await start(t, 'new', { data: join(folder, 'restored') });
  const restore = (...flags: string[]) =>
    callboard(['backup', 'restore', '--from', backups, ...flags], { server: node.server });
  t.like(await restore('--dry-run'), { code: 0 });
  t.is(formatOf(node.data), 10);

  const hasTopics = async () => (await client.admin().listTopics()).length > 0;
  const formatAtFirstTopic = until(hasTopics, { retryErrors: true }).then(() => formatOf(node.data));
  t.like(await restore(), { code: 0 });
  t.is(await formatAtFirstTopic, 11);
  t.like(await client.actors('meters').state('answered'), { state: 3 });
});
