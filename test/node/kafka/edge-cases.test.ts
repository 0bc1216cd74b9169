/** Kafka behaviour that clients and tools rely on: fetch limits, extreme int64 values, broker configs and SASL errors. */
import test from 'ava';
import { addOffsetsToTxn } from '../../../src/protocols/kafka/calls/add-offsets-to-txn.ts';
import { alterReplicaLogDirs } from '../../../src/protocols/kafka/calls/alter-replica-log-dirs.ts';
import { deleteRecords } from '../../../src/protocols/kafka/calls/delete-records.ts';
import { describeLogDirs } from '../../../src/protocols/kafka/calls/describe-log-dirs.ts';
import { endTxn } from '../../../src/protocols/kafka/calls/end-txn.ts';
import { initProducerId } from '../../../src/protocols/kafka/calls/init-producer-id.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { listTransactions } from '../../../src/protocols/kafka/calls/list-transactions.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { txnOffsetCommit } from '../../../src/protocols/kafka/calls/txn-offset-commit.ts';
import { writeTxnMarkers } from '../../../src/protocols/kafka/calls/write-txn-markers.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { configValues, resources } from '../../support/kafka/config-requests.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { append, batch, fetched, newTopic, produceRequest } from '../../support/kafka/requests.ts';

const fixture = inProcessNode();
const small = batch();
const large = batch({ values: ['x'.repeat(10_000)] });

test('a second batch never exceeds partition_max_bytes', async (t) => {
  const wire = await fixture.wire(t);
  const topic = await newTopic(wire);
  for (const records of [small, large]) await append(wire, topic, records);
  for (const minBytes of [1, 5_000])
    for (const [fetchOffset, expected] of [small, large].entries()) {
      const { parts } = await fetched(wire, topic, [{ partition: 0, fetchOffset, partitionMaxBytes: 512 }], {
        minBytes,
      });
      t.is(parts[0]?.records?.length, expected.length);
    }
});

test('only one partition per response exceeds partition_max_bytes, and none starves', async (t) => {
  const wire = await fixture.wire(t);
  const topic = await newTopic(wire, 3);
  const positions = [0, 1, 2].map((partition) => ({ partition, fetchOffset: 0, partitionMaxBytes: 512 }));
  for (let count = 0; count < 18; count++) await wire.request(produce, 9, produceRequest(topic, large, count % 3));
  for (let round = 0; round < 6; round++) {
    const filled = (await fetched(wire, topic, positions)).parts.filter(({ records }) => records?.length);
    t.deepEqual(
      filled.map(({ records }) => records?.length),
      [large.length],
    );
    for (const position of positions) if (position.partition === filled[0]?.partitionIndex) position.fetchOffset++;
  }
  t.deepEqual(
    positions.map(({ fetchOffset }) => fetchOffset),
    [2, 2, 2],
  );
});

for (const value of [2 ** 53, 2 ** 63 - 1024, -(2 ** 63)])
  test(`requests with the int64 ${BigInt(value)} get a response`, async (t) => {
    const wire = await fixture.wire(t);
    const name = await newTopic(wire);
    await append(wire, name, small);
    const outOfRange = [{ errorCode: errors.OFFSET_OUT_OF_RANGE }];
    t.like((await fetched(wire, name, [{ partition: 0, fetchOffset: value }])).parts, outOfRange);
    const partition = {
      partitionIndex: 0,
      offset: value,
      timestamp: value,
      committedOffset: BigInt(value) + 1n,
      committedMetadata: null,
    };
    const topics = [{ name, topicId: NO_UUID, partitions: [partition], partitionIndexes: [0] }];
    t.like((await wire.request(deleteRecords, 2, { topics, timeoutMs: 60_000 }))?.topics[0]?.partitions, outOfRange);
    t.truthy(await wire.request(listOffsets, 7, { replicaId: -1, isolationLevel: 0, topics }));
    const commit = await wire.request(offsetCommit, 4, { groupId: name, memberId: '', retentionTimeMs: value, topics });
    t.is(commit?.topics[0]?.partitions[0]?.errorCode, errors.NONE);
    const committed = await wire.request(offsetFetch, 7, { groupId: name, topics });
    t.is(committed?.topics[0]?.partitions[0]?.committedOffset, BigInt(value) + 1n);
    const producer = { transactionalId: name, producerId: value, producerEpoch: 0, groupId: name };
    t.is((await wire.request(addOffsetsToTxn, 3, producer))?.errorCode, errors.INVALID_PRODUCER_ID_MAPPING);
    t.is(
      (await wire.request(endTxn, 3, { ...producer, committed: true }))?.errorCode,
      errors.INVALID_PRODUCER_ID_MAPPING,
    );
    t.truthy(await wire.request(txnOffsetCommit, 3, { ...producer, topics }));
    t.truthy(await wire.request(initProducerId, 4, { ...producer, transactionTimeoutMs: 60_000 }));
    t.truthy(
      await wire.request(listTransactions, 1, { stateFilters: [], producerIdFilters: [value], durationFilter: value }),
    );
    t.truthy(
      await wire.request(writeTxnMarkers, 1, {
        markers: [{ ...producer, transactionResult: false, coordinatorEpoch: 0, topics }],
      }),
    );
    t.like((await fetched(wire, name, [{ partition: 0, fetchOffset: 0 }])).parts, [{ errorCode: errors.NONE }]);
  });

test('broker configs include listeners and session bounds, in the requested order', async (t) => {
  const wire = await fixture.wire(t);
  const url = `PLAINTEXT://127.0.0.1:${fixture.node.kafka?.port}`;
  const expected = Object.entries({
    'group.max.session.timeout.ms': '1800000',
    listeners: url,
    'group.min.session.timeout.ms': '6000',
    'advertised.listeners': url,
  });
  const configs = await configValues(wire, resources.NODE, '1', ['unknown', ...expected.map(([name]) => name)]);
  t.deepEqual(Object.entries(configs ?? {}), expected);
});

test('AlterReplicaLogDirs accepts only the directory in log.dirs', async (t) => {
  const wire = await fixture.wire(t);
  const name = await newTopic(wire);
  const logDir = (await wire.request(describeLogDirs, 4, { topics: [] }))?.results[0]?.logDir ?? '';
  t.like(await configValues(wire, resources.NODE, '1'), { 'log.dirs': logDir });
  for (const [path, partition, errorCode] of [
    [logDir, 0, errors.NONE],
    [logDir, 1, errors.REPLICA_NOT_AVAILABLE],
    ['/other', 0, errors.LOG_DIR_NOT_FOUND],
  ] as const) {
    const response = await wire.request(alterReplicaLogDirs, 2, {
      dirs: [{ path, topics: [{ name, partitions: [partition] }] }],
    });
    t.deepEqual(response?.results, [{ topicName: name, partitions: [{ partitionIndex: partition, errorCode }] }]);
  }
});

test('SASL requests get ILLEGAL_SASL_STATE', async (t) => {
  const wire = await fixture.wire(t);
  const expected = { errorCode: errors.ILLEGAL_SASL_STATE };
  for (const version of [0, 1]) t.like(await wire.request(saslHandshake, version, { mechanism: 'PLAIN' }), expected);
  t.like(await wire.request(saslAuthenticate, 2, { authBytes: new Uint8Array(0) }), expected);
});
