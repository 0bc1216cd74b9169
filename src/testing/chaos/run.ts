/** The chaos harness: load on a real local cluster, faults in turn, and a check of the history. */
import { randomInt } from 'node:crypto';
import { setTimeout as sleep } from 'node:timers/promises';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { type Client, connect } from '../../client/index.ts';
import { CHAOS_SCENARIOS, type ChaosOptions, type ChaosReport, type ChaosScenario } from '../../model/chaos.ts';
import { checkName } from '../../model/topic.ts';
import { startCluster, type TestCluster } from '../cluster.ts';
import { History, messageValue } from './history.ts';
import { Program } from './program.ts';

const PARTITIONS = 3;
/** The history is kept in memory. */
const MESSAGES_MAX = 5_000_000;
/** Longer than the 45 s for which a Kafka group waits for a killed member. */
const STALL_MS_MAX = 60_000;
/** How long a node acknowledges records that its backup lacks. */
const BACKUP_AGE_MS = 2_000;
/** A partial fault lasts this much longer, because the cluster tolerates a short one. */
const DETECTION_MS = 2_000;

export const SCENARIOS: Readonly<Record<ChaosScenario, (cluster: TestCluster, node: number) => void | Promise<void>>> =
  {
    'kill-leader': (cluster, node) => cluster.kill(node),
    partition: (cluster, node) => cluster.partition(node),
    pause: (cluster, node) => cluster.pause(node),
    'slow-disk': (cluster, node) => cluster.slowDisk(node, 200),
    restart: (cluster, node) => cluster.node(node).stop(),
    'full-disk': (cluster, node) => {
      cluster.fullDisk(node);
      return sleep(DETECTION_MS);
    },
    'hung-disk': (cluster, node) => {
      cluster.hungDisk(node);
      return sleep(DETECTION_MS);
    },
    'broken-link': (cluster, node) => {
      cluster.brokenLink(node, (node % cluster.nodes.length) + 1);
      return sleep(DETECTION_MS);
    },
    'corrupt-file': async (cluster, node) => void (await cluster.corruptFile(node)),
    'restore-backup': async (cluster, node) => {
      await cluster.backUp(node);
      await sleep(BACKUP_AGE_MS);
      await cluster.restoreBackup(node);
    },
  };

/** @throws RangeError for invalid options. A failed check is reported in the result instead. */
export async function runChaos(given: ChaosOptions = {}): Promise<ChaosReport> {
  const options = withDefaults(given);
  const cluster = await startCluster({ nodes: options.nodes });
  let client: Client | undefined;
  try {
    client = await connect({ servers: cluster.servers });
    await client.admin().createTopic(options.topic, { partitions: PARTITIONS });
    return (await new ChaosRun(cluster, client, options).execute()).report(options.seed, options);
  } finally {
    await Promise.allSettled([client?.close({ signal: AbortSignal.timeout(2_000) })]);
    await cluster.stop();
  }
}

type Options = ChaosOptions &
  Required<Pick<ChaosOptions, 'scenarios' | 'durationMs' | 'seed' | 'nodes' | 'rate' | 'topic'>>;

function withDefaults(given: ChaosOptions): Options {
  const {
    scenarios = CHAOS_SCENARIOS,
    durationMs = 60_000,
    seed = randomInt(1e9),
    nodes = 3,
    rate = 200,
    topic = 'chaos',
  } = given;
  if (scenarios.length === 0 || scenarios.some((name) => !CHAOS_SCENARIOS.includes(name)))
    throw new RangeError(`scenario is "${scenarios}"; expected one or more of ${CHAOS_SCENARIOS.join(', ')}`);
  if (!(nodes >= 3 && nodes <= 9))
    throw new RangeError(`nodes is ${nodes}; expected 3 to 9, because failover needs a majority`);
  const messages = (rate * durationMs) / 1_000;
  if (!(rate > 0 && messages > 0 && messages <= MESSAGES_MAX))
    throw new RangeError(`rate and duration give ${messages} messages; expected 1 to ${MESSAGES_MAX}`);
  const name = checkName('topic', topic);
  if (!name.ok) throw new RangeError(name.fault.message);
  return { ...given, scenarios, durationMs, seed, nodes, rate, topic };
}

class ChaosRun {
  readonly #cluster: TestCluster;
  readonly #client: Client;
  readonly #options: Options;
  readonly #history = new History();
  readonly #program: Program | undefined;
  #sent = 0;

  constructor(cluster: TestCluster, client: Client, options: Options) {
    this.#cluster = cluster;
    this.#client = client;
    this.#options = options;
    const environment = {
      CALLBOARD_SERVER: cluster.servers.join(),
      KAFKA_BROKERS: cluster.brokers.join(),
      CHAOS_TOPIC: options.topic,
    };
    this.#program = options.program && new Program(options.program, environment, this.#history);
  }

  async execute(): Promise<History> {
    const history = this.#history;
    const { topic, rate } = this.#options;
    const producer = this.#client.producer();
    const send = (): Promise<unknown> => {
      const partition = this.#sent % PARTITIONS;
      const value = messageValue(partition, this.#sent++);
      const sentAt = history.elapsedMs;
      return producer
        .send({ topic, partition, key: value, value })
        .then(() => history.recordAcknowledged(value, sentAt), this.#fail('a send'));
    };
    const load = setInterval(() => {
      while (this.#sent < (history.elapsedMs * rate) / 1_000) void send();
    }, 10);
    const consumer = this.#program
      ? undefined
      : this.#client.consumer({ group: 'chaos', topics: [topic], from: 'begin' });
    try {
      this.#program?.start();
      consumer?.run((message) => history.recordProcessed(message.text() ?? '')).catch(this.#fail('the consumer'));
      await this.#injectFaults();
      clearInterval(load);
      this.#options.onProgress?.('checking the history');
      await this.#waitForProgram();
      const lastValues = Array.from({ length: PARTITIONS }, (_, index) =>
        messageValue((this.#sent + index) % PARTITIONS, this.#sent + index),
      );
      await Promise.all(lastValues.map(send));
      await this.#waitForConsumer(lastValues);
      await consumer?.close().catch(this.#fail('the consumer'));
    } finally {
      clearInterval(load);
      await this.#program?.kill();
    }
    await this.#readLog();
    return history;
  }

  async #injectFaults(): Promise<void> {
    const history = this.#history;
    const { scenarios, durationMs, seed, onProgress } = this.#options;
    const random = new SeededRandom(seed);
    for (let round = 0; round < scenarios.length || history.elapsedMs < durationMs; round++) {
      await this.#waitForProgram();
      if (history.errors.size > 0) return;
      await this.#sleep(random.between(500, 2_500));
      if (this.#program?.running) {
        await this.#program.kill();
        history.faults.push({ kind: 'kill-program', node: null, fromMs: history.elapsedMs, toMs: history.elapsedMs });
        this.#program.start();
      }
      const kind = scenarios[round % scenarios.length] as ChaosScenario;
      const node = await this.#leaderOf(random.below(PARTITIONS));
      const fromMs = history.elapsedMs;
      onProgress?.(`${(fromMs / 1_000).toFixed(1)} s: ${kind} on node ${node}`);
      await SCENARIOS[kind](this.#cluster, node);
      await this.#sleep(random.between(1_500, 3_500));
      await this.#cluster.heal();
      history.faults.push({ kind, node, fromMs, toMs: history.elapsedMs });
    }
  }

  async #leaderOf(partition: number): Promise<number> {
    for (const deadline = performance.now() + STALL_MS_MAX; performance.now() < deadline; await this.#sleep(100)) {
      const leader =
        (await this.#client.admin().describeTopic(this.#options.topic)).placement?.[partition]?.leader ?? -1;
      if (leader > 0) return leader;
    }
    throw new Error(`partition ${partition} has had no leader for ${STALL_MS_MAX / 1_000} s`);
  }

  /** A kill tests nothing unless the program is at work. */
  async #waitForProgram(): Promise<void> {
    const program = this.#program;
    const deadline = performance.now() + STALL_MS_MAX;
    while (program?.running && program.reports === 0 && this.#history.errors.size === 0) {
      if (performance.now() > deadline)
        this.#history.errors.add(
          `the program printed no "processed VALUE" or "sent VALUE" line for ${STALL_MS_MAX / 1_000} s`,
        );
      await this.#sleep(50);
    }
  }

  /** Once the last message of every partition is processed, stragglers get only a short time. */
  async #waitForConsumer(lastValues: readonly string[]): Promise<void> {
    const { consumer, errors, hasConsumer, produced } = this.#history;
    let missing = produced;
    for (
      let idleMs = 0;
      hasConsumer && missing.length > 0 && errors.size === 0 && this.#program?.running !== false;
      idleMs += 100
    ) {
      if (idleMs > (consumer.missing(lastValues).length === 0 ? 2_000 : STALL_MS_MAX)) return;
      await this.#sleep(100);
      const before = missing.length;
      missing = consumer.missing(missing);
      if (missing.length < before) idleMs = 0;
    }
  }

  /** Appends an end marker to each partition and reads up to it. */
  async #readLog(): Promise<void> {
    const { topic } = this.#options;
    const value = `end of run ${randomInt(1e9)}`;
    await this.#client
      .producer()
      .sendBatch(Array.from({ length: PARTITIONS }, (_, partition) => ({ topic, partition, value })));
    let open = PARTITIONS;
    for await (const message of this.#client.reader({ topic, from: 'begin' })) {
      if (message.text() !== value) this.#history.log.add(message.text() ?? '');
      else if (--open === 0) return;
    }
  }

  #fail(what: string): (error: Error) => void {
    return (error) => void this.#history.errors.add(`${what} failed: ${error.message}`);
  }

  #sleep(ms: number): Promise<void> {
    return sleep(ms, undefined, { signal: this.#options.signal });
  }
}
