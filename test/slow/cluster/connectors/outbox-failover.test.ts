/** The outbox of three nodes with accounts, while its node is killed or frozen and PostgreSQL crashes. */
import { setTimeout as sleep } from 'node:timers/promises';
import type { Client as Connection } from 'pg';
import { connect, outbox } from '../../../../src/client/index.ts';
import { type OutboxTables, outboxDefinition, outboxTablesOf } from '../../../../src/model/components/outbox.ts';
import { helpersOf } from '../../../support/connectors/harness.ts';
import { readUntil } from '../../../support/connectors/peers.ts';
import { LONG } from '../../../support/long.ts';
import { needs } from '../../../support/optional.ts';
import { Postgres } from '../../../support/postgres.ts';
import { PASSWORD } from '../../../support/secure-node.ts';
import { NOTICES_FAILURES, startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const ROWS = LONG ? 100_000 : 4_000;
const WRITERS = 20;
/** A transaction has these messages and one job. */
const MESSAGES = 9;
const TRANSACTIONS = ROWS / (MESSAGES + 1);
const PATIENT = { timeoutMs: 240_000, retryErrors: true };

/** The table `done` tells which transactions have committed, also if the crash has taken the response. */
async function transact(db: Connection, writer: number, serial: number): Promise<boolean> {
  const [key, id, commits] = [`w${writer}`, `${writer}/${serial}`, serial % 7 !== 3];
  await db.query(`BEGIN; INSERT INTO done VALUES (${writer}, ${serial})`);
  await outbox(db).sendBatch(
    Array.from({ length: MESSAGES }, (_, at) => ({ topic: 'events', key, value: `${id}/${at}` })),
  );
  await outbox(db)
    .jobs('mails')
    .add('mail', id, [{}, { id }, { delayMs: 2_000 }][serial % 3]);
  await sleep((writer * serial) % 40);
  await db.query(commits ? 'COMMIT' : 'ROLLBACK');
  return commits;
}

needs('nats', 'postgres')(`${ROWS} rows of ${WRITERS} writers arrive once each and in order`, async (t) => {
  t.timeout(600_000);
  await using database = await Postgres.start();
  await database.query(
    `CREATE TABLE done (writer int, serial int); ${outboxDefinition(outboxTablesOf('callboard_outbox') as OutboxTables)}`,
  );
  const box = { from: { outbox: { url: database.url, topics: ['events', 'mails'] } }, backoff: '100ms..1s' };
  const accounts = { 'auth.enabled': true, 'admin.password': PASSWORD };
  const cluster = await startCluster({
    settings: { ...NOTICES_FAILURES, 'topics.partitions': 3, connectors: JSON.stringify({ box }), ...accounts },
  });
  const client = await connect({ servers: cluster.servers, user: 'admin', password: PASSWORD });
  let [committed, allowed, isOver] = [0, 0, false];
  t.teardown(async () => {
    isOver = true;
    if (!t.passed) for (const { log } of cluster.nodes) t.log(log.slice(-3_000));
    await client.close();
    await cluster.stop();
  });
  const { admin, status } = helpersOf(client);
  const write = async (writer: number): Promise<void> => {
    let db: Connection | undefined;
    for (let serial = 0; committed < TRANSACTIONS && !isOver; serial++)
      try {
        db ??= await database.connect();
        if (committed >= allowed) await sleep(20);
        else if (await transact(db, writer, serial)) committed++;
      } catch {
        await Promise.all([db?.end(), sleep(100)]);
        db = undefined;
      }
    await db?.end();
  };
  const writers = Array.from({ length: WRITERS }, (_, writer) => write(writer));
  const drained = () =>
    until(
      'an empty outbox',
      async () =>
        committed >= allowed &&
        (await database.query('SELECT 1 FROM callboard_outbox UNION SELECT 1 FROM callboard_outbox_batches')).length ===
          0,
      PATIENT,
    );
  const faults = [
    () => database.crash().then(() => database.resume()),
    (node: number) => cluster.kill(node),
    ...(LONG ? [(node: number) => cluster.pause(node), (node: number) => cluster.kill((node % 3) + 1)] : []),
  ];
  for (const fault of faults) {
    await cluster.heal();
    const { nodes } = await status('box', ({ lag }) => lag !== null);
    allowed += TRANSACTIONS / faults.length;
    await until(() => committed > allowed - TRANSACTIONS / faults.length / 2, PATIENT);
    await fault(nodes.find(({ lag }) => lag !== null)?.node as number);
    await drained();
  }
  await Promise.all(writers);
  await drained();

  const done = (await database.query(`SELECT writer || '/' || serial FROM done ORDER BY writer, serial`)).flat();
  t.true(done.length >= TRANSACTIONS);
  await until(async () => (await client.jobs('mails').counts()).delayed === 0, PATIENT);
  // The last message of each partition shows that no repeat is left unread.
  const readAll = async (topic: string, partitions: number): Promise<string[]> => {
    for (let partition = 0; partition < partitions; partition++) await client.producer().send({ topic, partition });
    let ends = 0;
    const messages = await readUntil(client, topic, (all) => all.at(-1)?.value === null && ++ends === partitions);
    return messages.flatMap(({ value }) => value?.toString() ?? []);
  };
  const events = (await readAll('events', 3)).sort(
    (one, other) => Number.parseInt(one, 10) - Number.parseInt(other, 10),
  );
  const expected = done.flatMap((id) => Array.from({ length: MESSAGES }, (_, at) => `${id}/${at}`));
  t.is(events.length, expected.length);
  t.is(
    events.find((value, at) => value !== expected[at]),
    undefined,
  );
  t.is(
    (await readAll('mails', 1))
      .map((json) => JSON.parse(json))
      .sort()
      .join(),
    done.toSorted().join(),
  );
  const worker = client.jobs('mails');
  void worker.work(() => null, { concurrency: 500 });
  await until('all results', async () => (await worker.counts()).completed >= done.length, PATIENT);
  t.is((await admin.describeConnector('box')).deadLetters, 0);
  t.log(`${done.length * (MESSAGES + 1)} rows were committed`);
});
