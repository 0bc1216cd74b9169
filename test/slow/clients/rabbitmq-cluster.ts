/** RabbitMQ nodes from conda-forge, on free loopback ports. */
import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect } from 'amqplib';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { run } from '../../bench/kafka/tools.ts';
import { until } from '../../support/until.ts';
import type { Run } from './stage.ts';

/** Erlang's schedulers spin while idle, which starves the other processes of a small machine. */
const ERLANG_FLAGS = '+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none';

export interface RabbitmqCluster {
  /** Those of node 1. */
  readonly port: number;
  readonly managementPort: number;
  /** Stops a node cleanly, and waits until it accepts connections again. */
  restart(node: number): Promise<void>;
  stop(): Promise<void>;
}

export async function startRabbitmq({ tools, say }: Run, count: number): Promise<RabbitmqCluster> {
  const prefix = join(tools, 'rabbitmq');
  if (!existsSync(prefix)) {
    say(`installing RabbitMQ into ${tools}`);
    run('micromamba', ['create', '-qy', '--prefix', prefix, '--channel', 'conda-forge', 'rabbitmq-server=4.2']);
  }
  const folder = mkdtempSync(join(tmpdir(), 'callboard-rabbitmq-'));
  const mapperPort = await freePorts(1 + 3 * count);
  const portOf = (node: number): number => mapperPort + 3 * node - 2;
  const nodes = Array.from({ length: count }, (_, index) => index + 1);
  writeFileSync(join(folder, 'plugins'), '[rabbitmq_management].');
  writeFileSync(join(folder, '.erlang.cookie'), 'TESTCOOKIE', { mode: 0o400 });
  const shared = {
    PATH: `${join(prefix, 'bin')}:${process.env.PATH}`,
    HOME: folder,
    LANG: 'C.UTF-8',
    ERL_EPMD_ADDRESS: '127.0.0.1',
    ERL_EPMD_PORT: `${mapperPort}`,
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: ERLANG_FLAGS,
    RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'plugins'),
    RABBITMQ_MNESIA_BASE: folder,
    RABBITMQ_LOG_BASE: folder,
  };
  const launch = (program: string, env = {}): ChildProcess =>
    spawn(program, { env: { ...shared, ...env }, cwd: folder, stdio: 'ignore', detached: true });
  // RabbitMQ would otherwise leave a port mapper running. The nodes follow it, by number.
  const children = [launch('epmd')];

  async function start(node: number): Promise<void> {
    const port = portOf(node);
    const settings = [
      `listeners.tcp.1 = 127.0.0.1:${port}`,
      'management.tcp.ip = 127.0.0.1',
      `management.tcp.port = ${port + 1}`,
      'distribution.listener.interface = 127.0.0.1',
      ...nodes.slice(0, node).map((peer) => `cluster_formation.classic_config.nodes.${peer} = peer${peer}@localhost`),
    ];
    writeFileSync(join(folder, `${node}.conf`), `${settings.join('\n')}\n`);
    children[node] = launch('rabbitmq-server', {
      RABBITMQ_NODENAME: `peer${node}@localhost`,
      RABBITMQ_DIST_PORT: `${port + 2}`,
      RABBITMQ_CONFIG_FILE: join(folder, `${node}.conf`),
      RABBITMQ_PID_FILE: join(folder, `${node}.pid`),
    });
    const patience = { timeoutMs: 180_000, retryErrors: true };
    await (await until('RabbitMQ starts', () => connect({ hostname: '127.0.0.1', port }), patience)).close();
  }

  async function restart(node: number): Promise<void> {
    process.kill(Number(readFileSync(join(folder, `${node}.pid`), 'utf8')), 'SIGTERM');
    await once(children[node] as ChildProcess, 'exit');
    await start(node);
  }

  async function stop(): Promise<void> {
    const running = children.filter(({ exitCode, signalCode }) => exitCode === null && signalCode === null);
    for (const { pid } of running) process.kill(-(pid as number), 'SIGKILL');
    await Promise.all(running.map((child) => once(child, 'exit')));
    rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
  }

  try {
    for (const node of nodes) await start(node);
  } catch (error) {
    await stop();
    throw error;
  }
  return { port: portOf(1), managementPort: portOf(1) + 1, restart, stop };
}
