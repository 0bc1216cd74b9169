/** Parsing of subscriptions and assignments in the classic consumer protocol. */
import test from 'ava';
import fc from 'fast-check';
import { parseSubscription, readAssignment, writeAssignment } from '../../../../src/protocols/kafka/subscription.ts';

const places = fc.array(
  fc.record({
    topic: fc.string({ minLength: 1, maxLength: 60, unit: 'grapheme' }),
    partitions: fc.array(fc.nat(10_000), { maxLength: 20 }),
  }),
  { maxLength: 8 },
);

/** Encodes a subscription: version, topics, user data and trailing fields. */
function subscription(version: number, topics: readonly string[], behind: Uint8Array, userData = 3): Uint8Array {
  const names = topics.map((topic) => {
    const length = Buffer.alloc(2);
    length.writeInt16BE(Buffer.byteLength(topic));
    return Buffer.concat([length, Buffer.from(topic)]);
  });
  const head = Buffer.alloc(6);
  head.writeInt16BE(version);
  head.writeInt32BE(topics.length, 2);
  const data = Buffer.alloc(4 + Math.max(0, userData));
  data.writeInt32BE(userData);
  return Buffer.concat([head, ...names, data, behind]);
}
/** Strips the version and user data from an assignment, leaving its partitions. */
const bare = (bytes: Uint8Array): Uint8Array => bytes.subarray(2, bytes.length - 4);

test('assignments round-trip', (t) => {
  fc.assert(fc.property(places, (given) => t.deepEqual(readAssignment(writeAssignment(given)), given) === true));
  t.deepEqual(readAssignment(new Uint8Array(0)), [], 'zero bytes are an empty assignment');
});

test('a subscription yields its topics, and from version 1 its owned partitions', (t) => {
  fc.assert(
    fc.property(
      fc.array(fc.string({ minLength: 1, maxLength: 40 })),
      places,
      fc.integer({ min: -1, max: 9 }),
      (...all) => {
        const [topics, held, userData] = all;
        const behind = bare(writeAssignment(held));
        const reported = parseSubscription('consumer', subscription(1, topics, behind, userData));
        return t.deepEqual(reported, { topics, owned: held }) === true;
      },
    ),
  );
  t.deepEqual(parseSubscription('consumer', subscription(0, ['a'], new Uint8Array(0))), { topics: ['a'], owned: [] });
  t.deepEqual(parseSubscription('consumer', subscription(1, ['a'], new Uint8Array(0))), { topics: ['a'], owned: [] });
  t.deepEqual(parseSubscription('connect', subscription(0, ['a'], new Uint8Array(0))), { topics: [], owned: null });
});

test('truncated or random input never yields more items than it has bytes', (t) => {
  const whole = subscription(
    1,
    ['orders', 'payments'],
    bare(writeAssignment([{ topic: 'orders', partitions: [1, 2] }])),
  );
  for (let length = 0; length < whole.length; length++) {
    const { owned } = parseSubscription('consumer', whole.subarray(0, length));
    t.true(owned === null || owned.length === 0, `${length} bytes`);
  }
  fc.assert(
    fc.property(fc.uint8Array({ maxLength: 200 }), (bytes) => {
      const read = readAssignment(bytes);
      const { topics } = parseSubscription('consumer', bytes);
      return (
        topics.length <= bytes.length && (read ?? []).flatMap(({ partitions }) => partitions).length <= bytes.length
      );
    }),
  );
  t.is(readAssignment(new TextEncoder().encode('all of it')), null);
});

test('all topics of a subscription are read, however many there are', (t) => {
  const topics = Array.from({ length: 5_000 }, (_, n) => `topic-${n}`);
  t.deepEqual(parseSubscription('consumer', subscription(0, topics, new Uint8Array(0))).topics, topics);
});
