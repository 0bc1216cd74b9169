/**
 * Kafka group consumers whose applications stay a second behind the producer. Their clients hold fetched records, which
 * they discard if a response makes them seek. A consumer that keeps up has nothing to discard, and hides such a fault.
 *
 * The consumers refresh their metadata every 250 ms, so that they learn of a new leader epoch while a fetch is waiting.
 */
import { spawn } from 'node:child_process';
import { mkdirSync, openSync } from 'node:fs';
import { homedir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { installClients, KAFKA_TOOLS, run } from '../../bench/kafka/tools.ts';
import { pythonWith } from '../../slow/clients/clients.ts';
import { findProgram } from '../../support/find-program.ts';
import { PARTITIONS, TOPIC } from './clients.ts';

const TOOLS = join(homedir(), '.cache', 'callboard-bench');
const LAG_MS = 1_000;
/** Short enough that a client often learns of a new leader epoch while its fetch is still waiting. */
const METADATA_REFRESH_MS = 250;
/** About three records, so that some fetches end at this size and others at their timeout of 500 ms. */
const FETCH_BYTES_MIN = 200;
/** The first release in which KIP-848 is generally available, 2.12, in the format of `rd_kafka_version()`. */
const LIBRDKAFKA_WITH_KIP_848 = 0x02_0c_00_00;

/** Old releases of confluent-kafka have no wheels for the latest Python. */
const DISTRIBUTION_PYTHON = '/usr/bin/python3';

export interface ConsumerOptions {
  /** Versions of confluent-kafka to run beside the one that `python3` has. */
  readonly librdkafka?: readonly string[];
  readonly debug?: boolean;
}

export interface ConsumerProgram {
  /** Also the name of its group and its log. */
  readonly name: string;
  readonly command: readonly [string, ...string[]];
  readonly settings: readonly string[];
}

/** Returns one program per client and group protocol. Needs the network unless the clients are cached. */
export function installConsumers(options: ConsumerOptions, say: (text: string) => void): ConsumerProgram[] {
  const { librdkafka: versions = [], debug = false } = options;
  mkdirSync(TOOLS, { recursive: true });
  const pythons = versions.map((version) =>
    pythonWith(TOOLS, `confluent-kafka-${version}`, [`confluent-kafka==${version}`], say, DISTRIBUTION_PYTHON),
  );
  const programs = [...['python3', ...pythons].flatMap((python) => librdkafka(python, debug)), ...java(debug, say)];
  // Two consumers of the same version would share a group, and each would see only some partitions.
  return [...new Map(programs.map((program) => [program.name, program])).values()];
}

function librdkafka(python: string, debug: boolean): ConsumerProgram[] {
  const [version, number] = run(python, ['-c', 'import confluent_kafka as k; print(*k.libversion())']).split(' ');
  return perProtocol(Number(number) >= LIBRDKAFKA_WITH_KIP_848 ? ['classic', 'consumer'] : ['classic'], {
    name: `librdkafka-${version}`,
    command: [python, join(import.meta.dirname, 'lagging_consumer.py')],
    settings: [
      `topic.metadata.refresh.interval.ms=${METADATA_REFRESH_MS}`,
      // The usual default. Left unset, it would shrink with the refresh interval.
      'metadata.max.age.ms=900000',
      ...(debug ? ['debug=fetch,topic,consumer'] : []),
    ],
  });
}

function java(debug: boolean, say: (text: string) => void): ConsumerProgram[] {
  const missing = ['javac', 'mvn'].find((program) => findProgram(program) === undefined);
  if (missing !== undefined) {
    if (process.env.REQUIRE_JAVA !== undefined) throw new Error(`REQUIRE_JAVA is set, but ${missing} is not installed`);
    say(`Skipping the Java consumers: ${missing} is not installed.`);
    return [];
  }
  const flags = [
    '-Xmx256m',
    '-XX:TieredStopAtLevel=1',
    '-XX:+UseSerialGC',
    // The JVM's own warnings would go to standard output, among the records.
    '-Xlog:disable',
    '-Xlog:all=warning:stderr',
    `-Dlog4j2.level=${debug ? 'DEBUG' : 'WARN'}`,
  ];
  return perProtocol(['classic', 'consumer'], {
    name: `java-${KAFKA_TOOLS}`,
    command: ['java', ...flags, '-cp', installClients(TOOLS, say), join(import.meta.dirname, 'LaggingConsumer.java')],
    // One record per poll leaves the others in the client's buffer.
    settings: [`metadata.max.age.ms=${METADATA_REFRESH_MS}`, 'max.poll.records=1'],
  });
}

const perProtocol = (protocols: readonly string[], { name, command, settings }: ConsumerProgram): ConsumerProgram[] =>
  protocols.map((protocol) => ({
    name: `${name}-${protocol}`,
    command,
    // Older clients do not know the setting.
    settings: protocol === 'classic' ? settings : [...settings, `group.protocol=${protocol}`],
  }));

/** The only member of its group. Partition p holds the numbers p, p + PARTITIONS and so on, so a gap shows at once. */
export class LaggingConsumer {
  readonly name: string;
  received = 0;
  repeated = 0;
  /** The first failure. */
  error: string | null = null;
  readonly #program: ConsumerProgram;
  readonly #logPath: string;
  /** By partition, the lowest number that the application has not received. */
  readonly #next = Array.from({ length: PARTITIONS }, (_, partition) => partition);

  constructor(program: ConsumerProgram, folder: string) {
    this.name = program.name;
    this.#program = program;
    this.#logPath = join(folder, `${program.name}.log`);
  }

  /** After each `lifetimeSeconds`, the application closes its client and resumes from the committed offsets. */
  start(hosts: readonly string[], lifetimeSeconds = Number.POSITIVE_INFINITY): void {
    const [program, ...args] = this.#program.command;
    const settings = [
      `bootstrap.servers=${hosts.map((host) => `${host}:9092`).join()}`,
      `group.id=${this.name}`,
      'auto.offset.reset=earliest',
      `fetch.min.bytes=${FETCH_BYTES_MIN}`,
      ...this.#program.settings,
    ];
    const child = spawn(program, [...args, TOPIC, String(LAG_MS), String(lifetimeSeconds * 1_000), ...settings], {
      stdio: ['ignore', 'pipe', openSync(this.#logPath, 'a')],
    });
    child.on('exit', (code, signal) => this.#fail(`exited with ${code ?? signal}`));
    createInterface(child.stdout as NodeJS.ReadableStream).on('line', (line) => this.#receive(line));
  }

  hasReceived(number: number): boolean {
    return number < (this.#next[number % PARTITIONS] as number);
  }

  #receive(line: string): void {
    const [number, offset] = line.split(' ').map(Number) as [number, number];
    const partition = number % PARTITIONS;
    const expected = this.#next[partition];
    if (expected === undefined) this.#fail(`printed "${line}"`);
    else if (number > expected)
      this.#fail(`missed message ${expected} of partition ${partition}, and received ${number} from offset ${offset}`);
    else if (number < expected) this.repeated++;
    else {
      this.#next[partition] = number + PARTITIONS;
      this.received++;
    }
  }

  #fail(reason: string): void {
    this.error ??= `${new Date().toISOString()} ${this.name} ${reason}`;
  }
}
