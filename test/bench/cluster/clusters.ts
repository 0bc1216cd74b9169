/** Three Callboard nodes or three Kafka brokers behind one interface. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import kafkajs from 'kafkajs';
import { startCluster } from '../../../src/testing/cluster.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startNatsServers } from '../../support/nats-servers.ts';
import { ACCOUNT, addAccount, JAVA_FLAGS } from '../kafka/broker.ts';
import { run, type Tools } from '../kafka/tools.ts';

export interface BenchCluster {
  readonly name: string;
  readonly brokers: string[];
  /** The three brokers by id, then any NATS server. */
  pids(): number[];
  /** Starts a killed broker again. Absent where the failover is measured only once. */
  restart?(id: number): Promise<void>;
  stop(): Promise<void>;
}

interface Options {
  /** Clients must log in, and {@link ACCOUNT} may write. */
  readonly hasAccounts?: boolean;
  /** The root of another checkout of Callboard. */
  readonly checkout?: string | undefined;
}

/** Gives the topic a replica on each broker, but at most three. */
export async function createTopic(
  brokers: readonly string[],
  topic: string,
  numPartitions: number,
  { hasAccounts }: Options = {},
  settings: Readonly<Record<string, string>> = {},
): Promise<void> {
  const login = hasAccounts && { sasl: { mechanism: 'plain', username: 'admin', password: ACCOUNT.password } as const };
  const retry = { retries: 200, maxRetryTime: 500 };
  const admin = new kafkajs.Kafka({ brokers: [...brokers], logLevel: 0, retry, ...login }).admin();
  await admin.connect();
  while ((await admin.describeCluster()).brokers.length < brokers.length) await sleep(200);
  const configs = { 'min.insync.replicas': String(Math.min(2, brokers.length)), ...settings };
  const configEntries = Object.entries(configs).map(([name, value]) => ({ name, value }));
  await admin.createTopics({
    topics: [{ topic, numPartitions, replicationFactor: Math.min(3, brokers.length), configEntries }],
    waitForLeaders: false,
    timeout: 30_000,
  });
  await admin.disconnect();
}

export async function callboard(transport: string, { hasAccounts, checkout }: Options = {}): Promise<BenchCluster> {
  const nats = transport === 'nats-server' ? await startNatsServers(1) : undefined;
  const accounts = hasAccounts && { 'auth.enabled': true, 'admin.password': ACCOUNT.password };
  const cluster = await startCluster({ settings: { 'cluster.nats': nats?.urls.join() ?? '', ...accounts }, checkout });
  if (hasAccounts) await addAccount(cluster.node(1).server);
  return {
    name: `Callboard, ${transport}`,
    brokers: cluster.brokers,
    pids: () => [...cluster.nodes, ...(nats?.children ?? [])].map(({ pid }) => pid as number),
    restart: (id) => cluster.restart(id),
    stop: () => cluster.stop().finally(nats?.stop),
  };
}

/** Without an authorizer, so Kafka checks logins but no rights. */
const SASL_PROPERTIES = [
  'inter.broker.listener.name=SASL_PLAINTEXT',
  'listener.security.protocol.map=CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT',
  'sasl.enabled.mechanisms=PLAIN',
  'sasl.mechanism.inter.broker.protocol=PLAIN',
  'listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required ' +
    `username="admin" ${['password', 'user_admin', `user_${ACCOUNT.user}`].map((key) => `${key}="${ACCOUNT.password}"`).join(' ')};`,
];

export async function kafka(tools: Tools, { hasAccounts }: Options = {}): Promise<BenchCluster> {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-kafka-'));
  const first = await freePorts(6);
  const brokers = [0, 1, 2].map((index) => `127.0.0.1:${first + index}`);
  const controllers = [3, 4, 5].map((index) => `127.0.0.1:${first + index}`);
  const java = [`-Dlog4j2.configurationFile=${tools.logging}`, '-cp', tools.broker];
  const files = brokers.map((broker, index) => {
    const file = join(folder, `${index}.properties`);
    const properties = [
      'process.roles=broker,controller',
      `node.id=${index + 1}`,
      `listeners=${hasAccounts ? 'SASL_' : ''}PLAINTEXT://${broker},CONTROLLER://${controllers[index]}`,
      `controller.quorum.voters=${controllers.map((address, at) => `${at + 1}@${address}`)}`,
      'controller.listener.names=CONTROLLER',
      `log.dirs=${join(folder, String(index))}`,
      ...(hasAccounts ? SASL_PROPERTIES : []),
    ];
    writeFileSync(file, properties.join('\n'));
    run('java', [...java, 'kafka.tools.StorageTool', 'format', '-t', 'MkU3OEVBNTcwNTJENDM2Qk', '-c', file]);
    return file;
  });
  const children = files.map((file) =>
    spawn('java', [...JAVA_FLAGS, ...java, 'kafka.Kafka', file], { stdio: 'ignore' }),
  );
  const ended = Promise.all(children.map((child) => once(child, 'exit')));
  const kill = () => children.map((child) => child.kill('SIGKILL'));
  process.once('exit', kill);
  return {
    name: 'Kafka',
    brokers,
    pids: () => children.map(({ pid }) => pid as number),
    async stop() {
      kill();
      await ended;
      rmSync(folder, { recursive: true, force: true });
    },
  };
}
