/** The name server's requests, and topic administration. */
import { PARTITIONS_PER_TOPIC_MAX } from '../../../src/model/limits.ts';
import { quoteShort } from '../../../src/model/text.ts';
import type { Topic } from '../../../src/model/topic.ts';
import { invalid, RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import { jsonBody, parseInteger } from '../../../src/protocols/rocketmq/fields.ts';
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
import { PERM, TOPIC_DOCUMENTS, topicConfig, writeConfig } from '../configs.ts';
import { attempt } from '../outcomes.ts';
import type { Exchange } from './peer.ts';

/** The most queues that a producer can ask for when its send creates a topic. */
export const TEMPLATE_QUEUES = 8;
const TRACE_TOPIC = 'RMQ_SYS_TRACE_TOPIC';

export const replyTopicOf = ({ session }: Caller): string => `${session.options.clusterName}_REPLY_TOPIC`;

const brokerData = ({ peer }: Exchange) => ({
  cluster: peer.session.options.clusterName,
  brokerName: BROKER_NAME,
  brokerAddrs: { 0: peer.brokerAddress },
});

/** Some names have a route without being a topic. A retry topic has one before its first use. */
function* routeQueues(caller: Caller, name: string): Task<object> {
  const { autoCreate, clusterName } = caller.session.options;
  const virtual = (count: number) => ({ readQueueNums: count, writeQueueNums: count, perm: PERM.read | PERM.write });
  if (name === TEMPLATE_TOPIC && autoCreate) return virtual(TEMPLATE_QUEUES);
  if (name === clusterName || name === replyTopicOf(caller) || groupOfRetryTopic(name) !== null) return virtual(1);
  const { messageType: _, ...queues } = topicConfig(
    caller,
    yield* caller.topic(name, 'describe', name === TRACE_TOPIC ? DEFAULT_QUEUES : undefined),
  );
  return queues;
}

export function* route(exchange: Exchange): Task<Outgoing> {
  const queues = yield* routeQueues(exchange.caller, topicName(exchange.fields.text('topic')));
  const queueDatas = [{ brokerName: BROKER_NAME, topicSysFlag: 0, ...queues }];
  return { body: jsonBody({ brokerDatas: [brokerData(exchange)], filterServerTable: {}, queueDatas }) };
}

export function clusterInfo(exchange: Exchange): Outgoing {
  const broker = brokerData(exchange);
  return {
    body: jsonBody({
      brokerAddrTable: { [BROKER_NAME]: broker },
      clusterAddrTable: { [broker.cluster]: [BROKER_NAME] },
    }),
  };
}

export function* runtimeInfo({ caller }: Exchange): Task<Outgoing> {
  const { version, startedAt, storage } = yield* caller.call({ call: 'node' });
  const table = {
    brokerActive: 'true',
    brokerVersionDesc: `Callboard ${version}`,
    bootTimestamp: String(startedAt),
    commitLogDiskRatio: String(1 - storage.freeBytes / storage.totalBytes),
  };
  return { body: jsonBody({ table }) };
}

export function* listTopics({ caller }: Exchange): Task<Outgoing> {
  const { topics } = yield* caller.call({ call: 'topics' });
  return { body: jsonBody({ topicList: topics.map(({ name }) => wireName(name)) }) };
}

function describe(caller: Caller, topic: Topic): object {
  const { messageType, ...queues } = topicConfig(caller, topic);
  return { topicName: wireName(topic.name), ...queues, attributes: { 'message.type': messageType } };
}

export function* getTopicConfig({ fields, caller }: Exchange): Task<Outgoing> {
  return { body: jsonBody(describe(caller, yield* caller.topic(topicName(fields.text('topic')), 'describe'))) };
}

export function* allTopicConfigs({ caller }: Exchange): Task<Outgoing> {
  const { topics } = yield* caller.call({ call: 'topics' });
  return {
    body: jsonBody({
      topicConfigTable: Object.fromEntries(topics.map((topic) => [wireName(topic.name), describe(caller, topic)])),
    }),
  };
}

function parseMessageType(attributes: string): string | undefined {
  if (attributes === '') return undefined;
  const type = /^\+message\.type=(NORMAL|FIFO|DELAY|TRANSACTION|MIXED|UNSPECIFIED)$/.exec(attributes)?.[1];
  if (type === undefined)
    throw invalid(
      `attributes must be +message.type=NORMAL, FIFO, DELAY, TRANSACTION or MIXED, got ${quoteShort(attributes)}`,
    );
  return type === 'UNSPECIFIED' ? 'MIXED' : type;
}

/** Partitions are never removed. Lower queue counts only hide them from routes. */
export function* updateTopic({ fields, caller }: Exchange): Task<Outgoing> {
  const name = topicName(fields.text('topic'));
  const count = (field: string): number => parseInteger(field, fields.text(field), 1, PARTITIONS_PER_TOPIC_MAX);
  const [readable, writable] = [count('readQueueNums'), count('writeQueueNums')];
  const perm = parseInteger('perm', fields.text('perm', PERM.read | PERM.write), 0, 7);
  const type = parseMessageType(fields.text('attributes', ''));
  const partitions = Math.max(readable, writable);
  const found = yield* caller.lookUp(name);
  if (found.ok) caller.requireAudited('alterTopic', 'alterConfigs', 'topic', name);
  let topic = found.ok ? found.value : (yield* caller.call(caller.creation(name, partitions))).topic;
  if (partitions > topic.partitions.length)
    ({ topic } = yield* caller.call({
      call: 'alterTopic',
      name,
      partitions,
      settings: {},
      principal: caller.principal,
    }));
  yield* writeConfig(caller, TOPIC_DOCUMENTS, name, () => {
    const messageType = type ?? topicConfig(caller, topic).messageType;
    const overrides = {
      ...(readable < topic.partitions.length && { readQueueNums: readable }),
      ...(writable < topic.partitions.length && { writeQueueNums: writable }),
      ...(perm < (PERM.read | PERM.write) && { perm }),
      ...(messageType !== 'MIXED' && { messageType }),
    };
    return Object.keys(overrides).length === 0 ? null : { id: topic.id, ...overrides };
  });
  return {};
}

/** mqadmin deletes a topic twice: at the broker and at the name server. */
export function* deleteTopic({ fields, caller }: Exchange): Task<Outgoing> {
  const name = topicName(fields.text('topic'));
  const outcome = yield* attempt(caller.call({ call: 'deleteTopic', name }));
  if (outcome instanceof RocketmqError && outcome.kind !== 'unknownTopic') throw outcome;
  yield* writeConfig(caller, TOPIC_DOCUMENTS, name, () => null);
  return {};
}
