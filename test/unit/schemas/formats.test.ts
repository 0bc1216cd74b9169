/** Payload validation of the two binary schema languages. */
import test from 'ava';
import avsc from 'avsc';
import fc from 'fast-check';
import protobufjs from 'protobufjs';
import { format as avro } from '../../../src/schemas/formats/avro.ts';
import { format as protobuf } from '../../../src/schemas/formats/protobuf.ts';
import { serializeProtobuf } from '../../../src/schemas/formats/protobuf-file.ts';
import { seedOf } from '../../support/seeds.ts';

const source = (schema: unknown) => ({
  text: typeof schema === 'string' ? schema : JSON.stringify(schema),
  references: [],
});

const AVRO: avsc.Schema = {
  type: 'record',
  name: 'Item',
  fields: [
    { name: 'name', type: 'string' },
    { name: 'sizes', type: { type: 'array', items: 'int' } },
    { name: 'flags', type: { type: 'map', values: 'boolean' } },
    { name: 'part', type: ['null', 'Item'] },
  ],
};
const PROTO = `syntax = "proto3"; package shop;
  message Item { string name = 1; repeated sint32 sizes = 2; map<string, bool> flags = 3; optional Item part = 4; }`;
const fields = {
  name: fc.string({ unit: 'grapheme', minLength: 1 }),
  sizes: fc.array(fc.integer()),
  flags: fc.dictionary(fc.stringMatching(/^[a-z]{1,5}$/), fc.boolean()),
};
const item = fc.record({ ...fields, part: fc.option(fc.record({ ...fields, part: fc.constant(null) })) });

const avroType = avsc.Type.forSchema(AVRO);
const protoType = protobufjs.parse(PROTO).root.lookupType('Item');
const encodeProto = (value: object) => Buffer.from(protoType.encode(value).finish());
for (const [name, validate, encode] of [
  ['Avro', avro.compile(source(AVRO)), (value: object) => avroType.toBuffer(value)],
  ['Protobuf text', protobuf.compile(source(PROTO)), encodeProto],
  ['Protobuf descriptor', protobuf.compile(source(serializeProtobuf(source(PROTO)))), encodeProto],
] as const)
  test(`${name}: encoded values pass, truncated ones name a field, and noise does not throw`, (t) => {
    const property = fc.property(item, fc.uint8Array(), (value, noise) => {
      t.is(validate(encode(value), false), null);
      t.regex(validate(encode(value).subarray(0, -1), false) ?? '', /^field (name|sizes|flags|part)/);
      t.notThrows(() => validate(Buffer.from(noise), true));
    });
    fc.assert(property, { seed: seedOf(1) });
  });

test('Avro limits nesting and the number of empty values', (t) => {
  const nulls = avro.compile(source({ type: 'array', items: 'null' }));
  t.regex(nulls(Buffer.from('feffffffff7f', 'hex'), false) ?? '', /too many values/);
  t.regex(avro.compile(source(AVRO))(Buffer.from('00000002'.repeat(200), 'hex'), false) ?? '', /100 levels deep/);
});

test('Protobuf checks wire types and required fields, with well-known imports', (t) => {
  const schema = source(
    'import "google/protobuf/timestamp.proto"; message A { required google.protobuf.Timestamp at = 1; }',
  );
  const validate = protobuf.compile(schema);
  t.notThrows(() =>
    protobuf.compile(source('import "google/type/money.proto"; message A { optional google.type.Money price = 1; }')),
  );
  t.is(validate(Buffer.from('0a020a00', 'hex'), false), 'field at.seconds: wire type is 2; expected 0 for int64');
  t.is(validate(Buffer.alloc(0), false), 'field at: is required');
  t.deepEqual(protobuf.decode(schema, Buffer.from('000a020805', 'hex')), { at: { seconds: '5' } });
});

test('a value that has the right length and cannot be decoded is refused with the reason', (t) => {
  for (const [format, schema, hex, reason] of [
    [avro, '"long"', `${'80'.repeat(10)}01`, /longer than 10 bytes/],
    [avro, '"int"', '8080808010', /does not fit an int/],
    [avro, '"boolean"', '02', /must be 0 or 1/],
    [avro, ['null', 'int'], '04', /is 2; expected 0 to 1/],
    [avro, ['null', 'int'], '01', /is -1; expected 0 to 1/],
    [protobuf, PROTO, '0000', /field number 0/],
    [protobuf, PROTO, '0a01ff', /not UTF-8/],
  ] as const)
    t.regex(format.compile(source(schema))(Buffer.from(hex, 'hex'), false) ?? '', reason);
});
