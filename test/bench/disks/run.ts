/**
 * `npm run bench -- disks`: both durabilities on slow disks, against Mosquitto, RabbitMQ, Kafka and BullMQ.
 *
 * It checks two targets on each imitated disk. With `interval`, Callboard must reach 0.8 of the rate that it has on the
 * undelayed disk. With `fsync`, it must be faster than each peer that also syncs before it acknowledges. If two brokers
 * both need one operation per message, the disk limits a single client of either to the same rate, and noise decides
 * whether the second target is met. A target is not judged if other programs used more than 0.3 cores, or if the library
 * saw no operation of a broker that should sync.
 *
 * The peers that sync are RabbitMQ's quorum queues, Kafka with `flush.messages=1`, and BullMQ on Redis with `appendfsync
 * always`. Kafka then syncs a segment and its two indexes for each request, which a real disk may serve faster than three
 * writes. `--overlap` helps a broker that syncs several files in parallel.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { install, installSenders, type Tools } from '../kafka/tools.ts';
import { fdatasyncTimes, machineText } from '../machine.ts';
import { checkMarks, pasteInto } from '../paste.ts';
import { verdictTable } from '../report.ts';
import { short, spread } from '../stats.ts';
import type { Verdict } from '../verdicts.ts';
import { measure, type Plan } from './measure.ts';
import { ratesTable, verdictsOf } from './report.ts';
import { FSYNC, INTERVAL, PEERS, WORKLOADS, type Workload } from './workloads.ts';

const HELP = `Usage: npm run bench -- disks [options]
Takes about eight minutes. Needs Linux, a C compiler and Go. The peers need Mosquitto, redis-server, micromamba for
RabbitMQ, and the tools of bench kafka. The first four options may be given several times.

  --only NAME      run only this workload (default: all but adds)
  --peer NAME      measure only this peer beside Callboard
  --clients N      number of clients (default 1 and 200)
  --delay MS       duration of a disk operation (default 2 and 20); the disk without a delay is always measured
  --overlap        the disk serves any number of operations at once, instead of one
  --no-peers       leave out the other brokers
  --runs N         runs of each broker on each disk (default 1, and 3 for interval)
  --seconds N      length of a run (default 1.5)
  --warm N         seconds of Callboard's warm-up (default 5); Kafka gets seven times that, and the other peers less
  --data FOLDER    parent of the data folders (default the system's temporary folder)
  --markdown FILE  pastes the tables between the marks of FILE: <!-- bench:disks -->

${Object.entries(WORKLOADS)
  .map(([name, { about, peers }]) => `  ${name.padEnd(6)} ${about}; peers: ${peers.join(', ')}`)
  .join('\n')}`;

const { values } = parseArgs({
  options: {
    only: { type: 'string', multiple: true, default: ['mqtt', 'amqp', 'kafka', 'jobs'] },
    peer: { type: 'string', multiple: true, default: Object.keys(PEERS) },
    clients: { type: 'string', multiple: true, default: ['1', '200'] },
    delay: { type: 'string', multiple: true, default: ['2', '20'] },
    overlap: { type: 'boolean', default: false },
    'no-peers': { type: 'boolean', default: false },
    runs: { type: 'string' },
    seconds: { type: 'string', default: '1.5' },
    warm: { type: 'string', default: '5' },
    data: { type: 'string', default: tmpdir() },
    markdown: { type: 'string' },
    help: { type: 'boolean' },
  },
});

function positive(option: string, text: string, kind: 'number' | 'integer' = 'number'): number {
  const isOfKind = kind === 'integer' ? Number.isInteger : Number.isFinite;
  if (!isOfKind(Number(text)) || Number(text) <= 0)
    throw new Error(`--${option} must be a positive ${kind}; got ${text}`);
  return Number(text);
}

function checkNames(option: 'only' | 'peer', known: object): void {
  const unknown = values[option].find((name) => !Object.hasOwn(known, name));
  if (unknown !== undefined) throw new Error(`--${option} takes ${Object.keys(known).join(', ')}; got ${unknown}`);
}

const readPlan = (): Plan => ({
  clients: [...new Set(values.clients.map((count) => positive('clients', count, 'integer')))],
  delaysMs: [0, ...new Set(values.delay.map((ms) => positive('delay', ms)))],
  overlaps: values.overlap,
  runs: positive('runs', values.runs ?? '1', 'integer'),
  // The CPU limits `interval`, so its rate varies far more than one that the disk limits.
  intervalRuns: positive('runs', values.runs ?? '3', 'integer'),
  seconds: positive('seconds', values.seconds),
  warmSeconds: positive('warm', values.warm),
});

function conditionsText({ overlaps, seconds }: Plan, below: string): string {
  return `Measured on ${machineText()}, in runs of ${seconds} s.
Without a delay, an fdatasync takes ${short(spread(fdatasyncTimes(below)).median)} ms. The delayed disks serve ${overlaps ? 'any number of operations' : 'one operation'} at a time.
Each cell has messages per second, and device operations per message in parentheses.`;
}

async function main(): Promise<void> {
  const plan = readPlan();
  checkNames('only', WORKLOADS);
  checkNames('peer', PEERS);
  if (values.markdown !== undefined) checkMarks(values.markdown, ['disks']);
  const chosen = values.only.map((name) => {
    const workload = WORKLOADS[name] as Workload;
    return {
      name,
      workload,
      peers: workload.peers.filter((peer) => !values['no-peers'] && values.peer.includes(peer)),
    };
  });
  const cache = join(homedir(), '.cache', 'callboard-bench');
  const needsKafka = chosen.some(({ name, peers }) => name === 'kafka' && peers.length > 0);
  const tools = needsKafka ? install(cache, console.error) : ({ senders: installSenders(cache) } as Tools);
  const below = mkdtempSync(resolve(values.data, 'bench-disks-'));
  process.once('exit', () => rmSync(below, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 }));
  // A signal to the process group can arrive twice, and the second must not cut the clean-up short.
  for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(130));

  const paragraphs: string[] = [];
  const print = (text: string): void => {
    paragraphs.push(text);
    console.log(`${text}\n`);
  };
  const verdicts: Verdict[] = [];
  print(conditionsText(plan, below));
  for (const { name, workload, peers } of chosen) {
    const rows = await measure(
      workload,
      [FSYNC, INTERVAL, ...peers.map((peer) => PEERS[peer])],
      { tools, below },
      plan,
    );
    print(`${workload.about} (\`${name}\`):\n\n${ratesTable(rows, plan.delaysMs)}`);
    verdicts.push(...verdictsOf(name, rows, plan.delaysMs));
  }
  console.log(verdictTable(verdicts));
  if (values.markdown !== undefined) pasteInto(values.markdown, { disks: paragraphs.join('\n\n') });
}

if (values.help) console.log(HELP);
else await main();
