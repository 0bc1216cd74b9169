/** Seeded tests of the AMQP codec and the topic matcher, with amqplib's generated codec as the reference. */
import { deepStrictEqual } from 'node:assert';
import { createRequire } from 'node:module';
import test from 'ava';
import fc from 'fast-check';
import { recordDeath } from '../../../../src/protocols/amqp/deaths.ts';
import { reasonOf } from '../../../../src/protocols/amqp/errors.ts';
import { decodeMethod, FrameWriter } from '../../../../src/protocols/amqp/frames.ts';
import { checkGuest } from '../../../../src/protocols/amqp/handshake.ts';
import { type Binding, createMatcher } from '../../../../src/protocols/amqp/matchers.ts';
import { METHODS } from '../../../../src/protocols/amqp/methods.ts';
import { decodeName, encodeName } from '../../../../src/protocols/amqp/names.ts';
import { readProperties, writeProperties } from '../../../../src/protocols/amqp/properties.ts';
import { bufferOf, EMPTY, Reader, Writer } from '../../../../src/protocols/amqp/wire.ts';
import { sized } from '../../../support/long.ts';
import { seedOf } from '../../../support/seeds.ts';

const reference: {
  info(id: number): { args: { name: string; type: string }[] };
  encodeMethod(id: number, channel: number, fields: object): Buffer;
  encodeProperties(id: number, channel: number, size: number, fields: object): Buffer;
} = createRequire(import.meta.resolve('amqplib'))('./lib/defs.js');

const SEEDED = { seed: seedOf(5672), numRuns: sized(300, 20_000) };
const text = fc.string({ unit: fc.constantFrom('a', '"', 'é', '\uFEFF', '😀') });
const binary = fc.uint8Array().map((bytes) => Buffer.from(bytes));
const names = fc.oneof(text, fc.constantFrom('__proto__', 'priority', 'timestamp', 'user.a', 'amqp.types', 'x-death'));
const typed = fc.record(
  { '!': fc.constantFrom('byte', 'short', 'long', 'float', 'timestamp'), value: fc.nat(127) },
  { noNullPrototype: true },
);
const scalar = fc.oneof(
  text,
  binary,
  typed,
  fc.boolean(),
  fc.integer(),
  fc.double({ min: -1e9, max: 1e9, noNaN: true }),
  fc.constant(null),
);
const tableOf = (value: fc.Arbitrary<unknown>) => fc.dictionary(names, value, { noNullPrototype: true, maxKeys: 5 });
const VALUES: Record<string, fc.Arbitrary<unknown>> = {
  bit: fc.boolean(),
  octet: fc.nat(255),
  short: fc.nat(65_535),
  long: fc.nat(),
  longlong: fc.maxSafeNat(),
  timestamp: fc.maxSafeNat(),
  shortstr: text,
  longstr: binary,
  table: tableOf(fc.oneof(scalar, fc.array(scalar), tableOf(scalar))),
};
const fieldsOf = (id: number) =>
  Object.fromEntries(reference.info(id).args.map(({ name, type }) => [name, VALUES[type] as fc.Arbitrary<unknown>]));

const methods = fc.oneof(
  ...Object.values(METHODS)
    .map(([classId, methodId]) => (classId << 16) | methodId)
    .map((id) =>
      fc.record(fieldsOf(id)).map((fields) => Buffer.from(reference.encodeMethod(id, 1, fields).subarray(7, -1))),
    ),
);
const properties = fc
  .record(fieldsOf(60), { requiredKeys: [] })
  .map((fields) => Buffer.from(reference.encodeProperties(60, 1, 0, fields).subarray(19, -1)));

function holds<Value>(title: string, values: fc.Arbitrary<Value>, check: (value: Value) => void): void {
  test(title, (t) => t.notThrows(() => fc.assert(fc.property(values, check), SEEDED)));
}

holds('every method is decoded and encoded to the same bytes', methods, (payload) => {
  const writer = new FrameWriter();
  writer.method(1, decodeMethod(new Reader(payload)));
  deepStrictEqual(bufferOf(writer.take()).subarray(7, -1), payload);
});

holds('properties survive the conversion to record headers byte for byte', properties, (payload) => {
  const writer = new Writer();
  writeProperties(writer, readProperties(new Reader(payload)));
  deepStrictEqual(bufferOf(writer.take()), payload);
});

holds(
  'damaged input causes only protocol errors',
  fc.tuple(fc.oneof(methods, properties), fc.array(fc.tuple(fc.nat(), fc.nat(255)), { maxLength: 3 }), fc.nat(2)),
  ([payload, edits, cut]) => {
    const damaged = Buffer.from(payload);
    for (const [at, byte] of edits) damaged[at % damaged.length] = byte;
    for (const decode of [decodeMethod, readProperties])
      try {
        decode(new Reader(damaged, 0, damaged.length - cut));
      } catch (error) {
        reasonOf(error);
      }
  },
);

holds(
  'any record headers give valid properties, also as a dead letter',
  fc.tuple(
    fc.array(fc.record({ key: names, value: fc.option(binary) })),
    fc.dictionary(names, fc.constantFrom(...'tblfdDTxAFV?')),
  ),
  ([given, types]) => {
    const headers = [{ key: 'amqp.types', value: Buffer.from(JSON.stringify(types)) }, ...given];
    const stored = { headers, batch: new Uint8Array(0), topic: 1 as never, log: 100 as never };
    const dead = recordDeath(stored, new Map(), {
      queue: 'q',
      reason: 'expired',
      exchange: '',
      routingKey: '',
      replacesKey: false,
      now: 0,
    });
    for (const one of [headers, dead]) {
      const writer = new Writer();
      writeProperties(writer, one);
      readProperties(new Reader(writer.take()));
    }
  },
);

const fragments = [
  '61',
  '2e',
  'e9',
  'c3a9',
  'c3',
  'efbfbd',
  'f48fba80',
  'f48fba',
  'f09f9880',
  'eda080',
  'efbbbf',
  '80',
];
holds('any bytes survive as a name, with their dots in place', fc.array(fc.constantFrom(...fragments)), (parts) => {
  const bytes = Buffer.from(parts.join(''), 'hex');
  const name = decodeName(bytes);
  deepStrictEqual(bufferOf(encodeName(Buffer.from(name).toString())), bytes);
  deepStrictEqual(name.split('.').length, bytes.toString('latin1').split('.').length);
});

holds(
  'consistent hashing ignores the order of the bindings, and an unbind moves only the keys of that queue',
  fc.tuple(fc.array(fc.integer({ min: 1, max: 20 }), { minLength: 2 }), fc.string()),
  ([weights, key]) => {
    const bindings = weights.map(
      (weight, index): Binding => ({
        source: '',
        destinationType: 'queue',
        destination: `${index}`,
        routingKey: `${weight}`,
        args: EMPTY,
      }),
    );
    const choose = (some: readonly Binding[]): Binding[] => {
      const matcher = createMatcher('x-consistent-hash');
      const found: Binding[] = [];
      for (const binding of some) matcher.add(binding);
      matcher.match([key], [], (binding) => found.push(binding));
      return found;
    };
    const chosen = choose(bindings);
    const loser = bindings.find((binding) => binding !== chosen[0]);
    deepStrictEqual(choose(bindings.filter((binding) => binding !== loser).reverse()), chosen);
    deepStrictEqual(chosen.length, 1);
  },
);

function matches([first, ...rest]: string[], words: string[]): boolean {
  if (first === undefined) return words.length === 0;
  if (first === '#') return matches(rest, words) || (words.length > 0 && matches([first, ...rest], words.slice(1)));
  return words.length > 0 && (first === '*' || first === words[0]) && matches(rest, words.slice(1));
}

const words = fc.array(fc.constantFrom('a', 'b', '*', '#'), { maxLength: 5 });
holds(
  'the topic matcher agrees with the definition, also after unbinding',
  fc.tuple(fc.array(words), words),
  ([patterns, key]) => {
    const matcher = createMatcher('topic');
    const bindings = patterns.map(
      (pattern, index): Binding => ({
        source: '',
        destinationType: 'queue',
        destination: `${index}`,
        routingKey: pattern.join('.'),
        args: EMPTY,
      }),
    );
    for (const binding of bindings) matcher.add(binding);
    for (const binding of bindings.slice(0, 2)) matcher.delete(binding);
    const found = new Set<Binding>();
    matcher.match([key.join('.')], [], (binding) => found.add(binding));
    deepStrictEqual(found, new Set(bindings.filter((_, index) => index >= 2 && matches(patterns[index] ?? [], key))));
  },
);

test('guest is accepted only from a loopback address', (t) => {
  const guest = { type: 'password', user: 'guest', password: 'guest' } as const;
  for (const address of ['127.0.0.1', '::1']) t.notThrows(() => checkGuest(guest, address));
  t.throws(() => checkGuest(guest, '192.0.2.1'), { message: /localhost/ });
});
