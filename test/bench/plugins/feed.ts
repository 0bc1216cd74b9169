/** Feeds a counting program through the Kafka protocol, with prepared batches, and checks the counts that it commits. */
import { EventEmitter, once } from 'node:events';
import { fileURLToPath } from 'node:url';
import kafkajs from 'kafkajs';
import { crc32c } from '../../../src/client/checksum.ts';
import { connect } from '../../../src/client/index.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { TestNode } from '../../support/node.ts';

export const PARTITIONS = 4;
/** So many of the last keys report their counts, which covers every pair of partitions in a repartition. */
export const SAMPLED = 1_000;
const BATCH_RECORDS = 1_000;
const VALUE = Buffer.alloc(100, 'x');
const ROUND_MS_MAX = 600_000;

/** Starts a node with a plugin of the folder `programs`, and its topics. */
export async function startProgram(name: string, shards: number | 'default' = 'default'): Promise<TestNode> {
  const file = fileURLToPath(new URL(`./programs/${name}.ts`, import.meta.url));
  const node = await TestNode.start({ shards, flags: ['--plugins', file] });
  await using client = await connect({ server: node.server });
  await client.admin().createTopic('events', { partitions: PARTITIONS });
  await client.admin().createTopic('counts', { partitions: 1 });
  return node;
}

/** One message for each key from `first` up to `end`. An empty value asks for the count. */
function* batchesOf(partition: number, first: number, end: number, asks: boolean): Generator<Uint8Array> {
  for (let key = first + partition; key < end; ) {
    const builder = new BatchBuilder();
    for (; key < end && builder.count < BATCH_RECORDS; key += PARTITIONS)
      builder.add(Date.now(), `device-${key}`, asks && key >= end - SAMPLED ? '' : VALUE);
    yield builder.finish(crc32c);
  }
}

export class Feed {
  readonly #port: number;
  readonly #consumer: kafkajs.Consumer;
  readonly #events = new EventEmitter();
  #expected = 0;
  #missing = 0;

  constructor(port: number) {
    this.#port = port;
    const kafka = new kafkajs.Kafka({ brokers: [`127.0.0.1:${port}`], logLevel: kafkajs.logLevel.NOTHING });
    this.#consumer = kafka.consumer({ groupId: 'bench', maxWaitTimeInMs: 500 });
  }

  async start(): Promise<this> {
    await this.#consumer.subscribe({ topic: 'counts', fromBeginning: true });
    await this.#consumer.run({
      eachMessage: async ({ message: { key, value } }) => {
        if (Number(value) !== this.#expected)
          this.#events.emit('error', new Error(`${key} has the count ${value}, not ${this.#expected}`));
        else if (--this.#missing === 0) this.#events.emit('counted');
      },
    });
    return this;
  }

  /** Sends `passes` messages for each key. Returns the seconds from the first send until the counts are committed. */
  async round(first: number, end: number, passes: number): Promise<number> {
    const partitions = Array.from({ length: PARTITIONS }, (_, index) =>
      Array.from({ length: passes }, (_, pass) => [...batchesOf(index, first, end, pass === passes - 1)]).flat(),
    );
    this.#expected += passes;
    this.#missing = SAMPLED;
    const start = performance.now();
    const counted = once(this.#events, 'counted', { signal: AbortSignal.timeout(ROUND_MS_MAX) });
    await Promise.all([counted, ...partitions.map((batches, index) => this.#send(index, batches))]);
    return (performance.now() - start) / 1_000;
  }

  async #send(index: number, batches: readonly Uint8Array[]): Promise<void> {
    const wire = await Wire.connect(this.#port);
    for (const records of batches) {
      const topicData = [{ name: 'events', topicId: NO_UUID, partitionData: [{ index, records }] }];
      const response = await wire.request(produce, 9, {
        transactionalId: null,
        acks: -1,
        timeoutMs: 30_000,
        topicData,
      });
      const code = response?.responses[0]?.partitionResponses[0]?.errorCode;
      if (code !== 0) throw new Error(`a batch was refused with the error code ${code}`);
    }
    wire.end();
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#consumer.disconnect();
  }
}
