/** `callboard bench`: measures the throughput and latency of a running node or cluster. */
import { type Command, Option } from 'commander';
import { MIB } from '../../model/limits.ts';
import { BYTE_UNITS, parseWithUnit, showBytes } from '../../model/units.ts';
import { DUE_TIME_BYTES, Load, type Workload } from '../bench/load.ts';
import { type Report, reportText } from '../bench/report.ts';
import { withTemporaryTopic } from '../bench/temporary-topic.ts';
import { withTimedClient, withTimeout } from '../client.ts';
import { type CommandContext, command, printResult } from '../command.ts';
import { usage } from '../exit.ts';
import { Progress } from '../output.ts';
import { parseCount, parseDuration } from '../parse.ts';
import { type TopicOptions, topicChangeOf, withTopicOptions } from '../topic-options.ts';

const SIZE_BYTES_MAX = 8 * MIB;
const IN_FLIGHT = 1_000;
/** High enough that only an overloaded node holds the sender back. */
const IN_FLIGHT_AT_RATE = 100_000;

interface BenchOptions extends TopicOptions, Pick<Workload, 'acks' | 'consume'> {
  readonly size: string;
  readonly rate?: string;
  readonly duration: string;
  readonly warmup: string;
  readonly inFlight?: string;
  readonly lingerMs: string;
  readonly timeout: string;
}

export function benchCommand(context: CommandContext): Command {
  const self = command('bench', 'Measure throughput and latency on a temporary topic.', [
    'callboard bench',
    'callboard bench --rate 10000 --size 100B --duration 1min',
    'callboard bench --partitions 12 --replicas 3 --set durability=interval --json',
  ])
    .option('--size <bytes>', 'size of each message', '1KiB')
    .option('--rate <number>', 'messages per second; latency counts from when each was due (default: unlimited)')
    .option('--duration <duration>', 'how long to measure', '10s')
    .option('--warmup <duration>', 'how long to send before measuring', '2s')
    .option(
      '--in-flight <number>',
      `limit on unacknowledged messages (default: ${IN_FLIGHT}; ${IN_FLIGHT_AT_RATE} with --rate)`,
    )
    .option('--linger-ms <number>', 'how long a batch waits for more messages', '0')
    .addOption(new Option('--acks <level>', 'acknowledgement to wait for').choices(['all', 'leader']).default('all'))
    .option('--no-consume', 'only produce');
  return withTimeout(withTopicOptions(self)).action((options: BenchOptions) => bench(context, self, options));
}

function workloadOf(options: BenchOptions): Workload {
  const { size, rate, duration, warmup, inFlight, lingerMs, acks, consume, timeout } = options;
  const sizeBytes = parseWithUnit(size, BYTE_UNITS);
  if (sizeBytes === undefined || sizeBytes < DUE_TIME_BYTES || sizeBytes > SIZE_BYTES_MAX)
    throw usage(
      `"${size}" is not a valid message size`,
      `Give a size with its unit, from ${DUE_TIME_BYTES}B to ${showBytes(SIZE_BYTES_MAX)}.`,
    );
  const inFlightByDefault = rate === undefined ? IN_FLIGHT : IN_FLIGHT_AT_RATE;
  return {
    sizeBytes,
    rate: rate === undefined ? null : parseCount(rate, 1, 'rate'),
    durationMs: parseDuration(duration),
    warmupMs: /^0(m?s)?$/.test(warmup) ? 0 : parseDuration(warmup),
    inFlight: inFlight === undefined ? inFlightByDefault : parseCount(inFlight, 1, 'in-flight limit'),
    lingerMs: parseCount(lingerMs, 0, 'linger time'),
    acks,
    consume,
    timeoutMs: parseDuration(timeout),
  };
}

function bench(context: CommandContext, invoked: Command, options: BenchOptions): Promise<void> {
  const workload = workloadOf(options);
  const change = topicChangeOf(options);
  return withTimedClient(invoked, context, (client, bounds) =>
    withTemporaryTopic(context, client, { ...change, timeoutMs: bounds.timeoutMs }, async (topic) => {
      const { placement } = await client.admin().describeTopic(topic.name, bounds);
      const { engine, durability } = topic.settings;
      const load = new Load(client, topic.name, workload, context.signal);
      const progress = new Progress(context.console.errors, () => load.progress());
      const report: Report = {
        ...workload,
        partitions: topic.partitions.length,
        replicas: placement?.[0]?.replicas.length ?? 1,
        engine: topic.remoteEngine ? 'remote' : engine,
        durability: engine === 'memory' ? 'none' : durability,
        ...(await load.run().finally(() => progress.end())),
      };
      printResult(context, invoked, report, () => reportText(report));
    }),
  );
}
