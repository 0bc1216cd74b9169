/** Keys that more partitions have moved. */

import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { json } from 'node:stream/consumers';
import test from 'ava';
import { startConnectorCluster, startConnectors } from '../../../support/connectors/harness.ts';
import { LONG } from '../../../support/long.ts';
import { read } from '../../../support/plugins.ts';

const KEYS = LONG ? 5_000 : 200;
/** The topic's partitions in each round, and how many of them the producer knows. */
const ROUNDS = [2, 2, 2, 2, 3, 3, 3, 3, 11, 11, 11].map(
  (count, round, all) => [count, all[round - 1] ?? count] as const,
);

for (const [where, start] of [
  ['one node', startConnectors],
  ['three nodes', startConnectorCluster],
] as const)
  test.serial(`a backlog across two growths keeps the order of each key, on ${where}`, async (t) => {
    const posted: { key: number; round: number }[] = [];
    const server = createServer(async (request, response) => {
      posted.push(...((await json(request)) as typeof posted));
      response.end();
    }).listen(0, '127.0.0.1');
    await once(server, 'listening');
    t.teardown(() => server.close());
    const url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    const from = { topic: 'in' };
    const connectors = { copy: { from, to: { topic: 'out' } }, post: { from, to: { http: { url, keyed: true } } } };
    const { admin, client, producer, caughtUp } = await start(t, connectors);
    for (const name of ['copy', 'post']) await admin.pauseConnector(name);
    for (const name of ['in', 'out']) await admin.createTopic(name, { partitions: 1 });
    const startedAt = Date.now();
    for (const [round, [partitions, known]] of ROUNDS.entries()) {
      await admin.alterTopic('in', { partitions });
      await producer.sendBatch(
        Array.from({ length: KEYS }, (_, key) => ({
          ...{ topic: 'in', partition: key % known, key: String(key), timestamp: startedAt + round },
          value: JSON.stringify({ key, round }).padEnd(LONG ? 300 : 3_000),
        })),
      );
    }
    await Promise.all(['copy', 'post'].map((name) => admin.resumeConnector(name).then(() => caughtUp(name))));
    const copied = (await read(client, 'out', KEYS * ROUNDS.length)).map(({ value }) => JSON.parse(String(value)));
    for (const records of [copied, posted]) {
      const orders = [...Map.groupBy(records, ({ key }) => key).values()].map((all) =>
        all.map(({ round }) => round).join(),
      );
      t.deepEqual([orders.length, ...new Set(orders)], [KEYS, [...ROUNDS.keys()].join()]);
    }
  });
