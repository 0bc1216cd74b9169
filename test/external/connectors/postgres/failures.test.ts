/** Which errors make a dead letter, and what a redrive may change. */
import { createUser, server, start, trigger, urlOf, withServer } from '../../../support/connectors/postgres/fixture.ts';

withServer('an error of one row makes a dead letter, whatever its code', async (t) => {
  const codes = ['P0002', '42501', '42P01', '0A000', 'XX000', '53100', '40001', 'U0001'];
  await server.query(`CREATE SCHEMA clerk; CREATE TABLE clerk.picky (id int PRIMARY KEY, code text); ${createUser('clerk', 'clerk.picky')};
    ALTER TABLE clerk.picky ENABLE ROW LEVEL SECURITY; CREATE POLICY positive ON clerk.picky USING (id > 0);
    ${trigger('clerk.picky', 'AFTER INSERT', "IF new.code IS NOT NULL THEN RAISE 'no' USING ERRCODE = new.code; END IF")}`);
  const { send, counted, reasons, admin } = await start(t, 'picky', { url: urlOf('clerk') });
  await send('picky', [...codes.map((code) => ({ id: 9, code })), { id: 1 }]);
  await counted(codes.length + 1);
  // A bad row that is alone, in a connector that has just started.
  await admin.pauseConnector('picky');
  await send('picky', [{ id: -1 }]);
  await admin.resumeConnector('picky');
  t.deepEqual(
    (await reasons(codes.length + 1)).map((reason) => reason.slice(-6, -1)),
    [...codes, '42501'],
  );
  t.deepEqual(await server.query('SELECT id FROM clerk.picky'), [[1]]);
});

withServer('a forbidden operation makes dead letters, and a dropped one counts as filtered', async (t) => {
  const table = 'keeper.ledger';
  await server.query(
    `CREATE SCHEMA keeper; CREATE TABLE ${table} (id int PRIMARY KEY, n int); ${createUser('keeper', table)}`,
  );
  const { producer, counted } = await start(t, 'ledger', { url: urlOf('keeper'), upsert: 'id', tombstones: 'delete' });
  const send = (...changes: [number, number?][]) =>
    producer.sendBatch(
      changes.map(([id, n]) => ({ topic: 'ledger', key: String(id), value: n ? JSON.stringify({ id, n }) : null })),
    );
  await server.query(
    `${trigger(table, 'BEFORE INSERT OR UPDATE OR DELETE', "IF tg_op <> 'INSERT' THEN RAISE 'append only'; ELSIF new.n = 7 THEN RETURN NULL; END IF")}`,
  );
  await send([1, 1], [2, 7], [1], [3, 1], [1, 2], [4, 1]);
  t.like(await counted(6), { written: 3, filtered: 1, deadLetters: 2 });
  await server.query(`DROP TRIGGER checks ON ${table}; ALTER TABLE ${table} ENABLE ROW LEVEL SECURITY;
    CREATE POLICY reads ON ${table} FOR SELECT USING (true); CREATE POLICY adds ON ${table} FOR INSERT WITH CHECK (true)`);
  await send([1], [9], [3, 2], [5, 1]);
  t.like(await counted(10), { written: 5, filtered: 2, deadLetters: 3 });
  t.deepEqual(
    await server.query(`TABLE ${table} ORDER BY id`),
    [1, 3, 4, 5].map((id) => [id, 1]),
  );
});

withServer('a locked or slow row becomes a dead letter, and a locked or slow table is an outage', async (t) => {
  await server.query(`CREATE TABLE sides (id int); CREATE TABLE slow (id int PRIMARY KEY, n int); INSERT INTO slow SELECT generate_series(1, 9), 0;
    ${trigger('slow', 'BEFORE INSERT OR UPDATE', 'IF new.n = 7 THEN PERFORM pg_sleep(9); ELSIF new.n = 8 THEN INSERT INTO sides VALUES (1); END IF')}`);
  const { send, counted, status, reasons } = await start(t, 'slow', { upsert: 'id', timeoutMs: 200 });
  const owner = await server.connect();
  t.teardown(() => owner.end());
  await owner.query('BEGIN; SELECT FROM slow WHERE id = 1 FOR UPDATE');
  await send('slow', [
    { id: 1, n: 1 },
    { id: 10, n: 7 },
    { id: 2, n: 7 },
    { id: 3, n: 1 },
  ]);
  t.like(await counted(4), { written: 1, deadLetters: 3 });
  t.regex((await reasons(3)).join('|'), /timeout.*locking tuple.*\|.*timeout.*pg_sleep.*\|.*timeout.*pg_sleep/s);
  await owner.query('COMMIT');
  const overload = `CREATE FUNCTION crawl() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.25); RETURN new; END';
    CREATE TRIGGER crawl BEFORE INSERT ON slow FOR EACH ROW EXECUTE FUNCTION crawl()`;
  for (const [index, fault] of ['BEGIN; LOCK sides', 'BEGIN; SELECT FROM slow FOR UPDATE', overload].entries()) {
    await status('slow', ({ state }) => state === 'running');
    await owner.query(fault);
    await send('slow', [
      { id: 4 + index, n: 8 },
      { id: 20 + index, n: 1 },
    ]);
    await status('slow', ({ problems, deadLetters }) => deadLetters > 3 || /timeout/.test(problems.join()));
    await owner.query('COMMIT; DROP TRIGGER IF EXISTS crawl ON slow');
    t.is((await counted(6 + 2 * index)).deadLetters, 3, fault);
  }
});

withServer('a broken update trigger that passes unchanged rows makes no dead letter', async (t) => {
  await server.query(`CREATE TABLE trail (id int, who text NOT NULL); CREATE TABLE audited (id int PRIMARY KEY, n int, note text);
    INSERT INTO audited VALUES (1, 0), (2, 0)`);
  const { send, counted, status } = await start(t, 'audited', { upsert: 'id' });
  const faults = [
    ['UPDATE', 'IF new.n <> old.n THEN new.changed_at = now(); END IF', /changed_at/, 'a'],
    ['UPDATE', 'IF new IS DISTINCT FROM old THEN INSERT INTO trail VALUES (1); END IF', /who/, 'a'],
    ['UPDATE', 'IF new.n <> old.n THEN PERFORM (new.n || chr(120))::int; END IF', /invalid input/, 'b'],
    ['UPDATE OF n', 'PERFORM 1 / 0', /division/, 'c'],
  ] as const;
  for (const [index, [event, body, reason, note]] of faults.entries()) {
    await server.query(trigger('audited', `BEFORE ${event}`, body));
    await send('audited', [
      { id: 1, n: index + 1 },
      { id: 2, n: 0, note },
      { id: 2, note },
    ]);
    await status('audited', ({ problems, deadLetters }) => deadLetters > 0 || reason.test(problems.join()));
    await server.query('DROP TRIGGER checks ON audited');
    t.is((await counted(3 * index + 3)).deadLetters, 0, body);
  }
  // An error that depends on the value is the row's, and a record without the column does not fire the trigger.
  await server.query(trigger('audited', 'BEFORE UPDATE OF n', "PERFORM 1 / (new.n - 9); new.note = 'fired'"));
  await send('audited', [
    { id: 1, n: 9 },
    { id: 2, note: 'quiet' },
  ]);
  t.like(await counted(14), { deadLetters: 1 });
  t.is(`${await server.query('TABLE audited ORDER BY id')}`, '1,4,,2,0,quiet');
});

withServer('a hidden deletion, a logged drop and a drop by a rule count as filtered', async (t) => {
  const table = 'tenant.shy';
  await server.query(`CREATE SCHEMA tenant; CREATE TABLE ${table} (id int PRIMARY KEY); CREATE TABLE tenant.drops (id int);
    ${createUser('tenant', `${table}, tenant.drops`)}; INSERT INTO ${table} VALUES (-1), (1), (2), (3);
    ALTER TABLE ${table} ENABLE ROW LEVEL SECURITY; CREATE POLICY own ON ${table} USING (id > 0);
    ${trigger(table, 'BEFORE INSERT', 'INSERT INTO tenant.drops VALUES (1); IF new.id = 7 THEN RETURN NULL; END IF')}`);
  const { put, counted, admin } = await start(
    t,
    'shy',
    { url: urlOf('tenant'), upsert: 'id', tombstones: 'delete' },
    { where: '$.id <> 3' },
  );
  await put(['3', { id: 3 }], ['-1'], ['1'], ['7', { id: 7 }], ['8', { id: 8 }]);
  t.like(await counted(5), { written: 2, filtered: 3 });
  await admin.pauseConnector('shy');
  await server.query(`DROP TRIGGER checks ON ${table}; ALTER TABLE ${table} DISABLE ROW LEVEL SECURITY;
    CREATE RULE keep AS ON DELETE TO ${table} DO INSTEAD NOTHING`);
  await admin.resumeConnector('shy');
  await put(['2']);
  t.like(await counted(6), { written: 2, filtered: 4 });
});

withServer('a unique value that passes from row to row makes no dead letter', async (t) => {
  await server.query(
    'CREATE TABLE seats (id int PRIMARY KEY, seat int UNIQUE, beside int REFERENCES seats); INSERT INTO seats VALUES (1, 1, 3), (2, 2, NULL), (3, 3, NULL)',
  );
  const { producer, counted } = await start(t, 'seats', { upsert: 'id', tombstones: 'delete' });
  const changes = [{ id: 1, seat: 9, beside: 2 }, 3, { id: 2, seat: 1 }, 8, { id: 1, seat: 2 }];
  await producer.sendBatch(
    changes.map((change) => ({
      topic: 'seats',
      partition: 0,
      ...(typeof change === 'number' ? { key: String(change), value: null } : { value: JSON.stringify(change) }),
    })),
  );
  t.like(await counted(5), { written: 5 });
  t.deepEqual(await server.query('SELECT seat FROM seats ORDER BY id'), [[2], [1]]);
});

withServer('an error of all rows makes no dead letter', async (t) => {
  const table = 'porter.frail';
  await server.query(
    `CREATE SCHEMA porter; CREATE TABLE ${table} (id int PRIMARY KEY, n int); ${createUser('porter', table)}`,
  );
  const { producer, status, counted } = await start(t, 'frail', {
    url: `${urlOf('porter')}?lock_timeout=50`,
    upsert: 'id',
    tombstones: 'delete',
  });
  const drop = `DROP TRIGGER checks ON ${table}`;
  const faults = [
    [trigger(table, 'BEFORE INSERT OR UPDATE', "RAISE 'maintenance'"), drop, /maintenance/],
    [trigger(table, 'AFTER INSERT', 'PERFORM 1 / 0'), drop, /division by zero/],
    [trigger(table, 'BEFORE UPDATE', 'new.changed_at = now()'), drop, /changed_at/],
    [trigger(table, 'AFTER DELETE', 'INSERT INTO audit VALUES (1)'), drop, /audit/],
    [trigger(table, 'BEFORE DELETE', 'RAISE io_error'), drop, /io_error/],
    [trigger(table, 'BEFORE INSERT', 'RAISE disk_full'), drop, /disk_full/],
    [`REVOKE DELETE ON ${table} FROM porter`, `GRANT ALL ON ${table} TO porter`, /permission denied/],
    [`ALTER TABLE ${table} ENABLE ROW LEVEL SECURITY`, `ALTER TABLE ${table} DISABLE ROW LEVEL SECURITY`, /row-level/],
    [`BEGIN; LOCK ${table}`, 'COMMIT', /lock timeout/],
  ] as const;
  const owner = await server.connect();
  t.teardown(() => owner.end());
  /** An insert, an update and a deletion. */
  const change = (n: number) =>
    producer.sendBatch(
      [n + 2, n + 1, n].map((id) => ({
        topic: 'frail',
        key: String(id),
        value: id === n ? null : JSON.stringify({ id, n }),
      })),
    );
  await change(-1);
  await counted(3);
  for (const [n, [fault, repair, reason]] of faults.entries()) {
    await owner.query(fault);
    await change(n);
    await status('frail', ({ problems, deadLetters }) => deadLetters > 0 || reason.test(problems.join()));
    await owner.query(repair);
    t.is((await counted(3 * n + 6)).deadLetters, 0, fault);
    t.deepEqual(await server.query(`TABLE ${table} ORDER BY id`), [
      [n + 1, n],
      [n + 2, n],
    ]);
  }
});

withServer(
  'a redrive yields to later versions in any partition, and is refused once those are forgotten',
  async (t) => {
    await server.query('CREATE TABLE orders (id numeric PRIMARY KEY, status varchar(4), note text)');
    const { admin, producer, counted, redrive, reasons } = await start(t, 'orders', { upsert: 'id' });
    await admin.createTopic('orders', { partitions: 2 });
    const now = Date.now();
    const send = (partition: number, age: number, row: object) =>
      producer.send({ topic: 'orders', partition, timestamp: now - age, value: JSON.stringify(row) });
    // The later version is written before the earlier one is refused.
    await send(1, 0, { id: '10.0', status: 'paid' });
    await counted(1);
    await send(0, 1, { id: 10, status: 'awaiting', note: 'kept' });
    await send(0, 1, { id: 1, status: 'awaiting payment' });
    await counted(3);
    await server.query('ALTER TABLE orders ALTER status TYPE varchar(8)');
    await redrive();
    await counted(5);
    t.deepEqual(await server.query('TABLE orders'), [['10.0', 'paid', 'kept']]);

    await admin.pauseConnector('orders');
    await server.query(
      'ALTER TABLE orders ALTER status TYPE text; UPDATE callboard_versions SET expires = expires - 9',
    );
    await redrive();
    await admin.resumeConnector('orders');
    t.regex((await reasons(4)).at(-1) ?? '', /may be older than its row.*redriveDays/);
    t.deepEqual(await server.query('TABLE callboard_versions'), []);
  },
);

withServer('a missing partition is an outage until the table accepts a later, new row', async (t) => {
  const month = (name: string, from: string, to: string): string =>
    `CREATE TABLE ${name} PARTITION OF visits FOR VALUES FROM ('${from}') TO ('${to}')`;
  await server.query(`CREATE TABLE visits (day date, id int, n int, PRIMARY KEY (day, id)) PARTITION BY RANGE (day);
    ${month('january', '2027-01-01', '2027-02-01')}`);
  const { send, counted, status, reasons } = await start(t, 'visits', { upsert: ['day', 'id'] });
  const stored = { day: '2027-01-31', id: 1, n: 0 };
  await send('visits', [stored]);
  await counted(1);
  await send('visits', [...[1, 2].map((id) => ({ day: '2027-02-01', id, n: 0 })), { ...stored, n: 1 }]);
  await status('visits', ({ problems, deadLetters }) => deadLetters > 0 || /no partition/.test(problems.join()));
  await server.query(month('february', '2027-02-01', '2027-03-01'));
  t.like(await counted(4), { written: 4, deadLetters: 0 });
  await send('visits', [{ day: '1970-01-01', id: 1, n: 0 }]);
  await send('visits', [{ day: '2027-02-02', id: 1, n: 0 }]);
  t.like(await counted(6), { written: 5, deadLetters: 1 });
  t.regex((await reasons(1)).join(), /no partition/);
});
