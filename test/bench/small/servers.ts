/** The servers that are compared on small messages, each on free loopback ports. Peers keep their default durability. */
import { mkdtempSync, readFileSync, writeFileSync } from 'node:fs';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { Server as Program, startRabbitmq } from '../../support/connectors/peers.ts';
import * as clusters from '../cluster/clusters.ts';
import { Broker } from '../kafka/broker.ts';
import type { Tools } from '../kafka/tools.ts';

export interface Server {
  readonly name: string;
  readonly pids: readonly number[];
  /** Addresses for Kafka clients. */
  readonly brokers?: readonly string[];
  readonly hasAccounts?: boolean;
  readonly ports?: Readonly<Partial<Record<'native' | 'mqtt' | 'amqp' | 'rocketmq' | 'redis', number>>>;
  /** Those of all nodes, if the server is a cluster. */
  readonly allPorts?: Readonly<Record<'mqtt' | 'amqp', readonly number[]>>;
  stop(): Promise<unknown>;
}

export interface Site {
  readonly tools: Tools;
  /** Parent of the data folders. */
  readonly below: string;
  /** Further environment variables of a standalone server. */
  readonly env?: NodeJS.ProcessEnv;
}

export type StartServer = (site: Site) => Promise<Server>;

/** @param checkout the root of another checkout, with its packages installed. */
export async function callboard(
  site: Site,
  checkout?: string,
  shards?: number,
  moreFlags: readonly string[] = [],
): Promise<Server> {
  const first = await freePorts(4);
  const ports = { native: first, mqtt: first + 1, amqp: first + 2, rocketmq: first + 3 };
  const flags = Object.entries(ports).map(([protocol, port]) => `--${protocol}-port=${port}`);
  if (shards !== undefined) flags.push(`--shards=${shards}`, `--memory=${shards}GiB`);
  const broker = new Broker('callboard', { ...site, nodeFlags: [], flags: [...flags, ...moreFlags], checkout });
  await broker.start();
  const name = checkout ?? (shards === undefined ? 'Callboard' : `Callboard, ${shards} shards`);
  return { name, pids: [broker.pid], brokers: [broker.address], ports, stop: () => broker.dispose() };
}

export const kafka: StartServer = async (site) => {
  const broker = new Broker('kafka', { ...site, nodeFlags: [] });
  await broker.start();
  return { name: 'Kafka', pids: [broker.pid], brokers: [broker.address], stop: () => broker.dispose() };
};

export async function callboardCluster(_site: Site, checkout?: string): Promise<Server> {
  const cluster = await clusters.callboard('embedded', { hasAccounts: true, checkout });
  return { ...cluster, name: checkout ?? 'Callboard', pids: cluster.pids(), hasAccounts: true };
}

export const kafkaCluster: StartServer = async ({ tools }) => {
  const cluster = await clusters.kafka(tools, { hasAccounts: true });
  return { ...cluster, pids: cluster.pids(), hasAccounts: true };
};

/**
 * Without the last two settings, Mosquitto would wait for Nagle's timer and for each subscriber's window of 20.
 * @param usesNagle suits clients that pipeline, because the kernel then joins Mosquitto's many small writes.
 */
export const mosquitto = async ({ below, env }: Omit<Site, 'tools'>, usesNagle = false): Promise<Server> => {
  const [folder, port] = [mkdtempSync(join(below, 'mosquitto-')), await freePorts()];
  const settings = [
    `user ${userInfo().username}`,
    `pid_file ${join(folder, 'pid')}`,
    `listener ${port} 127.0.0.1`,
    'allow_anonymous true',
    `set_tcp_nodelay ${!usesNagle}`,
    'max_inflight_messages 1000',
  ];
  writeFileSync(join(folder, 'conf'), `${settings.join('\n')}\n`);
  const program = await new Program(port, ['mosquitto', '-c', join(folder, 'conf')], {
    ...process.env,
    ...env,
  }).start();
  return { name: 'Mosquitto', pids: [pidIn(folder, 'pid')], ports: { mqtt: port }, stop: () => program.stop() };
};

export const mqttFloor: StartServer = async ({ below }) => {
  const [folder, port] = [mkdtempSync(join(below, 'floor-')), await freePorts()];
  const command = [process.execPath, join(import.meta.dirname, 'floor.ts'), String(port), join(folder, 'log')];
  const program = await new Program(port, command, process.env).start();
  return { name: 'The floor', pids: [program.pid], ports: { mqtt: port }, stop: () => program.stop() };
};

export const rabbitmq: StartServer = async ({ below, env }) => {
  const folder = mkdtempSync(join(below, 'rabbitmq-'));
  const { server, stop } = await startRabbitmq(folder, '', env);
  return { name: 'RabbitMQ', pids: [pidIn(folder, 'peer@localhost.pid')], ports: { amqp: server.port }, stop };
};

/** Makes Redis sync each change before it answers. */
export const REDIS_SYNCING = { save: '', appendonly: 'yes', appendfsync: 'always' };

export async function redis({ below, env }: Omit<Site, 'tools'>, settings: object = {}): Promise<Server> {
  const [dir, port] = [mkdtempSync(join(below, 'redis-')), await freePorts()];
  const options = { bind: '127.0.0.1', port, dir, ...settings };
  const flags = Object.entries(options).flatMap(([name, value]) => [`--${name}`, String(value)]);
  const program = await new Program(port, ['redis-server', ...flags], { ...process.env, ...env }).start();
  return { name: 'Redis', pids: [program.pid], ports: { redis: port }, stop: () => program.stop() };
}

const pidIn = (folder: string, file: string): number => Number(readFileSync(join(folder, file), 'utf8'));
