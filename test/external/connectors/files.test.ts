/** Parquet and JSON lines in a folder, as DuckDB reads them. */
import { writeFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import avsc from 'avsc';
import fc from 'fast-check';
import protobuf from 'protobufjs';
import type { ConnectorRecord } from '../../../src/connectors/kind.ts';
import { parquetEncoder } from '../../../src/connectors/kinds/files/parquet.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { duckdb, folderFor, readUntil } from '../../support/connectors/peers.ts';
import { framed } from '../../support/filters/framed.ts';
import { needs } from '../../support/optional.ts';
import { seedOf } from '../../support/seeds.ts';

const TIME = Date.UTC(2031, 4, 6, 7, 8, 9);
const logical = (type: string, logicalType: string, more = {}) => ({ type, logicalType, ...more });
const recordOf = (name: string, fields: Record<string, unknown>) => ({
  type: 'record',
  name,
  fields: Object.entries(fields).map(([field, type]) => ({
    name: field,
    type,
    ...(Array.isArray(type) && { default: null }),
  })),
});
const ORDER = {
  id: 'long',
  price: logical('bytes', 'decimal', { precision: 9, scale: 2 }),
  wide: logical('bytes', 'decimal', { precision: 30, scale: 1 }),
  at: logical('long', 'timestamp-millis'),
  local: logical('long', 'local-timestamp-micros'),
  day: logical('int', 'date'),
  time: logical('int', 'time-millis'),
  uuid: logical('string', 'uuid'),
  lines: { type: 'array', items: ['null', recordOf('Line', { sku: 'string', tags: { type: 'array', items: 'int' } })] },
  labels: { type: 'map', values: ['null', 'float'] },
  either: ['null', 'int', 'string'],
  next: ['null', 'Order'],
  _offset: 'boolean',
};
const PROTO = `syntax = "proto3"; import "google/protobuf/timestamp.proto";
  message Event { enum Kind { A = 0; B = 1; } uint64 id = 1; Kind kind = 2; google.protobuf.Timestamp at = 3; bytes blob = 4; }
  message Other { repeated sint32 n = 1; }`;
const JSON_SCHEMA = {
  type: 'object',
  properties: {
    temp: { type: 'number' },
    count: { type: ['integer', 'null'] },
    at: { type: 'string', format: 'date-time' },
    place: { anyOf: [{ type: 'null' }, { $ref: '#/definitions/place' }] },
  },
  definitions: { place: { type: 'object', properties: { name: { enum: ['a', 'b'] } } } },
};

needs('duckdb')('DuckDB reads typed, evolving and untyped records from files by topic and hour', async (t) => {
  const folder = folderFor(t);
  const to = (format: string) => ({ files: { url: `${pathToFileURL(folder)}/${format}`, format, intervalMs: 200 } });
  const topics = ['orders', 'events', 'readings', 'raw'];
  const connectors = {
    lake: { from: { topic: topics }, to: to('parquet'), deadLetterTopic: 'dead' },
    lines: { from: { topic: topics }, to: to('jsonl.gz') },
  };
  const { client, producer, status, register } = await startConnectors(t, connectors);
  const send = (topic: string, value: Buffer | string | null, more = {}) =>
    producer.send({ topic, value, timestamp: TIME, ...more });

  const order = {
    ...{ price: Buffer.of(0xff, 0x7f), wide: Buffer.of(1, 0), at: TIME, local: TIME * 1_000 + 1, day: 1, time: 1_500 },
    ...{
      uuid: '123e4567-e89b-12d3-a456-426614174000',
      labels: { a: 0.5, b: null },
      either: 'x',
      next: null,
      _offset: true,
    },
    lines: [{ sku: 'a', tags: [1, 2] }, null, { sku: 'b', tags: [] }],
  };
  for (const [id, fields] of [ORDER, { ...ORDER, note: ['null', 'string'] }].entries()) {
    const schema = recordOf('Order', fields);
    const value = avsc.Type.forSchema(schema as avsc.Schema).toBuffer({ ...order, id, note: 'new' });
    await send('orders', framed(await register('orders-value', schema), value), { key: 'k', headers: { h: 'v' } });
  }
  await send('orders', null, { key: Buffer.of(255), timestamp: TIME + 3_600_000 });
  const events = await register('events-value', PROTO, 'PROTOBUF');
  const writer = protobuf.Writer.create().uint32(8).uint64('18446744073709551615');
  const event = writer
    .uint32(26)
    .fork()
    .uint32(8)
    .int64(TIME / 1_000)
    .uint32(16)
    .int32(5_001)
    .ldelim()
    .finish();
  await send('events', framed(events, Buffer.of(0), event));
  await send('events', framed(events, Buffer.of(2, 2), Buffer.of(10, 2, 1, 4)));
  await register('readings-value', JSON_SCHEMA, 'JSON');
  await send('readings', '{"temp":"warm"}');
  await send('readings', '{"temp":90071992547409.93}');
  await send(
    'readings',
    '{"temp":3,\n"count":9007199254740993,"at":"2031-05-06T09:08:09.000001+02:00","place":{"name":"a","x":1},"y":[]}',
  );
  await send('raw', 'text');
  await send('raw', Buffer.of(0, 0, 0, 9, 9, 255));
  for (const name of Object.keys(connectors))
    await status(name, ({ written, deadLetters, lag }) => written + deadLetters >= 7 && lag === 0);

  const files = (topic: string) =>
    `read_parquet('${folder}/parquet/${topic}/*/*/*', union_by_name = true, hive_partitioning = true)`;
  const query = (columns: string, topic: string) => duckdb(`SELECT ${columns} FROM ${files(topic)} ORDER BY _offset`);
  const types = await duckdb(`DESCRIBE SELECT * FROM ${files('orders')}`);
  t.like(Object.fromEntries(types.map((row) => [row.column_name, row.column_type])), {
    ...{
      id: 'BIGINT',
      price: 'DECIMAL(9,2)',
      at: 'TIMESTAMP WITH TIME ZONE',
      local: 'TIMESTAMP',
      day: 'DATE',
      time: 'TIME',
    },
    ...{
      uuid: 'UUID',
      lines: 'STRUCT(sku VARCHAR, tags INTEGER[])[]',
      labels: 'MAP(VARCHAR, FLOAT)',
      record_date: 'DATE',
    },
  });
  const [first, second, tombstone] = await query('*', 'orders');
  t.like(first, {
    ...{
      id: 0,
      price: -1.29,
      wide: 25.6,
      at: '2031-05-06 07:08:09+00',
      local: '2031-05-06 07:08:09.000001',
      day: '1970-01-02',
    },
    ...{
      time: '00:00:01.5',
      uuid: order.uuid,
      lines: order.lines,
      labels: order.labels,
      either: '"x"',
      next: null,
      note: null,
    },
    ...{ __offset: true, _offset: 0, _key: 'k', _headers: '{"h":"v"}', record_date: '2031-05-06', record_hour: '07' },
  });
  t.like(second, { id: 1, note: 'new' });
  t.like(tombstone, { id: null, _key_base64: '/w==', record_hour: '08' });
  t.deepEqual(await query('id::TEXT AS id, kind, "at", n, _extra', 'events'), [
    {
      id: '18446744073709551615',
      kind: 'A',
      at: '2031-05-06 07:08:09.000005+00',
      n: null,
      _extra: `{"at":{"seconds":${TIME / 1_000},"nanos":5001}}`,
    },
    { id: null, kind: null, at: null, n: [-1, 2], _extra: null },
  ]);
  t.deepEqual(await query('temp, count::TEXT AS count, "at", place, _extra', 'readings'), [
    {
      temp: 90071992547409.94,
      count: null,
      at: null,
      place: null,
      _extra: JSON.stringify({ $: '{"temp":90071992547409.93}' }),
    },
    {
      temp: 3,
      count: '9007199254740993',
      at: '2031-05-06 07:08:09.000001+00',
      place: { name: 'a' },
      _extra: '{"place.x":1,"y":[]}',
    },
  ]);
  t.deepEqual(await query('coalesce(_value, _value_base64) AS value', 'raw'), [
    { value: 'text' },
    { value: 'AAAACQn/' },
  ]);
  t.regex(`${(await readUntil(client, 'dead', () => true))[0]?.header('dlq.error')}`, /field \$\.temp is not a number/);

  const lines = await duckdb(
    `SELECT json FROM read_ndjson_objects('${folder}/jsonl.gz/*/*/*/*') ORDER BY json->>'topic', json->>'offset'`,
  );
  t.is(lines.length, 10);
  t.like(lines[2]?.json, {
    topic: 'orders',
    offset: 0,
    timestamp: TIME,
    key: 'k',
    headers: { h: 'v' },
    value: { price: -1.29 },
  });
  t.like(lines[5]?.json, { topic: 'raw', value: 'text' });
});

needs('duckdb')('random values with nulls at every level of lists, maps and structs come back unchanged', async (t) => {
  type Typed = readonly [schema: object, values: fc.Arbitrary<unknown>];
  const nullable = ([schema, values]: Typed): Typed => [schema, fc.option(values, { freq: 4 })];
  const list = ([items, values]: Typed) => nullable([{ type: 'array', items }, fc.array(values, { maxLength: 3 })]);
  const map = ([additionalProperties, values]: Typed) =>
    nullable([{ type: 'object', additionalProperties }, fc.dictionary(fc.constantFrom('', 'key', 'é'), values)]);
  const struct = (fields: Record<string, Typed>): Typed => {
    const part = (index: 0 | 1) => Object.fromEntries(Object.entries(fields).map(([name, one]) => [name, one[index]]));
    return [{ type: 'object', properties: part(0) }, fc.record(part(1) as Record<string, fc.Arbitrary<unknown>>)];
  };
  const text = nullable([{ type: 'string' }, fc.string({ unit: 'grapheme', maxLength: 30 })]);
  const flag = nullable([{ type: 'boolean' }, fc.boolean()]);
  const count = nullable([{ type: 'integer' }, fc.maxSafeInteger()]);
  const inner = nullable(struct({ key: text, value: list(flag), list: map(count) }));
  const [schema, values] = struct({
    a: list(list(count)),
    b: map(map(text)),
    c: list(inner),
    d: map(list(inner)),
    'e.f': inner,
  });
  const rows = JSON.parse(JSON.stringify(fc.sample(values, { seed: seedOf(1), numRuns: 1_000 })));
  const records = (rows as unknown[]).map((row, offset) => ({
    origin: { partition: 0, offset },
    message: { timestamp: -1, key: null, headers: [] },
    value: Buffer.from(JSON.stringify(row)),
    schema: { id: 1, type: 'JSON', text: JSON.stringify(schema), references: [] },
  })) as unknown as ConnectorRecord[];
  const encoder = await parquetEncoder(records[0] as ConnectorRecord);
  for (const [index, record] of records.entries()) {
    encoder.prepare(record)();
    if (index % 400 === 0) encoder.seal();
  }
  const file = `${folderFor(t)}/rows.parquet`;
  writeFileSync(file, encoder.finish());
  t.deepEqual(await duckdb(`SELECT a, b, c, d, "e.f" FROM '${file}' ORDER BY _offset`), rows);
});
