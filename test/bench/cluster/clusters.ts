/** Three Callboard nodes or three Kafka brokers behind one interface. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startCluster } from '../../../src/testing/cluster.ts';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { startNatsServers } from '../../support/nats-servers.ts';
import { JAVA_FLAGS } from '../kafka/broker.ts';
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

export async function callboard(transport: string): Promise<BenchCluster> {
  const nats = transport === 'nats-server' ? await startNatsServers(1) : undefined;
  const cluster = await startCluster({ settings: { 'cluster.nats': nats?.urls.join() ?? '' } });
  return {
    name: `Callboard, ${transport}`,
    brokers: cluster.brokers,
    pids: () => [...cluster.nodes, ...(nats?.children ?? [])].map(({ pid }) => pid as number),
    restart: (id) => cluster.restart(id),
    stop: () => cluster.stop().finally(nats?.stop),
  };
}

export async function kafka(tools: Tools): Promise<BenchCluster> {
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
      `listeners=PLAINTEXT://${broker},CONTROLLER://${controllers[index]}`,
      `controller.quorum.voters=${controllers.map((address, at) => `${at + 1}@${address}`)}`,
      'controller.listener.names=CONTROLLER',
      `log.dirs=${join(folder, String(index))}`,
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
