/** Kafka and native requests that wait in a simulated cluster while an epoch, a leader or a topic changes. */
import assert from 'node:assert/strict';
import test from 'ava';
import { kafkaSessionFactory } from '../../../actors/listener/kafka.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import { id, type Offset, type PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { fetch } from '../../../src/protocols/kafka/calls/fetch.ts';
import { joinGroup } from '../../../src/protocols/kafka/calls/join-group.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { offsetForLeaderEpoch } from '../../../src/protocols/kafka/calls/offset-for-leader-epoch.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { syncGroup } from '../../../src/protocols/kafka/calls/sync-group.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { batchesIn, readBaseOffset } from '../../../src/records/batch.ts';
import type { Reply, Request, RequestOf } from '../../../src/requests/request.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { joinRequest, newGroup, syncRequest } from '../../support/kafka/group-requests.ts';
import { batch, fetchRequest, newName, produceRequest } from '../../support/kafka/requests.ts';
import { outcomeOf, Scenario } from '../../support/replication/scenario.ts';
import { Run } from '../cluster/run.ts';
import { Client, errorName, KAFKA_PORT } from '../transactions/client.ts';

const scenario = new Scenario({}, 1, {
  settings: { 'kafka.enabled': true, 'groups.initialRebalanceMs': 0 },
  listeners: [{ name: 'kafka', port: KAFKA_PORT, setup: () => kafkaSessionFactory }],
});
const { cluster } = scenario;
const run = new Run(cluster);
const WAIT_MS = 2_500;

/** Lets the task run for a moment, and returns a function that waits for its result. */
function begin<T>(task: Task<T>) {
  let result: T;
  const isDone = cluster.spawn(
    (function* () {
      result = yield* task;
    })(),
  );
  scenario.wait(100);
  const finish = () => {
    scenario.until(isDone);
    return result;
  };
  return Object.assign(finish, { isDone });
}

function waiting<T>(task: Task<T>) {
  const finish = begin(task);
  assert(!finish.isDone(), 'the request must be waiting');
  return finish;
}

/** The topic has one record. */
function newTopic(name = newName()) {
  [scenario.partition] = scenario.createTopic(name, [[1, 2, 3]]) as [PartitionId];
  scenario.wait(50);
  scenario.append(['first']);
  scenario.wait(50);
  return name;
}

function raiseEpoch(partition = scenario.partition) {
  const epoch = cluster.state.epochOf(partition) ?? id(0);
  scenario.catalog({ type: 'cluster', command: { kind: 'newEpoch', partition, epoch } });
  scenario.wait(100);
}

function changeLeader(partition = scenario.partition) {
  const group = cluster.state.groupOf(partition);
  assert(group !== undefined);
  scenario.catalog({ type: 'cluster', command: { kind: 'elect', group: group.id, epoch: group.epoch } });
  scenario.wait(100);
  assert.notEqual(cluster.state.groupOf(partition)?.leader, group.leader);
}

function recreate(name: string) {
  scenario.catalog({ type: 'remove', name });
  newTopic(name);
}

/** Fetches from a node. In a session, each request lists the partition only if its position or epoch differs. */
function consumer(topic: string, node: number, hasSession = false) {
  const client = new Client(run, 'consumer');
  const rackId = node === scenario.leader ? '' : 'elsewhere';
  let [sessionId, requests, last] = [0, 0, ''];
  return function* (fetchOffset: number, minBytes = 1, currentLeaderEpoch: number = scenario.placement.epoch) {
    const position = { partition: 0, fetchOffset, currentLeaderEpoch };
    const positions = hasSession && last === JSON.stringify(position) ? [] : [position];
    last = JSON.stringify(position);
    const how = { sessionId, sessionEpoch: hasSession ? requests++ : -1, minBytes, maxWaitMs: WAIT_MS };
    const response = yield* client.send(`n${node}`, fetch, 12, { ...fetchRequest(topic, positions, how), rackId });
    assert.equal(response?.errorCode, errors.NONE);
    sessionId = response.sessionId;
    const { errorCode = 0, records } = response.responses[0]?.partitions[0] ?? {};
    return { errorCode, offsets: [...batchesIn(records ?? new Uint8Array(0))].map((batch) => +readBaseOffset(batch)) };
  };
}

const FENCED = { errorCode: errors.FENCED_LEADER_EPOCH, offsets: [] };
const WAITS = { 'for a record': [1, 1], 'for its minimum size': [0, MIB / 2] } as const;

for (const replica of ['leader', 'follower'])
  for (const hasSession of [false, true]) {
    const subject = `a fetch ${hasSession ? 'in' : 'without'} a session at the ${replica}`;
    const open = () => {
      const topic = newTopic();
      const read = consumer(topic, replica === 'leader' ? scenario.leader : 1 + (scenario.leader % 3), hasSession);
      begin(read(1, 0))();
      return { topic, read };
    };

    for (const [cause, [offset, minBytes]] of Object.entries(WAITS)) {
      test.serial(`${subject} that waits ${cause} is fenced as soon as the epoch rises`, (t) => {
        const { read } = open();
        const response = waiting(read(offset, minBytes));
        raiseEpoch();
        t.true(response.isDone());
        t.deepEqual(response(), FENCED);
        scenario.append(['second']);
        t.deepEqual(begin(read(offset))(), { errorCode: 0, offsets: offset === 0 ? [0, 1] : [1] });
      });

      test.serial(`${subject} that waits ${cause} gets no records after a change of leader`, (t) => {
        const response = waiting(open().read(offset, minBytes));
        changeLeader();
        t.true(response.isDone());
        t.regex(errorName(response().errorCode), /FENCED_LEADER_EPOCH|NOT_LEADER_OR_FOLLOWER/);
        t.deepEqual(response().offsets, []);
      });

      test.serial(`${subject} that waits ${cause} gets no records of a deleted or recreated topic`, (t) => {
        const { topic, read } = open();
        const response = waiting(read(offset, minBytes));
        recreate(topic);
        scenario.append(['second']);
        t.true(response.isDone());
        t.regex(errorName(response().errorCode), /UNKNOWN_TOPIC_OR_PARTITION|NOT_LEADER_OR_FOLLOWER/);
        t.deepEqual(response().offsets, []);
      });
    }

    test.serial(`${subject} is not fenced for an epoch that ended before it`, (t) => {
      const { read } = open();
      raiseEpoch();
      const response = waiting(read(1));
      scenario.append(['second']);
      t.deepEqual(response(), { errorCode: 0, offsets: [1] });
    });
  }

test.serial('a fetch that names no epoch waits through a new one', (t) => {
  const response = waiting(consumer(newTopic(), scenario.leader)(1, 1, -1));
  raiseEpoch();
  scenario.append(['second']);
  t.deepEqual(response(), { errorCode: 0, offsets: [1] });
});

test.serial('a partition fences a watch and a read by its own epoch', (t) => {
  newTopic();
  const { epoch: leaderEpoch } = scenario.placement;
  const read = { offset: id<Offset>(1), bytesMax: MIB, follower: true, leaderEpoch } as const;
  const watches = [1, 2, 3].map((node) => scenario.send(node, { type: 'watch', ...read }));
  scenario.wait(50);
  raiseEpoch();
  scenario.append(['second']);
  for (const watch of watches) t.is(outcomeOf(watch()), 'FENCED_LEADER_EPOCH');
  t.is(outcomeOf(scenario.ask(scenario.leader, { type: 'read', ...read })), 'FENCED_LEADER_EPOCH');
});

/** Holds back the messages of the leader's partition actor, as a long mailbox would. */
function whileStalled<T>(request: Task<T>, change: () => void): T {
  const cell = scenario.cell(scenario.leader);
  assert(cell !== undefined);
  const working = { run: cell.run, call: cell.call };
  Object.assign(cell, { run: () => 0, call: () => false });
  const response = waiting(request);
  change();
  Object.assign(cell, working);
  scenario.append(['second']);
  return response();
}

test.serial('a read that is on its way to the partition is fenced', (t) => {
  t.deepEqual(whileStalled(consumer(newTopic(), scenario.leader)(0), raiseEpoch), FENCED);
});

test.serial('ListOffsets is fenced if the epoch rises while it waits', (t) => {
  const name = newTopic();
  const partitions = [{ partitionIndex: 0, currentLeaderEpoch: scenario.placement.epoch, timestamp: -1 }];
  const request = { replicaId: -1, isolationLevel: 0, topics: [{ name, partitions }] };
  const response = whileStalled(
    new Client(run, 'tool').send(`n${scenario.leader}`, listOffsets, 7, request),
    raiseEpoch,
  );
  t.like(response?.topics[0]?.partitions[0], { errorCode: errors.FENCED_LEADER_EPOCH, offset: -1 });
});

test.serial('OffsetForLeaderEpoch is fenced if the epoch rises while it waits', (t) => {
  const topic = newTopic();
  const { epoch } = scenario.placement;
  const topics = [{ topic, partitions: [{ partition: 0, currentLeaderEpoch: epoch, leaderEpoch: epoch }] }];
  const request = new Client(run, 'tool').send(`n${scenario.leader}`, offsetForLeaderEpoch, 4, { topics });
  const response = whileStalled(request, raiseEpoch);
  t.like(response?.topics[0]?.partitions[0], { errorCode: errors.FENCED_LEADER_EPOCH, endOffset: -1 });
});

for (const [what, change, error, keys] of [
  ['is stored once in the next epoch', raiseEpoch, 'NONE', ['first', '', 'second']],
  ['is refused by a deposed leader', changeLeader, 'NOT_LEADER_OR_FOLLOWER', ['first', 'second']],
] as const)
  test.serial(`a produce that waits ${what}`, (t) => {
    const request = produceRequest(newTopic(), batch({ time: run.now }));
    const response = whileStalled(new Client(run, 'producer').send(`n${scenario.leader}`, produce, 9, request), change);
    t.is(errorName(response?.responses[0]?.partitionResponses[0]?.errorCode), error);
    t.deepEqual(scenario.keys(scenario.leader), [...keys]);
  });

function* native(request: Request, client = cluster.client('native')): Task<Reply | undefined> {
  let reply: Reply | undefined;
  yield (resume) =>
    client.call(request, 2 * WAIT_MS, (outcome) => {
      if (outcome.type === 'reply') reply = outcome.reply;
      resume();
    });
  return reply;
}

function nativeFetch(name: string, offset: number, bytesMin: number) {
  const topic = scenario.node(1).metadata?.topic(name)?.id ?? id(0);
  const add: RequestOf<'fetch'>['add'] = [{ topic, partition: id(0), offset: id(offset), bytesMax: MIB }];
  const reply = waiting(native({ call: 'fetch', session: 0, add, drop: [], bytesMin, bytesMax: MIB, waitMs: WAIT_MS }));
  return () => {
    const fetched = reply();
    assert(fetched?.call === 'fetch');
    return fetched.parts.flatMap(({ fault, bytes }) => [
      ...[...batchesIn(bytes)].map((batch) => readBaseOffset(batch)),
      ...(fault ? [fault.code] : []),
    ]);
  };
}

for (const [cause, [offset, bytesMin]] of Object.entries(WAITS)) {
  test.serial(`a native fetch that waits ${cause} continues in a new epoch`, (t) => {
    const outcome = nativeFetch(newTopic(), offset, bytesMin);
    raiseEpoch();
    scenario.append(['second']);
    t.deepEqual(outcome(), offset === 0 ? [0, 1] : [1]);
  });

  test.serial(`a native fetch that waits ${cause} follows a new leader, or is told to`, (t) => {
    const outcome = nativeFetch(newTopic(), offset, bytesMin);
    changeLeader();
    scenario.append(['second']);
    t.true([offset === 0 ? '0,1' : '1', 'NOT_LEADER'].includes(outcome().join()));
  });

  test.serial(`a native fetch that waits ${cause} gets no records of a deleted or recreated topic`, (t) => {
    const topic = newTopic();
    const outcome = nativeFetch(topic, offset, bytesMin);
    recreate(topic);
    scenario.append(['second']);
    t.regex(outcome().join(), /^(UNKNOWN_PARTITION|NOT_LEADER)$/);
  });
}

/** The second member of a classic group waits for the first. */
function secondMember(call: string) {
  const group = newGroup();
  const log = id<PartitionId>(coordinatorOf(group));
  const host = `n${cluster.state.groupOf(log)?.leader}`;
  const [first, second] = [new Client(run, 'first'), new Client(run, 'second')];
  const join = (client: Client, memberId = '') =>
    client.send(host, joinGroup, 3, joinRequest(group, 't', { memberId }));
  const leader = begin(join(first))();
  const joining = waiting(join(second));
  if (call === 'JoinGroup') return { log, response: joining };
  begin(join(first, leader?.memberId))();
  const { memberId = '', generationId = 0 } = joining() ?? {};
  return { log, response: waiting(second.send(host, syncGroup, 3, syncRequest(group, memberId, generationId))) };
}

for (const [what, change] of Object.entries({ epoch: raiseEpoch, leader: changeLeader })) {
  for (const call of ['JoinGroup', 'SyncGroup'])
    test.serial(`a waiting ${call} is sent to find its coordinator after a change of ${what}`, (t) => {
      const { log, response } = secondMember(call);
      change(log);
      t.regex(errorName(response()?.errorCode), /NOT_COORDINATOR|COORDINATOR_NOT_AVAILABLE/);
    });

  test.serial(`a waiting heartbeat gets a retriable error after a change of its coordinator's ${what}`, (t) => {
    const client = cluster.client('member');
    const heartbeat = { call: 'heartbeat', group: newName(), member: 'a-member', waitMs: WAIT_MS } as const;
    const joined = begin(native({ ...heartbeat, epoch: 0, topics: [newTopic()] }, client))();
    assert(joined?.call === 'heartbeat', JSON.stringify(joined));
    const reply = waiting(native({ ...heartbeat, epoch: joined.epoch }, client));
    change(id(coordinatorOf(heartbeat.group)));
    t.like(reply(), { call: 'refused', fault: { retryable: true } });
  });
}
