/** Avro schemas: spellings, defaults, resolution and decoding. */
import test from 'ava';
import avsc from 'avsc';
import fc from 'fast-check';
import { jsonErrorLine, withoutComments } from '../../../src/base/json-file.ts';
import { format } from '../../../src/schemas/formats/avro.ts';
import { seedOf } from '../../support/seeds.ts';

const source = (schema: unknown) => ({ text: JSON.stringify(schema), references: [] });
const record = (name: string, ...fields: object[]) => ({ type: 'record', name, fields });
const field = (type: unknown, more = {}) => ({ name: 'a', type, ...more });
const choice = (symbols: string, more = {}) => ({ type: 'enum', name: 'E', symbols: [...symbols], ...more });

test('spellings of a schema have one canonical form, and other schemas another', (t) => {
  const canonical = (schema: unknown) => format.canonical(source(schema));
  const plain = record('shop.Order', field(['null', 'shop.Order', { ...choice('X'), name: 'shop.E' }]));
  const spelled = record('Order', field([{ type: 'null' }, 'Order', choice('X')], { order: 'ascending', aliases: [] }));
  t.is(canonical({ namespace: 'shop', ...spelled }), canonical(plain));
  const variants = [
    {},
    { default: 1 },
    { default: 2 },
    { doc: 'x' },
    { aliases: ['b'] },
    { type: { type: 'int', logicalType: 'date' } },
  ];
  t.is(new Set(variants.map((more) => canonical(record('R', field('int', more))))).size, variants.length);
});

test('a default stands in for a missing field only if it fits its type, to the last bit of a long', (t) => {
  const check = (type: string, value: string) => {
    const text = `{"type":"record","name":"R","fields":[{"name":"a","type":${type},"default":${value}}]}`;
    format.check({ text, references: [] });
    return format.incompatibilities({ text, references: [] }, source(record('R'))).join();
  };
  for (const value of ['9223372036854775807', '-9223372036854775808', '1e3']) t.is(check('"long"', value), '');
  t.is(check('["null","string"]', '"x"'), '');
  t.is(check('"double"', '"NaN"'), '');
  for (const [type, value] of [
    ['"long"', '9223372036854775808'],
    ['"int"', '2147483648'],
    ['"int"', '0.5'],
    ['"string"', 'null'],
    ['["null","string"]', '1'],
    ['{"type":"array","items":"int"}', '["x"]'],
  ] as const)
    t.regex(check(type, value), /the default of R.a/);
});

test('invalid schemas are refused with the reason', (t) => {
  for (const [schema, message] of [
    [null, /a type is null/],
    [record('R', field('Missing')), /undefined type name: Missing/],
    [record('R', field('int'), field('long')), /duplicate field/],
    [record('R', field(record('R'))), /duplicate type name/],
    [record('a-b'), /expected a letter/],
    [['int', ['long']], /directly contain/],
    [['int', 'int'], /duplicate union branch/],
    [choice('AB', { default: 'C' }), /one of its symbols/],
    [{ type: 'fixed', name: 'F', size: -1 }, /size/],
  ] as const)
    t.throws(() => format.check(source(schema)), { message });
});

test('compatibility follows the rules of schema resolution', (t) => {
  const list = (type: string) => record('R', field(type), { name: 'next', type: ['null', 'R'] });
  const cases: [reader: unknown, writer: unknown, problem?: RegExp][] = [
    ['double', 'int'],
    ['bytes', 'string'],
    [
      ['null', 'long'],
      ['int', 'null'],
    ],
    [record('new.Order'), record('old.Order')],
    [{ ...record('Purchase'), aliases: ['old.Order'] }, record('old.Order')],
    [record('R', { name: 'b', type: 'int', aliases: ['a'] }), record('R', field('int'))],
    [record('R', field('null', { default: null })), record('R')],
    [choice('A', { default: 'A' }), choice('AB')],
    [list('long'), list('int')],
    [list('int'), list('long'), /^field a: int cannot read long$/],
    ['string', ['string', 'null'], /cannot read null/],
    [record('Purchase'), record('Order'), /Purchase cannot read Order/],
    [record('R', field('int')), record('R'), /R.a has no default/],
    [choice('A'), choice('AB'), /lacks the symbol B/],
    [{ type: 'fixed', name: 'F', size: 1 }, { type: 'fixed', name: 'F', size: 2 }, /1 bytes, not 2/],
    [{ type: 'array', items: 'int' }, { type: 'map', values: 'int' }, /array cannot read map/],
  ];
  for (const [reader, writer, problem = /^$/] of cases)
    t.regex(format.incompatibilities(source(reader), source(writer)).join(), problem, JSON.stringify(reader));
});

test('types that are each used twice are compared once', (t) => {
  const nested = (leaf: string) =>
    Array.from({ length: 60 }).reduce<object>(
      (inner, _, level) => record(`R${level + 1}`, field(inner), { name: 'b', type: `R${level}` }),
      record('R0', field(leaf)),
    );
  t.deepEqual(format.incompatibilities(source(nested('long')), source(nested('int'))), []);
  t.not(format.incompatibilities(source(nested('int')), source(nested('long'))).length, 0);
});

test("decoding gives Avro's JSON encoding, as avsc does", (t) => {
  const schema = record(
    'shop.R',
    field(['null', 'string', choice('AB')]),
    { name: 'b', type: { type: 'map', values: { type: 'array', items: 'double' } } },
    { name: 'c', type: 'bytes' },
    { name: 'd', type: 'long' },
  );
  const type = avsc.Type.forSchema(schema as avsc.Schema, { wrapUnions: true });
  const values = fc.record({
    a: fc.oneof(
      fc.constant(null),
      fc.record({ string: fc.string({ unit: 'grapheme' }) }),
      fc.constant({ 'shop.E': 'B' }),
    ),
    b: fc.dictionary(fc.stringMatching(/^[a-z]{1,3}$/), fc.array(fc.double({ min: 1, max: 1e300, noNaN: true }))),
    c: fc.uint8Array().map((bytes) => Buffer.from(bytes).toString('latin1')),
    d: fc.integer(),
  });
  const property = fc.property(values, (value) => {
    const json = JSON.stringify(value);
    t.deepEqual(format.decode(source(schema), type.toBuffer(type.fromString(json))), JSON.parse(json));
  });
  fc.assert(property, { seed: seedOf(1) });
});

test('a long beyond 2^53 is decoded to its digits', (t) => {
  const decode = (hex: string) => format.decode(source('long'), Buffer.from(hex, 'hex'));
  t.is(decode('feffffffffffffffff01'), '9223372036854775807');
  t.is(decode('ffffffffffffffffff01'), '-9223372036854775808');
  t.is(decode('fdffffffffffff1f'), -Number.MAX_SAFE_INTEGER);
});

test('numbers that JSON lacks are decoded to their names', (t) => {
  for (const type of ['float', 'double'])
    for (const name of ['NaN', 'Infinity', '-Infinity'])
      t.is(format.decode(source(type), avsc.Type.forSchema(type).toBuffer(Number(name))), name);
});

test('removing comments leaves the strings of a schema as they are', (t) => {
  const text = fc.string({ unit: fc.constantFrom('/', '*', '"', '\\', 'a') });
  const property = fc.property(text, text, (doc, comment) => {
    const json = `/*${comment.replaceAll('/', '')}*/[${JSON.stringify(doc)}, //${comment}\n1]//${comment}`;
    t.deepEqual(JSON.parse(withoutComments(json)), [doc, 1]);
  });
  fc.assert(property, { seed: seedOf(1) });
  t.is(jsonErrorLine('1 /* open', { allowsComments: true }), 1);
});
