/**
 * The remoting form of transactional messages. Clients identify one by two numbers: its commit log offset, which here
 * names the topic and queue, and its queue offset, which is the scheduler's id.
 */

import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { encodeMessage } from '../../../src/protocols/rocketmq/messages.ts';
import { groupName, offsetMessageId, TRACING, wireName } from '../../../src/protocols/rocketmq/names.ts';
import type { RocketMessage } from '../../../src/protocols/rocketmq/records.ts';
import type { HalfMessageId } from '../../../src/requests/calls/scheduling.ts';
import type { Task } from '../../messaging/task.ts';
import type { AddressedMessage } from '../sending.ts';
import { decide, prepare, transactionIdOf } from '../transactions.ts';
import { type Exchange, oneWayFrame, TO_CLIENT } from './peer.ts';

const DECISION = { commit: 8, rollback: 12 } as const;
/** More than a topic can have. */
const QUEUES = 2 ** 14;

const commitLogOffsetOf = ({ topic, partition }: HalfMessageId): bigint => BigInt(topic * QUEUES + partition);

export function* sendHalf(
  exchange: Exchange,
  group: string,
  message: RocketMessage,
  record: AddressedMessage,
): Task<Outgoing> {
  // Before the wait, during which the producer may unregister.
  answerChecks(exchange, group);
  const { half, transactionId } = yield* prepare(exchange.caller, group, message, record);
  const msgId = offsetMessageId(exchange.peer.storeHostHex, commitLogOffsetOf(half));
  return {
    fields: {
      ...TRACING,
      msgId,
      queueId: half.partition,
      queueOffset: half.id,
      transactionId: message.properties.get('UNIQ_KEY') ?? transactionId,
    },
  };
}

export function* endTransaction({ fields, caller }: Exchange): Task<Outgoing> {
  const decision = fields.int32('commitOrRollback');
  const place = fields.count('commitLogOffset');
  const transactionId = transactionIdOf({
    topic: Math.floor(place / QUEUES),
    partition: place % QUEUES,
    id: fields.count('tranStateTableOffset'),
  });
  if (decision === DECISION.commit || decision === DECISION.rollback)
    yield* decide(caller, groupName(fields.text('producerGroup')), transactionId, decision === DECISION.commit);
  return {};
}

export function answerChecks({ caller, peer }: Exchange, group: string): void {
  const { session, storeHostHex } = peer;
  peer.checkBacks.start(caller, group, ({ half, message, topicName }) => {
    const topic = wireName(topicName);
    const physical = commitLogOffsetOf(half);
    const offsetMsgId = offsetMessageId(storeHostHex, physical);
    const msgId = message.properties.get('UNIQ_KEY') ?? offsetMsgId;
    const body = encodeMessage(message, {
      topic,
      queueId: half.partition,
      offset: half.id,
      physical,
      storedAt: message.bornAt,
      storeHostHex,
      bodyCrc: session.tools.crc32(message.body),
      added: { PGROUP: wireName(group) },
    });
    const fields = {
      topic,
      tranStateTableOffset: half.id,
      commitLogOffset: String(physical),
      msgId,
      transactionId: msgId,
      offsetMsgId,
    };
    session.send(oneWayFrame({ code: TO_CLIENT.checkTransaction, fields, body }));
  });
}
