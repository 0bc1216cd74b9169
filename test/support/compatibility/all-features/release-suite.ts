/** Checks what releases.ts has added to a recorded cluster, and everything that suite.ts checks. */
import { join } from 'node:path';
import test from 'ava';
import { recordsIn, site } from '../../mirror/support.ts';
import { readTexts } from '../../plugins.ts';
import { differences } from '../compare.ts';
import { readRecorded, setClock } from '../fixtures.ts';
import { DOWNTIME_MS, listAll } from '../jobs/contents.ts';
import { EVERY_STATE } from '../jobs/suite.ts';
import { undo } from '../undo.ts';
import { archiveOf, DAY_MS, JOB_QUEUE, RELEASES, type RecordedRelease, type Release, settingsOf } from './releases.ts';
import { checkFeatures, type Opened } from './suite.ts';

/** Each test file checks one recording, because it sets the clock of its process. */
export function checkRelease(release: Release): void {
  const archive = archiveOf(release);
  const { at, definitions, jobs } = readRecorded<RecordedRelease>(archive);
  setClock(at + DOWNTIME_MS);
  const opened = checkFeatures({ archive, layout: 'cluster', definitions, settings: settingsOf(release) });

  test('jobs keep their states, and run', async (t) => {
    const { client } = opened();
    t.deepEqual(differences(jobs, await listAll(client.jobs(JOB_QUEUE))), []);
    await EVERY_STATE.run(t, client.jobs(JOB_QUEUE));
  });

  test('a mirror continues from its source, and can be promoted', async (t) => {
    const { client, folder } = opened();
    const { mirrors } = client.admin();
    await t.throwsAsync(client.producer().send({ topic: 'mirrored', value: 'refused' }), { code: 'TOPIC_DENIED' });
    const source = await site({ data: join(folder, 'source'), shards: 1 });
    t.teardown(() => source.stop());
    await source.send('mirrored', 'c');
    await mirrors.alter('standby', { from: source.from });
    await mirrors.promote('standby', { idleMs: 0, timeoutMs: 120_000 });
    await client.producer().send({ topic: 'mirrored', value: 'd' });
    t.deepEqual(await recordsIn(client, 'mirrored'), ['0:a', '1:b', '2:c', '3:d']);
  });

  if (!RELEASES[release].hasActorsAndUndo) return;
  checkActors(opened, at);
  checkUndo(opened);
}

function checkActors(opened: () => Opened, recordedAt: number): void {
  test('keyed actors keep their state', async (t) => {
    const meters = opened().client.actors<number>('meters');
    t.is((await meters.ask('counted', {}, { timeoutMs: 60_000 })).json(), 3);
  });

  test('the alarms that became due fire, and the others stay', async (t) => {
    const { client } = opened();
    t.deepEqual((await readTexts(client, 'meters.rang', 2)).sort(), ['due unnamed 1', 'repeating poll 1']);
    const meters = client.actors<number>('meters');
    t.like(await meters.state('due'), { state: 1, alarmAt: null });
    t.like(await meters.state('repeating'), { alarms: [{ name: 'poll' }] });
    t.is(Math.round((Number((await meters.state('waiting'))?.alarmAt) - recordedAt) / DAY_MS), 6);
  });
}

function checkUndo(opened: () => Opened): void {
  test('the deletion of a topic is undone', async (t) => {
    const { client } = opened();
    await t.throwsAsync(client.admin().describeTopic('deleted-topic'), { code: 'UNKNOWN_TOPIC' });
    await undo(client, 'topic delete', 'deleted-topic');
    await client.producer().send({ topic: 'deleted-topic', value: 'd' });
    t.deepEqual(await readTexts(client, 'deleted-topic', 4), ['a', 'b', 'c', 'd']);
  });

  test('the deletion of a queue is undone, and the queue keeps its position', async (t) => {
    const { client } = opened();
    await undo(client, 'queue delete', 'deleted-queue');
    await using worker = client.queue({ queue: 'deleted-queue', topics: 'chores' });
    const texts = [];
    while (texts.length < 2) for (const message of await worker.receive()) texts.push(message.text());
    t.deepEqual(texts, ['b', 'c']);
  });
}
