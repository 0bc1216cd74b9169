/** Lookup of messages by key, by the client's message id, and by physical offset. */
import { id, type Offset } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { RocketmqError } from '../../../src/protocols/rocketmq/errors.ts';
import type { Outgoing } from '../../../src/protocols/rocketmq/frame.ts';
import { topicName } from '../../../src/protocols/rocketmq/names.ts';
import { fromRecord } from '../../../src/protocols/rocketmq/records.ts';
import type { FindMessagesReply } from '../../../src/requests/lookup.ts';
import type { Task } from '../../messaging/task.ts';
import { queuesOf } from '../caller.ts';
import type { Exchange } from './peer.ts';

const MESSAGES_MAX = 64;
/** Clients refuse frames above 16 MiB, and the last message may exceed this. */
const RESPONSE_BYTES_MAX = 4 * MIB;

export function* viewMessage({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const { topic, record } = yield* peer.reader.readPhysical(caller, fields.bigint('offset'));
  return { body: peer.encode(topic, record) };
}

export function* queryMessages({ fields, caller, peer }: Exchange): Task<Outgoing> {
  const topic = yield* caller.topic(topicName(fields.text('topic')), 'read');
  const key = fields.text('key');
  const indexType = fields.flag('_UNIQUE_KEY_QUERY') ? 'U' : fields.text('indexType', '') || 'K';
  if (indexType !== 'K' && indexType !== 'U')
    throw new RocketmqError('unsupported', 'indexType must be K (key) or U (message id)');
  const countMax = Math.min(fields.count('maxNum'), MESSAGES_MAX);
  const query = {
    ...(indexType === 'K' ? { key } : { messageId: key }),
    since: Math.max(0, fields.long('beginTimestamp')),
    until: Math.max(0, fields.long('endTimestamp')),
    countMax,
  };
  const found: Uint8Array[] = [];
  let bytes = 0;
  const hasRoom = (): boolean => found.length < countMax && bytes < RESPONSE_BYTES_MAX;
  for (const place of queuesOf(topic))
    for (let offset: Offset | undefined = id<Offset>(0); offset !== undefined && hasRoom(); ) {
      const page: FindMessagesReply = yield* caller.session.call({
        call: 'findMessages',
        ...place,
        ...query,
        ...(offset > 0 && { offset }),
      });
      offset = page.next;
      for (const record of page.messages) {
        if (!hasRoom()) break;
        const message = fromRecord(record);
        // Clients drop results whose KEYS lack the key, as those of other protocols would.
        if (indexType === 'K' && !message.properties.has('KEYS')) message.properties.set('KEYS', key);
        const encoded = peer.encode(topic, record, message);
        found.push(encoded);
        bytes += encoded.length;
      }
    }
  if (found.length === 0) throw new RocketmqError('notFound', 'no message has this key in this time range');
  return { fields: { indexLastUpdateTimestamp: caller.now, indexLastUpdatePhyoffset: 0 }, body: Buffer.concat(found) };
}
