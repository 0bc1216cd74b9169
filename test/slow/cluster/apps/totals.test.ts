/** The totals of apps match their clients' counts after kills. With TEST_LONG, each node is killed in turn. */

import { randomBytes } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import type { AppTotal } from '../../../../src/model/activity/app-report.ts';
import { adminOf, startNeighbours } from '../../../bench/neighbours.ts';
import type { Created } from '../../../support/apps/clients.ts';
import { sized } from '../../../support/long.ts';
import { ignore } from '../../../support/stock-clients/client.ts';
import { STOCK_CLIENTS } from '../../../support/stock-clients/index.ts';
import { until } from '../../../support/until.ts';

const KILLS = sized(1, 3);
/** With the pause, they take at least 20 seconds. A kill may lose a fifth of a second of its node's traffic. */
const MESSAGES_PER_KILL = 1_600;
const PAUSE_MS = 50;
/** Large enough that the framing of a batch, which counts for Kafka and native clients, is below 0.5%. */
const payload = randomBytes(20_000);
const FIELDS = ['messagesIn', 'bytesIn', 'messagesOut', 'bytesOut'] as const;
const PROTOCOLS = ['native', 'kafka', 'mqtt', 'amqp'] as const;

test("after kills, each app's totals are within 1% of what its clients have counted", async (t) => {
  t.timeout(900_000);
  const { cluster, shop, noisy } = await startNeighbours({ shards: 1, 'topics.durability': 'interval' });
  t.teardown(() => cluster.stop());
  let isSending = true;

  async function startClients({ name, password }: Created) {
    const counts = { messagesIn: 0, bytesIn: 0, messagesOut: 0, bytesOut: 0 };
    const received = (messages: number): void => {
      counts.messagesOut += messages;
      counts.bytesOut += messages * payload.length;
    };
    const runs = PROTOCOLS.map(async (protocol) => {
      const addresses = cluster.nodes.map(({ settings }) => `127.0.0.1:${settings[`${protocol}.port`]}`);
      const client = await STOCK_CLIENTS[protocol]({
        addresses: name === 'shop' ? addresses : addresses.toReversed(),
        login: { user: name, password },
        topic: { native: `${name}.native`, kafka: `${name}.kafka`, mqtt: name, amqp: '' }[protocol],
        group: `${name}.${protocol}`,
        timeoutMs: 10_000,
        reconnects: true,
        onError: ignore,
        amqp: { vhost: name },
        kafka: { onFetched: (bytes) => received(Math.floor(bytes / payload.length)) },
      });
      await client.consume(() => protocol === 'kafka' || received(1));
      const sent = () => {
        counts.messagesIn++;
        counts.bytesIn += payload.length;
      };
      const send = async () => {
        for (; isSending; await sleep(PAUSE_MS)) await client.send({ payload }).then(sent, ignore);
      };
      return { client, sending: send() };
    });
    return { name, counts, runs: await Promise.all(runs) };
  }

  const apps = [await startClients(shop), await startClients(noisy)];
  const runs = apps.flatMap((app) => app.runs);
  t.teardown(() => Promise.allSettled(runs.map(({ client }) => client.close())));
  const work = (messages: number) => {
    const goals = apps.map(({ counts }) => ({ counts, goal: counts.messagesIn + messages }));
    return until(() => goals.every(({ counts, goal }) => counts.messagesIn >= goal), { timeoutMs: 300_000 });
  };
  for (let kill = 0; kill < KILLS; kill++) {
    await work(MESSAGES_PER_KILL / 2);
    await cluster.kill(1 + (kill % 3));
    await work(MESSAGES_PER_KILL / 2);
    await cluster.restart(1 + (kill % 3));
  }
  isSending = false;
  await Promise.all(runs.map(({ sending }) => sending));
  await until(() => apps.every(({ counts }) => counts.messagesOut >= counts.messagesIn));

  const errors = async (): Promise<Record<string, number>> => {
    const rows: AppTotal[] = (await adminOf(cluster, 1)('GET /app-usage')).items;
    const ofApps = apps.flatMap(({ name, counts }) =>
      FIELDS.map((field) => {
        const total = rows.reduce((sum, row) => sum + (row.app === name ? row[field] : 0), 0);
        return [`${name} ${field} of ${counts[field]}`, total / counts[field] - 1];
      }),
    );
    return Object.fromEntries(ofApps);
  };
  const accept = (all: Record<string, number>) => Object.values(all).every((error) => Math.abs(error) <= 0.01);
  await until(errors, { accept, retryErrors: true });
  // Every node has saved by then, so a total that passes through the right value on its way up is noticed.
  await sleep(6_000);
  const final = await errors();
  t.log(final);
  t.true(accept(final));
});
