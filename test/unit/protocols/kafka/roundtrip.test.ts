/** Requests and responses of every Kafka API version survive encoding and decoding. */
import test from 'ava';
import fc from 'fast-check';
import { Reader } from '../../../../src/protocols/kafka/codec/reader.ts';
import type { Codec } from '../../../../src/protocols/kafka/codec/schema.ts';
import { Writer } from '../../../../src/protocols/kafka/codec/writer.ts';
import { anyOf, calls, callVersions } from '../../../support/kafka/calls.ts';
import { sized } from '../../../support/long.ts';

const writer = new Writer();

/** Encodes `value` into one contiguous buffer. */
function bytesOf(codec: Codec<unknown, unknown>, value: unknown): Uint8Array {
  writer.begin();
  codec.write(writer, value);
  return new Uint8Array(Buffer.concat(writer.finish()));
}

for (const call of calls) {
  test(`${call.name}: requests and responses round-trip in every version`, (t) => {
    for (const [, version] of callVersions.filter(([one]) => one === call)) {
      for (const message of [call.request, call.response]) {
        const codec = message.at(version) as Codec<unknown, unknown>;
        fc.assert(
          fc.property(anyOf(codec as Codec<unknown, never>), (value) => {
            const bytes = bytesOf(codec, value);
            const reader = new Reader(bytes);
            t.is(reader.int32(), bytes.length - 4);
            t.deepEqual(codec.read(reader), value);
            t.false(reader.failed);
            t.is(reader.left, 0);
            t.true(bytes.length - 4 >= codec.minBytes);
          }),
          { numRuns: sized(5, 2_000) },
        );
      }
    }
  });
}

test('API keys and names are unique', (t) => {
  t.true(calls.length >= 14);
  t.is(new Set(calls.map(({ key }) => key)).size, calls.length);
  t.is(new Set(calls.map(({ name }) => name)).size, calls.length);
});
