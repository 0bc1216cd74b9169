/** Dead letters on three real nodes, each of which is killed while messages are being rejected. */

import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { startCluster } from '../../support/start.ts';

const MESSAGES = 2_000;
const KILL_EVERY = MESSAGES / 4;

// The queue simulation checks the same in every run, at a fraction of the cost.
test('dead letters arrive exactly once across failovers', async (t) => {
  t.timeout(300_000);
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const client = await connect({ servers: cluster.servers });
  t.teardown(() => client.close());
  const values = Array.from({ length: MESSAGES }, (_, index) => String(index));
  const producer = client.producer();
  await client.admin().createTopic('orders', { partitions: 3 });
  await Promise.all(values.map((value) => producer.send({ topic: 'orders', key: value, value })));

  const worker = client.queue({ queue: 'work', topics: 'orders', prefetch: 100, settings: { leaseMs: 3_000 } });
  const victims = [1, 2, 3];
  for (let sinceKill = 0; victims.length > 0; ) {
    const messages = await worker.receive({ waitMs: 1_000 });
    // A reject that is resent after a failover may find its lease ended.
    await Promise.allSettled(messages.map((message) => message.reject('unwanted')));
    sinceKill += messages.length;
    if (sinceKill < KILL_EVERY) continue;
    sinceKill = 0;
    const victim = victims.shift() as number;
    await cluster.kill(victim);
    await cluster.restart(victim);
  }
  let dead: string[] = [];
  while (new Set(dead).size < MESSAGES) {
    const messages = await worker.receive({ waitMs: 500 });
    await Promise.allSettled(messages.map((message) => message.reject('unwanted')));
    if (messages.length > 0) continue;
    const letters = await client.admin().deadLetters.list('work', { limit: 2 * MESSAGES });
    dead = letters.map(({ message }) => String(message.text()));
  }
  t.deepEqual(dead.sort(), values.sort());
});
