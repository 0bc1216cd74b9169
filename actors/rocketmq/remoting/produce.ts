/** The requests that write messages: sends, replies, retries and recalls. */

import { onGroupTopic } from '../../../src/core/access/indirect.ts';
import { CLUSTER, type Right } from '../../../src/model/access/access.ts';
import { UNVERIFIED_SOURCE } from '../../../src/model/components/plugins.ts';
import { id } from '../../../src/model/ids.ts';
import type { NewMessage } from '../../../src/model/message.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { RocketmqError, succeeded, unwrap } from '../../../src/protocols/rocketmq/errors.ts';
import { dropSpentInstructions } from '../../../src/protocols/rocketmq/forwarding.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { decodeBatch, decodeProperties, encodeProperties } from '../../../src/protocols/rocketmq/messages.ts';
import {
  deadLetterTopic,
  groupName,
  groupOfRetryTopic,
  offsetMessageId,
  physicalOffset,
  retryTopic,
  splitPhysicalOffset,
  TEMPLATE_TOPIC,
  TRACING,
  topicName,
  wireName,
} from '../../../src/protocols/rocketmq/names.ts';
import { bufferOf } from '../../../src/protocols/rocketmq/reader.ts';
import {
  checkProperties,
  DELIVERED_FROM,
  fromTopic,
  type RocketMessage,
  toRecord,
} from '../../../src/protocols/rocketmq/records.ts';
import { DEAD_LETTER, textHeader } from '../../../src/records/properties.ts';
import type { Task } from '../../messaging/task.ts';
import { type Caller, DEFAULT_QUEUES, rightsOf } from '../caller.ts';
import { FIRST_RETRY_LEVEL, groupConfig, retryDelaysOf } from '../configs.ts';
import { askRegistry, checkClientId } from '../memberships.ts';
import { attempt } from '../outcomes.ts';
import { offsetAt } from '../positions.ts';
import {
  type AddressedMessage,
  address,
  checkBodySize,
  delayAt,
  recall,
  requireWritePerm,
  sendResultOf,
} from '../sending.ts';
import { sendHalf } from './half-messages.ts';
import { type Exchange, memberOf, oneWayFrame, type Peer, TO_CLIENT } from './peer.ts';
import { replyTopicOf, TEMPLATE_QUEUES } from './topics.ts';

/** The second version of the send header has short field names. */
const SHORT_NAMES = {
  producerGroup: 'a',
  topic: 'b',
  defaultTopicQueueNums: 'd',
  queueId: 'e',
  sysFlag: 'f',
  bornTimestamp: 'g',
  flag: 'h',
  properties: 'i',
  reconsumeTimes: 'j',
  maxReconsumeTimes: 'l',
  batch: 'm',
};
const LONG_NAMES = Object.fromEntries(Object.keys(SHORT_NAMES).map((name) => [name, name])) as typeof SHORT_NAMES;
const namesOf = ({ fields }: Exchange) => (fields.has(SHORT_NAMES.topic) ? SHORT_NAMES : LONG_NAMES);

const COMPRESSED = 1;
/** By bits 8 to 10 of the system flags. */
const CODECS = ['zlib', 'lz4', 'zstd', 'zlib'] as const;
/** Well within the registry's session timeout. */
const REQUESTER_RENEWAL_MS = 30_000;

function messageOf(exchange: Exchange): RocketMessage {
  const { fields, caller, peer } = exchange;
  const { tools, options } = caller.session;
  const names = namesOf(exchange);
  const sysFlag = fields.int32(names.sysFlag, 0);
  const body =
    sysFlag & COMPRESSED
      ? unwrap(tools.decompressBody(CODECS[(sysFlag >> 8) & 7] ?? 'zlib', exchange.body, options.bodyBytesMax))
      : exchange.body;
  checkBodySize(caller, body.length);
  return {
    body,
    properties: decodeProperties(fields.text(names.properties, '')),
    flag: fields.int32(names.flag, 0),
    bornAt: fields.count(names.bornTimestamp, 0),
    bornHost: peer.remote,
    reconsumeTimes: fields.int32(names.reconsumeTimes, 0),
  };
}

export function* send(exchange: Exchange): Task<Outgoing> {
  const { fields, caller } = exchange;
  const names = namesOf(exchange);
  const name = topicName(fields.text(names.topic));
  if (name === TEMPLATE_TOPIC) throw new RocketmqError('forbidden', `${name} is a reserved topic`);
  const topic = yield* caller.topic(
    name,
    'write',
    Math.min(fields.count(names.defaultTopicQueueNums, 0) || DEFAULT_QUEUES, TEMPLATE_QUEUES),
  );
  const message = messageOf(exchange);
  return yield* caller.session.holding(message.body.length - exchange.body.length, store(exchange, topic, message));
}

function* store(exchange: Exchange, topic: Topic, message: RocketMessage): Task<Outgoing> {
  const { fields, caller, peer } = exchange;
  const names = namesOf(exchange);
  const group = groupOfRetryTopic(topic.name);
  const copiedFrom =
    group === null || fields.flag(names.batch) ? undefined : yield* restoreOriginal(exchange, group, message);
  // An orderly consumer gives up on a message by sending it to the retry topic itself.
  if (
    group !== null &&
    message.reconsumeTimes >= fields.int32(names.maxReconsumeTimes, groupConfig(caller, group).retryMaxTimes)
  ) {
    checkProperties(message);
    yield* deadLetter(caller, group, message, 'delivery-limit', [], copiedFrom);
    return unstored(exchange);
  }
  const messages = fields.flag(names.batch)
    ? decodeBatch(bufferOf(message.body)).map((part) => ({ ...message, ...part }))
    : [message];
  for (const part of messages) {
    dropSpentInstructions(part, fields.text(names.producerGroup, ''));
    // A retried message keeps the properties of its first send.
    if (group !== null) part.properties.delete('TRAN_MSG');
  }
  const records = address(caller, topic, group === null ? fields.int32(names.queueId) : 0, messages);
  const first = records[0] as AddressedMessage;
  if (copiedFrom !== undefined) records[0] = { ...first, copiedFrom };
  if (messages[0]?.properties.get('TRAN_MSG') === 'true')
    return yield* sendHalf(exchange, groupName(fields.text(names.producerGroup)), messages[0], first);
  const requester = message.properties.get('REPLY_TO_CLIENT');
  if (requester !== undefined && group === null) {
    if (yield* isRequester(exchange, requester, message)) yield* awaitReplies(exchange, requester);
    caller.requireTopic('write', topic);
    requireWritePerm(caller, topic);
  }
  const results = (yield* caller.publish(records, rightsOf('write', 'topic', topic.name))).map((outcome) =>
    sendResultOf(topic, message, outcome),
  );
  const { offset: queueOffset = 0, recallHandle } = results[0] ?? {};
  const msgId = results
    .map(({ offset, waiting }) => {
      const log = topic.partitions[(waiting ?? first).partition] ?? 0;
      return offsetMessageId(peer.storeHostHex, physicalOffset(log, waiting?.id ?? offset, waiting !== undefined));
    })
    .join();
  return {
    fields: { ...TRACING, msgId, queueId: first.partition, queueOffset, ...(recallHandle && { recallHandle }) },
  };
}

/**
 * Recognizes a message that a consumer sends to its retry topic itself, so that it is not intercepted again. As in
 * {@link sendBack}, it gets the stored properties. Returns the topic of the original.
 */
function* restoreOriginal(exchange: Exchange, group: string, message: RocketMessage): Task<string | undefined> {
  const { caller, peer } = exchange;
  const { plugins } = caller.session.connection.services;
  const sent = message.properties;
  const physical = sent.get(DELIVERED_FROM) ?? '';
  const isIntercepted = [retryTopic(group), deadLetterTopic(group)].some((name) => plugins?.intercepts(name));
  if (!isIntercepted || !/^\d{1,19}$/.test(physical)) return undefined;
  const found = yield* attempt(peer.reader.readPhysical(caller, BigInt(physical)));
  if (found instanceof RocketmqError) {
    if (found.kind === 'forbidden') return UNVERIFIED_SOURCE;
    if (found.kind !== 'notFound') throw found;
    const source = yield* topicOfDeleted(exchange, BigInt(physical));
    // A user who could disable the plugin gains nothing by a forgery.
    return source === undefined || caller.may('alter', CLUSTER.type, CLUSTER.name) ? source : UNVERIFIED_SOURCE;
  }
  const { name } = found.topic;
  const { body, properties, flag } = fromTopic(name, found.record);
  if (Buffer.compare(body, message.body) !== 0) return undefined;
  noteOrigin(peer, group, name, BigInt(physical), properties);
  for (const counter of ['DELAY', 'RECONSUME_TIME', 'MAX_RECONSUME_TIMES'])
    if (/^\d{1,10}$/.test(sent.get(counter) ?? '')) properties.set(counter, sent.get(counter) as string);
  Object.assign(message, { properties, flag });
  return name;
}

/** Undefined if no message has ever had this offset. */
function* topicOfDeleted({ caller, peer }: Exchange, physical: bigint): Task<string | undefined> {
  const { log, offset, isWaiting } = splitPhysicalOffset(physical);
  const topic = isWaiting ? undefined : yield* peer.reader.topicOf(caller, log);
  if (topic === undefined) return undefined;
  const end = yield* offsetAt(caller, { topic: topic.id, partition: id(topic.partitions.indexOf(log)) }, 'end');
  return offset < end ? topic.name : undefined;
}

/** A message that is retried again keeps its first origin. */
function noteOrigin(peer: Peer, group: string, topic: string, physical: bigint, properties: Map<string, string>): void {
  if (topic !== retryTopic(group)) properties.set('RETRY_TOPIC', wireName(topic));
  if (topic !== retryTopic(group) || !properties.has('ORIGIN_MESSAGE_ID'))
    properties.set('ORIGIN_MESSAGE_ID', offsetMessageId(peer.storeHostHex, physical));
}

/**
 * A client that forwards a request must not take over its replies. The id of a client is unknown until its first
 * heartbeat, but only a message that has been delivered has the property CLUSTER.
 */
function* isRequester({ peer }: Exchange, clientId: string, { properties }: RocketMessage): Task<boolean> {
  if (peer.clientId !== '') return peer.clientId === clientId;
  if (!properties.has('CLUSTER')) return true;
  return (yield* askRegistry(peer.session, { type: 'list', roster: `requester:${clientId}` })).length === 0;
}

/** The response to a send that has no offset in the topic that it names. */
const unstored = ({ peer }: Exchange): Outgoing => ({
  fields: { ...TRACING, msgId: offsetMessageId(peer.storeHostHex, 0n), queueId: 0, queueOffset: 0 },
});

function* awaitReplies(exchange: Exchange, clientId: string): Task {
  const { memberships } = exchange.peer;
  const renewedAt = memberships.get(`requester:${clientId}`)?.renewedAt ?? 0;
  if (exchange.caller.now - renewedAt >= REQUESTER_RENEWAL_MS)
    yield* memberships.join(`requester:${clientId}`, memberOf(exchange, clientId));
}

/** Passes a reply to the requester's connection, on whichever node that is. Replies are not stored. */
export function* sendReply(exchange: Exchange): Task<Outgoing> {
  const { caller, peer } = exchange;
  const names = namesOf(exchange);
  const topic = replyTopicOf(caller);
  caller.require('write', 'topic', topic);
  const { body, properties, flag, bornAt, bornHost } = messageOf(exchange);
  const clientId = checkClientId(properties.get('REPLY_TO_CLIENT') ?? '');
  const fields = {
    producerGroup: exchange.fields.text(names.producerGroup, ''),
    topic,
    defaultTopic: TEMPLATE_TOPIC,
    defaultTopicQueueNums: DEFAULT_QUEUES,
    queueId: 0,
    sysFlag: 0,
    flag,
    properties: encodeProperties(properties),
    bornTimestamp: bornAt,
    bornHost,
    storeHost: peer.storeAddress,
    storeTimestamp: caller.now,
  };
  const frame = oneWayFrame({ code: TO_CLIENT.reply, fields, body });
  const recipients = yield* caller.session.holding(
    frame.length,
    askRegistry(caller.session, { type: 'push', roster: `requester:${clientId}`, frame }),
  );
  if (recipients === 0) throw new RocketmqError('offline', `the requester ${clientId} is not connected`);
  return unstored(exchange);
}

/** Writes to the group's retry or dead-letter topic. A delayed copy also needs `sourceRights` when it is due. */
function* publishCopy(
  caller: Caller,
  group: string,
  name: string,
  content: Omit<NewMessage, 'topic'>,
  sourceRights: readonly Right[] = [],
): Task {
  const rights = [...sourceRights, ...onGroupTopic('write', group, name)];
  const delegation = content.deliverAt === undefined ? undefined : caller.delegation(rights);
  const topic = yield* caller.groupTopic(name, rights);
  succeeded((yield* caller.publish([{ ...content, delegation, topic: topic.id, partition: id(0) }], rights))[0]);
}

function* deadLetter(
  caller: Caller,
  group: string,
  message: RocketMessage,
  reason: string,
  sourceRights?: readonly Right[],
  copiedFrom?: string,
): Task {
  // A forwarded message may have the history of an earlier step.
  for (const name of Object.values(DEAD_LETTER)) message.properties.delete(name);
  const record = toRecord(message);
  const history = [
    textHeader(DEAD_LETTER.queue, group),
    textHeader(DEAD_LETTER.topic, topicName(message.properties.get('RETRY_TOPIC') ?? retryTopic(group))),
    textHeader(DEAD_LETTER.reason, reason),
    textHeader(DEAD_LETTER.deliveries, message.reconsumeTimes),
  ];
  yield* publishCopy(
    caller,
    group,
    deadLetterTopic(group),
    { ...record, headers: [...record.headers, ...history], copiedFrom },
    sourceRights,
  );
}

/** A consumer failed to process a message. Level 0 leaves the delay to the broker, and a negative one gives up. */
export function* sendBack({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const group = groupName(fields.text('group'));
  const level = fields.int32('delayLevel', 0);
  const physical = fields.bigint('offset');
  const asked = fields.int32('maxReconsumeTimes', -1);
  const retriesMax = asked < 0 ? groupConfig(caller, group).retryMaxTimes : asked;
  caller.require('read', 'group', group);
  const { topic, record } = yield* peer.reader.readPhysical(caller, physical);
  const sourceRights = rightsOf('read', 'topic', topic.name);
  const message = fromTopic(topic.name, record);
  const { properties } = message;
  noteOrigin(peer, group, topic.name, physical, properties);
  message.reconsumeTimes++;
  caller.session.count(`back ${topic.id} ${group}`, 1, message.body.length);
  if (level < 0 || message.reconsumeTimes > retriesMax)
    yield* deadLetter(caller, group, message, level < 0 ? 'rejected' : 'delivery-limit', sourceRights, topic.name);
  else {
    properties.set('DELAY', String(level || FIRST_RETRY_LEVEL + message.reconsumeTimes - 1));
    const delayMs =
      level > 0
        ? delayAt(caller.session.options.delayLevelsMs, level)
        : delayAt(retryDelaysOf(caller, group), message.reconsumeTimes);
    yield* publishCopy(
      caller,
      group,
      retryTopic(group),
      { ...toRecord(message), deliverAt: caller.now + delayMs, copiedFrom: topic.name },
      sourceRights,
    );
  }
  return {};
}

export function* recallMessage({ fields, caller }: Exchange): Task<Outgoing> {
  return { fields: { msgId: yield* recall(caller, topicName(fields.text('topic')), fields.text('recallHandle')) } };
}
