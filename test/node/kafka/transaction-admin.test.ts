/** Raw requests that list, describe and force the end of transactions. */
import test from 'ava';
import { describeProducers } from '../../../src/protocols/kafka/calls/describe-producers.ts';
import { describeTransactions } from '../../../src/protocols/kafka/calls/describe-transactions.ts';
import { listTransactions } from '../../../src/protocols/kafka/calls/list-transactions.ts';
import { writeTxnMarkers } from '../../../src/protocols/kafka/calls/write-txn-markers.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import { newTopic } from '../../support/kafka/requests.ts';
import { open, read, write } from '../../support/kafka/transaction-requests.ts';

const { wire } = inProcessNode();

test('an admin can inspect transactions and producers, and abort a hanging transaction', async (t) => {
  const client = await wire(t);
  const topic = await newTopic(client);
  const who = await open(client);
  const { producerId, producerEpoch } = who;
  const begun = Date.now();
  await write(client, topic, who, 0, ['one', 'two']);
  const described = await client.request(describeTransactions, 0, { transactionalIds: [who.id, 'nobody'] });
  t.like(described?.transactionStates[0], {
    errorCode: errors.NONE,
    transactionState: 'Ongoing',
    transactionTimeoutMs: 60_000,
    producerId,
    producerEpoch,
    topics: [{ topic, partitions: [0] }],
  });
  const startedAt = Number(described?.transactionStates[0]?.transactionStartTimeMs);
  t.true(begun <= startedAt && startedAt <= Date.now());
  t.is(described?.transactionStates[1]?.errorCode, errors.TRANSACTIONAL_ID_NOT_FOUND);
  const list = async (filters: object) => {
    const all = { stateFilters: [], producerIdFilters: [producerId], durationFilter: -1, transactionalIdPattern: null };
    return client.request(listTransactions, 2, { ...all, ...filters });
  };
  const mine = { transactionalId: who.id, producerId, transactionState: 'Ongoing' };
  t.deepEqual((await list({}))?.transactionStates, [mine]);
  t.deepEqual((await list({ stateFilters: ['Empty'] }))?.transactionStates, []);
  t.deepEqual((await list({ stateFilters: ['Strange'] }))?.unknownStateFilters, ['Strange']);
  t.deepEqual((await list({ durationFilter: 3_600_000 }))?.transactionStates, []);
  t.deepEqual((await list({ transactionalIdPattern: 'tx \\d+' }))?.transactionStates, [mine]);
  t.deepEqual((await list({ transactionalIdPattern: 'x' }))?.transactionStates, []);
  t.is((await list({ transactionalIdPattern: '(?=x)' }))?.errorCode, errors.INVALID_REGULAR_EXPRESSION);
  await open(client, Array.from({ length: 1_000 }, (_, n) => 'ab'[Math.floor(n * n * Math.SQRT2) % 2]).join(''));
  const endless = await list({ transactionalIdPattern: '(a|b)*a(a|b){250}' });
  t.is(endless?.errorCode, errors.INVALID_REGULAR_EXPRESSION, 'the pattern exceeds the work limit');
  const producers = await client.request(describeProducers, 0, { topics: [{ name: topic, partitionIndexes: [0, 9] }] });
  const told = producers?.topics[0]?.partitions[0]?.activeProducers[0];
  t.true(Math.abs(Number(told?.lastTimestamp) - Date.now()) < 60_000);
  t.like(told, {
    ...{ producerId, producerEpoch, lastSequence: 1, currentTxnStartOffset: 0, coordinatorEpoch: 0 },
  });
  t.is(producers?.topics[0]?.partitions[1]?.errorCode, errors.UNKNOWN_TOPIC_OR_PARTITION);
  const marker = {
    producerId,
    transactionResult: false,
    coordinatorEpoch: 0,
    topics: [{ name: topic, partitionIndexes: [0] }],
  };
  const end = async (epoch: number) => {
    const answer = await client.request(writeTxnMarkers, 1, { markers: [{ ...marker, producerEpoch: epoch }] });
    return answer?.markers[0]?.topics[0]?.partitions[0]?.errorCode;
  };
  t.is(await end(producerEpoch), errors.NONE);
  t.is((await read(client, topic, 1)).stable, 3);
});

test('WriteTxnMarkers commits or aborts, and rejects an old epoch', async (t) => {
  const client = await wire(t);
  for (const transactionResult of [true, false]) {
    const name = await newTopic(client);
    const { producerId } = await open(client, 'marked');
    const who = await open(client, 'marked');
    await write(client, name, who, 0, ['one']);
    const mark = async (producerEpoch: number, protocol = 1) => {
      const about = { producerId, producerEpoch, transactionResult, coordinatorEpoch: 0, transactionVersion: protocol };
      const markers = [{ ...about, topics: [{ name, partitionIndexes: [0] }] }];
      return (await client.request(writeTxnMarkers, protocol, { markers }))?.markers[0]?.topics[0]?.partitions[0]
        ?.errorCode;
    };
    t.is(await mark(who.producerEpoch - 1), errors.INVALID_PRODUCER_EPOCH);
    t.is(
      await mark(who.producerEpoch, 2),
      errors.INVALID_PRODUCER_EPOCH,
      'a transaction version 2 marker needs the next epoch',
    );
    t.is((await read(client, name, 1)).stable, 0);
    t.is(await mark(who.producerEpoch), errors.NONE);
    t.is(await mark(who.producerEpoch, 2), errors.NONE, 'the transaction has already ended');
    t.like(await read(client, name, 1), { stable: 2, aborted: transactionResult ? [] : [[producerId, 0]] });
  }
});

test('WriteTxnMarkers handles several markers in one request', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client);
  const all = [await open(client), await open(client)];
  for (const who of all) t.is(await write(client, name, who, 0, ['one']), errors.NONE);
  const about = { transactionResult: true, coordinatorEpoch: 0, topics: [{ name, partitionIndexes: [0] }] };
  const markers = all.map(({ producerId, producerEpoch }) => ({ ...about, producerId, producerEpoch }));
  const answer = await client.request(writeTxnMarkers, 1, { markers });
  t.deepEqual(
    answer?.markers.map(({ producerId, topics }) => [producerId, topics[0]?.partitions[0]?.errorCode]),
    all.map(({ producerId }) => [producerId, errors.NONE]),
  );
  t.like(await read(client, name, 1), { stable: 4, aborted: [] });
});
