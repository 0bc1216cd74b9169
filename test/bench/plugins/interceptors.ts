/** Measures records of 100 bytes per second through an interceptor. */
import { fileURLToPath } from 'node:url';
import { connect } from '../../../src/client/index.ts';
import { TestNode } from '../../support/node.ts';

const SENDERS = 4;

export async function measureInterceptors(durationMs: number): Promise<void> {
  const node = await TestNode.start({
    shards: 'default',
    flags: ['--plugins', fileURLToPath(new URL('./programs/pass-through.ts', import.meta.url))],
  });
  try {
    await using client = await connect({ server: node.server });
    const producer = client.producer();
    for (const topic of ['no-plugin', 'pass-through', 'rewrite']) {
      const messages = Array.from({ length: 2_000 }, () => ({ topic, value: Buffer.alloc(100, 'x') }));
      await producer.sendBatch(messages);
      const start = performance.now();
      let acknowledged = 0;
      const send = async (): Promise<void> => {
        for (; performance.now() - start < durationMs; acknowledged += messages.length)
          await producer.sendBatch(messages);
      };
      await Promise.all(Array.from({ length: SENDERS }, send));
      const rate = Math.round((1_000 * acknowledged) / (performance.now() - start));
      console.log(`${topic.padEnd(14)}${rate.toLocaleString('en')} records/s`);
    }
  } finally {
    await node.dispose();
  }
}
