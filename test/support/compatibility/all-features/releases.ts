/**
 * What the recorded clusters of 0.3.0 and 0.6.0 have besides contents.ts: jobs and a mirror, and in 0.6.0 also keyed actors
 * and undo entries. Some of these last only for days, so the tests set the clock to 70 minutes after the recording.
 */
import { join } from 'node:path';
import type { Client } from '../../../../src/client/index.ts';
import type { Settings } from '../../../../src/settings/settings.ts';
import { caughtUp } from '../../mirror/support.ts';
import { until } from '../../until.ts';
import { fillQueue, type Listing, RELEASE_0_3 } from '../jobs/contents.ts';
import { deleteQueueUndoably } from '../undo.ts';
import { PLUGINS } from './nodes.ts';

export const RELEASES = {
  '0.3.0': { commit: RELEASE_0_3, format: 7, hasActorsAndUndo: false },
  '0.6.0': { commit: 'fbcbb94a', format: 10, hasActorsAndUndo: true },
} as const;
export type Release = keyof typeof RELEASES;

/** The file `recorded.json`. The archive also has the nodes' folders, the object store and the mirror's `source`. */
export interface RecordedRelease {
  readonly at: number;
  readonly definitions: unknown;
  readonly jobs: Listing[string];
}

export const archiveOf = (release: Release): string => `cluster-${release}`;

export const METERS = join(import.meta.dirname, '../plugins/meters.ts');
export const JOB_QUEUE = 'mails';
export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

export const settingsOf = (release: Release): Partial<Settings> =>
  RELEASES[release].hasActorsAndUndo ? { plugins: [...PLUGINS, METERS].join() } : {};

/** @param source a client of the mirror's source, whose Kafka address is `from`. */
export async function addToRelease(release: Release, root: Client, source: Client, from: string): Promise<void> {
  await source.admin().createTopic('mirrored', { partitions: 1 });
  await source.producer().sendBatch(['a', 'b'].map((value) => ({ topic: 'mirrored', value })));
  await root.admin().mirrors.create('standby', { from: [from] });
  await caughtUp(root, 'standby');
  await fillQueue(root, JOB_QUEUE);
  if (!RELEASES[release].hasActorsAndUndo) return;
  await addActors(root);
  await addUndoEntries(root);
}

async function addActors(root: Client): Promise<void> {
  const meters = root.actors('meters');
  await meters.ask('counted', {}, { requestId: 'first', timeoutMs: 60_000 });
  await meters.ask('counted', {});
  await meters.ask('due', { alarm: { inMs: HOUR_MS } });
  await meters.ask('repeating', { alarm: { inMs: HOUR_MS, name: 'poll', every: DAY_MS } });
  await meters.ask('waiting', { alarm: { inMs: 6 * DAY_MS } });
}

async function addUndoEntries(root: Client): Promise<void> {
  const admin = root.admin();
  await admin.queues.declare('deleted-queue', { topics: 'chores' });
  for (const topic of ['deleted-topic', 'chores'])
    await root.producer().sendBatch(['a', 'b', 'c'].map((value) => ({ topic, value })));
  {
    await using worker = root.queue({ queue: 'deleted-queue', topics: 'chores', prefetch: 1 });
    await (await worker.receive({ messagesMax: 1 }))[0]?.ack();
  }
  await deleteQueueUndoably(root, 'deleted-queue');
  await admin.deleteTopic('deleted-topic');
  await until('the undo entries', async () => (await admin.undo.list()).length >= 2);
}
