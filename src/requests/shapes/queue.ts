/** Shapes that the calls for queues share. */
import { isRecord } from '../../base/json.ts';
import type { RecordOrigin } from '../../model/components/plugins.ts';
import { QUEUE_BATCH_MAX } from '../../model/queues/named-queue.ts';
import type { QueueRef } from '../../model/queues/queue.ts';
import { clientId, partitionFields } from './common.ts';
import { anyString, byField, integer, list, oneOf, type Shape, type ShapesOf, structOf } from './shape.ts';

export const batchOf = <T>(item: Shape<T>): Shape<readonly T[]> => list(item, QUEUE_BATCH_MAX);
export const messagesMax = integer(1, QUEUE_BATCH_MAX);

/** Settings in a response are passed through, so that a newer broker can add some. */
export const anyMap = <T>(): Shape<T> => ({
  read: (value, context) => (isRecord(value) ? (value as T) : context.refuse('not a map')),
});

/** Kafka clients can give a share group any printable name. Queues of other protocols cannot be addressed. */
export const queueName = clientId;
export const queue: Shape<QueueRef> = byField(
  'topic',
  structOf({ name: queueName, ...partitionFields }),
  structOf({ name: queueName }),
);

export const originFields: ShapesOf<RecordOrigin> = {
  protocol: oneOf('native', 'kafka', 'mqtt', 'amqp', 'rocketmq', 'broker'),
  user: anyString,
  clientId: anyString,
  address: anyString,
};
