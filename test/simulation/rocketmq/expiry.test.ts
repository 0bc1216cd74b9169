/** A RocketMQ group's offsets and POP queues expire, but never while it has a consumer or unread messages. */
import anyTest from 'ava';
import { bodiesOf } from '../../support/rocketmq-wire.ts';
import { scanAfterAMonth, unsetOffsetRetention } from '../../support/waits/group-expiry.ts';
import { advance, call, cluster, createTopic, RemotingClient } from '../../support/waits/rocketmq-cluster.ts';

const test = anyTest.serial;
const RETENTION_MS = 10_000;
const UPDATE_OFFSET = 15;

call({
  call: 'alterSettings',
  changes: [{ key: 'groups.offsetRetentionMs', value: String(RETENTION_MS) }],
  validateOnly: false,
});
advance(1_000);

const queuesOf = (name: string): number => call({ call: 'listQueues', name }).queues.length;

/** A topic with four partitions, from which a group of the same name has popped a message and then finished it. */
function popped(name: string): RemotingClient {
  createTopic(name);
  call({ call: 'alterTopic', name, partitions: 4, settings: {} });
  advance();
  const client = new RemotingClient(name);
  client.send(name, 'first')();
  bodiesOf(client.pop(name)());
  client.request(UPDATE_OFFSET, { consumerGroup: name, topic: name, queueId: 0, commitOffset: 1 })();
  return client;
}

function replaceCoordinators(kind = 'queue-coordinator/'): void {
  for (const { router } of cluster.nodes.flatMap(({ shards }) => shards))
    for (const cell of [...router.cells.values()])
      if (cell.context !== null && cell.name.startsWith(kind)) cell.crashed(new Error('injected crash'), 'injected');
}

test('an abandoned group expires although its coordinators keep failing, and those with consumers do not', (t) => {
  const names = ['abandoned', 'joined', 'visiting', 'paused'];
  const [, joined] = names.map((name) => {
    const client = popped(name);
    if (name !== 'joined') client.connection.close();
    return client;
  });
  joined?.join('joined')();
  call({ call: 'limitGroup', group: 'paused', paused: true });
  advance(0.8 * RETENTION_MS);
  t.deepEqual(names.map(queuesOf), [4, 4, 4, 4]);
  for (let round = 0; round < 3; round++) {
    const visitor = new RemotingClient('visiting');
    visitor.pop('visiting', { queueId: 1, pollTime: 0 })();
    visitor.connection.close();
    advance();
    replaceCoordinators();
    advance(0.7 * RETENTION_MS);
  }
  t.deepEqual(names.map(queuesOf), [0, 4, 4, 4]);
});

test('an idle group keeps its offsets and all its queues for as long as it has unread messages that are stored', (t) => {
  for (const name of ['behind', 'finished']) {
    const client = popped(name);
    client.request(UPDATE_OFFSET, { consumerGroup: `${name}-pull`, topic: name, queueId: 0, commitOffset: 1 })();
    if (name === 'behind') client.send(name, 'unread')();
    client.connection.close();
  }
  const positionsOf = (name: string): number[] => [
    call({ call: 'committed', group: `${name}-pull` }).parts.length,
    queuesOf(name),
  ];
  advance();
  replaceCoordinators('coordinator/');
  advance(3 * RETENTION_MS);
  t.deepEqual(positionsOf('behind'), [1, 4]);
  t.deepEqual(positionsOf('finished'), [0, 0]);
  call({ call: 'alterTopic', name: 'behind', settings: { retentionMs: 1 } });
  advance(4 * RETENTION_MS);
  t.deepEqual(positionsOf('behind'), [0, 0]);
});

test('without a chosen retention, a group that has finished everything keeps its queues', (t) => {
  unsetOffsetRetention();
  popped('monthly').connection.close();
  scanAfterAMonth();
  t.is(queuesOf('monthly'), 4);
});
