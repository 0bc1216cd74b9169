/**
 * `npm run chaos:protocols`: the faults of the chaos harness, while all five protocols produce and consume.
 *
 * By default, the clients together send 60 messages of 1 KiB per second. Node 1's `memory` is 384 MiB with one shard, and
 * each further shard of `--shards` adds 256 MiB.
 *
 * Growth is judged only in runs of 10 minutes or more. `test/support/cross-protocol/memory.ts` compares the medians of
 * the heap after garbage collection, and has the bounds.
 *
 * On two cores, use `--shards 3` only with `--rate 10`, and run nothing else. Otherwise the clients take too long to
 * recover from a fault, and the run fails.
 */
import { randomInt } from 'node:crypto';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Command, Option } from 'commander';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { MIB } from '../../../src/model/limits.ts';
import { CHAOS_SCENARIOS, type FaultScenario } from '../../../src/model/operations/chaos.ts';
import { SCENARIOS } from '../../../src/testing/chaos/node-faults.ts';
import { PARTITIONS, PROTOCOLS, startSecureCluster, TOPIC } from '../../support/cross-protocol/cluster.ts';
import { Load, type Peer } from '../../support/cross-protocol/load.ts';
import { JUDGED_MS_MIN, judgeMemory, probeOptions } from '../../support/cross-protocol/memory.ts';
import { upTo } from '../../support/cross-protocol/options.ts';
import { shardsOr } from '../../support/shards.ts';

/** A restart would hide a leak, so this node is paused, cut off and slowed down, but never stopped. */
const SURVIVOR = 1;
const STOPPING: readonly FaultScenario[] = ['kill-leader', 'restart', 'corrupt-file', 'restore-backup', 'clock-skew'];
/** The errors that a node may log once it has had this fault. */
const EXPECTED_ERRORS: Partial<Record<FaultScenario, RegExp>> = {
  'full-disk': /no space left on device|the disk is nearly full/,
  'corrupt-file': /records are damaged|has lost (data|stored records)/,
  'restore-backup': /has lost (data|stored records)/,
};

/** This load needs a cluster that goes on accepting messages. */
const KINDS = CHAOS_SCENARIOS.filter((kind) => kind !== 'all-disks-full');

const options = new Command('npm run chaos:protocols --')
  .option('--minutes <n>', 'how long to inject faults; each scenario runs at least once', upTo(60), 10)
  .option('--rate <n>', 'messages per second; each is delivered to 15 clients', upTo(1_000), 60)
  .option('--shards <n>', 'the shards of each node', upTo(16), shardsOr(1))
  .option('--seed <n>', 'determines the targets and lengths of the faults', upTo(1e9), randomInt(1, 1e9))
  .addOption(new Option('--scenario <names...>', 'the faults to inject').choices(KINDS).default(KINDS, 'all'))
  .option('--logs <folder>', 'saves the logs of the nodes and the errors of the clients')
  .parse()
  .opts<{ minutes: number; rate: number; shards: number; seed: number; scenario: FaultScenario[]; logs?: string }>();
const durationMs = options.minutes * 60_000;
const memoryBytes = (128 + 256 * options.shards) * MIB;
if (options.logs !== undefined) mkdirSync(options.logs, { recursive: true });

process.env.NODE_OPTIONS = `${process.env.NODE_OPTIONS ?? ''} ${probeOptions(durationMs)}`;
const { cluster, admin } = await startSecureCluster({ shards: options.shards, memory: memoryBytes });
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => void exit(['interrupted']));
process.once('uncaughtException', (error) => void exit([String(error.stack)]));
const load = new Load(cluster.nodes);
const logs = new Map<number, string>();
const faults: { kind: FaultScenario; target: number; waits: (Peer['slowest'] & Pick<Peer, 'protocol'>)[] }[] = [];

const seconds = (ms = 0): string => (ms / 1_000).toFixed(1);
const linesOf = (node: number): string[] => (logs.get(node) ?? '').split('\n').slice(0, -1);

/** A test node keeps only the end of its log. */
function collectLogs(): void {
  for (const node of cluster.nodes) {
    logs.set(node.id, (logs.get(node.id) ?? '') + node.log);
    node.log = '';
  }
}

/** Injects one fault, and waits for every client to recover. Returns the failures. */
async function inject(kind: FaultScenario, random: SeededRandom): Promise<string[]> {
  const stops = STOPPING.includes(kind);
  const targets = cluster.nodes.map(({ id }) => id).filter((id) => !stops || id !== SURVIVOR);
  const target = targets[random.below(targets.length)] as number;
  const lengthMs = random.between(1_500, 3_500);
  for (const peer of load.peers) peer.slowest = { ackMs: 0, deliveryMs: 0 };
  // After an earlier fault the target may lead nothing. The transfer is refused while it is still catching up.
  await admin
    .admin()
    .transferLeader(TOPIC, random.below(PARTITIONS), target)
    .catch((error) => console.log(`no leader transfer: ${error.message}`));
  await sleep(random.between(500, 2_500));
  console.log(`${new Date().toISOString()} ${kind} on node ${target} for ${seconds(lengthMs)} s`);
  await SCENARIOS[kind](cluster, target);
  await sleep(lengthMs);
  const exited = cluster.nodes.filter(({ id, pid }) => pid === undefined && !(stops && id === target));
  await cluster.heal();
  const stalled = await load.progress();
  const waits = load.peers.map(({ protocol, name, node, slowest }) => ({ protocol, name, node, ...slowest }));
  const worst = (wait: keyof Peer['slowest']): string => {
    const peer = waits.reduce((a, b) => (b[wait] > a[wait] ? b : a));
    return `${seconds(peer[wait])} s (${peer.name})`;
  };
  console.log(`  slowest acknowledgement ${worst('ackMs')}, slowest delivery ${worst('deliveryMs')}`);
  faults.push({ kind, target, waits: waits.filter(({ node }) => node.id !== target) });
  collectLogs();
  return [...exited.map(({ id }) => `node ${id} exited by itself`), ...stalled];
}

function printWaits(title: string, wait: keyof Peer['slowest']): void {
  const cell = (kind: FaultScenario, protocol: string): string => {
    const sorted = faults
      .filter((fault) => fault.kind === kind)
      .map(({ waits }) => Math.max(...waits.filter((peer) => peer.protocol === protocol).map((peer) => peer[wait])))
      .sort((a, b) => a - b);
    return `${seconds(sorted[sorted.length >> 1])} / ${seconds(sorted.at(-1))}`;
  };
  const row = (kind: FaultScenario) =>
    Object.fromEntries(PROTOCOLS.map((protocol) => [protocol, cell(kind, protocol)]));
  console.log(`The slowest ${title} per fault for the clients of the other nodes, in seconds (median / maximum):`);
  console.table(Object.fromEntries(faults.map(({ kind }) => [kind, row(kind)])));
}

/** Shows whether a stalled Kafka consumer is still a member of its group, and what is assigned to it. */
async function printGroups(failures: readonly string[]): Promise<void> {
  for (const { protocol, name } of load.peers)
    if (protocol === 'kafka' && failures.some((failure) => failure.startsWith(name)))
      console.dir(await admin.admin().describeGroup(name).catch(String), { depth: null });
}

/** Supervision would hide these from the clients. */
function crashes(): string[] {
  return cluster.nodes.flatMap(({ id }) => {
    const isExpected = (line: string): boolean =>
      faults.some(({ kind, target }) => target === id && EXPECTED_ERRORS[kind]?.test(line));
    const lines = linesOf(id).filter((line) => /"level":"(error|fatal)"/.test(line) && !isExpected(line));
    return lines.length === 0 ? [] : [`node ${id} logged ${lines.length} errors, such as ${lines[0]}`];
  });
}

async function run(): Promise<string[]> {
  const { scenario, seed, rate } = options;
  const random = new SeededRandom(seed);
  await load.start(rate);
  const failures = await load.progress();
  const end = performance.now() + durationMs;
  while (failures.length === 0 && (faults.length < scenario.length || performance.now() < end)) {
    failures.push(...(await inject(scenario[faults.length % scenario.length] as FaultScenario, random)));
  }
  for (const failure of failures) console.log(failure);
  await printGroups(failures);
  const judgedMs = failures.length === 0 ? durationMs : 0;
  printWaits('acknowledgement', 'ackMs');
  printWaits('delivery', 'deliveryMs');
  failures.push(...(await load.finish(admin)));
  collectLogs();
  console.log(`Memory of node ${SURVIVOR} after garbage collection, in MiB (the median of each third of the run):`);
  const memory = judgeMemory(linesOf(SURVIVOR), judgedMs, memoryBytes);
  console.table(memory.table);
  if (judgedMs < JUDGED_MS_MIN)
    console.log(`Growth is judged only in runs of ${JUDGED_MS_MIN / 60_000} minutes or more.`);
  return [...failures, ...memory.failures, ...crashes()];
}

/** Does not close the clients, since a stalled one may never finish closing. */
async function exit(failures: readonly string[]): Promise<never> {
  collectLogs();
  if (options.logs !== undefined) {
    for (const [id, text] of logs) writeFileSync(join(options.logs, `node-${id}.log`), text);
    writeFileSync(join(options.logs, 'clients.log'), load.errors.join('\n'));
  }
  console.log(`${failures.length === 0 ? 'PASSED' : 'FAILED'} with seed ${options.seed} and ${faults.length} faults`);
  for (const failure of failures) console.log(`  ${failure}`);
  await cluster.stop();
  process.exit(failures.length === 0 ? 0 : 1);
}

await exit(await run().catch((error: Error) => [String(error.stack)]));
