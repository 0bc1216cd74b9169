/** A group of the JavaScript client skips no stored message, whereas a Kafka group follows Kafka's rules. Simulated time. */
import anyTest from 'ava';
import { id } from '../../../../src/model/ids.ts';
import type { Topic } from '../../../../src/model/topics/topic.ts';
import { scanAfterAMonth, unsetOffsetRetention } from '../../../support/waits/group-expiry.ts';
import { advance, call, cluster, createTopic, RemotingClient } from '../../../support/waits/rocketmq-cluster.ts';

const test = anyTest.serial;
const RETENTION_MS = 4_000;
const UPDATE_OFFSET = 15;

const changes = [{ key: 'groups.offsetRetentionMs', value: String(RETENTION_MS) }];
call({ call: 'alterSettings', changes, validateOnly: false });
advance(1_000);

/** Joins, commits an offset in the first partition, and leaves. Only Kafka's members have no session timeout of their own. */
function visit(group: string, { id: topic, name }: Topic, offset: number, client: 'native' | 'kafka' = 'native'): void {
  const beat = { call: 'heartbeat', group, member: 'one', waitMs: 0 } as const;
  const session = client === 'native' && { sessionMs: 45_000 };
  const { epoch } = call({ ...beat, epoch: 0, topics: [name], owned: [], ...session });
  call({ call: 'commit', group, member: 'one', epoch, offsets: [{ topic, partition: id(0), offset: id(offset) }] });
  call({ ...beat, epoch: -1 });
}

const offsetsOf = (group: string): string[] =>
  call({ call: 'committed', group }).parts.map(({ partition, offset }) => `${partition}:${offset}`);

function restartCoordinators(): void {
  for (const { router } of cluster.nodes.flatMap(({ shards }) => shards))
    for (const cell of [...router.cells.values()])
      if (cell.context !== null && cell.name.startsWith('coordinator/'))
        cell.crashed(new Error('injected crash'), 'injected');
  advance(2_000);
}

test('an idle group keeps its offsets for as long as it has unread messages that are stored', (t) => {
  const topic = createTopic('idle');
  new RemotingClient('idle').send('idle', 'unread')();
  visit('behind', topic, 0);
  visit('finished', topic, 1);
  visit('kafka', topic, 0, 'kafka');
  visit('taken-over', topic, 0);
  visit('taken-over', topic, 0, 'kafka');
  restartCoordinators();
  advance(4 * RETENTION_MS);
  t.deepEqual(['behind', 'finished', 'kafka', 'taken-over'].map(offsetsOf), [['0:0'], [], [], []]);
  call({ call: 'alterTopic', name: 'idle', settings: { retentionMs: 1 } });
  advance(4 * RETENTION_MS);
  t.deepEqual(offsetsOf('behind'), []);
});

test('an added partition starts at its beginning, and one that the group found does not', (t) => {
  const topic = createTopic('growing');
  call({ call: 'alterTopic', name: 'growing', partitions: 2, settings: {} });
  advance();
  visit('native', topic, 0);
  visit('stock', topic, 0, 'kafka');
  call({ call: 'alterTopic', name: 'growing', partitions: 4, settings: {} });
  advance();
  t.deepEqual(['native', 'stock'].map(offsetsOf), [['0:0', '2:0', '3:0'], ['0:0']]);
});

test("without a chosen retention only Kafka's groups expire, also if the others have read everything", (t) => {
  const topic = createTopic('quiet');
  unsetOffsetRetention();
  visit('monthly', topic, 0);
  visit('subscribed', topic, 0, 'kafka');
  new RemotingClient('pull').request(UPDATE_OFFSET, {
    consumerGroup: 'pull',
    topic: 'quiet',
    queueId: 0,
    commitOffset: 0,
  })();
  restartCoordinators();
  scanAfterAMonth();
  t.deepEqual(['monthly', 'pull', 'subscribed'].map(offsetsOf), [['0:0'], ['0:0'], []]);
});
