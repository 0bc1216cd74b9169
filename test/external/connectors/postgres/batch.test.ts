/** A regrouped batch takes few statements, and has the effect of its rows in order. */
import { createHash } from 'node:crypto';
import { mock } from 'node:test';
import { Batch } from '../../../../src/connectors/kinds/postgres/batch.ts';
import { shapeOf, type Unit } from '../../../../src/connectors/kinds/postgres/rows.ts';
import { Table } from '../../../../src/connectors/kinds/postgres/table.ts';
import { server, trigger, withServer } from '../../../support/connectors/postgres/fixture.ts';

/** A row, or the key to delete. */
type Change = Record<string, unknown> | string;

async function apply(name: string, batches: readonly Change[][], key = ['id']) {
  const client = await server.connect();
  try {
    const table = await Table.describe(client, name, key);
    const unitOf = (change: Change): Unit => {
      const row = typeof change === 'string' ? { id: change } : change;
      const columns = table.writable.filter((column) => column.name in row);
      const shape = shapeOf(table, row === change ? 'write' : 'delete', columns);
      return { record: {}, rows: [{ shape, json: JSON.stringify(row), key: JSON.stringify({ id: row.id }) }] } as Unit;
    };
    await client.query('BEGIN');
    const query = mock.method(client, 'query');
    let dropped = 0;
    for (const batch of batches) dropped += (await new Batch(client, table, batch.map(unitOf)).apply()).length;
    const statements = query.mock.callCount();
    await client.query('COMMIT');
    return { dropped, statements, rows: await server.query(`TABLE ${name} ORDER BY id`) };
  } finally {
    await client.end();
  }
}

withServer('a batch of deletions and partial rows takes a few statements', async (t) => {
  const changes = Array.from({ length: 900 }, (_, n): Change => {
    const [key = 0, kind = 0, ...draws] = createHash('sha256').update(String(n)).digest();
    const id = `${'0'.repeat(n % 3)}${key % 90}`;
    const fields = [...'abcd'].flatMap<unknown[]>(
      (name, at) => [[], [], [[name, n]], [[name, null]]][(draws[at] ?? 0) % 4] ?? [],
    );
    return kind < 50 ? id : { ...Object.fromEntries(fields), id };
  });
  for (const name of ['single', 'mixed', 'watched'])
    await server.query(`CREATE TABLE ${name} (id int PRIMARY KEY, a int, b jsonb, c text, d int DEFAULT 5)`);
  await server.query(trigger('watched', 'BEFORE INSERT OR UPDATE OR DELETE', 'NULL'));
  const { rows } = await apply(
    'single',
    changes.map((change) => [change]),
  );
  const batches = [changes.slice(0, 700), changes.slice(700)];
  t.like(await apply('mixed', batches), { rows, statements: 12 });
  // Triggers see each deletion, so the key with the most of them decides.
  const watched = await apply('watched', batches);
  t.like(watched, { rows, dropped: 0 });
  t.true(watched.statements < 50, `${watched.statements} statements`);
});

withServer('deletions that cascade within the table keep their places', async (t) => {
  await server.query(`CREATE TABLE tree (id int PRIMARY KEY, parent int REFERENCES tree ON DELETE CASCADE, note text);
    INSERT INTO tree VALUES (1, NULL, 'root'), (2, 1, 'kept')`);
  t.deepEqual((await apply('tree', [['9', { id: 2, parent: null }, '1', { id: 3 }, '3']])).rows, [[2, null, 'kept']]);
});

withServer('a row is dropped only if it is neither stored already nor routed to a child table', async (t) => {
  const body =
    'IF new.n = 8 THEN INSERT INTO annex VALUES (new.*); END IF; IF new.n > 6 OR new = old THEN RETURN NULL; END IF';
  await server.query(`CREATE TABLE sieve (id int PRIMARY KEY, n int, note text NOT NULL); CREATE TABLE annex () INHERITS (sieve);
    ${trigger('sieve', 'BEFORE INSERT OR UPDATE', body)}`);
  const row = (id: number, n: number) => ({ id, n, note: '' });
  t.like(await apply('sieve', [[row(1, 1), row(2, 7), row(3, 8)]], []), { dropped: 1 });
  t.like(await apply('sieve', [[row(1, 1), { id: 1, n: 1 }, { id: 1 }, row(3, 8)]]), { dropped: 0 });
  t.like(await apply('sieve', [[row(1, 2), row(1, 7), { id: 1, n: 9 }]]), { dropped: 2, rows: [[1, 2, '']] });
});
