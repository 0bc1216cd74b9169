/** A standalone node on a store, and helpers that fill and check topics. */
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import kafkajs from 'kafkajs';
import { type Client, connect } from '../../../src/client/index.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import type { Settings } from '../../../src/settings/settings.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { TestNode } from '../../../src/testing/test-node.ts';
import { temporaryFolder } from '../object-stores.ts';
import { shardsOr } from '../shards.ts';
import { takeSlots } from '../slots.ts';
import { until } from '../until.ts';

export const TIERED = { tiered: true, segmentBytes: MIB, localRetentionBytes: 0 };
export const VALUE_BYTES = 32 * KIB;
export const FIRST_TIME = Date.now() - 3_600_000;

/** Not valid UTF-8. */
export const contentOf = (number: number): Buffer => Buffer.alloc(VALUE_BYTES, `${number}\xff`, 'latin1');
export const range = (from: number, to: number): number[] =>
  Array.from({ length: to - from }, (_, index) => from + index);
export const numbered = (topic: string, number: number) => ({
  topic,
  key: `key-${number}`,
  value: contentOf(number),
  timestamp: FIRST_TIME + number,
});

export async function fill(client: Client, topic: string, from: number, to: number): Promise<void> {
  const producer = client.producer();
  for (let first = from; first < to; first += 10)
    await producer.sendBatch(range(first, Math.min(to, first + 10)).map((number) => numbered(topic, number)));
  await producer.close();
}

/** Returns the numbers of the messages up to `last`, with -1 for a wrong value. */
export async function readThrough(client: Client, topic: string, last: number, offset?: number): Promise<number[]> {
  const numbers: number[] = [];
  const reader = client.reader({ topic, from: offset === undefined ? 'begin' : { offset } });
  try {
    for await (const { key, value } of reader) {
      const number = Number(String(key).slice('key-'.length));
      numbers.push(value?.equals(contentOf(number)) ? number : -1);
      if (number === last) break;
    }
  } finally {
    await reader.close();
  }
  return numbers;
}

export async function describe(client: Client, topic: string) {
  const [partition] = (await client.admin().describeTopic(topic)).partitions;
  if (partition === undefined || 'fault' in partition) throw new Error(JSON.stringify(partition));
  return partition;
}

export const offloaded = (client: Client, topic: string, bytesMax = 1.5 * MIB): Promise<unknown> =>
  until(`${topic} to leave the disk`, async () => (await describe(client, topic)).bytes <= bytesMax, {
    retryErrors: true,
    timeoutMs: 400_000,
  });

export async function startBroker(settings: Partial<Settings>) {
  const data = temporaryFolder();
  const port = await freePorts(3);
  const node = new TestNode(1, {
    data,
    shards: shardsOr(1),
    'topics.partitions': 1,
    'native.port': port,
    'kafka.port': port + 1,
    'admin.port': port + 2,
    ...settings,
  });
  const release = await takeSlots(1);
  const stop = async (): Promise<void> => {
    await node.kill();
    release();
    rmSync(data, { recursive: true, force: true });
  };
  await node.start().catch((error) => stop().then(() => Promise.reject(error)));
  const client = await connect({ server: node.server });
  const launcher = join(import.meta.dirname, '../../../bin/callboard.js');
  return {
    node,
    data,
    client,
    kafka: new kafkajs.Kafka({ brokers: [node.broker], logLevel: kafkajs.logLevel.NOTHING }),
    archive: async (...args: string[]) =>
      (
        await promisify(execFile)(process.execPath, [launcher, 'archive', ...args, '--admin', node.adminUrl], {
          encoding: 'buffer',
        })
      ).stdout,
    stop: () => client.close().finally(stop),
  };
}

export type Broker = Awaited<ReturnType<typeof startBroker>>;
