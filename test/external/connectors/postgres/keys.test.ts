/** Which row a record belongs to: keys that change or have several spellings, views, and the order of a redrive. */
import fc from 'fast-check';
import { createUser, server, start, trigger, urlOf, withServer } from '../../../support/connectors/postgres/fixture.ts';
import { until } from '../../../support/until.ts';

const KEYED = { upsert: 'id', tombstones: 'delete' };
const stored = async (table: string) => (await server.query(`TABLE ${table} ORDER BY 1`)).join(' ');

withServer('a message of a compacted topic removes the rows that only its predecessor had', async (t) => {
  await server.query('CREATE TABLE moved (id int PRIMARY KEY, n int CONSTRAINT small CHECK (n < 9))');
  const { admin, put, counted, redrive, reasons } = await start(t, 'moved', KEYED, {
    where: '$.n > 0',
    map: 'ids.{ "id": $, "n": $$.n }',
  });
  await admin.createTopic('moved', { settings: { engine: 'local', cleanup: 'compact' } });
  const rows = (n: number, ...ids: unknown[]) => ({ n, ids });
  await put(['a', rows(1, 1)], ['a', rows(1, 2)], ['b', rows(1, 3, 4)], ['c', rows(1, 5)], ['6', rows(1, 5)]);
  await counted(5);
  t.is(await stored('moved'), '2,1 3,1 4,1 5,1');
  // A refused version removes nothing, and row 5 still has a message.
  await put(['a', rows(9, 7)], ['b', rows(2, '04')], ['c', rows(2, 6)], ['c', rows(9, 8)], ['b', rows(1, 'x')]);
  await counted(10);
  t.is(await stored('moved'), '2,1 4,2 5,1 6,2');
  await put(['a', rows(3, 9)], ['b', rows(0)], ['6'], ['6', rows(0)], ['unknown']);
  t.regex(`${(await reasons(4))[3]}`, /cannot delete by the key/);
  t.is(await stored('moved'), '6,2 9,3');
  await server.query('ALTER TABLE moved DROP CONSTRAINT small');
  await redrive();
  await counted(19);
  t.is(await stored('moved'), '8,9 9,3');
  await put(['a'], ['c']);
  await counted(21);
  t.deepEqual([await stored('moved'), await stored('callboard_keys')], ['', '']);
});

withServer('a row that message keys share has only the values of those that still have it', async (t) => {
  await server.query('CREATE TABLE shared (id int PRIMARY KEY, a int, b int DEFAULT -1, c text)');
  const { admin, put, counted } = await start(t, 'shared', KEYED);
  await admin.createTopic('shared', { settings: { engine: 'local', cleanup: 'compact' } });
  const row = fc.record({ id: fc.nat(3), a: fc.nat(99), b: fc.nat(99), c: fc.string() }, { requiredKeys: ['id'] });
  const change = fc.tuple(fc.constantFrom(...'01234'), fc.option(row, { nil: undefined }));
  const claims = new Map<string, Record<string, unknown>>();
  let sent = 0;
  for (let seed = 0; seed < 12; seed++) {
    const changes = fc.sample(change, { seed, numRuns: seed % 3 ? 3 : 30 });
    for (const [key, value] of changes)
      if (value === undefined) claims.delete(key);
      else claims.set(key, { ...(claims.get(key)?.id === value.id && claims.get(key)), ...value });
    await put(...(changes as Parameters<typeof put>));
    sent += changes.length;
    t.is((await counted(sent)).deadLetters, 0);
    const rows = (await server.query('SELECT row_to_json(shared)::text FROM shared ORDER BY id')).map((one) =>
      JSON.parse(`${one}`),
    );
    t.deepEqual(
      rows.map(({ id }) => id),
      [...new Set([...claims.values()].map(({ id }) => id))].sort(),
    );
    for (const found of rows)
      for (const [column, byDefault] of Object.entries({ a: null, b: -1, c: null })) {
        const values = [...claims.values()].flatMap((one) => (one.id === found.id ? (one[column] ?? []) : []));
        t.true((values.length > 0 ? values : [byDefault]).includes(found[column]), `${column} with seed ${seed}`);
      }
  }
});

withServer("another writer's later row stays, and one that is still the connector's goes", async (t) => {
  await server.query(`CREATE TABLE owned (id int PRIMARY KEY, name text, n numeric, at timestamptz, rev int, seen int DEFAULT 0);
    ${trigger('owned', 'BEFORE INSERT OR UPDATE', 'new.name := upper(new.name); new.at := clock_timestamp(); new.rev = coalesce(old.rev, 0) + 1')}`);
  const options = { ...KEYED, table: 'owned', formerKeys: 'delete' };
  const [{ put, counted }, other] = await Promise.all([start(t, 'owned', options), start(t, 'other', options)]);
  const rows = (...moves: string[]) =>
    moves.map(([key = '', id]): [string, object] => [
      key,
      { id: Number(id), name: key, n: 1, rev: 0, at: '2031-01-01T00:00:00Z' },
    ]);
  await put(...rows('a1', 'b2', 'c2', 'd3', 'e4', 'f5', '66', 'g7', 'h8'));
  await counted(9);
  await other.put(...rows('d3'));
  await other.counted(1);
  await server.query(`UPDATE owned SET name = 'app' WHERE id IN (1, 2, 5, 6); UPDATE owned SET seen = 1 WHERE id = 4;
    ALTER TABLE owned ALTER n TYPE numeric(5, 2)`);
  // The tombstone 6 names its row itself.
  await put(...rows('a0', 'c0', 'd0', 'e0', 'f5', 'f0'), ['6'], ['g']);
  await counted(17);
  const names = async () => (await server.query('SELECT id, name FROM owned ORDER BY id')).join(' ');
  t.is(await names(), '0,F 1,APP 2,APP 3,D 8,H');
  // This update commits only once the connector waits for it.
  const update = server.query(`DO $$ BEGIN UPDATE owned SET name = 'late' WHERE id = 8;
    WHILE NOT EXISTS (SELECT FROM pg_locks WHERE NOT granted) LOOP PERFORM pg_sleep(0.02); END LOOP; END $$`);
  await until(
    async () => (await server.query("SELECT 1 FROM pg_stat_activity WHERE wait_event = 'PgSleep'")).length > 0,
  );
  await put(...[...'abcdefh'].map((key): [string] => [key]));
  await other.put(['d']);
  await Promise.all([update, other.counted(2)]);
  t.like(await counted(24), { deadLetters: 0 });
  t.is(await names(), '1,APP 2,APP 8,LATE');
  t.deepEqual(await server.query("SELECT 1 FROM callboard_keys WHERE connector IN ('owned', 'other')"), []);
});

withServer('a redriven row yields to a later message key only while that has the row', async (t) => {
  await server.query('CREATE TABLE taken (id int PRIMARY KEY, n int CONSTRAINT small CHECK (n < 9))');
  const { admin, put, counted, redrive } = await start(t, 'taken', KEYED);
  await admin.createTopic('taken', { settings: { engine: 'local', cleanup: 'compact' } });
  await put(['a', { id: 1, n: 9 }], ['b', { id: 1, n: 1 }], ['c', { id: 2, n: 9 }], ['d', { id: 2, n: 1 }], ['d']);
  await counted(5);
  await server.query('ALTER TABLE taken DROP CONSTRAINT small');
  await redrive();
  await counted(7);
  t.is(await stored('taken'), '1,1 2,9');
  await put(['b']);
  await counted(8);
  t.is(await stored('taken'), '1,9 2,9');
});

for (const [name, options, cleanup, rows] of [
  ['followed', { formerKeys: 'delete', tombstones: 'skip' }, 'delete', '2'],
  ['unfollowed', { formerKeys: 'keep' }, 'compact', '1 2'],
] as const)
  withServer(`formerKeys: ${options.formerKeys} overrides the topic's default`, async (t) => {
    await server.query(`CREATE TABLE ${name} (id int PRIMARY KEY)`);
    const { admin, put, counted } = await start(t, name, { ...KEYED, ...options });
    await admin.createTopic(name, { settings: { engine: 'local', cleanup } });
    await put(['7', { id: 1 }], ['7', { id: 2 }], ['7']);
    await counted(3);
    t.is(await stored(name), rows);
  });

withServer('a redrive yields to another partition, and is refused if rows were written without versions', async (t) => {
  await server.query('CREATE TABLE aged (id int PRIMARY KEY, status varchar(4))');
  const { admin, producer, counted, redrive, reasons } = await start(t, 'aged', KEYED);
  await admin.createTopic('aged', { partitions: 2 });
  const send = (partition: number, age: number, id: number, status: string) =>
    producer.send({
      topic: 'aged',
      partition,
      timestamp: Date.now() - age,
      key: '1',
      value: JSON.stringify({ id, status }),
    });
  await send(1, 0, 1, 'paid');
  await counted(1);
  await send(0, 600_000, 1, 'awaiting');
  await send(0, 0, 2, 'awaiting');
  await counted(3);
  // Release 0.2.0 writes a row and a mark, and no version.
  await server.query(`ALTER TABLE aged ALTER status TYPE varchar(8); INSERT INTO aged VALUES (2, 'paid');
    UPDATE callboard_offsets SET last_message = last_message::jsonb - '{stamp,table,notedSince,hasGap}'::text[]
    WHERE connector = 'aged' AND partition = 0`);
  await redrive();
  t.like(await counted(5), { written: 1, filtered: 1, deadLetters: 3 });
  t.regex(`${(await reasons(3))[2]}`, /--to its topic.*aged\/0.*0\.2\.0/);
  // A later dead letter is in no doubt. Its message key replaces nothing, because the topic is not compacted.
  await send(1, 0, 3, 'cancelled');
  await counted(6);
  await server.query('ALTER TABLE aged ALTER status TYPE text');
  await redrive();
  await counted(8);
  t.is(await stored('aged'), '1,paid 2,paid 3,cancelled');
});

const COLLATION =
  "CREATE COLLATION IF NOT EXISTS caseless (provider = icu, locale = 'und-u-ks-level2', deterministic = false)";
for (const [name, setup, type, index] of [
  ['citext', 'CREATE SCHEMA aside; CREATE EXTENSION citext SCHEMA aside', 'aside.citext', 'id'],
  ['collated', COLLATION, 'text COLLATE caseless', 'id'],
  ['indexed', COLLATION, 'text', 'id COLLATE caseless'],
] as const)
  withServer(`all spellings of a case-insensitive key are one row: ${name}`, async (t) => {
    await server.query(`${setup}; CREATE TABLE ${name} (id ${type}, n int CONSTRAINT small CHECK (n < 9), m int);
      CREATE UNIQUE INDEX ON ${name} (${index})`);
    const { put, counted, redrive } = await start(t, name, KEYED);
    await put(['ada', { id: 'ada', n: 1, m: 1 }], ['Ada', { id: 'Ada', n: 9 }], ['bob', { id: 'bob' }]);
    await counted(3);
    await put(['aDa', { id: 'aDa', n: 2 }], ['ADA', { id: 'ADA', n: 3 }], ['BOB']);
    await counted(6);
    await server.query(`ALTER TABLE ${name} DROP CONSTRAINT small`);
    await redrive();
    t.like(await counted(7), { written: 5, filtered: 1 });
    t.is(await stored(name), 'ADA,3,1');
    // Only the column m of this dead letter is still current.
    await server.query(`ALTER TABLE ${name} ADD CONSTRAINT small CHECK (n < 9)`);
    await put(['ada', { id: 'ada', n: 9, m: 2 }], ['AdA', { id: 'AdA', n: 4 }]);
    await counted(9);
    await redrive();
    await counted(10);
    t.is(await stored(name), 'AdA,4,2');
  });

for (const [name, triggers] of [
  ['updatable', ''],
  [
    'triggered',
    `CREATE FUNCTION pass() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN
      IF new.twice = 7 THEN RAISE 'twice is computed'; END IF; DELETE FROM triggered_rows WHERE id = old.id;
      INSERT INTO triggered_rows SELECT new.id, new.n WHERE tg_op <> 'DELETE'; RETURN coalesce(new, old); END $$;
    CREATE TRIGGER pass INSTEAD OF INSERT OR UPDATE OR DELETE ON triggered FOR EACH ROW EXECUTE FUNCTION pass()`,
  ],
] as const)
  withServer(`a view takes upserts and deletions: ${name}`, async (t) => {
    await server.query(`CREATE TABLE ${name}_rows (id int PRIMARY KEY, n int CHECK (n < 9));
      INSERT INTO ${name}_rows VALUES (-1, 0), (1, 0), (2, 0);
      CREATE MATERIALIZED VIEW ${name} AS TABLE ${name}_rows`);
    const { put, counted, status } = await start(t, name, KEYED);
    await put(
      ['1', { id: 1, n: 1 }],
      ['2'],
      ['-1'],
      ['3', { id: 3, n: 9 }],
      ['4', { id: 4, twice: 7 }],
      ['5', { id: 5, n: 5 }],
    );
    await status(name, ({ problems }) => /takes no inserts/.test(problems.join()));
    await server.query(`DROP MATERIALIZED VIEW ${name};
      CREATE VIEW ${name} AS SELECT *, 2 * n AS twice FROM ${name}_rows WHERE id > 0; ${triggers}`);
    t.like(await counted(6), { written: 3, filtered: 1, deadLetters: 2 });
    t.is(await stored(`${name}_rows`), '-1,0 1,1 5,5');
  });

for (const [name, options] of [
  ['strict', { formerKeys: 'delete' }],
  ['lenient', {}],
] as const)
  withServer(`missing rights on callboard_keys show in the status: ${name}`, async (t) => {
    const table = `${name}.${name}`;
    await server.query(`CREATE SCHEMA ${name}; CREATE TABLE ${table} (id int PRIMARY KEY); ${createUser(name, table)};
      CREATE TABLE ${name}.callboard_keys (message_hash uuid, row_hash bigint, fields json, stamp bigint, connector text,
        PRIMARY KEY (message_hash, row_hash))`);
    const { admin, put, counted, status } = await start(t, name, { ...KEYED, ...options, url: urlOf(name) });
    await admin.createTopic(name, { settings: { engine: 'local', cleanup: 'compact' } });
    await put(['a', { id: 1 }], ['a', { id: 2 }]);
    t.regex(
      (await status(name, ({ problems, written }) => written + problems.length)).problems.join(),
      /callboard_keys/,
    );
    await server.query(`GRANT ALL ON ${name}.callboard_keys TO ${name}`);
    await counted(2);
    t.is(await stored(table), name === 'strict' ? '2' : '1 2');
  });
