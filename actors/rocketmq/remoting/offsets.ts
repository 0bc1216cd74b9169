/** The offsets of queues and groups. A group commits like a Kafka consumer that assigns its own partitions. */
import { id, type Offset } from '../../../src/model/ids.ts';
import type { Topic } from '../../../src/model/topic.ts';
import { invalid, RocketmqError, succeeded } from '../../../src/protocols/rocketmq/errors.ts';
import { offsetTableBody } from '../../../src/protocols/rocketmq/fields.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { groupName, messageQueue, topicName, wireName } from '../../../src/protocols/rocketmq/names.ts';
import type { OffsetsRequest } from '../../../src/requests/request.ts';
import type { TopicIdPartition } from '../../../src/requests/topic-id-partition.ts';
import type { Task } from '../../messaging/task.ts';
import { type Caller, queueOf, queuesOf } from '../caller.ts';
import { askRegistry } from '../memberships.ts';
import { attempt } from '../outcomes.ts';
import { type Exchange, oneWayFrame, TO_CLIENT } from './peer.ts';

type At = OffsetsRequest['parts'][number]['at'];
type Position = TopicIdPartition & { readonly offset: number };

function* find({ session }: Caller, place: TopicIdPartition, at: At): Task<{ offset: number; timestamp: number }> {
  return succeeded((yield* session.call({ call: 'offsets', parts: [{ ...place, at }] })).parts[0]);
}

export function* offsetAt(caller: Caller, place: TopicIdPartition, at: At): Task<number> {
  return (yield* find(caller, place, at)).offset;
}

/** The caller has checked the rights on the topics. */
export function* commit(caller: Caller, group: string, positions: readonly Position[]): Task {
  caller.require('read', 'group', group);
  const offsets = positions.map(({ topic, partition, offset }) => ({
    topic,
    partition,
    offset: id<Offset>(offset),
    leaderEpoch: -1,
    metadata: '',
  }));
  const { parts } = yield* caller.session.call({ call: 'commitOffsets', group, generation: -1, member: '', offsets });
  for (const part of parts) succeeded(part);
}

function* namedQueue({ fields, caller }: Exchange, action: 'read' | 'describe'): Task<[TopicIdPartition, Topic]> {
  const topic = yield* caller.topic(topicName(fields.text('topic')), action);
  return [queueOf(topic, fields.int32('queueId')), topic];
}

export function* queueOffset(exchange: Exchange, at: At): Task<Outgoing> {
  const [place] = yield* namedQueue(exchange, 'describe');
  return { fields: { offset: yield* offsetAt(exchange.caller, place, at) } };
}

/** The upper boundary is the last message at or before the time. */
export function* searchOffset(exchange: Exchange): Task<Outgoing> {
  const { fields, caller } = exchange;
  const [place] = yield* namedQueue(exchange, 'describe');
  const shift = fields.text('boundaryType', '').toUpperCase() === 'UPPER' ? 1 : 0;
  const timestamp = Math.min(Math.max(0, fields.long('timestamp')) + shift, Number.MAX_SAFE_INTEGER);
  return { fields: { offset: Math.max(0, (yield* offsetAt(caller, place, { timestamp: id(timestamp) })) - shift) } };
}

export function* earliestStoreTime(exchange: Exchange): Task<Outgoing> {
  const [place] = yield* namedQueue(exchange, 'describe');
  return { fields: { timestamp: (yield* find(exchange.caller, place, { timestamp: id(0) })).timestamp } };
}

export function* queryConsumerOffset(exchange: Exchange): Task<Outgoing> {
  const { fields, caller, peer } = exchange;
  const group = groupName(fields.text('consumerGroup'));
  caller.require('describe', 'group', group);
  const [place, topic] = yield* namedQueue(exchange, 'describe');
  // The 4.x client takes any error for "no offset" and may then skip to the end. Only a lost connection makes it retry.
  const reply = yield* attempt(caller.session.call({ call: 'committed', group, places: [place] }));
  if (reply instanceof RocketmqError) {
    caller.session.connection.end(reply.message);
    throw reply;
  }
  const offset = reply.parts[0]?.offset ?? -1;
  if (offset < 0 && !peer.joinedBefore(group, topic))
    throw new RocketmqError('notFound', `group ${group} has no offset for this queue`);
  return { fields: { offset: Math.max(0, offset) } };
}

export function* updateConsumerOffset(exchange: Exchange): Task<Outgoing> {
  const { fields, caller } = exchange;
  const [place] = yield* namedQueue(exchange, 'read');
  yield* commit(caller, groupName(fields.text('consumerGroup')), [{ ...place, offset: fields.count('commitOffset') }]);
  return {};
}

export function* topicStats({ fields, caller }: Exchange): Task<Outgoing> {
  const topic = yield* caller.topic(topicName(fields.text('topic')), 'describe');
  const rows: [object, object][] = [];
  for (const place of queuesOf(topic))
    rows.push([
      messageQueue(topic.name, place.partition),
      {
        minOffset: yield* offsetAt(caller, place, 'begin'),
        maxOffset: yield* offsetAt(caller, place, 'end'),
        lastUpdateTimestamp: Math.max(0, (yield* find(caller, place, 'newest')).timestamp),
      },
    ]);
  return { body: offsetTableBody(rows) };
}

const keyOf = ({ topic, partition }: TopicIdPartition): string => `${topic} ${partition}`;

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

export function* consumeStats({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const group = groupName(fields.text('consumerGroup'));
  const only = fields.text('topic', '') && topicName(fields.text('topic'));
  caller.require('describe', 'group', group);
  const rows: [object, object][] = [];
  for (const { topic: topicId, partition, offset } of (yield* positionsOf(caller, group)).values()) {
    const found = yield* caller.lookUp(topicId);
    if (!found.ok || (only && only !== found.value.name) || !caller.may('describe', 'topic', found.value.name))
      continue;
    const last = offset > 0 ? yield* peer.reader.read(found.value, partition, offset - 1, 1) : null;
    const brokerOffset = yield* offsetAt(caller, { topic: topicId, partition }, 'end');
    rows.push([
      messageQueue(found.value.name, partition),
      { brokerOffset, consumerOffset: offset, pullOffset: offset, lastTimestamp: last?.messages[0]?.timestamp ?? 0 },
    ]);
  }
  return { body: offsetTableBody(rows) };
}

/** Also tells the connected consumers, which hold their own positions. Without `isForce`, offsets only move back. */
export function* resetOffsets({ fields, caller }: Exchange): Task<Outgoing> {
  const group = groupName(fields.text('group'));
  caller.requireAudited('resetGroup', 'read', 'group', group);
  const topic = yield* caller.topic(topicName(fields.text('topic')), 'read');
  const [timestamp, queueId, given] = [
    fields.long('timestamp'),
    fields.int32('queueId', -1),
    fields.long('offset', -1),
  ];
  const before = yield* positionsOf(caller, group);
  const after: Position[] = [];
  for (const place of queueId < 0 ? queuesOf(topic) : [queueOf(topic, queueId)]) {
    const current = before.get(keyOf(place));
    let offset = yield* offsetAt(caller, place, timestamp < 0 || given >= 0 ? 'end' : { timestamp: id(timestamp) });
    if (given > offset) throw invalid(`offset is ${given}; queue ${place.partition} ends at ${offset}`);
    if (given >= 0) offset = given;
    else if (!fields.flag('isForce') && current !== undefined && current.offset >= 0)
      offset = Math.min(offset, current.offset);
    if (current?.popped)
      yield* caller.session.call({ call: 'resetQueue', queue: { name: group, ...place }, to: offset });
    after.push({ ...place, offset });
  }
  yield* commit(caller, group, after);
  const body = offsetTableBody(after.map(({ partition, offset }) => [messageQueue(topic.name, partition), offset]));
  const header = { topic: wireName(topic.name), group: wireName(group), timestamp, isForce: true };
  yield* askRegistry(caller.session, {
    type: 'push',
    roster: `consumer:${group}`,
    frame: oneWayFrame({ code: TO_CLIENT.resetOffsets, fields: header, body }),
  });
  return { body };
}
