/** Kafka routing, the native client and the operator commands on one real cluster. The tests build on each other. */

import test from 'ava';
import { cli } from '../../src/cli/index.ts';
import { type Admin, type Client, connect, type Transport } from '../../src/client/index.ts';
import { tcp } from '../../src/client/network/tcp.ts';
import { addPartitionsToTxn } from '../../src/protocols/kafka/calls/add-partitions-to-txn.ts';
import { alterPartitionReassignments } from '../../src/protocols/kafka/calls/alter-partition-reassignments.ts';
import { createTopics } from '../../src/protocols/kafka/calls/create-topics.ts';
import { describeLogDirs } from '../../src/protocols/kafka/calls/describe-log-dirs.ts';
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
import { errors } from '../../src/protocols/kafka/faults.ts';
import { startCluster, type TestCluster } from '../../src/testing/index.ts';
import { testConsole, testDependencies } from '../support/console.ts';
import { append, batch, fetchRequest, leaderEpochOf } from '../support/kafka/requests.ts';
import { Wire } from '../support/kafka/wire.ts';
import { LONG } from '../support/long.ts';
import { until } from '../support/until.ts';
import { settled } from './settled.ts';

let cluster: TestCluster;
let client: Client;
let admin: Admin;
const timeoutMs = 60_000;

test.before(async () => {
  cluster = await startCluster({
    settings: (node) => ({ 'cluster.rack': `rack-${node}`, 'cluster.failureTimeoutMs': 5_000 }),
  });
  client = await connect({ server: cluster.node(3).server });
  admin = client.admin();
});

test.after.always(async () => {
  await client?.close({ signal: AbortSignal.timeout(5_000) }).finally(() => cluster.stop());
});

const wire = (node: number) => Wire.connect(cluster.node(node).settings['kafka.port'] as number);

async function callboard(line: string, expected = 0): Promise<string> {
  const console = testConsole('', { CALLBOARD_SERVER: cluster.servers.join() });
  const deadline = setTimeout(console.interrupt, timeoutMs);
  const code = await cli(line.split(' '), testDependencies(), console);
  clearTimeout(deadline);
  if (code !== expected) throw new Error(`"${line}" exited with ${code}: ${console.err()}`);
  return console.out() + console.err();
}

async function createOn(name: string, brokerIds: number[], configs: { name: string; value: string }[] = []) {
  const topics = [
    { name, numPartitions: -1, replicationFactor: -1, assignments: [{ partitionIndex: 0, brokerIds }], configs },
  ];
  return (await (await wire(3)).request(createTopics, 7, { topics, timeoutMs, validateOnly: false }))?.topics[0];
}

async function reassign(name: string, replicas: number[] | null) {
  const topics = [{ name, partitions: [{ partitionIndex: 0, replicas }] }];
  return (await (await wire(3)).request(alterPartitionReassignments, 0, { timeoutMs, topics }))?.responses[0]
    ?.partitions[0]?.errorCode;
}

async function consume(group: string, topic: string, count: number): Promise<string[]> {
  await using consumer = client.consumer({ group, topics: [topic], from: 'begin' });
  const values: string[] = [];
  for await (const message of consumer) {
    consumer.markProcessed(message);
    if (values.push(String(message.value)) === count) break;
  }
  await consumer.commit();
  return values;
}

test.serial('Kafka clients see racks and assignments, and only the leader accepts writes', async (t) => {
  t.like(await createOn('pair', [1, 9]), { errorCode: errors.INVALID_REPLICA_ASSIGNMENT });
  t.like(await createOn('pair', [1, 2], [{ name: 'min.insync.replicas', value: '2' }]), { replicationFactor: 2 });
  const other = await wire(3);
  t.like(await other.request(metadata, 12, { topics: null }), {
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
    (await (await wire(node)).request(describeLogDirs, 4, { topics: null }))?.results[0]?.topics[0]?.partitions.length;
  t.deepEqual(await Promise.all([1, 2, 3].map(stored)), [1, 1, 0]);
  const quorum = await other.request(describeQuorum, 1, {
    topics: [{ topicName: '__cluster_metadata', partitions: [{ partitionIndex: 0 }] }],
  });
  t.is(quorum?.topics[0]?.partitions[0]?.currentVoters.length, 3);
});

test.serial('a consumer is sent to the follower in its rack', async (t) => {
  const request = fetchRequest('pair', [{ partition: 0, fetchOffset: 0 }], { maxWaitMs: 30_000 });
  const read = async (node: number, rackId: string) =>
    (await (await wire(node)).request(fetch, 12, { ...request, rackId }))?.responses[0]?.partitions[0];
  t.like(await read(1, 'rack-2'), { errorCode: errors.NONE, preferredReadReplica: 2 });
  t.is((await read(2, 'rack-2'))?.records?.length, batch().length);
  t.like(await read(1, 'rack-3'), { preferredReadReplica: -1, highWatermark: 1 });
  t.like(await read(2, ''), { errorCode: errors.NOT_LEADER_OR_FOLLOWER });
  t.like(await read(3, 'rack-3'), { errorCode: errors.NOT_LEADER_OR_FOLLOWER });
});

test.serial('a node without a replica forwards native requests, and lists the groups of all nodes', async (t) => {
  await using pinned = await connect({ server: cluster.node(3).server, discover: false });
  const value = Buffer.alloc(900_000, 'x');
  await pinned.producer().send({ topic: 'pair', value });
  for await (const message of pinned.reader({ topic: 'pair', from: { offset: 1 } })) {
    t.true(message.value?.equals(value));
    break;
  }
  const groups = ['a', 'b', 'c'];
  for (const group of groups) await consume(group, 'pair', 1);
  t.deepEqual(
    (await admin.listGroups()).map(({ group }) => group),
    groups,
  );
  t.like(await admin.describeGroup('a'), { partitions: [{ committed: 1, end: 2 }] });
  const lists = await Promise.all(
    [1, 2, 3].map(async (node) => (await wire(node)).request(listGroups, 0, { statesFilter: [], typesFilter: [] })),
  );
  t.deepEqual(lists.flatMap((list) => list?.groups.map(({ groupId }) => groupId)).sort(), groups);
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

test.serial('clients, groups, epochs and transaction timeouts carry on when a node is killed', async (t) => {
  await callboard('topic create orders --partitions 3 --replicas 3 --min-insync-replicas 2');
  await createOn('epochs', [1, 2, 3]);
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
  t.like(await append(second, 'pair', batch()), { errorCode: errors.NOT_ENOUGH_REPLICAS });

  const coordinator = await wire((await locate([transactionalId]))[0]?.nodeId ?? -1);
  await until(() => coordinator.request(describeTransactions, 0, { transactionalIds: [transactionalId] }), {
    accept: (response) => response?.transactionStates[0]?.transactionState === 'CompleteAbort',
  });
  t.regex(await callboard('cluster status'), /rack-1 +voter +active +down[\s\S]*under-replicated/);
  t.regex(await callboard('cluster tree'), /node 1 .*\n└─ shard 0 {2}no response[\s\S]*catalog .*\n.*└─ raft/);
});

test.serial('a reassignment to a node that is down is listed until it is cancelled', async (t) => {
  t.is(await reassign('direct', [1]), errors.NONE);
  const listed = await (await wire(2)).request(listPartitionReassignments, 0, { timeoutMs, topics: null });
  t.deepEqual(listed?.topics, [
    {
      name: 'direct',
      partitions: [{ partitionIndex: 0, replicas: [1, 2], addingReplicas: [1], removingReplicas: [2] }],
    },
  ]);
  t.is(await reassign('direct', null), errors.NONE);
  t.is(await reassign('direct', null), errors.NO_REASSIGNMENT_IN_PROGRESS);
});

test.serial('ElectLeaders restores the preferred leader once it is back in sync', async (t) => {
  const request = { electionType: 0, timeoutMs, topicPartitions: [{ topic: 'epochs', partitions: [0] }] };
  const elect = async () =>
    (await (await wire(3)).request(electLeaders, 2, request))?.replicaElectionResults[0]?.partitionResult[0]?.errorCode;
  t.is(await elect(), errors.PREFERRED_LEADER_NOT_AVAILABLE);
  await cluster.restart(1);
  await settled(admin);
  t.is(await elect(), errors.NONE);
  t.is(await elect(), errors.ELECTION_NOT_NEEDED);
});

test.serial('a group rewinds when a memory topic has lost its records', async (t) => {
  await client.producer().sendBatch(['first', 'second'].map((value) => ({ topic: 'volatile', value })));
  t.deepEqual(await consume('volatile', 'volatile', 1), ['first']);
});

test.serial('an operator adds a node, moves partitions to it, and drains and removes another', async (t) => {
  t.regex(await callboard('node remove 1', 4), /2 active nodes would remain/);
  t.regex(await callboard('partition move pair 0 --to 3,9', 4), /expected 1 to 5 different nodes/);
  await cluster.addNodes(1);
  t.regex(await callboard('partition move pair 0 --to 4,3'), /on nodes 4, 3; node 4 leads/);
  await settled(admin);
  t.regex(await callboard('partition transfer pair 0 --to 3'), /on nodes 3, 4; node 3 leads/);
  t.regex(await callboard('topic describe pair'), /LEADER +REPLICAS.*\n +0 +\d+ +3 +3,4 /);
  t.regex(await callboard('cluster rebalance --dry-run'), /4,\d,\d +planned/);
  if (LONG) {
    t.regex(await callboard('cluster rebalance'), /planned[\s\S]*balanced/);
    t.regex(await callboard('cluster rebalance --dry-run'), /Nothing to move/);
  }
  t.regex(await callboard('node drain 1'), /leads 0 partitions and has 0 replicas/);
  t.regex(await callboard('node remove 1'), /Removed node 1/);
  await until(async () => (await wire(1)).request(metadata, 12, { topics: null }), {
    accept: (response) => response === null,
  });
  await cluster.kill(1);
  await callboard('topic alter direct --replicas 3');
  t.deepEqual(
    (await settled(admin)).nodes.map(({ node }) => node),
    [2, 3, 4],
  );
  t.is((await admin.describeTopic('direct')).placement?.[0]?.inSync.length, 3);
  t.is(new Set(await consume('again', 'orders', 600)).size, 600);
  t.is((await consume('a', 'pair', 1))[0]?.length, 900_000);
});

test.serial('a group whose only replica lost its disk waits for cluster recover', async (t) => {
  await createOn('single', [4]);
  await cluster.node(4).wipe();
  await cluster.restart(4);
  const group = (await admin.describeTopic('single')).placement?.[0]?.group;
  t.regex(await callboard(`cluster recover --group ${group}`), /unavailable[\s\S]*Nothing was changed/);
  t.regex(await callboard(`cluster recover --group ${group} --yes`), /Recovery has started/);
  await client.producer().send({ topic: 'single', value: 'recovered' });
  t.deepEqual(await consume('single', 'single', 1), ['recovered']);
  for (const { log } of cluster.nodes) t.is(log.match(/.*"level":"error".*/g), null);
});
