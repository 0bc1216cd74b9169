/** A PostgreSQL server with the outbox tables, which lasts as long as the importing test file. */
import test, { type ExecutionContext } from 'ava';
import { outbox, type ReceivedMessage } from '../../../src/client/index.ts';
import { type OutboxTables, outboxDefinition, outboxTablesOf } from '../../../src/model/components/outbox.ts';
import { missing } from '../optional.ts';
import { Postgres } from '../postgres.ts';
import { until } from '../until.ts';
import { startConnectors } from './harness.ts';

export let database: Postgres;
test.before(async () => {
  if (missing('postgres') === null) database = await Postgres.start();
});
test.after.always(() => database?.[Symbol.asyncDispose]());

export const TABLES = outboxTablesOf('callboard_outbox') as OutboxTables;
export const RECREATE = `DROP TABLE IF EXISTS ${Object.values(TABLES)}; ${outboxDefinition(TABLES)}`;
export const texts = (messages: readonly ReceivedMessage[]) => messages.map((message) => message.text());
export const definitionOf = () => ({
  from: { outbox: { url: database.url, topics: ['shop.*', 'mails'] } },
  backoff: '50ms',
});

export async function connectDatabase(t: ExecutionContext) {
  const db = await database.connect();
  t.teardown(() => db.end());
  return db;
}

export async function start(t: ExecutionContext, settings = {}) {
  await database.query(RECREATE);
  const [db, node] = await Promise.all([connectDatabase(t), startConnectors(t, { box: definitionOf() }, settings)]);
  t.teardown(async () => void (t.passed || t.log(await node.status('box'))));
  const drained = () =>
    until('an empty outbox', async () => {
      const left = `SELECT 1 FROM callboard_outbox WHERE error IS NULL UNION ALL SELECT 1 FROM callboard_outbox_batches`;
      return (await db.query(left)).rowCount === 0;
    });
  return { ...node, db, drained, put: (value: string, topic = 'shop.a') => outbox(db).send({ topic, value }) };
}
