/** The broker's own Produce reader and writer agree with the general codec in every version. */
import test from 'ava';
import fc from 'fast-check';
import { produce } from '../../../../src/protocols/kafka/calls/produce.ts';
import { buildResponse, decodeRequest, HEAD_BYTES, readHead } from '../../../../src/protocols/kafka/codec/frame.ts';
import { Writer } from '../../../../src/protocols/kafka/codec/writer.ts';
import { FIRST_BY_ID, readProduce, writeStored } from '../../../../src/protocols/kafka/produce-codec.ts';
import { requestFrame } from '../../../support/kafka/frames.ts';
import { seedOf } from '../../../support/seeds.ts';

const RUNS = { seed: seedOf(1), numRuns: 2_000 };
const version = fc.integer({ min: produce.versions[0], max: produce.versions[1] });
const name = fc.string({ unit: 'grapheme', maxLength: 40 });
const topicId = fc.uint8Array({ minLength: 16, maxLength: 16 }).map((bytes) => Buffer.from(bytes).toString('hex'));
const few = <T>(item: fc.Arbitrary<T>) => fc.array(item, { maxLength: 3 });

const request = fc.record({
  transactionalId: fc.option(name),
  acks: fc.integer({ min: -2, max: 2 }),
  timeoutMs: fc.integer(),
  topicData: few(
    fc.record({
      name,
      topicId,
      partitionData: few(fc.record({ index: fc.integer(), records: fc.option(fc.uint8Array({ maxLength: 200 })) })),
    }),
  ),
});
/** Positions and the bytes to put there. Small values and 0xff make plausible lengths, counts and tags. */
const damage = few(fc.tuple(fc.nat(), fc.oneof(fc.nat(4), fc.constant(0xff), fc.nat(255))));

test('intact, damaged and cut requests are read alike', (t) => {
  let accepted = 0;
  fc.assert(
    fc.property(version, request, damage, fc.oneof(fc.constant(0), fc.nat(8)), (version, value, changes, cut) => {
      const whole = requestFrame(produce, version, value, { client: 'c', correlation: 1 });
      for (const [at, byte] of changes) whole[HEAD_BYTES + (at % (whole.length - HEAD_BYTES))] = byte;
      const frame = whole.subarray(0, whole.length - cut);
      const expected = decodeRequest(produce, version, frame);
      const actual = readProduce(readHead(frame), frame);
      if (!expected.ok) return t.is(actual, null);
      const { topicData, ...fields } = expected.value.request;
      const batches = topicData.flatMap(({ name, topicId, partitionData }) => {
        const label = version >= FIRST_BY_ID ? topicId : name;
        const empty = frame.subarray(0, 0);
        return partitionData.map(({ index, records }) => ({
          label,
          topic: label,
          partition: index,
          batch: records ?? empty,
        }));
      });
      accepted++;
      return t.deepEqual(actual, { ...readHead(frame), client: expected.value.client, ...fields, batches });
    }),
    RUNS,
  );
  t.true(accepted > RUNS.numRuns / 10 && accepted < RUNS.numRuns);
});

test('responses are written alike', (t) => {
  const offset = fc.oneof(fc.constant(-1), fc.maxSafeNat());
  const entry = fc.record(
    {
      index: fc.integer(),
      errorCode: fc.constant(0),
      baseOffset: offset,
      logAppendTimeMs: offset,
      logStartOffset: offset,
    },
    { requiredKeys: ['index', 'errorCode', 'baseOffset', 'logStartOffset'] },
  );
  const topics = fc.uniqueArray(fc.record({ name, topicId, partitionResponses: fc.array(entry, { minLength: 1 }) }), {
    comparator: (one, other) => one.name === other.name || one.topicId === other.topicId,
    maxLength: 3,
  });
  fc.assert(
    fc.property(version, topics, fc.nat(), (version, responses, throttleTimeMs) => {
      const parts = responses.flatMap(({ name, topicId, partitionResponses }) =>
        partitionResponses.map(({ index, baseOffset, logAppendTimeMs, logStartOffset }) => ({
          label: version >= FIRST_BY_ID ? topicId : name,
          partition: index,
          baseOffset,
          beginOffset: logStartOffset,
          appendedAt: logAppendTimeMs,
        })),
      );
      const head = { version, correlation: 1 };
      t.deepEqual(
        Buffer.concat(writeStored(new Writer(), { ...head, batches: parts } as never, parts as never, throttleTimeMs)),
        Buffer.concat(buildResponse(new Writer(), produce, head, { responses, throttleTimeMs })),
      );
    }),
    RUNS,
  );
});
