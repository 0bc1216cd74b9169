/** The methods of RocketMQ's gRPC service. */
import type { GrpcMethod } from '../../../src/model/rocketmq/options.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { errorOf, invalid, RocketmqError, unwrap } from '../../../src/protocols/rocketmq/errors.ts';
import {
  fromGrpc,
  groupOf,
  messageTypeOf,
  resourceOf,
  toGrpc,
  topicOf,
} from '../../../src/protocols/rocketmq/grpc/messages.ts';
import {
  CODE,
  ENCODING,
  type GrpcRequest,
  type GrpcResponse,
  MESSAGE_TYPE,
  PERMISSION,
  RESOLUTION,
  SQL_FILTER,
} from '../../../src/protocols/rocketmq/grpc/schema.ts';
import {
  BROKER_NAME,
  formatReceipt,
  hostHex,
  offsetMessageId,
  parseReceipt,
  physicalOffset,
  retryTopic,
  wireName,
} from '../../../src/protocols/rocketmq/names.ts';
import { fromRecord, type RocketMessage } from '../../../src/protocols/rocketmq/records.ts';
import type { Task } from '../../messaging/task.ts';
import { type Caller, rightsOf } from '../caller.ts';
import { PERM, requireConsumable, topicConfig } from '../configs.ts';
import { allSettled } from '../outcomes.ts';
import { receiptOf, settle } from '../popping.ts';
import { type AddressedMessage, address, checkBodySize, recall, sendResultOf } from '../sending.ts';
import { decide, prepare } from '../transactions.ts';
import { type Call, OK, overallStatus, statusOf } from './call.ts';
import { RENEWED_LEASE_MS } from './renewals.ts';

/** Returns the last response, whose status defaults to OK, or null for none. */
export type Method<M extends GrpcMethod> = (
  request: GrpcRequest<M>,
  call: Call<M>,
) => Task<GrpcResponse<M> | null> | GrpcResponse<M> | null;

const ENTRIES_MAX = 1_024;

function checkEntries(name: string, { length }: readonly unknown[]): void {
  if (length < 1 || length > ENTRIES_MAX) throw invalid(`${name} has ${length} items; expected 1 to ${ENTRIES_MAX}`);
}

/** Any node serves any queue, so the route repeats the endpoints that the client was configured with. */
const queryRoute: Method<'QueryRoute'> = function* ({ topic: resource, endpoints }, { caller }) {
  const topic = yield* caller.topic(topicOf(resource), 'describe');
  const { readQueueNums, writeQueueNums, perm, messageType } = topicConfig(caller, topic);
  const acceptedTypes = Object.entries(MESSAGE_TYPE).flatMap(([name, type]) =>
    messageType === 'MIXED' || messageType === name ? [type] : [],
  );
  const permissionOf = (id: number): number => {
    const readable = perm & PERM.read && id < readQueueNums;
    if (perm & PERM.write && id < writeQueueNums) return readable ? PERMISSION.readWrite : PERMISSION.write;
    return readable ? PERMISSION.read : PERMISSION.none;
  };
  const broker = { name: BROKER_NAME, endpoints };
  return {
    queues: topic.partitions.map((_, id) => ({
      topic: resource,
      id,
      permission: permissionOf(id),
      broker,
      acceptedTypes,
    })),
  };
};

const queryAssignment: Method<'QueryAssignment'> = function* ({ topic, group, endpoints }, { caller }) {
  requireConsumable(caller, groupOf(group), yield* caller.topic(topicOf(topic), 'read'));
  return {
    assignments: [{ queue: { topic, id: -1, permission: PERMISSION.read, broker: { name: BROKER_NAME, endpoints } } }],
  };
};

const sendMessage: Method<'SendMessage'> = function* ({ messages: given = [] }, { caller, telemetry }) {
  const { session } = caller;
  checkEntries('messages', given);
  const topic = yield* caller.topic(topicOf(given[0]?.topic), 'write');
  let [bytes, sentBytes] = [0, 0];
  const messages = given.map((message) => {
    const { body: sent = new Uint8Array(0), system } = message;
    if (topicOf(message.topic) !== topic.name) throw invalid('the messages of a request must have the same topic');
    const body =
      system?.encoding === ENCODING.gzip
        ? unwrap(session.tools.decompressBody('zlib', sent, session.options.bodyBytesMax - bytes))
        : sent;
    sentBytes += sent.length;
    bytes += body.length;
    checkBodySize(caller, bytes);
    return fromGrpc(message, body);
  });
  const first = messages[0] as RocketMessage;
  const { messageType } = topicConfig(caller, topic);
  for (const type of messageType === 'MIXED' ? [] : messages.map(messageTypeOf))
    if (type !== messageType)
      throw new RocketmqError('wrongType', `topic ${topic.name} accepts ${messageType} messages, not ${type}`);
  const records = address(caller, topic, given[0]?.system?.queueId ?? 0, messages);
  if (first.properties.has('TRAN_MSG')) {
    telemetry.answerChecks(given[0]?.topic);
    const { transactionId } = yield* session.holding(
      bytes - sentBytes,
      prepare(caller, topic.name, first, records[0] as AddressedMessage),
    );
    return { entries: [{ status: OK, messageId: first.properties.get('UNIQ_KEY'), transactionId }] };
  }
  const rights = rightsOf('write', 'topic', topic.name);
  const entries = (yield* session.holding(bytes - sentBytes, caller.publish(records, rights))).map((outcome, index) => {
    const message = messages[index] as RocketMessage;
    const result =
      'fault' in outcome
        ? { status: statusOf(errorOf(outcome.fault)) }
        : { status: OK, ...sendResultOf(topic, message, outcome) };
    return { ...result, messageId: message.properties.get('UNIQ_KEY') };
  });
  return { status: overallStatus(entries), entries };
};

/** Unlike a remoting push consumer, a gRPC consumer does not subscribe to its group's retry topic. */
function retriesOf(caller: Caller, group: string, topic: Topic): Topic | undefined {
  const retries = caller.session.connection.requestContext.metadata.topic(retryTopic(group));
  if (retries === undefined || retries.id === topic.id) return undefined;
  return caller.may('read', 'topic', retries.name) && topicConfig(caller, retries).perm & PERM.read
    ? retries
    : undefined;
}

/** A simple consumer names one queue at a time, but gets messages from all, as it does from RocketMQ's proxy. */
const receiveMessage: Method<'ReceiveMessage'> = function* (request, call) {
  const { caller } = call;
  const group = groupOf(request.group);
  const topic = yield* caller.topic(topicOf(request.queue?.topic), 'read');
  const invisibleMs = request.autoRenew ? RENEWED_LEASE_MS : (request.invisibleMs ?? 0);
  const retries = retriesOf(caller, group, topic);
  const deliveries = yield* call.popper.pop(caller, {
    group,
    topic,
    retries,
    queueId: -1,
    messagesMax: request.batchSize ?? 0,
    invisibleMs,
    waitMs: request.waitMs ?? call.telemetry.waitMsOf(group),
    attemptId: request.attemptId,
    filter: call.filters.get(request.filter?.type === SQL_FILTER ? 'SQL92' : 'TAG', request.filter?.expression ?? '')
      .setting,
    from: 'begin',
    clientId: call.identity.clientId,
    isCancelled: () => !call.isOpen(),
  });
  if (deliveries.length === 0) return { status: { code: CODE.messageNotFound, message: 'no new message' } };
  call.write({ status: OK });
  for (const delivery of deliveries) {
    const isRetry = delivery.topic === retries?.id;
    const source = isRetry ? retries : topic;
    if (request.autoRenew) call.renewals.add(caller, group, source, delivery);
    const message = fromRecord(delivery);
    const system = {
      messageId: offsetMessageId(
        hostHex(''),
        physicalOffset(source.partitions[delivery.partition] ?? 0, delivery.offset),
      ),
      receiptHandle: formatReceipt({ ...receiptOf(delivery), isRetry }, invisibleMs),
      queueId: delivery.partition,
      queueOffset: delivery.offset,
      storedAt: Math.max(0, delivery.timestamp),
      deliveryAttempt: delivery.deliveryCount + (isRetry ? message.reconsumeTimes : 0),
      invisibleMs,
    };
    const asked = request.queue?.topic;
    const resource = isRetry
      ? resourceOf(message.properties.get('RETRY_TOPIC') ?? wireName(source.name), asked?.namespace)
      : asked;
    call.write({ message: toGrpc(resource, message, caller.session.tools.md5(message.body), system) });
  }
  return null;
};

/** Returns the receipt with its current lease id. */
function* settleHandle(
  request: GrpcRequest<'ForwardMessageToDeadLetterQueue'>,
  { caller, renewals }: Pick<Call<GrpcMethod>, 'caller' | 'renewals'>,
  how: Parameters<typeof settle>[4],
) {
  const group = groupOf(request.group);
  const receipt = parseReceipt(request.receiptHandle ?? '');
  const topic = yield* caller.topic(receipt.isRetry ? retryTopic(group) : topicOf(request.topic), 'read');
  renewals.remove(group, topic, receipt);
  return { ...receipt, leaseId: yield* settle(caller, group, topic, receipt, how) };
}

export const GRPC_HANDLERS: { readonly [M in GrpcMethod]: Method<M> } = {
  QueryRoute: queryRoute,
  QueryAssignment: queryAssignment,
  SendMessage: sendMessage,
  ReceiveMessage: receiveMessage,
  *Heartbeat(request, { caller, clients, identity }) {
    yield* clients.heartbeat(caller, identity, request);
    return {};
  },
  *Telemetry(command, call) {
    call.clients.receive(command);
    if (command.settings === undefined) return null;
    const settings = call.telemetry.negotiate(call, command.settings);
    // The client must not wait for the registry, which may be failing over.
    call.write({ status: OK, settings });
    yield* call.clients.register(call, call.identity, command.settings);
    return null;
  },
  *NotifyClientTermination({ group }, { renewals, clients, identity, popper, telemetry }) {
    popper.abandon(({ clientId }) => clientId === identity.clientId);
    telemetry.clientTerminated(identity.clientId);
    if (group?.name) renewals.removeGroup(groupOf(group));
    yield* clients.leave(identity);
    return {};
  },
  *AckMessage({ entries: given = [], ...names }, call) {
    checkEntries('entries', given);
    const outcomes = yield* allSettled(
      given.map(({ receiptHandle }) => settleHandle({ ...names, receiptHandle }, call, { action: 'ack' })),
    );
    const entries = given.map((entry, index) => ({ ...entry, status: statusOf(outcomes[index]) }));
    return { status: overallStatus(entries), entries };
  },
  *ChangeInvisibleDuration(request, call) {
    const delayMs = request.invisibleMs ?? 0;
    return {
      receiptHandle: formatReceipt(
        yield* settleHandle(request, call, { action: 'extend', delayMs, renewId: true }),
        delayMs,
      ),
    };
  },
  *ForwardMessageToDeadLetterQueue(request, call) {
    yield* settleHandle(request, call, { action: 'reject' });
    return {};
  },
  *EndTransaction({ topic, transactionId = '', resolution }, { caller }) {
    if (resolution === RESOLUTION.commit || resolution === RESOLUTION.rollback)
      yield* decide(caller, topicOf(topic), transactionId, resolution === RESOLUTION.commit);
    return {};
  },
  *RecallMessage({ topic, recallHandle = '' }, { caller }) {
    return { messageId: yield* recall(caller, topicOf(topic), recallHandle) };
  },
};
