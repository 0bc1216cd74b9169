/** The requests for the offsets of queues and groups. */

import { id, type Offset, type TopicId } from '../../../src/model/ids.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { invalid, RocketmqError, unwrap } from '../../../src/protocols/rocketmq/errors.ts';
import { jsonBody, offsetTableBody } from '../../../src/protocols/rocketmq/fields.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import {
  groupName,
  groupOfRetryTopic,
  messageQueue,
  topicName,
  wireName,
} from '../../../src/protocols/rocketmq/names.ts';
import type { TopicIdPartition } from '../../../src/requests/topic-id-partition.ts';
import type { Task } from '../../messaging/task.ts';
import { keepOffsets } from '../../requests/undo/offsets.ts';
import { type Caller, queueOf, queuesOf, topicDeleted } from '../caller.ts';
import { GROUP_DOCUMENTS, topicConfig } from '../configs.ts';
import { askRegistry } from '../memberships.ts';
import { attempt } from '../outcomes.ts';
import {
  type At,
  areYoung,
  find,
  keyOf,
  moveTo,
  offsetAt,
  type Position,
  popQueuesAt,
  positionAt,
  positionsOf,
  reset,
  startPositions,
} from '../positions.ts';
import { consumeRate } from './monitoring.ts';
import { type Exchange, oneWayFrame, TO_CLIENT } from './peer.ts';

function* namedQueue({ fields, caller }: Exchange, action: 'read' | 'describe'): Task<[TopicIdPartition, Topic]> {
  const topic = yield* caller.topic(topicName(fields.text('topic')), action);
  return [queueOf(topic, fields.int32('queueId')), topic];
}

export function* queueOffset(exchange: Exchange, at: At): Task<Outgoing> {
  const [topicPartition] = yield* namedQueue(exchange, 'describe');
  return { fields: { offset: yield* offsetAt(exchange.caller, topicPartition, at) } };
}

/** The upper boundary is the last message at or before the time. */
export function* searchOffset(exchange: Exchange): Task<Outgoing> {
  const { fields, caller } = exchange;
  const [topicPartition] = yield* namedQueue(exchange, 'describe');
  const shift = fields.text('boundaryType', '').toUpperCase() === 'UPPER' ? 1 : 0;
  const timestamp = Math.min(Math.max(0, fields.long('timestamp')) + shift, Number.MAX_SAFE_INTEGER);
  return {
    fields: { offset: Math.max(0, (yield* offsetAt(caller, topicPartition, { timestamp: id(timestamp) })) - shift) },
  };
}

export function* earliestStoreTime(exchange: Exchange): Task<Outgoing> {
  const [topicPartition] = yield* namedQueue(exchange, 'describe');
  return { fields: { timestamp: (yield* find(exchange.caller, topicPartition, { timestamp: id(0) })).timestamp } };
}

/**
 * Where a group that has no offset for a queue starts, or null to leave that to the client. The first member to ask fixes
 * the start of all of the topic's queues, so a queue that later lacks an offset was added, and is read from its beginning.
 */
function* startOf(caller: Caller, group: string, topic: Topic, topicPartition: TopicIdPartition): Task<number | null> {
  const { session } = caller;
  if (groupOfRetryTopic(topic.name) !== null) return yield* offsetAt(caller, topicPartition, 'begin');
  const members = (yield* askRegistry(session, { type: 'list', roster: `consumer:${group}` })).filter(
    ({ consumer }) =>
      consumer?.messageModel === 'CLUSTERING' && consumer.subscriptions.some((one) => one.topic === topic.name),
  );
  const from = members[0]?.consumer?.consumeFromWhere;
  const places = queuesOf(topic);
  const { parts } = yield* session.call({ call: 'committed', group, places, isRocketmq: true });
  const committed = parts[topicPartition.partition]?.offset ?? -1;
  if (committed >= 0) return committed;
  const readsTopic = parts.some(({ offset }) => offset >= 0);
  const fromBeginning =
    from === 'CONSUME_FROM_FIRST_OFFSET' ||
    (readsTopic && from !== 'CONSUME_FROM_TIMESTAMP') ||
    (yield* popQueuesAt(caller, group, places)).length > 0;
  if (fromBeginning) return yield* offsetAt(caller, topicPartition, 'begin');
  if (from === 'CONSUME_FROM_TIMESTAMP' && !readsTopic) return null;
  if (from === 'CONSUME_FROM_TIMESTAMP' || from === undefined)
    return (yield* areYoung(caller, [topicPartition]))[0] ? 0 : null;
  const joinedAt = members.reduce((earliest, member) => Math.min(earliest, member.joinedAt ?? earliest), caller.now);
  const starts = yield* startPositions(caller, places, joinedAt);
  const offsets = starts.map((start) => ({ ...start, offset: id<Offset>(start.offset) }));
  // This kind of commit never moves an offset back. If it fails, the next query repeats it.
  if (caller.may('read', 'group', group) && caller.may('read', 'topic', topic.name))
    yield* attempt(session.call({ call: 'commit', group, member: '', epoch: -1, offsets }));
  return starts[topicPartition.partition]?.offset ?? null;
}

function* offsetIn(
  { fields, caller }: Exchange,
  group: string,
  topic: Topic,
  topicPartition: TopicIdPartition,
): Task<number | null> {
  const offset = yield* positionAt(caller, group, topicPartition);
  if (offset >= 0) return offset;
  return fields.flag('setZeroIfNotFound', true) ? yield* startOf(caller, group, topic, topicPartition) : null;
}

/** The client applies the offset to whichever topic has the name, so it must ask again if this one is deleted meanwhile. */
function* consumerOffset(exchange: Exchange, group: string): Task<number | null> {
  const [topicPartition, topic] = yield* namedQueue(exchange, 'describe');
  const offset = yield* attempt(offsetIn(exchange, group, topic, topicPartition));
  if (exchange.caller.isDeleted(topic))
    throw new RocketmqError('unavailable', `topic ${topic.name} was deleted during the query`);
  if (offset instanceof RocketmqError) throw offset;
  return offset;
}

export function* queryConsumerOffset(exchange: Exchange): Task<Outgoing> {
  const { fields, caller } = exchange;
  const group = groupName(fields.text('consumerGroup'));
  caller.require('describe', 'group', group);
  const offset = yield* attempt(consumerOffset(exchange, group));
  if (offset === null) throw new RocketmqError('notFound', `group ${group} has no offset for this queue`);
  if (typeof offset === 'number') return { fields: { offset } };
  // The 4.x client takes any error for "no offset" and may then skip to the end. Only a lost connection makes it retry.
  if (['unavailable', 'busy', 'internal'].includes(offset.kind)) caller.session.connection.end(offset.message);
  throw offset;
}

/** The Go client also commits -1, for a queue in which it has no position. */
export function* updateConsumerOffset(exchange: Exchange): Task<Outgoing> {
  const { fields, caller, peer } = exchange;
  const [topicPartition, topic] = yield* namedQueue(exchange, 'read');
  const position = { ...topicPartition, offset: fields.long('commitOffset') };
  if (position.offset < 0) return {};
  const group = groupName(fields.text('consumerGroup'));
  caller.require('read', 'group', group);
  peer.popper.pulled(group, topic);
  if (peer.resets.admitsCommit(group, position)) yield* moveTo(caller, group, position);
  return {};
}

export function* topicStats({ fields, caller }: Exchange): Task<Outgoing> {
  const topic = yield* caller.topic(topicName(fields.text('topic')), 'describe');
  const rows: [object, object][] = [];
  for (const topicPartition of queuesOf(topic))
    rows.push([
      messageQueue(topic.name, topicPartition.partition),
      {
        minOffset: yield* offsetAt(caller, topicPartition, 'begin'),
        maxOffset: yield* offsetAt(caller, topicPartition, 'end'),
        lastUpdateTimestamp: Math.max(0, (yield* find(caller, topicPartition, 'newest')).timestamp),
      },
    ]);
  return { body: offsetTableBody(rows) };
}

/** Covers the named topics, or else those in which the group has a position. A queue without one counts as unread. */
export function* consumeStats({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const group = groupName(fields.text('consumerGroup'));
  const named = (fields.text('topicList', '') || fields.text('topic', '')).split(';').filter(Boolean).map(topicName);
  caller.require('describe', 'group', group);
  const positions = yield* positionsOf(caller, group);
  const wanted = named.length > 0 ? named : [...positions.values()].map(({ topic }) => topic);
  const rows: [object, object][] = [];
  const topics: TopicId[] = [];
  for (const nameOrId of new Set<string | TopicId>(wanted)) {
    const found = yield* caller.lookUp(nameOrId);
    if (!found.ok || !caller.may('describe', 'topic', found.value.name)) continue;
    const topic = found.value;
    topics.push(topic.id);
    for (const topicPartition of queuesOf(topic)) {
      const position = positions.get(keyOf(topicPartition));
      if (position === undefined && topicPartition.partition >= topicConfig(caller, topic).readQueueNums) continue;
      const offset = position?.offset ?? (yield* offsetAt(caller, topicPartition, 'begin'));
      const last = offset > 0 ? yield* peer.reader.read(topic, topicPartition.partition, offset - 1, 1) : null;
      const brokerOffset = yield* offsetAt(caller, topicPartition, 'end');
      rows.push([
        messageQueue(topic.name, topicPartition.partition),
        { brokerOffset, consumerOffset: offset, pullOffset: offset, lastTimestamp: last?.messages[0]?.timestamp ?? 0 },
      ]);
    }
  }
  const consumeTps = yield* attempt(consumeRate(caller, group, topics));
  return { body: offsetTableBody(rows, typeof consumeTps === 'number' ? { consumeTps } : {}) };
}

/** For a group without positions: whether it has been configured, or has a consumer. */
function* isKnown({ session }: Caller, group: string): Task<boolean> {
  if (session.connection.requestContext.metadata.documents.get(GROUP_DOCUMENTS, group) !== undefined) return true;
  for (const memberList of [`consumer:${group}`, `pull:${group}`] as const)
    if ((yield* askRegistry(session, { type: 'list', roster: memberList })).length > 0) return true;
  return false;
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
  const exists = before.size > 0 || (yield* isKnown(caller, group));
  const readsTopic = [...before.values()].some((position) => position.topic === topic.id);
  const after: Position[] = [];
  for (const topicPartition of queueId < 0 ? queuesOf(topic) : [queueOf(topic, queueId)]) {
    let offset = yield* offsetAt(
      caller,
      topicPartition,
      timestamp < 0 || given >= 0 ? 'end' : { timestamp: id(timestamp) },
    );
    if (given > offset) throw invalid(`offset is ${given}; queue ${topicPartition.partition} ends at ${offset}`);
    if (given >= 0) offset = given;
    else if (!fields.flag('isForce') && readsTopic)
      offset = Math.min(
        offset,
        before.get(keyOf(topicPartition))?.offset ?? (yield* offsetAt(caller, topicPartition, 'begin')),
      );
    after.push({ ...topicPartition, offset });
  }
  caller.require('read', 'group', group);
  caller.requireTopic('read', topic);
  if (!exists) throw new RocketmqError('unknownGroup', `group ${group} does not exist`);
  unwrap(yield* keepOffsets(caller.session.connection.requestContext, { group, needs: 'read', places: after }));
  yield* reset(caller, group, after);
  if (caller.isDeleted(topic)) throw topicDeleted(topic);
  yield* askRegistry(caller.session, { type: 'push', roster: `pull:${group}`, frame: jsonBody(after) });
  const body = offsetTableBody(after.map(({ partition, offset }) => [messageQueue(topic.name, partition), offset]));
  const header = { topic: wireName(topic.name), group: wireName(group), timestamp, isForce: true };
  yield* askRegistry(caller.session, {
    type: 'push',
    roster: `consumer:${group}`,
    frame: oneWayFrame({ code: TO_CLIENT.resetOffsets, fields: header, body }),
  });
  return { body };
}
