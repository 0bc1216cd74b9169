/**
 * Measures how fast connectors work off a backlog of 200-byte JSON records, and PostgreSQL's COPY of the same rows.
 * `outbox` also measures the time from sending COMMIT to the start of a job's handler.
 * Usage: npm run bench -- connectors [records] [names...]
 */
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { connect, outbox } from '../../src/client/index.ts';
import { type OutboxTables, outboxDefinition, outboxTablesOf } from '../../src/model/components/outbox.ts';
import { TestNode } from '../support/node.ts';
import { Postgres } from '../support/postgres.ts';

const [given = '600000', ...chosen] = process.argv.slice(2);
const RECORDS = Number(given);
const PARTITIONS = 4;
const COLUMNS = '(id bigint, device text, temp double precision, at bigint, note text)';

function rowOf(id: number) {
  const row = { id, device: `device-${id % 1_000}`, temp: 31 + (id % 100) / 10, at: 1_700_000_000_000 + id, note: '' };
  return { ...row, note: 'x'.repeat(200 - JSON.stringify(row).length) };
}

/** Of five changes, one is a deletion and two have only some of the columns. */
function changeOf(row: ReturnType<typeof rowOf>) {
  const id = row.id % 20_011;
  const value = [{ ...row, id }, { temp: row.temp, id }, null, { ...row, id }, { id, note: row.note }][row.id % 5];
  return { topic: 'changes', key: String(id), value: value ? JSON.stringify(value) : null };
}

/** The processor time of a process and its descendants in µs. Only Linux tells. */
async function processorMicros(pid: number | string): Promise<number> {
  const read = (file: string) => readFile(`/proc/${pid}/${file}`, 'utf8').catch(() => '');
  const [user = 0, system = 0] = (await read('stat')).split(') ')[1]?.split(' ').slice(11).map(Number) ?? [];
  const children = await Promise.all(((await read(`task/${pid}/children`)).match(/\d+/g) ?? []).map(processorMicros));
  return children.reduce((sum, micros) => sum + micros, 10_000 * (user + system));
}

async function measure(name: string, work: () => Promise<unknown>): Promise<void> {
  const [startedAt, before] = [performance.now(), await processorMicros(node.pid)];
  await work();
  const rate = Math.round((1_000 * RECORDS) / (performance.now() - startedAt)).toLocaleString('en');
  const micros = ((await processorMicros(node.pid)) - before) / RECORDS;
  console.log(`${name.padEnd(16)}${rate.padStart(9)} records/s, ${micros.toFixed(1)} µs of the node's CPU each`);
}

await using cleanup = new AsyncDisposableStack();
const folder = await mkdtemp(join(tmpdir(), 'callboard-bench-'));
cleanup.defer(() => rm(folder, { recursive: true }));
const database = cleanup.use(await Postgres.start());
await database.query(`CREATE TABLE copied ${COLUMNS}; CREATE TABLE inserted ${COLUMNS};
  CREATE TABLE upserted ${COLUMNS}; ALTER TABLE upserted ADD PRIMARY KEY (id); CREATE TABLE changed (LIKE upserted INCLUDING ALL);
  CREATE TABLE followed (LIKE upserted INCLUDING ALL)`);
const { url } = database;
const where = '$.temp > 30';
const CONNECTORS: Record<string, object> = {
  postgres: { to: { postgres: { url, table: 'inserted' } } },
  'postgres-upsert': { to: { postgres: { url, table: 'upserted', upsert: 'id' } } },
  'postgres-mixed': {
    from: { topic: 'changes' },
    to: { postgres: { url, table: 'changed', upsert: 'id', tombstones: 'delete' } },
  },
  'postgres-keys': {
    from: { topic: 'changes' },
    to: { postgres: { url, table: 'followed', upsert: 'id', tombstones: 'delete', formerKeys: 'delete' } },
  },
  'topic-keys': {
    from: { topic: 'changes' },
    to: { topic: { name: 'keyed', key: '$key', keyed: true, formerKeys: 'delete' } },
  },
  topic: { to: { topic: 'copies' } },
  'topic-rule': { where, map: '{ "device": device, "celsius": temp }', to: { topic: 'alarms' } },
  'topic-sandbox': { where, map: '{ "device": device, "celsius": $round(temp) }', to: { topic: 'rounded' } },
};
const file = join(folder, 'callboard.yaml');
await writeFile(file, '{}');
const node = await TestNode.start({ shards: 1, flags: ['--config', file, '--topics-partitions', String(PARTITIONS)] });
cleanup.defer(() => node.dispose());
const client = cleanup.use(await connect({ server: node.server }));
const [admin, producer] = [client.admin(), client.producer()];

const lines: string[] = [];
for (let from = 0; from < RECORDS; from += 10_000) {
  const rows = Array.from({ length: Math.min(10_000, RECORDS - from) }, (_, index) => rowOf(from + index));
  lines.push(rows.map((row) => `${Object.values(row).join('\t')}\n`).join(''));
  await producer.sendBatch(rows.map((row) => ({ topic: 'readings', key: row.device, value: JSON.stringify(row) })));
  if (chosen.length === 0 || chosen.some((name) => /mixed|keys/.test(name)))
    await producer.sendBatch(rows.map(changeOf));
}
await writeFile(join(folder, 'rows.tsv'), lines.splice(0));
await measure('COPY', () => database.psql(`\\copy copied FROM '${join(folder, 'rows.tsv')}'`));

for (const [name, definition] of Object.entries(CONNECTORS)) {
  if (chosen.length > 0 && !chosen.includes(name)) continue;
  await writeFile(file, JSON.stringify({ connectors: { [name]: { from: { topic: 'readings' }, ...definition } } }));
  await admin.reloadConnectors();
  while ((await admin.describeConnector(name)).state === 'starting') await setTimeout(10);
  await measure(name, async () => {
    for (let lag: number | null = null; lag !== 0; await setTimeout(50)) {
      const status = await admin.describeConnector(name);
      if (status.lastError !== '' || status.deadLetters > 0) throw new Error(`${name} failed: ${status.lastError}`);
      lag = status.lag;
    }
  });
}

if (chosen.length === 0 || chosen.includes('outbox')) {
  const db = cleanup.adopt(await database.connect(), (connection) => connection.end());
  await db.query(outboxDefinition(outboxTablesOf('callboard_outbox') as OutboxTables));
  await writeFile(
    file,
    JSON.stringify({ connectors: { outbox: { from: { outbox: { url, topics: ['events', 'bulk', 'mails'] } } } } }),
  );
  await admin.reloadConnectors();
  while ((await admin.describeConnector('outbox')).lag === null) await setTimeout(10);

  const times: number[] = [];
  let started = Promise.withResolvers<number>();
  void client.jobs('mails').work(() => started.resolve(performance.now()));
  while (times.length < 300) {
    started = Promise.withResolvers();
    await db.query('BEGIN');
    await outbox(db).jobs('mails').add('mail', rowOf(times.length));
    await setTimeout(20 + 20 * Math.random());
    const committedAt = performance.now();
    await db.query('COMMIT');
    times.push((await started.promise) - committedAt);
  }
  times.sort((one, other) => one - other);
  console.log(
    `outbox-latency  median ${times[150]?.toFixed(1)} ms, p99 ${times[297]?.toFixed(1)} ms from commit to worker`,
  );

  for (const [name, topic, job] of [
    ['outbox', 'events', null],
    ['outbox-jobs', 'bulk', 'mail'],
  ] as const) {
    const { written: before } = await admin.describeConnector('outbox');
    await db.query(
      'INSERT INTO callboard_outbox (topic, job, key, value) SELECT $1, $2, device, to_json(c) FROM copied c',
      [topic, job],
    );
    await measure(name, async () => {
      for (let written = 0; written < RECORDS; await setTimeout(50)) {
        const status = await admin.describeConnector('outbox');
        if (status.lastError !== '' || status.deadLetters > 0) throw new Error(`${name} failed: ${status.lastError}`);
        written = status.written - before;
      }
    });
  }
}
