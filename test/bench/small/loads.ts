/** Loads of a fixed duration. Each reports its count of completed messages twice: once it is steady, and at its end. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { connect } from '../../../src/client/index.ts';
import { LoadGenerator, type Load as MqttLoad } from '../../support/mqtt-load.ts';
import { frameOf, javaSendHeader, Remoting } from '../../support/rocketmq-wire.ts';
import { createTopic } from '../cluster/clusters.ts';
import { ACCOUNT } from '../kafka/broker.ts';
import { run } from '../kafka/tools.ts';
import type { Server, Site } from './servers.ts';

export type Run = (seconds: number, report: (messages: number) => void) => Promise<void>;
/** Prepares a server for its runs. */
export type Load = (server: Server, site: Site) => Promise<Run>;

export const SETTLE_MS = 500;
const VALUE = Buffer.alloc(1_024, 'x');

/** Runs one of the Go generators, which print the two counts. */
const generator =
  (program: string, flags: object): Run =>
  async (seconds, report) => {
    const args = Object.entries({ ...flags, duration: `${seconds}s` }).map(([name, value]) => `-${name}=${value}`);
    const child = spawn(program, args, { stdio: ['ignore', 'pipe', 'inherit'] });
    const exited = once(child, 'exit');
    for await (const line of createInterface(child.stdout)) report(Number(line));
    if ((await exited)[0] !== 0) throw new Error(`${program} ${args.join(' ')} failed`);
  };

/** Each caller waits for its last call before it makes the next. */
export async function inLoops(callers: number, call: () => Promise<unknown>, ...[seconds, report]: Parameters<Run>) {
  let [messages, isOver] = [0, false];
  const loop = async (): Promise<void> => {
    for (; !isOver; messages++) await call();
  };
  const clock = async (): Promise<void> => {
    for (const ms of [SETTLE_MS, 1_000 * seconds]) await sleep(ms).then(() => report(messages));
    isOver = true;
  };
  await Promise.all([clock(), ...Array.from({ length: callers }, loop)]);
}

/**
 * @param flags those of kafka/senders/main.go. With accounts, the senders log in and are idempotent.
 * @param settings those of the topic.
 */
export const kafkaSenders =
  (
    flags: { partitions: number; [name: string]: unknown },
    topic = 'bench',
    settings: Readonly<Record<string, string>> = {},
  ): Load =>
  async ({ brokers = [], hasAccounts = false }, { tools }) => {
    await createTopic(brokers, topic, flags.partitions, { hasAccounts }, settings);
    const login = hasAccounts ? { ...ACCOUNT, idempotent: true } : {};
    return generator(tools.senders, { broker: brokers.join(), topics: topic, ...login, ...flags });
  };

/** @param flags those of amqp/main.go. */
export const amqpPublishers =
  (flags: object): Load =>
  async ({ ports, allPorts }, { below }) => {
    const program = join(below, 'amqp-generator');
    run('go', ['build', '-o', program, '.'], { cwd: join(import.meta.dirname, '..', 'amqp') });
    return generator(program, { ...flags, port: allPorts?.amqp.join() ?? ports?.amqp });
  };

/** @param perSecond sends single messages at this rate, instead of as many as the windows allow. */
export const mqtt =
  (load: MqttLoad, perSecond?: number): Load =>
  async ({ ports, allPorts }) =>
  async (seconds, report) => {
    const generator = await LoadGenerator.connect(allPorts?.mqtt ?? (ports?.mqtt as number), load);
    const startedAt = performance.now();
    let sent = 0;
    const pace = (): void => {
      const due = ((performance.now() - startedAt) * (perSecond as number)) / 1_000;
      for (; sent < due; sent++) generator.allowOne(sent % load.publishers);
    };
    const timer = perSecond === undefined ? undefined : setInterval(pace, 1);
    if (timer === undefined) generator.allow(Number.POSITIVE_INFINITY);
    try {
      for (const ms of [SETTLE_MS, 1_000 * seconds])
        await generator.orFail(sleep(ms)).then(() => report(generator.completed));
    } finally {
      clearInterval(timer);
      generator.close();
    }
  };

/** Each publisher has a subscriber of its own. */
export const pairs = (count: number, window = 1): MqttLoad => ({
  publishers: count,
  subscribers: count,
  qos: 1,
  window,
});

export const nativeSenders: Load = async ({ brokers = [], ports }) => {
  await createTopic(brokers, 'bench', 6);
  return async (...measurement) => {
    await using client = await connect({ server: `127.0.0.1:${ports?.native}` });
    await using producer = client.producer();
    await inLoops(64, () => producer.send({ topic: 'bench', value: VALUE }), ...measurement);
  };
};

/** @param senders of each connection. */
export const rocketmqConnections =
  (connections: number, senders: number, partitions: number): Load =>
  async ({ brokers = [], ports }) => {
    await createTopic(brokers, 'bench', partitions);
    return async (...measurement) => {
      const wires = await Promise.all(
        Array.from({ length: connections }, () => Remoting.open(ports?.rocketmq as number)),
      );
      let sent = 0;
      const send = async (): Promise<void> => {
        const opaque = ++sent;
        const wire = wires[Math.floor(opaque / partitions) % connections] as Remoting;
        wire.socket.write(frameOf(javaSendHeader('bench', opaque % partitions, opaque), VALUE));
        const { code } = await wire.response(opaque);
        if (code !== 0) throw new Error(`a send failed with code ${code}`);
      };
      await inLoops(connections * senders, send, ...measurement).finally(() => {
        for (const { socket } of wires) socket.destroy();
      });
    };
  };

export const rocketmqSenders: Load = rocketmqConnections(1, 64, 4);
