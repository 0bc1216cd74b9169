/** Abuse of the Kafka port: false sizes and counts, malformed batches, special names and clients that never read. */

import { randomBytes } from 'node:crypto';
import { crc32c } from '@node-rs/crc32';
import type { ExecutionContext } from 'ava';
import test from 'ava';
import { FRAME_BYTES_MAX, KIB, MIB } from '../../../src/model/limits.ts';
import { apiVersions } from '../../../src/protocols/kafka/calls/api-versions.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { deleteTopics } from '../../../src/protocols/kafka/calls/delete-topics.ts';
import { describeConfigs } from '../../../src/protocols/kafka/calls/describe-configs.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import type { AnyCall } from '../../../src/protocols/kafka/codec/call.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { attacks, type Bounds, SMALL, type Target, targetOf } from '../../support/attacks/target.ts';
import { smallBatch } from '../../support/batches.ts';
import { calls } from '../../support/kafka/calls.ts';
import { append, fetched, fetchRequest, newTopic, produceRequest } from '../../support/kafka/requests.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { LONG, sized } from '../../support/long.ts';

const target = targetOf(test);
/** Like `attacks`, and closes the test's Kafka connections afterwards. */
function kafkaAttack(
  bounds: Bounds,
  attack: (t: ExecutionContext, open: () => Promise<Wire>, on: Target) => Promise<void>,
): (t: ExecutionContext) => Promise<void> {
  return attacks(target, bounds, async (t, on) => {
    const wires: Wire[] = [];
    const open = async (): Promise<Wire> => {
      const wire = await Wire.connect(on.node.kafkaPort);
      wires.push(wire);
      return wire;
    };
    await attack(t, open, on).finally(() => {
      for (const wire of wires) wire.end();
    });
  });
}

function head(length: number, key = 3, version = 0): Buffer {
  const bytes = Buffer.alloc(12);
  bytes.writeInt32BE(length | 0, 0);
  bytes.writeInt16BE(key, 4);
  bytes.writeInt16BE(version, 6);
  return bytes;
}

/** Builds a request frame with an arbitrary body. */
function withBody(call: Pick<AnyCall, 'key' | 'flexible'>, version: number, body: Uint8Array): Buffer {
  const client = Buffer.from([0xff, 0xff, ...(version >= call.flexible ? [0] : [])]);
  return Buffer.concat([head(8 + client.length + body.length, call.key, version), client, body]);
}

const served = async (open: () => Promise<Wire>): Promise<AnyCall[]> => {
  const answer = await (await open()).request(apiVersions, 0, {});
  return calls.filter(({ key }) => answer?.apiKeys.some(({ apiKey }) => apiKey === key));
};

test.serial(
  'an oversized or undersized frame closes the connection before memory is allocated',
  kafkaAttack(SMALL, async (t, open) => {
    for (const length of [FRAME_BYTES_MAX - 3, 0x7fff_ffff, 0x8000_0000, 0xffff_ffff, 0, 7]) {
      const wire = await open();
      wire.send(head(length));
      t.is(await wire.nextResponse(), null, `${length}`);
    }
  }),
);

test.serial(
  'maximum-size frames that never arrive do not make memory resident',
  kafkaAttack({ peakMib: 96, leftMib: 64 }, async (_t, open, { canary: honest }) => {
    for (let count = sized(100, 1_000); count > 0; count--) (await open()).send(head(FRAME_BYTES_MAX - 4));
    await honest.advance(5);
  }),
);

/** Pads a frame to `length` with trailing zeros. */
function lengthened(frame: Uint8Array, length: number): Buffer {
  const longer = Buffer.alloc(length);
  longer.set(frame);
  longer.writeInt32BE(length - 4, 0);
  return longer;
}

test.serial(
  'Produce above the frame limit uses bounded memory: many parts, a 90 MiB batch, or stalled',
  kafkaAttack({ peakMib: 96, leftMib: 96 }, async (t, open, { canary: honest }) => {
    const wire = await open();
    const partitionData = Array.from({ length: 9_000 }, (_none, index) => ({ index, records: null }));
    const many = {
      ...produceRequest('honest', null),
      topicData: [{ name: 'honest', topicId: NO_UUID, partitionData }],
    };
    wire.send(lengthened(wire.frame(produce, 9, many), FRAME_BYTES_MAX + 1));
    t.true(((await wire.nextResponse())?.length ?? 0) > partitionData.length);
    t.is((await append(wire, 'honest', Buffer.alloc(90 * MIB)))?.errorCode, errors.MESSAGE_TOO_LARGE);
    const names = { ...many, topicData: [{ name: 'x'.repeat(5_000), topicId: NO_UUID, partitionData }] };
    wire.send(lengthened(wire.frame(produce, 9, names), FRAME_BYTES_MAX + 1));
    t.is(await wire.nextResponse(), null, 'a long name would be repeated for every part');
    const batch = wire.frame(produce, 9, produceRequest('honest', Buffer.alloc(FRAME_BYTES_MAX - KIB)));
    const endless = lengthened(batch, FRAME_BYTES_MAX + 1).subarray(0, KIB);
    for (let count = sized(100, 1_000); count > 0; count--) (await open()).send(endless);
    await honest.advance(5);
  }),
);

/** Extreme counts and lengths, as int32 and as varints. */
const lies: readonly Buffer[] = [
  Buffer.from([0x7f, 0xff, 0xff, 0xff]),
  Buffer.from([0xff, 0xff, 0xff, 0xfe]),
  Buffer.from([0x80, 0, 0, 0]),
  Buffer.from([0xff, 0xff, 0xff, 0xff, 0x0f]),
  Buffer.from([0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01]),
  Buffer.alloc(64, 0xff),
  Buffer.alloc(64, 0x7f),
  Buffer.alloc(0),
];

test.serial(
  'false counts and lengths get a response or a close in every API version',
  kafkaAttack(SMALL, async (t, open) => {
    for (const call of await served(open))
      for (let version = call.versions[0]; version <= call.versions[1]; version++)
        for (const lie of lies.filter((_, index) => LONG || (index + version) % 4 === 0)) {
          const before = randomBytes(Math.floor(Math.random() * 12));
          const wire = await open();
          wire.send(withBody(call, version, Buffer.concat([before, lie])));
          wire.send(wire.frame(apiVersions, 0, {}));
          await Promise.race([wire.nextResponse(), wire.closed]);
          wire.end();
        }
    t.pass();
  }),
);

test.serial(
  'invalid tagged fields close the connection, and thousands of unknown ones do no harm',
  kafkaAttack(SMALL, async (t, open) => {
    const named = Buffer.from([2, 0x61, 2, 0x61]);
    const claimed = await open();
    claimed.send(withBody(apiVersions, 3, Buffer.concat([named, Buffer.from([0xff, 0xff, 0xff, 0xff, 0x0f])])));
    t.is(await claimed.nextResponse(), null);
    for (const [what, ...tags] of [
      ['twice', 2, 5, 0, 5, 0],
      ['falling', 2, 6, 0, 5, 0],
    ] as const) {
      const wire = await open();
      wire.send(withBody(apiVersions, 3, Buffer.concat([named, Buffer.from(tags)])));
      t.is(await wire.nextResponse(), null, what);
    }
    // Consecutive tags with empty values.
    const tags = Buffer.concat(
      Array.from({ length: 16_000 }, (_none, tag) => Buffer.from([(tag & 0x7f) | 0x80, (tag >> 7) | 0, 0])),
    );
    const there = await open();
    const count = Buffer.from([0x80 | (16_000 & 0x7f), 16_000 >> 7]);
    there.send(withBody(apiVersions, 3, Buffer.concat([named, count, tags])));
    await Promise.race([there.nextResponse(), there.closed]);
  }),
);

/** Returns a modified batch with a recomputed checksum. */
function changed(change: (bytes: Buffer) => unknown): Buffer {
  const bytes = Buffer.from(smallBatch(3));
  change(bytes);
  bytes.writeUInt32BE(crc32c(bytes.subarray(21)), 17);
  return bytes;
}
/** Marks the batch as transactional, although the request has no transactional id. */
function transactional(bytes: Buffer): void {
  bytes.writeInt16BE(0x10, 21);
  bytes.fill(0, 43, 57);
}
const { CORRUPT_MESSAGE, INVALID_RECORD } = errors;
/**
 * Batch header offsets: length 8, magic 16, CRC 17, attributes 21, last offset delta 23, base sequence 53, count 57.
 */
const batches: readonly (readonly [what: string, code: number, records: Uint8Array])[] = [
  ['bad checksum', CORRUPT_MESSAGE, Buffer.from(smallBatch(3)).fill(1, 17, 18)],
  ['length above what is there', CORRUPT_MESSAGE, changed((bytes) => bytes.writeInt32BE(bytes.length, 8))],
  ['length of 2^31 - 1', CORRUPT_MESSAGE, changed((bytes) => bytes.writeInt32BE(0x7fff_ffff, 8))],
  ['negative length', CORRUPT_MESSAGE, changed((bytes) => bytes.writeInt32BE(-1, 8))],
  ['magic 0', INVALID_RECORD, changed((bytes) => bytes.writeInt8(0, 16))],
  ['magic 1', INVALID_RECORD, changed((bytes) => bytes.writeInt8(1, 16))],
  ['control batch', INVALID_RECORD, changed((bytes) => bytes.writeInt16BE(0x20, 21))],
  [
    'transactional batch of no producer',
    errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
    changed((bytes) => bytes.writeInt16BE(0x10, 21)),
  ],
  ['transactional batch outside of one', errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED, changed(transactional)],
  ['last offset delta above the count', INVALID_RECORD, changed((bytes) => bytes.writeInt32BE(1_000_000, 23))],
  ['negative count', INVALID_RECORD, changed((bytes) => bytes.writeInt32BE(-5, 57))],
  ['count of 2^31 - 1', INVALID_RECORD, changed((bytes) => bytes.writeInt32BE(0x7fff_ffff, 57))],
  ['a producer without sequence', INVALID_RECORD, changed((bytes) => bytes.fill(0, 43, 53))],
  ['two batches', INVALID_RECORD, Buffer.concat([smallBatch(1), smallBatch(1)])],
  [
    'another batch with a sound one in front',
    INVALID_RECORD,
    Buffer.concat([smallBatch(1), changed((bytes) => bytes.writeInt8(1, 16))]),
  ],
];

test.serial(
  'malformed batches are rejected and never stored',
  kafkaAttack(SMALL, async (t, open) => {
    const wire = await open();
    const end = async (): Promise<number | undefined> =>
      (await fetched(wire, 'honest', [{ partition: 0, fetchOffset: 0 }], { maxBytes: 1 })).parts[0]?.highWatermark;
    for (const [what, code, records] of batches) t.is((await append(wire, 'honest', records))?.errorCode, code, what);
    // The canary client reads this topic and fails on any record that it did not write.
    t.true(((await end()) ?? 0) > 0);
  }),
);

test.serial(
  'Object.prototype names are valid topic names; paths and illegal characters are not',
  kafkaAttack(SMALL, async (t, open) => {
    const wire = await open();
    for (const name of ['constructor', 'toString', 'hasOwnProperty', 'CON']) {
      await newTopic(wire, 1, name);
      t.is((await append(wire, name, smallBatch(1)))?.errorCode, errors.NONE, name);
      const deleted = await wire.request(deleteTopics, 6, { topics: [{ name, topicId: NO_UUID }], timeoutMs: 60_000 });
      t.is(deleted?.responses[0]?.errorCode, errors.NONE, name);
    }
    for (const name of ['', '.', '..', '../../x', 'a/b', 'a\0b', '__transaction_state', 'ä', 'x'.repeat(10_000)]) {
      const answer = await wire.request(metadata, 12, { topics: [{ topicId: NO_UUID, name }] });
      t.is(answer?.topics[0]?.errorCode, errors.INVALID_TOPIC_EXCEPTION, name.slice(0, 20));
    }
    for (const config of ['__proto__', 'constructor', 'toString', 'log.dirs', 'sasl.jaas.config']) {
      const configs = [{ name: config, value: 'file:///etc/passwd' }];
      const topic = { name: 'made', numPartitions: -1, replicationFactor: -1, assignments: [], configs };
      const made = await wire.request(createTopics, 7, { topics: [topic], timeoutMs: 60_000, validateOnly: false });
      t.is(made?.topics[0]?.errorCode, errors.INVALID_CONFIG, config);
      const resources = [{ resourceType: 2, resourceName: 'honest', configurationKeys: [config] }];
      const described = await wire.request(describeConfigs, 4, { resources, includeSynonyms: true });
      t.deepEqual(described?.results[0]?.configs, [], config);
    }
  }),
);

test.serial(
  'a client that never reads its responses holds bounded memory',
  kafkaAttack({ peakMib: 160, leftMib: 128 }, async (t, open, { canary: honest }) => {
    const writer = await open();
    const name = await newTopic(writer);
    const value = 'x'.repeat(900 * KIB);
    for (let count = 0; count < 16; count++) {
      const builder = new BatchBuilder(MIB);
      builder.add(Date.now(), null, value);
      await append(writer, name, builder.finish(crc32c));
    }
    for (let client = 0; client < 4; client++) {
      const deaf = await open();
      deaf.stopReading();
      for (let count = 0; count < 200; count++)
        deaf.send(
          deaf.frame(fetch, 12, fetchRequest(name, [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 16 * MIB }])),
        );
    }
    await honest.advance(20);
    const topics = [{ name, topicId: NO_UUID }];
    t.is((await writer.request(deleteTopics, 6, { topics, timeoutMs: 60_000 }))?.responses[0]?.errorCode, errors.NONE);
  }),
);

test.serial(
  'a flood of requests is served in order, as is a request for 20,000 topics',
  kafkaAttack({ peakMib: 96, leftMib: 96 }, async (t, open) => {
    const flood = await open();
    const frames = Array.from({ length: sized(5_000, 20_000) }, () => flood.frame(apiVersions, 0, {}));
    flood.send(Buffer.concat(frames));
    for (const _frame of frames) await flood.nextResponse();
    t.true(
      flood.correlationIds.every(
        (correlation, index) => index === 0 || correlation === (flood.correlationIds[index - 1] ?? 0) + 1,
      ),
    );
    const many = await open();
    const names = Array.from({ length: 20_000 }, (_none, index) => ({ topicId: NO_UUID, name: `none-${index}` }));
    const answer = await many.request(metadata, 12, { topics: names, allowAutoTopicCreation: false });
    t.is(answer?.topics.length, names.length);
  }),
);
