/** The name server's requests, and topic administration. */

import { quoteShort } from '../../../src/base/text.ts';
import { PARTITIONS_PER_TOPIC_MAX } from '../../../src/model/limits.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { applyAttributes, parseAttributes, settingsOf } from '../../../src/protocols/rocketmq/attributes.ts';
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import { jsonResponse, parseInteger } from '../../../src/protocols/rocketmq/fields.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import {
  BROKER_NAME,
  groupOfRetryTopic,
  TEMPLATE_TOPIC,
  topicName,
  wireName,
} from '../../../src/protocols/rocketmq/names.ts';
import type { Task } from '../../messaging/task.ts';
import { type Caller, DEFAULT_QUEUES } from '../caller.ts';
import { dropTopicConfig, PERM, TOPIC_DOCUMENTS, type TopicConfig, topicConfig, writeConfig } from '../configs.ts';
import { attempt } from '../outcomes.ts';
import { spareBrokers } from './failover.ts';
import type { Exchange } from './peer.ts';

/** The most queues that a producer can ask for when its send creates a topic. */
export const TEMPLATE_QUEUES = 8;
const READ_WRITE = PERM.read | PERM.write;
const ORDER_NAMESPACE = 'ORDER_TOPIC_CONFIG';
const TRACE_TOPIC = 'RMQ_SYS_TRACE_TOPIC';

export const replyTopicOf = ({ session }: Caller): string => `${session.options.clusterName}_REPLY_TOPIC`;

const brokerData = ({ peer }: Exchange) => ({
  cluster: peer.session.options.clusterName,
  brokerName: BROKER_NAME,
  brokerAddrs: { 0: peer.brokerAddress },
});

/** Some names have a route without being a topic. A retry topic has one before its first use. */
function* routeQueues(
  caller: Caller,
  name: string,
): Task<Pick<TopicConfig, 'readQueueNums' | 'writeQueueNums' | 'perm'>> {
  const { autoCreate, clusterName } = caller.session.options;
  const virtual = (count: number) => ({ readQueueNums: count, writeQueueNums: count, perm: READ_WRITE });
  if (name === TEMPLATE_TOPIC && autoCreate) return virtual(TEMPLATE_QUEUES);
  if (name === clusterName || name === replyTopicOf(caller) || groupOfRetryTopic(name) !== null) return virtual(1);
  const { readQueueNums, writeQueueNums, perm } = topicConfig(
    caller,
    yield* caller.topic(name, 'describe', name === TRACE_TOPIC ? DEFAULT_QUEUES : undefined),
  );
  return { readQueueNums, writeQueueNums, perm };
}

export function* route(exchange: Exchange): Task<Outgoing> {
  const name = topicName(exchange.fields.text('topic'));
  const queues = yield* routeQueues(exchange.caller, name);
  const spares = yield* spareBrokers(exchange, name, name === replyTopicOf(exchange.caller));
  const own = brokerData(exchange);
  const writeOnly = { ...queues, readQueueNums: 0, perm: queues.perm & PERM.write };
  const queueDatas = [
    { brokerName: BROKER_NAME, topicSysFlag: 0, ...queues },
    ...(groupOfRetryTopic(name) === null ? spares : []).map(({ brokerName }) => ({
      brokerName,
      topicSysFlag: 0,
      ...writeOnly,
    })),
  ];
  const brokerDatas = [own, ...spares.map((spare) => ({ ...own, ...spare }))];
  return jsonResponse({ brokerDatas, filterServerTable: {}, queueDatas });
}

export function clusterInfo(exchange: Exchange): Outgoing {
  const broker = { ...brokerData(exchange), brokerAddrs: { 0: exchange.peer.storeAddress } };
  return jsonResponse({
    brokerAddrTable: { [BROKER_NAME]: broker },
    clusterAddrTable: { [broker.cluster]: [BROKER_NAME] },
  });
}

/** The client adds the list of the broker at `brokerAddr`. */
export function nameServerSystemTopics({ peer }: Exchange): Outgoing {
  return jsonResponse({ topicList: [peer.session.options.clusterName], brokerAddr: peer.brokerAddress });
}

export function brokerSystemTopics({ caller }: Exchange): Outgoing {
  const template = caller.session.options.autoCreate ? [TEMPLATE_TOPIC] : [];
  return jsonResponse({ topicList: [...template, TRACE_TOPIC, replyTopicOf(caller)] });
}

export function* listTopics({ caller }: Exchange): Task<Outgoing> {
  const { topics } = yield* caller.call({ call: 'topics' });
  return jsonResponse({ topicList: topics.map(({ name }) => wireName(name)) });
}

function describe(caller: Caller, topic: Topic): object {
  const { messageType, attributes, ...queues } = topicConfig(caller, topic);
  return { topicName: wireName(topic.name), ...queues, attributes: { ...attributes, 'message.type': messageType } };
}

export function* getTopicConfig({ fields, caller }: Exchange): Task<Outgoing> {
  return jsonResponse(describe(caller, yield* caller.topic(topicName(fields.text('topic')), 'describe')));
}

export function* allTopicConfigs({ caller }: Exchange): Task<Outgoing> {
  const { topics } = yield* caller.call({ call: 'topics' });
  return jsonResponse({
    topicConfigTable: Object.fromEntries(topics.map((topic) => [wireName(topic.name), describe(caller, topic)])),
  });
}

/** Partitions are never removed. Lower queue counts only hide them from routes. */
export function* updateTopic({ fields, caller }: Exchange): Task<Outgoing> {
  const name = topicName(fields.text('topic'));
  const count = (field: string): number => parseInteger(field, fields.text(field), 0, PARTITIONS_PER_TOPIC_MAX);
  const [readable, writable] = [count('readQueueNums'), count('writeQueueNums')];
  const perm = parseInteger('perm', fields.text('perm', READ_WRITE), 0, 15) & READ_WRITE;
  const changes = parseAttributes(fields.text('attributes', ''));
  const { settings, byDefault } = settingsOf(changes);
  const partitions = Math.max(readable, writable, 1);
  const found = yield* caller.lookUp(name);
  if (found.ok) caller.requireAudited('alterTopic', 'alterConfigs', 'topic', name);
  let topic = found.ok ? found.value : (yield* caller.call(caller.creation(name, partitions, settings))).topic;
  const grows = partitions > topic.partitions.length;
  if (grows || (found.ok && Object.keys(settings).length + byDefault.length > 0))
    ({ topic } = yield* caller.call({
      call: 'alterTopic',
      name,
      ...(grows && { partitions }),
      settings,
      byDefault,
      principal: caller.principal,
    }));
  yield* writeConfig(caller, TOPIC_DOCUMENTS, name, () => {
    const current = topicConfig(caller, topic);
    const { 'message.type': messageType = 'MIXED', ...attributes } = applyAttributes(
      { ...current.attributes, 'message.type': current.messageType },
      changes,
    );
    const overrides = {
      ...(readable < topic.partitions.length && { readQueueNums: readable }),
      ...(writable < topic.partitions.length && { writeQueueNums: writable }),
      ...(perm !== READ_WRITE && { perm }),
      ...(messageType !== 'MIXED' && messageType !== 'UNSPECIFIED' && { messageType }),
      ...(Object.keys(attributes).length > 0 && { attributes }),
    };
    return Object.keys(overrides).length === 0 ? null : { id: topic.id, ...overrides };
  });
  return {};
}

/**
 * `updateTopic -o true` reads and writes the order of a topic's brokers in the name server's key-value store. With one
 * broker there is nothing to store.
 */
export function brokerOrder({ fields }: Exchange): Outgoing {
  const namespace = fields.text('namespace');
  if (namespace === ORDER_NAMESPACE) return { fields: { value: '' } };
  throw new RocketmqError('unsupported', `namespace must be ${ORDER_NAMESPACE}, got ${quoteShort(namespace)}`);
}

/** mqadmin deletes a topic twice: at the broker and at the name server. */
export function* deleteTopic({ fields, caller }: Exchange): Task<Outgoing> {
  const name = topicName(fields.text('topic'));
  const outcome = yield* attempt(caller.call({ call: 'deleteTopic', name }));
  if (outcome instanceof RocketmqError && outcome.kind !== 'unknownTopic') throw outcome;
  yield* dropTopicConfig(caller, name);
  return {};
}
