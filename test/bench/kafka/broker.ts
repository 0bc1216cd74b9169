/** Starts Callboard or Apache Kafka with default settings and manages topics over the Kafka protocol. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { connect } from '../../../src/client/index.ts';
import { createTopics } from '../../../src/protocols/kafka/calls/create-topics.ts';
import { deleteTopics } from '../../../src/protocols/kafka/calls/delete-topics.ts';
import { listOffsets } from '../../../src/protocols/kafka/calls/list-offsets.ts';
import { metadata } from '../../../src/protocols/kafka/calls/metadata.ts';
import { saslAuthenticate } from '../../../src/protocols/kafka/calls/sasl-authenticate.ts';
import { saslHandshake } from '../../../src/protocols/kafka/calls/sasl-handshake.ts';
import { NO_UUID } from '../../../src/protocols/kafka/codec/reader.ts';
import { Wire } from '../../support/kafka/wire.ts';
import { BIN, freePort } from '../../support/node.ts';
import { ServerProcess } from '../server-process.ts';
import { run, type Tools } from './tools.ts';

export type BrokerName = 'callboard' | 'kafka' | 'ceiling';

const CEILING = join(import.meta.dirname, 'ceiling.ts');

const POLL_MS = 5;
const TOPICS_AT_ONCE = 25;
/** Request timeout, so that a hung broker does not block the remaining series. */
const RESPONSE_MS_MAX = 60_000;
/** The defaults of kafka-run-class.sh and kafka-server-start.sh. */
export const JAVA_FLAGS = [
  '-Xms1G',
  '-Xmx1G',
  '-server',
  '-XX:+UseG1GC',
  '-XX:MaxGCPauseMillis=20',
  '-XX:InitiatingHeapOccupancyPercent=35',
  '-XX:+ExplicitGCInvokesConcurrent',
  '-Djava.awt.headless=true',
];

export interface BrokerOptions {
  /** Adds a TLS listener for the load. Topics are still managed in plaintext. */
  readonly tls?: { readonly port: number; readonly ca: string; readonly keyAndCert: string };
  /** Parent of the data folders. */
  readonly below: string;
  readonly tools: Tools;
  /** Flags for Node, such as --cpu-prof. */
  readonly nodeFlags: readonly string[];
  /** Further flags for `callboard start`. */
  readonly flags?: readonly string[];
  /** Further environment variables. */
  readonly env?: NodeJS.ProcessEnv;
  /** The root of another checkout to run. */
  readonly checkout?: string | undefined;
  /** Callboard requires a login, and {@link ACCOUNT} may write to every topic. */
  readonly hasAccounts?: boolean | undefined;
}

export const ACCOUNT = { user: 'sender', password: 'a-benchmark-password' } as const;

export async function addAccount(server: string): Promise<void> {
  const { user, password } = ACCOUNT;
  await using client = await connect({ server, user: 'admin', password });
  await client.access().addUser(user, { password });
  await client.access().addRules([{ user, action: 'write', type: 'topic', name: '*' }]);
}

export class Broker extends ServerProcess<BrokerName> {
  readonly #options: BrokerOptions;
  #nativePort = 0;

  constructor(name: BrokerName, options: BrokerOptions) {
    super(name, options.below);
    this.#options = options;
  }

  get address(): string {
    return `127.0.0.1:${this.#options.tls?.port ?? this.port}`;
  }

  get hasAccounts(): boolean {
    return this.#options.hasAccounts === true;
  }

  /** Connection arguments for rdkafka_performance. */
  get librdkafkaArguments(): string[] {
    const { tls } = this.#options;
    return ['-b', this.address, ...(tls ? ['-X', 'security.protocol=SSL', '-X', `ssl.ca.location=${tls.ca}`] : [])];
  }

  /** Returns ms from spawn until Metadata lists the broker and, if `topic` is given, a leader for each partition. */
  async start(topic?: string): Promise<number> {
    const [program, args] = await this.#command();
    const answers = (): Promise<boolean> => this.#hasLeaders(topic);
    const env = { ...process.env, ...this.#options.env };
    const startMs = await this.run({ program, args, env, cwd: this.folder, answers, pollMs: POLL_MS });
    if (this.hasAccounts) await addAccount(`127.0.0.1:${this.#nativePort}`);
    return startMs;
  }

  async #connect(): Promise<Wire> {
    const wire = await Wire.connect(this.port);
    if (!this.hasAccounts) return wire;
    await wire.request(saslHandshake, 1, { mechanism: 'PLAIN' });
    await wire.request(saslAuthenticate, 2, { authBytes: Buffer.from(`\0admin\0${ACCOUNT.password}`) });
    return wire;
  }

  async #hasLeaders(topic: string | undefined): Promise<boolean> {
    const wire = await this.#connect().catch(() => null);
    return wire !== null && (await hasLeaders(wire, topic));
  }

  async #command(): Promise<[string, string[]]> {
    if (this.name === 'kafka') return await this.#kafka();
    if (this.port === 0) this.port = await freePort();
    if (this.hasAccounts) this.#nativePort ||= await freePort();
    if (this.name === 'callboard') return this.#callboard();
    return [process.execPath, [CEILING, JSON.stringify([this.port, join(this.folder, 'data')])]];
  }

  #callboard(): [string, string[]] {
    const ports = ['--kafka-port', String(this.port), '--native-port', String(this.#nativePort), '--admin-port', '0'];
    const { checkout } = this.#options;
    const bin = checkout === undefined ? BIN : join(checkout, 'bin', 'callboard.js');
    const args = [bin, 'start', '--data', join(this.folder, 'data'), ...ports, '--log-level', 'warn'];
    if (this.hasAccounts) args.push('--auth-enabled', `--admin-password=${ACCOUNT.password}`);
    const { tls } = this.#options;
    if (tls)
      args.push(
        `--kafka-outside-port=${tls.port}`,
        `--tls-cert=${tls.keyAndCert}`,
        `--tls-key=${tls.keyAndCert}`,
        '--tls-except=kafka',
      );
    return [process.execPath, [...this.#options.nodeFlags, ...args, ...(this.#options.flags ?? [])]];
  }

  /** Formats the storage before the first start, as in Kafka's quick start. */
  async #kafka(): Promise<[string, string[]]> {
    const { tools } = this.#options;
    const java = [`-Dlog4j2.configurationFile=${tools.logging}`, '-cp', tools.broker];
    const file = join(this.folder, 'server.properties');
    if (this.port === 0) {
      this.port = await freePort();
      mkdirSync(this.folder, { recursive: true });
      writeFileSync(file, withTls(kafkaProperties(this.folder, this.port, await freePort()), this.#options));
      const format = ['kafka.tools.StorageTool', 'format', '--standalone', '-t', 'MkU3OEVBNTcwNTJENDM2Qk', '-c', file];
      run('java', ['-Xmx256m', ...java, ...format]);
    }
    return ['java', [...JAVA_FLAGS, ...java, 'kafka.Kafka', file]];
  }

  /** Waits until every partition has a leader. */
  async createTopic(name: string, partitions: number, settings: Readonly<Record<string, string>>): Promise<void> {
    const configs = Object.entries(settings).map(([key, value]) => ({ name: key, value }));
    const topic = { name, numPartitions: partitions, replicationFactor: 1, assignments: [], configs };
    const wire = await this.#connect();
    const asked = wire.request(createTopics, 7, { topics: [topic], timeoutMs: 30_000, validateOnly: false });
    const response = await inTime(wire, asked);
    const [made] = response?.topics ?? [];
    if (made?.errorCode !== 0) throw new Error(`${this.name}: failed to create ${name}: ${made?.errorMessage}`);
    const deadline = performance.now() + RESPONSE_MS_MAX;
    while (!(await this.#hasLeaders(name))) {
      if (performance.now() > deadline) throw new Error(`${this.name}: ${name} got no leaders`);
      await new Promise((resolve) => setTimeout(resolve, POLL_MS));
    }
  }

  async createTopics(
    names: readonly string[],
    partitions: number,
    settings: Readonly<Record<string, string>>,
  ): Promise<void> {
    for (let at = 0; at < names.length; at += TOPICS_AT_ONCE)
      await Promise.all(
        names.slice(at, at + TOPICS_AT_ONCE).map((name) => this.createTopic(name, partitions, settings)),
      );
  }

  /** Whether every partition of these topics tells its end offset, for which it must have recovered. */
  async serves(names: readonly string[], count: number): Promise<boolean> {
    const partitions = Array.from({ length: count }, (_, partitionIndex) => {
      return { partitionIndex, currentLeaderEpoch: -1, timestamp: -1 };
    });
    const topics = names.map((name) => ({ name, partitions }));
    const wire = await this.#connect();
    const asked = wire.request(listOffsets, 1, { replicaId: -1, isolationLevel: 0, topics, timeoutMs: 0 });
    const response = await inTime(wire, asked);
    return response?.topics.every((one) => one.partitions.every(({ errorCode }) => errorCode === 0)) === true;
  }

  async deleteTopic(name: string): Promise<void> {
    const wire = await this.#connect();
    await inTime(wire, wire.request(deleteTopics, 1, { topicNames: [name], timeoutMs: 30_000 }));
  }
}

/** Returns the response, or null on timeout, and closes the connection. */
async function inTime<Answer>(wire: Wire, response: Promise<Answer | null>): Promise<Answer | null> {
  let late: NodeJS.Timeout | undefined;
  const tooLate = new Promise<null>((resolve) => {
    late = setTimeout(() => resolve(null), RESPONSE_MS_MAX);
  });
  const first = await Promise.race([response, tooLate]);
  clearTimeout(late);
  wire.end();
  return first;
}

/** True if Metadata lists a broker and a leader for every partition of the topic. */
async function hasLeaders(wire: Wire, topic: string | undefined): Promise<boolean> {
  const asked = wire.request(metadata, 1, { topics: topic === undefined ? [] : [{ name: topic, topicId: NO_UUID }] });
  const response = await inTime(wire, asked);
  if (response === null || response.brokers.length === 0) return false;
  return response.topics.every(
    (one) =>
      one.errorCode === 0 && one.partitions.length > 0 && one.partitions.every(({ leaderId: leader }) => leader >= 0),
  );
}

/** Kafka's stock config/server.properties, without the initial rebalance delay. */
const kafkaProperties = (
  folder: string,
  port: number,
  controllerPort: number,
): string => `process.roles=broker,controller
node.id=1
listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controllerPort}
advertised.listeners=PLAINTEXT://127.0.0.1:${port},CONTROLLER://127.0.0.1:${controllerPort}
controller.quorum.bootstrap.servers=127.0.0.1:${controllerPort}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT
inter.broker.listener.name=PLAINTEXT
log.dirs=${join(folder, 'log')}
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
num.partitions=1
num.recovery.threads.per.data.dir=2
offsets.topic.replication.factor=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
group.initial.rebalance.delay.ms=0
`;

function withTls(properties: string, { tls }: BrokerOptions): string {
  if (tls === undefined) return properties;
  const extended = properties
    .replaceAll('listeners=', `$&SSL://127.0.0.1:${tls.port},`)
    .replace('protocol.map=', '$&SSL:SSL,');
  return `${extended}ssl.keystore.type=PEM\nssl.keystore.location=${tls.keyAndCert}\n`;
}
