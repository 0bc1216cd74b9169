/**
 * Ten Java share consumers work on one partition while one of them and then each node is killed. Checks that every message
 * is processed, that repeats have a new delivery count, and that dead letters and delayed messages arrive exactly once.
 * Usage: `npm run test:long -- share [--classpath JARS]`. Needs a JDK, and Maven unless Kafka's tools jars are given.
 */
import assert from 'node:assert/strict';
import { type ChildProcess, execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { parseArgs, promisify } from 'node:util';
import { connect } from '../../../src/client/index.ts';
import { installClients } from '../../bench/kafka/tools.ts';
import { startCluster } from '../../support/start.ts';
import { until } from '../../support/until.ts';

const MESSAGES = 100_000;
const DELAYED = 3_000;
const WAIT_MS_MAX = 180_000;

function install(): string {
  const folder = join(import.meta.dirname, '../../../node_modules/.cache/kafka');
  mkdirSync(folder, { recursive: true });
  return installClients(folder, console.log);
}

const { classpath = install() } = parseArgs({ options: { classpath: { type: 'string' } } }).values;
const java = ['-Xmx256m', '-XX:TieredStopAtLevel=1', '-XX:+UseSerialGC', '-cp', classpath];
const cluster = await startCluster();
const client = await connect({ servers: cluster.servers });
const admin = client.admin();
const children: ChildProcess[] = [];
const workers = new Set<string>();
/** The delivery counts of each value, in order of arrival. */
const deliveries = new Map<string, number[]>();

function startWorkers(count: number, pauseMs: number): ChildProcess {
  const program = [join(import.meta.dirname, 'Workers.java'), cluster.brokers.join(), String(count), String(pauseMs)];
  const child = spawn('java', [...java, ...program], { stdio: ['pipe', 'pipe', 'inherit'] });
  createInterface(child.stdout).on('line', (line) => {
    const [, worker, value = '', delivery] = /^(\d+-\d+) (\d+) (\d+)$/.exec(line) ?? [];
    if (worker === undefined) return console.log(line);
    workers.add(worker);
    deliveries.set(value, [...(deliveries.get(value) ?? []), Number(delivery)]);
  });
  children.push(child);
  return child;
}

async function milestone(what: string, condition: () => boolean | Promise<boolean>): Promise<void> {
  const check = () => {
    assert(!children.some(({ exitCode }) => exitCode), 'a consumer failed');
    return condition();
  };
  await until(what, check, { timeoutMs: WAIT_MS_MAX });
  console.log(`${what}: ${deliveries.size} messages seen`);
}

async function shareGroupsTool(line: string): Promise<string> {
  const tool = [
    'org.apache.kafka.tools.consumer.group.ShareGroupCommand',
    '--bootstrap-server',
    cluster.brokers.join(),
  ];
  const { stdout } = await promisify(execFile)('java', [...java, ...tool, '--group', 'work', ...line.split(' ')]);
  console.log(stdout);
  return stdout;
}

async function assertExactlyOnce(topic: string, count: number): Promise<void> {
  const reader = client.reader({ topic, from: 'begin' });
  const values: unknown[] = [];
  await milestone(topic, async () => {
    const messages = await reader.poll({ max: count });
    return values.push(...messages.map((message) => message.text())) >= count && messages.length === 0;
  });
  assert.deepEqual([values.length, new Set(values).size], [count, count]);
}

try {
  await admin.createTopic('orders', { partitions: 1 });
  await admin.queues.declare('work', { topics: 'orders', settings: { leaseMs: 10_000 } });
  const producer = client.producer({ batchBytes: 16_384 });
  const produceQuarter = (quarter: number) =>
    producer.sendBatch(
      Array.from({ length: MESSAGES / 4 }, (_, index) => ({
        topic: 'orders',
        value: String((quarter * MESSAGES) / 4 + index),
      })),
    );
  await produceQuarter(0);
  const victim = startWorkers(1, WAIT_MS_MAX);
  await milestone('the first consumer', () => deliveries.size > 0);
  const held = [...deliveries.keys()];
  const others = startWorkers(9, 300);
  await milestone('ten consumers', () => workers.size === 10);
  victim.kill('SIGKILL');
  await Promise.all(
    Array.from({ length: DELAYED }, (_, index) =>
      client.schedule({ topic: 'delayed', key: `${index}`, value: `${index}` }, { delayMs: 15 * index }),
    ),
  );
  const [partition] = (await admin.describeTopic('orders')).placement ?? [];
  assert(partition?.leader);
  for (const round of [0, 1, 2]) {
    const node = ((partition.leader - 1 + round) % 3) + 1;
    await produceQuarter(round + 1);
    await milestone('progress', () => deliveries.size > ((round + 1.2) * MESSAGES) / 4);
    await cluster.kill(node);
    await milestone(`progress without node ${node}`, () => deliveries.size > ((round + 1.7) * MESSAGES) / 4);
    await cluster.restart(node);
    await milestone('full replication', async () =>
      (await admin.describeCluster()).groups.every(({ inSync }) => inSync.length === 3),
    );
  }
  await milestone('an empty queue', async () => {
    const { ready, leased, delayed } = await admin.queues.describe('work');
    return ready + leased + delayed === 0;
  });
  const repeats = [...deliveries].filter(([, counts]) => counts.length > 1);
  assert.equal(deliveries.size, MESSAGES);
  assert(held.every((value) => Number(deliveries.get(value)?.length) > 1));
  assert.deepEqual(
    repeats.filter(([, counts]) => counts.some((count, index) => count <= (counts[index - 1] ?? 0))).slice(0, 5),
    [],
  );
  await assertExactlyOnce('work.dlq', MESSAGES / 100);
  await assertExactlyOnce('delayed', DELAYED);
  assert.match(await shareGroupsTool('--describe --members'), /orders:0/);
  others.stdin?.end();
  assert.deepEqual(await once(others, 'exit'), [0, null]);
  await shareGroupsTool('--reset-offsets --topic orders --to-earliest --execute');
  assert.match(await shareGroupsTool('--describe'), /work +orders +0 +0 +1000\d\d/);
  assert.match(await shareGroupsTool('--delete-offsets --topic orders'), /Successful/);
  assert.match(await shareGroupsTool('--delete'), /successful/);
  console.log(`passed: ${MESSAGES} messages, ${repeats.length} of them repeated with a higher delivery count`);
} catch (error) {
  for (const node of cluster.nodes) console.error(node.log.slice(-3_000));
  throw error;
} finally {
  for (const child of children) child.kill('SIGKILL');
  await cluster.stop();
  await client.close({ signal: AbortSignal.abort() }).catch(console.error);
}
