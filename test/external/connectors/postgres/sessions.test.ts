/** An outbox and a sink whose sessions they do not control: behind PgBouncer, and with another default isolation level. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import pg from 'pg';
import { outbox } from '../../../../src/client/index.ts';
import { type OutboxTables, outboxDefinition, outboxTablesOf } from '../../../../src/model/components/outbox.ts';
import { startConnectors } from '../../../support/connectors/harness.ts';
import { folderFor } from '../../../support/connectors/peers.ts';
import { server, withServer } from '../../../support/connectors/postgres/fixture.ts';
import { freePort } from '../../../support/node.ts';
import { needs } from '../../../support/optional.ts';
import { owner, PG_PASSWORD } from '../../../support/postgres.ts';
import { until } from '../../../support/until.ts';

/** Moves rows from the outbox `NAME_outbox` through the topic `NAME` to the table `NAME`. */
async function startPipeline(t: ExecutionContext, name: string, url: string) {
  const table = `${name}_outbox`;
  await server.query(`${outboxDefinition(outboxTablesOf(table) as OutboxTables)}
    CREATE TABLE ${name} (id int PRIMARY KEY, n int CHECK (n >= 0))`);
  const started = await startConnectors(
    t,
    {
      source: { from: { outbox: { url, table, topics: name } }, backoff: '50ms' },
      sink: { from: { topic: name }, to: { postgres: { url, table: name, upsert: 'id' } }, backoff: '50ms' },
    },
    { 'topics.partitions': 3 },
  );
  await started.admin.createTopic(name);
  const db = await server.connect();
  t.teardown(() => db.end());
  return {
    ...started,
    put: (ids: readonly number[], n: number) =>
      outbox(db, { table }).sendBatch(
        ids.map((id) => ({ topic: name, key: `${id}`, value: JSON.stringify({ id, n }) })),
      ),
    counted: (count: number) => started.status('sink', ({ written, deadLetters }) => written + deadLetters >= count),
  };
}

/** Two sessions serve all clients in turn, so consecutive transactions of a client get different ones. */
async function startPgbouncer(t: ExecutionContext) {
  const [folder, port] = [folderFor(t), await freePort()];
  const settings = {
    ...{
      listen_addr: '127.0.0.1',
      listen_port: port,
      unix_socket_dir: '',
      auth_type: 'scram-sha-256',
      auth_file: 'users',
    },
    ...{ pool_mode: 'transaction', default_pool_size: 2, server_round_robin: 1 },
  };
  const lines = Object.entries(settings).map(([name, value]) => `${name} = ${value}\n`);
  const databases = `[databases]\npostgres = host=127.0.0.1 port=${server.port}`;
  writeFileSync(join(folder, 'pgbouncer.ini'), `${databases}\n[pgbouncer]\n${lines.join('')}`);
  writeFileSync(join(folder, 'users'), `"callboard" "${PG_PASSWORD}"\n`);
  chmodSync(folder, 0o755);
  const child = spawn('pgbouncer', ['pgbouncer.ini'], { cwd: folder, stdio: 'ignore', ...owner });
  t.teardown(async () => void (child.kill('SIGKILL') && (await once(child, 'exit'))));
  const url = server.url.replace(`:${server.port}`, `:${port}`);
  const pool = new pg.Pool({ connectionString: url }).on('error', () => undefined);
  t.teardown(() => pool.end());
  await until('PgBouncer', () => pool.query('SELECT'), { retryErrors: true });
  return { url, pool };
}

needs('postgres', 'pgbouncer').serial("an outbox and a sink work in PgBouncer's transaction mode", async (t) => {
  const { url, pool } = await startPgbouncer(t);
  const { put, counted, status, readAll } = await startPipeline(t, 'pooled', `${url}?pgbouncer=true`);
  const ids = Array.from({ length: 50 }, (_, id) => id);
  for (let n = 0; n < 5; n++) await put(ids, n);
  await put([7], -1);
  t.like(await counted(251), { written: 250, deadLetters: 1 });
  t.like(await status('source'), { lastError: '' });

  const sessions = [await pool.connect(), await pool.connect()];
  for (const session of sessions) await session.query('BEGIN');
  for (const session of sessions) {
    const { rows } = await session.query(`SELECT name FROM pg_settings WHERE source = 'session' AND setting <> reset_val
      AND name <> 'application_name' UNION ALL SELECT name FROM pg_prepared_statements
      UNION ALL SELECT 'lock' FROM pg_locks WHERE locktype = 'advisory'`);
    t.deepEqual(rows, [], "nothing is left in a session for the application's transactions");
    await session.query('COMMIT');
    session.release();
  }

  await put(ids, 5);
  await server.query(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
    WHERE backend_type = 'client backend' AND pid <> pg_backend_pid()`);
  await until(async () => `${await server.query('SELECT count(*) FROM pooled WHERE n = 5')}` === '50');
  t.is((await readAll('pooled')).length, 301);
});

withServer('an outbox and a sink write with READ COMMITTED whatever the default is', async (t) => {
  await server.query('ALTER DATABASE postgres SET default_transaction_isolation = serializable');
  const { put, counted } = await startPipeline(t, 'strict', server.url);
  await put([1], 0);
  await counted(1);
  const tables = ['strict', 'strict_outbox_batches', 'strict_outbox_owner', 'callboard_versions'];
  await server.query(`CREATE TABLE levels (name text, level text);
    CREATE FUNCTION note() RETURNS trigger LANGUAGE plpgsql AS
      $$ BEGIN INSERT INTO levels VALUES (tg_table_name, current_setting('transaction_isolation')); RETURN NULL; END $$`);
  for (const table of tables)
    await server.query(`CREATE TRIGGER note AFTER INSERT OR UPDATE OR DELETE ON ${table} EXECUTE FUNCTION note()`);
  await put([1, 2, 3, 4, 5, 6], 1);
  const seen = await until(() => server.query('SELECT DISTINCT name, level FROM levels'), {
    accept: (rows) => new Set(rows.map(([name]) => name)).size === tables.length,
  });
  t.deepEqual(new Set(seen.map(([, level]) => level)), new Set(['read committed']));
});
