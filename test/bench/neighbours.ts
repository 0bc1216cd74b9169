/**
 * Two apps on three nodes, of which one floods until it is full. `npm run bench -- apps SECONDS MIB_PER_SECOND` prints
 * the other's latencies until the acknowledgement, given the length of each phase and the flooder's produce rate.
 */
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { APP_DEFAULTS } from '../../src/model/budgets/app.ts';
import { MIB } from '../../src/model/limits.ts';
import type { Settings } from '../../src/settings/settings.ts';
import { freePorts } from '../../src/testing/free-ports.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';
import { CLIENTS, type Created } from '../support/apps/clients.ts';
import { type ApiClient, apiClient, basic } from '../support/http.ts';
import { PASSWORD } from '../support/secure-node.ts';
import { until } from '../support/until.ts';

const PAUSE_MS = 20;

export const adminOf = (cluster: TestCluster, node: number): ApiClient =>
  apiClient(`http://127.0.0.1:${cluster.node(node).settings['admin.port']}`, basic('admin', PASSWORD));

export async function startNeighbours(
  settings: Partial<Settings> = {},
): Promise<{ cluster: TestCluster; shop: Created; noisy: Created }> {
  const grpcPort = await freePorts(3);
  const cluster = await startCluster({
    settings: (node) => ({
      'auth.enabled': true,
      'admin.password': PASSWORD,
      'groups.initialRebalanceMs': 0,
      'mqtt.port': 0,
      'amqp.port': 0,
      'rocketmq.port': 0,
      'rocketmq.grpcPort': grpcPort + node - 1,
      ...settings,
    }),
  });
  const create = async (name: string, node: number): Promise<Created> => {
    const admin = adminOf(cluster, node);
    await until(async () => (await admin.attempt('GET /login')).status === 200);
    const app: Created = await admin('POST /apps', { name, partitionsMax: 12 });
    const own = apiClient(admin.url, basic(name, app.password));
    for (const protocol of ['native', 'kafka', 'rocketmq'])
      await own('POST /topics', { name: `${name}.${protocol}`, partitions: 3 });
    return app;
  };
  try {
    return { cluster, shop: await create('shop', 2), noisy: await create('noisy', 3) };
  } catch (error) {
    await cluster.stop();
    throw error;
  }
}

/** Sends and receives in every protocol. Errors and messages that it has not sent are problems. */
export async function startTraffic(app: Created) {
  const problems: string[] = [];
  const sent = new Set<string>();
  const awaited = new Set<string>();
  const clients = await Promise.all(
    Object.entries(CLIENTS).map(async ([protocol, open]) => {
      const client = await open(app, app.name);
      const report = (problem: unknown): void => void problems.push(`${protocol}: ${problem}`);
      await client.consume(
        (value) => (sent.has(value) ? void awaited.delete(value) : report(value.slice(0, 40))),
        report,
      );
      return { protocol, client, report };
    }),
  );
  return {
    problems,
    names: async () => (await Promise.all(clients.map(({ client }) => client.names?.() ?? []))).flat(),
    /** Returns each protocol's p99 in ms, once all messages have arrived. */
    async runUntil(end: Promise<unknown>): Promise<Record<string, number>> {
      let isOver = false;
      const results = clients.map(async ({ protocol, client, report }) => {
        const times: number[] = [];
        for (; !isOver; await sleep(PAUSE_MS)) {
          const value = `${app.name} ${protocol} ${sent.size}`;
          const startedAt = performance.now();
          for (const set of [sent, awaited]) set.add(value);
          await client.send(Buffer.from(value)).catch(report);
          times.push(performance.now() - startedAt);
        }
        return [protocol, times.sort((a, b) => a - b)[Math.ceil(0.99 * times.length) - 1]];
      });
      await end.finally(() => {
        isOver = true;
      });
      const p99 = Object.fromEntries(await Promise.all(results));
      await until(() => awaited.size === 0).catch(() => problems.push(`missing: ${[...awaited].slice(0, 5)}`));
      return p99;
    },
    close: () => Promise.all(clients.map(({ client }) => client.close())),
  };
}

export async function measureFlood(
  { cluster, shop, noisy }: Awaited<ReturnType<typeof startNeighbours>>,
  seconds: number,
  produceRate = APP_DEFAULTS.produceRate as number,
) {
  await adminOf(cluster, 1)('PATCH /apps/noisy', {
    produceRate,
    storedBytesMax: Math.ceil((seconds * produceRate) / 2),
  });
  const traffic = await startTraffic(shop);
  await traffic.runUntil(sleep(seconds * 1_000));
  const quiet = await traffic.runUntil(sleep(seconds * 1_000));
  const refusals: Record<string, string> = {};
  const flood = new Worker(new URL('../support/apps/flood.ts', import.meta.url), { workerData: noisy });
  try {
    await once(flood, 'message');
    flood.on('message', ([protocol, text]) => Object.assign(refusals, { [protocol]: text }));
    const flooded = await traffic.runUntil(
      until(() => Object.keys(CLIENTS).every((one) => one in refusals)).catch(async () => {
        const { usage, full } = await adminOf(cluster, 1)('GET /apps/noisy');
        traffic.problems.push(
          `not every protocol of the flood was refused: ${JSON.stringify({ refusals, usage, full })}`,
        );
      }),
    );
    const full = await traffic.runUntil(sleep(seconds * 1_000));
    const report = Object.entries(quiet).map(([protocol, base]) => {
      const shown = (ms = 0): string => `${ms.toFixed(1)} ms (${(ms / base).toFixed(1)}x)`;
      return `${protocol.padEnd(8)} p99 quiet ${base.toFixed(1)} ms, flooded ${shown(flooded[protocol])}, at the limit ${shown(full[protocol])}`;
    });
    const { usage, limits } = await adminOf(cluster, 1)('GET /apps/noisy');
    report.push(`the flooder stored ${(usage.storedBytes / MIB).toFixed(1)} MiB of ${limits.storedBytesMax / MIB}`);
    return { report: report.join('\n'), refusals, problems: [...traffic.problems] };
  } finally {
    await flood.terminate();
    await traffic.close();
  }
}

if (import.meta.main) {
  const [seconds = 10, rate] = process.argv.slice(2).map(Number);
  const neighbours = await startNeighbours();
  const { report, problems } = await measureFlood(neighbours, seconds, rate && rate * MIB).finally(() =>
    neighbours.cluster.stop(),
  );
  console.log([report, `${problems.length} errors`, ...problems.slice(0, 10)].join('\n'));
  process.exit(Math.sign(problems.length));
}
