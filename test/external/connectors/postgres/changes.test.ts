/** The PostgreSQL connector when its database is restored or migrated, and when its topic is replayed. */
import { replayConnector } from '../../../../src/client/connector-replay.ts';
import { startConnectors } from '../../../support/connectors/harness.ts';
import { folderFor } from '../../../support/connectors/peers.ts';
import { server, start, trigger, withServer } from '../../../support/connectors/postgres/fixture.ts';
import { until } from '../../../support/until.ts';

const range = (count: number, from = 0): number[] => Array.from({ length: count }, (_, index) => from + index);
const rowsOf = (count: number, from = 0) => range(count, from).map((id) => ({ id }));
const column = async (query: string) => (await server.query(query)).flat();

/** Returns the function that puts the tables of the schema back. */
async function backUp(schema: string): Promise<() => Promise<unknown>> {
  const tables = await column(`SELECT schemaname || '.' || tablename FROM pg_tables WHERE schemaname = '${schema}'`);
  await server.query(tables.map((table) => `CREATE TABLE ${table}_saved AS TABLE ${table}`).join(';'));
  return () => server.query(tables.map((one) => `DELETE FROM ${one}; INSERT INTO ${one} TABLE ${one}_saved`).join(';'));
}

withServer('a database from before the growth of its topic gets the latest version of every key', async (t) => {
  await server.query('CREATE SCHEMA shop; CREATE TABLE shop.items (id int PRIMARY KEY, version int)');
  const { put, admin, client, caughtUp } = await start(t, 'items', { table: 'shop.items', upsert: 'id' });
  const versions = (version: number) => range(20).map((id): [string, object] => [`k${id}`, { id, version }]);
  await put(...versions(1));
  await caughtUp('items');
  const restore = await backUp('shop');
  for (const version of range(5, 2)) await put(...versions(version));
  await admin.alterTopic('items', { partitions: 3 });
  const producer = client.producer();
  await producer.sendBatch(versions(9).map(([key, row]) => ({ topic: 'items', key, value: JSON.stringify(row) })));
  await caughtUp('items');
  await restore();
  // The new partitions notice first.
  for (const partition of [2, 1, 0]) {
    const value = JSON.stringify({ id: 100 + partition, version: 9 });
    await producer.send({ topic: 'items', partition, key: `new${partition}`, value });
    await until(
      async () => (await column("SELECT 1 FROM shop.callboard_offsets WHERE connector = 'items'")).length === 3,
    );
  }
  await until(async () => (await column('SELECT id FROM shop.items WHERE id >= 100')).length === 3);
  await caughtUp('items');
  t.deepEqual(await column('SELECT DISTINCT version FROM shop.items'), [9]);
});

withServer('messages that a restored database lacks and the topic no longer has are counted once', async (t) => {
  await server.query('CREATE SCHEMA books; CREATE TABLE books.entries (id int)');
  const { send, admin, caughtUp, status } = await start(t, 'entries', { table: 'books.entries' });
  await send('entries', rowsOf(3));
  await caughtUp('entries');
  const restore = await backUp('books');
  await send('entries', rowsOf(7, 3));
  await caughtUp('entries');
  await admin.alterTopic('entries', { settings: { retentionMs: 1 } });
  await until(async () => (await admin.offsets('entries', 'begin'))[0]?.offset === 10);
  await admin.alterTopic('entries', { settings: { retentionMs: -1 } });
  await restore();
  await send('entries', rowsOf(1, 10));
  t.regex((await status('entries', ({ missed }) => missed > 0)).lastError, /offsets 3 to 9 of entries\/0 were deleted/);
  await caughtUp('entries');
  await admin.pauseConnector('entries');
  await admin.resumeConnector('entries');
  await send('entries', rowsOf(1, 11));
  t.like(await status('entries', ({ written }) => written === 12), { missed: 7 });
  t.deepEqual(await column('SELECT id FROM books.entries ORDER BY id'), [0, 1, 2, 10, 11]);
});

withServer(
  'messages that a shortened retention has hidden from the connector are written after its undo',
  async (t) => {
    await server.query('CREATE TABLE visits (id int)');
    const connectors = {
      visits: { from: { topic: 'visits' }, to: { postgres: { url: server.url, table: 'visits' } } },
    };
    const { send, admin, caughtUp, status } = await startConnectors(t, connectors, {
      engine: undefined,
      data: folderFor(t),
    } as never);
    await send('visits', rowsOf(2));
    await caughtUp('visits');
    await admin.pauseConnector('visits');
    await send('visits', rowsOf(3, 2));
    await admin.alterTopic('visits', { settings: { retentionMs: 1, keepUnconsumed: false } });
    await until(async () => (await admin.offsets('visits', 'begin'))[0]?.offset === 5);
    await admin.resumeConnector('visits');
    await status('visits', ({ missed }) => missed === 3);
    await admin.pauseConnector('visits');
    await admin.undo.apply((await admin.undo.list())[0]?.id ?? '');
    await admin.resumeConnector('visits');
    await send('visits', rowsOf(1, 5));
    await caughtUp('visits');
    t.deepEqual(await column('SELECT id FROM visits ORDER BY id'), range(6));
  },
);

withServer('a row is made for the columns that its table has at that moment', async (t) => {
  await server.query('CREATE TABLE prices (id int, price numeric(10, 3))');
  const { send, reasons, caughtUp } = await start(t, 'prices', { unknownFields: 'ignore' });
  const sendAndWait = async (row: { id: number; [field: string]: unknown }) => {
    await send('prices', [row]);
    await until(async () => (await column(`SELECT 1 FROM prices WHERE id = ${row.id}`)).length > 0);
  };
  await sendAndWait({ id: 1, price: 1 });
  await server.query('ALTER TABLE prices ADD note text');
  await sendAndWait({ id: 2, note: 'kept' });
  await server.query('ALTER TABLE prices ALTER price TYPE numeric(10, 2)');
  await send('prices', [{ id: 3, price: 1.005 }]);
  t.regex((await reasons(1))[0] ?? '', /price/);
  t.like(await caughtUp('prices'), { lastError: '' });
  t.deepEqual(await server.query('SELECT id, note FROM prices ORDER BY id'), [
    [1, null],
    [2, 'kept'],
  ]);
});

withServer('a replay, a reset and a replaced table take effect, and a lagging offset repeats nothing', async (t) => {
  await server.query('CREATE TABLE sales (id int)');
  const { send, admin, client, caughtUp, status } = await start(t, 'sales', {});
  const group = 'plugin.connector-sales';
  const ids = () => column('SELECT id FROM sales ORDER BY id');
  const whilePaused = async (change: () => Promise<unknown>) => {
    await admin.pauseConnector('sales');
    await change();
    await admin.resumeConnector('sales');
    await caughtUp('sales');
  };
  await send('sales', rowsOf(4));
  await caughtUp('sales');
  await server.query('TRUNCATE sales');
  t.like((await replayConnector(client, 'sales', { from: 'begin' }, {})).effects, [{ repeated: 4 }]);
  await caughtUp('sales');
  t.deepEqual(await ids(), [0, 1, 2, 3]);

  await whilePaused(() => send('sales', rowsOf(2, 4)).then(() => admin.resetGroup(group, 'sales', { offset: 5 })));
  t.deepEqual(await ids(), [0, 1, 2, 3, 5]);
  await whilePaused(() => admin.deleteGroup(group));
  t.deepEqual(await ids(), [0, 1, 2, 3, 5]);
  t.like(await status('sales', ({ filtered }) => filtered === 6), { written: 9 });
  await whilePaused(() =>
    admin.deleteGroup(group).then(() => server.query('DROP TABLE sales; CREATE TABLE sales (id int)')),
  );
  t.deepEqual(await ids(), range(6));
});

withServer('a row that a trigger fails on, with no other row to compare, can be set aside', async (t) => {
  await server.query(
    `CREATE TABLE audits (id int); ${trigger('audits', 'BEFORE INSERT', "PERFORM nextval(CASE new.id WHEN 0 THEN 'absent' END)")}`,
  );
  const { send, admin, status, caughtUp, reasons } = await start(t, 'audits', {});
  await send('audits', rowsOf(1));
  await status('audits', ({ state }) => state === 'retrying');
  t.like(await admin.setAsideBlockers('audits'), [{ offset: 0, outcome: 'set aside' }]);
  t.regex((await reasons(1))[0] ?? '', /absent/);
  await send('audits', rowsOf(1, 1));
  await caughtUp('audits');
  t.deepEqual(await column('SELECT id FROM audits'), [1]);
});
