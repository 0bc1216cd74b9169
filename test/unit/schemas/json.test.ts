/** JSON Schema: drafts, references, decimal numbers, wide schemas, and the soundness of the compatibility check. */
import { Ajv2020 } from 'ajv/dist/2020.js';
import test from 'ava';
import fc from 'fast-check';
import { format } from '../../../src/schemas/formats/json.ts';
import { sized } from '../../support/long.ts';
import { seedOf } from '../../support/seeds.ts';

const textOf = (value: unknown): string => (typeof value === 'string' ? value : JSON.stringify(value));
const source = (schema: unknown, references: Record<string, unknown> = {}) => ({
  text: textOf(schema),
  references: Object.entries(references).map(([name, one]) => ({ name, text: textOf(one) })),
});
const MODERN = { $schema: 'https://json-schema.org/draft/2020-12/schema' };
const DRAFT_4 = { $schema: 'http://json-schema.org/draft-04/schema#' };
const times = <T>(count: number, make: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => make(index));
const closed = (properties: object, more = {}) => ({
  type: 'object',
  properties,
  additionalProperties: false,
  ...more,
});

const address = { $id: 'https://shop.test/address', $defs: { 'a/b c': { $anchor: 'zip', type: 'integer' } } };
/** A schema, the JSON text of a valid and of an invalid value, and its references. */
const VALIDATIONS: Record<string, readonly [unknown, string, string, Record<string, unknown>?]> = {
  'a decimal multipleOf': [{ items: { multipleOf: 0.01 } }, '[19.99,0.07,1e21,-0]', '[19.991]'],
  'a multipleOf beyond 2^53': [
    { properties: { 'a/b': { multipleOf: 2 } } },
    '{"a/b":9007199254740994}',
    '{"a/b":9007199254740993}',
  ],
  'a 64-bit bound': ['{"exclusiveMaximum":9223372036854775808}', '9223372036854775807', '9223372036854775808'],
  'a 64-bit constant': ['{"enum":["a",9007199254740993]}', '9007199254740993', '9007199254740992'],
  'a needless escape': [{ pattern: '^\\p{Lu}\\-\\d\\:$' }, '"Ä-1:"', '"p{Lu}-1:"'],
  'a lenient character class': [{ pattern: '^[\\w-.]+$' }, '"a-b.c"', '"a b"'],
  "Java's flags and anchors": [{ pattern: '(?i)\\Aab\\z' }, '"AB"', '"AabZ"'],
  'a bound of draft 4': [{ ...DRAFT_4, minimum: 0, exclusiveMinimum: true }, '0.1', '0'],
  'an id of draft 4': [
    { ...DRAFT_4, items: { $ref: '#item' }, definitions: { a: { id: '#item', type: 'null' } } },
    '[null]',
    '[1]',
  ],
  'keywords next to $ref in draft 4': [{ ...DRAFT_4, $ref: '#/a', minimum: 5, a: { type: 'number' } }, '1', '"1"'],
  'unknown keywords': [{ nullable: true, id: 'x', $async: true, exact: 1, type: 'string' }, '"a"', 'null'],
  'a tuple of draft 7 under 2020-12': [
    { ...MODERN, $ref: 'pair' },
    '[1]',
    '[1,2]',
    { pair: { ...DRAFT_4, items: [{}], additionalItems: false } },
  ],
  dependencies: [{ dependencies: { a: ['b'], b: { maxProperties: 2 } } }, '{"a":1,"b":2}', '{"a":1}'],
  'a relative reference': [
    { $id: 'https://shop.test/order', $ref: 'other.json#/$defs/a~1b%20c' },
    '1',
    '"1"',
    { 'other.json': address },
  ],
  'a reference by $id and anchor': [{ $ref: 'https://shop.test/address#zip' }, '1', '"1"', { any: address }],
  'documents that share an $id': [
    { $id: 'root.json', $ref: 'other', a: { type: 'string' } },
    '1',
    '"1"',
    { other: { $id: 'root.json', $ref: '#/a', a: { type: 'number' } } },
  ],
  'ids that are not URLs': [{ $id: 'http://', type: 'array', items: { $id: '#/100%', $ref: '#/' } }, '[[]]', '[1]'],
  'a reference under a URN': [
    { $id: 'urn:shop:order', $ref: 'other.json' },
    '1',
    '"1"',
    { 'other.json': { type: 'number' } },
  ],
  'a reference to the meta-schema': [
    { $ref: 'http://json-schema.org/draft-07/schema#' },
    '{"type":"null"}',
    '{"type":1}',
  ],
  'a dynamic reference': [
    { ...MODERN, $dynamicAnchor: 'node', $ref: 'tree', maxItems: 1 },
    '[[[]]]',
    '[[[],[]]]',
    { tree: { $dynamicAnchor: 'node', items: { $dynamicRef: '#node' } } },
  ],
  'unevaluated properties': [
    { ...MODERN, allOf: [{ properties: { a: true } }], unevaluatedProperties: false },
    '{"a":1}',
    '{"b":1}',
  ],
  '4,000 properties': [
    closed(Object.fromEntries(times(4_000, (at) => [`p${at}`, { type: 'string' }]))),
    '{"p3999":""}',
    '{"p3999":1}',
  ],
  '3,000 alternatives': [
    { oneOf: [...times(3_000, (at) => ({ const: at })), { const: 5 }, { const: 2_999 }] },
    '2998',
    '5',
  ],
  'a chain of 2,000 references': [
    { $ref: '#/d/0', d: [...times(2_000, (at) => ({ type: 'array', items: { $ref: `#/d/${at + 1}` } })), {}] },
    '[[[]]]',
    '[[1]]',
  ],
};

for (const [name, [schema, valid, invalid, references]] of Object.entries(VALIDATIONS))
  test(`validates ${name}`, (t) => {
    const validate = format.compile(source(schema, references));
    t.is(validate(Buffer.from(valid), false), null);
    t.regex(validate(Buffer.from(invalid), false) ?? '', /must/);
  });

test('errors give the path of the field', (t) => {
  const validate = format.compile(source({ ...MODERN, prefixItems: [{ required: ['a'] }, { multipleOf: 0.5 }] }));
  t.is(validate(Buffer.from('[{}]'), false), "field 0.a: must have required property 'a'");
  t.is(validate(Buffer.from('[{"a":1},0.2]'), false), 'field 1: must be multiple of 0.5');
});

test('invalid schemas are refused with the reason', (t) => {
  for (const [schema, message] of [
    [[], /an object or a boolean/],
    [{ type: 'text' }, /type is \["text"\]; expected some of/],
    [{ properties: { a: { minLength: -1 } } }, /minLength is -1/],
    [{ multipleOf: 0 }, /positive/],
    [{ required: true }, /a list of names/],
    [{ pattern: '\\p{Alpha}\\Q' }, /regular expression/],
    [{ $ref: '#/constructor' }, /cannot resolve/],
    [{ items: { $ref: '#/a' }, a: { anyOf: [{ $ref: '#/a' }] } }, /leads back to itself/],
  ] as const)
    t.throws(() => format.check(source(schema)), { message });
});

test('a schema can read a narrower one, but not the reverse', (t) => {
  const tree = (type: string) => ({
    $ref: '#/$defs/node',
    $defs: { node: closed({ size: { type }, next: { $ref: '#/$defs/node' } }) },
  });
  const absolute = (type: string) => ({
    $id: 'https://shop.test/a',
    items: { $ref: 'https://shop.test/a#/d' },
    d: { type },
  });
  const event = (kind: string) => ({ type: 'object', properties: { kind: { const: kind } }, required: ['kind'] });
  const doubling = (type: string) => {
    const next = (level: number) => ({ $ref: `#/d/${level}` });
    return { ...next(0), d: [...times(60, (at) => ({ properties: { a: next(at + 1), b: next(at + 1) } })), { type }] };
  };
  const wide = (type: string) => closed(Object.fromEntries(times(4_000, (at) => [`p${at}`, { type }])));
  const pairs = [
    [{ type: 'number' }, { type: 'integer' }],
    [{ enum: [1, 2] }, { const: 1 }],
    [{ type: 'string' }, { enum: ['a'] }],
    [{ minimum: 0 }, { ...DRAFT_4, minimum: 0, exclusiveMinimum: true }],
    ['{"maximum":9223372036854775807}', '{"maximum":9223372036854775806}'],
    [{ multipleOf: 0.01 }, { multipleOf: 0.1 }],
    [{ items: { maxLength: 9 } }, { items: { maxLength: 5 } }],
    [
      { items: [{}, {}], additionalItems: false },
      { items: [{}], additionalItems: false },
    ],
    [{}, { required: ['a'] }],
    [{}, { properties: { a: { type: 'string' } } }],
    [closed({ a: {}, b: {} }), closed({ a: {} })],
    [closed({}, { patternProperties: { '^a': {} } }), closed({ ab: {} })],
    [{ anyOf: [{ type: 'null' }, { type: 'string' }] }, { type: 'string' }],
    [{ oneOf: [{ type: 'null' }, { type: 'string' }, { type: 'array' }] }, { type: ['null', 'string'] }],
    [{ oneOf: times(101, (at) => event(`e${at}`)) }, { oneOf: times(100, (at) => event(`e${at}`)) }],
    [{ not: { type: 'integer' } }, { not: { type: 'number' } }],
    ...[tree, absolute, doubling, wide].map((make) => [make('number'), make('integer')]),
  ];
  for (const [wide, narrow] of pairs) {
    t.deepEqual(format.incompatibilities(source(wide), source(narrow)), []);
    t.notDeepEqual(format.incompatibilities(source(narrow), source(wide)), [], textOf(narrow).slice(0, 200));
  }
});

test('a change behind an unchanged keyword is found', (t) => {
  const target = { $ref: 'other' };
  const holders = [
    { not: { not: target } },
    { contains: target },
    { patternProperties: { a: target } },
    { prefixItems: [target] },
    { if: target, else: false },
  ];
  for (const holder of holders) {
    const of = (type: string) => source({ ...MODERN, ...holder }, { other: { type } });
    t.deepEqual(format.incompatibilities(of('string'), of('string')), []);
    t.notDeepEqual(format.incompatibilities(of('string'), of('integer')), [], textOf(holder));
  }
});

const name = fc.constantFrom('a', 'b');
const small = fc.constantFrom(0, 1, 2);
const SCALARS = [null, true, 0, 1, 2, 0.5, '', 'a', 'bb'];
const containers = (items: unknown[]) =>
  items.flatMap((item) => [[item], [item, 1], { a: item }, { b: item }, { a: item, b: 1 }, { c: item }]);
const VALUES = [...SCALARS, [], {}, ...containers([...SCALARS, [], {}, [0], { a: 'a' }])];

const { schema: schemas } = fc.letrec<{ schema: unknown }>((tie) => {
  const child = fc.oneof(
    { maxDepth: 2, depthIdentifier: 'schema' },
    fc.constantFrom<unknown>(true, false, { type: 'integer' }, { type: 'string' }),
    tie('schema'),
  );
  const children = fc.array(child, { minLength: 1, maxLength: 3 });
  const each = (keys: string, value: fc.Arbitrary<unknown>) =>
    keys.split(' ').map((key) => value.map((one) => ({ [key]: one })));
  const keyword = fc.oneof(
    ...each(
      'type type',
      fc.subarray(['null', 'integer', 'number', 'string', 'array', 'object'], { minLength: 1, maxLength: 2 }),
    ),
    ...each('enum', fc.subarray(SCALARS, { minLength: 1, maxLength: 3 })),
    ...each('minimum exclusiveMinimum maximum minLength maxLength maxItems minProperties', small),
    ...each('multipleOf', fc.constantFrom(0.5, 1, 2)),
    ...each(
      'required',
      name.map((one) => [one]),
    ),
    ...each('not not not items contains additionalProperties propertyNames', child),
    ...each('allOf anyOf oneOf oneOf prefixItems', children),
    ...each('properties properties patternProperties dependentSchemas', fc.dictionary(name, child)),
    fc.record({ if: child, else: child }),
  );
  return { schema: fc.array(keyword, { maxLength: 3 }).map((keywords) => Object.assign({}, ...keywords)) };
});
const modern = (schema: unknown) => source({ ...MODERN, ...(schema as object) });

test('contains and uniqueItems apply to an array that is shorter than prefixItems', (t) => {
  const accepts = (schema: object, value: unknown) =>
    format.compile(modern(schema))(Buffer.from(JSON.stringify(value)), false) === null;
  const prefixItems = [true, true, { type: 'string' }];
  t.false(accepts({ prefixItems, contains: true }, []));
  t.false(accepts({ prefixItems, uniqueItems: true }, [1, 1]));
  t.false(accepts({ prefixItems, items: false }, [1, 2, 3]));
  t.true(accepts({ prefixItems, items: false, uniqueItems: true }, [1, 2, 'a']));
});

test('random schemas accept the same values as with plain ajv', (t) => {
  const ajv = new Ajv2020({ strict: false, validateSchema: false, allErrors: true });
  ajv.opts.unevaluated = false;
  const property = fc.property(schemas, (schema) => {
    const [validate, expected] = [format.compile(modern(schema)), ajv.compile(schema as object)];
    const differing = VALUES.filter(
      (value) => (validate(Buffer.from(JSON.stringify(value)), false) === null) !== expected(value),
    );
    return differing.length === 0;
  });
  t.notThrows(() => fc.assert(property, { seed: seedOf(1), numRuns: sized(60, 3_000) }));
});

test('a reader that is called compatible accepts every value of the writer', (t) => {
  let compatible = 0;
  const property = fc.property(schemas, schemas, schemas, (shared, first, second) => {
    const [reader, writer] = [first, second].map((own) => modern({ ...(shared as object), ...(own as object) }));
    if (reader === undefined || writer === undefined || format.incompatibilities(reader, writer).length > 0)
      return true;
    compatible++;
    const [reads, writes] = [format.compile(reader), format.compile(writer)];
    const payloads = VALUES.map((value) => Buffer.from(JSON.stringify(value)));
    return payloads.every((payload) => writes(payload, false) !== null || reads(payload, false) === null);
  });
  fc.assert(property, { seed: seedOf(1), numRuns: sized(500, 20_000) });
  t.true(compatible > 100, `${compatible} pairs were compatible`);
});
