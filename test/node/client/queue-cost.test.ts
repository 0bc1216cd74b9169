/** Bounds the actor messages and allocations of a queued message on a real node, from its batch to its ack. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { costOf, startMeasuredNode } from '../../support/cost.ts';

const BATCH = 500;
const BATCHES = 10;

const node = await startMeasuredNode();
const client = await connect({ server: node.server });

test.after.always(() => client.close().finally(() => node.dispose()));

for (const [kind, settings, bytesMax] of [
  ['partition', {}, 3_500],
  ['indexed', { lengthMax: 1_000_000 }, 4_500],
] as const)
  test.serial(`${kind} queue`, async (t) => {
    await client.admin().createTopic(kind, { partitions: 1 });
    const producer = client.producer();
    const queue = client.queue({ queue: kind, topics: kind, prefetch: BATCH, settings });
    await queue.receive({ waitMs: 1 });
    const batch = Array.from({ length: BATCH }, () => ({ topic: kind, value: 'x'.repeat(100) }));
    const bound = { messages: 0.1, bytes: bytesMax };
    const { messages, bytes } = await costOf(node, BATCH * BATCHES, bound, async () => {
      for (let sent = 0; sent < BATCHES; sent++) {
        await producer.sendBatch(batch);
        for (let missing = BATCH; missing > 0; ) {
          const received = await queue.receive();
          await Promise.all(received.map((message) => message.ack()));
          missing -= received.length;
        }
      }
    });
    t.log(`${messages.toFixed(3)} actor messages and ${Math.round(bytes)} bytes per message`);
    t.true(messages <= bound.messages, `${messages} actor messages`);
    t.true(bytes <= bytesMax, `${bytes} bytes`);
  });
