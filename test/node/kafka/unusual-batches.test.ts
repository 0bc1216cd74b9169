/** Batches with unusual timestamps, headers or sizes, sent over the Kafka protocol. */

import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { MIB } from '../../../src/model/limits.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { CODECS, readBaseTimestamp, readMaxTimestamp } from '../../../src/records/batch.ts';
import { checkBatch } from '../../../src/records/batch-check.ts';
import { datedBatch } from '../../support/batches.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { append, fetched, newName } from '../../support/kafka/requests.ts';
import type { Wire } from '../../support/kafka/wire.ts';

const own = inProcessNode({ 'topics.engine': 'local', memory: 320 * MIB });
const { wire } = own;
const COMPACTED = { 'cleanup.policy': 'compact' };

async function createTopic(client: Wire, config: Readonly<Record<string, string>> = {}): Promise<string> {
  const name = newName();
  const configs = Object.entries(config).map(([key, value]) => ({ name: key, value }));
  const topics = [{ name, numPartitions: 1, replicationFactor: -1, assignments: [], configs }];
  const response = await client.request(createTopics, 7, { topics, timeoutMs: 60_000, validateOnly: false });
  if (response?.topics[0]?.errorCode !== errors.NONE) throw new Error(`${response?.topics[0]?.errorMessage}`);
  return name;
}

const firstBatch = async (client: Wire, topic: string): Promise<Uint8Array> =>
  (await fetched(client, topic, [{ partition: 0, fetchOffset: 0 }])).parts[0]?.records ?? new Uint8Array(0);

for (const codec of CODECS) {
  test(`${codec}: a wrong max timestamp is corrected, and lookups by time find the record`, async (t) => {
    const now = Date.now();
    for (const config of [{}, COMPACTED])
      for (const max of [-1, now, now + 900]) {
        const client = await wire(t);
        const name = await createTopic(client, config);
        t.like(await append(client, name, datedBatch(now, [0, 20, 10], { codec, max })), { errorCode: errors.NONE });
        const stored = await firstBatch(client, name);
        t.is(Number(readMaxTimestamp(stored)), now + 20);
        t.is(checkBatch(stored, crc32c), null);
        const topics = [{ name, partitions: [{ partitionIndex: 0, timestamp: now + 15 }] }];
        const response = await client.request(listOffsets, 9, { replicaId: -1, isolationLevel: 0, topics });
        t.like(response?.topics[0]?.partitions[0], { offset: 1, timestamp: now + 20 });
      }
  });

  test(`${codec}: timestamps before 1970 are stored, and those beyond 2^53 get INVALID_TIMESTAMP`, async (t) => {
    const client = await wire(t);
    const topic = await createTopic(client);
    const nanoseconds = datedBatch(Date.now() * 1e6, [0], { codec });
    const hidden = datedBatch(Date.now(), [0, Number.MAX_SAFE_INTEGER], { codec, max: -1 });
    for (const batch of [nanoseconds, hidden])
      t.like(await append(client, topic, batch), { errorCode: errors.INVALID_TIMESTAMP });
    const past = Date.parse('1969-07-20');
    t.like(await append(client, topic, datedBatch(past, [0], { codec })), { errorCode: errors.NONE, baseOffset: 0 });
    t.is(Number(readBaseTimestamp(await firstBatch(client, topic))), past);
  });

  test(`${codec}: timestamps that the broker replaces may have any value`, async (t) => {
    const client = await wire(t);
    const now = Date.now();
    const corrected = await createTopic(client);
    t.like(await append(client, corrected, datedBatch(now, [0, 5], { codec, max: 2 ** 62 })), { errorCode: 0 });
    t.is(Number(readMaxTimestamp(await firstBatch(client, corrected))), now + 5);
    const native = await connect({ server: own.node.native });
    t.teardown(() => native.close());
    for (const config of [{}, { ...COMPACTED, 'compression.type': 'gzip' }]) {
      const topic = await createTopic(client, { ...config, 'message.timestamp.type': 'LogAppendTime' });
      const times: unknown[] = [];
      for (const batch of [datedBatch(now * 1e6, [0], { codec }), datedBatch(now, [0, 2 ** 53 - 1], { codec })])
        times.push((await append(client, topic, batch))?.logAppendTimeMs);
      const reader = native.reader({ topic, from: 'begin' });
      const read: unknown[] = [];
      while (read.length < 3) read.push(...(await reader.poll()).map(({ timestamp }) => timestamp));
      t.deepEqual(read, [...times, times[1]]);
    }
  });
}

test('a malformed batch with a valid checksum gets an error that clients do not retry', async (t) => {
  const client = await wire(t);
  const batch = Buffer.from(datedBatch(Date.now()));
  batch.writeInt32BE(7, 57);
  batch.writeUInt32BE(crc32c(batch.subarray(21)), 17);
  t.like(await append(client, await createTopic(client), batch), { errorCode: errors.INVALID_RECORD });
});

test('the size limit applies to the compressed batch', async (t) => {
  const client = await wire(t);
  const batch = datedBatch(Date.now(), [0], { codec: 'gzip', value: new Uint8Array(10 * MIB) });
  for (const config of [COMPACTED, { 'compression.type': 'zstd' }])
    t.like(await append(client, await createTopic(client, config), batch), { errorCode: errors.NONE });
});

// Serial: the batch fills the shard's queue for starting partitions, which would give other tests a retriable error.
test.serial('max.message.bytes may exceed the frame limit, as far as memory allows', async (t) => {
  const client = await wire(t);
  const topic = await createTopic(client, { 'max.message.bytes': `${100 * MIB}` });
  const batch = datedBatch(Date.now(), [0], { value: new Uint8Array(17 * MIB) });
  t.like(await append(client, topic, batch), { errorCode: errors.NONE });
  t.is(Buffer.compare((await firstBatch(client, topic)).subarray(16), batch.subarray(16)), 0);
  const tooLarge = datedBatch(Date.now(), [0], { value: new Uint8Array(30 * MIB) });
  t.like(await append(client, topic, tooLarge), { errorCode: errors.MESSAGE_TOO_LARGE });
});
