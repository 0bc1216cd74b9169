/** Whose `x-death` a record has, however it is read. */
import test from 'ava';
import { copyMessage, decodeSpan, relocatedHeaders } from '../../../../src/core/delivery/record-decoding.ts';
import { FIRST_SCHEDULER_PARTITION, FIRST_USER_PARTITION, id } from '../../../../src/model/ids.ts';
import type { StoredMessage } from '../../../../src/model/message.ts';
import { coordinatorOfScope, RELOCATION_LOG } from '../../../../src/model/queues/queue.ts';
import { brokerProducerId } from '../../../../src/model/topics/broker-producer.ts';
import { recordDeath, skipsQueue, withHistoryMarked } from '../../../../src/protocols/amqp/deaths.ts';
import { tableOf } from '../../../../src/protocols/amqp/properties.ts';
import { asArray, asInteger, asTable } from '../../../../src/protocols/amqp/table.ts';
import { NO_PRODUCER, stampProducer } from '../../../../src/records/batch.ts';
import { BatchBuilder } from '../../../../src/records/batch-builder.ts';
import type { RecordHeader } from '../../../../src/records/record.ts';

const topics = new Map();
const DEATH = { queue: 'q', reason: 'expired', exchange: '', routingKey: '', replacesKey: false, now: 0 } as const;

function stored(headers: RecordHeader[], producer: number, log: number = FIRST_USER_PARTITION) {
  const builder = new BatchBuilder();
  builder.add(0, null, null, headers);
  const bytes = builder.finish(() => 0);
  stampProducer(bytes, { producerId: producer as never, producerEpoch: id(0), baseSequence: 0 }, () => 0);
  const read = { log: id<never>(log), topic: id<never>(1), partition: id<never>(0), first: 0, bytes, aborted: [] };
  return [decodeSpan(read).messages[0], copyMessage(read)] as [StoredMessage, StoredMessage];
}

const relocated = (message: StoredMessage) =>
  stored(relocatedHeaders(withHistoryMarked(message, topics)), NO_PRODUCER, RELOCATION_LOG);

for (const [writer, producer, isHistory] of [
  ['a queue coordinator', brokerProducerId(coordinatorOfScope('/')), true],
  ['the scheduler', brokerProducerId(id(FIRST_SCHEDULER_PARTITION)), false],
  ['an idempotent producer', 7, false],
  ['a plain producer', NO_PRODUCER, false],
] as const)
  test(`x-death from ${writer} ${isHistory ? 'counts on' : 'starts again'}, also in a copied or relocated record`, (t) => {
    const letters = stored(recordDeath(stored([], NO_PRODUCER)[0], topics, DEATH), producer);
    const once = letters.flatMap(relocated);
    for (const message of [...letters, ...once, ...once.flatMap(relocated)]) {
      const [latest] = asArray(tableOf(recordDeath(message, topics, DEATH)).get('x-death'));
      t.is(asInteger(asTable(latest).get('count')), isHistory ? 2 : 1);
      t.is(skipsQueue(message, 'q', topics), isHistory);
    }
  });
