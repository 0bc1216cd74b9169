/** The outbox on one node, against PostgreSQL. */
import { fileURLToPath } from 'node:url';
import test from 'ava';
import { crc32c } from '../../../src/client/checksum.ts';
import { outbox } from '../../../src/client/index.ts';
import { dateOf, parseHeaders } from '../../../src/connectors/kinds/outbox/rows.ts';
import { type Row, Tables } from '../../../src/connectors/kinds/outbox/tables.ts';
import { Connections } from '../../../src/connectors/kinds/postgres/connections.ts';
import { buildBatch } from '../../../src/plugins/worker/records.ts';
import { type BatchProducer, readProducerId, stampProducer } from '../../../src/records/batch.ts';
import { connectDatabase, database, RECREATE, start, TABLES, texts } from '../../support/connectors/outbox.ts';
import { needs } from '../../support/optional.ts';
import { read } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

const { serial } = needs('postgres');

test('random headers keep their order, repeats and bytes', async (t) => {
  let seed = 1;
  const below = (max: number): number => {
    seed = (seed * 48_271) % 2_147_483_647;
    return seed % max;
  };
  const parts = ['"', '\\', '{', '}', ',', ':', '\0', '\n', '1', '\ufeff', '😀', 'base64', 'null', ' '];
  const text = (): string => Array.from({ length: below(4) }, () => parts[below(parts.length)]).join('');
  for (let run = 0; run < 1_000; run++) {
    const headers = Array.from({ length: 1 + below(5) }, () => ({
      key: text(),
      value: [null, Buffer.from(text()), Buffer.of(below(256), below(256))][below(3)] ?? null,
    }));
    const query = async (_: string, [rows]: unknown[]) =>
      t.deepEqual(parseHeaders(JSON.parse(`${rows}`)[0].headers), headers);
    await outbox({ query }).send({ topic: 'a', headers });
  }
  for (const json of ['[]', '"a"', '1', '{"a":{}}', '{"a":1,"b":[2]}', '{"a":{"base64":"?"}}', '{"a":"\\ud800"}'])
    t.throws(() => parseHeaders(json), { message: /^header/ });
});

test('the helper refuses a mistake before it reaches the transaction', async (t) => {
  const db = { query: async () => t.fail() };
  const mails = outbox(db).jobs<{ welcome: (data: { to: string }) => void }>('mails');
  for (const call of [
    async () => outbox(db, { table: 'a; DROP TABLE b' }),
    () => outbox(db).send({ topic: 'no name', value: '' }),
    () => outbox(db).send({ topic: 'a', value: '', partition: 1 } as never),
    () => mails.add('welcome', { to: '' }, { priority: 256 }),
    // @ts-expect-error: the data has another type.
    () => mails.add('welcome', { to: 1n }),
  ])
    await t.throwsAsync(call, { code: 'INVALID_OPTION' });
});

serial('an outbox whose row is locked by another session is stalled until the lock is released', async (t) => {
  const { admin, put, status, caughtUp } = await start(t, { 'plugin.stallMs': 500 });
  const other = await connectDatabase(t);
  await admin.pauseConnector('box');
  await put('locked');
  await other.query('BEGIN; SELECT FROM callboard_outbox FOR UPDATE');
  await admin.resumeConnector('box');
  const { problems } = await status('box', ({ state }) => state === 'stalled');
  t.deepEqual(problems, ['waiting for the database, with a backlog of 1 in the outbox']);
  await other.query('COMMIT');
  t.like(await caughtUp('box'), { problems: [], stalledSince: undefined });
});

serial('committed rows arrive unchanged, past an open transaction and in a recreated table', async (t) => {
  const { client, db, put, drained, caughtUp } = await start(t);
  const slow = await connectDatabase(t);
  await slow.query('BEGIN');
  await outbox(slow).send({ topic: 'shop.a', value: 'slow' });
  await db.query(`BEGIN; INSERT INTO callboard_outbox (topic, value) VALUES ('shop.a', 'undone'); ROLLBACK`);
  const binary = { key: Buffer.of(0, 255), value: Buffer.from('a\0é'), timestamp: Date.now() - 1_234 };
  await outbox(db).send({ topic: 'shop.a', ...binary, value: 'a\0é' });
  await db.query(`INSERT INTO callboard_outbox (topic, key, value, headers) VALUES
    ('shop.a', 17, jsonb_build_object('n', 1234567890123456789), '{"b": 1234567890123456789, "10": "x", "b": null}')`);
  const [first, second] = await read(client, 'shop.a', 2);
  t.like(first, binary);
  t.is(`${second?.key} ${second?.text()}`, '17 {"n": 1234567890123456789}');
  t.is(
    second?.headers.map(({ key, value }) => `${key}=${value}`).join(),
    'b=1234567890123456789,10=x,b=null,callboard.outbox=4',
  );
  await slow.query('COMMIT');
  await put('after');
  await drained();
  await db.query(RECREATE);
  await put('recreated');
  t.deepEqual(texts(await read(client, 'shop.a', 5)).slice(2), ['slow', 'after', 'recreated']);
  t.like(await caughtUp('box'), { deadLetters: 0, from: 'outbox' });
});

serial('a row becomes a job with its options, in a queue that nothing has created', async (t) => {
  const { client, db, drained } = await start(t, { 'topics.autoCreate': false });
  await outbox(db)
    .jobs('mails')
    .addBulk([
      { name: 'mail', data: 'later', id: 'later', delayMs: '1h' },
      { name: 'mail', data: 'repeat', id: 'later' },
      { name: 'mail', data: 'plain', id: 'plain' },
      { name: 'mail', data: 'urgent', id: 'urgent', priority: 9, key: 'ada', attempts: 2, backoff: 10 },
    ]);
  await drained();
  await db.query(`INSERT INTO callboard_outbox (topic, job, job_id, value, run_at) VALUES
    ('mails', 'mail', 'plain', '"repeat"', NULL), ('mails', 'mail', 'later', '"repeat"', NULL), ('mails', 'mail', NULL, '"soon"', now() + '0.3 s')`);
  await drained();
  const mails = client.jobs('mails', { onError: () => {} });
  t.like(await mails.get('later'), { state: 'delayed', data: 'later' });
  const later = await client.admin().queues.messages.get('mails', 'later');
  t.is(later?.dueAt, Number(later?.message.header('job.due-at')));
  const seen: unknown[] = [];
  void mails.work(({ data }) => (seen.push(data) && data === 'urgent' ? Promise.reject(new Error('no')) : null));
  await t.throwsAsync(mails.result('urgent'), { code: 'JOB_FAILED' });
  await until(() => seen.includes('soon'));
  t.is(seen[0], 'urgent');
  t.deepEqual(seen.sort(), ['plain', 'soon', 'urgent', 'urgent']);
  t.like(await mails.get('urgent'), { key: 'ada', priority: 9 });
});

test('run_at is a date by the clock that agrees with the database, and otherwise a delay', (t) => {
  const [database, delay, hour] = [1_800_000_000_000, 15_000, 3_600_000];
  const row = { due: database + delay, delay };
  t.is(dateOf(row, database + 3_000, database + 3_000), row.due + 3_000);
  t.is(dateOf(row, database - 8 * hour, database), row.due);
  t.is(dateOf(row, database, database + 8 * hour), row.due);
  t.is(dateOf(row, database + hour, database + hour), undefined);
  t.is(dateOf({ due: database, delay: 0 }, database, database), undefined);
});

serial('a bad row is a dead letter or stays in the table, and arrives once it is mended', async (t) => {
  const { client, admin, db, deadLetters, status } = await start(t, { 'topics.autoCreate': false });
  await admin.createTopic('shop.a');
  await db.query(`INSERT INTO callboard_outbox (topic, value, headers, job, run_at) VALUES
    ('secret', 'forbidden', NULL, NULL, NULL), ('shop.b', 'missing', NULL, NULL, NULL), ('shop.a', 'headers', '[1]', NULL, NULL),
    ('é''', 'name', NULL, NULL, NULL), ('mails', '1', NULL, 'mail', 'infinity'), ('shop.dlq', '1', NULL, 'mail', NULL),
    ('shop.a', repeat('x', 90000000), NULL, NULL, NULL), ('shop.a', 'good', NULL, NULL, NULL)`);
  const causes = [/not among/, /shop\.b/, /headers must/, /name/, /run_at/, /90000006 bytes/, /must not end/];
  const letters = await deadLetters('box', causes.length);
  for (const [index, cause] of causes.entries()) t.regex(`${letters[index]?.header('dlq.error')}`, cause);
  t.like(await status('box', ({ written, lag }) => written === 1 && lag === 0), { deadLetters: 7, state: 'running' });
  t.is(`${await database.query('SELECT id FROM callboard_outbox WHERE error IS NOT NULL ORDER BY id')}`, '3,4,5,6,7');

  await admin.createTopic('shop.b');
  await admin.deadLetters.redrive('plugin.connector-box');
  await db.query('UPDATE callboard_outbox SET headers = NULL, error = NULL WHERE id = 3');
  t.like((await read(client, 'shop.b', 1))[0], {
    value: Buffer.from('missing'),
    timestamp: Number(letters[1]?.header('dlq.timestamp')),
  });
  await status('box', ({ deadLetters }) => deadLetters === 13);
  t.deepEqual(texts(await read(client, 'shop.a', 2)), ['good', 'headers']);
});

serial('a job whose data is not JSON stays in the table', async (t) => {
  const { client, db, drained } = await start(t);
  await db.query(`INSERT INTO callboard_outbox (topic, job, value_bytes) SELECT 'mails', 'mail', unnest(
    ARRAY['{"to":', '', decode('22ff22', 'hex'), '{"to":1}', NULL])`);
  await drained();
  t.deepEqual(
    await database.query('SELECT id::int, error FROM callboard_outbox ORDER BY id'),
    [1, 2, 3].map((id) => [id, "a job's value must be JSON in UTF-8"]),
  );
  t.like(await client.jobs('mails').counts(), { waiting: 2 });
});

serial('statements time out also on a connection that a pooler has left without a timeout', async (t) => {
  await database.query(`${RECREATE} INSERT INTO callboard_outbox (topic) VALUES ('a')`);
  const pool = await Connections.open(database.url, { max: 1, timeoutMs: 10_000, onLost: () => {} });
  t.teardown(() => pool.close());
  const [patient, hasty] = [new Tables(pool, TABLES, 10_000), new Tables(pool, TABLES, 100)];
  const cursor = { id: 0n, snapshot: await patient.snapshot() };
  t.is((await patient.read(cursor, [])).rows.length, 1);
  await (await connectDatabase(t)).query('BEGIN; LOCK callboard_outbox');
  await t.throwsAsync(hasty.read(cursor, []), { code: '57014' });
  await t.throwsAsync(hasty.survey([]), { code: '57014' });
});

serial('counting the backlog does not read the pages that an earlier one has left', async (t) => {
  await database.query(`${RECREATE} INSERT INTO callboard_outbox (topic, value) SELECT 'a', repeat('x', 900) FROM generate_series(1, 8000);
    INSERT INTO callboard_outbox_batches (id, topic, partition, row_count, records)
      SELECT gen_random_uuid(), 'a', 0, 1, value::bytea FROM callboard_outbox;
    DELETE FROM callboard_outbox; DELETE FROM callboard_outbox_batches`);
  await database.query(`VACUUM ANALYZE ${TABLES.rows}, ${TABLES.batches}`);
  await database.query(
    "INSERT INTO callboard_outbox (topic, error) VALUES ('a', 'refused'), ('held', NULL), ('a', NULL)",
  );
  const pool = await Connections.open(database.url, { max: 1, timeoutMs: 30_000, onLost: () => {} });
  t.teardown(() => pool.close());
  const query = async (text: string) => (await pool.use((client) => client.query(text))).rows[0];
  // Within a transaction, the counters are not reset.
  await query('BEGIN');
  t.deepEqual(await new Tables(pool, TABLES).survey(['held']), { backlog: 2, first: 8_003n });
  const pagesOf = (table: string): string => `pg_stat_get_xact_blocks_fetched('${table}'::regclass)`;
  t.true((await query(`SELECT ${pagesOf(TABLES.rows)} + ${pagesOf(TABLES.batches)} AS pages`)).pages < 20);
  await query('COMMIT');
  await query(`VACUUM FULL ${TABLES.rows}`);
  t.true((await query(`SELECT pg_relation_size('${TABLES.rows}') AS bytes`)).bytes < 100_000);
});

serial('batches that are sent again are stored once, and a stuck topic holds back only its own rows', async (t) => {
  const { client, admin, db, put, drained, status } = await start(t, { 'topics.autoCreate': false });
  await admin.createTopic('shop.a');
  await db.query(`CREATE TABLE sent (LIKE callboard_outbox_batches);
    CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO sent SELECT OLD.*; RETURN NULL; END';
    CREATE TRIGGER keep AFTER DELETE ON callboard_outbox_batches FOR EACH ROW EXECUTE FUNCTION keep()`);
  const values = [...'01234567'];
  for (const value of values) await put(value).then(drained);
  await outbox(db).jobs('mails').add('mail', 1, { delayMs: '1h' }).then(drained);
  const { rows } = await db.query('SELECT topic, partition, records FROM sent ORDER BY serial');
  const producerOf = (producerId: number, baseSequence: number) =>
    ({ producerId, producerEpoch: 0, baseSequence }) as BatchProducer;
  const batchOf = (value: string, producer: BatchProducer) =>
    buildBatch([{ key: null, value: Buffer.from(value), headers: [], timestamp: Date.now() }], producer);
  // The first is as after a mirror's promotion, and the second as after a restore of the broker.
  stampProducer(rows[3].records, producerOf(77, 3), crc32c);
  rows.push({ topic: 'shop.a', records: batchOf('after a gap', producerOf(readProducerId(rows[0].records), 100)) });
  rows.push({ topic: 'shop.gone', records: batchOf('staged', producerOf(78, 5)) });
  await db.query('BEGIN; DELETE FROM callboard_outbox_owner');
  for (const { topic, partition = 0, records } of rows)
    await db.query('INSERT INTO callboard_outbox_batches VALUES (gen_random_uuid(), DEFAULT, $1, $2, 1, $3)', [
      topic,
      partition,
      records,
    ]);
  await put('waiting', 'shop.gone');
  await put('last');
  await db.query('COMMIT');
  t.deepEqual(texts(await read(client, 'shop.a', 10)), [...values, 'after a gap', 'last']);
  t.like(await status('box', ({ lag, problems }) => lag === 2 && /shop\.gone/.test(`${problems}`)), { deadLetters: 0 });
  await admin.createTopic('shop.gone');
  t.deepEqual(texts(await read(client, 'shop.gone', 2)), ['staged', 'waiting']);
  t.like(await client.jobs('mails').counts(), { delayed: 1 });
});

serial('only the latest claim can take rows, and only as it has read them', async (t) => {
  await database.query(`${RECREATE} INSERT INTO callboard_outbox (topic) VALUES ('a')`);
  const pool = await Connections.open(database.url, { max: 1, timeoutMs: 10_000, onLost: () => {} });
  t.teardown(() => pool.close());
  const [old, next] = [new Tables(pool, TABLES), new Tables(pool, TABLES)];
  const roundOf = async (tables: Tables) => ({
    removed: (await tables.read({ id: 0n, snapshot: await tables.snapshot() }, [])).rows,
    setAside: new Map<Row, string>(),
    batches: [{ id: crypto.randomUUID(), topic: 'a', partition: 0, rowCount: 1, records: Buffer.of(1) }],
  });
  await old.claim('here', 'box', true);
  await t.throwsAsync(next.claim('here', 'other', true), { message: /belongs to connector box/ });
  await t.throwsAsync(next.claim('there', 'box', true), { message: /of cluster here/ });
  const round = await roundOf(old);
  await next.claim('here', 'box', true);
  await t.throwsAsync(old.stage(round), { message: /claimed by another node/ });
  await database.query(`UPDATE callboard_outbox SET value = 'changed'`);
  t.false(await next.stage(round));
  t.deepEqual(await next.stagedTopics(), []);
  t.true(await next.stage(await roundOf(next)));
});

serial('a delayed job that an interceptor has rejected does not run early through a redrive', async (t) => {
  const plugins = fileURLToPath(new URL('../../support/plugins/fixtures/refuser.ts', import.meta.url));
  const { db, client, admin, deadLetters, redrive } = await start(t, { plugins });
  await outbox(db).jobs('mails').add('reminder', {}, { delayMs: '1h' });
  const [letter] = await deadLetters('box', 1);
  t.regex(String(letter?.header('dlq.error')), /no mails today/);
  await redrive('box');
  await until('the second dead letter', async () =>
    (await admin.deadLetters.list('plugin.connector-box')).some(({ error }) => /the job is due at/.test(error)),
  );
  t.like(await client.jobs('mails').counts(), { waiting: 0 });
});
