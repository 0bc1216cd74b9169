/** Seeded property tests of the RocketMQ codecs. */
import test from 'ava';
import fc from 'fast-check';
import protobuf from 'protobufjs';
import { RocketmqError } from '../../../../src/protocols/rocketmq/errors.ts';
import { decodeFrame, encodeFrame, measureFrame, signedContent } from '../../../../src/protocols/rocketmq/frame.ts';
import { decode, int, message, string, type Type } from '../../../../src/protocols/rocketmq/grpc/protobuf.ts';
import { METHODS } from '../../../../src/protocols/rocketmq/grpc/schema.ts';
import { decodeBatch, decodeProperties, encodeProperties } from '../../../../src/protocols/rocketmq/messages.ts';
import { physicalOffset, splitPhysicalOffset } from '../../../../src/protocols/rocketmq/names.ts';
import { fromRecord, toRecord } from '../../../../src/protocols/rocketmq/records.ts';
import { sized } from '../../../support/long.ts';
import { seedOf } from '../../../support/seeds.ts';

const RUNS = { seed: seedOf(9876), numRuns: sized(200, 20_000) };
const name = fc.oneof(
  fc.string({ minLength: 1 }),
  fc.constantFrom('__proto__', 'constructor', 'tag', 'TAGS', 'user.a', 'rocketmq.flag', '__SHARDINGKEY', 'größe'),
);
const pairs = fc.array(fc.tuple(name, name)).map((entries) => new Map(entries));
const envelope = fc.record({ opaque: fc.integer(), flag: fc.nat(3), binary: fc.boolean() });
const outgoing = fc.record({
  code: fc.nat(32_767),
  remark: name,
  fields: pairs.map((map) => Object.fromEntries(map)),
  body: fc.uint8Array(),
});

test('frames round-trip with both header types', (t) => {
  fc.assert(
    fc.property(envelope, outgoing, (head, sent) => {
      const frame = encodeFrame(head, sent);
      const { opaque, flag, binary, code, remark, fields, body } = decodeFrame(frame);
      t.is(measureFrame(frame, 1_024), frame.length);
      t.deepEqual(
        [opaque, flag, binary, code, remark, [...body]],
        [head.opaque, head.flag, head.binary, sent.code, sent.remark, [...sent.body]],
      );
      t.deepEqual(
        fields.names.map((key) => [key, fields.text(key)]),
        Object.entries(sent.fields),
      );
    }),
    RUNS,
  );
});

test('damaged input is decoded or refused, and causes no other exception', (t) => {
  const valid = fc.oneof(
    fc.tuple(envelope, outgoing).map(([head, sent]) => encodeFrame(head, sent)),
    name.map((tag) =>
      METHODS.SendMessage[0].write({
        messages: [{ topic: { name: tag }, system: { tag, bornAt: 1e12, queueId: -1 } }],
      }),
    ),
    fc.uint8Array({ minLength: 1, size: 'medium' }),
  );
  const parsers = [
    (bytes: Buffer) => signedContent(decodeFrame(bytes)),
    decodeBatch,
    ...Object.values(METHODS).map(
      ([request]) =>
        (bytes: Buffer) =>
          decode(request as Type<unknown>, bytes),
    ),
  ];
  let refused = 0;
  fc.assert(
    fc.property(
      valid,
      fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 3 }),
      fc.nat(3),
      (input, changes, cut) => {
        const bytes = Buffer.from(input);
        for (const [at, value] of changes) bytes[at % bytes.length] = value;
        for (const parse of parsers)
          try {
            parse(bytes.subarray(0, bytes.length - cut));
          } catch (error) {
            if (!(error instanceof RocketmqError)) throw error;
            refused++;
          }
      },
    ),
    RUNS,
  );
  t.true(refused > 0 && refused < RUNS.numRuns * parsers.length);
});

test('the protobuf codec agrees with protobufjs', (t) => {
  const type = message({ number: [1, int], texts: [20, string, 'repeated'] });
  fc.assert(
    fc.property(
      fc.oneof(
        fc.maxSafeInteger(),
        fc.nat(300),
        fc.nat(52).map((bits) => 2 ** bits - (bits % 2)),
      ),
      name,
      (number, text) => {
        const expected = Buffer.from(
          protobuf.Writer.create().uint32(8).int64(number).uint32(162).string(text).finish(),
        );
        t.true(expected.equals(type.write({ number, texts: [text] })));
        t.deepEqual(decode(type, expected), { number, texts: [text] });
      },
    ),
    RUNS,
  );
});

test('a message survives storage as a record', (t) => {
  fc.assert(
    fc.property(pairs, fc.integer(), fc.nat(), (properties, flag, reconsumeTimes) => {
      const sent = { body: Uint8Array.of(1), properties, flag, reconsumeTimes, bornAt: 5, bornHost: 'host' };
      const stored = fromRecord({ ...toRecord(sent), timestamp: 9 });
      t.deepEqual({ ...stored, properties }, sent);
      t.deepEqual([...decodeProperties(encodeProperties(stored.properties))].sort(), [...properties].sort());
    }),
    RUNS,
  );
});

test('headers that remoting cannot carry are omitted', (t) => {
  t.is(
    encodeProperties([
      ['a', 'x\u0002TAGS\u0001forged'],
      ['b', 'x'.repeat(40_000)],
      ['c', 'd'],
    ]),
    'c\u0001d\u0002',
  );
});

test('a physical offset never names another message', (t) => {
  t.like(splitPhysicalOffset(physicalOffset(2 ** 23 - 1, 2 ** 39 - 1)), { log: 2 ** 23 - 1, offset: 2 ** 39 - 1 });
  t.deepEqual([physicalOffset(2 ** 23, 0), physicalOffset(64, 2 ** 39)], [0n, 0n]);
});
