/** Raw Fetch requests: sessions, size limits and waiting. */
import test from 'ava';
import { deleteTopics } from '../../../src/protocols/kafka/calls/delete-topics.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { inProcessNode } from '../../support/kafka/own-node.ts';
import {
  append,
  batch,
  fetched,
  fetchRequest,
  newName,
  newTopic,
  produceRequest,
  recordSizes,
} from '../../support/kafka/requests.ts';
import { sized } from '../../support/long.ts';
import { until } from '../../support/until.ts';

const { wire } = inProcessNode({ 'limits.frameBytes': 4 * 1024 * 1024 });

test('a fetch session returns all partitions first and only changes afterwards', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client, 3);
  await append(client, name, batch());
  const start = [0, 1, 2].map((partition) => ({ partition, fetchOffset: 0 }));
  const opened = await fetched(client, name, start, { sessionEpoch: 0 });
  const { sessionId } = opened;
  t.true(sessionId > 0);
  t.is(opened.parts.length, 3);
  t.deepEqual(opened.parts.map((part) => [part.partitionIndex, part.highWatermark]).sort(), [
    [0, 1],
    [1, 0],
    [2, 0],
  ]);
  const size = batch().length;
  const moved = await fetched(client, name, [{ partition: 0, fetchOffset: 1 }], { sessionId, sessionEpoch: 1 });
  t.deepEqual(moved.parts, []);
  await client.request(produce, 9, produceRequest(name, batch(), 2));
  t.deepEqual(recordSizes((await fetched(client, name, [], { sessionId, sessionEpoch: 2 })).parts), [[2, size]]);
  const repeated = await fetched(client, name, [], { sessionId, sessionEpoch: 3 });
  t.deepEqual(recordSizes(repeated.parts), [[2, size]], 'an unchanged offset returns the same records');
  const forgotten = await fetched(client, name, [], { sessionId, sessionEpoch: 4, forget: [2] });
  t.deepEqual(forgotten.parts, []);
  t.is((await fetched(client, name, [], { sessionId, sessionEpoch: 9 })).errorCode, errors.INVALID_FETCH_SESSION_EPOCH);
  t.is(
    (await fetched(client, name, [], { sessionId: sessionId + 1, sessionEpoch: 5 })).errorCode,
    errors.FETCH_SESSION_ID_NOT_FOUND,
  );
  const other = await wire(t);
  t.is((await fetched(other, name, [], { sessionId, sessionEpoch: 5 })).errorCode, errors.FETCH_SESSION_ID_NOT_FOUND);
  const back = await fetched(client, name, [{ partition: 2, fetchOffset: 0 }], { sessionId, sessionEpoch: 5 });
  t.deepEqual(recordSizes(back.parts), [[2, size]]);
  const closed = await fetched(client, name, [{ partition: 0, fetchOffset: 0 }], { sessionId, sessionEpoch: -1 });
  t.is(closed.sessionId, 0);
  t.deepEqual(recordSizes(closed.parts), [[0, size]]);
  t.is((await fetched(client, name, [], { sessionId, sessionEpoch: 6 })).errorCode, errors.FETCH_SESSION_ID_NOT_FOUND);
});

test('a new fetch session evicts only the previous session of its connection', async (t) => {
  const [client, other] = [await wire(t), await wire(t)];
  const name = await newTopic(client);
  await append(client, name, batch());
  const start = [{ partition: 0, fetchOffset: 0 }];
  const [first, apart] = [
    await fetched(client, name, start, { sessionEpoch: 0 }),
    await fetched(other, name, start, { sessionEpoch: 0 }),
  ];
  const second = await fetched(client, name, start, { sessionEpoch: 0 });
  t.not(second.sessionId, first.sessionId);
  const goesOn = async (by: typeof client, { sessionId }: typeof first) =>
    (await fetched(by, name, [], { sessionId, sessionEpoch: 1 })).errorCode;
  t.is(await goesOn(client, first), errors.FETCH_SESSION_ID_NOT_FOUND);
  t.is(await goesOn(client, second), errors.NONE);
  t.is(await goesOn(other, apart), errors.NONE);
});

test('fetch sessions work with topic ids and cannot switch to names', async (t) => {
  const client = await wire(t);
  const [name, other] = [await newTopic(client), await newTopic(client)];
  for (const topic of [name, other]) await append(client, topic, batch());
  const topics = [name, other].map((topic) => ({ topicId: NO_UUID, name: topic }));
  const ids = (await client.request(metadata, 12, { topics }))?.topics.map(({ topicId }) => topicId) ?? [];
  const stranger = 'ab'.repeat(16);
  const ask = async (session: object, asked: readonly string[], forget: readonly string[] = []) => {
    const { topics: [start] = [], ...how } = fetchRequest('', [{ partition: 0, fetchOffset: 0 }]);
    const answer = await client.request(fetch, 17, {
      ...{ ...how, ...session },
      topics: asked.map((topicId) => ({ topic: '', topicId, partitions: start?.partitions ?? [] })),
      forgottenTopicsData: forget.map((topicId) => ({ topic: '', topicId, partitions: [0] })),
    });
    const parts = answer?.responses.map(({ topicId, partitions: [part] }) => [topicId, part?.errorCode]) ?? [];
    return { ...answer, parts: Object.fromEntries(parts) };
  };
  const opened = await ask({ sessionEpoch: 0 }, [...ids, stranger]);
  const { sessionId = -1 } = opened;
  const [first = '', second = ''] = ids;
  const unknown = { [stranger]: errors.UNKNOWN_TOPIC_ID };
  t.deepEqual(opened.parts, { [first]: errors.NONE, [second]: errors.NONE, ...unknown });
  const less = await ask({ sessionId, sessionEpoch: 1 }, [], [first]);
  t.deepEqual(less.parts, { [second]: errors.NONE, ...unknown }, 'an unchanged offset returns the same records');
  t.is(
    (await fetched(client, name, [], { sessionId, sessionEpoch: 2 })).errorCode,
    errors.FETCH_SESSION_TOPIC_ID_ERROR,
  );
  await append(client, other, batch());
  const named = await fetched(client, name, [{ partition: 0, fetchOffset: 0 }], { sessionEpoch: 0 });
  t.deepEqual(recordSizes(named.parts), [[0, batch().length]], 'nothing remains of the session that used ids');
});

test('a fetch returns the first batch even if it exceeds the limits', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client, 2);
  const long = batch({ values: ['x'.repeat(50_000)] });
  for (let count = 0; count < 3; count++) await append(client, name, long);
  const one = await fetched(client, name, [{ partition: 0, fetchOffset: 0, partitionMaxBytes: 1 }]);
  t.deepEqual(recordSizes(one.parts), [[0, long.length]]);
  const bounded = await fetched(client, name, [{ partition: 0, fetchOffset: 1 }], { maxBytes: 1 });
  t.deepEqual(recordSizes(bounded.parts), [[0, long.length]]);
  const all = await fetched(client, name, [{ partition: 0, fetchOffset: 0 }]);
  t.deepEqual(recordSizes(all.parts), [[0, 3 * long.length]]);
});

test('a fetch response respects maxBytes across partitions', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client, 6);
  const records = batch({ values: ['x'.repeat(600)] });
  for (let index = 0; index < 6; index++) await client.request(produce, 9, produceRequest(name, records, index));
  const positions = Array.from({ length: 6 }, (_, partition) => ({ partition, fetchOffset: 0 }));
  const maxBytes = 4 * records.length - 1;
  let answer = await fetched(client, name, positions, { sessionEpoch: 0, maxBytes });
  const { sessionId } = answer;
  const given: number[] = [];
  for (let sessionEpoch = 1; sessionEpoch <= 6; sessionEpoch++) {
    const some = recordSizes(answer.parts).filter(([, length = 0]) => length > 0);
    t.true(some.length <= 3, `${some.length} batches`);
    given.push(...some.map(([partition = -1]) => partition));
    const next = some.map(([partition = -1]) => ({ partition, fetchOffset: 1 }));
    answer = await fetched(client, name, next, { sessionId, sessionEpoch, maxBytes });
  }
  t.deepEqual(given.sort(), [0, 1, 2, 3, 4, 5]);
});

test('a fetch waits for minBytes, up to maxWaitMs', async (t) => {
  const [client, other] = [await wire(t), await wire(t)];
  const name = await newTopic(client);
  const begin = Date.now();
  const empty = await fetched(client, name, [{ partition: 0, fetchOffset: 0 }], { maxWaitMs: 300 });
  t.true(Date.now() - begin >= 290);
  t.deepEqual(recordSizes(empty.parts), [[0, 0]]);
  const size = batch().length;
  const waiting = fetched(client, name, [{ partition: 0, fetchOffset: 0 }], { maxWaitMs: 60_000, minBytes: 2 * size });
  await append(other, name, batch());
  await append(other, name, batch());
  t.deepEqual(recordSizes((await waiting).parts), [[0, 2 * size]]);
  t.true(Date.now() - begin < 55_000, 'woken');
});

test('a partition added to a session is reported once even without records', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client, 3);
  await append(client, name, batch());
  const { sessionId } = await fetched(client, name, [{ partition: 1, fetchOffset: 0 }], { sessionEpoch: 0 });
  const joining = [0, 2].map((partition) => ({ partition, fetchOffset: partition === 0 ? 1 : 0 }));
  const joined = await fetched(client, name, joining, { sessionId, sessionEpoch: 1 });
  t.deepEqual(joined.parts.map((part) => [part.partitionIndex, part.highWatermark, part.logStartOffset]).sort(), [
    [0, 1, 0],
    [2, 0, 0],
  ]);
  t.deepEqual((await fetched(client, name, [], { sessionId, sessionEpoch: 2 })).parts, []);
});

test('a fetch without partitions returns at once, so closing a consumer does not block', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client);
  const { sessionId } = await fetched(client, name, [{ partition: 0, fetchOffset: 0 }], { sessionEpoch: 0 });
  const begun = performance.now();
  const forgotten = await fetched(client, name, [], { sessionId, sessionEpoch: 1, forget: [0], maxWaitMs: 60_000 });
  t.deepEqual(forgotten.parts, []);
  const ended = await fetched(client, name, [], { sessionId, sessionEpoch: -1, maxWaitMs: 60_000 });
  t.deepEqual(ended, { errorCode: errors.NONE, sessionId: 0, parts: [] });
  t.true(performance.now() - begun < 50_000, 'at once');
});

test('a fetch of an invalid offset or partition returns an error at once', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client);
  const codeAt = async (fetchOffset: number, partition = 0): Promise<number | undefined> =>
    (await fetched(client, name, [{ partition, fetchOffset }])).parts[0]?.errorCode;
  t.is(await codeAt(0), errors.NONE);
  t.is(await codeAt(1), errors.OFFSET_OUT_OF_RANGE);
  t.is(await codeAt(-1), errors.OFFSET_OUT_OF_RANGE);
  t.is(await codeAt(0, 5), errors.UNKNOWN_TOPIC_OR_PARTITION);
  t.is(await codeAt(0, -5), errors.UNKNOWN_TOPIC_OR_PARTITION);
  const begun = performance.now();
  const one = [0, 5].map((partition) => ({ partition, fetchOffset: 0 }));
  const both = await fetched(client, name, one, { maxWaitMs: 60_000 });
  t.deepEqual(both.parts.map(({ errorCode }) => errorCode).sort(), [errors.NONE, errors.UNKNOWN_TOPIC_OR_PARTITION]);
  t.true(performance.now() - begun < 50_000, 'the error does not wait for the other partition');
  const nowhere = await fetched(client, 'no-such-topic', [{ partition: 0, fetchOffset: 0 }], { maxWaitMs: 60_000 });
  t.true(performance.now() - begun < 50_000);
  t.is(nowhere.parts[0]?.errorCode, errors.UNKNOWN_TOPIC_OR_PARTITION);
});

test('a session picks up a topic that is created later', async (t) => {
  const client = await wire(t);
  const name = newName();
  const opened = await fetched(client, name, [{ partition: 0, fetchOffset: 0 }], { sessionEpoch: 0 });
  t.is(opened.parts[0]?.errorCode, errors.UNKNOWN_TOPIC_OR_PARTITION);
  const other = await wire(t);
  await newTopic(other, 1, name);
  await append(other, name, batch());
  const { sessionId } = opened;
  t.deepEqual(recordSizes((await fetched(client, name, [], { sessionId, sessionEpoch: 1 })).parts), [
    [0, batch().length],
  ]);
  await other.request(deleteTopics, 6, { topics: [{ name, topicId: NO_UUID }], timeoutMs: 60_000 });
  let sessionEpoch = 1;
  const next = async () => (await fetched(client, name, [], { sessionId, sessionEpoch: ++sessionEpoch })).parts[0];
  await until('the deletion', next, { accept: (part) => part?.errorCode === errors.UNKNOWN_TOPIC_OR_PARTITION });
  await newTopic(other, 1, name);
  await append(other, name, batch({ values: ['made', 'anew'] }));
  await until('the recreated topic', next, { accept: (part) => part?.highWatermark === 2 });
});

test('a fetch of too many partitions is rejected and the connection stays usable', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client);
  await append(client, name, batch());
  const start = [{ partition: 0, fetchOffset: 0 }];
  const tooMany = Array.from({ length: 10_001 }, (_none, partition) => ({ partition, fetchOffset: 0 }));
  for (let count = 0; count < sized(5, 20); count++) {
    t.is((await fetched(client, name, tooMany)).errorCode, errors.INVALID_REQUEST);
    t.deepEqual(recordSizes((await fetched(client, name, start)).parts), [[0, batch().length]]);
  }
});

test('a fetch with a replica id is rejected', async (t) => {
  const client = await wire(t);
  const name = await newTopic(client);
  const request = fetchRequest(name, [{ partition: 0, fetchOffset: 0 }]);
  t.is((await client.request(fetch, 12, { ...request, replicaId: 1 }))?.errorCode, errors.CLUSTER_AUTHORIZATION_FAILED);
  const state = { ...request, topics: [], replicaState: { replicaId: 2, replicaEpoch: 1 } };
  t.is((await client.request(fetch, 15, state))?.errorCode, errors.CLUSTER_AUTHORIZATION_FAILED);
  for (const version of [4, 6]) {
    const answer = await client.request(fetch, version, { ...request, replicaId: 1 });
    const told = answer?.responses.map((each) => [each.topic, each.partitions.map((one) => one.errorCode)]);
    t.deepEqual(told, [[name, [errors.CLUSTER_AUTHORIZATION_FAILED]]], 'these versions have no top-level error');
  }
});
