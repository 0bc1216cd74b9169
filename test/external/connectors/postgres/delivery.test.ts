/** The PostgreSQL connector against a real server. */

import avro from 'avsc';
import { server, start, withServer } from '../../../support/connectors/postgres/fixture.ts';
import { apiClient } from '../../../support/http.ts';
import { PG_PASSWORD } from '../../../support/postgres.ts';
import { until } from '../../../support/until.ts';

withServer('rows are stored in order, and each refused one becomes one dead letter with the reason', async (t) => {
  await server.query(`CREATE SCHEMA "Plant 1"; CREATE TABLE "Plant 1"."Log; --" (n serial, id bigint UNIQUE DEFERRABLE INITIALLY DEFERRED,
    "a""b" varchar(40), level int DEFAULT 7 CHECK (level > 0), tags text[], doc jsonb, raw bytea)`);
  const { send, caughtUp, deadLetters, status } = await start(t, 'log', { table: '"Plant 1"."Log; --"' });
  const injection = `'); DROP TABLE x; --`;
  const refused = [
    [{ id: 1 }, /duplicate key/],
    [{ id: 3, level: 0 }, /check constraint/],
    [{ id: 'x' }, /^column id: invalid input syntax for type bigint/],
    ['{"id":4,"level":1.5}', /^column level: invalid input/],
    [{ id: 4, 'a"b': 'x'.repeat(41) }, /^column a"b: value too long/],
    [{ id: 5, 'a"b': 'a\0b' }, /\\u0000/],
    [{ id: 6, [injection]: 1 }, /has no column/],
    ['{"id":1e400}', /bigint/],
    ['{"id":7},{"id":8}', /not JSON/],
    [[{ id: 9 }], /is an array/],
    ['', /not JSON/],
    [{}, /no field/],
    [null, /tombstones/],
    [Buffer.of(255), /UTF-8/],
  ] as const;
  await send('log', [
    { id: 1, 'a"b': injection, tags: ['x', 'y'], doc: { a: [1] }, raw: 'AP8=' },
    ...refused.map(([value]) => value),
    '{"id":9007199254740993,"level":2.0}',
    { id: 2, level: null },
  ]);
  const letters = await deadLetters('log', refused.length);
  for (const [index, [, reason]] of refused.entries()) t.regex(letters[index]?.header('dlq.error') ?? '', reason);
  await caughtUp('log');
  t.deepEqual(await server.query('SELECT id, "a""b", level, tags, doc, raw FROM "Plant 1"."Log; --" ORDER BY n'), [
    ['1', injection, 7, ['x', 'y'], { a: [1] }, Buffer.of(0, 255)],
    ['9007199254740993', null, 2, null, null, null],
    ['2', null, null, null, null, null],
  ]);
  t.like(await status('log', ({ written }) => written > 0), { deadLetters: refused.length, written: 3 });
});

withServer(
  'an upsert keeps the last row of a key and the columns that it lacks, and a tombstone deletes',
  async (t) => {
    await server.query('CREATE TABLE stock (id int PRIMARY KEY, count int, name text)');
    const { send, producer, caughtUp, deadLetters } = await start(t, 'stock', {
      upsert: 'id',
      tombstones: 'delete',
      unknownFields: 'ignore',
    });
    const rows = [
      { id: 1, count: 1, name: 'a' },
      { id: '1', count: 2, name: 'b' },
      { id: 2, count: 1, name: 'c' },
    ];
    await send('stock', [...rows, { id: 1, count: 3, other: true }, { id: null }, { id: 3 }]);
    await producer.sendBatch([
      { topic: 'stock', key: '2', value: null },
      { topic: 'stock', key: '{"id":3}', value: null },
    ]);
    await caughtUp('stock');
    t.deepEqual(await server.query('SELECT * FROM stock'), [[1, 3, 'b']]);
    t.is((await deadLetters('stock', 1))[0]?.header('dlq.error'), 'the key column id has no value');
  },
);

withServer("a message's rows are stored together, also among hundreds of refusals, and can be sent back", async (t) => {
  await server.query('CREATE TABLE items (id int CONSTRAINT small CHECK (id < 1000))');
  const { node, send, caughtUp, deadLetters } = await start(t, 'items', {}, { map: 'ids.{ "id": $ }' });
  await send(
    'items',
    Array.from({ length: 500 }, (_, id) => ({ ids: id % 2 ? [id, 1_000] : [id, -id] })),
  );
  const letters = await deadLetters('items', 250);
  t.deepEqual(
    letters.map((letter) => Number(letter.header('dlq.offset'))),
    Array.from({ length: 250 }, (_, n) => 2 * n + 1),
  );
  await caughtUp('items');
  t.deepEqual(await server.query('SELECT count(*), sum(id) FROM items'), [['500', '0']]);
  await server.query('ALTER TABLE items DROP CONSTRAINT small');
  await apiClient(`http://127.0.0.1:${node.admin.port}`)('POST /dead-letters/plugin.connector-items/redrive', {
    limit: 1_000,
  });
  await until(async () => (await server.query('SELECT count(*) FROM items'))[0]?.[0] === '1000');
});

withServer('a database that lacks the table, is read-only or is down holds the connector back', async (t) => {
  const { send, status, caughtUp, admin } = await start(t, 'late', {});
  const retrying = (reason: RegExp) =>
    status('late', ({ state, problems }) => state === 'retrying' && reason.test(problems.join()));
  const setReadOnly = async (value: string) => {
    await server.query(`ALTER SYSTEM SET default_transaction_read_only = ${value}`);
    await server.query('SELECT pg_reload_conf()');
    await until(async () => (await server.query('SHOW default_transaction_read_only'))[0]?.[0] === value);
  };
  await send('late', [{ id: 1 }]);
  await retrying(/table late does not exist/);
  await server.query('CREATE TABLE late (id int)');
  await caughtUp('late');
  await setReadOnly('on');
  await send('late', [{ id: 2 }]);
  await retrying(/read-only/);
  await setReadOnly('off');
  await caughtUp('late');
  await server.crash();
  t.like(await admin.testConnector('late', { samples: [{ value: '{"id":3}' }, { value: '3' }] }), [
    { outcome: 'passed' },
    { outcome: 'refused' },
  ]);
  await send('late', [{ id: 3 }]);
  const shown = JSON.stringify(await retrying(/ECONNREFUSED/));
  t.false(shown.includes(PG_PASSWORD.slice(0, 8)), shown);
  await server.resume();
  t.is((await caughtUp('late')).deadLetters, 0);
  t.deepEqual((await server.query('SELECT id FROM late')).flat(), [1, 2, 3]);
});

withServer('the stored offset decides what is written, and a predecessor that holds its row is ended', async (t) => {
  await server.query('CREATE TABLE exact (id int)');
  const { client, send, admin, caughtUp, deadLetters } = await start(t, 'exact', { timeoutMs: 120_000 });
  const ids = async () => (await server.query('SELECT id FROM exact ORDER BY id')).flat();
  await send('exact', [{ id: 0 }, { id: 1 }, { id: 'x' }, { id: 3 }]);
  await caughtUp('exact');

  // As after a crash between the database's commit and the broker's.
  await admin.pauseConnector('exact');
  const impact = await client.admin().deleteGroup('plugin.connector-exact');
  t.regex(impact.notes.join(), /callboard connector replay exact/);
  const [[topicId] = []] = await server.query("SELECT topic_id FROM callboard_offsets WHERE connector = 'exact'");
  const zombie = await server.connect();
  await zombie.query(`BEGIN; SET LOCAL application_name = 'callboard ${topicId}/0 exact';
    UPDATE callboard_offsets SET next_offset = 5 WHERE connector = 'exact'; INSERT INTO exact VALUES (4)`);
  await send('exact', [{ id: 4 }]);
  await admin.resumeConnector('exact');
  await caughtUp('exact');
  await t.throwsAsync(zombie.query('COMMIT'));
  t.deepEqual(await ids(), [0, 1, 3, 4]);
  t.deepEqual(
    (await deadLetters('exact', 2)).map((letter) => letter.header('dlq.offset')),
    ['2', '2'],
  );

  // As after a failover to a replica that lacks the last transactions.
  await server.query(
    "DELETE FROM exact WHERE id >= 3; UPDATE callboard_offsets SET next_offset = 3 WHERE connector = 'exact'",
  );
  await send('exact', [{ id: 5 }]);
  await caughtUp('exact');
  t.deepEqual(await ids(), [0, 1, 3, 4, 5]);
});

withServer('a log that has reused offsets stops the connector, unless no message is in doubt', async (t) => {
  await server.query('CREATE TABLE restored (id int)');
  const { send, admin, caughtUp, status } = await start(t, 'restored', {});
  const ids = async () => (await server.query('SELECT id FROM restored ORDER BY id')).flat();
  /** Gives the row what the log's lost future would have left in it, while new messages arrive. */
  const restore = async (change: string, values: readonly object[]) => {
    await admin.pauseConnector('restored');
    await server.query(`UPDATE callboard_offsets SET ${change} WHERE connector = 'restored'`);
    await send('restored', values);
    await admin.resumeConnector('restored');
  };
  const followAdvice = async () => {
    const { problems } = await status('restored', ({ problems }) => /restore from a backup/.test(problems.join()));
    const before = await ids();
    await server.query(/DELETE FROM .* partition = 0/.exec(problems.join())?.[0] as string);
    await caughtUp('restored');
    return [before, await ids()];
  };
  await send('restored', [{ id: 0 }]);
  await caughtUp('restored');

  const mark = `json_build_object('offset', 2, 'from', 1, 'fingerprint', last_message->>'fingerprint')`;
  await restore(`next_offset = 3, last_message = ${mark}`, [{ id: 1 }, { id: 2 }, { id: 3 }]);
  t.deepEqual(await followAdvice(), [[0], [0, 1, 2, 3]]);
  await restore('next_offset = 99', [{ id: 4 }]);
  t.deepEqual((await followAdvice())[1], [0, 1, 2, 3, 4]);
  await restore('next_offset = 99', []);
  await until(async () => (await server.query('SELECT FROM callboard_offsets WHERE next_offset = 99')).length === 0);
  await send('restored', [{ id: 5 }]);
  await caughtUp('restored');
  t.deepEqual(await ids(), [0, 1, 2, 3, 4, 5]);
});

withServer('Avro values are filtered and stored with all their digits, with a schema id or without', async (t) => {
  await server.query('CREATE TABLE paid (id bigint, total numeric, note text)');
  const { node, send, caughtUp } = await start(t, 'paid', {}, { where: '$.id > 1' });
  const total = { type: 'bytes', logicalType: 'decimal', precision: 30, scale: 2 };
  const fields = [
    { name: 'id', type: 'long' },
    { name: 'total', type: total },
    { name: 'note', type: ['null', 'string'] },
  ];
  const schema = { type: 'record', name: 'Paid', fields };
  const api = apiClient(`http://127.0.0.1:${node.admin.port}`);
  const { id } = await api('POST /../../registry/subjects/paid-value/versions', { schema: JSON.stringify(schema) });
  const encode = (id: number) =>
    avro.Type.forSchema(schema as avro.Schema).toBuffer({
      id,
      total: Buffer.from('7fffffffffffffff', 'hex'),
      note: 'ä',
    });
  await send(
    'paid',
    [1, 2].map((one) => Buffer.concat([Buffer.of(0, 0, 0, 0, id), encode(one)])),
  );
  await caughtUp('paid');
  await api('PUT /topics/paid/schema', { value: ['paid-value'] });
  await send('paid', [encode(0), encode(3)]);
  await caughtUp('paid');
  t.deepEqual(
    await server.query('SELECT * FROM paid'),
    ['2', '3'].map((one) => [one, '92233720368547758.07', 'ä']),
  );
});

withServer('the times of Avro and Protobuf values fill date and time columns', async (t) => {
  await server.query('CREATE TABLE times (at timestamptz, local timestamp(6), days date[], clock time, raw bigint)');
  const { node, send, caughtUp } = await start(t, 'times', {});
  const typed = (type: string, logicalType: string) => ({ type, logicalType });
  const fields = [
    { name: 'at', type: ['null', typed('long', 'timestamp-millis')] },
    { name: 'local', type: typed('long', 'local-timestamp-micros') },
    { name: 'days', type: { type: 'array', items: typed('int', 'date') } },
    { name: 'clock', type: typed('int', 'time-millis') },
    { name: 'raw', type: typed('long', 'timestamp-millis') },
  ];
  const schema = { type: 'record', name: 'Times', fields };
  const proto =
    'syntax = "proto3"; import "google/protobuf/timestamp.proto"; message T { google.protobuf.Timestamp at = 1; }';
  const api = apiClient(`http://127.0.0.1:${node.admin.port}`);
  const first = await api('POST /../../registry/subjects/a/versions', { schema: JSON.stringify(schema) });
  const second = await api('POST /../../registry/subjects/b/versions', { schema: proto, schemaType: 'PROTOBUF' });
  const value = { at: 1_767_225_600_123, local: -1, days: [-1, 20_454], clock: 3_600_001, raw: 5 };
  await send('times', [
    Buffer.concat([Buffer.of(0, 0, 0, 0, first.id), avro.Type.forSchema(schema as avro.Schema).toBuffer(value)]),
    Buffer.of(0, 0, 0, 0, second.id, 0, 10, 2, 8, 61),
  ]);
  await caughtUp('times');
  t.deepEqual(
    await server.query("SELECT (at AT TIME ZONE 'UTC')::text, local::text, days::text, clock, raw FROM times"),
    [
      ['2026-01-01 00:00:00.123', '1969-12-31 23:59:59.999999', '{1969-12-31,2026-01-01}', '01:00:00.001', '5'],
      ['1970-01-01 00:01:01', null, null, null, null],
    ],
  );
});
