/** Gives the duplicates of a rehearsal the group offsets of their copies. */
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { GROUP_PARTITIONS, id, type Offset, type TopicId } from '../../../src/model/ids.ts';
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import type { Task } from '../../messaging/task.ts';
import { MirrorError, type MirrorHost } from '../host.ts';
import { askCoordinator } from '../manager/groups.ts';

/** The id of each copy's duplicate. */
type Duplicates = ReadonlyMap<TopicId, TopicId>;

const OFFSETS_PER_COMMIT = 500;
const COORDINATORS = Array.from({ length: GROUP_PARTITIONS }, (_, index) => index + 1);

/** Returns the groups whose offsets cannot be stored, because they have members. */
export function* duplicateOffsets(host: MirrorHost, mirror: Mirror, duplicates: Duplicates): Task<string[]> {
  const occupied: string[] = [];
  yield* host.map(COORDINATORS, function* (coordinator) {
    const all = yield* askCoordinator(host, coordinator, { call: 'groups' });
    const listed = yield* askCoordinator(host, coordinator, { call: 'groups', mirror: mirror.id });
    const following = new Set((listed.call === 'groups' ? (listed.mirrored ?? []) : []).map(([group]) => group));
    for (const { group } of all.call === 'groups' ? all.groups : []) {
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
  const coordinator = coordinatorOf(group);
  const reply = yield* askCoordinator(host, coordinator, { call: 'committed', group, reportsVacancy: true });
  if (reply.call !== 'committed') return true;
  const offsets = reply.parts.flatMap(({ partition, offset, metadata, ...part }) => {
    const topic = duplicates.get(part.topic);
    return topic === undefined || offset < 0
      ? []
      : { topic, partition, offset: id<Offset>(offset), metadata, leaderEpoch: -1 };
  });
  if (offsets.length > 0 && !reply.isVacant) return false;
  for (let at = 0; at < offsets.length; at += OFFSETS_PER_COMMIT) {
    const some = offsets.slice(at, at + OFFSETS_PER_COMMIT);
    const ask = { call: 'commitOffsets', group, member: '', generation: -1, offsets: some, ...committer } as const;
    const committed = yield* askCoordinator(host, coordinator, ask);
    const faults = committed.call === 'commitOffsets' ? committed.parts.flatMap((part) => part.fault ?? []) : [];
    const failure = faults.find(({ code }) => code !== 'VERSION_CONFLICT');
    if (failure !== undefined) throw new MirrorError(failure);
  }
  return true;
}
