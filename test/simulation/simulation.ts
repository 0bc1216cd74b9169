/**
 * One deterministic simulation run: a node, client workloads and random faults for three simulated minutes. Then the
 * faults are healed and the final state is checked.
 */

import { kafkaSessionFactory } from '../../actors/listener/kafka.ts';
import type { Message } from '../../runtime/actor.ts';
import type { Logger } from '../../runtime/ports.ts';
import { World } from '../../runtime/simulated/world.ts';
import { id, type PartitionIndex } from '../../src/model/ids.ts';
import type { Topic, TopicSettings } from '../../src/model/topics/topic.ts';
import {
  auditTimestamps,
  filterSegment,
  findTime,
  noteSegmentKeys,
  prepareBatch,
  scanSegment,
} from '../../src/node/pool-functions.ts';
import { SimulatedClient } from '../../src/testing/simulation/client.ts';
import { SimulatedNode } from '../../src/testing/simulation/node.ts';
import { usesPacks, withPacks } from '../../src/testing/simulation/packs.ts';
import { type ChooseShards, seededShards } from '../../src/testing/simulation/shards.ts';
import { HOST, KAFKA_PORT, PORT } from './address.ts';
import { Admin } from './admin.ts';
import { Checker, PartitionHistory } from './checker.ts';
import { CommittedReader } from './committed-reader.ts';
import { Deleter } from './deleter.ts';
import { Digest } from './digest.ts';
import { FaultInjector, Injected } from './fault-injector.ts';
import { Member } from './group.ts';
import { groupsOfKafka } from './kafka-groups.ts';
import { KafkaMember } from './kafka-member.ts';
import { KeyedHistory } from './keyed.ts';
import { KeyedProducer, KeyedReader } from './keyed-workloads.ts';
import { OwnershipChecker } from './ownership-checker.ts';
import { IdempotentProducer, PlainProducer } from './producer.ts';
import { Reader } from './reader.ts';
import { StreamProcessor } from './stream-processor.ts';
import { Tap } from './tap.ts';
import { TransactionChecker } from './transaction-checker.ts';
import { TransactionalProducer } from './transactional.ts';
import type { Workload, WorkloadContext } from './workload.ts';

export interface SimulationOptions {
  /** Whether the node flushes into packs. Default: for even seeds. */
  readonly packs?: boolean | undefined;
  /** The number of shards of the node. Default: 1 to 8, drawn at each start. */
  readonly shards?: number | undefined;
  readonly seed: number;
  /** Simulated duration of the load and fault phase. */
  readonly loadMs?: number;
  readonly trace?: (line: string) => void;
}

export interface SimulationResult {
  readonly seed: number;
  readonly violations: readonly string[];
  /** The kinds of fault enabled for this seed. */
  readonly chosen: readonly string[];
  readonly digest: string;
  readonly simulatedMs: number;
  readonly acked: number;
  readonly recordsRead: number;
  /** How often each fault was injected. */
  readonly faults: Readonly<Record<string, number>>;
  /** How often each coverage marker was hit. */
  readonly marks: Readonly<Record<string, number>>;
}

/** Without the reserve of free space, the node writes until ENOSPC. */
const NO_RESERVE = { 'disk.freeBytesMin': 0, 'disk.freeRatioMin': 0 };
const TOPICS: readonly (readonly [name: string, settings: Partial<TopicSettings>])[] = [
  ['orders', {}],
  ['events', { durability: 'interval', flushIntervalMs: 500 }],
  ['bulky', { segmentBytes: 1 << 20 }],
  ['fleeting', { engine: 'memory' }],
  ['pruned', { durability: 'interval', flushIntervalMs: 4_000, segmentBytes: 1 << 20 }],
  ['trimmed', { segmentBytes: 1 << 20, retentionBytes: 1 << 20 }],
];
/** Settings for frequent compaction and short tombstone retention. */
const COMPACTED = { dirtyRatioMin: 0, segmentMs: 30_000, tombstoneRetentionMs: 20_000 } as const;
const KEYED: readonly (readonly [name: string, settings: Partial<TopicSettings>])[] = [
  ['latest', { ...COMPACTED, cleanup: 'compact' }],
  ['recent', { ...COMPACTED, cleanup: 'compact,delete', retentionMs: 60_000 }],
];
/** The topic for transactional producers and read_committed consumers. */
const LEDGER = 'ledger';
/** The output topic of consume-transform-produce, whose input is partition 0 of `orders`. */
const MOVED = 'moved';
const LOAD_MS = 180_000;
const SETUP_MS_MAX = 20_000;
const HEAL_MS_MAX = 120_000;

export class Simulation {
  readonly world: World;
  readonly checker: Checker;
  readonly node: SimulatedNode;
  readonly faultInjector: FaultInjector;
  readonly chooseShards: ChooseShards;
  readonly digest = new Digest();
  readonly #faults: Record<string, number> = {};
  readonly #marks: Record<string, number> = {};
  readonly workloads: Workload[] = [];
  /** Partitions of the topics that are written in transactions, by name. */
  readonly #transactionalTopics = new Map<string, readonly PartitionHistory[]>();
  #transactionCheckers: readonly TransactionChecker[] = [];
  readonly #keyed: KeyedHistory[] = [];
  readonly #options: SimulationOptions;

  constructor(options: SimulationOptions) {
    this.#options = options;
    this.chooseShards = seededShards(options.shards);
    const trace = (line: string): void => {
      this.digest.text(line);
      this.#notice(line);
      options.trace?.(line);
    };
    const functions = { scanSegment, noteSegmentKeys, filterSegment, prepareBatch, auditTimestamps, findTime };
    this.world = new World({ seed: options.seed, functions, trace, checksInvariants: true });
    this.checker = new Checker(() => this.world.clock.monotonic());
    const tap = new Tap(this.digest, {
      effect: (operation, path) => this.faultInjector.effect(operation, path),
      message: (actor, message) => {
        options.trace?.(`${this.world.clock.monotonic()} ${actor} < ${shown(message)}`);
        this.faultInjector.message(actor);
      },
      beside: (path) => this.mark(`two writes at a time in a file of ${path.split('/')[0]}`),
      misdirection: (path) => this.faultInjector.misdirection(path),
      broken: (what) => this.checker.violate(what),
    });
    this.node = this.#createNode(tap);
    this.faultInjector = new FaultInjector(this, this.world.random.fork());
  }

  #createNode(tap: Tap): SimulatedNode {
    const { world, checker } = this;
    const { seed, packs } = this.#options;
    const reserve = world.random.chance(0.5) ? {} : NO_RESERVE;
    // Overlaps journal writes however little data is pending.
    const eager = world.random.chance(0.5) ? { journalBesideBytesMin: 1 } : {};
    const watched =
      (log: Logger['warn']): Logger['warn'] =>
      (fields, message) => {
        log(fields, message);
        this.#logged(message, fields);
      };
    return new SimulatedNode(HOST, {
      world,
      membership: null,
      settings: { 'kafka.enabled': true, 'topics.partitions': 2, ...reserve },
      listeners: [{ name: 'kafka', port: KAFKA_PORT, setup: () => kafkaSessionFactory }],
      adjustInit: (init) => Object.assign(usesPacks(seed, packs) ? withPacks(init, seed) : init, eager),
      adjustTree: (tree) => tap.tree(tree),
      adjustPorts: ({ disk, network, logger, ...others }) => ({
        ...others,
        disk: tap.disk(disk),
        network: tap.network(network),
        logger: { ...logger, warn: watched(logger.warn), error: watched(logger.error) },
      }),
      died: (shard) => {
        this.#options.trace?.(`${world.clock.monotonic()} ${shard === null ? 'the process' : `shard ${shard}`} died`);
        checker.memoryLost((id) => shard === null || id % this.node.shardCount === shard);
      },
      violate: (description) => checker.violate(description),
    });
  }

  meet(what: string): void {
    this.#faults[what] = (this.#faults[what] ?? 0) + 1;
  }

  mark(what: string): void {
    this.#marks[what] = (this.#marks[what] ?? 0) + 1;
  }

  /** Watches the trace for disk errors. A failed write or sync may lose unsynced `interval` records. */
  #notice(line: string): void {
    if (/ rename journal\/\d+\.pack\.new/.test(line)) this.mark('a pack was written');
    if (/ remove journal\/\S+\.pack\b(?!\.)/.test(line)) this.mark('a pack was merged');
    const [, operation, code] = / (\w+) \S+ (EIO|ENOSPC)$/.exec(line) ?? [];
    if (operation === undefined) return;
    this.mark(`${code} on ${operation}`);
    if (operation === 'sync' || operation === 'write') this.checker.unsyncedDataLost();
  }

  #logged(message: string, { actor, error }: Readonly<Record<string, unknown>>): void {
    const [kind, key] = String(actor).split('/');
    if (message !== 'crashed') this.mark(`${kind}: ${general(message)}`);
    else this.#crashed(String(kind), String(key), error);
  }

  #crashed(kind: string, key: string, error: unknown): void {
    if (kind === 'partition') this.checker.memoryLost((id) => id === Number(key));
    if (error instanceof Injected) return;
    const what = error instanceof Error ? error : new Error(String(error));
    const actor = `${kind}/${key}`;
    this.#options.trace?.(`${actor} crashed: ${what.stack}`);
    this.mark(`${kind} crashed: ${general(what.message)}`);
  }

  run(): SimulationResult {
    const { clock } = this.world;
    this.node.start(this.chooseShards(this.world.random));
    this.#setUp();
    this.#until(
      () =>
        this.checker.places.length >= 2 * TOPICS.length &&
        this.#keyed.length >= 2 * KEYED.length &&
        this.#transactionalTopics.size === 2,
      SETUP_MS_MAX,
      () => 'the topics were not created',
    );
    if (this.#fine) {
      this.#populate();
      this.faultInjector.begin();
      const end = clock.monotonic() + (this.#options.loadMs ?? LOAD_MS);
      while (this.#fine && clock.monotonic() < end) clock.advance(500);
    }
    if (this.#fine) this.#heal();
    return {
      seed: this.#options.seed,
      violations: this.checker.violations,
      chosen: this.faultInjector.chosen,
      digest: this.digest.hex,
      simulatedMs: clock.monotonic(),
      acked: this.checker.acked,
      recordsRead: this.checker.recordsRead,
      faults: this.#faults,
      marks: this.#marks,
    };
  }

  /** The node is permanently unavailable, as the injected corruption permits. */
  #over = false;

  get #fine(): boolean {
    return this.checker.violations.length === 0;
  }

  #until(done: () => boolean, msMax: number, why: () => string): void {
    const end = this.world.clock.monotonic() + msMax;
    while (this.#fine && !this.#over && !done()) {
      if (this.world.clock.monotonic() > end) this.#late(why());
      this.world.clock.advance(50);
    }
  }

  /** A timeout is a violation, unless the only copy of an internal log was corrupted. */
  #late(why: string): void {
    if (this.checker.allowsUnavailability) {
      this.#over = true;
      this.mark('unavailable after damage to its only copy');
    } else this.checker.violate(why);
  }

  get #context(): WorkloadContext {
    const { world, checker } = this;
    const trace = this.#options.trace ?? ((): void => {});
    return { world, checker, heard: (frame) => this.digest.bytes(frame), trace, mark: (what) => this.mark(what) };
  }

  #setUp(): void {
    const { world } = this;
    const client = new SimulatedClient({
      name: 'setup',
      address: () => ({ host: HOST, port: PORT }),
      clock: world.clock,
      network: () => world.internet.host('setup'),
      heard: (frame) => this.digest.bytes(frame),
      broken: (what) => this.checker.violate(what),
    });
    const create = (name: string, settings: Partial<TopicSettings>): void =>
      client.call({ call: 'createTopic', name, partitions: 2, settings }, 5_000, (outcome) => {
        if (outcome.type === 'reply' && outcome.reply.call === 'createTopic') this.#made(outcome.reply.topic);
        else world.clock.after(200, () => create(name, settings));
      });
    for (const [name, settings] of [...TOPICS, ...KEYED]) create(name, { retentionMs: -1, ...settings });
    create(MOVED, { retentionMs: -1 });
    create(LEDGER, {
      retentionMs: -1,
      ...(world.random.chance(0.5) ? { durability: 'interval', flushIntervalMs: 500 } : {}),
      ...(world.random.chance(0.5) ? { cleanup: 'compact', dirtyRatioMin: 0, segmentMs: 30_000 } : {}),
    });
  }

  #made(topic: Topic): void {
    const places = topic.partitions.map((_, index) => new PartitionHistory(topic, id<PartitionIndex>(index)));
    const now = (): number => this.world.clock.monotonic();
    if (topic.name === LEDGER || topic.name === MOVED) this.#transactionalTopics.set(topic.name, places);
    else if (!KEYED.some(([name]) => name === topic.name)) this.checker.topic(topic);
    else this.#keyed.push(...places.map((place) => new KeyedHistory(this.checker, place, now)));
  }

  #populate(): void {
    const { places } = this.checker;
    const of = (name: string): readonly PartitionHistory[] =>
      places.filter(({ topic }) => (topic as Topic).name === name);
    const durable = [...of('orders'), ...of('bulky')];
    const context = this.#context;
    const often = [1_500, 18_000] as const;
    const owners = new OwnershipChecker(this.checker, () => this.world.clock.monotonic());
    this.workloads.push(
      new IdempotentProducer('p1', context, { places: of('orders'), pauseMs: often, large: 0.02 }),
      new IdempotentProducer('p2', context, { places: durable, pauseMs: often, large: 0.1 }),
      new IdempotentProducer('p3', context, { places: of('events'), pauseMs: often, large: 0.02 }),
      new PlainProducer('p4', context, { places, pauseMs: often, large: 0.02 }),
      new IdempotentProducer('p5', context, { places: of('fleeting'), pauseMs: often, large: 0.05 }),
      new IdempotentProducer('p6', context, { places: of('trimmed'), pauseMs: [1_500, 12_000], large: 0.6 }),
      new Member('m1', context, { group: 'g', owners, places: durable }),
      new Member('m2', context, { group: 'g', owners, places: durable }),
      ...groupsOfKafka(context, owners, durable),
      new Admin('a1', context),
      new Reader('r1', context, { places, waitMs: 2_000, jump: 0 }),
      new Reader('r2', context, { places: durable, waitMs: 500, jump: 0.05 }),
    );
    this.workloads.push(
      new IdempotentProducer('p7', context, { places: of('pruned'), pauseMs: often, large: 0.1 }),
      new Deleter('d1', context, of('pruned')),
      new KeyedProducer('k1', context, this.#keyed),
      new KeyedProducer('k2', context, this.#keyed),
      new KeyedReader('kr', context, this.#keyed),
    );
    this.workloads.push(...this.#transactionalWorkloads(context, of('orders')[0] as PartitionHistory));
    for (const workload of this.workloads) workload.begin();
  }

  #transactionalWorkloads(context: WorkloadContext, source: PartitionHistory): Workload[] {
    const ledger = new TransactionChecker(this.checker, this.#transactionalTopics.get(LEDGER) ?? []);
    const moved = new TransactionChecker(this.checker, this.#transactionalTopics.get(MOVED) ?? [], source);
    this.#transactionCheckers = [ledger, moved];
    return [
      new TransactionalProducer('t1', context, ledger),
      new TransactionalProducer('t2', context, ledger),
      new CommittedReader('r3', context, ledger, [200, 5_000]),
      new StreamProcessor('mover', context, source, moved),
      new CommittedReader('r4', context, moved, [200, 5_000]),
    ];
  }

  /** Performs the final read of a transactional topic, after all transactions have ended. */
  #close(ledger: TransactionChecker): void {
    const reader = new CommittedReader('books', this.#context, ledger, [10, 100]);
    reader.begin();
    reader.conclude();
    this.#until(
      () => reader.done,
      HEAL_MS_MAX,
      () => `transactions unread after everything healed: ${reader.behind}`,
    );
    reader.ending = true;
    for (const outcome of ledger.outcomes) this.mark(`transaction: ${outcome}`);
  }

  /** Performs a final scan of every compacted partition. */
  #reread(): void {
    const passes = this.#keyed.map((history) => history.passes);
    const unread = (): KeyedHistory[] =>
      this.#keyed.filter((history, index) => history.passes === passes[index] && !history.excused);
    const reader = new KeyedReader('rereader', this.#context, this.#keyed);
    reader.begin();
    this.#until(
      () => unread().length === 0,
      HEAL_MS_MAX,
      () => `unread after everything healed: ${unread().map(({ place }) => place.name)}`,
    );
    reader.ending = true;
  }

  /** Stops the faults, waits for groups to stabilize and workloads to finish, and runs the final reads and checks. */
  #heal(): void {
    this.faultInjector.heal();
    const members = this.workloads.filter((workload) => workload instanceof Member || workload instanceof KafkaMember);
    for (const member of members) if (member instanceof KafkaMember) member.stays = true;
    const unsettled = (): string[] => unsettledIn(members, this.checker.places);
    this.#until(
      () => unsettled().length === 0,
      HEAL_MS_MAX,
      () => `not held by one member each after everything healed: ${unsettled().join(', ')}`,
    );
    const readers = this.workloads.filter((workload) => workload instanceof Reader);
    const others = this.workloads.filter((workload) => !(workload instanceof Reader));
    for (const workload of others) workload.ending = true;
    const busy = (): string[] => others.filter(({ idle }) => !idle).map(({ name }) => name);
    this.#until(
      () => busy().length === 0,
      HEAL_MS_MAX,
      () => `still waiting after everything healed: ${busy().join(', ')}`,
    );
    const last = new Reader('last', this.#context, {
      places: this.checker.places,
      waitMs: 100,
      jump: 0,
      last: true,
    });
    const all = [...readers, last];
    last.begin();
    this.#until(
      () => all.every(({ caughtUp }) => caughtUp),
      HEAL_MS_MAX,
      () =>
        `unread after everything healed: ${all.map(({ name, behind }) => `${name}: ${behind.join(', ')}`).join('; ')}`,
    );
    this.#reread();
    for (const ledger of this.#transactionCheckers) this.#close(ledger);
    for (const workload of this.workloads) workload.ending = true;
    if (this.#fine && !this.#over) this.checker.finish();
    for (const ledger of this.#transactionCheckers) if (this.#fine && !this.#over) ledger.finish();
  }
}

/** Lists the partitions that do not have exactly one owner in a subscribed group. */
function unsettledIn(members: readonly (Member | KafkaMember)[], places: readonly PartitionHistory[]): string[] {
  const wrong: string[] = [];
  for (const group of new Set(members.map((member) => member.group))) {
    const held = members.filter((member) => member.group === group).flatMap((member) => member.held);
    for (const place of places) {
      const wanted = ['orders', 'bulky'].includes(place.topic.name) ? 1 : 0;
      if (held.filter((one) => one === place).length !== wanted) wrong.push(`${group}: ${place.name}`);
    }
  }
  return wrong;
}

/** Replaces numbers with "n", so that similar log messages share one coverage marker. */
function general(text: string): string {
  return text.replaceAll(/\d+/g, 'n').slice(0, 100);
}

/** Formats a message's scalar fields for the trace. */
function shown(message: Message): string {
  const plain = Object.entries(message).filter(([, value]) => typeof value !== 'object' && typeof value !== 'function');
  return plain.map(([name, value]) => (name === 'type' ? value : `${name}=${value}`)).join(' ');
}

export function simulate(options: SimulationOptions): SimulationResult {
  return new Simulation(options).run();
}
