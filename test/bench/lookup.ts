/**
 * Compares a key lookup with the broker's own scan of the same partition, for unique keys and values of 100 bytes.
 * Usage: `npm run bench -- lookup [--messages N]`.
 */
import { deepEqual } from 'node:assert/strict';
import { stat } from 'node:fs/promises';
import { basename } from 'node:path';
import { parseArgs } from 'node:util';
import { connect } from '../../src/client/index.ts';
import { indexFiles, valuesFound } from '../support/filters/orders.ts';
import { TestNode } from '../support/node.ts';
import { until } from '../support/until.ts';

const count = Number(parseArgs({ options: { messages: { type: 'string', default: '10000000' } } }).values.messages);
const topic = 'orders';
const value = Buffer.alloc(100, 'x');
/** The broker leaves a short tail unindexed. */
const TAIL_MESSAGES = 1_000;
const node = await TestNode.start({ shards: 'default' });
const client = await connect({ server: node.server });

/** Looks up keys from all over the log. */
async function medianMs(lookups: number): Promise<number> {
  const times: number[] = [];
  for (let index = 0; index < lookups; index++) {
    const key = `A-${Math.floor((((index + 1) * 0.618) % 1) * count)}`;
    const start = performance.now();
    deepEqual(await valuesFound(client, { topic, key }), [String(value)]);
    times.push(performance.now() - start);
  }
  return times.sort((a, b) => a - b)[lookups >> 1] as number;
}

try {
  await client.admin().createTopic(topic, { partitions: 1 });
  const producer = client.producer();
  for (let sent = 0; sent < count; sent++)
    while (!producer.sendOneWay({ topic, key: `A-${sent}`, value })) await producer.writable();
  await producer.close();
  const scanMs = await medianMs(3);

  const start = performance.now();
  await client.admin().alterTopic(topic, { settings: { keyIndex: true } });
  const files = (): Promise<string[]> => indexFiles(client, node.data, topic);
  await until(
    'the index',
    async () => (await files()).some((file) => Number(basename(file).split('-')[1]) > count - TAIL_MESSAGES),
    { retryErrors: true },
  );
  const buildSeconds = (performance.now() - start) / 1_000;
  const lookupMs = await medianMs(101);
  let bytes = 0;
  for (const file of await files()) bytes += (await stat(file)).size;
  console.log(
    `index of ${count} messages: built in ${buildSeconds.toFixed(1)} s, ${(bytes / count).toFixed(1)} bytes each`,
  );
  console.log(
    `scan ${scanMs.toFixed(0)} ms, lookup ${lookupMs.toFixed(1)} ms: ${Math.round(scanMs / lookupMs)} x (target 100 x at 10 million)`,
  );
} finally {
  await client.close();
  await node.dispose();
}
