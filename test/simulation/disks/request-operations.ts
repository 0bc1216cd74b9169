/** The operations of the table of waits for Kafka, RocketMQ and the JavaScript client, in which each request has a response. */

import assert from 'node:assert/strict';
import { joinGroup } from '../../../src/protocols/kafka/calls/join-group.ts';
import { offsetCommit } from '../../../src/protocols/kafka/calls/offset-commit.ts';
import { produce } from '../../../src/protocols/kafka/calls/produce.ts';
import { syncGroup } from '../../../src/protocols/kafka/calls/sync-group.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { commitRequest, joinRequest, syncRequest } from '../../support/kafka/group-requests.ts';
import { batch, produceRequest } from '../../support/kafka/requests.ts';
import { messagesOf, Client as RocketClient } from '../rocketmq/client.ts';
import { Client as KafkaClient } from '../transactions/client.ts';
import { Producer } from '../transactions/producer.ts';
import type { Operation, Site } from './site.ts';

function* succeed<T>(request: Task<{ readonly error: string; readonly response: T }>): Task<T> {
  const { error, response } = yield* request;
  assert.equal(error, 'NONE');
  return response;
}

function* newTopic(site: Site) {
  const { name: topic } = yield* site.run.createTopic(site.newName(), 2);
  return { topic, kafka: new KafkaClient(site.run, topic), rocket: new RocketClient(site.run, topic) };
}

const produceOf = (bytes: number): Operation =>
  function* (site) {
    const { topic, kafka } = yield* newTopic(site);
    const request = produceRequest(topic, batch({ values: ['x'.repeat(bytes)], time: site.run.now }));
    return () =>
      succeed(
        kafka.request(
          { topic, partition: 0 },
          [produce, 9],
          request,
          ({ responses }) => responses[0]?.partitionResponses[0]?.errorCode,
        ),
      );
  };

async function openJobs(site: Site, handler?: () => unknown) {
  const jobs = (await site.programs.start()).client.jobs(site.newName());
  if (handler !== undefined) void jobs.work(handler);
  return jobs;
}

const transaction = (hasOffsets: boolean): Operation =>
  function* (site) {
    const { topic } = yield* newTopic(site);
    const place = { topic, partition: 0 };
    const producer = new Producer(site.run, topic, topic, 1);
    yield* producer.init(60_000);
    return function* () {
      assert(yield* producer.send(place, ['x']));
      if (hasOffsets) assert(yield* producer.sendOffset(topic, place, 1));
      assert(yield* producer.end(true));
    };
  };

export const REQUEST_OPERATIONS = {
  'Kafka: produce': produceOf(100),
  'Kafka: produce a batch of 300 kB': produceOf(300_000),
  *'Kafka: commit offsets'(site) {
    const { topic, kafka } = yield* newTopic(site);
    let offset = 0;
    const request = () => commitRequest(topic, offset++, { groupId: topic });
    return () =>
      succeed(
        kafka.request(
          { group: topic },
          [offsetCommit, 8],
          request,
          ({ topics }) => topics[0]?.partitions[0]?.errorCode,
        ),
      );
  },
  *'Kafka: join a group, without the initial delay'(site) {
    const { topic, kafka } = yield* newTopic(site);
    const codeOf = ({ errorCode }: { readonly errorCode: number }) => errorCode;
    return function* () {
      const group = site.newName();
      const { memberId, generationId } = yield* succeed(
        kafka.request({ group }, [joinGroup, 3], joinRequest(group, topic), codeOf),
      );
      yield* succeed(kafka.request({ group }, [syncGroup, 3], syncRequest(group, memberId, generationId), codeOf));
    };
  },
  'Kafka: a transaction': transaction(false),
  'Kafka: a transaction with offsets': transaction(true),
  *'RocketMQ: send'(site) {
    const { topic, rocket } = yield* newTopic(site);
    return function* () {
      assert(yield* rocket.send(topic, 'x'));
    };
  },
  *'RocketMQ: pop and acknowledge a message'(site) {
    const { topic, rocket } = yield* newTopic(site);
    const group = { consumerGroup: topic, topic };
    const pop = { ...group, queueId: 0, maxMsgNums: 1, invisibleTime: 60_000, pollTime: 1_000, initMode: 0 };
    for (let count = 0; count < 10; count++) yield* rocket.send(topic, 'x');
    return function* () {
      const [message] = messagesOf(yield* site.run.retry(() => rocket.attempt('pop', pop)));
      assert(yield* rocket.attempt('ack', { ...group, extraInfo: message?.properties.get('POP_CK') ?? '' }));
    };
  },
  'Create a topic': async (site) => () => newTopic(site),
  async 'Jobs: add'(site) {
    const jobs = await openJobs(site);
    return () => jobs.add('x', 0);
  },
  async 'Jobs: add with an id of its own'(site) {
    const jobs = await openJobs(site);
    return () => jobs.add('x', 0, { id: site.newName() });
  },
  async 'Jobs: add with a delay'(site) {
    const jobs = await openJobs(site);
    return () => jobs.add('x', 0, { delayMs: 3_600_000 });
  },
  async 'Jobs: five in turn, each until its result'(site) {
    const jobs = await openJobs(site, () => 'done');
    return async () => {
      for (let count = 0; count < 5; count++) await (await jobs.add('x', 0)).result();
    };
  },
  async 'Jobs: five at once, until their results of 20 kB'(site) {
    const jobs = (await site.programs.start()).client.jobs(site.newName());
    void jobs.work(() => 'x'.repeat(20_000), { concurrency: 5 });
    return () => Promise.all(Array.from({ length: 5 }, async () => (await jobs.add('x', 0)).result()));
  },
  async 'Jobs: add until the start'(site) {
    let started = Promise.withResolvers<void>();
    const jobs = await openJobs(site, () => started.resolve());
    return () => {
      started = Promise.withResolvers();
      return Promise.all([jobs.add('x', 0), started.promise]);
    };
  },
  async 'Jobs: add until the result'(site) {
    const jobs = await openJobs(site, () => 'done');
    return async () => assert.equal(await (await jobs.add('x', 0)).result(), 'done');
  },
  async 'Jobs: the first add to a new queue'(site) {
    const { client } = await site.programs.start();
    return () => client.jobs(site.newName()).add('x', 0);
  },
} satisfies Record<string, Operation>;
