/** The restore of a topic with its consumers into a cluster whose nodes crash meanwhile. */
import { setTimeout as sleep } from 'node:timers/promises';
import test from 'ava';
import { createBackup } from '../../../../src/backup/create.ts';
import { restoreTopics } from '../../../../src/backup/restore-topics.ts';
import { connect } from '../../../../src/client/index.ts';
import type { Request } from '../../../../src/requests/request.ts';
import { runOf, targetOf, temporaryFolder } from '../../../support/backup/support.ts';
import { startCluster } from '../../../support/start.ts';
import { until } from '../../../support/until.ts';

test('a crash during the merge stops no other queue, and a repeated restore is exact', async (t) => {
  const cluster = await startCluster();
  t.teardown(() => cluster.stop());
  await using client = await connect({ servers: cluster.servers });
  const admin = client.admin();
  const target = await targetOf(temporaryFolder(t));
  const run = runOf(client, () => undefined);
  const send = (topic: string) =>
    client
      .producer()
      .sendBatch(Array.from({ length: 32 }, (_, index) => ({ topic, value: 'x', partition: index % 16 })));
  async function finish(name: string, count: number): Promise<void> {
    await using worker = client.queue({ queue: name, topics: name });
    for (let done = 0; done < count; )
      for (const message of await worker.receive({ messagesMax: count - done })) await message.ack().then(() => done++);
  }
  const unfinishedIn = async (name: string): Promise<number> => {
    const { ready, leased } = await until(() => admin.queues.describe(name), { retryErrors: true });
    return ready + leased;
  };
  for (const name of ['orders', 'other']) {
    await admin.createTopic(name, { partitions: 16 });
    await send(name);
    await finish(name, 10);
  }
  await client.schedule({ topic: 'orders', value: 'later' }, { delayMs: '1d' });

  // The delays spread the crashes over the suspension, the merge and its end.
  for (const delayMs of [50, 200, 600]) {
    const { manifest } = await createBackup(target, run);
    await admin.deleteTopic('orders');
    const stop = new AbortController();
    let crashed: Promise<unknown> | undefined;
    const crash = async (): Promise<void> => {
      await sleep(delayMs);
      await Promise.all([1, 2, 3].map((node) => cluster.kill(node)));
      stop.abort();
      await Promise.all([1, 2, 3].map((node) => cluster.restart(node)));
    };
    const watch = (request: Request): void => {
      if (request.call === 'restore' && request.action === 'adopt') crashed ??= crash();
    };
    const choice = { topics: ['orders'] };
    await Promise.allSettled([
      restoreTopics(target, manifest, { ...runOf(client, watch), signal: stop.signal }, choice),
    ]);
    await crashed;
    t.is(await unfinishedIn('other'), 22);
    await restoreTopics(target, manifest, run, choice);
    t.is(await unfinishedIn('orders'), 22);
    t.is((await admin.scheduled.list({ topic: 'orders' })).length, 1);
  }
  await finish('orders', 22);
  t.is(await unfinishedIn('orders'), 0);
});
