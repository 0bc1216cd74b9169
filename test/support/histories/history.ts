/**
 * Runs one seeded storage history: several rounds of writes, reads, deletions, setting changes and disk faults, each
 * ending in a restart. After each restart the producers finish and the log is compared with the expected records.
 */
import { SeededRandom } from '../../../runtime/simulated/random.ts';
import { id, type Offset } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import type { TopicSettings } from '../../../src/model/topics/topic.ts';
import { StorageWorld } from '../storage-world.ts';
import { changeSettings, drawColdConditions, drawConditions, oneOf } from './conditions.ts';
import { ExpectedLog } from './expected-log.ts';
import { injectDiskFault, randomRestart, restart } from './faults.ts';
import { Producer } from './producer.ts';
import { Reader } from './reader.ts';

/** `busy` has few partitions and some large batches. `cold` has more partitions, which are packed and often at rest. */
export type Load = 'busy' | 'cold';
const LOADS = {
  busy: { partitions: 2, steps: 60, plain: 0.5, transactional: 0.5, largeness: 1, conditions: drawConditions },
  cold: { partitions: 6, steps: 200, plain: 0.3, transactional: 0.03, largeness: 0.02, conditions: drawColdConditions },
};
const FIRST_PARTITION = 64;
const RESTARTS = 6;
/** Each partition has this many transactional and this many non-transactional producers. */
const PRODUCERS = 2;
/** Turns that producers get to finish after a restart. Pending requests are periodically treated as lost. */
const LAST_TURNS = 800;
const TURN_MS = 60;
const TURNS_PER_ANSWER = 100;
const READ_BYTES = [1, 10 * KIB, 100 * KIB, 1_000 * KIB];
/** Time after which `interval` records must have been fsynced. */
const FSYNCED_MS = 10_000;
/** Log messages that disk errors and power loss must never cause. */
const ALARMS = /assert|is wrong|damaged/i;

interface PartitionState {
  readonly owed: ExpectedLog;
  readonly reader: Reader;
  readonly producers: readonly Producer[];
  /** Target offsets of record deletions, by request id. */
  readonly deletions: Map<number, number>;
}

export interface Verdict {
  /** The first violation, or null. */
  readonly wrong: string | null;
  /** The initial settings, followed by timestamped events. */
  readonly steps: readonly string[];
  readonly logged: readonly string[];
  /** Number of expected records at the end. */
  readonly owed: number;
}

/** Runs a seed's history up to the first violation. */
export function runHistory(seed: number, load: Load = 'busy'): Verdict {
  const history = new History(seed, load);
  let wrong: string | null = null;
  try {
    history.run();
  } catch (error) {
    wrong = error instanceof Error ? `${error.stack}` : String(error);
  }
  return { wrong, steps: history.steps, logged: history.world.logged, owed: history.owed };
}

class History {
  readonly steps: string[] = [];
  readonly world: StorageWorld;
  readonly #random: SeededRandom;
  readonly #first: TopicSettings;
  readonly #partitions: readonly PartitionState[];
  readonly #begun: number;
  readonly #load: (typeof LOADS)[Load];

  constructor(seed: number, load: Load) {
    this.#load = LOADS[load];
    this.#random = new SeededRandom(seed);
    const conditions = this.#load.conditions(this.#random);
    this.world = new StorageWorld({ seed, ...conditions });
    this.#first = this.world.settings;
    this.#begun = this.world.world.clock.now();
    const length = 1 + this.#random.below(this.#load.partitions);
    this.#partitions = Array.from({ length }, (_, index) => this.#partition(FIRST_PARTITION + index));
    this.#note(JSON.stringify(conditions));
  }

  #partition(partition: number): PartitionState {
    const { cleanup, tombstoneRetentionMs } = this.#first;
    const expected = new ExpectedLog(partition, {
      compacts: cleanup !== 'delete',
      tombstonesStay: tombstoneRetentionMs > 0,
    });
    const producers = Array.from({ length: 2 * PRODUCERS }, (_, index) => {
      const who = { producerId: partition * 10 + index, transactional: index >= PRODUCERS };
      return new Producer({
        world: this.world,
        random: this.#random,
        expected,
        largeness: this.#load.largeness,
        ...who,
      });
    });
    return { owed: expected, producers, reader: new Reader(this.world, partition), deletions: new Map() };
  }

  get owed(): number {
    return this.#partitions.reduce((sum, { owed: expected }) => sum + expected.count, 0);
  }

  get #producers(): Producer[] {
    return this.#partitions.flatMap(({ producers }) => producers);
  }

  run(): void {
    for (let round = 0; round < RESTARTS; round++) {
      for (let left = 10 + this.#random.below(this.#load.steps); left > 0; left--) this.#step();
      this.#restart();
      this.#finish();
      for (const place of this.#partitions) this.#check(place);
      const alarm = this.world.logged.find((line) => ALARMS.test(line));
      if (alarm !== undefined) throw new Error(`unexpected log line: ${alarm}`);
    }
  }

  #note(what: string): void {
    this.steps.push(`${this.world.world.clock.now() - this.#begun} ms: ${what}`);
  }

  #step(): void {
    const random = this.#random;
    this.#collect(false);
    const { plain, transactional } = this.#load;
    for (const producer of this.#producers)
      if (random.chance(producer.isTransactional ? transactional : plain)) producer.step();
    if (random.chance(0.04))
      for (let count = random.chance(0.7) ? 1 : 3; count > 0; count--)
        this.#note(injectDiskFault(this.world, random, this.#first.durability));
    if (random.chance(0.02)) this.#delete(oneOf(random, this.#partitions));
    if (random.chance(0.02)) this.#change();
    if (random.chance(0.1)) {
      const { reader, owed: expected } = oneOf(random, this.#partitions);
      reader.startRead(random.below(expected.end + 1), oneOf(random, READ_BYTES));
    }
    this.world.run(random.chance(0.05) ? random.below(20_000) : random.below(30));
  }

  #delete({ owed: expected, deletions }: PartitionState): void {
    const to = this.#random.below(expected.end + 1);
    expected.deletionRequested(to);
    deletions.set(this.world.send(expected.partition, { type: 'trim', offset: id<Offset>(to) }), to);
    this.#note(`delete records of ${expected.partition} before ${to}`);
  }

  #change(): void {
    this.world.settings = changeSettings(this.#random, this.world.settings, this.#first);
    for (const { owed: expected } of this.#partitions) this.world.configure(expected.partition, this.world.settings);
    const { durability, cleanup, segmentBytes, flushIntervalMs } = this.world.settings;
    this.#note(`settings become ${JSON.stringify({ durability, cleanup, segmentBytes, flushIntervalMs })}`);
  }

  /** Delivers responses to the clients. With `ended`, pending requests count as lost. */
  #collect(ended: boolean): void {
    for (const { owed: expected, producers, reader, deletions } of this.#partitions) {
      for (const producer of producers) producer.collect(ended);
      reader.collect(ended);
      for (const [request, to] of deletions)
        if (this.world.answer(request)?.type === 'trimmed') expected.deletionAcknowledged(to);
    }
  }

  #restart(): void {
    const how = randomRestart(this.#random);
    if (how === 'power' && this.#first.durability === 'interval') {
      this.world.disk.faults.clear();
      this.world.run(FSYNCED_MS);
    }
    this.#collect(false);
    this.#note(`restart: ${how}`);
    restart(this.world, how, FIRST_PARTITION);
    this.world.disk.faults.clear();
    this.world.run(100);
    this.#collect(true);
  }

  /** With faults cleared, runs until every batch is acknowledged and every transaction has ended. */
  #finish(): void {
    const isDone = (): boolean => this.#producers.every((producer) => producer.isDone);
    for (let turn = 1; turn <= LAST_TURNS && !isDone(); turn++) {
      this.#collect(turn % TURNS_PER_ANSWER === 0);
      for (const producer of this.#producers) producer.finish();
      this.world.run(TURN_MS);
    }
    const stuck = this.#producers.find((producer) => !producer.isDone);
    if (stuck !== undefined) throw new Error(`${stuck.state}: it did not finish`);
  }

  #check({ owed: expected, reader }: PartitionState): void {
    const { begin, end, damaged } = this.world.described(expected.partition);
    const middle = begin + this.#random.below(end - begin + 1);
    const wrong =
      expected.checkLogStart(begin) ??
      expected.check(reader.readAll(begin, 100 * KIB), begin) ??
      expected.check(reader.readAll(middle, oneOf(this.#random, READ_BYTES)), middle) ??
      expected.checkConcurrentReads(reader.takeShown());
    if (wrong !== null) throw new Error(`partition ${expected.partition}: ${wrong}`);
    if (damaged.length > 0) throw new Error(`partition ${expected.partition} is damaged: ${JSON.stringify(damaged)}`);
  }
}
