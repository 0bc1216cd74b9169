/** Record batches with a false length, count, checksum, magic byte or control flag. */

import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import type { FaultCode } from '../../../src/model/faults.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { codeOf, type Fields, partsOf, RawClient, type RawResponse } from '../../support/attacks/raw-client.ts';
import { attacks, SMALL, type Target, targetOf } from '../../support/attacks/target.ts';
import { smallBatch } from '../../support/batches.ts';

const target = targetOf(test);

/** Returns the id of the canary client's topic. The canary would notice a batch that was wrongly stored there. */
async function canaryTopic(client: RawClient): Promise<number> {
  const { fields } = await client.request('resolve', { names: ['honest'], create: false });
  const [first] = fields.topics as readonly { readonly topic: { readonly id: number } }[];
  return first?.topic.id ?? -1;
}

function produce(client: RawClient, topic: number, batch: Uint8Array, length = batch.length): Promise<RawResponse> {
  const parts = [{ topic, partition: 0, length }];
  return client.request('produce', { acks: 'all', timeoutMs: 60_000, parts }, batch);
}

/** Returns a modified batch with a recomputed checksum. */
function changed(change: (bytes: Buffer) => void, records = 3): Buffer {
  const bytes = Buffer.from(smallBatch(records));
  change(bytes);
  bytes.writeUInt32BE(crc32c(bytes.subarray(21)), 17);
  return bytes;
}

const CORRUPT = /^CORRUPT_BATCH$/;
const UNSUPPORTED = /^UNSUPPORTED_BATCH$/;
/** Batch header offsets: length 8, magic 16, CRC 17, attributes 21, last offset delta 23, count 57, records 61. */
const malformed: readonly (readonly [string, Buffer, RegExp])[] = [
  ['length too large', changed((bytes) => bytes.writeInt32BE(bytes.length, 8)), CORRUPT],
  ['length too small', changed((bytes) => bytes.writeInt32BE(bytes.length - 13, 8)), CORRUPT],
  ['length of 2^31 - 1', changed((bytes) => bytes.writeInt32BE(0x7fff_ffff, 8)), CORRUPT],
  ['negative length', changed((bytes) => bytes.writeInt32BE(-1, 8)), CORRUPT],
  ['magic 0', changed((bytes) => bytes.writeInt8(0, 16)), UNSUPPORTED],
  ['magic 1', changed((bytes) => bytes.writeInt8(1, 16)), UNSUPPORTED],
  ['magic 3', changed((bytes) => bytes.writeInt8(3, 16)), UNSUPPORTED],
  ['control flag', changed((bytes) => bytes.writeInt16BE(0x20, 21)), UNSUPPORTED],
  ['unknown attributes', changed((bytes) => bytes.writeInt16BE(0x4000, 21)), /^(UNSUPPORTED|CORRUPT)_BATCH$/],
  ['unknown compression', changed((bytes) => bytes.writeInt16BE(7, 21)), /^(UNSUPPORTED|CORRUPT)_BATCH$/],
  ['last offset delta above the count', changed((bytes) => bytes.writeInt32BE(1_000_000, 23)), CORRUPT],
  ['negative last offset delta', changed((bytes) => bytes.writeInt32BE(-1, 23)), CORRUPT],
  ['count of 2^31 - 1', changed((bytes) => bytes.writeInt32BE(0x7fff_ffff, 57)), CORRUPT],
  ['negative count', changed((bytes) => bytes.writeInt32BE(-1, 57)), CORRUPT],
  ['no records', changed((bytes) => bytes.writeInt32BE(0, 57)), CORRUPT],
  ['count and delta agree, records do not', changed((bytes) => agree(bytes, 100)), CORRUPT],
  ['a record longer than the batch', changed((bytes) => bytes.fill(0xfe, 61, 62)), CORRUPT],
  ['a record whose length never ends', changed((bytes) => bytes.fill(0xff, 61, 72)), CORRUPT],
  ['nothing but a header', changed((bytes) => bytes.fill(0, 61)), CORRUPT],
];

function agree(bytes: Buffer, count: number): void {
  bytes.writeInt32BE(count - 1, 23);
  bytes.writeInt32BE(count, 57);
}

const ends = async (on: Target): Promise<unknown> => {
  const client = await RawClient.greeted(on.port);
  const described = await client.request('describeTopic', { name: 'victim' });
  await client.close();
  return (described.fields.partitions as readonly Fields[])[0]?.appended;
};

test.serial(
  'malformed batches get specific errors and are not stored',
  attacks(target, SMALL, async (t, on) => {
    const client = await RawClient.greeted(on.port);
    const made = await client.request('createTopic', { name: 'victim', partitions: 1, settings: {} });
    const { id } = made.fields.topic as { readonly id: number };
    t.is(codeOf(partsOf(await produce(client, id, smallBatch(2)))[0]), '', 'a valid batch is accepted');
    for (const [what, batch, code] of malformed) {
      const response = await produce(client, id, batch);
      t.regex(codeOf(partsOf(response)[0]), code, what);
    }
    for (let at = 8; at < smallBatch(3).length; at++) {
      // The broker overwrites the leader epoch, which the CRC does not cover.
      if (at >= 12 && at < 16) continue;
      const batch = Buffer.from(smallBatch(3));
      batch[at] = (batch[at] ?? 0) ^ 1;
      t.regex(codeOf(partsOf(await produce(client, id, batch))[0]), /^(CORRUPT|UNSUPPORTED)_BATCH$/, `bit ${8 * at}`);
    }
    t.is(await ends(on), 2, 'only the valid batch is stored');
    await client.request('deleteTopic', { name: 'victim' });
    await client.close();
  }),
);

test.serial(
  'part lengths that do not match the payload fail the whole request',
  attacks(target, SMALL, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    const topic = await canaryTopic(client);
    const batch = smallBatch(1);
    for (const length of [1, batch.length - 1, batch.length + 1, 16 * MIB]) {
      const code = codeOf(await produce(client, topic, batch, length));
      t.is(code, 'INVALID_REQUEST', `${length} for ${batch.length}`);
    }
    for (const length of [0, -1, 2 ** 31, 2 ** 53, '1', null])
      t.is(codeOf(await client.request('produce', one(topic, length), batch)), 'INVALID_REQUEST', String(length));
    const twice = { ...one(topic, batch.length), parts: [part(topic, batch.length), part(topic, batch.length)] };
    const both = Buffer.concat([batch, batch]);
    t.is(codeOf(await client.request('produce', twice, both)), 'INVALID_REQUEST', 'a partition twice');
    await client.close();
  }),
);

const part = (topic: number, length: unknown): Fields => ({ topic, partition: 0, length });
const one = (topic: number, length: unknown): Fields => ({
  acks: 'all',
  timeoutMs: 60_000,
  parts: [part(topic, length)],
});

test.serial(
  'an oversized batch is rejected, and thousands of parts each get a result',
  attacks(target, { peakMib: 96, leftMib: 96 }, async (t, { port }) => {
    const client = await RawClient.greeted(port);
    const topic = await canaryTopic(client);
    const large = changed(() => undefined, 40_000);
    t.true(large.length > MIB);
    const refused = await produce(client, topic, large);
    t.is(codeOf(partsOf(refused)[0]), 'BATCH_TOO_LARGE');
    const batch = smallBatch(1);
    const parts = Array.from({ length: 9_000 }, (_, partition) => ({
      topic: topic + 1_000,
      partition,
      length: batch.length,
    }));
    const raw = Buffer.concat(parts.map(() => batch));
    const many = await client.request('produce', { acks: 'all', timeoutMs: 60_000, parts }, raw);
    const codes = new Set<FaultCode | ''>(partsOf(many).map(codeOf));
    t.deepEqual([partsOf(many).length, ...codes], [9_000, 'UNKNOWN_TOPIC']);
    await client.close();
    t.true(large.length < 16 * MIB && raw.length > 100 * KIB);
  }),
);
