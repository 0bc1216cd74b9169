/** Alternates each workload between this checkout and its baselines: the protocol's usual broker, or other checkouts. */
import { mkdtempSync, rmSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { install, installSenders, run, type Tools } from '../kafka/tools.ts';
import { showSpread, spread, table } from '../stats.ts';
import { cpuSecondsOf } from '../usage.ts';
import * as loads from './loads.ts';
import * as servers from './servers.ts';

interface Workload {
  readonly about: string;
  readonly load: loads.Load;
  readonly own?: typeof servers.callboard;
  readonly peer?: servers.StartServer;
  /** A minimal durable server on Node. */
  readonly floor?: servers.StartServer;
  /** A JVM needs this long to reach its speed. */
  readonly peerWarmSeconds?: number;
}

export const WORKLOADS: Readonly<Record<string, Workload>> = {
  kafka: {
    about: '400 synchronous senders of 1 KiB, 200 partitions',
    load: loads.kafkaSenders({ partitions: 200 }),
    peer: servers.kafka,
    peerWarmSeconds: 45,
  },
  group: {
    about: 'the same, counted at a consumer group',
    load: loads.kafkaSenders({ partitions: 200, consume: true }),
    peer: servers.kafka,
    peerWarmSeconds: 60,
  },
  replicas: {
    about: 'the same senders on three replicas, with accounts and idempotence',
    load: loads.kafkaSenders({ partitions: 200 }),
    own: servers.callboardCluster,
    peer: servers.kafkaCluster,
    peerWarmSeconds: 150,
  },
  mqtt: {
    about: '500 devices at QoS 1, 10 subscribers',
    load: loads.mqtt({ publishers: 500, subscribers: 10, qos: 1, window: 1 }),
    peer: servers.mosquitto,
  },
  lone: {
    about: 'one device at QoS 1 that waits for each PUBACK and delivery',
    load: loads.mqtt(loads.pairs(1)),
    peer: servers.mosquitto,
    floor: servers.mqttFloor,
  },
  devices: {
    about: '480 devices at QoS 1, each with a subscriber',
    load: loads.mqtt(loads.pairs(480)),
    peer: servers.mosquitto,
    floor: servers.mqttFloor,
  },
  trickle: {
    about: '300 messages per second from those devices',
    load: loads.mqtt(loads.pairs(480), 300),
    peer: servers.mosquitto,
    floor: servers.mqttFloor,
  },
  pipelined: {
    about: '10 publishers at QoS 1 with 100 messages in flight each, 10 subscribers',
    load: loads.mqtt(loads.pairs(10, 100)),
    peer: (site) => servers.mosquitto(site, true),
  },
  'fan-out': {
    about: 'one publisher at QoS 1 with 20 messages in flight, 1,000 subscribers that each get all',
    load: loads.mqtt({ ...loads.pairs(1, 20), filtersOf: (name) => Array(1_000).fill(name), copies: 1_000 }),
    peer: (site) => servers.mosquitto(site, true),
  },
  large: {
    about: '10 publishers of 100 kB at QoS 1 with 4 messages in flight each, 10 subscribers',
    load: loads.mqtt({ ...loads.pairs(10, 4), payloadBytes: 100_000 }),
    peer: (site) => servers.mosquitto(site, true),
  },
  amqp: {
    about: '200 publishers that wait for each confirm and delivery, 10 queues',
    load: loads.amqpPublishers({ publishers: 200, queues: 10, unconfirmed: 1, undelivered: 1 }),
    peer: servers.rabbitmq,
  },
  steady: {
    about: '1,000 transient AMQP messages per second, without confirms',
    load: loads.amqpPublishers({ rate: 1_000 }),
    peer: servers.rabbitmq,
  },
  calls: {
    about: 'one AMQP call at a time, answered through direct reply-to',
    load: loads.amqpPublishers({ calls: 'reply-to' }),
    peer: servers.rabbitmq,
  },
  'calls-interval': {
    about: 'the same, with the durability interval',
    load: loads.amqpPublishers({ calls: 'reply-to' }),
    own: (site, checkout) => servers.callboard(site, checkout, undefined, ['--topics-durability=interval']),
    peer: servers.rabbitmq,
  },
  rocketmq: { about: '64 waiting senders of 1 KiB on one connection', load: loads.rocketmqSenders },
  native: { about: '64 waiting callers of one producer, 1 KiB', load: loads.nativeSenders },
  batches: {
    about: '8 Kafka senders of 500 kB, 6 partitions',
    load: loads.kafkaSenders({ partitions: 6, senders: 8, size: 500_000 }),
  },
};

export interface Comparison {
  readonly workloads: readonly string[];
  /** Roots of other checkouts. */
  readonly against: readonly string[];
  readonly withPeers: boolean;
  readonly withFloor?: boolean;
  /** Also measures this checkout with these numbers of shards, except in a cluster. */
  readonly shards?: readonly number[];
  readonly runs: number;
  readonly seconds: number;
  readonly warmSeconds: number;
  /** Parent of the data folders. */
  readonly data?: string;
}

const WARM_PARTS = 3;

type Result = Readonly<Record<'rate' | 'cpuMicros', number>>;

async function measure({ pids }: servers.Server, load: loads.Run, seconds: number): Promise<Result> {
  const samples: Record<'messages' | 'ms' | 'cpu', number>[] = [];
  await load(seconds, (messages) => {
    samples.push({ messages, ms: performance.now(), cpu: pids.reduce((sum, pid) => sum + cpuSecondsOf(pid), 0) });
  });
  const [first, last] = samples;
  if (!first || !last || last.messages <= first.messages) throw new Error('the load completed no message');
  const messages = last.messages - first.messages;
  return { rate: (1e3 * messages) / (last.ms - first.ms), cpuMicros: (1e6 * (last.cpu - first.cpu)) / messages };
}

async function rowsOf(name: string, site: servers.Site, comparison: Comparison): Promise<string[][]> {
  const { load, own = servers.callboard, peer, floor, peerWarmSeconds = 0 } = WORKLOADS[name] as Workload;
  const { against, withPeers, runs, seconds, warmSeconds } = comparison;
  const counts = own === servers.callboard ? (comparison.shards ?? []) : [];
  const others = [
    ...counts.map((shards) => () => servers.callboard(site, undefined, shards)),
    ...against.map((root) => () => own(site, resolve(root))),
    ...(comparison.withFloor && floor ? [floor] : []),
  ];
  await using cleanup = new AsyncDisposableStack();
  const sides = [];
  for (const start of [own, ...others, ...(withPeers && peer ? [peer] : [])]) {
    const server = cleanup.adopt(await start(site), async ({ stop }) => void (await stop()));
    const side = { server, load: await load(server, site), results: [] as Result[] };
    if (start === peer && peerWarmSeconds > warmSeconds) await side.load(peerWarmSeconds - warmSeconds, () => {});
    sides.push(side);
  }
  // The sides warm up in turns, because one that has been idle for long is slow in its next run. Closing the connections
  // between the parts also makes a compiler discard some of its code early.
  for (let part = 0; part < WARM_PARTS; part++)
    for (const side of sides) await side.load(warmSeconds / WARM_PARTS, () => {});
  for (let round = 0; round < runs; round++)
    // The order alternates, so that no side always runs first or follows the same one.
    for (const side of round % 2 === 0 ? sides : sides.toReversed()) {
      // Kafka leaves its data in the page cache, and writing that back would slow the next run.
      run('sync', ['--file-system', site.below]);
      side.results.push(await measure(side.server, side.load, seconds));
    }
  const ours = sides[0]?.results ?? [];
  return sides.map(({ server, results }) => [
    name,
    server.name,
    ...(['rate', 'cpuMicros'] as const).flatMap((figure) => {
      const ratios = results.map((result, round) => (ours[round] as Result)[figure] / result[figure]);
      return [
        showSpread(spread(results.map((one) => one[figure]))),
        results === ours ? '' : showSpread(spread(ratios)),
      ];
    }),
  ]);
}

/** Prints a table, whose ratios are this checkout's figure divided by the row's, round by round. */
export async function compareWorkloads(comparison: Comparison): Promise<void> {
  const unknown = comparison.workloads.find((name) => !Object.hasOwn(WORKLOADS, name));
  if (unknown !== undefined) throw new Error(`--only takes ${Object.keys(WORKLOADS).join(', ')}; got ${unknown}`);
  const folder = join(homedir(), '.cache', 'callboard-bench');
  const tools = comparison.withPeers ? install(folder, console.error) : ({ senders: installSenders(folder) } as Tools);
  const below = mkdtempSync(join(comparison.data ?? tmpdir(), 'bench-small-'));
  process.once('exit', () => rmSync(below, { recursive: true, force: true, maxRetries: 5, retryDelay: 100 }));
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(130));
  console.log(table(['Workload', 'Server', 'Messages/s', 'Ratio', 'CPU µs per message', 'Ratio'], []));
  for (const name of comparison.workloads)
    for (const row of await rowsOf(name, { tools, below }, comparison)) console.log(`| ${row.join(' | ')} |`);
}
