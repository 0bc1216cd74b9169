/** A value reaches its column unchanged or not at all, also as part of Debezium's change events. */
import test from 'ava';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { jsonOf, membersOf, partsOf } from '../../../../src/connectors/kinds/postgres/json-text.ts';
import { exceedsFloat } from '../../../../src/connectors/kinds/postgres/numbers.ts';
import { avroRecord, server, start, withServer } from '../../../support/connectors/postgres/fixture.ts';
import { seedOf } from '../../../support/seeds.ts';

/** A type, a field's JSON, and the text that is stored or the reason for refusing it. */
const CASES: readonly (readonly [string, string, string | RegExp])[] = [
  ['bigint', '9007199254740993.0', '9007199254740993'],
  ['bigint', '-1.2e3', '-1200'],
  ['bigint', '1.0000000000000000001', /invalid input/],
  ['numeric', '1.50', '1.50'],
  ['numeric(5,2)', '1.2300', '1.23'],
  ['numeric(5,2)', '1.005', /rounded to 2/],
  ['numeric(5,2)', '"1e-3"', /rounded to 2/],
  ['money', '1.005', /rounded to 2/],
  ['money', '1e2', '$100.00'],
  ['float8', '0.10000000000000001', '0.1'],
  ['float8', '9007199254740993', /more digits/],
  ['real', '0.10000000149011612', '0.1'],
  ['real', '16777217', /more digits/],
  ['varchar(2)', '"ab "', /too long/],
  ['varchar(2)', '"😀 "', '😀 '],
  ['name', `"${'x'.repeat(64)}"`, /too long/],
  ['text', '12345678901234567890.10', '12345678901234567890.10'],
  ['text', '"\\ud800"', /surrogate/],
  ['bytea', '"AP8="', '\\x00ff'],
  ['bytea', '1234', /not base64/],
  ['date', '"2026-01-02T00:00:00Z"', '2026-01-02'],
  ['date', '"2026-01-02T23:00:00"', /time of day/],
  ['date', '"01/02/2026"', /a date such as/],
  ['date', '20260102', /no schema/],
  ['time', '120000', /no schema/],
  ['time', '"12:00+02"', /time zone/],
  ['time', '"2026-01-02 12:00"', /time of day/],
  ['time(0)', '"12:00:00.5"', /rounded to 0/],
  ['timestamp', '"2026-01-02T03:04:05Z"', '2026-01-02 03:04:05'],
  ['timestamp', '"2026-01-02T03:04:05+02:00"', /time zone/],
  ['timestamp', '"20260102T030405+02:00"', /time zone/],
  ['timestamp', '"2026-01-02 03:04:05.1234567"', /rounded to 6/],
  ['timestamp', '"2016-12-31 23:59:60"', /leap second/],
  ['timestamp', '"now"', /a date such as/],
  ['timestamptz', '"2026-01-02T03:04:05.123456000+02:00"', '2026-01-02 01:04:05.123456+00'],
  ['timestamptz', '"Fri, 02 Jan 2026 03:04:05 GMT"', '2026-01-02 03:04:05+00'],
  ['timestamptz', '"2026-03-29 02:30:00"', /read as Europe\/Berlin/],
  ['timestamptz', '{"seconds":-1,"nanos":1000}', '1969-12-31 23:59:59.000001+00'],
  ['interval', '{"seconds":-90,"nanos":-500000000}', '-00:01:30.5'],
  ['interval(0)', '"PT1.5S"', /rounded to 0/],
  ['interval day', '"1 day 2 hours"', /cut off/],
  ['tsrange', '"[2026-01-02 03:00+02,)"', /time zone/],
  ['daterange', '"[2026-01-02,)"', '[2026-01-02,)'],
  ['jsonb', '"{\\"a\\":12345678901234567890}"', '{"a": 12345678901234567890}'],
  ['jsonb', '"12"', '"12"'],
  ['jsonb', '"{a"', '"{a"'],
  ['json', '[{"b":1.0,"1":2}]', '[{"b":1.0,"1":2}]'],
  ['pair', '{"a":"AP8=","b":1.5}', '("\\\\x00ff",1.5)'],
  ['pair', '{"b":1.55}', /rounded to 1/],
  ['pair', '{"c":1}', /lose its field/],
  ['tsvector', `"a 'b"`, /syntax error/],
];

withServer('a value is stored unchanged or refused, also in arrays and domains', async (t) => {
  const types = [...new Set(CASES.map(([type]) => type))];
  await server.query(`CREATE TYPE pair AS (a bytea, b numeric(3,1));
    ${types.map((type, n) => `CREATE DOMAIN d${n} AS ${type}; CREATE DOMAIN list${n} AS d${n}[];`).join('')}
    CREATE TABLE typed (id int, ${types.map((type, n) => `plain${n} ${type}, domain${n} d${n}, array${n} ${type}[], both${n} list${n}`)})`);
  const { send, counted, deadLetters } = await start(t, 'typed', {
    url: `${server.url}?options=-c%20TimeZone%3DEurope/Berlin`,
  });
  const all = CASES.flatMap(([type, json, expected]) =>
    ['plain', 'domain', 'array', 'both'].map((form, index) => {
      const column = form + types.indexOf(type);
      return {
        type,
        column,
        expected,
        ...(index < 2 ? { json, sql: column } : { json: `[null,${json}]`, sql: `${column}[2]` }),
      };
    }),
  );
  await send(
    'typed',
    all.map(({ column, json }, id) => `{"id":${id},"${column}":${json}}`),
  );
  const letters = await deadLetters('typed', (await counted(all.length)).deadLetters);
  const [stored = []] = await server.query(
    `SET TimeZone = UTC; SELECT ${all.map(({ sql }, id) => `(SELECT ${sql}::text FROM typed WHERE id = ${id})`)}`,
  );
  const wrong = all.flatMap((one, id) => {
    const got = String(
      stored[id] ?? letters.find((letter) => letter.header('dlq.offset') === String(id))?.header('dlq.error'),
    );
    return (typeof one.expected === 'string' ? got === one.expected : one.expected.test(got))
      ? []
      : `${one.type} ${one.json}: ${got}`;
  });
  t.deepEqual(wrong, []);
});

withServer('inexact: allow lets PostgreSQL round, and part of a row updates it despite constraints', async (t) => {
  await server.query(
    'CREATE TABLE loose (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, name text NOT NULL, price numeric(5,2))',
  );
  const { send, counted, reasons } = await start(t, 'loose', { upsert: 'id', inexact: 'allow' });
  await send('loose', [{ id: 7, name: 'lamp' }, { id: 7, price: 1.005 }, { id: 8, price: 1 }, { id: 7 }]);
  t.like(await counted(4), { written: 3 });
  t.regex((await reasons(1)).join(), /not-null/);
  t.deepEqual(await server.query('TABLE loose'), [[7, 'lamp', '1.01']]);
});

const UNCHANGED = '__debezium_unavailable_value';
const DECIMAL = 'org.apache.kafka.connect.data.Decimal';
/** Column, its type, the Avro type, Debezium's name, the value with a schema and without, and what is stored. */
const COLUMNS = [
  ['day', 'date', 'int', 'io.debezium.time.Date', 20_455, '2026-01-02Z', '2026-01-02'],
  ['never', 'date', 'int', 'io.debezium.time.Date', -2_147_472_692, '-5877611-06-21Z', 'infinity'],
  ['clock', 'time', 'long', 'io.debezium.time.MicroTime', 120_000_001, '00:02:00.000001Z', '00:02:00.000001'],
  [
    'at',
    'timestamp',
    'long',
    'io.debezium.time.MicroTimestamp',
    -1,
    '1969-12-31T23:59:59.999999Z',
    '1969-12-31 23:59:59.999999',
  ],
  [
    'ides',
    'timestamp(3)',
    'long',
    'io.debezium.time.Timestamp',
    -63_517_824_000_000,
    '-0043-03-15T00:00:00Z',
    '0044-03-15 00:00:00 BC',
  ],
  ['took', 'interval', 'long', 'io.debezium.time.MicroDuration', 1_500_000, 'P0Y0M0DT0H0M1.5S', '00:00:01.5'],
  ['price', 'numeric', 'bytes', DECIMAL, 'gAAAAAAAAAE=', '-92233720368547758.07', '-92233720368547758.07'],
  ['doc', 'jsonb', 'string', 'io.debezium.data.Json', 'null', 'null', 'null'],
  ['big', 'text', 'string', undefined, 'large', 'large', 'large'],
] as const;

withServer("Debezium's events keep a table in step, as JSON with and without schemas and as Avro", async (t) => {
  await server.query(
    `CREATE TABLE copy (id int PRIMARY KEY, n int, ${COLUMNS.map(([name, type]) => `${name} ${type}`)})`,
  );
  const { producer, avroEncoder, counted, reasons, redrive } = await start(t, 'copy', {
    upsert: 'id',
    format: 'debezium',
    truncates: 'delete',
  });
  const valuesOf = (index: 4 | 5) => Object.fromEntries(COLUMNS.map((column) => [column[0], column[index]]));
  const fields = COLUMNS.map(([field, , , name]) => ({
    field,
    name,
    ...(name === DECIMAL && { parameters: { scale: '2' } }),
  }));
  const schema = { type: 'struct', fields: ['before', 'after'].map((field) => ({ field, type: 'struct', fields })) };
  const avroFields = COLUMNS.map(([field, , type, name]) => [
    field,
    [
      'null',
      {
        type,
        ...(name && { 'connect.name': name }),
        ...(name === DECIMAL && { logicalType: 'decimal', precision: 30, scale: 2 }),
      },
    ],
  ]);
  const avroRow = avroRecord('Value', { id: 'int', n: 'int', ...Object.fromEntries(avroFields) });
  const encodings = [
    { values: valuesOf(5), key: JSON.stringify, value: JSON.stringify },
    {
      values: valuesOf(4),
      key: (payload: unknown) =>
        JSON.stringify({ schema: { type: 'struct', fields: [{ field: 'id', type: 'int32' }] }, payload }),
      value: (payload: unknown) => JSON.stringify({ schema, payload }),
    },
    {
      values: { ...valuesOf(4), price: Buffer.from(valuesOf(4).price as string, 'base64') },
      key: await avroEncoder('copy-key', avroRecord('Key', { id: 'int' })),
      value: await avroEncoder(
        'copy-value',
        avroRecord('Envelope', { before: ['null', avroRow], after: ['null', 'Value'], op: 'string' }),
      ),
    },
  ];
  const read = () => server.query(`SELECT id, n, ${COLUMNS.map(([name]) => `${name}::text`)} FROM copy ORDER BY id`);
  const expected = [
    [1, 1],
    [3, 0],
  ].map((row) => [...row, ...COLUMNS.map((column) => column[6])]);
  let sent = 0;
  for (const { values, key, value } of encodings) {
    const event = (op: string, id: number, changes: object = {}) => {
      const row = { id, n: 0, ...values, ...changes };
      return {
        key: key({ id }),
        value: value({ before: op === 'd' ? row : null, after: op === 'd' ? null : row, op }),
      };
    };
    const messages = [
      ...[event('r', 9), { value: value({ before: null, after: null, op: 't' }) }],
      ...[event('r', 1), event('u', 1, { n: 1, big: UNCHANGED })],
      // A change of the key.
      ...[event('c', 2), event('d', 2), { key: key({ id: 2 }), value: null }, event('c', 3)],
      // A deletion without its tombstone, and one of which compaction has left only the tombstone.
      ...[event('c', 0), event('d', 0), event('c', 4), { key: key({ id: 4 }), value: null }],
      event('c', 5, { big: UNCHANGED }),
    ];
    await producer.sendBatch(messages.map((message) => ({ topic: 'copy', ...message })));
    sent += messages.length;
    await counted(sent);
    t.deepEqual(await read(), expected);
  }
  for (const reason of await reasons(3)) t.regex(reason, /REPLICA IDENTITY FULL/);
  await redrive();
  t.like(await counted(sent + 3), { filtered: 2, deadLetters: 4 }, 'a truncate outdates the earlier dead letters');
});

test('JSON text is split into the parts from which it was printed', (t) => {
  const random = new SeededRandom(seedOf(1));
  const some = <T>(make: () => T): T[] => Array.from({ length: random.below(5) }, make);
  const text = (): string => some(() => '"\\,:{}[] ä\n'[random.below(11)]).join('');
  const object = (depth: number): object => Object.fromEntries(some(() => [text(), value(depth)]));
  const value = (depth: number): unknown =>
    [text, () => random.next(), () => null, () => some(() => value(depth + 1)), () => object(depth + 1)][
      random.below(depth > 2 ? 3 : 5)
    ]?.();
  for (let round = 0; round < 500; round++) {
    const [members, items] = [object(0), some(() => value(0))];
    const print = (whole: unknown): string => JSON.stringify(whole, null, round % 2);
    const printNested = (part: unknown): string => print(part).replaceAll('\n', '\n ');
    t.deepEqual(
      [...membersOf(print(members))],
      Object.entries(members).map(([name, part]) => [name, printNested(part)]),
    );
    t.deepEqual(partsOf(print(items)), items.map(printNested));
    t.is(jsonOf(membersOf(JSON.stringify(members))), JSON.stringify(members));
  }
});

test('a printed float fits a column of its size', (t) => {
  const random = new SeededRandom(seedOf(1));
  for (let round = 0; round < 2_000; round++) {
    const double = random.between(-1, 1) * 10 ** random.between(-30, 30);
    const single = Math.fround(double);
    t.false([String(double), double.toPrecision(17)].some((text) => exceedsFloat(text, false)));
    t.false([String(single), single.toPrecision(9)].some((text) => exceedsFloat(text, true)));
  }
});
