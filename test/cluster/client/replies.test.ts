/** Requests stay pending on three nodes while their mailboxes move, and while a node is killed. */
import test from 'ava';
import { connect } from '../../../src/client/index.ts';
import { findCoordinator } from '../../../src/protocols/kafka/calls/find-coordinator.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

// The wait for slots must not count toward the test's timeout.
const cluster = await startCluster();

test('mailboxes follow their leaders, and a former leader hands its replies over', async (t) => {
  t.timeout(120_000);
  const client = await connect(cluster.servers, { onStatus() {} });
  t.teardown(async () => {
    await Promise.allSettled([client.close({ signal: AbortSignal.abort() })]);
    await cluster.stop();
  });
  const admin = client.admin();
  /** A mailbox is on the same node as a group of its name. */
  const leaderOf = async (mailbox: string): Promise<number> => {
    const wire = await Wire.connect(Number(cluster.node(1).broker.split(':')[1]));
    const found = await wire.request(findCoordinator, 0, { key: mailbox } as never).finally(() => wire.end());
    return Math.max(0, found?.nodeId ?? 0);
  };

  // A reply for a caller that is between two polls.
  const poll = { call: 'takeReplies', name: 'work.reply', secret: 's'.repeat(16), receipt: 0, waitMs: 0 } as const;
  const { mailbox } = await client.call(poll);
  const messages = [{ key: null, value: Buffer.from('held'), headers: [] }];
  await client.call({ call: 'sendReplies', name: poll.name, mailbox, messages });
  const take = async () =>
    String(Buffer.from((await client.call({ ...poll, waitMs: 10_000 })).messages[0]?.value ?? ''));

  let gate = Promise.withResolvers<void>();
  let latestMailbox = '';
  await admin.createTopic('work', { partitions: 1 });
  void client.respond({ queue: 'work', topics: 'work', onError() {} }, async (request) => {
    latestMailbox = request.header('reply-mailbox') ?? '';
    await gate.promise;
    return request.value;
  });
  const requestDuring = async (value: string, disturb: (leader: number) => Promise<void>) => {
    [gate, latestMailbox] = [Promise.withResolvers(), ''];
    const replying = client.request({ topic: 'work', value }, { timeoutMs: 60_000 });
    await disturb(await leaderOf(await until(() => latestMailbox)));
    gate.resolve();
    t.like(await replying, { value: Buffer.from(value), offset: -1 });
  };
  const moveOff = async (leader: number, id: string) => {
    await admin.drainNode(leader);
    await until(async () => ![0, leader].includes(await leaderOf(id)));
    await admin.drainNode(leader, { cancel: true });
  };

  await moveOff(await leaderOf(mailbox), mailbox);
  t.is(await take(), 'held');
  const stopped = await leaderOf(mailbox);
  await cluster.node(stopped).stop();
  t.is(await take(), 'held');
  await cluster.restart(stopped);
  await cluster.node(stopped).inSync();

  await requestDuring('moved', (leader) => moveOff(leader, latestMailbox));
  await requestDuring('killed', (leader) => cluster.kill(leader));
});
