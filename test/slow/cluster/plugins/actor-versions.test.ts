/** Keyed actors keep answering, and count each message once, through a rolling deployment of a new version and its rollback. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import type { PluginStatus } from '../../../../src/model/components/plugins.ts';
import { temporaryFolder } from '../../../support/backup/support.ts';
import { NOTICES_FAILURES, startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const SLOW = { timeoutMs: 120_000, retryErrors: true };
const KEYS = Array.from({ length: 24 }, (_, index) => `key-${index}`);
const OLD = `initial: () => 0, receive(_, self) { self.reply([1, ++self.state]) }`;
const NEW = `version: 2, migrate: (count) => ({ count }), initial: () => ({ count: 0 }),
  receive(_, self) { self.reply([2, ++self.state.count]) }`;
const REFUSAL = /state of version 2, which this code of version 1 cannot read/;

/** Old code is `stalled` if it has started before its node knew of the new state, and otherwise `restarting`. */
function summaryOf({ state, version, lastError, stalled }: PluginStatus): string {
  const isRefused = state !== 'running' && REFUSAL.test(`${lastError} ${stalled}`);
  return `${isRefused ? 'refused' : state} ${version}`;
}

for (const source of ['plugin.folder', 'plugins'] as const)
  test.serial(`a rolling deployment and its rollback, with a plugin from ${source}`, async (t) => {
    t.timeout(900_000);
    const root = temporaryFolder(t);
    const fileOf = (node: number): string => join(root, String(node), 'counter.ts');
    const write = (node: number, actors: string, start = ''): void => {
      mkdirSync(join(root, String(node)), { recursive: true });
      writeFileSync(fileOf(node), `export default { name: 'counter', start() { ${start} }, actors: { ${actors} } };`);
    };
    for (const node of [1, 2, 3]) write(node, OLD);
    const cluster = await startCluster({
      settings: (node) => ({
        ...NOTICES_FAILURES,
        'plugin.deadlineMs': 60_000,
        [source]: source === 'plugins' ? fileOf(node) : join(root, String(node)),
      }),
    });
    t.teardown(async () => {
      if (!t.passed) for (const { log } of cluster.nodes) t.log(log.slice(-3_000));
      await cluster.stop();
    });
    await using client = await connect({ servers: cluster.servers, requestTimeoutMs: 120_000 });
    const admin = client.admin();
    if (source === 'plugin.folder') await admin.addPlugin('counter.ts');

    let count = 0;
    /** Waits for the nodes' states and versions, and then asks every actor. */
    const expect = async (version: number, ...states: string[]): Promise<void> => {
      const list = async () =>
        (await admin.listPlugins()).toSorted((one, other) => one.node - other.node).map(summaryOf);
      await until(states.join(), list, { ...SLOW, accept: (found) => String(found) === String(states) });
      const replies = await Promise.all(
        KEYS.map((key) => client.actors('counter').ask(key, '', { timeoutMs: 120_000 })),
      );
      count++;
      for (const reply of replies) t.deepEqual(reply.json(), [version, count], states.join());
    };
    const restart = async (node: number, actors: string, start = ''): Promise<void> => {
      await cluster.node(node).stop();
      write(node, actors, start);
      await cluster.restart(node);
      await until(async () => (await admin.describeCluster()).groups.every(({ health }) => health === 'healthy'), SLOW);
      // Leaderships return by themselves, but only after a while.
      await until(() => admin.transferLeader('plugin.counter.repartition', node, node).then(() => true), SLOW);
      await until(() => admin.transferLeader('plugin.counter.inbox', 0, node).then(() => true), SLOW);
    };

    await expect(1, 'running 1', 'running 1', 'running 1');
    let [isLoaded, rounds] = [true, 0];
    const producer = client.producer({ deliveryTimeoutMs: 300_000 });
    const round = KEYS.map((key) => ({ topic: 'plugin.counter.inbox', key: `busy-${key}`, value: '' }));
    const load = (async () => {
      for (; isLoaded; rounds++) await Promise.all([producer.sendBatch(round), setTimeout(200)]);
    })();
    await restart(3, NEW, `throw new Error('a bug')`);
    await expect(1, 'running 1', 'running 1', 'restarting 2');
    await restart(3, NEW);
    await expect(1, 'running 1', 'running 1', 'waiting 2');
    await cluster.kill(3);
    await expect(1, 'running 1', 'running 1');
    await cluster.restart(3);
    await restart(2, NEW);
    await expect(1, 'running 1', 'waiting 2', 'waiting 2');

    await restart(3, OLD);
    await expect(1, 'running 1', 'waiting 2', 'running 1');
    write(2, OLD);
    await admin.changePlugin('counter', 'reload');
    await expect(1, 'running 1', 'running 1', 'running 1');

    await restart(3, NEW);
    await restart(2, NEW);
    await cluster.node(1).stop();
    await expect(2, 'running 2', 'running 2');
    await restart(1, OLD);
    await expect(2, 'refused 1', 'running 2', 'running 2');
    for (const node of [2, 3]) write(node, OLD);
    await t.throwsAsync(admin.changePlugin('counter', 'reload'), { message: REFUSAL });
    await restart(1, NEW);
    await expect(2, 'running 2', 'running 2', 'running 2');
    isLoaded = false;
    await load;
    for (const { key } of round)
      t.deepEqual((await client.actors('counter').ask(key, '', { timeoutMs: 120_000 })).json(), [2, rounds + 1]);
  });
