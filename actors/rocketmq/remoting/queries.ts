/** Lookup of messages by key, by the client's message id, and by physical offset. */
import { id, type Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { contentBytes, type PublishedMessage } from '../../../src/model/message.ts';
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { splitPhysicalOffset, topicName } from '../../../src/protocols/rocketmq/names.ts';
import { fromRecord } from '../../../src/protocols/rocketmq/records.ts';
import type { RequestOf } from '../../../src/requests/request.ts';
import type { Task } from '../../messaging/task.ts';
import { type Caller, queuesOf } from '../caller.ts';
import { offsetAt } from '../positions.ts';
import type { Exchange } from './peer.ts';

const MESSAGES_MAX = 64;
/** Clients refuse frames above 16 MiB, and the last message may exceed this. */
const RESPONSE_BYTES_MAX = 4 * MIB;

export function* viewMessage({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const physical = fields.bigint('offset');
  const delayMs = yield* caller.session.readDelay();
  if (delayMs > 0) yield* caller.session.sleep(delayMs);
  const { topic, record } = yield* peer.reader.readPhysical(caller, physical, true);
  // The request layer has charged a delayed message.
  if (!splitPhysicalOffset(physical).isWaiting) caller.session.quotas?.chargeRead(contentBytes(record));
  return { body: peer.encode(topic, record, fromRecord(record), {}, physical) };
}

/** Keeps the newest messages that fit a response. Both lists are oldest first. */
function newestOf(messages: readonly PublishedMessage[], countMax: number): PublishedMessage[] {
  let first = messages.length;
  for (let bytes = 0; first > 0 && messages.length - first < countMax && bytes < RESPONSE_BYTES_MAX; )
    bytes += contentBytes(messages[--first] as PublishedMessage);
  return messages.slice(first);
}

/** The newest matches from offset `from` to before `to`. Searches only go forward, so a longer range is halved. */
function* searchBack(
  caller: Caller,
  query: RequestOf<'findMessages'>,
  from: number,
  to: number,
): Task<PublishedMessage[]> {
  const { messages, next = to } = yield* caller.session.call({
    ...query,
    ...(from > 0 && { offset: id<Offset>(from) }),
  });
  const isFull = (list: readonly PublishedMessage[]): boolean =>
    list.length >= query.countMax || list.reduce((bytes, one) => bytes + contentBytes(one), 0) >= RESPONSE_BYTES_MAX;
  const middle = Math.floor((next + to) / 2);
  let later = middle < to && next < to ? yield* searchBack(caller, query, middle, to) : [];
  if (next < middle && !isFull(later)) later = [...(yield* searchBack(caller, query, next, middle)), ...later];
  return newestOf([...messages.filter(({ offset }) => offset < to), ...later], query.countMax);
}

/** As in RocketMQ, the newest matches are returned, oldest first. */
export function* queryMessages({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const topic = yield* caller.topic(topicName(fields.text('topic')), 'read');
  const key = fields.text('key');
  const indexType = fields.flag('_UNIQUE_KEY_QUERY') ? 'U' : fields.text('indexType', '') || 'K';
  if (indexType !== 'K' && indexType !== 'U')
    throw new RocketmqError('unsupported', 'indexType must be K (key) or U (message id)');
  const query = {
    call: 'findMessages',
    ...(indexType === 'K' ? { key } : { messageId: key }),
    since: Math.max(0, fields.long('beginTimestamp')),
    until: Math.max(0, fields.long('endTimestamp')),
    countMax: Math.min(fields.count('maxNum', 0) || MESSAGES_MAX, MESSAGES_MAX),
  } as const;
  let found: PublishedMessage[] = [];
  for (const topicPartition of queuesOf(topic)) {
    const more = yield* searchBack(
      caller,
      { ...query, ...topicPartition },
      0,
      yield* offsetAt(caller, topicPartition, 'end'),
    );
    found = newestOf(
      [...found, ...more].sort((a, b) => a.timestamp - b.timestamp),
      query.countMax,
    );
  }
  caller.requireTopic('read', topic);
  if (found.length === 0) throw new RocketmqError('notFound', 'no message has this key in this time range');
  const encoded = found.map((record) => {
    const message = fromRecord(record);
    // Clients drop results whose KEYS lack the key, as those of other protocols would.
    if (indexType === 'K' && !message.properties.has('KEYS')) message.properties.set('KEYS', key);
    return peer.encode(topic, record, message);
  });
  return {
    fields: { indexLastUpdateTimestamp: caller.now, indexLastUpdatePhyoffset: 0 },
    body: encoded.flat(),
  };
}
