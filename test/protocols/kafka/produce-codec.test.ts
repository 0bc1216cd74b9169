/** The broker's own Produce reader and writer agree with the general codec in every version. */
import test from 'ava';
import fc from 'fast-check';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { buildResponse, decodeRequest, HEAD_BYTES } from '../../../src/protocols/kafka/codec/frame.ts';
import { Writer } from '../../../src/protocols/kafka/codec/writer.ts';
import { servedProduce } from '../../../src/protocols/kafka/produce-codec.ts';
import { requestFrame } from '../../support/kafka/frames.ts';

const RUNS = { seed: 1, numRuns: 2_000 };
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
      t.deepEqual(decodeRequest(servedProduce, version, frame), expected);
      if (expected.ok) accepted++;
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
      errorCode: fc.constantFrom(0, 0, 0, 0, 6),
      baseOffset: offset,
      logAppendTimeMs: offset,
      logStartOffset: offset,
    },
    { requiredKeys: ['index', 'errorCode', 'baseOffset'] },
  );
  const responses = few(fc.record({ name, topicId, partitionResponses: few(entry) }));
  fc.assert(
    fc.property(
      version,
      fc.record({ responses, throttleTimeMs: fc.nat() }, { requiredKeys: ['responses'] }),
      (version, value) => {
        const [expected, actual] = [produce, servedProduce].map((call) =>
          Buffer.concat(buildResponse(new Writer(), call, { version, correlation: 1 }, value)),
        );
        t.deepEqual(actual, expected);
      },
    ),
    RUNS,
  );
});
