/** Fields of the value in filters, and the readers of JSON, Avro and Protobuf behind them. */
import test from 'ava';
import avsc from 'avsc';
import fc from 'fast-check';
import protobuf from 'protobufjs';
import { compileFilter, unmarkFilter } from '../../../src/filter/filter.ts';
import { MIB } from '../../../src/model/limits.ts';
import { textHeader } from '../../../src/records/properties.ts';
import { Decimal, type Decoded, EVERYTHING, Unreadable } from '../../../src/records/values/cursor.ts';
import type { Layout } from '../../../src/records/values/layout.ts';
import { readValue } from '../../../src/records/values/read-value.ts';
import { layoutOfSource } from '../../../src/schemas/layouts.ts';
import { framed } from '../../support/filters/framed.ts';
import { seedOf } from '../../support/seeds.ts';

const AVRO = {
  type: 'record',
  name: 'Reading',
  fields: [
    { name: 'temp', type: 'float' },
    { name: 'count', type: 'long' },
    { name: 'note', type: ['null', 'string'] },
    { name: 'level', type: { type: 'enum', name: 'Level', symbols: ['LOW', 'HIGH'] } },
    { name: 'ok', type: 'boolean' },
    { name: 'list', type: { type: 'array', items: 'int' } },
    { name: 'labels', type: { type: 'map', values: 'string' } },
    { name: 'next', type: ['null', 'Reading'] },
  ],
};
const PROTO = `syntax = "proto3"; message Other { message Inner { sint64 n = 1; } }
  message Reading { enum Level { LOW = 0; HIGH = 1; } float temp = 1; int64 count = 2; optional string note = 3;
    Level level = 4; bool ok = 5; repeated int32 list = 6; map<string, string> labels = 7; Reading next = 8; }`;
const PRICE = { type: 'bytes', logicalType: 'decimal', precision: 9, scale: 2 };

const layouts: Layout[] = JSON.parse(
  JSON.stringify(
    await Promise.all(
      (
        [
          ['JSON', '{}'],
          ['AVRO', JSON.stringify(AVRO)],
          ['PROTOBUF', PROTO],
          ['AVRO', JSON.stringify({ type: 'record', name: 'R', fields: [{ name: 'price', type: PRICE }] })],
          ['AVRO', '{"type":"array","items":"null"}'],
        ] as const
      ).map(([schemaType, text]) => layoutOfSource({ schemaType, text, references: [] })),
    ),
  ),
);
const layoutOf = (id: number): Layout | null => layouts[id - 1] ?? null;

const avroType = avsc.Type.forSchema(AVRO as avsc.Schema);
const protoType = protobuf.parse(PROTO).root.lookupType('Reading');
const ENCODINGS: Record<string, (reading: object) => Buffer> = {
  JSON: (reading) => Buffer.from(JSON.stringify(reading, null, 1)),
  'JSON Schema': (reading) => framed(1, Buffer.from(JSON.stringify(reading))),
  Avro: (reading) => framed(2, avroType.toBuffer(reading)),
  Protobuf: (reading) => framed(3, Buffer.of(2, 2), protoType.encode(protoType.fromObject(reading)).finish()),
};

function matches(expression: string, value: Uint8Array | string | null, headers: Record<string, string> = {}): boolean {
  const filter = compileFilter(expression);
  if (!filter.ok) throw new Error(filter.fault.message);
  const message = {
    value: typeof value === 'string' ? Buffer.from(value) : value,
    headers: Object.entries(headers).map(([name, text]) => textHeader(name, text)),
  };
  return filter.value(message, layoutOf);
}

const EMPTY = { temp: 0, count: 0, note: null, level: 'LOW', ok: false, list: [], labels: {}, next: null };
const SAMPLE = {
  ...{ temp: 30.1, count: -7, note: 'é"', level: 'HIGH', ok: true },
  ...{ list: [4, -5], labels: { 'unit price': 'x' }, next: EMPTY },
};

for (const [name, encode] of Object.entries(ENCODINGS))
  test(`conditions on the fields of a ${name} value are true or unknown`, (t) => {
    const value = encode(SAMPLE);
    for (const expression of [
      '$.temp > 30 AND $.temp = 30.1 AND -$.count = 7',
      `$.note = 'é"' AND $.level IN ('HIGH') AND $.ok AND $.ok = TRUE`,
      '$.list[1] = -5 AND $.list[0] BETWEEN 1 AND 4 AND $.list[2] IS NULL',
      `$.labels."unit price" = 'x' AND $['labels']["unit price"] STARTSWITH 'x'`,
      "$.next.temp = 0 AND NOT $.next.ok AND $.next.level = 'LOW' AND $.next.note IS NULL AND $.next.next IS NULL",
      '$.next IS NOT NULL AND $.list IS NOT NULL AND $.constructor IS NULL AND $.list.length IS NULL',
      "region = 'eu' AND $.count < $.temp",
    ])
      t.true(matches(expression, value, { region: 'eu' }), expression);
    for (const expression of ['$.missing = 1', '$.next > 0', "$.list = ''", '$.temp.x = 1', '$.note > 1'])
      t.false(matches(`${expression} OR NOT (${expression})`, value), expression);
  });

test('whole values, 64-bit integers, decimals and nested Protobuf types are read exactly', (t) => {
  t.true(matches('$ > 30', '31.5'));
  t.true(matches('$.id = 9007199254740993 AND $.id <> 9007199254740992', '{"id":9007199254740993}'));
  t.true(matches('$.price = -1.29', framed(4, Buffer.of(4, 0xff, 0x7f))));
  t.true(matches('$.n = -9223372036854775808', framed(3, Buffer.of(4, 0, 0, 8, ...Array(9).fill(0xff), 1))));
});

test('a value that cannot be read has no fields', (t) => {
  const deep = `{"a":1,"b":${'['.repeat(200)}${']'.repeat(200)}}`;
  const large = `{"a":1,"b":"${'x'.repeat(4 * MIB)}"}`;
  const endless = framed(5, Buffer.of(0xfe, 0xff, 0xff, 0xff, 0xff, 0x7f, 0));
  for (const value of [null, '', 'text', '{"a":1', '{"a":1}x', deep, large, endless, framed(99, Buffer.from('1'))])
    t.true(matches('$ IS NULL AND $.a IS NULL', value));
});

test('headers whose names have a dollar sign keep their meaning', (t) => {
  t.true(matches("$id = 'a' AND a$.b = 'b' AND $.mid = 'c'", '{}', { $id: 'a', 'a$.b': 'b', '$.mid': 'c' }));
  t.true(matches(`$.mid = 1 AND "$.mid" = 'c'`, '{"mid":1}', { '$.mid': 'c' }));
});

test('an invalid or oversized field is rejected with its position', (t) => {
  const cases = [
    ['$..a = 1', /position 3: expected a field's name/],
    ['$.a[*] = 1', /position 5: expected an index/],
    ['$.a[1 = 1', /position 6: expected ]/],
    ['$.a-b = 1', /double quotes/],
    [`$${'.a'.repeat(33)}`, /more than 32 steps/],
    [Array(257).fill('$.a').join(' OR '), /more than 256 fields/],
    [Array(17).fill("$.a CONTAINS 'b'").join(' OR '), /more than 16 CONTAINS/],
    ['a = 1;', /position 6/],
  ] as const;
  for (const [expression, message] of cases) t.throws(() => matches(expression, '{}'), { message });
});

test('a filter may end with the mark that a client of 0.6.0 adds', (t) => {
  for (const expression of ['$.ok', '$.ok = TRUE -- comment']) {
    t.true(matches(`${expression}\n;`, '{"ok":true}'));
    t.is(unmarkFilter(`${expression}\n;`), expression);
  }
});

/** Bytes become base64, and integers that a double cannot hold become text. */
function toJsonData(value: Decoded): unknown {
  if (typeof value === 'bigint') return String(value);
  if (typeof value !== 'object' || value === null) return value;
  if (value instanceof Decimal) return value.toNumber();
  if (value instanceof Uint8Array) return Buffer.from(value).toString('base64');
  if (Array.isArray(value)) return value.map(toJsonData);
  return Object.fromEntries(Array.from(value, ([name, member]) => [name, toJsonData(member)]));
}

const decode = (value: Uint8Array): unknown => {
  const decoded = readValue(value, EVERYTHING, layoutOf);
  return decoded instanceof Unreadable ? undefined : toJsonData(decoded as Decoded);
};

const { reading } = fc.letrec<{ reading: typeof SAMPLE | object }>((tie) => ({
  reading: fc.record(
    {
      temp: fc.integer({ min: -999, max: 999 }).map((tenths) => tenths / 10),
      count: fc.integer({ min: -(2 ** 51), max: 2 ** 51 }),
      note: fc.option(fc.string({ unit: 'grapheme' })),
      level: fc.constantFrom('LOW', 'HIGH'),
      ok: fc.boolean(),
      list: fc.array(fc.integer()),
      labels: fc.dictionary(fc.stringMatching(/^[a-z ]{0,4}$/), fc.string(), { noNullPrototype: true }),
      next: fc.option(tie('reading'), { maxDepth: 3, freq: 2 }),
    },
    { noNullPrototype: true },
  ),
}));

test('each encoding decodes to the original, and a filter finds each of its leaves', (t) => {
  const quoted = (text: string): string => `'${text.replaceAll("'", "''")}'`;
  const leaves = (path: string, value: unknown): string[] => {
    if (value === null) return [`${path} IS NULL`];
    if (typeof value !== 'object') return [`${path} = ${typeof value === 'string' ? quoted(value) : value}`];
    return Object.entries(value).flatMap(([key, member]) =>
      leaves(`${path}[${Array.isArray(value) ? key : quoted(key)}]`, member),
    );
  };
  const withoutNulls = (value: unknown) => JSON.parse(JSON.stringify(value, (_, member) => member ?? undefined));
  fc.assert(
    fc.property(reading, fc.constantFrom(...Object.values(ENCODINGS)), (original, encode) => {
      t.deepEqual(withoutNulls(decode(encode(original))), withoutNulls(original));
      t.true(matches(leaves('$', original).join(' AND '), encode(original)));
    }),
    { seed: seedOf(1), numRuns: 200 },
  );
});

test('the JSON reader agrees with JSON.parse on valid and on mutated texts', (t) => {
  const noise = fc.string({ unit: fc.constantFrom(...'"\\,:-+.0e1{}[] ut\n'), maxLength: 2 });
  fc.assert(
    fc.property(fc.json({ maxDepth: 3 }), fc.nat(30), noise, (json, at, inserted) => {
      const text = Buffer.from(json.slice(0, at) + inserted + json.slice(at + inserted.length));
      const rounded = (_: string, value: unknown) => (/^-?\d{16,}$/.test(value as string) ? Number(value) : value);
      let expected: unknown;
      try {
        expected = JSON.parse(text.toString());
      } catch {
        expected = undefined;
      }
      const plain = (value: unknown) =>
        JSON.stringify(value, (key, one) => (typeof one === 'string' ? rounded(key, one) : one));
      t.is(plain(decode(text)), plain(expected));
      t.is(matches('$ IS NULL', text), expected === undefined || expected === null);
    }),
    { seed: seedOf(2), numRuns: 2_000 },
  );
});

test('a damaged value never makes a filter throw', (t) => {
  fc.assert(
    fc.property(
      fc.constantFrom(...Object.values(ENCODINGS)),
      fc.nat(60),
      fc.uint8Array({ maxLength: 6 }),
      (encode, at, noise) => {
        const intact = encode(SAMPLE);
        const value = Buffer.concat([intact.subarray(0, at), noise, intact.subarray(at + 1)]);
        matches("$.list[1] = 1 OR $.labels.a = 'b' OR $.next.note = 'c' OR $.temp > 1", value);
        t.notThrows(() => decode(value));
      },
    ),
    { seed: seedOf(3), numRuns: 3_000 },
  );
});
