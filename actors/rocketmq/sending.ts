/** Sends and recalls messages, for remoting and gRPC. */
import type { NewMessage, PublishOutcome } from '../../src/model/message.ts';
import { parseHandle, type ScheduleHandle } from '../../src/model/queues/schedule.ts';
import type { Topic } from '../../src/model/topics/topic.ts';
import { invalid, RocketmqError, succeeded } from '../../src/protocols/rocketmq/errors.ts';
import { parseInteger } from '../../src/protocols/rocketmq/fields.ts';
import { messageTypeOf } from '../../src/protocols/rocketmq/grpc/messages.ts';
import { formatRecallHandle, parseRecallHandle } from '../../src/protocols/rocketmq/names.ts';
import { checkProperties, type RocketMessage, toRecord } from '../../src/protocols/rocketmq/records.ts';
import type { TopicIdPartition } from '../../src/requests/topic-id-partition.ts';
import type { Task } from '../messaging/task.ts';
import { type Caller, queueOf, rightsOf } from './caller.ts';
import { PERM, topicConfig } from './configs.ts';

export type AddressedMessage = NewMessage & TopicIdPartition;

/** Levels count from 1, and those beyond the list mean its last delay. */
export const delayAt = (delaysMs: readonly number[], level: number): number =>
  delaysMs[Math.min(level, delaysMs.length) - 1] ?? 0;

function dueTimeOf(caller: Caller, { properties }: RocketMessage): { deliverAt?: number; isDate?: true } {
  const number = (name: string): number => parseInteger(name, properties.get(name) ?? '', -1, 2 ** 47);
  if (properties.has('DELAY') && number('DELAY') > 0)
    return { deliverAt: caller.now + delayAt(caller.session.options.delayLevelsMs, number('DELAY')) };
  if (properties.has('TIMER_DELAY_SEC')) return { deliverAt: caller.now + 1_000 * number('TIMER_DELAY_SEC') };
  if (properties.has('TIMER_DELAY_MS')) return { deliverAt: caller.now + number('TIMER_DELAY_MS') };
  return properties.has('TIMER_DELIVER_MS') ? { deliverAt: number('TIMER_DELIVER_MS'), isDate: true } : {};
}

export function checkBodySize(caller: Caller, bytes: number): void {
  const { bodyBytesMax } = caller.session.options;
  if (bytes <= bodyBytesMax) return;
  const message = `the body has ${bytes} bytes; the limit is ${bodyBytesMax}`;
  caller.refused('', { code: 'BATCH_TOO_LARGE', message });
  throw new RocketmqError('tooLarge', message);
}

export function requireWritePerm(caller: Caller, topic: Topic): void {
  if ((topicConfig(caller, topic).perm & PERM.write) !== 0) return;
  const message = `the perm of topic ${topic.name} does not allow writing`;
  caller.refused(topic.name, { code: 'TOPIC_DENIED', message });
  throw new RocketmqError('forbidden', message);
}

/** Validates the messages of one send, and converts them to records. A negative `queueId` leaves the choice to the broker. */
export function address(
  caller: Caller,
  topic: Topic,
  queueId: number,
  messages: readonly RocketMessage[],
): AddressedMessage[] {
  requireWritePerm(caller, topic);
  const { writeQueueNums } = topicConfig(caller, topic);
  if (writeQueueNums === 0 && queueId < 0)
    throw new RocketmqError('forbidden', `topic ${topic.name} has no write queues`);
  const { partition } = queueOf(topic, queueId < 0 ? caller.now % writeQueueNums : queueId);
  return messages.map((message) => {
    checkProperties(message);
    const { deliverAt, isDate = false } = dueTimeOf(caller, message);
    if (deliverAt !== undefined) message.properties.set('TIMER_DELIVER_MS', String(deliverAt));
    if (messageTypeOf(message) === 'TRANSACTION' && ((deliverAt ?? 0) > caller.now || messages.length > 1))
      throw new RocketmqError('wrongType', 'a transactional message cannot be delayed or batched');
    const { key, value, headers } = toRecord(message);
    const record = { topic: topic.id, partition, key, value, headers };
    const { time } = caller.session.connection.context;
    if (deliverAt === undefined || deliverAt <= (isDate ? time.dateNow() : caller.now)) return record;
    return { ...record, deliverAt, isDate, delegation: caller.delegation(rightsOf('write', 'topic', topic.name)) };
  });
}

/** A delayed message has no offset yet, and reports 0. */
export function sendResultOf(
  topic: Topic,
  message: RocketMessage,
  outcome: PublishOutcome | undefined,
): { offset: number; recallHandle?: string; waiting?: ScheduleHandle } {
  const stored = succeeded(outcome);
  if ('offset' in stored) return { offset: stored.offset };
  const messageId = message.properties.get('UNIQ_KEY') ?? stored.handle;
  const waiting = parseHandle(stored.handle) as ScheduleHandle;
  return { offset: 0, recallHandle: formatRecallHandle(topic.name, messageId, waiting), waiting };
}

/** Returns the id of the recalled message. */
export function* recall(caller: Caller, name: string, recallHandle: string): Task<string> {
  const topic = yield* caller.topic(name, 'write');
  const { handle, messageId } = parseRecallHandle(recallHandle);
  if (handle.topic !== topic.id) throw invalid(`the recall handle does not belong to topic ${name}`);
  yield* caller.call({ call: 'cancelScheduled', ...handle });
  return messageId;
}
