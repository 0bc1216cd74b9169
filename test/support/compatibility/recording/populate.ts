/** Fills a node with topics, a compacted log, groups, transactions, configs and a quota. */
import { equal } from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../../src/client/index.ts';
import { alterClientQuotas } from '../../../../src/protocols/kafka/calls/alter-client-quotas.ts';
import { consumerGroupHeartbeat } from '../../../../src/protocols/kafka/calls/consumer-group-heartbeat.ts';
import { deleteRecords } from '../../../../src/protocols/kafka/calls/delete-records.ts';
import { offsetCommit } from '../../../../src/protocols/kafka/calls/offset-commit.ts';
import { txnOffsetCommit } from '../../../../src/protocols/kafka/calls/txn-offset-commit.ts';
import { alter, operations, resources } from '../../kafka/config-requests.ts';
import { commitRequest, heartbeatRequest, member } from '../../kafka/group-requests.ts';
import { append, batch, fetched } from '../../kafka/requests.ts';
import { finish, open, write } from '../../kafka/transaction-requests.ts';
import { Wire } from '../../kafka/wire.ts';
import type { TestNode } from '../../node.ts';

export async function populate(node: TestNode): Promise<void> {
  let wire = await Wire.connect(node.kafkaPort);
  await storeRecords(node, wire);
  await transact(wire, 'committed', 2, true);
  await transact(wire, 'aborted', 3, false);
  // A clean restart moves the data so far into segments and snapshots. Later writes need journal replay.
  wire.end();
  await node.stop();
  await node.startAgain();
  wire = await Wire.connect(node.kafkaPort);
  await storeConfigs(wire);
  for (const groupId of ['classic', 'consumer'])
    await wire.request(offsetCommit, 9, commitRequest('orders', 1, { groupId }));
  await member(wire, 'classic', 'orders');
  const subscription = { memberId: 'member', instanceId: 'instance', subscribedTopicNames: ['orders'] };
  await wire.request(consumerGroupHeartbeat, 1, heartbeatRequest('consumer', subscription));
  await transact(wire, 'unfinished', 4, null);
  equal((await append(wire, 'orders', batch({ values: ['last before the kill'] })))?.errorCode, 0);
  wire.end();
}

async function storeRecords(node: TestNode, wire: Wire): Promise<void> {
  const client = await connect({ server: node.server });
  const admin = client.admin();
  await admin.createTopic('orders', { partitions: 2 });
  for (const name of ['payments', 'deleted']) await admin.createTopic(name, { partitions: 1 });
  await admin.deleteTopic('deleted');
  await admin.createTopic('compacted', {
    partitions: 1,
    settings: { cleanup: 'compact', segmentMs: 1_000, dirtyRatioMin: 0 },
  });
  for (const compression of ['none', 'gzip', 'snappy', 'lz4', 'zstd'] as const)
    await client
      .producer({ compression })
      .send({ topic: 'orders', partition: 0, key: compression, value: 'order '.repeat(50), headers: [['trace', '1']] });
  const producer = client.producer();
  for (const value of ['stale', 'latest'])
    for (const key of ['a', 'b']) await producer.send({ topic: 'compacted', key, value });
  await client.close();
  const topics = [{ name: 'orders', partitions: [{ partitionIndex: 0, offset: 1 }] }];
  await wire.request(deleteRecords, 2, { topics, timeoutMs: 60_000 });
  for (let polls = 0; polls < 300; polls++) {
    const { parts } = await fetched(wire, 'compacted', [{ partition: 0, fetchOffset: 0 }]);
    if (!Buffer.from(parts[0]?.records ?? []).includes('stale')) return;
    await sleep(200);
  }
  throw new Error('timed out waiting for compaction');
}

/** Writes a record and a group offset in a transaction. If `commit` is null, the transaction stays open. */
async function transact(wire: Wire, transactionalId: string, offset: number, commit: boolean | null): Promise<void> {
  const producer = await open(wire, transactionalId);
  equal(await write(wire, 'payments', producer, 0, [transactionalId]), 0);
  await wire.request(txnOffsetCommit, 5, {
    ...commitRequest('orders', offset, { groupId: 'billing' }),
    ...producer,
    transactionalId,
  });
  if (commit !== null) equal((await finish(wire, producer, commit))?.errorCode, 0);
}

async function storeConfigs(wire: Wire): Promise<void> {
  equal(await alter(wire, resources.NODE, '', ['message.max.bytes', operations.SET, '500000']), 0);
  equal(await alter(wire, resources.GROUP, 'consumer', ['consumer.session.timeout.ms', operations.SET, '60000']), 0);
  const entity = [{ entityType: 'client-id', entityName: 'limited' }];
  const ops = ['producer_byte_rate', 'consumer_byte_rate', 'request_percentage'].map((key) => ({
    key,
    value: 50,
    remove: false,
  }));
  await wire.request(alterClientQuotas, 1, { entries: [{ entity, ops }], validateOnly: false });
}
