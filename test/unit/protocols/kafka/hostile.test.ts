/** Malformed Kafka requests never make the decoder throw or do more than linear work. */
import test from 'ava';
import { apiVersions } from '../../../../src/protocols/kafka/calls/api-versions.ts';
import { fetch } from '../../../../src/protocols/kafka/calls/fetch.ts';
import { joinGroup } from '../../../../src/protocols/kafka/calls/join-group.ts';
import { metadata } from '../../../../src/protocols/kafka/calls/metadata.ts';
import type { AnyCall } from '../../../../src/protocols/kafka/codec/call.ts';
import { decodeRequest, HEAD_BYTES, measure } from '../../../../src/protocols/kafka/codec/frame.ts';
import { ELEMENTS_MAX, Reader } from '../../../../src/protocols/kafka/codec/reader.ts';
import type { Codec } from '../../../../src/protocols/kafka/codec/schema.ts';
import { bodiesOf, varint, withBadLengths } from '../../../support/kafka/bad-lengths.ts';
import { calls } from '../../../support/kafka/calls.ts';
import { sized } from '../../../support/long.ts';

/** Counts the primitive reads that a codec performs. */
class Counting extends Reader {
  steps = 0;

  override int8(): number {
    this.steps++;
    return super.int8();
  }
  override int16(): number {
    this.steps++;
    return super.int16();
  }
  override int32(): number {
    this.steps++;
    return super.int32();
  }
  override int64(): number {
    this.steps++;
    return super.int64();
  }
  override varint(): number {
    this.steps++;
    return super.varint();
  }
  override text(length: number): string {
    this.steps++;
    return super.text(length);
  }
  override view(length: number): Uint8Array {
    this.steps++;
    return super.view(length);
  }
  override uuid(): string {
    this.steps++;
    return super.uuid();
  }
}

/** Upper bound on the reads that unfinished structs still perform after a failure. */
const STEPS_AFTER_FAILURE = 100;

/** Seeded xorshift generator. */
function dice(seed: number): (sides: number) => number {
  let state = seed | 1;
  return (sides) => {
    state ^= state << 13;
    state ^= state >>> 17;
    state ^= state << 5;
    return (state >>> 0) % sides;
  };
}

/** Invalid encodings of lengths and counts. */
const NASTY: readonly (readonly number[])[] = [
  [0x7f, 0xff, 0xff, 0xff],
  [0xff, 0xff, 0xff, 0xff],
  [0xff, 0xff, 0xff, 0xfe],
  [0x80, 0x00, 0x00, 0x00],
  [0xff, 0xff, 0xff, 0xff, 0x0f],
  [0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0x01],
  [0x80, 0x80, 0x80, 0x80],
  [0x00, 0xff],
];

/** Returns a truncated or mutated copy of a valid message, or random bytes. */
function spoiled(valid: Uint8Array, roll: (sides: number) => number): Uint8Array {
  if (roll(8) === 0) return Uint8Array.from({ length: roll(200) }, () => roll(256));
  const bytes = valid.slice(0, roll(3) === 0 ? roll(valid.length + 1) : valid.length);
  for (let left = roll(4); left > 0 && bytes.length > 0; left--) {
    const at = roll(bytes.length);
    if (roll(2) === 0) bytes[at] = roll(256);
    else bytes.set((NASTY[roll(NASTY.length)] ?? []).slice(0, bytes.length - at), at);
  }
  return bytes;
}

for (const call of calls) {
  test(`${call.name}: corrupt input is decoded in linear work without throwing`, (t) => {
    const valid = bodiesOf(call);
    const runs = sized(2_500, 1_000_000);
    let refused = 0;
    for (let run = 0; run < runs; run++) {
      const roll = dice(run * 2654435761 + call.key);
      const [version, body] = valid[roll(valid.length)] ?? [0, new Uint8Array(0)];
      const bytes = spoiled(body, roll);
      const reader = new Counting(bytes);
      (call.request.at(version) as Codec<unknown, never>).read(reader);
      if (reader.failed) refused++;
      if (reader.steps > 2 * bytes.length + STEPS_AFTER_FAILURE)
        t.fail(`run ${run}: ${reader.steps} steps for ${bytes.length} bytes of version ${version}`);
    }
    t.true(refused > runs / 20 && refused < runs, `${refused} of ${runs} refused`);
  });
}

test('every length or count that exceeds the remaining bytes is rejected', (t) => {
  let marks = 0;
  for (const call of calls) {
    for (const [version, body] of bodiesOf(call)) {
      for (const { at, bytes } of withBadLengths(call, version, body)) {
        const reader = new Counting(bytes);
        (call.request.at(version) as Codec<unknown, never>).read(reader);
        const fine = reader.failed && reader.steps <= 2 * bytes.length + STEPS_AFTER_FAILURE;
        if (!fine) t.fail(`${call.name} version ${version}, byte ${at}: ${bytes} was taken`);
        marks++;
      }
    }
  }
  t.true(marks > sized(10_000, 50_000), `${marks}`);
});

/** A whole frame, with a client id and no tags. */
function frameOf(call: AnyCall, version: number, body: readonly number[]): Uint8Array {
  const tags = version >= call.flexible ? [0] : [];
  const rest = [0, call.key, 0, version, 0, 0, 0, 9, 0, 1, 0x78, ...tags, ...body];
  return Uint8Array.from([0, 0, rest.length >> 8, rest.length & 0xff, ...rest]);
}
const faultOf = (call: AnyCall, version: number, body: readonly number[]): string => {
  const opened = decodeRequest(call, version, frameOf(call, version, body));
  return opened.ok ? 'read' : opened.fault.code;
};

test('impossible counts are rejected before allocation', (t) => {
  t.is(faultOf(metadata, 0, [0, 0, 0, 0]), 'read');
  for (const count of [
    [0x7f, 0xff, 0xff, 0xff],
    [0xff, 0xff, 0xff, 0xfe],
    [0x80, 0, 0, 0],
    [0, 0, 0, 1],
  ])
    t.is(faultOf(metadata, 0, count), 'BAD_FRAME', count.join());
  // The array is nullable only from version 1.
  t.is(faultOf(metadata, 0, [0xff, 0xff, 0xff, 0xff]), 'BAD_FRAME');
  t.is(faultOf(metadata, 1, [0xff, 0xff, 0xff, 0xff]), 'read');
  // The count is one too high, so no element is read.
  const names = new Counting(Uint8Array.from([0, 0, 0, 9, ...new Array(16).fill(0)]));
  metadata.request.at(0).read(names);
  t.deepEqual([names.failed, names.steps], [true, 1]);
  const tags = new Counting(Uint8Array.of(4, 1, 0, 2, 0, 3, 0));
  tags.tagged([], {});
  t.deepEqual([tags.failed, tags.steps], [true, 1]);
});

test('oversized and truncated varints are rejected', (t) => {
  const tail = [0, 0, 0, 0];
  t.is(faultOf(metadata, 9, [0, ...tail]), 'read');
  t.is(faultOf(metadata, 9, [0x80, 0x80, 0x80, 0x80, 0x00, ...tail]), 'read');
  t.is(faultOf(metadata, 9, [0x80, 0x80, 0x80, 0x80, 0x10, ...tail]), 'BAD_FRAME');
  t.is(faultOf(metadata, 9, [...new Array(9).fill(0x80), 0x01, ...tail]), 'BAD_FRAME');
  t.is(faultOf(metadata, 9, [0x80, 0x80]), 'BAD_FRAME');
});

test('unknown tagged fields are skipped, and declared sizes are enforced', (t) => {
  const read = (...tags: number[]): string => faultOf(apiVersions, 3, [2, 0x61, 2, 0x61, ...tags]);
  t.is(read(0), 'read');
  t.is(read(2, 5, 1, 0xaa, 100, 2, 0xbb, 0xcc), 'read');
  t.is(read(1, 5, 3, 0xaa), 'BAD_FRAME', 'longer than the frame');
  t.is(read(2, 5, 0, 5, 0), 'BAD_FRAME', 'twice');
  t.is(read(2, 6, 0, 5, 0), 'BAD_FRAME', 'falling');
  t.is(read(0xff, 0xff, 0xff, 0xff, 0x0f), 'BAD_FRAME', 'a flood');
  // Fetch's tagged ClusterId: a two-byte string in a field of declared size 2, 3 and 1.
  const head = [...new Array(16).fill(0), 0, ...new Array(8).fill(0), 1, 1, 1];
  t.is(faultOf(fetch, 13, [...head, 1, 0, 2, 2, 0x61]), 'read');
  t.is(faultOf(fetch, 13, [...head, 1, 0, 3, 2, 0x61, 0]), 'BAD_FRAME');
  t.is(faultOf(fetch, 13, [...head, 1, 0, 1, 2, 0x61]), 'BAD_FRAME');
});

test('invalid UTF-8 is rejected, but a literal U+FFFD is accepted', (t) => {
  const read = (...bytes: number[]): string => faultOf(metadata, 1, [0, 0, 0, 1, 0, bytes.length, ...bytes]);
  t.is(read(0xef, 0xbf, 0xbd), 'read');
  t.is(read(0xc3, 0xa4), 'read');
  for (const bytes of [[0xff], [0xc3], [0xed, 0xa0, 0x80], [0xf0, 0x9f, 0x98], [0xef, 0xbf, 0xbd, 0x80]])
    t.is(read(...bytes), 'BAD_FRAME', bytes.join());
});

test('names of Object.prototype are ordinary names', (t) => {
  const name = [...'__proto__'].map((letter) => letter.charCodeAt(0));
  const opened = decodeRequest(metadata, 1, frameOf(metadata, 1, [0, 0, 0, 1, 0, name.length, ...name]));
  t.deepEqual(opened.ok && opened.value.request.topics?.map((topic) => topic.name), ['__proto__']);
});

test('compact strings have the same length limit as ordinary strings', (t) => {
  const read = (length: number): string => {
    const body = [...varint(2), ...varint(length + 1), ...new Array(length).fill(0x61), 0, 0, 0, 0, 0];
    const reader = new Reader(Uint8Array.from(body));
    metadata.request.at(9).read(reader);
    return reader.failed ? 'refused' : 'read';
  };
  t.is(read(0x7fff), 'read');
  t.is(read(0x8000), 'refused');
});

test('the number of array elements per request is limited', (t) => {
  const read = (count: number): boolean => {
    const body = new Uint8Array(4 + 2 * count);
    new DataView(body.buffer).setInt32(0, count);
    const reader = new Reader(body);
    metadata.request.at(0).read(reader);
    return !reader.failed;
  };
  t.true(read(ELEMENTS_MAX));
  t.false(read(ELEMENTS_MAX + 1));
});

test('int64 values saturate at the safe integer range', (t) => {
  const limit = BigInt(Number.MAX_SAFE_INTEGER);
  for (const [sent, read] of [
    [limit, limit],
    [-2n, -2n],
    [limit + 1n, limit],
    [2n ** 63n - 1n, limit],
    [-(2n ** 63n), -limit],
  ] as const) {
    const bytes = Buffer.alloc(8);
    bytes.writeBigInt64BE(sent);
    const reader = new Reader(bytes);
    t.deepEqual([reader.int64(), reader.failed], [Number(read), false]);
  }
});

test('a frame is measured by its first four bytes', (t) => {
  const measured = (...head: number[]): string | number => {
    const length = measure(Uint8Array.from(head), 1_000);
    return length.ok ? length.value : length.fault.code;
  };
  t.is(measured(0, 0, 0), 0);
  t.is(measured(0, 0, 0, 8), 12);
  t.is(measured(0, 0, 3, 0xe4), 1_000);
  t.is(measured(0, 0, 3, 0xe5), 'FRAME_TOO_LARGE');
  t.is(measured(0, 0, 0, 7), 'BAD_FRAME');
  t.is(measured(0xff, 0xff, 0xff, 0xff), 'BAD_FRAME');
  t.is(measured(0x47, 0x45, 0x54, 0x20), 'FRAME_TOO_LARGE');
  const secured = measure(Uint8Array.of(0x16, 3, 1, 2), 1_000);
  t.regex(secured.ok ? '' : secured.fault.message, /TLS handshake/);
});

test('a frame truncated at any point is rejected', (t) => {
  const valid =
    bodiesOf(joinGroup).find(([version, body]) => version === 9 && body.length > 100)?.[1] ?? new Uint8Array(0);
  const whole = frameOf(joinGroup, 9, [...valid]);
  t.true(decodeRequest(joinGroup, 9, whole).ok);
  for (let length = HEAD_BYTES; length < whole.length; length++)
    t.false(decodeRequest(joinGroup, 9, whole.subarray(0, length)).ok, `${length}`);
});
