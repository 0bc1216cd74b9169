/** An oversized Produce request splits into equivalent smaller requests, however its bytes are chunked. */
import test from 'ava';
import fc from 'fast-check';
import { readInt32, writeInt32 } from '../../../../src/base/bytes.ts';
import { KIB } from '../../../../src/model/limits.ts';
import { type ProduceRequest, produce } from '../../../../src/protocols/kafka/calls/produce.ts';
import { decodeRequest, HEAD_BYTES, readHead } from '../../../../src/protocols/kafka/codec/frame.ts';
import { NO_UUID } from '../../../../src/protocols/kafka/codec/reader.ts';
import { LONG_BYTES_MAX, ProduceSplitter, partKeys } from '../../../../src/protocols/kafka/long-produce.ts';
import { requestFrame } from '../../../support/kafka/frames.ts';
import { sized } from '../../../support/long.ts';

const FRAME_BYTES_MAX = 2 * KIB;

function frameOf(version: number, request: ProduceRequest, client = 'somebody'): Uint8Array {
  return requestFrame(produce, version, request, { client, correlation: 7 });
}

/** Pads a frame with ignored trailing bytes so that it exceeds the limit. */
function lengthened(frame: Uint8Array): Uint8Array {
  const longer = new Uint8Array(frame.length + FRAME_BYTES_MAX);
  longer.set(frame);
  writeInt32(longer, 0, longer.length - 4);
  return longer;
}

/** Runs the splitter. Returns its output and part count, or the fault code. */
function cutUp(bytes: Uint8Array, sizes: readonly number[]) {
  let announced = 0;
  const cutter = ProduceSplitter.of(bytes, FRAME_BYTES_MAX, () => announced++);
  if (cutter === null) return null;
  const out: Uint8Array[] = [];
  for (let at = 0, turn = 0; at < bytes.length && !cutter.done; turn++) {
    const chunk = bytes.slice(at, at + (sizes[turn % sizes.length] ?? 1));
    const cut = cutter.split(chunk);
    if (!cut.ok) return cut.fault.code;
    for (const part of cut.value) out.push(part.slice());
    chunk.fill(0xdd);
    at += chunk.length;
  }
  return { all: new Uint8Array(Buffer.concat(out)), announced, over: cutter.done };
}

function* framesIn(bytes: Uint8Array): Generator<Uint8Array> {
  for (let at = 0; at < bytes.length; at += 4 + readInt32(bytes, at))
    yield bytes.subarray(at, at + 4 + readInt32(bytes, at));
}

const records = fc.oneof(
  fc.constant(null),
  fc.uint8Array({ maxLength: 30 }),
  fc.uint8Array({ minLength: 600, maxLength: 3_000 }),
);
const request = fc.record({
  transactionalId: fc.constantFrom(null, 'id'),
  acks: fc.constantFrom(-1, 0, 1),
  timeoutMs: fc.nat(),
  topicData: fc.array(
    fc.record({
      name: fc.constantFrom('a', 'orders'),
      topicId: fc.constantFrom(NO_UUID, '0123456789abcdef0123456789abcdef'),
      partitionData: fc.array(fc.record({ index: fc.nat(100), records }), { maxLength: 4 }),
    }),
    { maxLength: 4 },
  ),
});

test('each batch becomes its own request with the original fields, followed by an end marker', (t) => {
  const sizes = fc.array(fc.integer({ min: 1, max: 3_000 }), { minLength: 1, maxLength: 8 });
  const version = fc.integer({ min: produce.versions[0], max: produce.versions[1] });
  fc.assert(
    fc.property(version, request, sizes, (version, given, sizes) => {
      const frame = lengthened(frameOf(version, given));
      const behind = frameOf(version, { ...given, topicData: [] }, 'behind');
      const cut = cutUp(new Uint8Array(Buffer.concat([frame, behind])), [frame.length + behind.length]);
      const slowly = cutUp(frame, sizes);
      if (cut === null || typeof cut === 'string' || slowly === null || typeof slowly === 'string')
        throw new Error(`${cut} ${slowly}`);
      t.deepEqual(Buffer.concat([slowly.all, behind]), Buffer.from(cut.all));
      t.true(slowly.over);
      const frames = [...framesIn(cut.all)];
      t.deepEqual(frames.pop(), behind);
      t.is(frames.length, cut.announced);
      const whole = decodeRequest(produce, version, frame);
      if (!whole.ok) throw new Error('the original frame is malformed');
      const wanted = whole.value.request.topicData.flatMap(({ partitionData, ...topic }) =>
        partitionData.map((partition) => ({ topic, partition })),
      );
      frames.forEach((part, index) => {
        const { key, ...head } = readHead(part);
        t.deepEqual(head, { version, correlation: 7 });
        const opened = decodeRequest(produce, version, part);
        if (!opened.ok) throw new Error(opened.fault.message);
        const { topicData, ...about } = opened.value.request;
        t.deepEqual({ ...about, topicData: [] }, { ...whole.value.request, topicData: [] });
        t.true(part.length <= FRAME_BYTES_MAX);
        const one = wanted[index];
        if (one === undefined) {
          t.deepEqual([key, topicData.length, index], [partKeys.end, 0, wanted.length]);
          return;
        }
        const isTooLong = (one.partition.records?.length ?? 0) > FRAME_BYTES_MAX - 100;
        if (key === partKeys.tooLong) t.true(isTooLong);
        const reported = key === partKeys.tooLong ? { ...one.partition, records: null } : one.partition;
        t.deepEqual(topicData, [{ ...one.topic, partitionData: [reported] }]);
      });
    }),
    { numRuns: sized(75, 300) },
  );
});

const long = (partitions: number, name = 'orders', client = 'somebody'): Uint8Array => {
  const partitionData = Array.from({ length: partitions }, (_none, index) => ({ index, records: null }));
  const topicData = [{ name, topicId: NO_UUID, partitionData }];
  return frameOf(9, { transactionalId: null, acks: -1, timeoutMs: 1, topicData }, client);
};

test('other APIs, lengths above the request limit and malformed requests are rejected early', (t) => {
  const other = long(500).slice();
  other[5] = 1;
  t.is(cutUp(other.subarray(0, HEAD_BYTES), [HEAD_BYTES]), 'FRAME_TOO_LARGE');
  const claims = long(500).slice();
  for (const length of [LONG_BYTES_MAX - 3, 0x7fff_ffff, -1, -0x8000_0000]) {
    writeInt32(claims, 0, length);
    t.is(cutUp(claims, [4]), null);
  }
  const short = long(500).slice();
  writeInt32(short, 0, short.length - 4 - 5);
  t.is(cutUp(short, [short.length]), 'BAD_FRAME');
  const garbage = new Uint8Array(20 * KIB).fill(0x7f);
  garbage.set([0, 1, 0, 0, 0, 0, 0, 9]);
  t.is(cutUp(garbage, [1_000]), 'BAD_FRAME');
});

test('repeating long names in every part cannot amplify a request', (t) => {
  t.like(cutUp(long(10_000), [64 * KIB]), { announced: 10_001, over: true });
  t.is(cutUp(long(10_000, 'n'.repeat(2_000)), [64 * KIB]), 'FRAME_TOO_LARGE');
  t.is(cutUp(long(10_000, 'n', 'c'.repeat(2_000)), [64 * KIB]), 'FRAME_TOO_LARGE');
});
