/** Requests that the broker passes on to one consumer, on whichever node and in whichever protocol that is connected. */

import type { Address } from '../../../runtime/actor.ts';
import { quoteShort } from '../../../src/base/text.ts';
import { errorOf, invalid, RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import { encodeFrame, type Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import {
  BROKER_NAME,
  groupName,
  offsetMessageId,
  physicalOffset,
  wireName,
} from '../../../src/protocols/rocketmq/names.ts';
import { ask, type Task } from '../../messaging/task.ts';
import type { Caller } from '../caller.ts';
import { ANSWER_MS_MAX } from '../client-answers.ts';
import type { AskClient, ClientAnswer, ClientAnswered, ClientQuestion } from '../contract.ts';
import { askRegistry } from '../memberships.ts';
import { type Exchange, type Peer, TO_CLIENT } from './peer.ts';

function requireRights(caller: Caller, question: ClientQuestion): void {
  caller.require(question.kind === 'consume' || question.stacks ? 'read' : 'describe', 'group', question.group);
  if (question.kind === 'consume') caller.requireTopic('read', question.topic);
}

function* relay(caller: Caller, question: ClientQuestion): Task<Outgoing> {
  const { session } = caller;
  const { group, clientId } = question;
  const members = yield* askRegistry(session, { type: 'list', roster: `consumer:${group}` });
  requireRights(caller, question);
  const connection = members.find((member) => member.clientId === clientId)?.connection;
  if (connection === undefined)
    throw new RocketmqError('offline', `the consumer ${quoteShort(clientId)} of group ${group} is not online`);
  const { context } = session.connection;
  const deadline = context.monotonic() + 2 * ANSWER_MS_MAX;
  const to = connection as Address<AskClient>;
  const response = yield* ask<AskClient, ClientAnswered>(context, to, { type: 'askClient', question }, deadline);
  if (response.type === 'refused') throw errorOf(response.fault);
  return response.answer;
}

export function* consumerStatus({ fields, caller }: Exchange): Task<Outgoing> {
  const group = groupName(fields.text('consumerGroup'));
  const stacks = fields.flag('jstackEnable');
  const question = { kind: 'status', group, clientId: fields.text('clientId'), stacks } as const;
  requireRights(caller, question);
  const status = yield* relay(caller, question);
  requireRights(caller, question);
  return status;
}

/** Has a consumer process one stored message, and returns its result. The dashboard resends dead letters this way. */
export function* consumeDirectly({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const group = groupName(fields.text('consumerGroup'));
  caller.requireAudited('resendMessage', 'read', 'group', group);
  const msgId = fields.text('msgId');
  if (!/^([\dA-F]{32}|[\dA-F]{56})$/i.test(msgId))
    throw invalid(`msgId must be an offset message id of 32 or 56 hex digits, got ${quoteShort(msgId)}`);
  const found = yield* caller.session.throttled(peer.reader.readPhysical(caller, BigInt(`0x${msgId.slice(-16)}`)));
  const { topic, partition, offset, timestamp, key, value, headers } = found.record;
  const record = { topic, partition, offset, timestamp, key, value, headers };
  return yield* caller.session.holding(
    value?.length ?? 0,
    relay(caller, { kind: 'consume', group, clientId: fields.text('clientId'), topic: found.topic, record }),
  );
}

/** Puts a question to this connection's client. */
export function askClient(peer: Peer, question: ClientQuestion): Task<ClientAnswer> {
  const names = { consumerGroup: wireName(question.group), clientId: question.clientId };
  const ask = (request: Outgoing): Task<ClientAnswer> =>
    peer.answers.ask((opaque) => peer.push(encodeFrame({ opaque, flag: 0, binary: false }, request)));
  if (question.kind === 'status')
    return ask({ code: TO_CLIENT.status, fields: { ...names, jstackEnable: question.stacks } });
  const { topic, record } = question;
  const physical = physicalOffset(topic.partitions[record.partition] ?? 0, record.offset);
  const msgId = offsetMessageId(peer.storeHostHex, physical);
  return ask({
    code: TO_CLIENT.consume,
    fields: { ...names, msgId, brokerName: BROKER_NAME, topic: wireName(topic.name) },
    body: peer.encode(topic, record),
  });
}
