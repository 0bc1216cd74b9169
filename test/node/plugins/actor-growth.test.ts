/** Keyed actors gain partitions on a real node. */
import test from 'ava';
import { start, temporaryFolder } from '../../support/backup/support.ts';
import type { Sequences } from '../../support/plugins/fixtures/sequences.ts';
import {
  actorsIn,
  checkSequences,
  deploySequences,
  SequenceWorkload,
  stateRecordsOf,
} from '../../support/plugins/sequences.ts';
import { numbers } from '../../support/plugins.ts';
import { until } from '../../support/until.ts';

test('a reload with more partitions keeps the state, the alarms and the waiting messages', async (t) => {
  t.timeout(180_000);
  const folder = temporaryFolder(t);
  const { client, admin } = await start(t, { 'plugin.folder': folder, 'plugin.deadlineMs': 60_000 });
  const actors = client.actors<Sequences>('sequences');
  const producer = client.producer();
  const workload = new SequenceWorkload(1_500);
  const keys = numbers(20).map((number) => `key-${number}`);
  const sendToAll = (members = {}) => producer.sendBatch(keys.map((key) => workload.next(key, members)));
  const reload = async (partitions: number): Promise<void> => {
    deploySequences(folder, partitions);
    await admin.changePlugin('sequences', 'reload');
  };
  await admin.addPlugin(deploySequences(folder, 2));
  await sendToAll();
  for (const key of keys) await until(() => actors.state(key), { retryErrors: true });

  const notBefore = Date.now() + 1_500;
  for (let round = 0; round < 5; round++) await sendToAll({ notBefore, padding: 'x'.repeat(20_000) });
  await t.throwsAsync(reload(3), { message: /partitions is 3, but the actors have 2, .* multiple, such as 4/ });
  await reload(6);
  await sendToAll();
  const missing: string[] = [];
  await until(
    async () => {
      const states = await Promise.all(keys.map((key) => actors.state(key)));
      missing.push(...keys.filter((_, index) => states[index] === undefined));
      return states.every((actor) => actor?.state.seen.client === 7);
    },
    { timeoutMs: 60_000, retryErrors: true },
  );
  t.deepEqual(missing, []);
  t.is(await actors.state('never'), undefined);

  // The code from before the rise keeps the actors where they are.
  await reload(2);
  await sendToAll();
  await checkSequences(t, client, workload.expected(6));

  // The old partitions still have the earlier messages of the actors that have left them.
  await admin.changePlugin('sequences', 'disable');
  await admin.resetGroup('plugin.sequences', 'plugin.sequences.repartition', 'begin');
  await admin.changePlugin('sequences', 'enable');
  for (const key of keys) await actors.ask(key, { number: 9 }, { timeoutMs: 60_000 });
  const places = Object.keys(actorsIn(await stateRecordsOf(client)));
  t.deepEqual(places.sort(), Object.keys(workload.expected(6)).sort());
});
