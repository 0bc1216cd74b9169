/** Keyed state and singletons at full size: on three nodes that are killed in turn, and with a million keys. */
import test from 'ava';
import { type Client, connect } from '../../../../src/client/index.ts';
import { fixture, read } from '../../../support/plugins.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const SLOW = { timeoutMs: 300_000 };

async function sendKeys(client: Client, topic: string, from: number, to: number): Promise<void> {
  await using producer = client.producer({ deliveryTimeoutMs: 300_000 });
  for (let first = from; first < to; first += 5_000)
    await producer.sendBatch(Array.from({ length: 5_000 }, (_, index) => ({ topic, key: `device-${first + index}` })));
}

const hasCaughtUp = async (client: Client, topic: string, total: number): Promise<boolean> => {
  const { partitions = [] } = await client
    .admin()
    .describeGroup(`plugin.${topic}`)
    .catch(() => ({ partitions: [] }));
  return partitions.reduce((sum, { committed }) => sum + Math.max(0, committed), 0) >= total;
};

test.serial('100,000 keys are counted exactly on three nodes while each is killed once', async (t) => {
  t.timeout(900_000);
  const KEYS = 100_000;
  const SINGLETON_KEYS = 10_000;
  const plugins = JSON.stringify([
    { file: fixture('tally'), options: { topic: 'spread' } },
    { file: fixture('tally'), options: { topic: 'single', singleton: true } },
  ]);
  const cluster = await startCluster({ settings: { plugins, 'topics.partitions': 6 } });
  t.teardown(async () => {
    if (!t.passed) for (const { log } of cluster.nodes) t.log(log.slice(-5_000));
    await cluster.stop();
  });
  await using client = await connect({ servers: cluster.servers });
  for (const [round, { id }] of cluster.nodes.entries()) {
    const sent = Promise.all([sendKeys(client, 'spread', 0, KEYS), sendKeys(client, 'single', 0, SINGLETON_KEYS)]);
    await until(() => hasCaughtUp(client, 'spread', round * KEYS + KEYS / 10), SLOW);
    await cluster.kill(id);
    await sent;
    await until(() => hasCaughtUp(client, 'single', (round + 1) * SINGLETON_KEYS), SLOW);
    await cluster.restart(id);
    const isHealthy = async () =>
      (await client.admin().describeCluster()).groups.every(({ health }) => health === 'healthy');
    await until(isHealthy, SLOW);
  }
  for (const [topic, keys] of [
    ['spread', KEYS],
    ['single', SINGLETON_KEYS],
  ] as const) {
    await until(() => hasCaughtUp(client, topic, 3 * keys), SLOW);
    const counts = new Map<string, string>();
    for (const message of await read(client, `${topic}.counts`, 3 * keys))
      counts.set(String(message.key), (counts.get(String(message.key)) ?? '') + message.text()?.split(' ')[0]);
    t.is(counts.size, keys);
    t.deepEqual([...new Set(counts.values())], ['123']);
  }
  const readers = async () =>
    (await client.admin().listPlugins()).filter(({ name, partitions }) => name === 'single' && partitions);
  await until(async () => (await readers()).map(({ partitions }) => partitions).join() === '6');
});

test.serial('a million keys fit the default memory, and are restored after a crash', async (t) => {
  t.timeout(900_000);
  const KEYS = 1_000_000;
  const plugins = JSON.stringify([
    { file: fixture('tally'), options: { topic: 'many', singleton: true, quiet: true } },
  ]);
  const cluster = await startCluster({ nodes: 1, settings: { plugins } });
  t.teardown(() => cluster.stop());
  await using client = await connect({ servers: cluster.servers });
  await sendKeys(client, 'many', 0, KEYS);
  await until(() => hasCaughtUp(client, 'many', KEYS), SLOW);
  t.like(await client.admin().listPlugins(), [{ restarts: 0 }]);
  await cluster.kill(1);
  await cluster.restart(1);
  await sendKeys(client, 'many', 0, 5_000);
  t.true((await read(client, 'many.counts', 5_000)).every((message) => message.text() === '2 1'));
  const metrics = async () => (await fetch(`${cluster.node(1).adminUrl}/metrics`)).text();
  await until(async () => /name="keys".*\} 1000000\n/.test(await metrics()));
  const [status] = await client.admin().listPlugins();
  t.is(status?.restarts, 0);
  t.log(`resident memory: ${Math.round((status?.memoryBytes ?? 0) / 2 ** 20)} MiB`);
});
