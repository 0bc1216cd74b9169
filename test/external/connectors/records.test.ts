/** How a rule reads keys, schema versions and types. */
import { pathToFileURL } from 'node:url';
import test from 'ava';
import avsc from 'avsc';
import { compileFilter } from '../../../src/filter/filter.ts';
import { readSettingsFile } from '../../../src/settings/settings-file.ts';
import { startConnectors } from '../../support/connectors/harness.ts';
import { duckdb, folderFor } from '../../support/connectors/peers.ts';
import { framed } from '../../support/filters/framed.ts';
import { apiClient } from '../../support/http.ts';
import { needs } from '../../support/optional.ts';

const recordOf = (name: string, fields: object) => ({
  type: 'record',
  name,
  fields: Object.entries(fields).map(([name, type]) => ({ name, type, ...(type === 'int' && { default: 0 }) })),
});
const encode = (schema: object, value: object): Buffer => avsc.Type.forSchema(schema as avsc.Schema).toBuffer(value);

test('a filter reads JSON after a byte order mark', (t) => {
  const filter = compileFilter('$.a = 1');
  t.true(filter.ok && filter.value({ headers: [], value: Buffer.from('\ufeff{"a":1}') }));
});

test('the headers in a settings file keep their spelling', (t) => {
  const { given } = readSettingsFile(
    'f',
    'connectors: { c: { to: { http: { batchMax: 5, headers: { a: 0123, b: 1.10, c: True } } } } }',
  );
  t.deepEqual(given[0]?.value, { c: { to: { http: { batchMax: 5, headers: { a: '0123', b: '1.10', c: 'True' } } } } });
});

test("a tombstone's key is decoded and mapped, or the tombstone is refused", async (t) => {
  const rule = (name: string, key: string, more = {}) => ({
    from: { topic: 'in' },
    to: { topic: { name, key } },
    ...more,
  });
  const { producer, register, status, readAll, deadLetters, admin } = await startConnectors(t, {
    decoded: rule('decoded', 'id', { tombstoneKey: 'id ? id : $', where: "$.id IS NOT NULL AND tenant = 'a'" }),
    integer: rule('integer', 'id', { tombstoneKey: '$keyInteger' }),
    partial: rule('partial', '"id-" & id'),
  });
  const schema = recordOf('Key', { id: 'string' });
  const avro = framed(await register('in-key', schema), encode(schema, { id: 'avro' }));
  for (const key of [
    '007',
    '"a"',
    '{"schema":{},"payload":{"id":9007199254740993}}',
    '{no',
    avro,
    Buffer.from('7fffffffffffffff', 'hex'),
  ])
    await producer.send({ topic: 'in', key, value: null });
  await producer.send({ topic: 'in', key: 'other', value: null, headers: { tenant: 'b' } });
  for (const [name, keys] of Object.entries({
    decoded: '007 a 9007199254740993 {no avro',
    integer: '9223372036854775807',
    partial: '',
  })) {
    await status(name, (now) => now.written + now.filtered + now.deadLetters === 7);
    t.is((await readAll(name)).map(({ key }) => key).join(' '), keys);
  }
  t.regex((await deadLetters('decoded', 1))[0]?.header('dlq.error') ?? '', /key 0x7fff.*\$keyInteger/);
  for (const [where, hint] of Object.entries({ '$.site = "Berlin"': /write 'Berlin'/, 'temp > 30': /write \$\.temp/ }))
    t.regex(
      (await admin.testConnector('partial', { where, samples: [{ value: '{"site":"Berlin","temp":35}' }] }))[0]
        ?.error ?? '',
      hint,
    );
});

test('Avro without an id is read by the version that fits it, and refused if two disagree', async (t) => {
  const { node, admin, register } = await startConnectors(t, {
    c: { from: { topic: 'in' }, where: '$.a > 0', map: '$', to: { topic: 'out' } },
  });
  for (const names of ['ab', 'abc', 'acb'])
    await register('in-value', recordOf('Box', Object.fromEntries([...names].map((name) => [name, 'int']))));
  await admin.createTopic('in');
  await apiClient(`http://127.0.0.1:${node.admin.port}`)('PUT /topics/in/schema', { value: ['in-value'] });
  const samples = [Buffer.of(2, 4), Buffer.of(2, 4, 6)].map((bytes) => ({
    value: bytes.toString('base64'),
    base64: true,
  }));
  const [old, ambiguous] = await admin.testConnector('c', { samples });
  t.is(old?.outputs[0]?.value, '{"a":1,"b":2}');
  t.regex(ambiguous?.error ?? '', /schemas 2 and 3 read it differently/);
});

needs('duckdb')('the fields that map copies keep their types in Parquet', async (t) => {
  const folder = folderFor(t);
  const map =
    '($row := after ? after : before; $merge([$row, { "op": op, "first": $row.tags[0], "sum": $row.n + 1 }]))';
  const { register, send, status } = await startConnectors(t, {
    c: { from: { topic: 'in' }, map, to: { files: { url: String(pathToFileURL(folder)), intervalMs: 100 } } },
  });
  const row = recordOf('Row', {
    ...{ n: 'long', blob: 'bytes', real: 'double', tags: { type: 'array', items: 'string' } },
    record_date: { type: 'int', logicalType: 'date' },
    price: { type: 'bytes', logicalType: 'decimal', precision: 9, scale: 2 },
  });
  const schema = recordOf('Change', { before: ['null', row], after: ['null', 'Row'], op: 'string' });
  const after = { n: 5, blob: Buffer.of(255), real: Number.NaN, tags: ['x'], record_date: 1, price: Buffer.of(50) };
  await send('in', [framed(await register('in-value', schema), encode(schema, { before: null, after, op: 'c' }))]);
  await status('c', ({ written }) => written === 1);
  const columns = `n, hex(blob), isnan("real"), tags, "first", _record_date, price::text, op, "sum", _value ->> 'sum'`;
  const [stored = {}] = await duckdb(`SELECT ${columns} FROM '${folder}/in/*/*/*.parquet'`);
  t.deepEqual(Object.values(stored), [5, 'FF', true, ['x'], 'x', '1970-01-02', '0.50', 'c', '6', '6']);
});
