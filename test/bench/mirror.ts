/**
 * Compares a mirror with MirrorMaker 2. They take turns to copy from one Kafka into a fresh Callboard node: first a
 * backlog, and then a steady load. Usage: `npm run bench -- mirror [--records N] [--rounds N] [--seconds N] [--only NAME]`.
 * With `--ages`, it measures how old a standby's offsets and state are instead, which needs no Kafka.
 *
 * MirrorMaker has its default heap, two tasks and 512 KiB batches. Its CPU time and memory cover only its process, while
 * the mirror's cover the whole node.
 */
import { execFile } from 'node:child_process';
import { writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { connect } from '../../src/client/index.ts';
import { listOffsets } from '../../src/protocols/kafka/calls/list-offsets.ts';
import { Wire } from '../support/kafka/wire.ts';
import { freePort } from '../support/node.ts';
import { Broker, JAVA_FLAGS } from './kafka/broker.ts';
import { install, installMirrorMaker } from './kafka/tools.ts';
import { measureAges } from './mirror-ages.ts';
import { ServerProcess } from './server-process.ts';
import { atShare, spread } from './stats.ts';

const { values: options } = parseArgs({
  options: {
    records: { type: 'string', default: '1500000' },
    rounds: { type: 'string', default: '2' },
    seconds: { type: 'string', default: '5' },
    ages: { type: 'boolean', default: false },
    only: { type: 'string' },
    'node-flags': { type: 'string' },
  },
});
if (options.ages) {
  await measureAges(Number(options.seconds));
  process.exit(0);
}

const TOPIC = 'copied';
const PARTITIONS = 8;
const RECORD_BYTES = 512;
const STEADY_RATE = 10_000;
const POLL_MS = 20;
const COPY_MS_MAX = 300_000;

const cache = join(homedir(), '.cache', 'callboard-bench');
const tools = install(cache, console.log);
const kafka = new Broker('kafka', { below: tmpdir(), tools, nodeFlags: [] });

/** With the heap of connect-mirror-maker.sh, and only the connector that copies records. */
class MirrorMaker extends ServerProcess<'mirror-maker'> {
  start(target: string): Promise<number> {
    const file = join(this.folder, 'mm2.properties');
    const singles = [
      'config.storage',
      'offset.storage',
      'status.storage',
      'offset-syncs.topic',
      'heartbeats.topic',
      'checkpoints.topic',
    ];
    const settings = [
      ...['clusters=a,b', `a.bootstrap.servers=${kafka.address}`, `b.bootstrap.servers=${target}`],
      ...['a->b.enabled=true', `a->b.topics=${TOPIC}`, 'b->a.enabled=false', 'tasks.max=2', 'replication.factor=1'],
      'replication.policy.class=org.apache.kafka.connect.mirror.IdentityReplicationPolicy',
      ...['emit.heartbeats.enabled=false', 'emit.checkpoints.enabled=false', 'sync.topic.acls.enabled=false'],
      // The usual tuning: the default of 16 KiB would make it several times slower.
      ...['b.producer.batch.size=524288', 'b.producer.linger.ms=20', 'a.consumer.max.poll.records=5000'],
      ...singles.map((name) => `${name}.replication.factor=1`),
    ];
    writeFileSync(file, settings.join('\n'));
    const flags = [...JAVA_FLAGS, '-Xms256M', '-Xmx2G', `-Dlog4j2.configurationFile=${tools.logging}`];
    const main = ['org.apache.kafka.connect.mirror.MirrorMaker', file, '--clusters', 'b'];
    const args = [...flags, '-cp', installMirrorMaker(cache, console.log), ...main];
    return this.run({ program: 'java', args, answers: async () => true, pollMs: POLL_MS });
  }
}

/** The sum of the partitions' end offsets. */
async function endOf(wire: Wire): Promise<number> {
  const partitions = Array.from({ length: PARTITIONS }, (_, partitionIndex) => ({ partitionIndex, timestamp: -1 }));
  const response = await wire.request(listOffsets, 2, {
    replicaId: -1,
    isolationLevel: 0,
    topics: [{ name: TOPIC, partitions }],
  });
  return response?.topics[0]?.partitions.reduce((sum, { offset }) => sum + Math.max(0, offset), 0) ?? 0;
}

async function produce(count: number, rate?: number): Promise<void> {
  const load = ['-P', '-q', '-t', TOPIC, '-s', String(RECORD_BYTES), '-c', String(count), '-a', '1'];
  await promisify(execFile)(tools.performance, [
    ...load,
    ...kafka.librdkafkaArguments,
    ...(rate ? ['-r', String(rate)] : []),
  ]);
}

/** The clock starts with the first copied record, so that start-up does not count. */
async function catchUp(source: Wire, target: Wire, copier: ServerProcess<string>) {
  const total = await endOf(source);
  let first: { at: number; end: number; cpu: number } | undefined;
  for (const deadline = performance.now() + COPY_MS_MAX; ; await setTimeout(POLL_MS)) {
    const [end, at, cpu] = [await endOf(target), performance.now(), copier.cpuSeconds()];
    if (end > 0) first ??= { at, end, cpu };
    if (first !== undefined && end >= total)
      return {
        rate: (1_000 * (end - first.end)) / (at - first.at),
        cpuUs: (1e6 * (cpu - first.cpu)) / (end - first.end),
      };
    if (at > deadline) throw new Error(`only ${end} of ${total} records were copied: ${copier.errors}`);
  }
}

/** The 99th percentile of the time that the target takes to reach an end that the source had, in ms. */
async function steadyLag(source: Wire, target: Wire): Promise<number> {
  const goals: { end: number; at: number }[] = [];
  const lags: number[] = [];
  let isProducing = true;
  const produced = produce(STEADY_RATE * Number(options.seconds), STEADY_RATE).finally(() => {
    isProducing = false;
  });
  for (; isProducing || goals.length > 0; await setTimeout(POLL_MS)) {
    if (isProducing) goals.push({ at: performance.now(), end: await endOf(source) });
    const end = await endOf(target);
    while (goals[0] !== undefined && goals[0].end <= end) lags.push(performance.now() - (goals.shift()?.at ?? 0));
  }
  await produced;
  return atShare(
    lags.sort((one, other) => one - other),
    0.99,
  );
}

async function round(name: string, source: Wire) {
  const nativePort = await freePort();
  const nodeFlags = options['node-flags']?.split(' ') ?? [];
  const node = new Broker('callboard', { below: tmpdir(), tools, nodeFlags, flags: [`--native-port=${nativePort}`] });
  const maker = name === 'mirror' ? null : new MirrorMaker('mirror-maker', tmpdir());
  try {
    await node.start();
    const target = await Wire.connect(node.port);
    const client = await connect({ server: `127.0.0.1:${nativePort}` });
    const started =
      maker?.start(node.address) ?? client.admin().mirrors.create('old', { from: [kafka.address], topics: [TOPIC] });
    const [copied] = await Promise.all([catchUp(source, target, maker ?? node), started]);
    const lagMs = await steadyLag(source, target);
    target.end();
    await client.close();
    return { ...copied, lagMs, peakMib: (maker ?? node).rssPeakMib(), nodeMib: node.rssPeakMib() };
  } finally {
    await Promise.all([maker?.dispose(), node.dispose('SIGTERM')]);
  }
}

try {
  await kafka.start();
  await kafka.createTopic(TOPIC, PARTITIONS, {});
  await produce(Number(options.records));
  const source = await Wire.connect(kafka.port);
  const names = options.only ? [options.only] : ['mirror', 'mirror-maker'];
  const results: ({ name: string } & Awaited<ReturnType<typeof round>>)[] = [];
  for (let done = 0; done < Number(options.rounds); done++)
    for (const name of names) results.push({ name, ...(await round(name, source)) });
  source.end();
  const median = (name: string, key: Exclude<keyof (typeof results)[0], 'name'>): number =>
    spread(results.filter((result) => result.name === name).map((result) => result[key])).median;
  console.table(
    names.map((name) => ({
      copier: name,
      'records/s': Math.round(median(name, 'rate')),
      'CPU µs/record': Number(median(name, 'cpuUs').toFixed(2)),
      'p99 lag ms': Math.round(median(name, 'lagMs')),
      'peak MiB': Math.round(median(name, 'peakMib')),
      'target node MiB': Math.round(median(name, 'nodeMib')),
    })),
  );
  console.log("A mirror's CPU and memory are those of the whole node. MirrorMaker's are those of its own process.");
} finally {
  await kafka.dispose();
}
