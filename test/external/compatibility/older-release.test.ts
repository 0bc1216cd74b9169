/** A cluster of 0.5.0 cannot roll to this release. It is upgraded by stopping all nodes, and keeps its messages. */
import { connect } from '../../../src/client/index.ts';
import { checkOut, connectOf } from '../../support/check-out.ts';
import { needs } from '../../support/optional.ts';
import { NOTICES_FAILURES, startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const test = needs('posix', 'history');

const RELEASE_0_5 = '11836457';
const REFUSAL = /last ran a release before 0\.6\.0.*Stop all nodes, install the new release on each, and start them/;

test('old and new nodes refuse each other until all are upgraded, and nothing is lost', async (t) => {
  t.timeout(300_000);
  const checkout = checkOut(RELEASE_0_5);
  const cluster = await startCluster({ checkout });
  t.teardown(() => cluster.stop());
  const [first, second, third] = [cluster.node(1), cluster.node(2), cluster.node(3)];
  const send = async (connectTo: typeof connect, server: string, value: string): Promise<void> => {
    await using client = await connectTo({ server, connectTimeoutMs: 60_000 });
    await client.producer().send({ topic: 'orders', key: 'a', value });
  };
  const refused = (node: typeof first) =>
    until(`node ${node.id} logs the refusal`, () => REFUSAL.test(node.log), { timeoutMs: 60_000 });
  await send(await connectOf(checkout), first.server, 'before');
  await t.throwsAsync(connect({ server: first.server }), {
    code: 'UNSUPPORTED_VERSION',
    message: /runs release 0\.5\.0, but this client needs 0\.6\.0 or later/,
  });

  await first.stop();
  first.checkout = undefined;
  const { settings } = first;
  first.settings = { ...settings, ...NOTICES_FAILURES };
  await first.start();
  await refused(first);
  await refused(third);
  const health = async () => (await fetch(`${first.adminUrl}/health/ready`)).text();
  await until('the health check to name the cause', health, {
    accept: (text) => text.includes('last ran a release before 0.6.0'),
    timeoutMs: 60_000,
  });
  await send(await connectOf(checkout), third.server, 'among the old nodes');

  await Promise.all(cluster.nodes.map((node) => node.stop()));
  first.settings = settings;
  second.checkout = undefined;
  third.log = '';
  await third.start();
  await cluster.restart(1, 2);
  await refused(third);
  await send(connect, first.server, 'among the new nodes');

  await third.stop();
  third.checkout = undefined;
  await third.start();
  await third.inSync();
  await using client = await connect({ server: third.server });
  const values: string[] = [];
  for await (const message of client.reader({ topic: 'orders', from: 'begin' }))
    if (values.push(String(message.value)) === 3) break;
  t.deepEqual(values, ['before', 'among the old nodes', 'among the new nodes']);
});
