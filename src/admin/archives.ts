/** The archives' logs, for the admin server and the remote storage service. */

import { ARCHIVE_EDITS, ARCHIVE_NAMESPACES, edited } from '../model/topics/archive.ts';
import { parseHead, type RemoteHead } from '../model/topics/remote.ts';
import type { Topic } from '../model/topics/topic.ts';
import type { Broker } from './broker.ts';

export const storedArchives = async (broker: Broker): Promise<RemoteHead[]> =>
  (await Promise.all(ARCHIVE_NAMESPACES.map((namespace) => broker.readDocuments(namespace)))).flat().map(parseHead);

/** The edits are read first, because an edit is deleted only after it has been written into the heads. */
export async function readArchives(broker: Broker): Promise<RemoteHead[]> {
  const edits = await broker.readDocuments(ARCHIVE_EDITS);
  return (await storedArchives(broker)).map((head) => edited(head, edits));
}

/** The topics that have the names of these logs now. */
export async function liveTopicsOf(broker: Broker, heads: readonly RemoteHead[]): Promise<Map<string, Topic>> {
  const names = [...new Set(heads.map(({ topicName }) => topicName))];
  const { topics } = await broker.call({ call: 'resolve', names, create: false });
  return new Map(topics.flatMap((found) => ('topic' in found ? [[found.topic.name, found.topic]] : [])));
}
