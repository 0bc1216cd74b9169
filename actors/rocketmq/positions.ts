/**
 * Where a group is in its queues, and where it starts.
 *
 * Consumers that pull commit offsets, like a Kafka consumer that assigns its own partitions. Those that pop acknowledge
 * the messages of a POP queue. The group has consumed everything before either mark, so its position is the later one.
 * A POP queue follows the commits of its group, and catches up before a connection begins to pop it. A reset changes the
 * offset first and then replaces the queue, whose new id fences the requests that have read the old offset.
 */

import { id, type Offset } from '../../src/model/ids.ts';
import { coordinatorOfPartition } from '../../src/model/queues/queue.ts';
import { RocketmqError, succeeded } from '../../src/protocols/rocketmq/errors.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import { isQueueLogInUse } from '../delivery/in-use.ts';
import type { Task } from '../messaging/task.ts';
import { isPopReport, type PopQueue } from '../requests/rocketmq-members.ts';
import type { Caller } from './caller.ts';
import { askRegistry } from './memberships.ts';
import { all, allSettled, attempt } from './outcomes.ts';
import { acrossLeaders } from './retries.ts';

export type At = RequestOf<'offsets'>['parts'][number]['at'];
export type Position = TopicIdPartition & { readonly offset: number };
type Found = { readonly offset: number; readonly timestamp: number };

/** RocketMQ's default retention. It starts a new group at 0 while the queue's first message is in the page cache. */
const RECENT_MS = 72 * 3_600_000;

function findAll({ session }: Caller, topicPartitions: readonly TopicIdPartition[], at: At): Task<Found[]> {
  return acrossLeaders(session, function* () {
    const { parts } = yield* session.call({
      call: 'offsets',
      parts: topicPartitions.map((topicPartition) => ({ ...topicPartition, at })),
    });
    return topicPartitions.map((_, index) => succeeded(parts[index]));
  });
}

export function* find(caller: Caller, topicPartition: TopicIdPartition, at: At): Task<Found> {
  return (yield* findAll(caller, [topicPartition], at))[0] as Found;
}

export function* offsetAt(caller: Caller, topicPartition: TopicIdPartition, at: At): Task<number> {
  return (yield* find(caller, topicPartition, at)).offset;
}

/** For each queue, whether it still begins at offset 0 and is empty or recent. */
export function* areYoung(caller: Caller, topicPartitions: readonly TopicIdPartition[]): Task<boolean[]> {
  const begins = yield* findAll(caller, topicPartitions, 'begin');
  return (yield* findAll(caller, topicPartitions, { timestamp: id(0) })).map(
    ({ timestamp }, index) => begins[index]?.offset === 0 && (timestamp < 0 || timestamp >= caller.now - RECENT_MS),
  );
}

/** Where a new group starts that asks for the last offset: at 0 in a young queue, and elsewhere at the time it joined. */
export function* startPositions(
  caller: Caller,
  topicPartitions: readonly TopicIdPartition[],
  joinedAt: number,
): Task<Position[]> {
  const young = yield* areYoung(caller, topicPartitions);
  const later = yield* findAll(caller, topicPartitions, { timestamp: id(joinedAt) });
  return topicPartitions.map((topicPartition, index) => ({
    ...topicPartition,
    offset: young[index] ? 0 : (later[index] as Found).offset,
  }));
}

/** The caller has checked the rights on the topics. */
export function* commit(caller: Caller, group: string, positions: readonly Position[]): Task {
  const { session } = caller;
  caller.require('read', 'group', group);
  const offsets = positions.map(({ topic, partition, offset }) => ({
    topic,
    partition,
    offset: id<Offset>(offset),
    leaderEpoch: -1,
    metadata: '',
  }));
  const slotOf = (position: Position): string => `${group} ${keyOf(position)}`;
  // A retry must not undo a later commit.
  const current = () => offsets.filter((one) => session.committing.get(slotOf(one)) === one);
  for (const one of offsets) session.committing.set(slotOf(one), one);
  try {
    yield* acrossLeaders(session, function* () {
      caller.require('read', 'group', group);
      const { parts } = yield* session.call({
        call: 'commitOffsets',
        group,
        generation: -1,
        member: '',
        offsets: current(),
        isRocketmq: true,
      });
      for (const part of parts) succeeded(part);
    });
  } finally {
    for (const one of current()) session.committing.delete(slotOf(one));
  }
}

export const keyOf = ({ topic, partition }: TopicIdPartition): string => `${topic} ${partition}`;

/** Null if the group has never popped there. */
export function* popQueueAt(
  { session }: Caller,
  name: string,
  { topic, partition }: TopicIdPartition,
): Task<PopQueue | null> {
  const { metadata } = session.connection.requestContext;
  const log = metadata.topic(topic)?.partitions[partition];
  if (log === undefined || !isQueueLogInUse(metadata, coordinatorOfPartition(log))) return null;
  const reply = yield* attempt(session.call({ call: 'describeQueue', queue: { name, topic, partition } }));
  if (!(reply instanceof RocketmqError)) return isPopReport(reply.report) ? reply.report : null;
  if (reply.kind === 'staleHandle') return null;
  throw reply;
}

/** The group's POP queues among `topicPartitions`. */
export function* popQueuesAt(
  caller: Caller,
  group: string,
  topicPartitions: readonly TopicIdPartition[],
): Task<PopQueue[]> {
  const queues = yield* acrossLeaders(caller.session, () =>
    all(topicPartitions.map((topicPartition) => popQueueAt(caller, group, topicPartition))),
  );
  return queues.filter((queue) => queue !== null);
}

/** The first unconsumed offset, or -1 if the group has no position in the queue. */
export function* positionAt(caller: Caller, group: string, topicPartition: TopicIdPartition): Task<number> {
  const [popped] = yield* popQueuesAt(caller, group, [topicPartition]);
  const { parts } = yield* caller.session.call({
    call: 'committed',
    group,
    places: [topicPartition],
    isRocketmq: true,
  });
  return Math.max(parts[0]?.offset ?? -1, popped?.start ?? -1);
}

/** The same for each queue in which the group has a position, by {@link keyOf}. */
export function* positionsOf({ session }: Caller, group: string): Task<Map<string, Position>> {
  const { parts } = yield* session.call({ call: 'committed', group, isRocketmq: true });
  const { queues } = yield* session.call({ call: 'listQueues', name: group, brief: true });
  const positions = new Map<string, Position>(
    parts.filter(({ offset }) => offset >= 0).map((part) => [keyOf(part), part]),
  );
  for (const { queue, start } of queues.filter(isPopReport))
    positions.set(keyOf(queue), { ...queue, offset: Math.max(start, positions.get(keyOf(queue))?.offset ?? 0) });
  return positions;
}

/** @param offset one that was read or committed after the queue was described. */
export function* advance({ session }: Caller, { queue, id, start }: PopQueue, offset: number): Task {
  if (offset > start) yield* session.call({ call: 'resetQueue', queue, to: offset, advances: id, isRoutine: true });
}

/** Commits an offset, and moves the group's POP queue there. If only that fails, the next commit or pop makes up for it. */
export function* moveTo(caller: Caller, group: string, position: Position): Task {
  const [popped, failure] = yield* allSettled<unknown>([
    popQueueAt(caller, group, position),
    commit(caller, group, [position]),
  ]);
  if (failure instanceof RocketmqError) throw failure;
  if (popped !== null && !(popped instanceof RocketmqError))
    yield* attempt(follow(caller, popped as PopQueue, position.offset));
}

/** A lower offset is a seek, unless other consumers are popping: those have merely overtaken the one that pulls. */
function* follow(caller: Caller, popped: PopQueue, offset: number): Task {
  const { session } = caller;
  const { queue, start } = popped;
  if (offset >= start) return yield* advance(caller, popped, offset);
  const poppers = yield* askRegistry(session, { type: 'list', roster: `pop:${queue.name} ${queue.topic}` });
  if (poppers.every(({ clientId }) => clientId === session.memberships.connectionId))
    yield* session.call({ call: 'resetQueue', queue, to: offset, isRoutine: true });
}

/** Also ends the leases and retries of POP consumers. Once the offsets are committed, it needs no further right. */
export function* reset(caller: Caller, group: string, positions: readonly Position[]): Task {
  const { session } = caller;
  function* resetQueue(position: Position): Task {
    const popped = yield* popQueueAt(caller, group, position);
    if (popped !== null)
      yield* session.call({ call: 'resetQueue', queue: popped.queue, to: position.offset, isRoutine: true });
  }
  yield* commit(caller, group, positions);
  yield* all(positions.map((position) => acrossLeaders(session, () => resetQueue(position))));
}
