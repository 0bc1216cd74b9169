/** Adds up the orders in SQLite. The sum and the offset change in one database transaction, so each order counts once. */
import { connect } from 'callboard';

// Without node:sqlite, as on Node 20: npm install libsql
const sqlite = await import('node:sqlite').catch(() => import('libsql'));
const Database = sqlite.DatabaseSync ?? sqlite.default;
const db = new Database('revenue.db');
db.exec(`
  PRAGMA busy_timeout = 5000;
  CREATE TABLE IF NOT EXISTS offsets (topic TEXT, part INTEGER, next INTEGER, PRIMARY KEY (topic, part));
  CREATE TABLE IF NOT EXISTS revenue AS SELECT 0 AS total;
`);
const readOffset = db.prepare('SELECT next FROM offsets WHERE topic = ? AND part = ?');
const advance = db.prepare(
  'INSERT INTO offsets VALUES (?, ?, ?) ON CONFLICT DO UPDATE SET next = excluded.next WHERE next < excluded.next',
);
const add = db.prepare('UPDATE revenue SET total = total + ?');
const readTotal = db.prepare('SELECT total FROM revenue');

const client = await connect();
const consumer = client.consumer({
  group: 'revenue',
  topics: 'orders',
  from: 'beginning',
  sessionMs: 6_000,
  storedOffset: ({ topic, partition }) => readOffset.get(topic, partition)?.next,
});
process.once('SIGINT', () => consumer.close());
for await (const message of consumer) {
  db.exec('BEGIN IMMEDIATE');
  // No row changes if another member took over the partition and has already applied this message.
  if (advance.run(message.topic, message.partition, message.offset + 1).changes > 0) add.run(message.json());
  db.exec('COMMIT');
  console.log(`total ${readTotal.get().total}`);
}
await client.close();
