/** Follows the steps of docs/guides/site-loss.md for keyed actors and connectors, and for a primary that is restored. */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test, { type ExecutionContext } from 'ava';
import { contentsOf } from '../../../support/backup/support.ts';
import { linkedSite } from '../../../support/mirror/counting-link.ts';
import { caughtUp, recordsIn, runCli, site } from '../../../support/mirror/support.ts';
import { until } from '../../../support/until.ts';

type Site = Awaited<ReturnType<typeof site>>;
const NOW = { idleMs: 0, timeoutMs: 120_000 };
const SLOW = { timeoutMs: 60_000, retryErrors: true };

function folderFor(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-rehearsal-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

const deploy = (folder: string, more = '') =>
  writeFileSync(
    join(folder, 'bank.ts'),
    `import { defineActors } from 'callboard/plugin';
    export default defineActors({
      name: 'bank', from: { topics: 'payments' }, partitions: 1, initial: () => ({ balance: 0 }), ${more}
      receive(message, self) {
        self.state.balance += message.json().amount;
        self.publish({ topic: 'balances', key: self.key, value: String(self.state.balance) });
      },
    });`,
  );

async function catchUp({ client, mirrors }: Site, name: string) {
  const since = Date.now();
  await until('the state', async () => ((await mirrors.status(name)).stateAt ?? 0) > since, SLOW);
  await caughtUp(client, name);
  await mirrors.verify(name);
}

test.serial(
  'keyed actors and connectors continue after a rehearsal, a forced promotion and the way back',
  async (t) => {
    const [east, west] = [folderFor(t), folderFor(t)];
    for (const folder of [east, west]) deploy(folder);
    const connectors = { ledger: { from: { topic: 'payments' }, map: 'amount', to: { topic: 'ledger' } } };
    const primary = await site({ 'plugin.folder': east, connectors });
    const standby = await site({ 'plugin.folder': west, connectors });
    t.teardown(() => standby.stop().then(primary.stop));
    async function pay(at: Site, amount: number, ledger: string, balances: string) {
      t.like(await runCli(['pub', 'payments', '--key', 'ada', JSON.stringify({ amount }), '--server', at.server]), {
        code: 0,
      });
      const valuesIn = async (topic: string) => (await contentsOf(at.client, topic)).map(({ value }) => value).join();
      const both = async () => [await valuesIn('ledger'), await valuesIn('balances')];
      const isLongEnough = (found: string[]) =>
        found.every((one) => one.split(',').length >= ledger.split(',').length && one !== '');
      t.deepEqual(await until(`the payment of ${amount}`, both, { ...SLOW, accept: isLongEnough }), [ledger, balances]);
    }
    async function acceptPromotion() {
      const listed = async () => (await runCli(['plugin', 'list', '--server', standby.server])).text;
      await until('the refusal', async () => /bank .*stalled.*was forced/s.test(await listed()), SLOW);
      deploy(west, "acceptForcedPromotion: 'standby',");
      await standby.admin.changePlugin('bank', 'reload');
    }
    await primary.admin.createTopic('payments');
    await primary.admin.addPlugin('bank.ts');
    await pay(primary, 1, '1', '1');
    await standby.mirrors.create('standby', { from: primary.from });
    await catchUp(standby, 'standby');
    await standby.admin.addPlugin('bank.ts');

    await standby.mirrors.promote('standby', { trial: true });
    await acceptPromotion();
    await pay(standby, 100, '1,100', '1,101');
    await pay(primary, 2, '1,2', '1,3');
    await standby.mirrors.resume('standby');
    deploy(west);
    await standby.admin.changePlugin('bank', 'reload');
    await catchUp(standby, 'standby');

    await standby.mirrors.promote('standby', { force: true });
    await acceptPromotion();
    await pay(standby, 4, '1,2,4', '1,3,7');
    await primary.admin.changePlugin('bank', 'disable');
    await primary.mirrors.reverse('back', { from: standby.from, timeoutMs: 120_000 });

    await standby.admin.changePlugin('bank', 'disable');
    await standby.admin.pauseConnector('ledger');
    await primary.mirrors.promote('back', NOW);
    await standby.mirrors.delete('standby');
    await standby.mirrors.reverse('standby', { from: primary.from, timeoutMs: 120_000 });
    for (const { admin } of [primary, standby]) await admin.changePlugin('bank', 'enable');
    await standby.admin.resumeConnector('ledger');
    await pay(primary, 8, '1,2,4,8', '1,3,7,15');
    await catchUp(standby, 'standby');
    t.like(await standby.mirrors.status('standby'), { problems: [] });
    t.like(await standby.mirrors.verify('standby'), { equal: true });
  },
);

test.serial(
  'a primary that was restored into a new cluster can be followed after a rewind, or be reversed',
  async (t) => {
    const backups = folderFor(t);
    const [lost, rewound, promoted] = await Promise.all([linkedSite(), site(), site()]);
    const restored = await site({ 'kafka.advertised': lost.from.join() });
    t.teardown(() => Promise.all([lost, rewound, promoted, restored].map((one) => one.stop())));
    await lost.send('orders', 'shared');
    t.like(await runCli(['backup', 'create', '--to', backups, '--server', lost.server]), { code: 0 });
    await lost.send('orders', 'newer');
    for (const standby of [rewound, promoted]) {
      await standby.mirrors.create('standby', { from: lost.from });
      await catchUp(standby, 'standby');
    }
    lost.link.shut();
    lost.link.to = restored.kafkaPort;
    lost.link.open();
    await t.throwsAsync(rewound.mirrors.resume('standby', { rewind: true }), { message: /none of the copied records/ });
    t.like(await runCli(['backup', 'restore', '--from', backups, '--server', restored.server]), { code: 0 });
    await restored.send('orders', 'other');

    const { setAside } = await rewound.mirrors.resume('standby', { rewind: true, timeoutMs: 60_000 });
    t.deepEqual(await recordsIn(rewound.client, 'orders'), ['0:shared', '1:other']);
    t.deepEqual(await recordsIn(rewound.client, setAside[0]?.into ?? ''), ['1:newer']);
    t.like(await rewound.mirrors.verify('standby'), { equal: true });

    await promoted.mirrors.promote('standby', { force: true });
    const reversed = await restored.mirrors.reverse('back', { from: promoted.from, timeoutMs: 60_000 });
    t.deepEqual(await recordsIn(restored.client, 'orders'), ['0:shared', '1:newer']);
    t.deepEqual(await recordsIn(restored.client, reversed.setAside[0]?.into ?? ''), ['1:other']);
  },
);

test.serial('a reversal brings back a shared record that compaction has removed in favour of the tail', async (t) => {
  const [primary, standby] = await Promise.all([site(), site()]);
  t.teardown(() => standby.stop().then(primary.stop));
  const put = (key: string, value: string) =>
    primary.client.producer({ lingerMs: 0 }).send({ topic: 'prices', key, value });
  await primary.admin.createTopic('prices', { settings: { cleanup: 'compact' } });
  for (const key of ['tea', 'jam', 'oil']) await put(key, key);
  await standby.mirrors.create('standby', { from: primary.from });
  await standby.mirrors.promote('standby', NOW);
  await primary.admin.alterTopic('prices', { settings: { segmentMs: 1_000, compactionLagMsMax: 1_000 } });
  await until(
    'the compaction',
    async () => (await put('jam', 'tail')) && !(await recordsIn(primary.client, 'prices')).includes('1:jam'),
    SLOW,
  );
  await primary.mirrors.reverse('back', { from: standby.from });
  t.deepEqual(await recordsIn(primary.client, 'prices'), ['0:tea', '1:jam', '2:oil']);
});
