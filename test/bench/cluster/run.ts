/**
 * `npm run bench -- cluster [--warm-ups 5] [--rounds 3] [--records 300000] [--only embedded,nats-server,kafka]`
 * compares three replicas with Kafka's. It needs nats-server, Python with confluent-kafka, and the tools of `bench:kafka`.
 * `--throughput` leaves out the failovers and the idle partitions.
 *
 * `--only nats-server` connects the nodes through a separate NATS server instead of directly, so each byte crosses a
 * second socket. The benchmark does not set `GOGC=800`, which saves CPU time in that server, so set the variable yourself
 * to measure a tuned one.
 *
 * Without `--throughput`, the command also measures the CPU time and memory of Callboard's nodes with 10,000 idle
 * partitions, and the longest pause of a librdkafka producer of 1,000 messages/s whose leader is killed. That pause is
 * mostly the client's, because librdkafka waits a second to ask again if it requests metadata before the new leader is
 * appointed. Through nats-server, librdkafka always asks too early, because the nodes then need at least 100 ms to notice
 * the failure.
 */
import { execFile } from 'node:child_process';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { install, installPerformance } from '../kafka/tools.ts';
import { short, showSpread, spread, table } from '../stats.ts';
import { cpuSecondsOf, memoryMib } from '../usage.ts';
import { type BenchCluster, callboard, createTopic, kafka } from './clusters.ts';

const IDLE_SECONDS = 10;
const { values } = parseArgs({
  options: {
    'warm-ups': { type: 'string', default: '5' },
    rounds: { type: 'string', default: '3' },
    records: { type: 'string', default: '300000' },
    only: { type: 'string', default: 'embedded,nats-server,kafka' },
    throughput: { type: 'boolean', default: false },
  },
});
const toolsFolder = join(homedir(), '.cache', 'callboard-bench');
const loadGenerator = installPerformance(toolsFolder, console.error);
const execute = promisify(execFile);
const cpuOf = (pids: number[]) => pids.reduce((sum, pid) => sum + cpuSecondsOf(pid), 0);

async function produce(cluster: BenchCluster) {
  // Kafka leaves its data in the page cache, and writing that back would slow the next run.
  await execute('sync');
  const before = cpuOf(cluster.pids());
  const natsBefore = cpuOf(cluster.pids().slice(3));
  const load = ['-P', '-b', cluster.brokers.join(), '-t', 'load', '-s', '1024', '-a', '-1', '-q', '-X', 'linger.ms=5'];
  // The tool sometimes miscounts its sends and exits with 1, so its delivery report decides.
  const { stdout, stderr } = await execute(loadGenerator, [...load, '-c', values.records]).catch((error) => error);
  const rate = new RegExp(`${values.records} delivered .*, 0 failed\\) in \\d+ms: (\\d+) msgs/s`).exec(stdout)?.[1];
  if (rate === undefined) throw new Error(`${cluster.name}: ${stdout}${stderr}`);
  // A majority acknowledges, so the third replica may still be copying. That work counts too.
  let used = cpuOf(cluster.pids());
  for (let waits = 0, previous = 0; waits < 10 && used - previous > 0.2; waits++) {
    await sleep(500);
    [previous, used] = [used, cpuOf(cluster.pids())];
  }
  const gigabytes = Number(values.records) * 1024e-9;
  return {
    mibPerSecond: Number(rate) / 1024,
    cpuPerGb: (used - before) / gigabytes,
    natsCpuPerGb: (cpuOf(cluster.pids().slice(3)) - natsBefore) / gigabytes,
  };
}

async function ackGaps(cluster: BenchCluster) {
  await createTopic(cluster.brokers, 'gap', 1);
  const gaps: number[] = [];
  while (gaps.length < (cluster.restart ? Number(values.rounds) : 1)) {
    const args = [
      join(import.meta.dirname, 'ack_gap.py'),
      cluster.brokers.join(),
      'gap',
      ...cluster.pids().map(String),
    ];
    const [leader = 0, gap = 0] = (await execute('python3', args)).stdout.split(' ').map(Number);
    gaps.push(gap);
    await cluster.restart?.(leader);
  }
  return gaps;
}

async function idle(transport: string) {
  const cluster = await callboard(transport);
  try {
    await createTopic(cluster.brokers, 'idle', 10_000);
    await sleep(IDLE_SECONDS * 1_000);
    const pids = cluster.pids().slice(0, 3);
    const before = cpuOf(pids);
    await sleep(IDLE_SECONDS * 1_000);
    const percent = (100 * (cpuOf(pids) - before)) / 3 / IDLE_SECONDS;
    return [cluster.name, short(percent), short(Math.max(...pids.map((pid) => memoryMib(pid, 'VmRSS'))))];
  } finally {
    await cluster.stop();
  }
}

const names = values.only.split(',');
const entries: { cluster: BenchCluster; runs: Awaited<ReturnType<typeof produce>>[] }[] = [];
try {
  for (const name of names)
    entries.push({
      cluster: await (name === 'kafka' ? kafka(install(toolsFolder, console.error)) : callboard(name)),
      runs: [],
    });
  for (const { cluster } of entries) await createTopic(cluster.brokers, 'load', 6);
  for (let round = 1 - Number(values['warm-ups']); round <= Number(values.rounds); round++) {
    for (const { cluster, runs } of entries) {
      const result = await produce(cluster);
      console.error(`${round <= 0 ? 'warm-up' : `round ${round}`}: ${cluster.name} ${JSON.stringify(result)}`);
      if (round > 0) runs.push(result);
    }
  }
  const rows: string[][] = [];
  for (const { cluster, runs } of entries.toReversed()) {
    const columns = [
      runs.map((run) => run.mibPerSecond),
      runs.map((run) => run.cpuPerGb),
      runs.map((run) => run.natsCpuPerGb),
    ];
    if (!values.throughput) columns.push(await ackGaps(cluster));
    rows.unshift([cluster.name, ...columns.map((column) => showSpread(spread(column)))]);
    await cluster.stop();
  }
  console.log(
    table(
      [
        'Three replicas',
        'MiB/s',
        'Server CPU s/GB',
        'Of which nats-server',
        ...(values.throughput ? [] : ['Ack gap, ms']),
      ],
      rows,
    ),
  );
} finally {
  await Promise.all(entries.map(({ cluster }) => cluster.stop()));
}
if (!values.throughput) {
  const idleRows = await Promise.all(names.filter((name) => name !== 'kafka').map(idle));
  console.log(`\n${table(['10,000 idle partitions', '% of a core per node', 'Largest node, MiB'], idleRows)}`);
}
