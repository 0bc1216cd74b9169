/** Promotions on a standby that is killed, is too small, or has the connectors of its source. */

import type { ExecutionContext } from 'ava';
import test from 'ava';
import { connect } from '../../../../src/client/index.ts';
import { GIB, MIB } from '../../../../src/model/limits.ts';
import type { NodeOptions } from '../../../../src/node.ts';
import { caughtUp, mirrorCli, recordsIn, site } from '../../../support/mirror/support.ts';
import { persistent, Wire } from '../../../support/mqtt-wire.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const NOW = { idleMs: 0, timeoutMs: 120_000 };

async function start(t: ExecutionContext, options: NodeOptions = {}) {
  const started = await site(options);
  t.teardown(started.stop);
  return started;
}

test.serial('the report of a promotion survives a crash before its response', async (t) => {
  const settings = { 'cluster.join': '', 'cluster.advertised': '' };
  const [source, cluster] = await Promise.all([
    startCluster({ nodes: 1, settings }),
    startCluster({ nodes: 1, settings }),
  ]);
  t.teardown(async () => void (await Promise.all([source.stop(), cluster.stop()])));
  await using primary = await connect({ servers: source.servers });
  await using standby = await connect({ servers: cluster.servers });
  const { mirrors } = standby.admin();
  await primary.admin().createTopic('orders', { partitions: 1 });
  await primary.schedule({ topic: 'other', value: 'a' }, { delayMs: 3_600_000 });
  await mirrors.create('lost', { from: source.brokers, topics: ['orders'] });
  await until(async () => (await mirrors.status('lost')).stateAt);
  await mirrors.pause('lost');
  await primary.producer().send({ topic: 'orders', value: 'a' });
  t.like(await mirrors.status('lost'), { lagRecords: 1, lastPromotion: undefined });
  // The response waits for the silent source.
  source.pause(1);
  const promoting = mirrors.promote('lost', { force: true });
  await until(async () => (await standby.admin().listTopics())[0]?.mirror?.state === 'promoted');
  await Promise.all([cluster.kill(1), source.kill(1)]);
  await cluster.restart(1);
  await Promise.allSettled([promoting]);
  for (const action of ['status', 'promote'])
    t.regex(
      (await mirrorCli([action, 'lost', '--server', cluster.servers.join()])).text,
      /Missing in orders\/0: offsets 0 to 0\n.*was last seen.*\nNot copied: other topics \(1 delayed message\)/,
    );
});

type Site = Awaited<ReturnType<typeof site>>;

/** Each step takes about 2 MiB, and the steps spread over all schedulers or coordinators. */
const FILLERS: Record<string, (primary: Site, step: number) => Promise<unknown>> = {
  async 'repeating messages'({ client }, step) {
    const message = { topic: `big-${step}`, value: 'a'.repeat(60_000) };
    await Promise.all(
      Array.from({ length: 32 }, (_, at) => client.schedule(message, { name: `${at}`, everyMs: 86_400_000 })),
    );
  },
  async 'MQTT sessions'({ node }, step) {
    const session = await Wire.connect(
      node.listeners?.find(({ name }) => name === 'mqtt')?.port ?? 0,
      persistent(`${step}`),
    );
    for (let at = 0; at < 16; at++) await session.subscribe(`${step}-${at}`.padEnd(30_000, 'a'));
    await session.disconnect();
  },
};

for (const [what, fill] of Object.entries(FILLERS))
  test.serial(`a promotion is refused if the ${what} exceed the standby's memory`, async (t) => {
    const primary = await start(t, { 'mqtt.port': 0, memory: 2 * GIB });
    const [small, large] = [await start(t, { memory: 256 * MIB }), await start(t, { memory: 2 * GIB })];
    for (let step = 0; step < 32; step++) await fill(primary, step);
    for (const { mirrors } of [small, large]) await mirrors.create('big', { from: primary.from });
    await t.throwsAsync(small.mirrors.promote('big', NOW), { message: /may not fit in this cluster's memory/ });
    t.like(await small.mirrors.status('big'), { state: 'copying' });
    t.like(await large.mirrors.promote('big', NOW), { complete: true, notCopied: { length: 0 } });
  });

test.serial('only the connectors that the source has too wait for the promotion', async (t) => {
  const to = (topic: string) => ({ from: { topic: 'in' }, to: { topic } });
  const primary = await start(t, { connectors: JSON.stringify({ both: to('out') }) });
  const standby = await start(t, { connectors: JSON.stringify({ both: to('out'), own: to('local') }) });
  const valuesIn = (where: Site, topic: string, last: string) =>
    until(async () => (await recordsIn(where.client, topic)).map((record) => record.at(-1)).join(''), {
      accept: (values) => values.endsWith(last),
      retryErrors: true,
    });
  await primary.send('in', 'a');
  await valuesIn(primary, 'out', 'a');
  const { notes } = await standby.mirrors.create('rules', { from: primary.from, topics: ['in'] });
  t.regex(notes.join(), /plugin.connector-both runs at the source/);
  await caughtUp(standby.client, 'rules');
  await valuesIn(standby, 'local', 'a');
  await standby.mirrors.promote('rules', NOW);
  await standby.send('in', 'b');
  t.deepEqual([await valuesIn(standby, 'out', 'b'), await valuesIn(standby, 'local', 'b')], ['b', 'ab']);
});
