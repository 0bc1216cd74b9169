/** Bounds the actor messages and the heap allocation of a small Kafka produce request. Neither depends on the machine's speed. */
import test from 'ava';
import { produce } from '../../src/protocols/kafka/calls/produce.ts';
import { NO_UUID } from '../../src/protocols/kafka/codec/reader.ts';
import { smallBatch } from '../support/batches.ts';
import { costOf, startMeasuredNode } from '../support/cost.ts';
import { Wire } from '../support/kafka/wire.ts';
import { callboard } from '../support/node.ts';

const SENDERS = 100;
const PARTITIONS = 50;
const REQUESTS_EACH = 60;

test('a small produce request costs few messages and little memory', async (t) => {
  const node = await startMeasuredNode();
  t.teardown(() => node.dispose());
  await callboard(['topic', 'create', 'costs', '--partitions', String(PARTITIONS)], { server: node.server });
  const wires = await Promise.all(Array.from({ length: SENDERS }, () => Wire.connect(node.kafkaPort)));
  const records = smallBatch(1);
  const send = async (wire: Wire, sender: number): Promise<void> => {
    for (let sent = 0; sent < REQUESTS_EACH; sent++) {
      const partitionData = [{ index: (sender + sent) % PARTITIONS, records }];
      const topicData = [{ name: 'costs', topicId: NO_UUID, partitionData }];
      const response = await wire.request(produce, 9, {
        transactionalId: null,
        acks: -1,
        timeoutMs: 60_000,
        topicData,
      });
      if (response?.responses[0]?.partitionResponses[0]?.errorCode !== 0) throw new Error(JSON.stringify(response));
    }
  };
  const bound = { messages: 0.5, bytes: 4_500 };
  const cost = await costOf(node, SENDERS * REQUESTS_EACH, bound, () => Promise.all(wires.map(send)));
  t.log(cost);
  // A request passes the actors of its shard by calls. The messages are those of the disk writes, which requests share.
  t.true(cost.messages > 0 && cost.messages < bound.messages);
  t.true(cost.bytes > 500 && cost.bytes < bound.bytes);
});
