/**
 * Moves from Apache Kafka to three nodes under load, with the commands of docs/guides/from-kafka.md, while each node is
 * killed once. Needs Java and Maven. Usage: `npm run test:long -- mirrors`.
 */
import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout } from 'node:timers/promises';
import { Broker } from '../../bench/kafka/broker.ts';
import { install } from '../../bench/kafka/tools.ts';
import { mirrorCli } from '../../support/mirror/support.ts';
import { startCluster } from '../../support/start.ts';

const PAUSE_MS = 3_000;
const JAVA_FLAGS = ['-Xmx512m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC'];

const tools = install(join(homedir(), '.cache', 'callboard-bench'), console.log);
const kafka = new Broker('kafka', { below: tmpdir(), tools, nodeFlags: [] });
const [cluster] = await Promise.all([startCluster({ settings: { 'log.level': 'warn' } }), kafka.start()]);

async function mirror(...args: string[]): Promise<string> {
  const { code, text } = await mirrorCli([...args, '--server', cluster.servers.join()]);
  console.log(`$ callboard mirror ${args.join(' ')}\n${text}`);
  assert.equal(code, 0);
  return text;
}

const classPath = [`-Dlog4j2.configurationFile=${tools.logging}`, '-cp', tools.clients];
const program = [join(import.meta.dirname, 'FromKafka.java'), kafka.address, cluster.brokers.join()];
const java = spawn('java', [...JAVA_FLAGS, ...classPath, ...program], { stdio: ['pipe', 'pipe', 'inherit'] });
const lines = createInterface({ input: java.stdout })[Symbol.asyncIterator]();

async function expectLine(pattern: RegExp): Promise<void> {
  const { value = 'the Java clients have ended' } = await lines.next();
  assert.match(value, pattern);
  console.log(value);
}

try {
  await expectLine(/^loading/);
  await mirror('create', 'old', '--from', kafka.address);
  for (const { id } of cluster.nodes) {
    await setTimeout(PAUSE_MS);
    await cluster.kill(id);
    await setTimeout(PAUSE_MS);
    await cluster.restart(id);
  }
  await mirror('verify', 'old');
  await mirror('status', 'old');
  java.stdin.write('\n');
  await expectLine(/^stopped/);
  assert.match(await mirror('promote', 'old'), /Nothing is missing/);
  await mirror('verify', 'old');
  java.stdin.write('\n');
  await expectLine(/^passed/);
  await mirror('delete', 'old');
} finally {
  java.kill('SIGKILL');
  await Promise.all([cluster.stop(), kafka.dispose()]);
}
