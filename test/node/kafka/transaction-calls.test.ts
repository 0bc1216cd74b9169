/** Raw requests for transaction versions 1 and 2 (KIP-890): fencing, delayed requests and isolation. */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { writeInt16, writeInt32 } from '../../../src/base/bytes.ts';
import { connect } from '../../../src/client/index.ts';
import { WAIT_MS_MAX } from '../../../src/model/limits.ts';
import { addOffsetsToTxn } from '../../../src/protocols/kafka/calls/add-offsets-to-txn.ts';
import { addPartitionsToTxn } from '../../../src/protocols/kafka/calls/add-partitions-to-txn.ts';
import { apiVersions } from '../../../src/protocols/kafka/calls/api-versions.ts';
import { deleteRecords } from '../../../src/protocols/kafka/calls/delete-records.ts';
import { describeTransactions } from '../../../src/protocols/kafka/calls/describe-transactions.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { findCoordinator } from '../../../src/protocols/kafka/calls/find-coordinator.ts';
import { initProducerId } from '../../../src/protocols/kafka/calls/init-producer-id.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { offsetFetch } from '../../../src/protocols/kafka/calls/offset-fetch.ts';
import { offsetForLeaderEpoch } from '../../../src/protocols/kafka/calls/offset-for-leader-epoch.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { txnOffsetCommit } from '../../../src/protocols/kafka/calls/txn-offset-commit.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { batch, fetchRequest, leaderEpochOf, newTopic, produceRequest } from '../../support/kafka/requests.ts';
import {
  finish,
  join,
  newId,
  open,
  read,
  records,
  type Writer,
  write,
} from '../../support/kafka/transaction-requests.ts';
import type { Wire } from '../../support/kafka/wire.ts';
import { until } from '../../support/until.ts';

const own = inProcessNode();
const { wire } = own;

/** Opens a connection with a later opening time, in milliseconds, than all earlier ones. */
async function laterWire(t: Parameters<typeof wire>[0]): Promise<Wire> {
  await new Promise((resolve) => setTimeout(resolve, 5));
  return wire(t);
}

async function latest(by: Wire, name: string, isolationLevel: number): Promise<number | undefined> {
  const partitions = [{ partitionIndex: 0, timestamp: -1 }];
  const answer = await by.request(listOffsets, 7, { replicaId: -1, isolationLevel, topics: [{ name, partitions }] });
  return answer?.topics[0]?.partitions[0]?.offset;
}

test('the node advertises the transaction and group features and is the transaction coordinator', async (t) => {
  const client = await wire(t);
  const software = { clientSoftwareName: 'test', clientSoftwareVersion: '1' };
  for (const version of [3, 4]) {
    const answer = await client.request(apiVersions, version, software);
    t.deepEqual(answer?.finalizedFeatures, [
      { name: 'group.version', maxVersionLevel: 1, minVersionLevel: 1 },
      { name: 'share.version', maxVersionLevel: 1, minVersionLevel: 1 },
      { name: 'transaction.version', maxVersionLevel: 2, minVersionLevel: 2 },
    ]);
    t.is(answer?.supportedFeatures[0]?.minVersion, version === 3 ? 1 : 0);
  }
  const found = await client.request(findCoordinator, 4, { keyType: 1, coordinatorKeys: ['any id'] });
  t.like(found?.coordinators[0], { errorCode: errors.NONE, port: own.node.kafka?.port });
});

test('transaction version 1: a partition must be added before it is written to', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  let end = 0;
  for (let version = 0; version <= 5; version++) {
    const who = await open(client, newId(), version);
    t.is(
      await write(client, topic, who, 0, ['early'], 11),
      errors.TRANSACTION_ABORTABLE,
      'the partition has not been added',
    );
    t.is(
      await write(client, topic, who, 0, ['early'], 9),
      errors.INVALID_TXN_STATE,
      'the error code for older versions',
    );
    t.deepEqual(await join(client, topic, who, version), [errors.NONE]);
    t.is(await write(client, topic, who, 0, ['one', 'two'], 11), errors.NONE);
    t.like(await read(client, topic, 1, end), { offsets: [], stable: end });
    const commit = version % 2 === 0;
    t.is((await finish(client, who, commit, Math.min(version, 4)))?.errorCode, errors.NONE);
    t.deepEqual(await read(client, topic, 1, end), {
      offsets: [end, end + 2],
      stable: end + 3,
      end: end + 3,
      aborted: commit ? [] : [[who.producerId, end]],
    });
    end += 3;
  }
});

test('a batched AddPartitionsToTxn returns a result per transaction, also with verifyOnly', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const all = [await open(client), await open(client)];
  const ask = async (verifyOnly: boolean) => {
    const topics = [{ name: topic, partitions: [0] }];
    const transactions = all.map(({ id: transactionalId, ...who }) => ({
      ...who,
      transactionalId,
      verifyOnly,
      topics,
    }));
    const answer = await client.request(addPartitionsToTxn, 5, { transactions });
    return answer?.resultsByTransaction.map(({ transactionalId, topicResults }) => [
      transactionalId,
      topicResults[0]?.resultsByPartition[0]?.partitionErrorCode,
    ]);
  };
  const each = (error: number) => all.map(({ id }) => [id, error]);
  t.deepEqual(await ask(true), each(errors.TRANSACTION_ABORTABLE));
  t.deepEqual(await ask(false), each(errors.NONE));
  t.deepEqual(await ask(true), each(errors.NONE));
});

test('transaction version 1: a delayed request on an abandoned connection has no effect', async (t) => {
  const old = await wire(t);
  const topic = await newTopic(old, 2);
  const who = await open(old);
  t.deepEqual(await join(old, topic, who), [errors.NONE]);
  t.is(await write(old, topic, who, 0, ['one'], 11), errors.NONE);
  const client = await laterWire(t);
  t.is((await finish(client, who, true, 4))?.errorCode, errors.NONE, 'a new connection is served at once');
  t.deepEqual(
    await join(old, topic, who, 3, [1]),
    [errors.CONCURRENT_TRANSACTIONS],
    'it would start the next transaction',
  );
  t.deepEqual(await join(client, topic, who), [errors.NONE]);
  t.is(await write(client, topic, who, 1, ['two'], 11), errors.NONE);
  const late = await laterWire(t);
  t.deepEqual(await join(late, topic, who, 3, [1]), [errors.NONE], 'the newest connection is trusted');
  t.is((await finish(client, who, true, 4))?.errorCode, errors.COORDINATOR_LOAD_IN_PROGRESS);
  t.like(await read(late, topic, 1), { offsets: [0, 1], stable: 2 });
  t.is((await finish(client, who, true, 4))?.errorCode, errors.NONE, 'a retry shows that the connection is in use');
  t.like(await read(client, topic, 1), { offsets: [0, 1, 2, 3], stable: 4 });
  t.deepEqual(await join(late, topic, who), [errors.NONE]);
  t.is(
    (await finish(client, who, false, 4))?.errorCode,
    errors.NONE,
    'the client now counts as using several connections',
  );
});

test('transaction version 2: Produce adds partitions and EndTxn bumps the epoch', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const who = await open(client);
  t.is(await write(client, topic, who, 0, ['one']), errors.NONE);
  t.is(await write(client, topic, who, 1, ['two']), errors.NONE);
  const ended = await finish(client, who, true);
  t.like(ended, { errorCode: errors.NONE, producerId: who.producerId, producerEpoch: who.producerEpoch + 1 });
  t.deepEqual(await finish(client, who, true), ended, 'a retry gets the same response');
  t.is((await finish(client, who, false))?.errorCode, errors.INVALID_TXN_STATE);
  const next = { ...who, producerEpoch: who.producerEpoch + 1 };
  t.is(await write(client, topic, who, 2, ['late']), errors.INVALID_PRODUCER_EPOCH);
  t.deepEqual(await join(client, topic, who), [errors.PRODUCER_FENCED]);
  t.deepEqual(await join(client, topic, who, 1), [errors.INVALID_PRODUCER_EPOCH], 'the error code for older versions');
  t.is(await write(client, topic, next, 0, ['three']), errors.NONE);
  t.is(await write(client, topic, who, 2, ['late']), errors.INVALID_PRODUCER_EPOCH, 'also during the next transaction');
  t.is((await finish(client, next, false))?.errorCode, errors.NONE);
  t.deepEqual((await read(client, topic, 1)).aborted, [[who.producerId, 3]]);
});

test('a new producer instance fences the old one and aborts its transaction', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const before = await open(client);
  await write(client, topic, before, 0, ['lost']);
  const after = await open(client, before.id);
  t.is(after.producerId, before.producerId);
  t.true(after.producerEpoch > before.producerEpoch);
  t.is(await write(client, topic, before, 1, ['zombie']), errors.INVALID_PRODUCER_EPOCH);
  t.is((await finish(client, before, true))?.errorCode, errors.PRODUCER_FENCED);
  t.is((await finish(client, before, true, 1))?.errorCode, errors.INVALID_PRODUCER_EPOCH);
  t.deepEqual((await read(client, topic, 1)).aborted, [[before.producerId, 0]]);
});

test('InitProducerId with the current epoch bumps it, unless the producer was fenced', async (t) => {
  const client = await wire(t);
  const who = await open(client);
  const goOn = async ({ id: transactionalId, producerId, producerEpoch }: Writer, version = 5) => {
    const asked = { transactionalId, transactionTimeoutMs: 60_000, producerId, producerEpoch };
    const answer = await client.request(initProducerId, version, asked);
    return [answer?.errorCode, answer?.producerId, answer?.producerEpoch];
  };
  const next = [errors.NONE, who.producerId, who.producerEpoch + 1];
  t.deepEqual(await goOn(who), next);
  t.deepEqual(await goOn(who), next, 'a retry gets the same response');
  t.is((await open(client, who.id)).producerEpoch, who.producerEpoch + 2);
  t.deepEqual(await goOn(who), [errors.PRODUCER_FENCED, -1, -1]);
  t.deepEqual(await goOn(who, 3), [errors.INVALID_PRODUCER_EPOCH, -1, -1], 'the error code for older versions');
});

test('a timed-out transaction is aborted and its producer fenced', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const asked = { transactionalId: newId(), transactionTimeoutMs: 200, producerId: -1, producerEpoch: -1 };
  const { producerId = -1, producerEpoch = -1 } = (await client.request(initProducerId, 5, asked)) ?? {};
  const who = { id: asked.transactionalId, producerId, producerEpoch };
  t.is(await write(client, topic, who, 0, ['slow']), errors.NONE);
  // Count polls instead of time, to tolerate a stalled machine.
  for (let look = 0; look < 400 && (await read(client, topic, 1)).stable === 0; look++)
    await new Promise((resolve) => setTimeout(resolve, 25));
  t.deepEqual(await read(client, topic, 1), { offsets: [0, 1], stable: 2, end: 2, aborted: [[producerId, 0]] });
  t.is(await write(client, topic, who, 1, ['too slow']), errors.INVALID_PRODUCER_EPOCH);
  t.is((await finish(client, who, true, 4))?.errorCode, errors.PRODUCER_FENCED);
  t.is(
    (await finish(client, who, true))?.errorCode,
    errors.INVALID_TXN_STATE,
    'under transaction version 2 the producer can still abort',
  );
  t.is((await finish(client, who, false))?.errorCode, errors.NONE);
});

test('read_committed hides open and aborted records from Kafka and native clients', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const [kept, undone, hanging] = [await open(client), await open(client), await open(client)];
  await write(client, topic, kept, 0, ['kept 0']);
  await write(client, topic, undone, 0, ['undone 1']);
  await write(client, topic, kept, 1, ['kept 2']);
  await finish(client, undone, false);
  await finish(client, kept, true);
  await client.request(produce, 9, produceRequest(topic, batch({ values: ['plain 5'] })));
  await write(client, topic, hanging, 0, ['open 6']);
  await client.request(produce, 9, produceRequest(topic, batch({ values: ['plain 7'] })));
  t.deepEqual(await read(client, topic, 1), {
    offsets: [0, 1, 2, 3, 4, 5],
    stable: 6,
    end: 8,
    aborted: [[undone.producerId, 1]],
  });
  t.deepEqual(await read(client, topic, 0), { offsets: [0, 1, 2, 3, 4, 5, 6, 7], stable: 6, end: 8, aborted: null });
  t.deepEqual([await latest(client, topic, 0), await latest(client, topic, 1)], [8, 6]);
  const native = await connect({ server: own.node.native });
  const reader = native.reader({ topic });
  const messages = await reader.poll({ waitMs: 1_000 });
  t.deepEqual(
    messages.map(({ offset, value }) => `${offset} ${value}`),
    ['0 kept 0', '2 kept 2', '5 plain 5'],
  );
  t.is((await reader.ends()).get(0), 6);
  await finish(client, hanging, true);
  const more = await reader.poll({ waitMs: 1_000 });
  t.deepEqual(
    more.map(({ value }) => `${value}`),
    ['open 6', 'plain 7'],
  );
  await native.close();
});

test('OffsetForLeaderEpoch and DeleteRecords ignore the last stable offset', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  t.is(await write(client, topic, await open(client), 0, ['open', 'open']), errors.NONE);
  const leaderEpoch = await leaderEpochOf(topic, client);
  const ofEpoch = [{ partition: 0, currentLeaderEpoch: -1, leaderEpoch }];
  const epoch = await client.request(offsetForLeaderEpoch, 4, {
    replicaId: -1,
    topics: [{ topic, partitions: ofEpoch }],
  });
  t.like(
    epoch?.topics[0]?.partitions[0],
    { errorCode: 0, endOffset: 2 },
    'a lower offset would look like log truncation',
  );
  const topics = [{ name: topic, partitions: [{ partitionIndex: 0, offset: -1 }] }];
  const gone = await client.request(deleteRecords, 2, { topics, timeoutMs: 60_000 });
  t.like(gone?.topics[0]?.partitions[0], { errorCode: 0, lowWatermark: 2 });
});

test('a waiting read_committed fetch completes when the transaction ends', async (t) => {
  const [client, reader] = [await wire(t), await wire(t)];
  const topic = await newTopic(client);
  const who = await open(client);
  await write(client, topic, who, 0, ['one']);
  const request = {
    ...fetchRequest(topic, [{ partition: 0, fetchOffset: 0 }], { maxWaitMs: WAIT_MS_MAX }),
    isolationLevel: 1,
  };
  const waiting = reader.request(fetch, 12, request);
  await finish(client, who, true);
  t.is((await waiting)?.responses[0]?.partitions[0]?.lastStableOffset, 2);
});

for (const [kind, sessionEpoch] of Object.entries({ full: -1, incremental: 0 }))
  test(`${kind} fetches that wait behind an open transaction follow the high watermark`, async (t) => {
    const [client, reader] = [await wire(t), await wire(t)];
    const topic = await newTopic(client);
    const session = { sessionId: 0, sessionEpoch };
    const poll = async () => {
      const positions = session.sessionEpoch > 0 ? [] : [{ partition: 0, fetchOffset: 0 }];
      const request = { ...fetchRequest(topic, positions, { ...session, maxWaitMs: 50 }), isolationLevel: 1 };
      const response = await reader.request(fetch, 12, request);
      session.sessionId = response?.sessionId ?? 0;
      if (session.sessionId !== 0) session.sessionEpoch++;
      return response?.responses[0]?.partitions[0];
    };
    t.like(await poll(), { highWatermark: 0 });
    const who = await open(client);
    for (const sequence of [0, 1]) {
      await write(client, topic, who, sequence, ['open']);
      await until('the fetch reports the write', async () => {
        const part = await poll();
        return part?.highWatermark === sequence + 1 && part.lastStableOffset === 0;
      });
    }
    if (kind === 'incremental') t.is(await poll(), undefined, 'an unchanged partition is left out');
    await finish(client, who, false);
  });

const place = (name: string, committedOffset: number) => [
  { name, topicId: NO_UUID, partitions: [{ partitionIndex: 0, committedOffset, committedMetadata: '' }] },
];
async function committed(by: Wire, groupId: string, topic: string, requireStable: boolean) {
  const topics = [{ name: topic, topicId: NO_UUID, partitionIndexes: [0] }];
  const groups = [{ groupId, memberId: null, memberEpoch: -1, topics }];
  const part = (await by.request(offsetFetch, 9, { groups, requireStable }))?.groups[0]?.topics[0]?.partitions[0];
  return part?.errorCode === errors.NONE ? part.committedOffset : part?.errorCode;
}

test('offsets are committed with their transaction, or not at all', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const groupId = 'billing';
  const who = await open(client);
  const { id: transactionalId, producerId, producerEpoch } = who;
  const asked = { transactionalId, groupId, producerId, topics: place(topic, 5) };
  const commit = async (epoch: number, version: number) => {
    const answer = await client.request(txnOffsetCommit, version, { ...asked, producerEpoch: epoch });
    return answer?.topics[0]?.partitions[0]?.errorCode;
  };
  t.is(await commit(producerEpoch, 4), errors.TRANSACTION_ABORTABLE, 'the group has not been added');
  t.is(await commit(producerEpoch, 3), errors.INVALID_TXN_STATE, 'the error code for older versions');
  const joined = await client.request(addOffsetsToTxn, 3, { transactionalId, producerId, producerEpoch, groupId });
  t.is(joined?.errorCode, errors.NONE);
  t.is(await commit(producerEpoch, 3), errors.NONE);
  t.is(await committed(client, groupId, topic, false), -1);
  t.is(await committed(client, groupId, topic, true), errors.UNSTABLE_OFFSET_COMMIT);
  await finish(client, who, false);
  t.is(await committed(client, groupId, topic, true), -1);
  t.is(await commit(producerEpoch, 5), errors.INVALID_PRODUCER_EPOCH, 'the epoch is stale');
  t.is(await commit(producerEpoch + 1, 5), errors.NONE, 'v5 adds the group implicitly');
  t.is(await committed(client, groupId, topic, true), errors.UNSTABLE_OFFSET_COMMIT);
  await finish(client, { ...who, producerEpoch: producerEpoch + 1 }, true);
  t.is(await committed(client, groupId, topic, true), 5);
});

test('a transaction does not undo an offset that was committed after its own', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const groupId = 'overtaking';
  const who = await open(client);
  const { id: transactionalId, producerId, producerEpoch } = who;
  const staged = { transactionalId, groupId, producerId, producerEpoch, topics: place(topic, 10) };
  t.is((await client.request(txnOffsetCommit, 5, staged))?.topics[0]?.partitions[0]?.errorCode, errors.NONE);
  await client.request(offsetCommit, 8, { groupId, memberId: '', topics: place(topic, 20) });
  t.is(await committed(client, groupId, topic, true), errors.UNSTABLE_OFFSET_COMMIT);
  await finish(client, who, true);
  t.is(await committed(client, groupId, topic, true), 20);
});

test('transaction version 1: a delayed offset commit does not enter the next transaction', async (t) => {
  const old = await wire(t);
  const topic = await newTopic(old);
  const groupId = 'late';
  const who = await open(old);
  const { id: transactionalId, producerId, producerEpoch } = who;
  const commit = async (by: Wire, offset: number) => {
    const asked = { transactionalId, groupId, producerId, producerEpoch, topics: place(topic, offset) };
    return (await by.request(txnOffsetCommit, 3, asked))?.topics[0]?.partitions[0]?.errorCode;
  };
  const joinGroup = async (by: Wire) =>
    (await by.request(addOffsetsToTxn, 3, { transactionalId, producerId, producerEpoch, groupId }))?.errorCode;
  t.is(await joinGroup(old), errors.NONE);
  const client = await laterWire(t);
  t.is(await commit(client, 5), errors.NONE, 'a retry on a new connection');
  t.is((await finish(client, who, true, 4))?.errorCode, errors.NONE);
  t.is(await joinGroup(client), errors.NONE);
  t.is(await commit(old, 4), errors.COORDINATOR_LOAD_IN_PROGRESS, "arrives before the next transaction's commit");
  t.is(await commit(client, 6), errors.NONE);
  const late = await laterWire(t);
  t.is(await commit(late, 7), errors.NONE, 'the newest connection is trusted');
  t.is(await commit(client, 6), errors.COORDINATOR_LOAD_IN_PROGRESS, "arrives after the next transaction's commit");
  t.is((await finish(late, who, true, 4))?.errorCode, errors.NONE);
  t.is(await committed(client, groupId, topic, true), 7);
  t.is(await joinGroup(late), errors.NONE);
  t.is(await commit(client, 8), errors.NONE, 'a retry shows that the connection is in use');
});

test('an invalid timeout, an invalid transactional id and a control batch are rejected', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const asked = { producerId: -1, producerEpoch: -1 };
  const init = async (transactionalId: string, transactionTimeoutMs: number) =>
    (await client.request(initProducerId, 5, { ...asked, transactionalId, transactionTimeoutMs }))?.errorCode;
  t.is(await init('a', 900_001), errors.INVALID_TRANSACTION_TIMEOUT);
  t.is(await init('a', 0), errors.INVALID_TRANSACTION_TIMEOUT);
  t.is(await init('', 1_000), errors.INVALID_REQUEST);
  t.is(await init('a'.repeat(1_001), 1_000), errors.INVALID_REQUEST);
  const who = await open(client);
  t.is((await finish(client, { ...who, id: '' }, true))?.errorCode, errors.INVALID_REQUEST);
  t.deepEqual(await join(client, topic, { ...who, id: '' }), [errors.INVALID_REQUEST]);
  const nameless = await client.request(describeTransactions, 0, { transactionalIds: [''] });
  t.is(nameless?.transactionStates[0]?.errorCode, errors.INVALID_REQUEST);
  t.is((await finish(client, { ...who, id: 'nobody' }, true))?.errorCode, errors.INVALID_PRODUCER_ID_MAPPING);
  t.is(
    (await finish(client, { ...who, producerId: who.producerId + 1 }, true))?.errorCode,
    errors.INVALID_PRODUCER_ID_MAPPING,
  );
  const bytes = records(who, 0, ['forged']);
  writeInt16(bytes, 21, 0x30);
  writeInt32(bytes, 17, crc32c(bytes.subarray(21)));
  const forged = await client.request(produce, 12, { ...produceRequest(topic, bytes), transactionalId: who.id });
  t.is(forged?.responses[0]?.partitionResponses[0]?.errorCode, errors.INVALID_RECORD);
  const plain = await client.request(produce, 12, produceRequest(topic, records(who, 0, ['no id'])));
  t.is(plain?.responses[0]?.partitionResponses[0]?.errorCode, errors.TRANSACTIONAL_ID_AUTHORIZATION_FAILED);
  const wrong = [errors.OPERATION_NOT_ATTEMPTED, errors.UNKNOWN_TOPIC_OR_PARTITION];
  t.deepEqual(await join(client, topic, who, 3, [0, 9]), wrong);
  t.deepEqual(await join(client, topic, who, 4, [0], true), [errors.TRANSACTION_ABORTABLE], 'no partition was added');
});
