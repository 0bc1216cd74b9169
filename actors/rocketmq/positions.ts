/** Where a group is in its queues, and where it starts. It commits like a Kafka consumer that assigns its own partitions. */

import { id, type Offset } from '../../src/model/ids.ts';
import { succeeded } from '../../src/protocols/rocketmq/errors.ts';
import type { OffsetsRequest } from '../../src/requests/request.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import type { Task } from '../messaging/task.ts';
import type { Caller } from './caller.ts';
import { acrossLeaders } from './retries.ts';

export type At = OffsetsRequest['parts'][number]['at'];
export type Position = TopicIdPartition & { readonly offset: number };
type Found = { readonly offset: number; readonly timestamp: number };

/** RocketMQ's default retention. It starts a new group at 0 while the queue's first message is in the page cache. */
const RECENT_MS = 72 * 3_600_000;

function findAll({ session }: Caller, places: readonly TopicIdPartition[], at: At): Task<Found[]> {
  return acrossLeaders(session, function* () {
    const { parts } = yield* session.call({ call: 'offsets', parts: places.map((place) => ({ ...place, at })) });
    return places.map((_, index) => succeeded(parts[index]));
  });
}

export function* find(caller: Caller, place: TopicIdPartition, at: At): Task<Found> {
  return (yield* findAll(caller, [place], at))[0] as Found;
}

export function* offsetAt(caller: Caller, place: TopicIdPartition, at: At): Task<number> {
  return (yield* find(caller, place, at)).offset;
}

/** For each queue, whether it still begins at offset 0 and is empty or recent. */
export function* areYoung(caller: Caller, places: readonly TopicIdPartition[]): Task<boolean[]> {
  const begins = yield* findAll(caller, places, 'begin');
  return (yield* findAll(caller, places, { timestamp: id(0) })).map(
    ({ timestamp }, index) => begins[index]?.offset === 0 && (timestamp < 0 || timestamp >= caller.now - RECENT_MS),
  );
}

/** Where a new group starts that asks for the last offset: at 0 in a young queue, and elsewhere at the time it joined. */
export function* startPositions(
  caller: Caller,
  places: readonly TopicIdPartition[],
  joinedAt: number,
): Task<Position[]> {
  const young = yield* areYoung(caller, places);
  const later = yield* findAll(caller, places, { timestamp: id(joinedAt) });
  return places.map((place, index) => ({ ...place, offset: young[index] ? 0 : (later[index] as Found).offset }));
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

/** The first unconsumed offset of each queue that a group pulls or pops. */
export function* positionsOf({ session }: Caller, group: string): Task<Map<string, Position & { popped: boolean }>> {
  const { parts } = yield* session.call({ call: 'committed', group });
  const { queues } = yield* session.call({ call: 'listQueues', name: group });
  const positions = new Map<string, Position & { popped: boolean }>(
    parts.map((part) => [keyOf(part), { ...part, popped: false }]),
  );
  for (const { queue, start } of queues)
    if ('topic' in queue)
      positions.set(keyOf(queue), {
        ...queue,
        offset: Math.max(start, positions.get(keyOf(queue))?.offset ?? 0),
        popped: true,
      });
  return positions;
}
