/** Gives the duplicates of a rehearsal the group offsets of their copies. */
import { chunks } from '../../../src/base/collections.ts';
import { id, type Offset, type TopicId } from '../../../src/model/ids.ts';
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import type { Task } from '../../messaging/task.ts';
import { MirrorError, type MirrorHost } from '../host.ts';
import { askCoordinator, askGroup, COORDINATORS, commit, mirroredAt, OFFSETS_PER_COMMIT } from '../manager/groups.ts';

/** The id of each copy's duplicate. */
type Duplicates = ReadonlyMap<TopicId, TopicId>;

/** Returns the groups whose offsets cannot be stored, because they have members. */
export function* duplicateOffsets(host: MirrorHost, mirror: Mirror, duplicates: Duplicates): Task<string[]> {
  const occupied: string[] = [];
  yield* host.map(COORDINATORS, function* (coordinator) {
    const all = yield* askCoordinator(host, coordinator, { call: 'groups' });
    const following = new Set((yield* mirroredAt(host, coordinator, mirror.id)).map(([group]) => group));
    for (const { group } of all.groups) {
      // The offsets of a local client stay ones that the source's do not replace.
      const committer = following.has(group) ? { mirror: mirror.id } : {};
      if (!(yield* duplicateGroup(host, group, duplicates, committer))) occupied.push(group);
    }
  });
  return occupied;
}

function* duplicateGroup(
  host: MirrorHost,
  group: string,
  duplicates: Duplicates,
  committer: { mirror?: string },
): Task<boolean> {
  const reply = yield* askGroup(host, { call: 'committed', group, reportsVacancy: true });
  const offsets = reply.parts.flatMap(({ partition, offset, metadata, ...part }) => {
    const topic = duplicates.get(part.topic);
    return topic === undefined || offset < 0
      ? []
      : { topic, partition, offset: id<Offset>(offset), metadata, leaderEpoch: -1 };
  });
  if (offsets.length > 0 && !reply.isVacant) return false;
  for (const some of chunks(offsets, OFFSETS_PER_COMMIT)) {
    const failure = (yield* commit(host, group, some, committer)).find(({ code }) => code !== 'VERSION_CONFLICT');
    if (failure !== undefined) throw new MirrorError(failure);
  }
  return true;
}
