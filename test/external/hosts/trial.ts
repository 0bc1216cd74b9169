/** One run of `test:hosts`: load from three protocols, one fault after another, and a check of the history. */
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import type { Admin } from '../../../src/client/admin.ts';
import { connect } from '../../../src/client/index.ts';
import type { ClusterStatus } from '../../../src/requests/calls/cluster.ts';
import { BIN } from '../../support/node.ts';
import { until } from '../../support/until.ts';
import { CLIENTS, Ledger, PARTITIONS, TOPIC } from './clients.ts';
import { FAULTS } from './faults.ts';
import type { Host } from './host.ts';
import type { LaggingConsumer } from './lagging-consumers.ts';

export interface TrialOptions {
  readonly minutes: number;
  /** The number of faults. It replaces `minutes`. */
  readonly count?: number;
  readonly transport: 'tcp' | 'nats';
  readonly fault: readonly string[];
  /** Seconds after which a lagging consumer is closed and replaced. */
  readonly reopen?: number;
  readonly seed: number;
  readonly upgradeFrom?: string;
}

const SEND_MS = 50;
const PATIENCE = { timeoutMs: 120_000, retryErrors: true };
/** A protocol has recovered once this many new messages have been acknowledged. */
const PROGRESS_MESSAGES = 10;

export class Trial {
  readonly #hosts: readonly Host[];
  readonly #consumers: readonly LaggingConsumer[];
  readonly #options: TrialOptions;
  readonly #ledgers = Object.keys(CLIENTS).map((protocol) => [protocol as keyof typeof CLIENTS, new Ledger()] as const);
  /** By fault and protocol, the longest pause in acknowledgements, in seconds. */
  readonly #gaps: Record<string, Record<string, number>> = {};

  constructor(hosts: readonly Host[], consumers: readonly LaggingConsumer[], options: TrialOptions) {
    this.#hosts = hosts;
    this.#consumers = consumers;
    this.#options = options;
  }

  /** @throws at the first failed check. */
  async run(): Promise<void> {
    const { upgradeFrom, transport } = this.#options;
    const names = this.#hosts.map(({ name }) => name);
    if (transport === 'nats') this.#startNats();
    if (upgradeFrom !== undefined) for (const host of this.#hosts) host.bin = join(upgradeFrom, 'bin/callboard.js');
    await this.#heal();
    await using client = await connect({ servers: names });
    await client.admin().createTopic(TOPIC, { partitions: PARTITIONS });

    for (const consumer of this.#consumers) consumer.start(names, this.#options.reopen);
    const senders = await Promise.all(this.#ledgers.map(([protocol, ledger]) => CLIENTS[protocol](names, ledger)));
    let sent = 0;
    const load = setInterval(() => {
      for (const [, ledger] of this.#ledgers) ledger.sentAt.push(performance.now());
      for (const send of senders) send(sent);
      sent++;
    }, SEND_MS);
    await this.#recover();
    if (upgradeFrom !== undefined) await this.#upgrade();
    await this.#injectFaults(client.admin());
    clearInterval(load);

    const [[, kafka]] = this.#ledgers as [readonly ['kafka', Ledger]];
    await until('the last Kafka acknowledgements', () => kafka.acknowledged.size === sent, PATIENCE);
    await this.#recover(0);
    const next = Array.from({ length: PARTITIONS }, (_, partition) => partition);
    const reader = client.reader({ topic: TOPIC, from: 'begin' });
    for await (const { partition, value } of reader) {
      if (Number(value) !== next[partition])
        throw new Error(`partition ${partition} holds ${value} in place of ${next[partition]}`);
      next[partition] = Number(value) + PARTITIONS;
      if (next.every((number) => number >= sent)) break;
    }
    console.log('The longest pause in acknowledgements, in seconds:');
    console.table(this.#gaps);
    console.log(this.#ledgers.map(([name, { acknowledged }]) => `${name}: ${acknowledged.size} messages`).join(', '));
    for (const { name, received, repeated } of this.#consumers)
      console.log(`${name}: ${received} messages, ${repeated} repeats`);
  }

  #startNats(): void {
    const urls = (port: number): string => this.#hosts.map(({ name }) => `nats://${name}:${port}`).join();
    for (const host of this.#hosts) {
      host.spawn(
        'nats-server',
        '--cluster_name',
        'test',
        '--cluster',
        `nats://${host.ip}:6222`,
        '--routes',
        urls(6222),
      );
      host.flags = ['--cluster-nats', urls(4222)];
    }
  }

  async #upgrade(): Promise<void> {
    for (const host of this.#hosts)
      await this.#measure('upgrade', host, () => {
        host.bin = BIN;
        return host.stop('SIGTERM');
      });
  }

  async #injectFaults(admin: Admin): Promise<void> {
    const { fault: kinds, minutes, count, seed } = this.#options;
    const random = new SeededRandom(seed);
    const shuffled = <T>(items: readonly T[]): T[] =>
      items
        .map((item) => [random.below(1e9), item] as const)
        .sort(([one], [other]) => one - other)
        .map(([, item]) => item);
    const end = performance.now() + minutes * 60_000;
    const due: string[] = [];
    for (let done = 0; count === undefined ? performance.now() < end : done < count; done++) {
      if (due.length === 0) due.push(...shuffled(kinds));
      const kind = due.pop() as string;
      const [host, ...others] = shuffled(this.#hosts) as [Host, ...Host[]];
      await this.#measure(kind, host, async () => {
        await FAULTS[kind]?.({ host, others, admin, recover: () => this.#recover() });
        await sleep(random.between(8_000, 12_000));
      });
    }
  }

  async #measure(kind: string, host: Host, disturb: () => Promise<void>): Promise<void> {
    console.log(`${new Date().toISOString()} ${kind} on ${host.name}`);
    for (const [, ledger] of this.#ledgers) ledger.gapMs = 0;
    await disturb();
    await this.#recover();
    const gaps = this.#ledgers.map(([protocol, { gapMs }]) => [protocol, Math.round(gapMs / 100) / 10] as const);
    console.log(`  pauses: ${gaps.map(([protocol, seconds]) => `${protocol} ${seconds} s`).join(', ')}`);
    const before = this.#gaps[kind];
    this.#gaps[kind] = Object.fromEntries(gaps.map(([name, gap]) => [name, Math.max(gap, before?.[name] ?? 0)]));
  }

  async #heal(): Promise<void> {
    for (const host of this.#hosts) host.repair();
    for (const host of this.#hosts) host.start(this.#hosts);
    const isHealthy = ({ quorum, nodes, groups }: ClusterStatus): boolean =>
      quorum !== undefined &&
      nodes.filter(({ alive }) => alive).length === this.#hosts.length &&
      groups.every(({ health }) => health === 'healthy');
    for (const host of this.#hosts) {
      const accept = (status: unknown): boolean => host.hasExited || isHealthy(status as ClusterStatus);
      const read = () => (host.hasExited ? null : host.admin('/api/v1/cluster'));
      await until(`${host.name} to report a healthy cluster`, read, { ...PATIENCE, accept });
      if (host.hasExited) throw new Error(`the node on ${host.name} has exited by itself`);
    }
  }

  /** Waits until every protocol has sent more messages, and has received all that were acknowledged by then. */
  async #recover(more = PROGRESS_MESSAGES): Promise<void> {
    await this.#heal();
    await Promise.all(
      this.#ledgers.map(async ([protocol, ledger]) => {
        const goal = ledger.acknowledged.size + more;
        await until(`${protocol} acknowledgements`, () => ledger.acknowledged.size >= goal, PATIENCE);
        const due = ledger.undelivered;
        await until(`${protocol} deliveries`, () => due.filter((number) => !ledger.received.has(number)), {
          ...PATIENCE,
          accept: ({ length }) => length === 0,
        });
        if (ledger.errors.length > 0) throw new Error(`${protocol}: ${ledger.errors[0]}`);
        if (protocol === 'kafka') await this.#awaitConsumers([...ledger.acknowledged]);
      }),
    );
  }

  async #awaitConsumers(due: readonly number[]): Promise<void> {
    for (const consumer of this.#consumers)
      await until(`deliveries to ${consumer.name}`, () => due.filter((number) => !consumer.hasReceived(number)), {
        ...PATIENCE,
        accept: ({ length }) => length === 0 || consumer.error !== null,
      });
    const errors = this.#consumers.flatMap(({ error }) => error ?? []);
    if (errors.length > 0) throw new Error(errors.join('\n'));
  }
}
