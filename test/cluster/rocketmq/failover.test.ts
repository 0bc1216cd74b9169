/** RocketMQ's state in a cluster that loses a node. */
import test from 'ava';
import { hostHex } from '../../../src/protocols/rocketmq/names.ts';
import { bodiesOf, type Header, messagesOf, Remoting } from '../../support/rocketmq-wire.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

test('members, locks, offsets, leases and replies span a cluster and survive the loss of a node', async (t) => {
  const cluster = await startCluster({ settings: { 'rocketmq.port': 0 } });
  t.teardown(() => cluster.stop());
  const via = (id: number) => Remoting.open(cluster.node(id).settings['rocketmq.port'] ?? 0);
  const retried = (request: () => ReturnType<Remoting['request']>) =>
    until(() => request().then((response) => (response.code === 0 ? response : null)));
  const [a, b] = [await via(1), await via(2)];
  // Enough groups that node 3 coordinates some of them.
  const topics = [...'abcdef'];
  const handles = new Map<string, string>();
  for (const topic of topics) {
    await retried(() => a.send(topic, 'before', { REPLY_TO_CLIENT: 'a' }));
    await Promise.all([retried(() => a.join(topic, 'a')), retried(() => b.join(topic, 'b'))]);
    await retried(() => a.request(15, { consumerGroup: 'offsets', topic, queueId: 0, commitOffset: 1 }));
    handles.set(topic, messagesOf(await retried(() => b.pop(topic)))[0]?.properties.get('POP_CK') ?? '');
    t.true(await a.lock(topic, 'a'));
  }
  let endedPolls = 0;
  const poller = await via(2);
  for (const topic of topics)
    poller.pop(topic).then(
      () => endedPolls++,
      (error) => t.log(error),
    );
  const brokersOf = async (client: Remoting, topic: string): Promise<string[]> =>
    JSON.parse(String((await client.request(105, { topic })).body)).brokerDatas.map(
      ({ brokerName }: Header) => brokerName,
    );
  t.deepEqual(await brokersOf(a, 'a'), ['callboard', 'callboard-2', 'callboard-3']);
  t.deepEqual(await brokersOf(b, '%RETRY%a'), ['callboard', ...new Array(10).fill('callboard-1'), 'callboard-3']);
  const tool = await via(3);
  t.deepEqual([await brokersOf(tool, 'a'), await brokersOf(tool, '%RETRY%a')], [['callboard'], ['callboard']]);
  // The first consumer of a group asks before it joins, and again while it joins.
  t.is((await brokersOf(b, '%RETRY%new')).length, 12);
  t.is((await Promise.all([brokersOf(b, '%RETRY%new'), b.join('new', 'b')]))[0].length, 12);
  // Tools compare the host in a message with the broker's address, and get the two from different nodes.
  const first = `127.0.0.1:${cluster.node(1).settings['rocketmq.port']}`;
  const offsetId = (await retried(() => b.send('tracked', 'tracked'))).fields.text('msgId');
  const viewed = await tool.request(33, { offset: String(BigInt(`0x${offsetId.slice(16)}`)) });
  const { brokerAddrTable } = JSON.parse(String((await tool.request(106)).body));
  t.is(brokerAddrTable.callboard.brokerAddrs[0], first);
  t.is(offsetId.slice(0, 16), hostHex(first));
  t.true(Buffer.from(viewed.body).includes(Buffer.from(offsetId.slice(0, 16), 'hex')));
  const asking = tool.request(307, { consumerGroup: 'a', clientId: 'b' });
  b.respond(await until(() => b.pushed.find(({ code }) => code === 307)), { body: Buffer.from('status') });
  t.is(String((await asking).body), 'status');
  t.is((await brokersOf(b, 'DefaultCluster_REPLY_TOPIC')).length, 3);
  // A requester sends through several nodes, and is registered by the last of its connections.
  const requester = await via(1);
  for (const client of [requester, tool]) await retried(() => client.send('tracked', 'x', { REPLY_TO_CLIENT: 'r' }));
  await cluster.kill(3);
  await until(async () => (await brokersOf(a, 'a')).length === 2);
  // A long poll that has lost one of its queues ends early.
  await until(() => endedPolls > 0, { timeoutMs: 30_000 });
  for (const [topic, extraInfo] of handles) {
    await until(async () => (await b.members(topic)) === 'a,b');
    t.false(await b.lock(topic, 'b'));
    await retried(() => a.request(200_051, { consumerGroup: topic, topic, extraInfo }));
    await retried(() => a.send(topic, 'after'));
    const offset = (await retried(() => b.request(14, { consumerGroup: 'offsets', topic, queueId: 0 }))).fields.count(
      'offset',
    );
    t.deepEqual(bodiesOf(await retried(() => b.pull(topic, offset))), ['after']);
  }
  await retried(() => b.request(324, { properties: 'REPLY_TO_CLIENT\u0001r' }, 'reply'));
  await until(() => requester.pushed.some(({ code }) => code === 326));
  await retried(() => b.request(324, { properties: 'REPLY_TO_CLIENT\u0001a' }, 'reply'));
  t.is(String((await until(() => a.pushed.find(({ code }) => code === 326))).body), 'reply');
});
