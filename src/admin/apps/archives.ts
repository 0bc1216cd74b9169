/** What becomes of an app's archives when it is deleted, or when a new app gets its name. */

import type { Impact } from '../../model/operations/impact.ts';
import { messagesText } from '../../model/operations/impact-text.ts';
import { ARCHIVE_EDITS, editOf, lengthOfLog, WHOLE_LOG } from '../../model/topics/archive.ts';
import type { RemoteHead } from '../../model/topics/remote.ts';
import { vhostTopicOf } from '../../settings/amqp.ts';
import { liveTopicsOf, readArchives } from '../archives.ts';
import type { Broker } from '../broker.ts';
import { readOwners } from './storage.ts';

async function logsOf(broker: Broker, app: string): Promise<RemoteHead[]> {
  const [logs, ownerOf] = await Promise.all([readArchives(broker), readOwners(broker)]);
  return logs.filter(({ topicName }) => ownerOf(topicName) === app || topicName === vhostTopicOf(broker.settings, app));
}

export const archivesOf = async (broker: Broker, app: string): Promise<string[]> => [
  ...new Set((await logsOf(broker, app)).map(({ topicName }) => topicName)),
];

export async function archivesImpact(broker: Broker, app: string): Promise<Impact> {
  const deleted = (await logsOf(broker, app)).reduce((sum, head) => sum + lengthOfLog(head), 0);
  const note = `The app's archives are deleted too. The count includes their ${messagesText(deleted)}.`;
  return { deleted, effects: [], notes: deleted > 0 ? [note] : [] };
}

/** Hides what has been archived under the app's names so far from all apps, because an app can grant its topics to others. */
export async function disownArchives(broker: Broker, app: string): Promise<void> {
  const logs = await logsOf(broker, app);
  if (logs.length === 0) return;
  const live = await liveTopicsOf(broker, logs);
  const offsets = logs.map(
    ({ partition, topicName, end }) =>
      [partition, live.get(topicName)?.partitions.includes(partition) ? end : WHOLE_LOG] as const,
  );
  await broker.writeDocuments(ARCHIVE_EDITS, [editOf(`app/${app}`, 'appFrom', offsets)]);
}
