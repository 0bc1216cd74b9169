/** The remoting requests of POP consumers. */
import { invalid } from '../../../src/protocols/rocketmq/errors.ts';
import { Fields } from '../../../src/protocols/rocketmq/fields.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { formatReceipt, groupName, parseReceipt, topicName } from '../../../src/protocols/rocketmq/names.ts';
import { fromRecord } from '../../../src/protocols/rocketmq/records.ts';
import type { Task } from '../../messaging/task.ts';
import { all } from '../outcomes.ts';
import { receiptOf, settle } from '../popping.ts';
import type { Exchange } from './peer.ts';

const POLLING_TIMEOUT = 210;
const FROM_BEGINNING = 0;
const BATCH_ACKS_MAX = 1_024;

export function* pop({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const group = groupName(fields.text('consumerGroup'));
  const topic = yield* caller.topic(topicName(fields.text('topic')), 'read');
  const invisibleTime = fields.count('invisibleTime');
  const deliveries = yield* peer.popper.pop(caller, {
    group,
    topic,
    queueId: fields.int32('queueId'),
    messagesMax: fields.count('maxMsgNums', 0),
    invisibleMs: invisibleTime,
    waitMs: fields.count('pollTime', 0),
    filter: peer.filters.get(fields.text('expType', 'TAG'), fields.text('exp', '')).setting,
    from: fields.int32('initMode', FROM_BEGINNING) === FROM_BEGINNING ? 'begin' : 'last',
    attemptId: fields.text('attemptId', ''),
    ordered: fields.flag('order'),
  });
  const [first] = deliveries;
  const header = { popTime: first?.leaseId ?? caller.now, invisibleTime, reviveQid: 0, restNum: 0 };
  if (first === undefined) return { code: POLLING_TIMEOUT, fields: header };
  const messages = deliveries.map((delivery) =>
    peer.encode(
      topic,
      delivery,
      { ...fromRecord(delivery), reconsumeTimes: delivery.deliveryCount - 1 },
      { POP_CK: formatReceipt(receiptOf(delivery), invisibleTime) },
    ),
  );
  // Without startOffsetInfo, clients replace the handles with their own, which all have the same lease id.
  return {
    fields: { ...header, startOffsetInfo: `0 ${first.partition} ${first.offset}` },
    body: messages.flat(),
  };
}

function* settleOne({ fields, caller }: Exchange, how: Parameters<typeof settle>[4]): Task<number> {
  const topic = yield* caller.topic(topicName(fields.text('topic')), 'read');
  return yield* settle(
    caller,
    groupName(fields.text('consumerGroup')),
    topic,
    parseReceipt(fields.text('extraInfo')),
    how,
  );
}

export function* ack(exchange: Exchange): Task<Outgoing> {
  yield* settleOne(exchange, { action: 'ack' });
  return {};
}

export function* changeInvisibleTime(exchange: Exchange): Task<Outgoing> {
  const invisibleTime = exchange.fields.count('invisibleTime');
  const popTime = yield* settleOne(exchange, { action: 'extend', delayMs: invisibleTime, renewId: true });
  return { fields: { popTime, invisibleTime, reviveQid: 0 } };
}

/** Clients group handles by their first item. That is each message's own offset here, so an entry is one message. */
export function* ackBatch({ body, caller }: Exchange): Task<Outgoing> {
  const entries = Fields.parse(body).objects('acks');
  if (entries.length > BATCH_ACKS_MAX)
    throw invalid(`acks has ${entries.length} items; the limit is ${BATCH_ACKS_MAX}`);
  function* ackEntry(entry: Fields): Task {
    const topic = yield* caller.topic(topicName(entry.text('t')), 'read');
    const receipt = { partition: entry.count('q'), offset: entry.count('so'), leaseId: entry.count('pt') };
    yield* settle(caller, groupName(entry.text('c')), topic, receipt, { action: 'ack' });
  }
  yield* all(entries.map(ackEntry));
  return {};
}
