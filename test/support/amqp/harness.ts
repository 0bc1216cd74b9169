/** Helpers for tests that use amqplib. */
import { randomUUID } from 'node:crypto';
import { type Channel, type ConfirmChannel, connect, type Message, type Options } from 'amqplib';
import type { ExecutionContext } from 'ava';
import { type NodeOptions, startNode } from '../start.ts';
import { until } from '../until.ts';

export async function startAmqpNode(options: NodeOptions = {}) {
  const node = await startNode({ engine: 'memory', 'amqp.port': 0, ...options });
  const portOf = (listener: string): number => node.listeners?.find(({ name }) => name === listener)?.port as number;
  return { ...node, portOf, port: portOf('amqp') };
}

/** Opens a connection with one confirm channel, until the end of the test. */
export async function open(t: ExecutionContext, port: number, options: Options.Connect = {}) {
  const connection = await connect({ hostname: '127.0.0.1', port, ...options }, { noDelay: true });
  connection.on('error', () => {});
  // The test may have closed the connection or killed the node.
  t.teardown(async () => {
    await Promise.allSettled([connection.close()]);
  });
  const channel = await connection.createConfirmChannel();
  channel.on('error', () => {});
  return { connection, channel };
}

export async function newQueue(channel: Channel, options: Options.AssertQueue = {}): Promise<string> {
  return (await channel.assertQueue(randomUUID(), options)).queue;
}

export async function newExchange(
  channel: Channel,
  type: string,
  options: Options.AssertExchange = {},
): Promise<string> {
  return (await channel.assertExchange(randomUUID(), type, options)).exchange;
}

export async function boundQueue(channel: Channel, exchange: string, key = '', args = {}): Promise<string> {
  const queue = await newQueue(channel);
  await channel.bindQueue(queue, exchange, key, args);
  return queue;
}

/** Publishes one message for each character, and waits for the confirms. */
export function send(
  channel: ConfirmChannel,
  key: string,
  bodies: string,
  options: Options.Publish = {},
  exchange = '',
): Promise<void> {
  for (const body of bodies) channel.publish(exchange, key, Buffer.from(body), options);
  return channel.waitForConfirms();
}

export const textOf = (messages: readonly Message[]): string => messages.map(({ content }) => content).join('');

/** Takes all ready messages and joins their bodies. */
export async function drain(channel: Channel, queue: string): Promise<string> {
  const message = await channel.get(queue, { noAck: true });
  return message ? message.content + (await drain(channel, queue)) : '';
}

export async function subscribe(channel: Channel, queue: string, options: Options.Consume = {}) {
  const received: (Message | null)[] = [];
  const { consumerTag } = await channel.consume(queue, (message) => received.push(message), options);
  const take = async (count: number): Promise<Message[]> => {
    await until(`${count} messages arrive`, () => received.length >= count);
    return received.splice(0, count) as Message[];
  };
  return { consumerTag, received, take, next: async () => (await take(1))[0] as Message };
}
