/** Reads the committed offsets of the source's groups, stores them here, and removes those that it has deleted. */

import { chunks } from '../../../src/base/collections.ts';
import { quoteShort } from '../../../src/base/text.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import type { KafkaCommit } from '../../../src/model/groups/group.ts';
import { GROUP_PARTITIONS, id, type PartitionId, type TopicId } from '../../../src/model/ids.ts';
import type { Mirror } from '../../../src/model/mirror/documents.ts';
import { matchesAny } from '../../../src/model/mirror/spec.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { type CoordinatorRequest, type CoordinatorResponse, coordinatorAddress } from '../../coordinator/contract.ts';
import { leaderAddress } from '../../messaging/leaders.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import { groupsAt, offsetsOf, type SourceOffset } from '../kafka/administration.ts';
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

export const OFFSETS_PER_COMMIT = 500;
export const COORDINATORS = Array.from({ length: GROUP_PARTITIONS }, (_, index) => index + 1);

export interface LocalOffset {
  readonly offset: number;
  readonly metadata: string;
}

/** If one group fails, the others are still read. The notes are on the groups that have no offsets to copy. */
export function* readGroups({ host, source, mirror, topics, isFinal, copiesQueues }: GroupSync) {
  const { groups: patterns = ['*'] } = mirror;
  const groups = new Map<string, SourceOffset[]>();
  const notes: string[] = [];
  const failures: MirrorError[] = [];
  function* read(broker: number, name: string): Task {
    const offsets = yield* attempt(offsetsOf(source, broker, name, isFinal));
    if (offsets instanceof MirrorError) failures.push(offsets);
    else groups.set(name, offsets);
  }
  if (patterns.length === 0 || topics.size === 0) return { groups, notes, failures };
  if (source.brokers.size === 0) yield* source.topics([]);
  yield* host.map([...source.brokers.keys()], function* (broker) {
    const listed = yield* attempt(groupsAt(source, broker));
    if (listed instanceof MirrorError) return void failures.push(listed);
    const selected = listed.filter(({ name }) => matchesAny(patterns, name));
    yield* host.map(selected, function* ({ name, hasOffsets, isShared }) {
      if (hasOffsets) yield* read(broker, name);
      else if (!(isShared && copiesQueues))
        notes.push(
          `group ${quoteShort(name)}: its offsets are not copied, because it is a share group or has an invalid name`,
        );
    });
  });
  return { groups, notes, failures };
}

export function* mirroredAt(host: MirrorHost, coordinator: number, mirror: string) {
  return (yield* askCoordinator(host, coordinator, { call: 'groups', mirror })).mirrored ?? [];
}

/** The selected groups that have only copied offsets in the mirror's topics, each with their number. */
export function* mirroredGroups({ host, mirror }: GroupSync): Task<Map<string, number>> {
  const all = (yield* host.map(COORDINATORS, (one) => mirroredAt(host, one, mirror.id))).flat();
  return new Map(all.filter(([name, count]) => count > 0 && matchesAny(mirror.groups ?? ['*'], name)));
}

/** @param counts how many offsets each group has at the source. */
export function* dropDeletedOffsets(sync: GroupSync, counts: ReadonlyMap<string, number>): Task {
  if (sync.topics.size === 0) return;
  const larger = [...(yield* mirroredGroups(sync))].filter(([name, count]) => count > (counts.get(name) ?? 0));
  yield* sync.host.map(larger, ([name]) => dropDeleted(sync, name));
}

function sourceNameOf({ metadata }: MirrorHost, id: TopicId): string {
  const topic = metadata.topic(id);
  return topic?.mirror?.replaces?.name ?? topic?.name ?? '';
}

/** A group's offsets in the topics, by `TOPIC PARTITION`. */
export function* localOffsets({ host, topics }: GroupSync, group: string): Task<Map<string, LocalOffset>> {
  const reply = yield* askGroup(host, { call: 'committed', group });
  const offsets = new Map<string, LocalOffset>();
  for (const part of reply.parts) {
    const name = sourceNameOf(host, part.topic);
    if (topics.get(name)?.id === part.topic && part.offset >= 0) offsets.set(`${name} ${part.partition}`, part);
  }
  return offsets;
}

/** Returns the number of offsets in the copies, and the reason if some are deliberately not stored. */
export function* storeOffsets(
  sync: GroupSync,
  group: string,
  committed: readonly SourceOffset[],
): Task<{ readonly count: number; readonly reason: string | null }> {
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
  let reason: string | null = null;
  for (const some of chunks(offsets, OFFSETS_PER_COMMIT)) {
    const outcome = yield* attempt(commit(sync.host, group, some, { mirror: sync.mirror.id }));
    const faults = outcome instanceof MirrorError ? [outcome.fault] : outcome;
    const failure = faults.find(
      ({ code }) => code !== 'VERSION_CONFLICT' && (sync.isFinal || code !== 'GROUP_NOT_EMPTY'),
    );
    if (failure !== undefined)
      throw new MirrorError({ ...failure, message: `group ${quoteShort(group)}: ${failure.message}` });
    if (faults.length > 0)
      reason = faults[0]?.code === 'GROUP_NOT_EMPTY' ? 'it has members here' : 'it has commits of its own here';
  }
  return { count: offsets.length, reason };
}

/** Returns the faults of the offsets that were not stored. Without a mirror, they count as a local client's. */
export function* commit(host: MirrorHost, group: string, offsets: KafkaCommit['offsets'], by: { mirror?: string }) {
  const { parts } = yield* askGroup(host, { call: 'commitOffsets', group, member: '', generation: -1, offsets, ...by });
  return parts.flatMap((part) => part.fault ?? []);
}

/** Asks the source again, because its lists omit a group whose coordinator is moving. */
function* dropDeleted({ host, source, mirror, topics, endOf, isFinal }: GroupSync, group: string): Task {
  const [broker = -1] = source.brokers.keys();
  const committed = yield* offsetsOf(source, broker, group, isFinal);
  const remaining = new Set(committed.map(({ topic, partition }) => `${topic} ${partition}`));
  const local = yield* askGroup(host, { call: 'committed', group });
  const deleted = local.parts.flatMap(({ topic: topicId, partition }) => {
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
    return found?.error === null && isSameTopic(found.id, topic) ? { topic: topic.id, partition } : [];
  });
  yield* askGroup(host, { call: 'dropOffsets', group, places, mirror: mirror.id });
}

/** Whether the group has committed offsets of its own in the mirror's copies. */
export function* hasOwnCommits(host: MirrorHost, { id: mirror }: Mirror, group: string): Task<boolean> {
  const all = yield* askGroup(host, { call: 'committed', group });
  const links = all.parts.map(({ topic }) => host.metadata.topic(topic)?.mirror);
  if (!links.some((link) => link?.id === mirror && link.state === 'copying')) return false;
  return !(yield* mirroredAt(host, coordinatorOf(group), mirror)).some(([name, count]) => name === group && count > 0);
}

type Ask = CoordinatorRequest['ask'];
type Answered<A extends Ask> = CoordinatorResponse & { type: 'answered'; reply: { call: A['call'] } };

export function* askCoordinator<A extends Ask>(
  host: MirrorHost,
  coordinator: number,
  ask: A,
): Task<Answered<A>['reply']> {
  const leader = leaderAddress(host.metadata, coordinator, coordinatorAddress);
  const call = { type: 'ask', client: 'mirror', host: '', openedAt: host.context.now(), ask } as const;
  return (yield* host.ask<CoordinatorRequest, Answered<A>>(leader, call)).reply;
}

export const askGroup = <A extends Ask & { group: string }>(host: MirrorHost, ask: A) =>
  askCoordinator(host, coordinatorOf(ask.group), ask);
