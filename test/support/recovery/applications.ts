/**
 * Applications that together use every kind of state. Each runs for several rounds, leaves work unfinished until the
 * last, and returns what its clients have seen. That depends only on the rounds, and not on timing.
 */
import { deepEqual, equal } from 'node:assert/strict';
import type { ConfirmChannel, GetMessage } from 'amqplib';
import kafkajs from 'kafkajs';
import type { Client, QueueMessage } from '../../../src/client/index.ts';
import { contentsOf } from '../backup/support.ts';
import { alter, operations, resources } from '../kafka/config-requests.ts';
import { ShareMember } from '../kafka/share-member.ts';
import { persistent } from '../mqtt-wire.ts';
import { bodiesOf, messagesOf, type Remoting } from '../rocketmq-wire.ts';
import { until } from '../until.ts';
import type { Site } from './site.ts';

export interface Round {
  readonly index: number;
  /** The messages to send: at least two, which no other round has. */
  readonly values: readonly string[];
  /** How many messages to finish: at least one, and in the last round all that are left. */
  readonly finishes: number;
  /** How many are finished after this round. */
  readonly finished: number;
  readonly isLast: boolean;
}

type Application = (site: Site, round: Round) => Promise<unknown>;
type Mails = { mail: (id: string) => string };

const [ACCEPT, RELEASE] = [1, 2];
const DAY_MS = 86_400_000;
const PARTITIONER = { createPartitioner: kafkajs.Partitioners.DefaultPartitioner };

async function times<T>(count: number, next: (at: number) => Promise<T>): Promise<T[]> {
  const results: T[] = [];
  while (results.length < count) results.push(await next(results.length));
  return results;
}

/** Offsets are left out, because a change of leader takes one. */
const valuesIn = async (client: Client, topic: string, count = 0): Promise<string[]> =>
  (
    await until(`${count} messages in ${topic}`, () => contentsOf(client, topic), {
      accept: ({ length }) => length >= count,
      retryErrors: true,
    })
  ).map(({ partition, value }) => `${partition}:${value}`);

const refusalOf = (attempt: Promise<unknown>): Promise<unknown> =>
  attempt.then(
    () => Promise.reject(new Error('a request that must be refused has succeeded')),
    (error) => error.type ?? error.code ?? error.message,
  );

const native = {
  async records(site, { values, index }) {
    await using client = await site.native();
    await client.producer().sendBatch(values.map((value) => ({ topic: 'orders', key: value, value })));
    await client.producer().send({ topic: 'prices', key: 'tea', value: String(index) });
    await client.producer().send({ topic: `new-${index}`, value: 'first' });
    const created = await times(index + 1, (at) => valuesIn(client, `new-${at}`));
    return [await valuesIn(client, 'orders'), await valuesIn(client, 'prices'), created];
  },

  async transactions(site, { values }) {
    await using client = await site.native();
    await using producer = client.transactionalProducer({ transactionalId: 'ledger' });
    await producer.transaction((open) => open.sendBatch(values.map((value) => ({ topic: 'ledger', value }))));
    await refusalOf(
      producer.transaction(async (open) => {
        await open.send({ topic: 'ledger', value: 'aborted' });
        throw new Error('abort');
      }),
    );
    return await valuesIn(client, 'ledger');
  },

  async queues(site, { values, finishes, index }) {
    await using client = await site.native();
    const { queues } = client.admin();
    const seen = [];
    for (const topic of ['work', 'urgent']) {
      await client.producer().sendBatch(values.map((value, at) => ({ topic, value, headers: { priority: at % 3 } })));
      const { ready, leased } = await queues.describe(topic);
      await using worker = client.queue({ queue: topic, topics: topic, prefetch: 1 });
      const texts = await times(finishes, async (at) => {
        const message: QueueMessage = await until(topic, async () => (await worker.receive({ waitMs: 1_000 }))[0]);
        await (at === 0 ? message.reject('out of stock') : message.ack());
        return `${message.text()} #${message.deliveryCount}`;
      });
      seen.push({ ready, leased, texts });
    }
    return [seen, await valuesIn(client, 'failed', index + 1), await valuesIn(client, 'urgent.dlq', index + 1)];
  },

  async jobs(site, { index, isLast }) {
    await using client = await site.native();
    const jobs = client.jobs<Mails>('mails');
    const add = (id: string, delayMs = 0) => jobs.add('mail', id, { id, delayMs });
    const ran: string[] = [];
    await add(`delayed-${index}`, DAY_MS);
    const { duplicate } = await add('delayed-0', DAY_MS);
    if (isLast) await jobs.retry('delayed-0');
    await add(`done-${index}`);
    const worker = client.jobs<Mails>('mails');
    const working = worker.work({ mail: ({ data }) => `mail ${ran.push(data) && data}` });
    const ids = ['done-0', `done-${index}`, ...(isLast ? ['delayed-0', 'waiting-0'] : [])];
    const results = await Promise.all(ids.map((id) => jobs.result(id, { timeoutMs: 60_000 })));
    await Promise.all([worker.close(), working]);
    await add(`waiting-${index}`);
    return { duplicate, results, ran: ran.sort(), state: (await jobs.get(`waiting-${index}`))?.state };
  },

  async delayed(site, { values, finishes, finished, index }) {
    await using client = await site.native();
    const { scheduled } = client.admin();
    for (const [at, value] of values.entries())
      await client.schedule({ topic: 'reminders', value }, { delayMs: DAY_MS * (index + 1) + at });
    const waiting = (await scheduled.list({ topic: 'reminders' })).toSorted((a, b) => a.deliverAt - b.deliverAt);
    for (const { handle } of waiting.slice(0, finishes)) await scheduled.reschedule(handle, { delayMs: 0 });
    return [waiting.length, (await valuesIn(client, 'reminders', finished)).sort()];
  },

  async repeats(site, { index }) {
    await using client = await site.native();
    const { repeats } = client.admin();
    for (const name of [`kept-${index}`, `removed-${index}`])
      await client.schedule({ topic: 'reports', value: name }, { name, everyMs: 20 * DAY_MS });
    if (index > 0) await repeats.remove('reports', `removed-${index - 1}`);
    return (await repeats.list()).map(({ name }) => name).sort();
  },

  async deduplication(site, { index }) {
    await using client = await site.native();
    for (let at = 0; at <= index; at++)
      await client.producer().send({ topic: 'once', value: `${at}`, deduplication: { id: `${at}`, windowMs: '1h' } });
    return await valuesIn(client, 'once', index + 1);
  },

  /** Stays in its site, so it is used only before the standby takes over and after the return. */
  async siteState(site, { index, isLast }) {
    if (index > 0 && !isLast) return null;
    await using client = await site.native();
    if (index === 0) await site.management('PUT', 'users/banned', { tags: 'auditor' });
    await client.producer().send({ topic: 'stamps', value: `${index}` });
    const { tiered } = (await client.admin().describeTopic('stamps')).topic.settings;
    return [tiered, await valuesIn(client, 'stamps'), JSON.parse(await site.management('GET', 'users/banned')).tags];
  },

  /** The last round begins with a backlog, and sends the dead letters of all rounds through the rule again. */
  async connector(site, { values, index, isLast }) {
    await using client = await site.native('admin');
    const admin = client.admin();
    const send = (...all: string[]) => client.producer().sendBatch(all.map((value) => ({ topic: 'sales', value })));
    const sale = (item: string): string => JSON.stringify({ item });
    const deadLetters = (count: number) => valuesIn(client, 'plugin.connector-totals.dlq', count);
    await admin.resumeConnector('totals');
    await send(`no JSON ${index}`, ...values.map(sale));
    const totals = await until(() => valuesIn(client, 'totals'), {
      accept: (all) => all.includes(`0:${values.at(-1)}`),
    });
    const seen = [totals, await deadLetters(index + 1)];
    if (isLast)
      return [seen, await admin.deadLetters.redrive('plugin.connector-totals'), await deadLetters(2 * (index + 1))];
    await until(async () => (await admin.describeConnector('totals')).lag === 0);
    if (index === 0) return seen;
    await admin.pauseConnector('totals');
    await send(sale('backlog'));
    return seen;
  },

  async routes(site, { values }) {
    await using client = await site.native();
    await client.producer().sendBatch(values.map((value) => ({ topic: 'parcels', value })));
    return await until(() => valuesIn(client, 'routed'), {
      accept: (all) => all.includes(`0:${values.at(-1)}`),
    });
  },

  async halfMessages(site, { index, isLast }) {
    await using client = await site.native();
    await using producer = client.halfMessages({ group: 'shop', check: () => (isLast ? 'commit' : 'unknown') });
    if (!isLast) await producer.prepare({ topic: 'halves', value: `${index}` });
    return (await valuesIn(client, 'halves', isLast ? index : 0)).sort();
  },
} satisfies Record<string, Application>;

const takeAmqp = (channel: ConfirmChannel, queue: string) =>
  until(`a message in ${queue}`, () => channel.get(queue)) as Promise<GetMessage>;

const ask = (request: () => ReturnType<Remoting['request']>) => until(request, { accept: ({ code }) => code === 0 });

/** Whether the RocketMQ consumer gets the lock on its group's queue. */
export async function lockOrderly(site: Site, clientId: string, consumerGroup = 'orderly'): Promise<boolean> {
  using wire = await site.rocketmq();
  const { body } = await ask(() =>
    wire.request(41, {}, { consumerGroup, clientId, mqSet: [{ topic: 'orderly', queueId: 0 }] }),
  );
  return JSON.parse(String(body)).lockOKMQSet.length > 0;
}

const otherProtocols = {
  async kafka(site, { values, finishes, index }) {
    const kafka = site.kafka();
    const [producer, consumer] = [
      kafka.producer(PARTITIONER),
      kafka.consumer({ groupId: 'billing', maxWaitTimeInMs: 50 }),
    ];
    const got: kafkajs.KafkaMessage[] = [];
    try {
      await producer.connect();
      await producer.send({ topic: 'events', messages: values.map((value) => ({ value })) });
      await consumer.subscribe({ topic: 'events', fromBeginning: true });
      await consumer.run({ autoCommit: false, eachMessage: async ({ message }) => void got.push(message) });
      await until('the last event', () => String(got.at(-1)?.value) === values.at(-1));
      await consumer.commitOffsets([
        { topic: 'events', partition: 0, offset: `${Number(got[finishes - 1]?.offset) + 1}` },
      ]);
    } finally {
      await Promise.all([producer.disconnect(), consumer.disconnect()]);
    }
    await using root = await site.native('admin');
    if (index === 0) await root.admin().limitGroup('billing', { messagesPerSecondMax: 5_000 });
    return [got.map(({ value }) => String(value)), await root.admin().limitGroup('billing')];
  },

  /** Finishes the newest records, so that the unfinished ones lie before and between them. */
  async shareGroup(site, { values, finishes, index }) {
    await using client = await site.native();
    await client.producer().sendBatch(values.map((value) => ({ topic: 'shared', value })));
    using wire = await site.kafkaWire('leader', 'shared');
    using coordinator = await site.kafkaWire('coordinator', 'shared');
    if (index === 0)
      await alter(wire, resources.GROUP, 'shared', ['share.auto.offset.reset', operations.SET, 'earliest']);
    const member = new ShareMember('shared');
    await until(async () => (await member.heartbeat(coordinator))?.assignment?.topicPartitions.length);
    const stored = new Map((await contentsOf(client, 'shared')).map(({ offset, value }) => [offset, value]));
    const leased = new Map<number, string>();
    let epoch = 0;
    await until('the last record', async () => {
      for (const range of (await member.fetch(wire, epoch++, { maxWaitMs: 500 })) ?? [])
        for (let offset = range.firstOffset; offset <= range.lastOffset; offset++)
          if (stored.has(offset)) leased.set(offset, `${stored.get(offset)} #${range.deliveryCount}`);
      return leased.has(Math.max(...stored.keys()));
    });
    for (const [at, offset] of [...leased.keys()].reverse().entries())
      equal(await member.ackFrom(wire, epoch++, offset, [at < finishes ? ACCEPT : RELEASE]), 0);
    await member.ack(wire, -1);
    await member.heartbeat(coordinator, -1);
    return [...leased.values()];
  },

  /** The holder never unlocks, and must get its queue again at once wherever it continues. */
  async orderly(site, { values, finishes, index }) {
    using wire = await site.rocketmq();
    const place = { consumerGroup: 'orderly', topic: 'orderly', queueId: 0 };
    for (const value of values) await ask(() => wire.send(place.topic, value));
    const holders = [await lockOrderly(site, 'holder'), await lockOrderly(site, 'rival')];
    deepEqual(holders, [true, false]);
    let offset = index === 0 ? 0 : (await ask(() => wire.request(14, place))).fields.count('offset');
    return await times(finishes, async () => {
      const response = await ask(() => wire.pull(place.topic, offset, { maxMsgNums: 1 }));
      offset = response.fields.count('nextBeginOffset');
      await ask(() => wire.request(15, { ...place, commitOffset: offset }));
      return bodiesOf(response).join();
    });
  },

  async mqttSessions(site, { values, finishes, index }) {
    const seen = [];
    for (const [name, filter] of Object.entries({
      'home/hall': 'home/+',
      'sensors/roof': 'sensors/#',
      tasks: '$share/pool/tasks',
    })) {
      const resume = () => site.mqtt(persistent(name, { receiveMaximum: 1 }));
      if (index === 0) {
        const first = await resume();
        await first.subscribe(filter);
        await first.disconnect();
      }
      const publisher = await site.mqtt();
      for (const value of values) await publisher.publish(name, value);
      await publisher.disconnect();
      const subscriber = await resume();
      if (!subscriber.connack.sessionPresent) throw new Error(`the session ${name} is gone`);
      seen.push(await subscriber.take(finishes));
      await subscriber.disconnect();
    }
    return seen;
  },

  async retained(site, { values, index }) {
    const client = await site.mqtt();
    const changes = {
      [`kept-${index}`]: 'on',
      changed: values.join(),
      [`cleared-${index}`]: 'on',
      [`cleared-${index - 1}`]: '',
    };
    for (const [name, value] of Object.entries(changes)) await client.publish(`lamp/${name}`, value, { retain: true });
    await client.subscribe('lamp/#');
    const seen = await client.take(index + 3);
    await client.expectNothing();
    await client.disconnect();
    return seen.sort();
  },

  async amqp(site, { values, finishes, index, isLast }) {
    const seen = [];
    for (const [vhost, exchange, key, queue] of [
      ['shop', 'events', 'order.paid', 'mail'],
      ['/', 'invoices', 'due', 'due'],
    ] as const) {
      await using channel = await site.amqp(vhost);
      await channel.assertQueue(`since-${index}`);
      await channel.bindQueue(`since-${index}`, exchange, key);
      for (const value of values)
        channel.publish(exchange, key, Buffer.from(value), { persistent: true, messageId: value });
      await channel.waitForConfirms();
      const texts = await times(finishes, async (at) => {
        const message = await takeAmqp(channel, queue);
        if (at === 0) channel.reject(message, false);
        else channel.ack(message);
        return `${message.content} ${message.properties.messageId}`;
      });
      const countOf = async (name: string): Promise<number> => (await channel.checkQueue(name)).messageCount;
      seen.push(texts, await countOf(queue), await times(index + 1, (at) => countOf(`since-${at}`)));
      if (vhost !== 'shop') continue;
      seen.push(await until('the dead letter', () => countOf('graveyard'), { accept: (count) => count > index }));
      if (isLast) seen.push(await times(index + 1, async () => String((await takeAmqp(channel, 'graveyard')).content)));
    }
    return seen;
  },

  async rocketmq(site, { values, finishes, index }) {
    using wire = await site.rocketmq();
    const topic = 'rocket';
    const place = { consumerGroup: topic, topic, queueId: 0 };
    if (index === 0) {
      await ask(() =>
        wire.request(17, { topic, readQueueNums: 1, writeQueueNums: 1, perm: 6, attributes: '+message.type=NORMAL' }),
      );
      await ask(() => wire.request(200, {}, { groupName: 'poppers', retryMaxTimes: 7 }));
      await ask(() => wire.request(15, { ...place, commitOffset: 0 }));
    }
    for (const value of values) await ask(() => wire.send(topic, value, { TAGS: 'tag' }));
    let offset = (await ask(() => wire.request(14, place))).fields.count('offset');
    const pulled = await times(finishes, async () => {
      const response = await ask(() => wire.pull(topic, offset, { subscription: 'tag', maxMsgNums: 1 }));
      offset = response.fields.count('nextBeginOffset');
      return bodiesOf(response).join();
    });
    await ask(() => wire.request(15, { ...place, commitOffset: offset }));
    const popped = await times(finishes, async () => {
      const [message] = messagesOf(
        await ask(() => wire.pop(topic, { consumerGroup: 'poppers', maxMsgNums: 1, initMode: 0 })),
      );
      const extraInfo = message?.properties.get('POP_CK') ?? '';
      await ask(() => wire.request(200_051, { consumerGroup: 'poppers', topic, extraInfo }));
      return message?.body;
    });
    const read = async (code: number, header: Record<string, string>) =>
      JSON.parse(String((await ask(() => wire.request(code, header))).body));
    return [
      pulled,
      popped,
      (await read(351, { topic })).attributes,
      (await read(352, { group: 'poppers' })).retryMaxTimes,
    ];
  },

  async refusals(site, { index }) {
    await using app = await site.native();
    await using analyst = await site.native('analyst');
    await using channel = await site.amqp('shop');
    const [mqtt, kafka] = [await site.mqtt(), site.kafka().producer(PARTITIONER)];
    await kafka.connect();
    await app.producer().sendBatch([`hr.pay-${index}`, 'typed'].map((topic) => ({ topic, value: '{}' })));
    using rocketmq = await site.rocketmq('analyst');
    try {
      return [
        (await rocketmq.send('orders', 'forged')).code,
        await refusalOf(site.native('banned')),
        await refusalOf(analyst.reader({ topic: `hr.pay-${index}`, from: 'begin' }).poll()),
        await refusalOf(app.producer().send({ topic: 'typed', value: 'no JSON' })),
        await refusalOf(kafka.send({ topic: 'sealed', messages: [{ value: 'late' }] })),
        await refusalOf(channel.assertExchange('events', 'direct')),
        await mqtt.subscribe('private/#'),
        await valuesIn(analyst, 'typed'),
      ];
    } finally {
      await Promise.all([mqtt.disconnect(), kafka.disconnect()]);
    }
  },
} satisfies Record<string, Application>;

export const APPLICATIONS: Readonly<Record<string, Application>> = { ...native, ...otherProtocols };
