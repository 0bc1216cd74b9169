/** Protobuf schemas as text and as descriptors, and their compatibility. The descriptors in files/ are protoc's. */

import { readFileSync } from 'node:fs';
import test from 'ava';
import fc from 'fast-check';
import { format } from '../../../src/schemas/formats/protobuf.ts';
import { linkProtobuf, messagesIn, serializeProtobuf } from '../../../src/schemas/formats/protobuf-file.ts';
import { seedOf } from '../../support/seeds.ts';

const read = (name: string): string =>
  readFileSync(new URL(`../../support/schemas/files/${name}`, import.meta.url), 'utf8');
const DESCRIPTORS: Record<string, string> = JSON.parse(read('protoc-descriptors.json'));
const source = (text: string, imported?: string) => ({
  text,
  references: imported === undefined ? [] : [{ name: 'customer.proto', text: imported }],
});
const proto3 = (text: string, imported?: string) =>
  source(`syntax = "proto3"; ${text}`, imported && `syntax = "proto3"; ${imported}`);

for (const name of ['order.proto', 'proto2.proto', 'edition.proto'])
  test(`${name} means the same as protoc's descriptor, and survives both conversions`, (t) => {
    const of = (text: string) => source(text, read('customer.proto'));
    const positions = (text: string) =>
      linkProtobuf(of(text)).messages.map((one) => messagesIn(one).map(({ name }) => name));
    const [text, descriptor] = [read(name), DESCRIPTORS[name] as string];
    format.check(of(text));
    const canonical = format.canonical(of(text));
    for (const other of [descriptor, canonical, serializeProtobuf(of(text))]) {
      t.is(format.canonical(of(other)), canonical);
      t.deepEqual(positions(other), positions(descriptor));
      t.deepEqual(
        [...format.incompatibilities(of(other), of(text)), ...format.incompatibilities(of(text), of(other))],
        [],
      );
    }
  });

test('a map equals the entry message that Java writes for it', (t) => {
  const entry = 'message TagsEntry { option map_entry = true; string key = 1; .A value = 2; }';
  t.is(
    format.canonical(proto3(`message A { repeated .A.TagsEntry tags = 1; ${entry} }`)),
    format.canonical(proto3('message A { map<string, A> tags = 1; }')),
  );
});

test('every difference in meaning gives another canonical text', (t) => {
  const fields = [
    'int32 a = 1',
    'int32 b = 1',
    'int32 a = 2',
    'int64 a = 1',
    'optional int32 a = 1',
    'repeated int32 a = 1',
  ];
  const options = ['deprecated = true', 'json_name = "b"', '(unknown) = 1', '(unknown) = 2', '(unknown) = { a: [{}] }'];
  const texts = [...fields, ...options.map((option) => `int32 a = 1 [${option}]`)].map(
    (field) => `message A { ${field}; }`,
  );
  texts.push('message A {} message B {}', 'message B {} message A {}');
  t.is(new Set(texts.map((text) => format.canonical(proto3(text)))).size, texts.length);
});

test('invalid schemas are refused with the reason', (t) => {
  for (const [text, message] of [
    ['message A {\n int32 a = ; }', /line 2: expected an integer, got ;/],
    ['message A { required int32 a = 1; }', /label/],
    ['message A { B b = 1; }', /no such Type or Enum 'B'/],
    ['message A { int32 a = 1; int32 b = 1; }', /duplicate id/],
    ['message A { int32 a = 0; }', /expected 1 to/],
    ['message A { int32 a = 3; reserved 2 to 4; }', /reserved/],
    ['message A { map<float, A> a = 1; }', /integer type/],
    ['message A {', /the end of the text/],
    ['message A { '.repeat(5_000), /100 levels/],
    [`option (a) = ${'{ a '.repeat(5_000)}`, /100 levels/],
  ] as const)
    t.throws(() => format.check(proto3(text)), { message });
});

test('the liberties that earlier releases allowed stay valid', (t) => {
  const loose =
    'message A { int32 a = 1 { option deprecated = TRUE; } C c = 2; reserved 5 to MAX; } message B { message C; }';
  const strict =
    'message A { int32 a = 1 [deprecated = true]; B.C c = 2; reserved 5 to max; } message B { message C {} }';
  t.is(format.canonical(proto3(loose)), format.canonical(proto3(strict)));
});

test('a damaged file is refused, or else survives being printed', (t) => {
  const tokens = read('proto2.proto').split(/(?<=[\s;=])/);
  const property = fc.property(
    fc.nat(tokens.length),
    fc.nat(3),
    fc.subarray(tokens, { maxLength: 1 }),
    (at, count, added) => {
      let canonical: string;
      try {
        const damaged = source(tokens.toSpliced(at, count, ...added).join(''));
        format.check(damaged);
        canonical = format.canonical(damaged);
      } catch (error) {
        return void t.false(error instanceof TypeError || error instanceof RangeError, String(error));
      }
      t.is(format.canonical(source(canonical)), canonical);
    },
  );
  fc.assert(property, { seed: seedOf(1), numRuns: 200 });
});

test('changes that keep every field readable are compatible', (t) => {
  const cases: [before: string, after: string, problem?: RegExp][] = [
    ['repeated sint32 a = 1;', 'repeated sint64 b = 1;'],
    ['string a = 1;', 'repeated bytes a = 1;'],
    ['int32 a = 1;', 'optional E a = 1; enum E { X = 0; }'],
    ['map<int32, string> a = 1;', 'map<int64, bytes> b = 1;'],
    ['map<int32, string> a = 1;', ''],
    ['string a = 1;', 'oneof c { string a = 1; string b = 2; }'],
    ['oneof c { string a = 1; string b = 2; }', 'string a = 1; string b = 2;'],
    ['oneof c { string a = 1; string b = 2; }', 'oneof d { string a = 1; string b = 2; }'],
    ['oneof c { string a = 1; string b = 2; }', ''],
    ['string a = 1;', 'int32 a = 1;', /field A.a: int32 cannot read string/],
    ['message B {}', 'message C {}', /message A.B is missing/],
    ['int32 a = 1;', 'repeated int32 a = 1;', /singular to repeated/],
    ['repeated E a = 1; enum E { X = 0; }', 'E a = 1; enum E { X = 0; }', /repeated to singular/],
    ['map<int32, string> a = 1;', 'map<string, string> a = 1;', /cannot read/],
    ['string a = 1; string b = 2;', 'oneof c { string a = 1; string b = 2; }', /together/],
    ['oneof c { string a = 1; } optional string b = 2;', 'oneof c { string a = 1; string b = 2; }', /together/],
    ['oneof c { string a = 1; string b = 2; }', 'oneof c { string a = 1; }', /removed from oneof c/],
  ];
  for (const [before, after, problem = /^$/] of cases)
    t.regex(
      format.incompatibilities(proto3(`message A { ${after} }`), proto3(`message A { ${before} }`)).join(),
      problem,
      after,
    );
  const [required, empty] = [source('message A { required string a = 1; }'), source('message A {}')];
  t.regex(format.incompatibilities(required, empty).join(), /may be missing/);
  t.regex(format.incompatibilities(empty, required).join(), /cannot be removed/);
});

test('a change inside an imported message counts', (t) => {
  const using = (type: string) =>
    proto3('import "customer.proto"; message A { C c = 1; }', `message C { ${type} id = 1; C next = 2; }`);
  t.deepEqual(format.incompatibilities(using('int64'), using('int32')), []);
  t.deepEqual(format.incompatibilities(using('string'), using('int32')), ['field C.id: string cannot read int32']);
});

test('maps and groups are decoded', (t) => {
  const schema = source('message A { map<string, int64> m = 1; optional group G = 2 { optional bool b = 1; } }');
  t.deepEqual(format.decode(schema, Buffer.from('000a050a016b100713080114', 'hex')), { m: { k: '7' }, g: { b: true } });
});
