/** The other sides of bridges and file sinks, on loopback ports: Mosquitto, RabbitMQ and DuckDB. */

import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect as connectTcp } from 'node:net';
import { homedir, tmpdir, userInfo } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import type { ExecutionContext } from 'ava';
import mqtt, { type IClientOptions, type IPublishPacket } from 'mqtt';
import type { Client } from '../../../src/client/index.ts';
import type { ReceivedMessage } from '../../../src/client/received-message.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { Slots } from '../slots.ts';
import { until } from '../until.ts';

const run = promisify(execFile);

export function folderFor(t: ExecutionContext): string {
  const folder = mkdtempSync(join(tmpdir(), 'callboard-peer-'));
  t.teardown(() => rmSync(folder, { recursive: true, force: true }));
  return folder;
}

/** A program with its children, which can be stopped and started again on the same port. */
export class Server {
  readonly port: number;
  readonly #spawn: () => ChildProcess;
  #child: ChildProcess | undefined;

  constructor(port: number, [program = '', ...args]: readonly string[], env = process.env) {
    this.port = port;
    this.#spawn = () => spawn(program, args, { env, stdio: 'ignore', detached: true });
    process.once('exit', () => this.#signal('SIGKILL'));
  }

  /** NaN unless the program runs. */
  get pid(): number {
    return Number(this.#child?.pid);
  }

  async start(timeoutMs = 200_000): Promise<this> {
    this.#child = this.#spawn();
    const isListening = async (): Promise<boolean> => {
      const socket = connectTcp(this.port, '127.0.0.1');
      await once(socket, 'connect').finally(() => socket.destroy());
      return true;
    };
    await until(`port ${this.port}`, isListening, { retryErrors: true, timeoutMs });
    return this;
  }

  async stop(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const exited = this.#child && once(this.#child, 'exit');
    this.#signal(signal);
    this.#child = undefined;
    await exited;
  }

  #signal(signal: NodeJS.Signals): void {
    if (this.#child?.exitCode === null) process.kill(-(this.#child.pid as number), signal);
  }
}

/** It saves its sessions when it is stopped with SIGTERM. */
export async function startMosquitto(t: ExecutionContext, ...lines: string[]): Promise<Server> {
  const [folder, port] = [folderFor(t), await freePorts()];
  const common = [
    `user ${userInfo().username}`,
    'persistence true',
    `persistence_location ${folder}/`,
    'max_queued_messages 0',
  ];
  writeFileSync(
    join(folder, 'conf'),
    [...common, `listener ${port} 127.0.0.1`, 'allow_anonymous true', ...lines, ''].join('\n'),
  );
  const server = new Server(port, ['mosquitto', '-c', join(folder, 'conf')]);
  t.teardown(() => server.stop());
  return server.start();
}

/** Keeps a test file from using an installation that another has not finished. */
const installations = new Slots(10_090, 1);

async function installRabbitmq(): Promise<string> {
  const prefix = join(homedir(), '.cache', 'callboard-bench', 'rabbitmq');
  const release = await installations.take(1);
  try {
    if (!existsSync(prefix))
      await run('micromamba', [
        'create',
        '--quiet',
        '--yes',
        '--prefix',
        prefix,
        '--channel',
        'conda-forge',
        'rabbitmq-server=4.2',
      ]);
  } finally {
    release();
  }
  return prefix;
}

/** Installs conda-forge's build on first use. */
export async function startRabbitmq(
  folder: string,
  erlangFlags = '+S 1 +sbwt none +sbwtdcpu none +sbwtdio none',
  moreEnv: NodeJS.ProcessEnv = {},
) {
  const prefix = await installRabbitmq();
  const port = await freePorts(3);
  writeFileSync(join(folder, 'plugins'), '[].');
  const lines = [
    `listeners.tcp.1 = 127.0.0.1:${port}`,
    'distribution.listener.interface = 127.0.0.1',
    'max_message_size = 200000',
  ];
  writeFileSync(join(folder, 'rabbitmq.conf'), `${lines.join('\n')}\n`);
  const env = {
    ...{ PATH: `${join(prefix, 'bin')}:${process.env.PATH}`, HOME: folder, LANG: 'C.UTF-8' },
    ...{ ERL_EPMD_ADDRESS: '127.0.0.1', ERL_EPMD_PORT: `${port + 1}`, RABBITMQ_DIST_PORT: `${port + 2}` },
    ...{ RABBITMQ_NODENAME: 'peer@localhost', RABBITMQ_MNESIA_BASE: folder, RABBITMQ_LOG_BASE: folder },
    ...{ RABBITMQ_CONFIG_FILE: join(folder, 'rabbitmq.conf'), RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'plugins') },
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: erlangFlags,
    ...moreEnv,
  };
  const mapper = await new Server(port + 1, ['epmd'], env).start();
  const server = await new Server(port, ['rabbitmq-server'], env).start();
  return {
    server,
    url: `amqp://guest:guest@127.0.0.1:${port}`,
    control: (...args: string[]) => run('rabbitmqctl', args, { env }),
    stop: () => Promise.all([server.stop(), mapper.stop()]),
  };
}

const QUERY = `
import duckdb, sys
db = duckdb.connect(config={'autoinstall_known_extensions': False, 'threads': 1})
db.execute("SET TimeZone = 'UTC'")
print('[' + ','.join(row[0] for row in db.execute('SELECT to_json(q) FROM (' + sys.argv[1] + ') q').fetchall()) + ']')`;

export async function duckdb(query: string): Promise<Record<string, unknown>[]> {
  return JSON.parse((await run('python3', ['-c', QUERY, query], { maxBuffer: 2 ** 28 })).stdout);
}

/** An MQTT client that collects what `filter` matches, with the flags that it was published with. */
export async function watch(t: ExecutionContext, port: number, filter = '#', options: IClientOptions = {}) {
  const client = mqtt.connect({
    host: '127.0.0.1',
    port,
    protocolVersion: 5,
    reconnectPeriod: 200,
    reconnectOnConnackError: true,
    ...options,
  });
  const packets: IPublishPacket[] = [];
  client.on('message', (_name, _payload, packet) => packets.push(packet)).on('error', () => {});
  t.teardown(() => client.endAsync(true));
  await until('an MQTT connection', () => client.connected);
  await client.subscribeAsync(filter, { qos: 2, rap: true });
  const lines = (): string[] => packets.map(({ topic, payload }) => `${topic} ${payload}`);
  return {
    client,
    packets,
    lines,
    seen: (line: string) => until(line, lines, { accept: (all) => all.includes(line) }),
  };
}

/** Reads a topic from its beginning until `isEnough` accepts the messages. */
export async function readUntil(client: Client, topic: string, isEnough: (messages: ReceivedMessage[]) => boolean) {
  await until(`topic ${topic}`, () => client.admin().offsets(topic, 'end'), { retryErrors: true });
  const messages: ReceivedMessage[] = [];
  for await (const message of client.reader({ topic, from: 'begin' })) {
    messages.push(message);
    if (isEnough(messages)) break;
  }
  return messages;
}
