/** The RocketMQ part of `npm run test:clients:all`: the Java clients, each in one JVM, against a node with accounts. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync, mkdirSync, mkdtempSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { freePorts } from '../../../src/testing/free-ports.ts';
import { portOf, Remoting } from '../../support/rocketmq-wire.ts';
import { rule, secureNode } from '../../support/secure-node.ts';

const CLIENTS = {
  'rocketmq-4': { version: '4.9.8', artifacts: ['client', 'acl'], main: 'Remoting' },
  'rocketmq-5': { version: '5.5.0', artifacts: ['tools'], main: 'Remoting5' },
  'rocketmq-grpc': { version: '5.2.0', artifacts: ['client-java'], main: 'Grpc' },
};
type ClientName = keyof typeof CLIENTS;
export const ROCKETMQ_CLIENTS = Object.keys(CLIENTS) as ClientName[];

const SECRET = 'a-test-signing-key';
const QUICK_JVM = ['-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC'];

/** Downloads a client unless it is installed, compiles `source` against it, and returns the class path. */
export function compileWith(name: ClientName, tools: string, source: string): string {
  const { version, artifacts } = CLIENTS[name];
  const cwd = join(tools, `${name}-${version}`);
  if (!existsSync(join(cwd, 'lib'))) {
    const dependencies = artifacts.map(
      (artifact) =>
        `<dependency><groupId>org.apache.rocketmq</groupId><artifactId>rocketmq-${artifact}</artifactId><version>${version}</version></dependency>`,
    );
    const project =
      '<modelVersion>4.0.0</modelVersion><groupId>test</groupId><artifactId>client</artifactId><version>1</version>';
    mkdirSync(cwd, { recursive: true });
    writeFileSync(
      join(cwd, 'pom.xml'),
      `<project>${project}<dependencies>${dependencies.join('')}</dependencies></project>`,
    );
    execFileSync('mvn', ['-q', '-B', 'dependency:copy-dependencies', '-DoutputDirectory=download'], {
      cwd,
      stdio: 'inherit',
    });
    renameSync(join(cwd, 'download'), join(cwd, 'lib'));
  }
  const options = [...QUICK_JVM.map((flag) => `-J${flag}`), '-nowarn', '-proc:none', '-cp', 'lib/*', '-d', 'classes'];
  execFileSync('javac', [...options, '-sourcepath', join(source, '..'), source], { cwd, stdio: 'inherit' });
  return `${cwd}/classes:${cwd}/lib/*`;
}

/** @throws if a scenario fails. */
export async function checkRocketmqClient(
  name: ClientName,
  tools: string,
  scenarios: readonly string[] = [],
): Promise<void> {
  const { main } = CLIENTS[name];
  const classPath = compileWith(name, tools, join(import.meta.dirname, 'java', `${main}.java`));
  // The 4.x client finds the name server over HTTP, which needs a port without TLS.
  const plain = name === 'rocketmq-4';
  const broker = await secureNode({
    shards: 2,
    'topics.engine': 'local',
    'rocketmq.port': 0,
    'rocketmq.grpcPort': await freePorts(),
    'rocketmq.delayLevels': '1s 3s 200ms',
    'scheduler.checkIntervalMs': 2_000,
    'tls.except': plain ? 'rocketmq' : '',
  });
  const home = mkdtempSync(join(tmpdir(), 'callboard-rocketmq-'));
  try {
    await broker.access.addUser('app', { signingKey: SECRET });
    await broker.access.addRules(
      ['all topic', 'all group', 'all transaction', 'describe cluster'].map((right) => rule('app', right)),
    );
    const admin = await Remoting.open(portOf(broker.node), plain ? undefined : broker.tls);
    admin.login = { user: 'app', secret: SECRET };
    await admin.request(200, {}, { groupName: 'rocketmq-grpc-ordered', consumeMessageOrderly: true, retryMaxTimes: 1 });
    const nameServer = `127.0.0.1:${portOf(broker.node)}`;
    const properties = {
      'user.home': home,
      'rocketmq.namesrv.domain': nameServer,
      ...(plain
        ? { 'rocketmq.serialize.type': 'ROCKETMQ' }
        : { 'rocketmq.namesrv.addr': nameServer, 'tls.enable': true }),
      grpc: `127.0.0.1:${portOf(broker.node, 'rocketmq_grpc')}`,
      secret: SECRET,
      prefix: name,
      scenarios: `.*(${scenarios.join('|')}).*`,
    };
    const flags = Object.entries(properties).map(([key, value]) => `-D${key}=${value}`);
    const [status] = await once(
      spawn('java', [...QUICK_JVM, ...flags, '-cp', classPath, main], { stdio: 'inherit', timeout: 600_000 }),
      'exit',
    );
    if (status !== 0) throw new Error(`${name} failed; its logs are in ${home}`);
    rmSync(home, { recursive: true });
  } finally {
    await broker.stop();
  }
}
