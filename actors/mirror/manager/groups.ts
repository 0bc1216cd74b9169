/** Copies the committed offsets of the source's groups, and removes those that it has deleted. */
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import type { KafkaCommit } from '../../../src/model/group.ts';
import { GROUP_PARTITIONS, id, type PartitionId } from '../../../src/model/ids.ts';
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import { matchesAny } from '../../../src/model/mirror/spec.ts';
import { quoteShort } from '../../../src/model/text.ts';
import type { Topic } from '../../../src/model/topic.ts';
import { type CoordinatorRequest, type CoordinatorResponse, coordinatorAddress } from '../../coordinator/contract.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { groupsAt, offsetsOf } from '../kafka/administration.ts';
import { isSameTopic, type Source } from '../kafka/source.ts';

export interface GroupSync {
  readonly host: MirrorHost;
  readonly source: Source;
  readonly mirror: Mirror;
  /** The topics whose offsets are copied, by name. */
  readonly topics: ReadonlyMap<string, Topic>;
  /** Where the copy is known to have reached. */
  endOf(log: PartitionId): number | null;
  /** Fails if a transaction has pending offsets, or local members keep an offset from being stored. */
  readonly isFinal: boolean;
  /** The progress of share groups comes with the source's state. */
  readonly copiesQueues: boolean;
}

const OFFSETS_PER_COMMIT = 500;

/** Returns notes on the groups that are left alone. If one group fails, the others are still copied. */
export function* syncGroups(sync: GroupSync): Task<string[]> {
  const { host, source, mirror } = sync;
  const { groups: patterns = ['*'] } = mirror;
  const notes: string[] = [];
  let failure: MirrorError | undefined;
  function* orNote<T>(task: Task<T>): Task<T | undefined> {
    const outcome = yield* attempt(task);
    if (!(outcome instanceof MirrorError)) return outcome;
    failure ??= outcome;
    return undefined;
  }
  if (patterns.length === 0 || sync.topics.size === 0) return notes;
  const counts = new Map<string, number>();
  yield* host.map([...source.brokers.keys()], function* (broker) {
    const groups = ((yield* orNote(groupsAt(source, broker))) ?? []).filter(({ name }) => matchesAny(patterns, name));
    yield* host.map(groups, function* ({ name, hasOffsets, isShared }) {
      const reason = hasOffsets
        ? yield* orNote(syncGroup(sync, broker, name, counts))
        : !(isShared && sync.copiesQueues) && 'it is a share group or has an invalid name';
      if (reason) notes.push(`group ${quoteShort(name)}: its offsets are not copied, because ${reason}`);
    });
  });
  if (failure !== undefined) throw failure;
  const coordinators = Array.from({ length: GROUP_PARTITIONS }, (_, index) => index + 1);
  yield* host.map(coordinators, function* (coordinator) {
    const reply = yield* orNote(askCoordinator(host, coordinator, { call: 'groups', mirror: mirror.id }));
    for (const [name, count] of (reply?.call === 'groups' && reply.mirrored) || [])
      if (count > (counts.get(name) ?? 0) && matchesAny(patterns, name)) yield* orNote(dropDeleted(sync, name));
  });
  if (failure !== undefined) throw failure;
  return notes.sort();
}

/** Returns the reason if some offsets are deliberately not stored. Enters their number in `counts`. */
function* syncGroup(sync: GroupSync, broker: number, group: string, counts: Map<string, number>): Task<string | null> {
  const committed = yield* offsetsOf(sync.source, broker, group, sync.isFinal);
  const offsets = committed.flatMap(({ topic: name, partition, offset, metadata }): KafkaCommit['offsets'] => {
    const topic = sync.topics.get(name);
    const log = topic?.partitions[partition];
    const end = log === undefined ? null : sync.endOf(log);
    if (topic === undefined || end === null) return [];
    // A consumer beyond the end would skip the records that are written there after a promotion.
    const reached = Math.min(offset, end);
    return [
      {
        topic: topic.id,
        partition: id(partition),
        offset: id(reached),
        metadata: reached < offset ? '' : metadata,
        leaderEpoch: -1,
      },
    ];
  });
  counts.set(group, offsets.length);
  let reason: string | null = null;
  for (let at = 0; at < offsets.length; at += OFFSETS_PER_COMMIT) {
    const faults = yield* commit(sync, group, offsets.slice(at, at + OFFSETS_PER_COMMIT));
    const failure = faults.find(
      ({ code }) => code !== 'VERSION_CONFLICT' && (sync.isFinal || code !== 'GROUP_NOT_EMPTY'),
    );
    if (failure !== undefined)
      throw new MirrorError({ ...failure, message: `group ${quoteShort(group)}: ${failure.message}` });
    if (faults.length > 0)
      reason = faults[0]?.code === 'GROUP_NOT_EMPTY' ? 'it has members here' : 'it has commits of its own here';
  }
  return reason;
}

function* commit({ host, mirror }: GroupSync, group: string, offsets: KafkaCommit['offsets']) {
  const ask = { call: 'commitOffsets', group, member: '', generation: -1, offsets, mirror: mirror.id } as const;
  const reply = yield* attempt(askCoordinator(host, coordinatorOf(group), ask));
  if (reply instanceof MirrorError) return [reply.fault];
  return reply.call === 'commitOffsets' ? reply.parts.flatMap((part) => part.fault ?? []) : [];
}

/** Asks the source again, because its lists omit a group whose coordinator is moving. */
function* dropDeleted({ host, source, mirror, topics, endOf, isFinal }: GroupSync, group: string): Task {
  const [broker = -1] = source.brokers.keys();
  const committed = yield* offsetsOf(source, broker, group, isFinal);
  const remaining = new Set(committed.map(({ topic, partition }) => `${topic} ${partition}`));
  const local = yield* askCoordinator(host, coordinatorOf(group), { call: 'committed', group });
  const deleted = (local.call === 'committed' ? local.parts : []).flatMap(({ topic: topicId, partition }) => {
    const topic = topics.get(host.metadata.topic(topicId)?.name ?? '');
    const log = topic?.partitions[partition];
    if (topic === undefined || log === undefined || endOf(log) === null) return [];
    return remaining.has(`${topic.name} ${partition}`) ? [] : { topic, partition };
  });
  if (deleted.length === 0) return;
  // The copy of a topic that the source has just deleted is kept, with its offsets.
  const described = yield* source.topics([...new Set(deleted.map(({ topic }) => topic.name))]);
  const places = deleted.flatMap(({ topic, partition }) => {
    const found = described.get(topic.name);
    return found?.error === null && isSameTopic(found.id, topic.mirror?.sourceTopic ?? '')
      ? { topic: topic.id, partition }
      : [];
  });
  yield* askCoordinator(host, coordinatorOf(group), { call: 'dropOffsets', group, places, mirror: mirror.id });
}

/** Whether the group has committed offsets of its own in the mirror's copies. */
export function* hasOwnCommits(host: MirrorHost, { id: mirror }: Mirror, group: string): Task<boolean> {
  const all = yield* askCoordinator(host, coordinatorOf(group), { call: 'committed', group });
  const links = (all.call === 'committed' ? all.parts : []).map(({ topic }) => host.metadata.topic(topic)?.mirror);
  if (!links.some((link) => link?.id === mirror && link.state === 'copying')) return false;
  const listed = yield* askCoordinator(host, coordinatorOf(group), { call: 'groups', mirror });
  return listed.call === 'groups' && !listed.mirrored?.some(([name, count]) => name === group && count > 0);
}

type Answered = CoordinatorResponse & { type: 'answered' };

export function* askCoordinator(
  host: MirrorHost,
  coordinator: number,
  ask: CoordinatorRequest['ask'],
): Task<Answered['reply']> {
  const leader = leaderAddress(host.metadata, coordinator, coordinatorAddress);
  const call = { type: 'ask', client: 'mirror', host: '', openedAt: host.context.now(), ask } as const;
  return (yield* host.ask<CoordinatorRequest, Answered>(leader, call)).reply;
}
