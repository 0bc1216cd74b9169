/** Keyed actors gain partitions through kills, and finish an interrupted move in a restored cluster and on a mirror. */
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { connect } from '../../../../src/client/index.ts';
import { PARTITION_KEY, type PartitionGrowth } from '../../../../src/model/components/keyed-actors.ts';
import { backup, start, temporaryFolder } from '../../../support/backup/support.ts';
import { caughtUp } from '../../../support/mirror/support.ts';
import { checkSequences, deploySequences, SequenceWorkload } from '../../../support/plugins/sequences.ts';
import { numbers } from '../../../support/plugins.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const SLOW = { timeoutMs: 120_000, retryErrors: true };
const KEYS = numbers(2_000).map((number) => `key-${number}`);

async function setUp(t: ExecutionContext) {
  t.timeout(900_000);
  const folder = temporaryFolder(t);
  const settings = { 'plugin.folder': folder, 'plugin.deadlineMs': 60_000, 'topics.partitions': 3 };
  const cluster = await startCluster({ settings: { ...settings, 'plugin.stallMs': 1_000, 'log.level': 'info' } });
  const client = await connect({ servers: cluster.servers, requestTimeoutMs: 120_000 });
  t.teardown(async () => {
    if (!t.passed) for (const { log } of cluster.nodes) t.log(log.slice(-3_000));
    await client.close();
    await cluster.stop();
  });
  const admin = client.admin();
  const producer = client.producer({ deliveryTimeoutMs: 300_000 });
  const workload = new SequenceWorkload(10_000);
  await admin.addPlugin(deploySequences(folder, 3));
  await producer.sendBatch(KEYS.map((key) => workload.next(key)));
  await until(() => client.actors('sequences').state('peer-0'), SLOW);

  const growth = async (): Promise<PartitionGrowth | undefined> => {
    let latest = '{}';
    for await (const { key, value } of client.find({ topic: 'plugin.sequences.state', partitions: [0], since: 0 }))
      if (String(key) === PARTITION_KEY) latest = String(value);
    return JSON.parse(latest).growth;
  };
  const signalPlugins = (signal: NodeJS.Signals, nodes = cluster.nodes): void => {
    for (const { log } of nodes) process.kill(Number([...log.matchAll(/sequences pid (\d+)/g)].at(-1)?.[1]), signal);
  };
  /** Gives some keys a long queue behind a message that fails, and returns when the actors begin to pause. */
  const raise = async (partitions: number): Promise<void> => {
    const members = { notBefore: Date.now() + 15_000, padding: 'x'.repeat(2_000) };
    await producer.sendBatch(numbers(1_000).map((number) => workload.next(`stuck-${Number(number) % 5}`, members)));
    deploySequences(folder, partitions);
    await admin.changePlugin('sequences', 'reload');
    await until(() => cluster.nodes.some(({ log }) => log.includes(` to ${partitions} partitions`)), SLOW);
  };
  return { folder, settings, cluster, client, admin, producer, workload, growth, signalPlugins, raise };
}

test.serial('the move continues after kills of plugin processes and nodes, while messages arrive', async (t) => {
  const { cluster, client, admin, producer, workload, growth, signalPlugins, raise } = await setUp(t);
  const random = new SeededRandom(1);
  const someKey = (): string => KEYS[random.below(KEYS.length)] as string;
  const missing: string[] = [];
  let isLoaded = true;
  const load = (async () => {
    while (isLoaded)
      await Promise.all([producer.sendBatch(numbers(20).map(() => workload.next(someKey()))), setTimeout(100)]);
  })();
  await until(
    async () =>
      (await Promise.all(numbers(10).map((n) => client.actors('sequences').state(`peer-${n}`)))).every(Boolean),
    SLOW,
  );
  const reads = (async () => {
    for (let number = 0; isLoaded; number++) {
      const key = `peer-${number % 10}`;
      const reading = client.actors('sequences').state(key);
      if ((await reading.catch(() => 'failed')) === undefined) missing.push(key);
      await setTimeout(20);
    }
  })();

  for (const [round, node] of cluster.nodes.entries()) {
    const partitions = 6 * 2 ** round;
    await raise(partitions);
    await setTimeout(150 * round);
    signalPlugins('SIGKILL');
    t.log(`killed the plugins at ${JSON.stringify(await growth())}`);
    await cluster.kill(node.id);
    await until(async () => (await growth())?.to === partitions && (await growth())?.step === 'done', SLOW);
    await cluster.restart(node.id);
    await until(async () => (await admin.describeCluster()).groups.every(({ health }) => health === 'healthy'), SLOW);
  }
  isLoaded = false;
  await Promise.all([load, reads]);
  await checkSequences(t, client, workload.expected(24));
  t.deepEqual(missing, []);
});

test.serial('a backup and a planned promotion in the middle of the move both finish it', async (t) => {
  const { folder, settings, cluster, admin, workload, growth, signalPlugins, raise } = await setUp(t);
  const standby = await start(t, settings);
  await standby.admin.mirrors.create('over', { from: cluster.brokers });
  await caughtUp(standby.client, 'over');
  await standby.admin.addPlugin('sequences.ts');

  await raise(12);
  const isDirecting = ({ log }: { log: string }): boolean => log.includes(' to 12 partitions');
  const others = cluster.nodes.filter((node) => !isDirecting(node));
  signalPlugins('SIGSTOP', others);
  await until(
    async () => /to move to 12 partitions/.test(String((await admin.listPlugins()).map((one) => one.stalled))),
    SLOW,
  );
  const backups = join(folder, 'backups');
  t.like(await backup(['create', '--to', backups], { CALLBOARD_SERVER: cluster.servers.join() }), { code: 0 });
  const disabling = admin.changePlugin('sequences', 'disable');
  signalPlugins('SIGKILL', others);
  await disabling;
  t.not((await growth())?.step, 'done');
  await standby.admin.mirrors.promote('over', { idleMs: 0, timeoutMs: 120_000 });
  await cluster.stop();
  await checkSequences(t, standby.client, workload.expected(12));

  const restored = await start(t, settings);
  t.like(await restored.run('restore', '--from', backups), { code: 0 });
  await using after = await connect(restored.server);
  await checkSequences(t, after, workload.expected(12));
});
