/** Sample messages and shorthands for the tests of filters, half messages and lookups. */
import { readdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { Client, FindOptions, ProducerOptions } from '../../../src/client/index.ts';

export const START = Date.now() - 60_000;

export const range = (from: number, to: number, step = 1): number[] =>
  Array.from({ length: Math.ceil((to - from) / step) }, (_, index) => from + index * step);

/** Every tenth order is tagged `paid`, and keys repeat every thousand. */
export async function sendOrders(
  client: Client,
  topic: string,
  numbers: number[],
  options: ProducerOptions = {},
): Promise<void> {
  const producer = client.producer(options);
  for (const at of range(0, numbers.length, 250))
    await producer.sendBatch(
      numbers.slice(at, at + 250).map((n) => ({
        topic,
        key: `k${n % 1_000}`,
        value: String(n).padEnd(400),
        timestamp: START + n,
        headers: { n: String(n), tag: n % 10 === 0 ? 'paid' : 'new', keys: `all o${n}`, 'message-id': `m${n}` },
      })),
    );
  await producer.close();
}

export async function valuesFound(client: Client, options: FindOptions): Promise<string[]> {
  const values: string[] = [];
  for await (const message of client.find(options)) values.push(String(message.text()).trim());
  return values;
}

/** The index files of a topic's first partition. */
export async function indexFiles(client: Client, data: string, name: string): Promise<string[]> {
  const { topic } = await client.call({ call: 'describeTopic', name });
  const folder = join(data, 'partitions', String(topic.partitions[0]));
  return (await readdir(folder)).filter((file) => file.endsWith('.keys')).map((file) => join(folder, file));
}
