/**
 * Seeded fuzz test: injects disk faults and crashes into a journal under load, then checks the durability guarantees.
 * `npm run test:long` runs more seeds. JOURNAL_SEEDS selects them: `7`, or `1-5000` with `--timeout 2h`.
 */
import test from 'ava';
import type { DiskEffect, DiskOperation } from '../../../../runtime/simulated/faults.ts';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { id, type Offset } from '../../../../src/model/ids.ts';
import { GIB, KIB, MIB } from '../../../../src/model/limits.ts';
import { TOPIC_DEFAULTS, type TopicSettings } from '../../../../src/model/topics/topic.ts';
import { Promises } from '../../../support/actors/journal/promises.ts';
import { runSeeds } from '../../../support/actors/seeds.ts';
import { sized } from '../../../support/long.ts';
import { seedsUpTo } from '../../../support/seeds.ts';
import { batch, records, StorageWorld } from '../../../support/storage-world.ts';

const PARTITIONS = [64, 65, 66, 67, 68, 69] as const;
const STEPS = 10;
/** Every partition must accept a batch within this time after the disk recovers. */
const ANSWER_MS = 6_000;
/** Upper bound on an actor's restart delay. */
const RESTART_MS = 100;

type End = 'process' | 'power' | 'clean' | 'partition' | 'journal' | 'nothing';
type DiskFaultKind = readonly [operations: readonly DiskOperation[], folder: string, effects: readonly DiskEffect[]];

const EIO = { kind: 'error', code: 'EIO' } as const;
const ENOSPC = { kind: 'error', code: 'ENOSPC' } as const;
const slow = (ms: number): DiskEffect => ({ kind: 'slow', ms });
const DISK_FAULT_KINDS: readonly DiskFaultKind[] = [
  [['sync'], 'journal', [EIO]],
  [['sync'], 'journal', [EIO]],
  [['sync'], 'journal', [EIO]],
  [['sync'], 'journal', [EIO]],
  [['sync', 'write'], 'journal', [EIO, ENOSPC]],
  [['write'], 'journal', [EIO, ENOSPC]],
  [['sync', 'write'], 'journal', [slow(20), slow(200), slow(3_000)]],
  [['open', 'rename', 'syncFolder', 'truncate'], 'journal', [EIO, ENOSPC]],
  [['write', 'sync'], 'partitions', [EIO, ENOSPC, slow(100), slow(5_000)]],
];

interface Open {
  readonly partition: number;
  readonly request: number;
  /** The appended values; null for a read. */
  readonly values: readonly string[] | null;
}

class Run {
  readonly steps: string[] = [];
  acks = 0;
  readonly #random: SeededRandom;
  readonly #world: StorageWorld;
  readonly #promises = new Map<number, Promises>();
  #open: Open[] = [];
  #serial = 0;
  #logged = 0;
  /** Number of disk faults triggered. */
  #failures = 0;
  /** When the last delayed disk operation completes. */
  #slowUntil = 0;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    const init = {
      journalFileBytes: this.#one([576, 800, 1_088]) * KIB,
      journalBesideBytesMin: this.#one([1, 128 * KIB]),
    };
    this.#world = new StorageWorld({
      seed,
      init,
      arenaBytes: 24 * MIB,
      shards: this.#one([1, 1, 2]),
      checksInvariants: true,
    });
    for (const partition of PARTITIONS) {
      const settings: TopicSettings = {
        ...TOPIC_DEFAULTS,
        retentionMs: -1,
        segmentBytes: this.#one([300, 2_000]) * KIB,
        durability: this.#one(['interval', 'interval', 'fsync']),
        flushIntervalMs: this.#one([20, 100, 100, 1_000]),
      };
      this.#did(`${partition}: ${settings.durability} ${settings.flushIntervalMs}`);
      this.#world.ownSettings.set(partition, settings);
      this.#promises.set(partition, new Promises(partition, settings));
    }
  }

  all(): void {
    for (let step = 0; step < STEPS; step++) this.#step();
    this.#compare();
    this.#end(this.#one(['process', 'power', 'clean']));
    this.#compare();
  }

  #one<T>(from: readonly T[]): T {
    return from[this.#random.below(from.length)] as T;
  }

  #did(what: string): void {
    this.steps.push(`${this.#now.toFixed(1)} ${what}`);
  }

  get #now(): number {
    return this.#world.world.clock.monotonic();
  }

  #step(): void {
    const drawn = this.#random.below(100);
    if (drawn < 10) this.#load(this.#one([5, 20, 100]));
    else if (drawn < 84) this.#fail();
    else if (drawn < 88) this.#pass(this.#one([50, 500, 3_000]));
    else if (drawn < 94) this.#end(this.#one(['process', 'power', 'clean', 'partition', 'journal']));
    else this.#compare();
  }

  // ---- client operations

  /** Appends to a random subset of the partitions for `ms`. */
  #load(ms: number): void {
    this.#did(`load for ${ms} ms`);
    const busy = PARTITIONS.filter(() => this.#random.chance(0.6));
    const most = this.#one([1, 4]);
    for (let passed = 0; passed < ms; passed++) {
      for (let sent = this.#random.below(most + 1); sent > 0 && busy.length > 0; sent--) this.#append(this.#one(busy));
      if (this.#random.chance(0.1)) this.#read(this.#one(PARTITIONS));
      this.#pass(1);
    }
  }

  #append(partition: number): number {
    const bytes = this.#random.chance(0.05)
      ? this.#one([70 * KIB, 300 * KIB])
      : this.#one([10, 10, 10, 1_000, 1_000, 20 * KIB, 50 * KIB]);
    const values = Array.from({ length: this.#one([1, 1, 3]) }, () => `${this.#serial++}`);
    for (const value of values) this.#promises.get(partition)?.sent(value);
    const request = this.#world.append(partition, batch(values.map((value) => value.padEnd(bytes / values.length))));
    this.#did(`  ${partition}: ${values} of ${bytes} bytes`);
    this.#open.push({ partition, request, values });
    return request;
  }

  #read(partition: number): void {
    const offset = id<Offset>(this.#random.below(50));
    const request = this.#world.send(partition, { type: 'read', offset, bytesMax: 200 * KIB });
    this.#open.push({ partition, request, values: null });
  }

  /** Advances time in small steps, to record acknowledgement times accurately. */
  #pass(ms: number): void {
    if (ms >= 50) this.#did(`${ms} ms pass`);
    for (let left = ms; left > 0; left -= 5) {
      this.#world.run(Math.min(left, 5));
      this.#collect();
    }
  }

  #collect(): void {
    for (const line of this.#world.logged.slice(this.#logged)) this.#did(`    logged: ${line}`);
    this.#logged = this.#world.logged.length;
    this.#open = this.#open.filter(({ partition, request, values }) => {
      const answer = this.#world.answer(request);
      if (answer?.type === 'appended' && values !== null) {
        this.acks++;
        this.#did(`  ${partition}: ${values} acked at ${answer.baseOffset}`);
        for (const [index, value] of values.entries())
          this.#promises.get(partition)?.promised(answer.baseOffset + index, value, this.#now, 'acked');
      } else if (answer?.type === 'records') {
        for (const [offset, value] of records(answer.bytes))
          this.#promises.get(partition)?.promised(offset, value.trimEnd(), this.#now, 'read');
      } else if (answer?.type === 'refused') {
        this.#did(`  ${partition}: ${values ?? 'a read'} refused, ${answer.fault.code}`);
        if (answer.fault.code === 'DATA_DAMAGED') throw new Error(`partition ${partition}: ${answer.fault.message}`);
      }
      return answer === undefined;
    });
  }

  // ---- faults

  /** Injects a disk fault under load, usually followed by a crash. */
  #fail(): void {
    const [operations, folder, effects] = this.#one(DISK_FAULT_KINDS);
    const effect = this.#one(effects);
    const times = this.#one([1, 1, 2, 4, Number.POSITIVE_INFINITY]);
    const forMs = this.#one([10, 100, 1_000, 4_500]);
    const skip = this.#one([0, 0, 1, 3]);
    this.#did(`${operations} in ${folder}: ${JSON.stringify(effect)}, ${times} times, ${forMs} ms after ${skip}`);
    this.#arm({ operations, folder, effect, times, forMs, skip });
    const before = this.#failures;
    for (let waited = 0; waited < 20 && this.#failures === before; waited++) this.#load(this.#one([1, 5]));
    if (this.#random.chance(0.2)) this.#pass(this.#one([500, 2_000, 5_000]));
    this.#load(this.#random.below(this.#one([5, 30])));
    this.#end(this.#one(['process', 'process', 'process', 'power', 'partition', 'partition', 'journal', 'nothing']));
    if (this.#random.chance(0.5)) this.#compare();
  }

  #arm(rule: {
    readonly operations: readonly DiskOperation[];
    readonly folder: string;
    readonly effect: DiskEffect;
    readonly times: number;
    readonly forMs: number;
    readonly skip: number;
  }): void {
    let { skip, times } = rule;
    let until = Number.POSITIVE_INFINITY;
    const path = (name: string): boolean => {
      if (!name.startsWith(rule.folder) || skip-- > 0 || times <= 0 || this.#now > until) return false;
      times--;
      if (until === Number.POSITIVE_INFINITY) until = this.#now + rule.forMs;
      this.#failures++;
      this.#did(`  it fails: ${name}`);
      const { effect } = rule;
      const over = this.#now + (effect.kind === 'slow' ? effect.ms : 0);
      this.#slowUntil = Math.max(this.#slowUntil, over);
      for (const promises of this.#promises.values()) promises.noteFault(this.#now, over);
      return true;
    };
    this.#world.disk.faults.add({ operations: rule.operations, path, effect: rule.effect });
  }

  #end(how: End): void {
    this.#collect();
    this.#did(`end: ${how}`);
    if (how === 'nothing') return;
    if (how === 'partition') this.#world.crashActor(`partition/${this.#one(PARTITIONS)}`);
    else if (how === 'journal') this.#world.crashActor(`journal/${this.#random.below(this.#world.shards)}`);
    else if (how === 'clean') this.#stop();
    else {
      if (how === 'power') this.#cutPower();
      this.#world.restart(how);
      this.#open = [];
    }
    for (const promises of this.#promises.values()) promises.noteFault(this.#now, this.#now);
  }

  #stop(): void {
    this.#heal();
    // This harness restarts a crashed journal, but not during shutdown.
    this.#world.run(RESTART_MS);
    const kind = this.#one(['process', 'power'] as const);
    const left = this.#world.stop(kind);
    if (left.length > 0) throw new Error(`not done at a clean stop: ${left}`);
    this.#collect();
    // A partition stopped during its first recovery has not fsynced its data.
    if (kind === 'power') this.#cutPower();
    this.#open = [];
    this.#world.start();
  }

  #cutPower(): void {
    for (const promises of this.#promises.values()) promises.powerCut(this.#now);
  }

  #heal(): void {
    this.#did('disk faults cleared');
    this.#world.disk.faults.clear();
    this.#world.disk.resize(GIB);
  }

  /** Checks that every partition accepts a write. Retries, because a crash drops pending requests. */
  #proveWritable(): void {
    const began = Math.max(this.#now, this.#slowUntil);
    let left: readonly number[] = PARTITIONS;
    while (left.length > 0) {
      if (this.#now - began > ANSWER_MS) throw new Error(`nothing was acked in time by ${left}`);
      const requests = new Map(left.map((partition) => [partition, this.#append(partition)]));
      const isOpen = (partition: number): boolean => this.#world.answer(requests.get(partition) ?? 0) === undefined;
      this.#pass(20);
      for (let waited = 0; waited < 1_000 && left.some(isOpen); waited += 5) this.#pass(5);
      left = left.filter((partition) => this.#world.answer(requests.get(partition) ?? 0)?.type !== 'appended');
    }
  }

  // ---- verification

  /** Clears the disk faults, then checks that writes resume and no guaranteed record is missing. */
  #compare(): void {
    this.#heal();
    this.#proveWritable();
    this.#did('compare');
    for (const [partition, promises] of this.#promises) {
      const { damaged } = this.#world.described(partition);
      if (damaged.length > 0) throw new Error(`partition ${partition} is damaged: ${JSON.stringify(damaged)}`);
      const found = this.#world.readAll(partition);
      if (typeof found === 'string') throw new Error(`partition ${partition} cannot be read: ${found}`);
      promises.compare(
        found.map(([offset, value]) => [offset, value.trimEnd()]),
        this.#now,
      );
    }
  }
}

test('acknowledged records survive random disk faults and crashes', (t) => {
  runSeeds(t, {
    variable: 'JOURNAL_SEEDS',
    seeds: seedsUpTo(sized(2, 5_000)),
    file: 'test/simulation/actors/journal/fuzz.test.ts',
    acksLeast: 50,
    make: (seed) => new Run(seed),
  });
});
