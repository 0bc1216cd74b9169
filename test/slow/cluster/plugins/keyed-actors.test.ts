/**
 * A thousand accounts transfer money through kills, wrong clocks, slow and failing keys, repeated asks, a rolling change
 * of version, its rollback and more partitions. They go on in a restored cluster and on a mirror.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import test, { type ExecutionContext } from 'ava';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { type Client, connect } from '../../../../src/client/index.ts';
import { type ActorRecord, decodeActor, holdsActor } from '../../../../src/model/components/keyed-actors.ts';
import { backup, contentsOf, start, temporaryFolder } from '../../../support/backup/support.ts';
import { caughtUp } from '../../../support/mirror/support.ts';
import { checkBooks, transferOf } from '../../../support/plugins/bank.ts';
import type { Account } from '../../../support/plugins/fixtures/bank.ts';
import { fixture } from '../../../support/plugins.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const SLOW = { timeoutMs: 120_000, retryErrors: true };
const DAY = 86_400_000;
const random = new SeededRandom(1);
let transfers = 0;

const batchOf = (count: number, members = {}) =>
  Array.from({ length: count }, () => {
    const transfer = { ...transferOf(random, transfers++, 1_000), ...members };
    return { topic: 'transfers', key: String(transfer.id), value: JSON.stringify(transfer) };
  });

const valuesOf = async (client: Client, topic: string) =>
  (await contentsOf(client, topic)).map(({ value }) => JSON.parse(value));

const drained = (client: Client) =>
  until(
    async () =>
      (await client.admin().describeGroup('plugin.bank')).partitions.every(
        ({ lag }) => typeof lag === 'object' && lag.messages === 0,
      ),
    SLOW,
  );

/** An actor that has moved to another partition leaves a tombstone in its old one. */
async function recordsOf(client: Client): Promise<[string, ActorRecord][]> {
  const all = await contentsOf(client, 'plugin.bank.state');
  const latest = new Map(all.map((record) => [`${record.partition} ${record.key}`, record]));
  return [...latest.values()]
    .filter(({ key, value }) => value !== 'null' && holdsActor(key))
    .map(({ key, value }) => [key, decodeActor(value)]);
}

const accountsOf = async (client: Client): Promise<Map<string, Account>> =>
  new Map((await recordsOf(client)).map(([key, { state }]) => [key, JSON.parse(state)]));

async function audit(t: ExecutionContext, client: Client, where: string): Promise<void> {
  await client.producer().sendBatch(batchOf(100));
  const asked = new Set((await valuesOf(client, 'plugin.bank.inbox')).map(({ id }) => id));
  const ids = [...(await valuesOf(client, 'transfers')).map(({ id }) => id), ...asked];
  await until(`the outcomes ${where}`, async () => (await valuesOf(client, 'outcomes')).length >= ids.length, SLOW);
  await drained(client);
  await until(async () => (await recordsOf(client)).every(([, { retry }]) => retry === undefined), SLOW);
  await drained(client);
  const outcomes = await valuesOf(client, 'outcomes');
  checkBooks(t, ids, outcomes, await accountsOf(client), where);
  t.deepEqual(await client.admin().deadLetters.list('plugin.bank'), [], where);
  t.log(
    `${where}: ${ids.length} transfers, of which ${outcomes.filter(({ result }) => result === 'expired').length} expired`,
  );
}

test('the total never changes, and each alarm takes effect once', async (t) => {
  t.timeout(900_000);
  const folder = temporaryFolder(t);
  const deploy = (members: string, nodes = [0, 1, 2, 3]): void => {
    for (const node of nodes) {
      mkdirSync(join(folder, String(node)), { recursive: true });
      writeFileSync(
        join(folder, String(node), 'bank.ts'),
        `import bank from ${JSON.stringify(fixture('troubled-bank'))};\nexport default { ...bank, actors: { ...bank.actors, ${members} } };`,
      );
    }
  };
  const SECOND_VERSION = 'version: 2, migrate: (state) => state';
  const GROWN = `${SECOND_VERSION}, partitions: 12`;
  const settings = { 'plugin.folder': join(folder, '0'), 'plugin.deadlineMs': 60_000, 'topics.partitions': 3 };
  const cluster = await startCluster({
    settings: (node) => ({ ...settings, 'plugin.folder': join(folder, String(node)), shards: 3 }),
  });
  t.teardown(async () => {
    if (!t.passed) for (const { log } of cluster.nodes) t.log(log.slice(-3_000));
    await cluster.stop();
  });
  await using client = await connect({ servers: cluster.servers, requestTimeoutMs: 120_000 });
  const admin = client.admin();
  deploy('');
  await admin.addPlugin('bank.ts');

  const producer = client.producer({ deliveryTimeoutMs: 300_000 });
  let isLoaded = true;
  const load = (async () => {
    while (isLoaded) await Promise.all([producer.sendBatch(batchOf(20)), setTimeout(100)]);
  })();
  const asking = (async () => {
    while (isLoaded) {
      const transfer = transferOf(random, transfers++, 1_000);
      const options = { requestId: String(transfer.id), timeoutMs: 3_000 };
      const ask = () =>
        until(async () => (await client.actors('bank').ask(transfer.from, transfer, options)).text(), SLOW);
      const replies = [...(await Promise.all([ask(), ask()])), await ask()];
      t.is(new Set(replies).size, 1);
    }
  })();
  /** The slow account holds most of these by position. */
  const flood = () => producer.sendBatch(batchOf(100, { from: 'account-0' }));
  const healed = () =>
    until(async () => (await admin.describeCluster()).groups.every(({ health }) => health === 'healthy'), SLOW);
  const roll = async (node: number, members: string): Promise<void> => {
    await flood();
    await cluster.node(node).stop();
    deploy(members, [node]);
    await cluster.restart(node);
    await healed();
    await progressed();
  };
  /** Waits until a transfer that starts now has expired, which takes every source partition. */
  const progressed = async (): Promise<void> => {
    const first = transfers;
    await using reader = client.reader({ topic: 'outcomes', from: 'end' });
    for await (const message of reader) {
      const { id, result } = message.json() as { id: number; result: string };
      if (id >= first && result === 'expired') return;
    }
  };
  await producer.topic('outcomes');
  await progressed();
  for (const node of cluster.nodes) {
    const pid = await until(() => [...node.log.matchAll(/bank pid (\d+)/g)].at(-1)?.[1]);
    await flood();
    process.kill(Number(pid), 'SIGKILL');
    await progressed();
    await cluster.kill(node.id);
    await progressed();
    await cluster.restart(node.id);
    await healed();
    cluster.shiftClock(1, node.id === 2 ? -DAY : DAY);
  }
  await roll(3, SECOND_VERSION);
  await roll(3, '');
  for (const node of [3, 2, 1]) await roll(node, SECOND_VERSION);
  await flood();
  deploy(GROWN);
  await admin.changePlugin('bank', 'reload');
  await cluster.kill(2);
  await progressed();
  await cluster.restart(2);
  await healed();
  await until(async () => (await admin.describeTopic('plugin.bank.repartition')).partitions.length === 12, SLOW);
  await flood();
  await progressed();
  const backups = join(folder, 'backups');
  t.like(await backup(['create', '--to', backups], { CALLBOARD_SERVER: cluster.servers.join() }), { code: 0 });
  isLoaded = false;
  await Promise.all([load, asking]);
  await audit(t, client, 'in the cluster');
  t.true((await valuesOf(client, 'outcomes')).every(({ afterMs }) => Math.abs(afterMs) < DAY / 2));

  const [planned, forced] = [await start(t, settings), await start(t, settings)];
  for (const standby of [planned, forced]) {
    await standby.admin.mirrors.create('over', { from: cluster.brokers });
    await caughtUp(standby.client, 'over');
    await standby.admin.addPlugin('bank.ts');
  }
  await producer.sendBatch(batchOf(200, { timeoutMs: 20_000 }));
  await drained(client);
  await flood();
  await until(async () => Number((await client.actors('bank').state('account-0'))?.waiting) > 20, SLOW);
  await producer.sendBatch(batchOf(200));
  await admin.changePlugin('bank', 'disable');
  await planned.admin.mirrors.promote('over', { idleMs: 0, timeoutMs: 120_000 });
  await caughtUp(forced.client, 'over');
  await forced.admin.mirrors.promote('over', { force: true });
  await cluster.stop();
  await audit(t, planned.client, 'on the mirror');
  await until(
    async () =>
      /was forced.*acceptForcedPromotion: 'over'/.test(String((await forced.admin.listPlugins())[0]?.stalled)),
    SLOW,
  );
  deploy(`${GROWN}, acceptForcedPromotion: 'over'`);
  await forced.admin.changePlugin('bank', 'reload');
  await drained(forced.client);

  const restored = await start(t, settings);
  t.like(await restored.run('restore', '--from', backups), { code: 0 });
  await using after = await connect(restored.server);
  await audit(t, after, 'after the restore');
});
