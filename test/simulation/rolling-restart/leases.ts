/** The workers with timed leases: native ones, a share consumer and a POP consumer. They repeat no request. */
import { id, type PartitionIndex } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { JOB } from '../../../src/model/queues/job.ts';
import type { Delivery } from '../../../src/model/queues/queue.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { incrementalAlterConfigs } from '../../../src/protocols/kafka/calls/incremental-alter-configs.ts';
import { shareFetch } from '../../../src/protocols/kafka/calls/share-fetch.ts';
import { shareGroupHeartbeat } from '../../../src/protocols/kafka/calls/share-group-heartbeat.ts';
import { errors } from '../../../src/protocols/kafka/faults.ts';
import { PROPERTY, textHeader } from '../../../src/records/properties.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { operations, resources } from '../../support/kafka/config-requests.ts';
import type { Run } from '../cluster/run.ts';
import { Broker, textOf } from '../queues/broker.ts';
import { messagesOf, Client as RocketmqClient, STATUS } from '../rocketmq/client.ts';
import { Client as KafkaClient } from '../transactions/client.ts';
import { recordsIn } from '../transactions/share-group.ts';
import { Flow, LONG_MS, pause } from './flow.ts';

const WAIT_MS = 1_500;
const ACCEPT = 1;

export const leasingClients = (run: Run): Task[] => [
  nativeWorker(run, new Flow(run, 'native-partition'), false),
  nativeWorker(run, new Flow(run, 'native-jobs'), true),
  shareConsumer(run, new Flow(run, 'Kafka-share')),
  popConsumer(run, new Flow(run, 'RocketMQ-pop')),
  orderlyGroup(run),
];

/** The body is also the key. */
const publishing = (run: Run, topic: Topic) =>
  function* (bodies: string[]): Task<boolean> {
    const messages = bodies.map((body) => ({
      topic: topic.id,
      key: Buffer.from(body),
      value: Buffer.from(body),
      headers: [],
    }));
    return (yield* new Broker(run).send(messages)).length === bodies.length;
  };

function* nativeWorker(run: Run, flow: Flow, jobs: boolean): Task {
  const { cluster } = run;
  const { name } = flow;
  const topic = yield* run.createTopic(name, 1, { keyIndex: jobs });
  const client = cluster.client(name, run.pickNode());
  const adder = cluster.client(`adder of ${name}`, run.pickNode());
  const place = { topic: topic.id, partition: id<PartitionIndex>(0) };
  const queue = jobs ? { name } : { name, ...place };
  const settings = { leaseMs: LONG_MS, jobs };
  yield* cluster.call(client, { call: 'defineQueue', name, create: 'native', topics: [topic.id], settings });

  function* addJobs(bodies: string[]): Task<boolean> {
    const messages = bodies.map((body) => ({
      key: null,
      value: Buffer.from(body),
      headers: [textHeader(PROPERTY.messageId, body), textHeader(JOB.token, body)],
    }));
    const request = { call: 'addJobs', queue, topic: topic.id, messages, delaysMs: bodies.map(() => 0) } as const;
    // As the client does. The search for the ids fails while a scheduler or a partition moves.
    const { added } = yield* run.retry(function* () {
      return (yield* cluster.pipeline(adder, [request]))[0] ?? null;
    });
    return added.every(Boolean);
  }
  function* ack(messages: readonly Delivery[]): Task {
    if (messages.length === 0) return;
    const settlements = messages.map(
      ({ position, leaseId }) => ({ first: position, last: position, leaseId, action: 'ack' }) as const,
    );
    const [reply] = yield* cluster.pipeline(client, [{ call: 'settle', queue, settlements }]);
    flow.check(
      reply?.outcomes.every((outcome) => 'leaseId' in outcome),
      `acking failed: ${JSON.stringify(reply)}`,
    );
  }
  const long: Delivery[] = [];
  const limits = { messagesMax: 50, bytesMax: MIB, waitMs: WAIT_MS };
  for (const isDone = cluster.spawn(flow.produce(jobs ? addJobs : publishing(run, topic))); !isDone(); ) {
    const [reply] = yield* cluster.pipeline(client, [
      { call: 'receive', name, owner: name, places: [place], ...limits },
    ]);
    const [part] = reply?.parts ?? [];
    flow.check(reply && !part?.fault, `receiving failed: ${part?.fault?.message}`);
    const messages = part?.messages ?? [];
    long.push(...messages.filter((message) => flow.received(textOf(message), message.deliveryCount > 1)));
    yield* ack(messages.filter((message) => !long.includes(message)));
  }
  yield* ack(long);
}

function* shareConsumer(run: Run, flow: Flow): Task {
  const { name: groupId } = flow;
  const topic = yield* run.createTopic(groupId);
  const client = new KafkaClient(run, groupId);
  const member = { groupId, memberId: 'member' };
  const configs = Object.entries({
    'share.auto.offset.reset': 'earliest',
    'share.record.lock.duration.ms': `${LONG_MS}`,
  }).map(([name, value]) => ({ name, value, configOperation: operations.SET }));
  const { error } = yield* client.request(
    { group: groupId },
    [incrementalAlterConfigs, 1],
    { resources: [{ resourceType: resources.GROUP, resourceName: groupId, configs }], validateOnly: false },
    ({ responses }) => responses[0]?.errorCode,
  );
  flow.check(error === 'NONE', `configuring the group failed with ${error}`);
  const { response: joined } = yield* client.request(
    { group: groupId },
    [shareGroupHeartbeat, 1],
    { ...member, memberEpoch: 0, rackId: null, subscribedTopicNames: [topic.name] },
    ({ errorCode }) => errorCode,
  );
  const topicId = joined.assignment?.topicPartitions[0]?.topicId as string;
  const limits = { maxWaitMs: WAIT_MS, minBytes: 1, maxBytes: MIB, maxRecords: 50, batchSize: 50, shareAcquireMode: 0 };
  const long: number[] = [];
  let epoch = 0;

  /** Returns the offsets to accept next. */
  function* fetch(accepted: readonly number[]): Task<number[]> {
    const acknowledgementBatches = accepted.map((offset) => ({
      firstOffset: offset,
      lastOffset: offset,
      acknowledgeTypes: [ACCEPT],
    }));
    const topics = [{ topicId, partitions: [{ partitionIndex: 0, acknowledgementBatches }] }];
    const request = {
      ...member,
      ...limits,
      shareSessionEpoch: epoch++,
      isRenewAck: false,
      topics,
      forgottenTopicsData: [],
    };
    const response = yield* client.send(run.pickNode().name, shareFetch, 2, request);
    const part = response?.responses[0]?.partitions[0];
    const codes = [response?.errorCode, part?.errorCode ?? errors.NONE, part?.acknowledgeErrorCode ?? errors.NONE];
    flow.check(
      codes.every((code) => code === errors.NONE),
      `a fetch failed with ${codes}`,
    );
    const offsets: number[] = [];
    for (const [offset, key] of recordsIn(part?.records ?? new Uint8Array(0))) {
      const range = part?.acquiredRecords.find(
        ({ firstOffset, lastOffset }) => firstOffset <= offset && offset <= lastOffset,
      );
      if (range !== undefined) (flow.received(key, range.deliveryCount > 1) ? long : offsets).push(offset);
    }
    return offsets;
  }
  const isDone = run.cluster.spawn(flow.produce(publishing(run, topic)));
  for (let accepted: number[] = []; !isDone(); ) accepted = yield* fetch(accepted);
  yield* fetch(long);
}

function* popConsumer(run: Run, flow: Flow): Task {
  const { name: topic } = yield* run.createTopic(flow.name);
  const producer = new RocketmqClient(run, `producer of ${topic}`);
  const client = new RocketmqClient(run, topic);
  const group = { consumerGroup: topic, topic };
  const request = { ...group, queueId: -1, maxMsgNums: 32, invisibleTime: LONG_MS, pollTime: WAIT_MS };
  function* ack(extraInfo = ''): Task {
    flow.check(yield* client.attempt('ack', { ...group, extraInfo }), `acking ${extraInfo} failed`);
  }
  function* send([body = '']: string[]): Task<boolean> {
    return (yield* producer.send(topic, body)) !== null;
  }
  let long: string | undefined;
  for (const isDone = run.cluster.spawn(flow.produce(send, 1)); !isDone(); ) {
    const response = yield* client.request('pop', request);
    flow.check(
      response?.code === STATUS.ok || response?.code === STATUS.pollTimeout,
      `a pop failed with ${response?.code}`,
    );
    for (const { body, reconsumeTimes, properties } of response ? messagesOf(response) : []) {
      if (flow.received(body, reconsumeTimes > 0)) long = properties.get('POP_CK');
      else run.cluster.spawn(ack(properties.get('POP_CK')));
    }
  }
  yield* ack(long);
}

/** A RocketMQ group keeps its members, so that it does not rebalance, and a queue's lock keeps its holder. */
function* orderlyGroup(run: Run): Task {
  const { name: consumerGroup } = yield* run.createTopic('orderly');
  const members = ['holder', 'rival'].map((clientId) => ({ clientId, client: new RocketmqClient(run, clientId) }));
  const mqSet = [{ topic: consumerGroup, queueId: 0 }];
  for (const { clientId, client } of members)
    yield* client.request('heartbeat', {}, { clientID: clientId, consumerDataSet: [{ groupName: consumerGroup }] });
  for (; !run.stopping; yield* pause(run, 3_000))
    for (const { clientId, client } of members) {
      const locked = String((yield* client.attempt('lock', {}, { consumerGroup, clientId, mqSet }))?.body);
      run.check(locked.includes(clientId === 'holder' ? consumerGroup : '[]'), `the ${clientId} has locked ${locked}`);
      const listed = String((yield* client.attempt('members', { consumerGroup }))?.body);
      run.check(
        members.every((member) => listed.includes(member.clientId)),
        `the group's members are ${listed}`,
      );
    }
}
