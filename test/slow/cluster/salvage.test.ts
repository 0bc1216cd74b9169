/** An operator gets back what a real cluster has lost to a snapshot, with the commands of docs/guides/recovery.md. */

import { cp, lstat, readdir, rename, rm } from 'node:fs/promises';
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { callboard } from '../../support/node.ts';
import { startCluster, type TestCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

/** Returns the output of a command that must succeed. */
async function run(server: string, line: string, input = ''): Promise<string> {
  const { code, stdout, stderr } = await callboard(line.split(' '), { server, input });
  if (code !== 0) throw new Error(`"${line}" exited with ${code}: ${stderr}`);
  return stdout;
}

const valuesIn = async (server: string, topic: string) =>
  (await run(server, `sub ${topic} -e -f %s\\n`)).split('\n').filter(Boolean);

/** Nodes 2 and 3 continue without what `write` adds: one was down, and the other returns from a live snapshot. */
async function loseWrites(cluster: TestCluster, write: () => Promise<unknown>): Promise<void> {
  const data = cluster.node(2).settings.data as string;
  await cluster.node(3).stop();
  await using client = await connect({ server: cluster.node(2).server });
  // The snapshot must include the metadata that the stop has caused.
  await until(() => client.admin().describeCluster(), {
    accept: ({ quorum, nodes, groups }) =>
      quorum !== undefined && !nodes[2]?.alive && groups.every(({ leader }) => leader > 0),
  });
  cluster.pause(2);
  await cp(data, `${data}.snapshot`, { recursive: true, filter: async (path) => !(await lstat(path)).isSocket() });
  cluster.node(2).resume();
  await write();
  await Promise.all([cluster.kill(1), cluster.kill(2)]);
  await rm(data, { recursive: true });
  await rename(`${data}.snapshot`, data);
  await cluster.restart(2, 3);
}

test.serial('records that were set aside raise an alert, and cluster salvage brings them back', async (t) => {
  const cluster = await startCluster({ settings: { 'alerts.intervalMs': 200 } });
  t.teardown(() => cluster.stop());
  const { server, adminUrl, settings } = cluster.node(1);
  const untilAlert = (isFiring: boolean) =>
    until(async () => (await fetch(`${adminUrl}/api/v1/alerts`)).text(), {
      accept: (firing) => firing.includes('records-set-aside') === isFiring,
    });
  await using client = await connect({ server });
  const producer = client.producer();
  await client.admin().createTopic('orders', { partitions: 1 });
  await producer.send({ topic: 'orders', value: 'early' });
  await loseWrites(cluster, async () => {
    await producer.sendBatch(['lost-1', 'lost-2'].map((value) => ({ topic: 'orders', value })));
    // Node 1 knows that a batch is committed once it has stored a later one.
    await producer.send({ topic: 'orders', value: 'last' });
  });
  await run(cluster.node(2).server, 'pub orders later');
  await cluster.restart(1);
  await untilAlert(true);
  t.regex(await run(server, 'cluster status'), /Node 1 has set committed records aside/);
  t.deepEqual(await valuesIn(server, 'orders'), ['early', 'later']);
  await run(server, `cluster salvage --data ${settings.data} --yes`);
  t.deepEqual(await valuesIn(server, 'orders'), ['early', 'later', 'lost-1', 'lost-2', 'last']);
  await untilAlert(false);
  await cluster.node(1).stop();
  t.notRegex(await run(server, `log verify ${settings.data}`), /is not a log file/);
});

test.serial('a node whose metadata the others have lost exits, and its records can be salvaged', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  const [node, { server }] = [cluster.node(1), cluster.node(2)];
  const { data } = node.settings;
  const salvage = `cluster salvage --data ${data}`;
  const early = Array.from({ length: 300 }, (_, index) => `early-${index}`);
  const lost = [...early.map((_, index) => `lost-${index}`), 'x'.repeat(400_000)];
  await using client = await connect({ server: node.server });
  const sendEach = async (values: string[]) => {
    for (const value of values) await client.producer().send({ topic: 'orders', value });
  };
  for (const topic of ['orders', 'intact']) await client.admin().createTopic(topic, { partitions: 1 });
  await sendEach(early);
  await run(server, 'pub intact kept');
  // The restart moves the early records from the journal to a segment.
  await node.stop();
  await cluster.restart(1);
  await t.throwsAsync(run(server, `${salvage} --compare`), { message: /a node is running/ });
  await loseWrites(cluster, async () => {
    await client.admin().createTopic('new', { partitions: 1 });
    await run(node.server, 'pub new', 'first\nsecond\n');
    await sendEach(lost);
  });
  await run(server, 'pub payroll salary');
  await run(server, 'pub orders later');
  const before = await readdir(`${data}/partitions`);
  await node.start().catch(() => undefined);
  await until(() => node.pid === undefined);
  t.regex(node.log, /this node has committed metadata.*so keep it.*--compare/);
  const after = await readdir(`${data}/partitions`);
  t.deepEqual(
    before.filter((name) => !after.includes(name)),
    [],
  );

  t.regex(await run(server, salvage), /add --compare/);
  const { files } = JSON.parse(await run(server, `${salvage} --compare --json`));
  t.deepEqual(files.map(({ topic, records }: { topic: string; records: number }) => `${topic} ${records}`).sort(), [
    'new 2',
    `orders ${lost.length}`,
  ]);
  await t.throwsAsync(run(server, `${salvage} --yes`), { message: /no partition 0 of new/ });
  await run(server, 'topic create new');
  for (let runs = 0; runs < 2; runs++) await run(server, `${salvage} --compare --yes`);
  t.deepEqual(await valuesIn(server, 'orders'), [...early, 'later', ...lost]);
  t.deepEqual(await valuesIn(server, 'new'), ['first', 'second']);

  await run(server, `cluster recover --data ${data} --yes`);
  const port = await freePorts();
  const name = `localhost:${port}`;
  const alone = { 'cluster.join': name, 'cluster.advertised': name, 'cluster.port': port, 'cluster.token': 'other' };
  node.settings = { ...node.settings, ...alone, node: 1 };
  await cluster.restart(1);
  await until(() => run(node.server, 'cluster status'), { accept: (text) => text.match(/ down /g)?.length === 2 });
  await run(node.server, 'cluster recover --group all --yes');
  t.deepEqual(await valuesIn(node.server, 'orders'), [...early, ...lost], 'the folder runs as a cluster of its own');
});
