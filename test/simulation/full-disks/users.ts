/** What the clients of each protocol must still be able to do while all disks are full. */

import { MIB } from '../../../src/model/limits.ts';
import { RESULT_PARTITIONS } from '../../../src/model/queues/job.ts';
import type { Delivery, QueueRef } from '../../../src/model/queues/queue.ts';
import { deleteRecords } from '../../../src/protocols/kafka/calls/delete-records.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { DiskUser } from '../../../src/testing/simulation/full-disks.ts';
import { table } from '../../support/amqp-wire.ts';
import { Channel, lengthOf } from '../amqp/client.ts';
import type { Run } from '../cluster/run.ts';
import { contentOf, createJobQueue, queue as jobQueue } from '../jobs/jobs.ts';
import { type Hello, Link, persistent } from '../mqtt/client.ts';
import { Broker } from '../queues/broker.ts';
import { messagesOf, Client as RocketmqClient } from '../rocketmq/client.ts';
import { Consumer } from '../transactions/consumer.ts';
import { Producer } from '../transactions/producer.ts';
import { ShareGroup } from '../transactions/share-group.ts';

const HOUR_MS = 3_600_000;

function* until(run: Run, attempt: () => Task<unknown>): Task {
  while (!(yield* attempt())) yield* run.cluster.sleep(20, 300);
}

export function* amqpUser(run: Run): Task<DiskUser> {
  /** Repeats the steps on a new channel until they succeed. */
  const onChannel = (steps: (channel: Channel) => Task<unknown>): Task =>
    until(run, function* () {
      const channel = yield* Channel.open(run, 'consumer');
      const result = yield* steps(channel);
      channel.close();
      return result;
    });
  const args = table({ 'x-dead-letter-exchange': '', 'x-dead-letter-routing-key': 'dead' });
  yield* onChannel((channel) => channel.call('queue.declare', { queue: 'dead', durable: true }));
  yield* onChannel((channel) => channel.call('queue.declare', { queue: 'backlog', durable: true, args }));
  let publisher: Channel | undefined;
  return {
    name: 'AMQP',
    *write() {
      if (!publisher?.open) publisher = yield* Channel.open(run, 'publisher', 'confirm.select');
      publisher.publish('', 'backlog', 'message');
      return (yield* publisher.confirms()).length > 0;
    },
    *free(begin) {
      begin('passive queue.declare');
      yield* onChannel((channel) => lengthOf(channel, 'backlog'));
      begin('basic.get and basic.reject');
      yield* onChannel(function* (channel) {
        const [message] = yield* channel.get('backlog');
        if (message !== undefined) channel.send('basic.reject', { deliveryTag: message.deliveryTag });
        return message && (yield* lengthOf(channel, 'backlog'));
      });
      begin('basic.consume of the dead letter');
      yield* onChannel(function* (channel) {
        yield* channel.call('basic.consume', { queue: 'dead' });
        const [message] = yield* channel.receive();
        if (message !== undefined) channel.send('basic.ack', { deliveryTag: message.deliveryTag });
        return message && (yield* channel.call('connection.close'));
      });
      begin('queue.purge');
      yield* onChannel((channel) => channel.call('queue.purge', { queue: 'backlog' }));
      yield* onChannel(function* (channel) {
        return (yield* lengthOf(channel, 'backlog')) === 0 && (yield* lengthOf(channel, 'dead')) === 0;
      });
      begin('queue.delete');
      yield* onChannel((channel) => channel.call('queue.delete', { queue: 'dead' }));
    },
  };
}

/** Leases one message, and settles it. */
function* finishOne(broker: Broker, queue: QueueRef, action: 'ack' | 'reject'): Task<Delivery> {
  return yield* broker.run.retry(function* () {
    const { messages } = yield* broker.call({ call: 'acquire', queue, messagesMax: 1, bytesMax: MIB, waitMs: 500 });
    const settlements = messages.map(({ position, leaseId }) => ({ first: position, last: position, leaseId, action }));
    const settled = yield* broker.attempt({ call: 'settle', queue, settlements });
    return 'leaseId' in (settled?.outcomes[0] ?? {}) ? (messages[0] as Delivery) : null;
  });
}

export function* jobUser(run: Run): Task<DiskUser> {
  const broker = new Broker(run);
  const queue = jobQueue;
  const { topic, results, deadLetters } = yield* createJobQueue(broker);
  let added = 0;
  const add = (id: string, delayMs = 0) =>
    ({
      call: 'addJobs',
      queue,
      topic: topic.id,
      messages: [contentOf({ id, token: id })],
      delaysMs: [delayMs],
    }) as const;
  yield* broker.call(add('delayed', HOUR_MS));
  const isStored = (...place: Parameters<Broker['messagesOf']>): Task =>
    until(run, function* () {
      return (yield* broker.messagesOf(...place)).length > 0;
    });
  return {
    name: 'jobs',
    *write() {
      return (yield* broker.attempt(add(`job-${added++}`))) !== null;
    },
    *free(begin) {
      begin('completing a job');
      const { value } = yield* finishOne(broker, queue, 'ack');
      begin('findJobs');
      yield* broker.call({ call: 'findJobs', queue, ids: [Buffer.from(value ?? []).toString()] });
      yield* isStored(results, RESULT_PARTITIONS.completed);
      begin('failing a job');
      yield* finishOne(broker, queue, 'reject');
      yield* isStored(deadLetters);
      begin('cancelling a delayed job');
      yield* broker.call({ call: 'changeMessage', queue, action: 'cancel', id: 'delayed' });
      yield* isStored(results, RESULT_PARTITIONS.cancelled);
      begin('browseQueue');
      yield* broker.call({ call: 'browseQueue', queue, state: 'waiting', from: 0, messagesMax: 5 });
      begin('purgeQueue');
      yield* broker.call({ call: 'purgeQueue', queue });
    },
  };
}

/** Its writer schedules messages, whose payloads have a log of their own. */
export function* queueUser(run: Run): Task<DiskUser> {
  const broker = new Broker(run);
  const topic = yield* broker.createTopic('queued');
  const queue = { name: 'queued' };
  yield* broker.call({ call: 'declareQueue', queue });
  yield* broker.call({ call: 'bind', queue, topic: topic.id });
  return {
    name: 'queues and delayed messages',
    *write() {
      return (yield* broker.publish(topic, 1, { deliverAt: run.now + 100 })).length > 0;
    },
    *free(begin) {
      begin('acquire and settle');
      yield* finishOne(broker, queue, 'ack');
      begin('purgeQueue');
      yield* broker.call({ call: 'purgeQueue', queue });
      begin('deleteQueue');
      yield* broker.call({ call: 'deleteQueue', queue });
    },
  };
}

/** QoS 1 is stored by a batcher, and QoS 2 by the session's coordinator. */
export function* mqttUser(run: Run, qos: 1 | 2): Task<DiskUser> {
  const topic = `readings/${qos}`;
  const device = persistent(`device-${qos}`);
  let received = 0;
  const connected = (hello: Hello, steps: (link: Link) => Task<boolean>): Task =>
    until(run, function* () {
      const link: Link = new Link(run, hello, ({ cmd, messageId = 0 }) => {
        if (cmd !== 'publish') return;
        received++;
        link.send({ cmd: qos === 1 ? 'puback' : 'pubrec', messageId });
      });
      const isDone = (yield* link.accepted()) && (yield* steps(link));
      link.connection.close();
      return isDone;
    });
  const receive = (link: Link, count: number): Task<boolean> => {
    received = 0;
    return link.connection.expect(() => received >= count);
  };
  yield* connected(device, (link) => link.subscribe(topic, qos));
  let publisher: Link | undefined;
  let reason: number | undefined;
  let messageId = 0;
  return {
    name: `MQTT with QoS ${qos}`,
    *write() {
      if (!publisher?.connection.open)
        publisher = new Link(run, { clientId: `sensor-${qos}`, protocolVersion: 5 }, (packet) => {
          if (packet.cmd === 'puback' || packet.cmd === 'pubrec') reason = packet.reasonCode ?? 0;
        });
      reason = undefined;
      publisher.send({ cmd: 'publish', topic, payload: 'x', qos, retain: true, dup: false, messageId: ++messageId });
      yield* publisher.connection.expect(() => reason !== undefined);
      if (qos === 2 && reason === 0) publisher.send({ cmd: 'pubrel', messageId });
      return reason === 0;
    },
    *free(begin) {
      begin('receiving the backlog of a session');
      yield* connected(device, function* (link) {
        return (yield* link.connection.expect(() => received > 0)) && (yield* link.unsubscribe(topic));
      });
      begin('a clean start, and receiving a retained message');
      yield* connected({ ...device, clean: true }, function* (link) {
        const subscribed = run.cluster.spawn(link.subscribe(topic, qos));
        return (yield* receive(link, 1)) && subscribed();
      });
    },
  };
}

export function* rocketmqUser(run: Run): Task<DiskUser> {
  const { name: topic } = yield* run.createTopic('rockets');
  const [producer, client] = [new RocketmqClient(run, 'producer'), new RocketmqClient(run, 'consumer')];
  return {
    name: 'RocketMQ',
    *write() {
      return (yield* producer.send(topic, 'message')) !== null;
    },
    *free(begin) {
      begin('pull');
      yield* until(run, function* () {
        return (yield* client.pull(topic, 0))?.messages.length;
      });
      begin('committing an offset');
      const offset = { consumerGroup: 'readers', topic, queueId: 0, commitOffset: 1 };
      yield* until(run, () => client.attempt('commitOffset', offset));
      begin('pop and ack');
      const group = { consumerGroup: 'poppers', topic };
      const request = { ...group, queueId: -1, maxMsgNums: 1, invisibleTime: 5_000, pollTime: 500, initMode: 0 };
      yield* until(run, function* () {
        const [message] = messagesOf(yield* run.retry(() => client.attempt('pop', request)));
        return yield* client.attempt('ack', { ...group, extraInfo: message?.properties.get('POP_CK') ?? '' });
      });
    },
  };
}

/** A transaction is open while the disks fill, and holds back the records after it until its marker is stored. */
export function* kafkaUser(run: Run): Task<DiskUser> {
  const broker = new Broker(run);
  const topic = yield* broker.createTopic('transacted');
  const place = { topic: topic.name, partition: 0 };
  const producer = new Producer(run, 'open', 'open', 2);
  yield* producer.init(600_000);
  yield* producer.send(place, ['first ~0']);
  return {
    name: 'Kafka',
    *write() {
      return (yield* broker.publish(topic, 1)).length > 0;
    },
    *free(begin) {
      begin('EndTxn');
      run.check((yield* producer.sendOffset('readers', place, 1)) && (yield* producer.end(true)), 'EndTxn failed');
      begin('Fetch with read_committed');
      const consumer = new Consumer(run, 'reader', place);
      while (!consumer.isAtEnd) yield* consumer.poll();
      begin('ShareFetch');
      const group = new ShareGroup(run, 'read_committed', place, () => undefined);
      yield* group.start();
      while (group.received.size === 0) yield* run.cluster.sleep(100);
      begin('DeleteRecords');
      const topics = [{ name: topic.name, partitions: [{ partitionIndex: 0, offset: 2 }] }];
      const { error } = yield* producer.client.request(
        place,
        [deleteRecords, 2],
        { topics, timeoutMs: 2_000 },
        (response) => response.topics[0]?.partitions[0]?.errorCode,
      );
      run.check(error === 'NONE', `DeleteRecords failed with ${error}`);
    },
  };
}
