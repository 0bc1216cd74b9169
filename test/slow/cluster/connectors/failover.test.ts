/** Connectors on three nodes: different definitions, and the promises while nodes and the other side fail. */

import { setTimeout } from 'node:timers/promises';
import test from 'ava';
import { startConnectorCluster } from '../../../support/connectors/harness.ts';
import { needs } from '../../../support/optional.ts';
import { read } from '../../../support/plugins.ts';
import { Postgres } from '../../../support/postgres.ts';
import { startReceiver } from '../../../support/receiver.ts';
import { NOTICES_FAILURES } from '../../../support/start.ts';

const OUTAGE_MS = 30_000;

test.serial('a connector that the nodes do not define alike says which differ', async (t) => {
  const { status, admin } = await startConnectorCluster(t, (node) =>
    node === 1 ? {} : { copy: { from: { topic: 'in' }, to: { topic: `out${node}` } } },
  );
  t.deepEqual(
    (await status('copy', ({ state, problems }) => state === 'mismatched' && problems.length === 2)).problems,
    [
      "node 1 does not define it, so that node's share of the work waits",
      'its definition differs between node 2 and node 3',
    ],
  );
  t.deepEqual(
    (await admin.pauseConnector('copy')).nodes.map(({ state }) => state),
    ['paused', 'paused'],
  );
});

needs('postgres').serial(
  'the promises hold while one node is killed, one is frozen, and the other sides are down',
  async (t) => {
    await using database = await Postgres.start();
    await database.query('CREATE TABLE events (n serial, id int CHECK (id % 100 <> 99), place int)');
    const receiver = await startReceiver(t);
    const rule = { from: { topic: 'events' }, where: '$.id >= 0', map: '{ "id": id, "place": $partition }' };
    const { cluster, client, admin, producer, status, caughtUp, deadLetters } = await startConnectorCluster(
      t,
      {
        copy: { ...rule, to: { topic: 'copies' } },
        hook: { ...rule, to: { http: { url: receiver.url, batchMax: 7 } } },
        db: { ...rule, to: { postgres: { url: database.url, table: 'events' } } },
      },
      NOTICES_FAILURES,
    );
    await admin.createTopic('events', { partitions: 6 });
    await admin.createTopic('copies', { partitions: 3 });
    let count = 0;
    const producing = new AbortController();
    const produce = async (): Promise<void> => {
      for (; !producing.signal.aborted; await setTimeout(100)) {
        const ids = [-1, ...Array.from({ length: 50 }, () => count++)];
        await producer.sendBatch(
          ids.map((id) => ({ topic: 'events', key: String(id), value: JSON.stringify({ id }) })),
        );
      }
    };
    const produced = produce();
    const names = ['copy', 'hook', 'db'];
    for (const name of names) await status(name, ({ written }) => written > 500);

    await cluster.kill(1);
    receiver.down();
    await database.crash();
    await Promise.all([
      setTimeout(OUTAGE_MS),
      ...['hook', 'db'].map((name) => status(name, ({ state }) => state === 'retrying')),
    ]);
    await Promise.all([receiver.up(), database.resume(), cluster.restart(1)]);
    for (const name of names) await status(name, ({ state }) => state === 'running');
    cluster.pause(2);
    await setTimeout(12_000);
    await cluster.heal();
    await setTimeout(3_000);
    producing.abort();
    await produced;
    for (const name of names) await caughtUp(name);

    const all = Array.from({ length: count }, (_, id) => id);
    /** Returns the ids in order, after checking the order within each source partition. */
    const idsOf = (rows: readonly { id: number; place: number }[], isOrdered = true): number[] => {
      const last = new Map<number, number>();
      for (const { id, place } of isOrdered ? rows : []) {
        if (id <= (last.get(place) ?? -1)) t.fail(`${id} came after ${last.get(place)}`);
        last.set(place, id);
      }
      return rows.map(({ id }) => id).sort((one, other) => one - other);
    };
    const copies = await read(client, 'copies', count);
    t.deepEqual(
      idsOf(
        copies.map((message) => message.json() as never),
        false,
      ),
      all,
    );
    const rows = await database.query('SELECT id, place FROM events ORDER BY n');
    t.deepEqual(
      idsOf(rows.map(([id, place]) => ({ id, place }) as never)),
      all.filter((id) => id % 100 !== 99),
    );
    const refused = all.filter((id) => id % 100 === 99);
    const letters = await deadLetters('db', refused.length);
    t.deepEqual(
      letters.map(({ key }) => Number(key)).sort((one, other) => one - other),
      refused,
    );
    const firstOfEachKey = [...new Map(receiver.requests.map(({ key, body }) => [key, body])).values()];
    t.deepEqual(idsOf(firstOfEachKey.flatMap((body) => JSON.parse(String(body)))), all);
    t.log(`${count} messages, ${receiver.requests.length - firstOfEachKey.length} repeated requests`);
  },
);
