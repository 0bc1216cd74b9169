/** Kafka routing, the native client and the operator commands on one real cluster. The tests build on each other. */

import test from 'ava';
import { connect, type Transport } from '../../src/client/index.ts';
import { tcp } from '../../src/client/network/tcp.ts';
import { addPartitionsToTxn } from '../../src/protocols/kafka/calls/add-partitions-to-txn.ts';
import { describeLogDirs } from '../../src/protocols/kafka/calls/describe-log-dirs.ts';
import { describeProducers } from '../../src/protocols/kafka/calls/describe-producers.ts';
import { describeQuorum } from '../../src/protocols/kafka/calls/describe-quorum.ts';
import { describeTransactions } from '../../src/protocols/kafka/calls/describe-transactions.ts';
import { electLeaders } from '../../src/protocols/kafka/calls/elect-leaders.ts';
import { fetch } from '../../src/protocols/kafka/calls/fetch.ts';
import { findCoordinator } from '../../src/protocols/kafka/calls/find-coordinator.ts';
import { initProducerId } from '../../src/protocols/kafka/calls/init-producer-id.ts';
import { listGroups } from '../../src/protocols/kafka/calls/list-groups.ts';
import { listPartitionReassignments } from '../../src/protocols/kafka/calls/list-partition-reassignments.ts';
import { metadata } from '../../src/protocols/kafka/calls/metadata.ts';
import { offsetForLeaderEpoch } from '../../src/protocols/kafka/calls/offset-for-leader-epoch.ts';
import { NO_UUID } from '../../src/protocols/kafka/codec/reader.ts';
import { errors } from '../../src/protocols/kafka/faults.ts';
import { openCluster, timeoutMs } from '../support/cluster/real-cluster.ts';
import { settled } from '../support/cluster/settled.ts';
import { append, batch, fetchRequest, leaderEpochOf } from '../support/kafka/requests.ts';
import { until } from '../support/until.ts';

const { cluster, client, admin, wire, callboard, createOn, reassign, consume, errorsLogged, close } =
  await openCluster();
test.after.always(close);

// Each test has its own topics and groups, and finds all nodes running and in sync.
test.afterEach.always(async (t) => {
  await cluster.heal();
  await settled(admin);
  t.deepEqual(errorsLogged(), []);
});

test.serial('Kafka clients see racks and assignments, and only the leader accepts writes', async (t) => {
  t.like(await createOn('pair', [1, 9]), { errorCode: errors.INVALID_REPLICA_ASSIGNMENT });
  t.like(await createOn('pair', [1, 2], [{ name: 'min.insync.replicas', value: '2' }]), { replicationFactor: 2 });
  const other = await wire(3);
  t.like(await other.request(metadata, 12, { topics: [{ name: 'pair', topicId: NO_UUID }] }), {
    brokers: cluster.nodes.map(({ id, settings }) => ({
      nodeId: id,
      port: settings['kafka.port'],
      rack: `rack-${id}`,
    })),
    topics: [{ partitions: [{ leaderId: 1, replicaNodes: [1, 2], isrNodes: [1, 2] }] }],
  });
  t.like(await append(other, 'pair', batch()), { errorCode: errors.NOT_LEADER_OR_FOLLOWER });
  t.like(await append(await wire(1), 'pair', batch()), { errorCode: errors.NONE, baseOffset: 0 });
  const stored = async (node: number) =>
    (await (await wire(node)).request(describeLogDirs, 4, { topics: null }))?.results[0]?.topics.find(
      ({ name }) => name === 'pair',
    )?.partitions.length;
  t.deepEqual(await Promise.all([1, 2, 3].map(stored)), [1, 1, 0]);
  const quorum = await other.request(describeQuorum, 1, {
    topics: [{ topicName: '__cluster_metadata', partitions: [{ partitionIndex: 0 }] }],
  });
  t.is(quorum?.topics[0]?.partitions[0]?.currentVoters.length, 3);
});

test.serial('a consumer is sent to the follower in its rack', async (t) => {
  await createOn('racks', [1, 2]);
  await append(await wire(1), 'racks', batch());
  await settled(admin);
  const request = fetchRequest('racks', [{ partition: 0, fetchOffset: 0 }], { maxWaitMs: 30_000 });
  const read = async (node: number, rackId: string) =>
    (await (await wire(node)).request(fetch, 12, { ...request, rackId }))?.responses[0]?.partitions[0];
  t.like(await read(1, 'rack-2'), { errorCode: errors.NONE, preferredReadReplica: 2 });
  t.is((await read(2, 'rack-2'))?.records?.length, batch().length);
  const verified = await (await wire(2)).request(fetch, 12, { ...request, replicaId: -2 });
  t.is(
    verified?.responses[0]?.partitions[0]?.records?.length,
    batch().length,
    'a debugging consumer reads any replica',
  );
  t.like(await read(1, 'rack-3'), { preferredReadReplica: -1, highWatermark: 1 });
  t.like(await read(2, ''), { errorCode: errors.NOT_LEADER_OR_FOLLOWER });
  t.like(await read(3, 'rack-3'), { errorCode: errors.NOT_LEADER_OR_FOLLOWER });
});

test.serial('every replica describes its producers, and other nodes send the client to the leader', async (t) => {
  await createOn('produced', [1, 2]);
  const first = await wire(1);
  const { producerId } =
    (await first.request(initProducerId, 2, { transactionalId: null, transactionTimeoutMs: 0 })) ?? {};
  await append(first, 'produced', batch({ producer: { producerId, producerEpoch: 0, baseSequence: 0 } as never }));
  const topics = [{ name: 'produced', partitionIndexes: [0] }];
  const describe = async (node: number) =>
    (await (await wire(node)).request(describeProducers, 0, { topics }))?.topics[0]?.partitions[0];
  for (const node of [1, 2])
    t.like(await describe(node), { errorCode: errors.NONE, activeProducers: [{ producerId }] });
  t.like(await describe(3), { errorCode: errors.NOT_LEADER_OR_FOLLOWER });
});

test.serial('a node without a replica forwards native requests, and lists the groups of all nodes', async (t) => {
  await createOn('far', [1, 2]);
  await client.producer().send({ topic: 'far', value: 'first' });
  await using pinned = await connect({ server: cluster.node(3).server, discover: false });
  const value = Buffer.alloc(900_000, 'x');
  await pinned.producer().send({ topic: 'far', value });
  for await (const message of pinned.reader({ topic: 'far', from: { offset: 1 } })) {
    t.true(message.value?.equals(value));
    break;
  }
  const groups = ['far-a', 'far-b', 'far-c'];
  const isOwn = (group: string) => group.startsWith('far-');
  for (const group of groups) await consume(group, 'far', 1);
  t.deepEqual((await admin.listGroups()).map(({ group }) => group).filter(isOwn), groups);
  t.like(await admin.describeGroup('far-a'), { partitions: [{ committed: 1, end: 2 }] });
  const lists = await Promise.all(
    [1, 2, 3].map(async (node) => (await wire(node)).request(listGroups, 0, { statesFilter: [], typesFilter: [] })),
  );
  t.deepEqual(
    lists
      .flatMap((list) => list?.groups.map(({ groupId }) => groupId) ?? [])
      .filter(isOwn)
      .sort(),
    groups,
  );
});

test.serial('each node lists the share groups that it coordinates, and no indexed queue', async (t) => {
  await createOn('jobs', [1, 2, 3]);
  const names = ['a', 'b', 'c', 'd', 'e'].map((letter) => `share-${letter}`);
  for (const name of names) await admin.queues.declare(name, { topics: 'jobs' });
  await admin.queues.declare('share-indexed', { topics: 'jobs', settings: { priorityMax: 1 } });
  const wires = await Promise.all([1, 2, 3].map(wire));
  const list = () =>
    Promise.all(wires.map((one) => one.request(listGroups, 5, { statesFilter: [], typesFilter: ['share'] })));
  const lists = await until(list, { accept: (all) => all.flatMap((one) => one?.groups).length >= names.length });
  t.deepEqual(
    lists.map((one) => one?.errorCode),
    [0, 0, 0],
  );
  t.deepEqual(lists.flatMap((one) => one?.groups.map(({ groupId }) => groupId)).sort(), names);
});

test.serial('the client produces and fetches at the leader once it knows the route', async (t) => {
  await createOn('direct', [2]);
  const value = 'direct payload';
  const ports = { sent: 0, received: 0 };
  const transport: Transport = {
    open(server, handlers) {
      const socket = tcp.open(server, {
        ...handlers,
        data(chunk) {
          if (Buffer.from(chunk).includes(value)) ports.received = server.port;
          handlers.data(chunk);
        },
      });
      return {
        close: () => socket.close(),
        write(views) {
          if (Buffer.concat(views).includes(value)) ports.sent = server.port;
          return socket.write(views);
        },
      };
    },
  };
  await using watched = await connect({ server: cluster.node(3).server, transport });
  const producer = watched.producer();
  const messages = watched.reader({ topic: 'direct', from: 'begin' })[Symbol.asyncIterator]();
  const leader = cluster.node(2).settings['native.port'];
  const roundTrip = async () =>
    t.is((await producer.send({ topic: 'direct', value })).offset, (await messages.next()).value?.offset ?? -1);
  await until(roundTrip, { accept: () => ports.sent === leader && ports.received === leader });
});

test.serial('a reader and a group consumer fetch in their rack, and follow a replica that moves away', async (t) => {
  await createOn('nearby', [1, 2]);
  const value = 'nearby payload';
  const ports = new Set<number>();
  const transport: Transport = {
    open: (server, handlers) =>
      tcp.open(server, {
        ...handlers,
        data(chunk) {
          if (Buffer.from(chunk).includes(value)) ports.add(server.port);
          handlers.data(chunk);
        },
      }),
  };
  await using watched = await connect({ server: cluster.node(3).server, transport });
  t.throws(() => watched.reader({ topic: 'nearby', rack: 2 as never }), { code: 'INVALID_OPTION' });
  const options = { from: 'begin', rack: 'rack-2' } as const;
  const sources = [
    watched.reader({ topic: 'nearby', ...options }),
    watched.consumer({ group: 'nearby', topics: ['nearby'], ...options }),
  ].map((source) => source[Symbol.asyncIterator]());
  const producer = client.producer();
  const readsAt = async (node: number) => {
    ports.clear();
    const { offset } = await producer.send({ topic: 'nearby', value });
    for (const source of sources) t.like((await source.next()).value, { offset });
    return [...ports].join() === `${cluster.node(node).settings['native.port']}`;
  };
  await until(() => readsAt(2));
  await reassign('nearby', [1, 3]);
  await until(() => readsAt(1));
});

test.serial('clients, groups, epochs and transaction timeouts carry on when a node is killed', async (t) => {
  await callboard('topic create orders --partitions 3 --replicas 3 --min-insync-replicas 2');
  await createOn('epochs', [1, 2, 3]);
  await createOn('both', [1, 2], [{ name: 'min.insync.replicas', value: '2' }]);
  await client.producer().send({ topic: 'both', value: 'first' });
  for (const group of 'abc') await consume(group, 'both', 1);
  await createOn('volatile', [1], [{ name: 'callboard.engine', value: 'memory' }]);
  await client.producer().send({ topic: 'volatile', value: 'lost' });
  await consume('volatile', 'volatile', 1);
  const [first, second] = [await wire(1), await wire(2)];
  await append(first, 'epochs', batch());
  const leaderEpoch = await leaderEpochOf('epochs', first);

  const locate = async (coordinatorKeys: string[]) =>
    (await second.request(findCoordinator, 4, { key: '', keyType: 1, coordinatorKeys }))?.coordinators ?? [];
  const transactionalId = (await locate([...'abcdefgh'])).find(({ nodeId }) => nodeId === 1)?.key ?? '';
  const open = { transactionalId, transactionTimeoutMs: 3_000 };
  t.like(await second.request(initProducerId, 2, open), { errorCode: errors.NOT_COORDINATOR });
  const opened = await first.request(initProducerId, 2, open);

  await using seeded = await connect({ server: cluster.node(1).server });
  const producer = seeded.producer();
  const values = Array.from({ length: 600 }, (_, index) => String(index));
  const send = (some: string[]) => producer.sendBatch(some.map((value) => ({ topic: 'orders', key: value, value })));
  const consumed = consume('orders', 'orders', values.length);
  await send(values.slice(0, 200));
  await first.request(addPartitionsToTxn, 3, {
    transactions: [],
    v3AndBelowTransactionalId: transactionalId,
    v3AndBelowProducerId: opened?.producerId ?? -1,
    v3AndBelowProducerEpoch: opened?.producerEpoch ?? -1,
    v3AndBelowTopics: [{ name: 'epochs', partitions: [0] }],
  });
  await Promise.all([send(values.slice(200, 400)), cluster.kill(1)]);
  await send(values.slice(400));
  t.deepEqual((await consumed).sort(), values.sort());
  for (const group of 'abc') t.like(await admin.describeGroup(group), { partitions: [{ committed: 1 }] });

  await until(() => append(second, 'epochs', batch()), { accept: (response) => response?.errorCode === errors.NONE });
  const epochEnd = async (currentLeaderEpoch: number) => {
    const topics = [{ topic: 'epochs', partitions: [{ partition: 0, currentLeaderEpoch, leaderEpoch }] }];
    return (await second.request(offsetForLeaderEpoch, 4, { topics }))?.topics[0]?.partitions[0];
  };
  t.like(await epochEnd(leaderEpoch), { errorCode: errors.FENCED_LEADER_EPOCH });
  t.like(await epochEnd(await leaderEpochOf('epochs', second)), { errorCode: errors.NONE, leaderEpoch, endOffset: 1 });
  t.like(await append(second, 'both', batch()), { errorCode: errors.NOT_ENOUGH_REPLICAS });

  const coordinator = await wire((await locate([transactionalId]))[0]?.nodeId ?? -1);
  await until(() => coordinator.request(describeTransactions, 0, { transactionalIds: [transactionalId] }), {
    accept: (response) => response?.transactionStates[0]?.transactionState === 'CompleteAbort',
  });
  t.regex(await callboard('cluster status'), /rack-1 +voter +active +down[\s\S]*under-replicated/);
  t.regex(await callboard('cluster tree'), /node 1 .*\n[└├]─ shard 0 {2}no response[\s\S]*catalog .*\n.*└─ raft/);

  // The group rewinds, because the memory topic has lost its records.
  await cluster.restart(1);
  await settled(admin);
  await client.producer().sendBatch(['first', 'second'].map((value) => ({ topic: 'volatile', value })));
  t.deepEqual(await consume('volatile', 'volatile', 1), ['first']);
});

test.serial(
  'a reassignment to a node that is down is listed until it is cancelled, and ElectLeaders waits for it',
  async (t) => {
    await createOn('moved', [1]);
    await createOn('elected', [2, 1, 3]);
    await cluster.kill(2);
    await until('a new leader', () => admin.describeTopic('elected'), {
      accept: ({ placement }) => placement?.[0]?.leader === 1,
      retryErrors: true,
    });
    t.is(await reassign('moved', [2]), errors.NONE);
    const listed = await (await wire(1)).request(listPartitionReassignments, 0, { timeoutMs, topics: null });
    t.deepEqual(listed?.topics, [
      {
        name: 'moved',
        partitions: [{ partitionIndex: 0, replicas: [2, 1], addingReplicas: [2], removingReplicas: [1] }],
      },
    ]);
    t.is(await reassign('moved', null), errors.NONE);
    t.is(await reassign('moved', null), errors.NO_REASSIGNMENT_IN_PROGRESS);

    const request = { electionType: 0, timeoutMs, topicPartitions: [{ topic: 'elected', partitions: [0] }] };
    const elect = async () =>
      (await (await wire(3)).request(electLeaders, 2, request))?.replicaElectionResults[0]?.partitionResult[0]
        ?.errorCode;
    t.is(await elect(), errors.PREFERRED_LEADER_NOT_AVAILABLE);
    await cluster.restart(2);
    await settled(admin);
    t.is(await elect(), errors.NONE);
    t.is(await elect(), errors.ELECTION_NOT_NEEDED);
  },
);

test.serial('a group whose only replica lost its disk waits for cluster recover', async (t) => {
  await createOn('single', [2]);
  await cluster.node(2).wipe();
  await cluster.restart(2);
  const group = (await admin.describeTopic('single')).placement?.[0]?.group;
  t.regex(await callboard(`cluster recover --group ${group}`), /unavailable[\s\S]*Nothing was changed/);
  t.regex(await callboard(`cluster recover --group ${group} --yes`), /Recovery has started/);
  await client.producer().send({ topic: 'single', value: 'recovered' });
  t.deepEqual(await consume('single', 'single', 1), ['recovered']);
});
