/** Finds the topic through which messages reach the queue, exchange or MQTT name that the user has given. */

import type { Client } from '../../../client/index.ts';
import type { Topic } from '../../../model/topics/topic.ts';
import type { AdminApi } from '../accounts.ts';
import type { Options } from '../options.ts';
import { createTopic } from '../steps.ts';
import { PARTITIONS } from './messages.ts';

export interface Destination {
  readonly topic: Topic;
  /** For messages without a key of their own. */
  readonly key?: string;
  readonly headers?: Readonly<Record<string, string>>;
}

const AMQP_TOPIC = 'amqp';
const NO_AMQP = 'the program has not connected with AMQP';
/** Keyed actors create these themselves, with settings of their own. */
const ACTOR_TOPIC = /^plugin\.[\w-]+\.inbox(\.reply)?$/;
const PAGE_ITEMS = 500;

/** Creates the topics that neither the set-up command nor the broker creates. */
export async function createTopics(client: Client, options: Options, mqttTopic: string): Promise<void> {
  const { topic, outputTopic, program, queue, exchange, isApplication } = options;
  const existing = (await client.admin().listTopics()).map(({ name }) => name);
  const isNew = (name: string): boolean =>
    !isApplication || !([...existing, AMQP_TOPIC, mqttTopic].includes(name) || ACTOR_TOPIC.test(name));
  if ((queue ?? exchange ?? options.mqttName) === undefined && isNew(topic)) {
    const settings = program ? { mqttPrefix: topic, amqpExchange: topic } : {};
    await createTopic(client, topic, { partitions: PARTITIONS, settings });
    existing.push(topic);
  }
  // A job queue creates its own topic for results.
  if (outputTopic !== undefined && isNew(outputTopic) && outputTopic !== `${queue}.results`)
    await createTopic(client, outputTopic, { partitions: PARTITIONS });
}

/** Returns what is still missing, as a sentence, until the program has created the destination. */
export async function findDestination(
  client: Client,
  api: AdminApi,
  options: Options,
  mqttTopic: string,
): Promise<Destination | string> {
  const { queue, exchange } = options;
  const topics = await client.admin().listTopics();
  const inTopic = (wanted: string | undefined, otherwise: string, rest = {}): Destination | string => {
    const topic = topics.find(({ name }) => name === wanted);
    return topic ? { topic, ...rest } : otherwise;
  };
  const absent = (what: string, others: readonly string[]): string =>
    `the program has not created the ${what}${others.length > 0 ? `, but only ${others.slice(0, 10).join(', ')}` : ''}`;
  if (options.mqttName !== undefined) return inTopic(mqttTopic, 'the program has not connected with MQTT');
  if (exchange !== undefined) {
    const names = await amqpNames(api, 'exchanges');
    const missing = absent(
      `exchange ${exchange}`,
      names.filter((name) => !/^$|^amq\./.test(name)),
    );
    return names.includes(exchange)
      ? inTopic(AMQP_TOPIC, NO_AMQP, { headers: { 'amqp.exchange': exchange } })
      : missing;
  }
  if (queue === undefined) return inTopic(options.topic, absent(`topic ${options.topic}`, []));
  const native = await client.admin().queues.list();
  const own = native.find(({ name }) => name === queue)?.topics.filter((name) => name !== `${queue}.retry`);
  if (own !== undefined)
    return inTopic(own.includes(queue) ? queue : own[0], `the queue ${queue} reads no topic that exists`);
  const names = await amqpNames(api, 'queues');
  const missing = absent(`queue ${queue}`, [...native.map(({ name }) => name), ...names]);
  return names.includes(queue)
    ? inTopic(AMQP_TOPIC, NO_AMQP, { key: queue, headers: { 'amqp.queues': JSON.stringify([queue]) } })
    : missing;
}

async function amqpNames(api: AdminApi, kind: 'queues' | 'exchanges'): Promise<string[]> {
  for (const names: string[] = []; ; ) {
    const path = `/api/v1/amqp/${kind}?limit=${PAGE_ITEMS}&offset=${names.length}`;
    const response = await api(path, AbortSignal.timeout(30_000));
    const { items = [] } = (await response.json()) as { items?: { name: string }[] };
    names.push(...items.map(({ name }) => name));
    if (items.length < PAGE_ITEMS) return names;
  }
}
