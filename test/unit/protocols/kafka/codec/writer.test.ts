/** The Kafka message writer: earlier output is never overwritten, and records are never copied. */
import test from 'ava';
import fc from 'fast-check';
import { deleteGroups } from '../../../../../src/protocols/kafka/calls/delete-groups.ts';
import { fetch } from '../../../../../src/protocols/kafka/calls/fetch.ts';
import { metadata } from '../../../../../src/protocols/kafka/calls/metadata.ts';
import { buildResponse } from '../../../../../src/protocols/kafka/codec/frame.ts';
import { Reader } from '../../../../../src/protocols/kafka/codec/reader.ts';
import { Writer } from '../../../../../src/protocols/kafka/codec/writer.ts';
import { sized } from '../../../../support/long.ts';

const head = { version: 12, correlation: 5 };
const part = (partitionIndex: number, records: Uint8Array | null) => ({
  partitionIndex,
  errorCode: 0,
  highWatermark: 9,
  abortedTransactions: null,
  records,
});
const responseOf = (all: readonly (Uint8Array | null)[], topic: string) => ({
  responses: [{ topic, topicId: '0'.repeat(32), partitions: all.map((records, index) => part(index, records)) }],
});

test('fetched records are emitted by reference between the encoded fields', (t) => {
  const first = new Uint8Array(100);
  const second = new Uint8Array(new SharedArrayBuffer(2_000));
  const views = buildResponse(new Writer(), fetch, head, responseOf([first, null, new Uint8Array(0), second], 'a'));
  t.is(views.indexOf(first), 1);
  t.is(views.indexOf(second), 3);
  t.is(views.length, 5);
  const length = views.reduce((sum, view) => sum + view.length, 0);
  t.is(new Reader(views[0] ?? first).int32(), length - 4);
});

test('writing a response leaves earlier responses intact', (t) => {
  const response = fc.record({
    topic: fc.string({ unit: 'grapheme-ascii', maxLength: 5_000 }),
    records: fc.array(fc.option(fc.uint8Array({ maxLength: 50 })), { maxLength: 12 }),
    rests: fc.boolean(),
  });
  fc.assert(
    fc.property(fc.array(response, { minLength: 20, maxLength: 40 }), (responses) => {
      const writer = new Writer();
      const sent = responses.map(({ topic, records, rests }) => {
        if (rests) writer.rest();
        return buildResponse(writer, fetch, head, responseOf(records, topic));
      });
      sent.forEach((views, index) => {
        const bytes = new Uint8Array(Buffer.concat(views));
        const reader = new Reader(bytes);
        t.is(reader.int32(), bytes.length - 4);
        t.is(reader.int32(), 5);
        t.is(reader.varint(), 0);
        const [topic] = fetch.response.at(12).read(reader).responses;
        t.is(topic?.topic, responses[index]?.topic);
        t.deepEqual(
          topic?.partitions.map(({ records }) => records),
          responses[index]?.records,
        );
        t.is(reader.left, 0);
      });
    }),
    { numRuns: sized(7, 30) },
  );
});

test('a tagged field can have a multi-byte size', (t) => {
  for (const count of [1, 10, 100, 1_000, 3_000]) {
    const nodeEndpoints = Array.from({ length: count }, (_none, nodeId) => ({ nodeId, host: 'host', port: 9092 }));
    const views = buildResponse(new Writer(), fetch, { ...head, version: 16 }, { responses: [], nodeEndpoints });
    const reader = new Reader(new Uint8Array(Buffer.concat(views)), 9);
    t.is(fetch.response.at(16).read(reader).nodeEndpoints.length, count);
    t.true(!reader.failed && reader.left === 0);
  }
});

test('long error messages are truncated', (t) => {
  const results = [{ groupId: 'g', errorCode: 1, errorMessage: `"${'ä'.repeat(40_000)}" is no group` }];
  const views = buildResponse(new Writer(), deleteGroups, { version: 3, correlation: 1 }, { results });
  const [result] = deleteGroups.response.at(3).read(new Reader(views[0] ?? new Uint8Array(0), 9)).results;
  t.is(result?.errorMessage, `"${'ä'.repeat(999)}`);
});

test('writing an illegal null or an oversized string throws', (t) => {
  const topic = { errorCode: 0, name: null, topicId: '0'.repeat(32), isInternal: false, partitions: [] };
  const write = (version: number, name: string | null) =>
    buildResponse(new Writer(), metadata, { version, correlation: 1 }, { brokers: [], topics: [{ ...topic, name }] });
  t.notThrows(() => write(12, null));
  t.throws(() => write(11, null), { message: 'field is not nullable in this version' });
  t.notThrows(() => write(12, 'a'.repeat(0x7fff)));
  t.throws(() => write(12, 'a'.repeat(0x8000)), { message: 'string exceeds the Kafka length limit' });
});
