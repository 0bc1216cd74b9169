/** Keyed actors with slow and failing keys go through a rolling upgrade from release 0.5.0, and one step back. */
import { readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '../../../../src/client/index.ts';
import { temporaryFolder } from '../../../support/backup/support.ts';
import { checkOut } from '../../../support/check-out.ts';
import { needs } from '../../../support/optional.ts';
import { numbers } from '../../../support/plugins.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

const SLOW = { timeoutMs: 120_000, retryErrors: true };
const KEYS = numbers(12);
const PER_STEP = 40;

needs('posix', 'history')('waiting messages keep their order on old and new nodes', async (t) => {
  t.timeout(600_000);
  const checkout = checkOut('11836457');
  t.teardown(() => rmSync(checkout, { recursive: true }));
  const folder = temporaryFolder(t);
  const outage = join(folder, 'outage');
  writeFileSync(outage, '');
  writeFileSync(
    join(folder, 'steps.ts'),
    `import { existsSync } from 'node:fs';
    export default { name: 'steps', actors: {
      retry: { deliveriesMax: 100, backoff: '1s..2s' }, initial: () => 0,
      async receive(message, self) {
        if (Number(self.key) % 2 === 0 && existsSync(${JSON.stringify(outage)})) throw new Error('down');
        await new Promise((resolve) => setTimeout(resolve, 20));
        self.state = Number(message.text()) === self.state ? self.state + 1 : -1;
        self.reply(self.state);
      } } };`,
  );
  const cluster = await startCluster({ checkout, settings: { 'plugin.folder': folder, 'plugin.deadlineMs': 60_000 } });
  t.teardown(() => cluster.stop());
  await using client = await connect({ servers: cluster.servers, requestTimeoutMs: 120_000 });
  await client.admin().addPlugin('steps.ts');
  const [actors, producer] = [client.actors<number>('steps'), client.producer({ deliveryTimeoutMs: 300_000 })];
  const formats = () =>
    cluster.nodes.map(
      ({ settings }) => JSON.parse(readFileSync(join(String(settings.data), 'node.json'), 'utf8')).format,
    );

  let sent = 0;
  const send = async (): Promise<void> => {
    const values = numbers(PER_STEP).map((at) => String(sent + Number(at)));
    sent += PER_STEP;
    await producer.sendBatch(
      values.flatMap((value) => KEYS.map((key) => ({ topic: 'plugin.steps.inbox', key, value }))),
    );
  };
  const arrived = async (): Promise<void> => {
    for (const key of KEYS) {
      const count = async () => {
        const { state, waiting = 0 } = (await actors.state(key)) ?? {};
        return Number(key) % 2 === 0 ? Number(state) + waiting : state;
      };
      await until(`key ${key}`, count, { ...SLOW, accept: (found) => found === sent });
    }
  };
  const install = async (node: number, release: string | undefined): Promise<void> => {
    await send();
    await cluster.node(node).stop();
    cluster.node(node).checkout = release;
    await cluster.restart(node);
    await cluster.node(node).inSync();
    const partitions = [node - 1, node + 2];
    for (const index of partitions)
      await until(
        () =>
          client
            .admin()
            .transferLeader('plugin.steps.repartition', index, node)
            .then(() => true),
        SLOW,
      );
    await send();
    await arrived();
  };

  await install(1, undefined);
  await install(2, undefined);
  await t.throwsAsync(actors.set('1', { state: 0 }), { code: 'UNSUPPORTED_VERSION' });
  await t.throwsAsync(actors.ask('1', '', { requestId: 'r' }), { code: 'UNSUPPORTED_VERSION' });
  await install(1, checkout);
  await install(1, undefined);
  t.true(formats().every((format) => format < 10));
  await install(3, undefined);
  await send();
  await arrived();
  await until(() => formats().every((format) => format === 10), SLOW);
  rmSync(outage);
  for (const key of KEYS)
    t.is((await actors.ask(key, String(sent), { requestId: 'r', timeoutMs: 120_000 })).json(), sent + 1);
});
