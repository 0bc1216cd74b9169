/**
 * Seeded fuzz test: applies random operations and faults to one partition and compares it with a model. `npm run
 * test:long` runs more seeds. PARTITION_SEEDS selects them: `7`, or `1-5000` with `--timeout 2h`.
 */
import { crc32c } from '@node-rs/crc32';
import test from 'ava';
import { SeededRandom } from '../../../../runtime/simulated/random.ts';
import { id, type Offset } from '../../../../src/model/ids.ts';
import { GIB, KIB } from '../../../../src/model/limits.ts';
import type { TopicSettings } from '../../../../src/model/topics/topic.ts';
import { BatchBuilder } from '../../../../src/records/batch-builder.ts';
import { runSeeds } from '../../../support/actors/seeds.ts';
import { sized } from '../../../support/long.ts';
import { seedsUpTo } from '../../../support/seeds.ts';
import { StorageWorld } from '../../../support/storage-world.ts';

const P = 64;
const STEPS = 60;
const KEYS = 12;
/** Allowance for the duration of an fsync and of one in flight before it. */
const SLACK_MS = 150;

interface Sent {
  readonly request: number;
  readonly values: readonly string[];
  /** The longest flush interval configured since the batch was sent; 0 for `fsync` durability. */
  withinMs: number;
}
interface Acked {
  readonly value: string;
  readonly at: number;
  readonly withinMs: number;
  /** The record may be lost: power or a write failed before its fsync deadline. */
  excused: boolean;
}

class Run {
  readonly steps: string[] = [];
  acks = 0;
  readonly #random: SeededRandom;
  readonly #world: StorageWorld;
  readonly #acked = new Map<number, Acked>();
  #open: Sent[] = [];
  #trims: { readonly request: number; readonly to: number }[] = [];
  /** The highest acknowledged and the highest requested log start offset. */
  #trimmed = 0;
  #trimAsked = 0;
  #mayExpire = false;
  #mayCompact = false;
  #serial = 0;
  #logged = 0;

  constructor(seed: number) {
    this.#random = new SeededRandom(seed);
    const settings = { segmentBytes: 300 * KIB, ...this.#promise() };
    this.#world = new StorageWorld({ seed, settings, init: { journalFileBytes: 1_088 * KIB }, checksInvariants: true });
  }

  all(): void {
    for (let step = 0; step < STEPS; step++) this.#step();
    this.#heal();
    this.#compare();
    this.#end(this.#one(['process', 'power']));
    this.#compare();
  }

  #one<T>(from: readonly T[]): T {
    return from[this.#random.below(from.length)] as T;
  }

  #step(): void {
    const drawn = this.#random.below(100);
    if (drawn < 50) this.#append();
    else if (drawn < 70) this.#pass(this.#one([1, 5, 50, 500, 3_000, 12_000]));
    else if (drawn < 80) this.#disturb();
    else if (drawn < 84) this.#configure();
    else if (drawn < 88) this.#trim();
    else if (drawn < 91) this.#heal();
    else if (drawn < 98) this.#end(this.#one(['process', 'power', 'clean', 'partition', 'partition', 'journal']));
    else {
      this.#heal();
      this.#compare();
    }
  }

  #did(what: string): void {
    this.steps.push(`${this.#now.toFixed(1)} ${what}`);
  }

  get #now(): number {
    return this.#world.world.clock.monotonic();
  }

  // ---- client operations

  #append(): void {
    const bytes = this.#one([10, 10, 1_000, 20 * KIB, 70 * KIB, 200 * KIB, 500 * KIB]);
    const builder = new BatchBuilder();
    const values = Array.from({ length: 1 + this.#random.below(3) }, () => `${this.#serial++}`);
    for (const value of values) builder.add(1_000, keyOf(value), value.padEnd(bytes / values.length, ' '));
    this.#did(`append ${values} of ${bytes} bytes`);
    const request = this.#world.append(P, builder.finish(crc32c, {}));
    this.#open.push({ request, values, withinMs: this.#withinMs });
    if (this.#random.chance(0.5)) this.#pass(this.#random.below(4));
  }

  get #withinMs(): number {
    const { durability, flushIntervalMs } = this.#world.settings;
    return durability === 'fsync' ? 0 : flushIntervalMs;
  }

  #trim(): void {
    const to = this.#random.below(Math.max(1, ...this.#acked.keys()) + 1);
    this.#did(`trim to ${to}`);
    this.#trimAsked = Math.max(this.#trimAsked, to);
    this.#trims.push({ request: this.#world.send(P, { type: 'trim', offset: id<Offset>(to) }), to });
  }

  #promise(): Partial<TopicSettings> {
    return { durability: this.#one(['fsync', 'interval']), flushIntervalMs: this.#one([20, 200, 2_000]) };
  }

  #configure(): void {
    const retentionBytes = this.#one([-1, -1, 500 * KIB]);
    const cleanup = this.#one(['delete', 'delete', 'compact'] as const);
    const changed = { ...this.#promise(), retentionBytes, cleanup, segmentBytes: this.#one([100, 300, 1_000]) * KIB };
    this.#did(`configure ${JSON.stringify(changed)}`);
    this.#mayExpire ||= retentionBytes > 0;
    this.#mayCompact ||= cleanup === 'compact';
    this.#world.settings = { ...this.#world.settings, ...changed };
    this.#world.configure(P, this.#world.settings);
    for (const sent of this.#open) sent.withinMs = Math.max(sent.withinMs, this.#withinMs);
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
    this.#open = this.#open.filter(({ request, values, withinMs }) => {
      const answer = this.#world.answer(request);
      if (answer?.type === 'appended') {
        this.acks++;
        for (const [index, value] of values.entries())
          this.#acked.set(answer.baseOffset + index, { value, at: this.#now, withinMs, excused: false });
      }
      return answer === undefined;
    });
    this.#trims = this.#trims.filter(({ request, to }) => {
      const answer = this.#world.answer(request);
      if (answer?.type === 'trimmed') this.#trimmed = Math.max(this.#trimmed, to);
      return answer === undefined;
    });
    const news = this.#world.logged.slice(this.#logged);
    this.#logged = this.#world.logged.length;
    if (news.some((line) => /could not be written|failed to write|write failed/.test(line))) this.#excuse();
  }

  // ---- faults

  #disturb(): void {
    if (this.#random.chance(0.2)) {
      const left = this.#one([0, 5_000, 300 * KIB]);
      this.#did(`the disk has ${left} bytes left`);
      this.#world.disk.resize(this.#world.disk.usedBytes + left);
      return;
    }
    const operation = this.#one([
      'write',
      'write',
      'sync',
      'sync',
      'truncate',
      'rename',
      'open',
      'syncFolder',
    ] as const);
    const folder = this.#one(['journal', 'partitions']);
    const code = this.#one(['EIO', 'ENOSPC'] as const);
    const effect = this.#random.chance(0.2) ? ({ kind: 'slow', ms: 50 } as const) : ({ kind: 'error', code } as const);
    const [skip, times] = [this.#random.below(5), 1 + this.#random.below(3)];
    this.#did(`${operation} in ${folder}: ${JSON.stringify(effect)}, ${times} times after ${skip}`);
    const path = (name: string): boolean => name.startsWith(folder);
    this.#world.disk.faults.add({ operations: [operation], path, effect, skip, times });
  }

  #heal(): void {
    this.#did('disk faults cleared');
    this.#world.disk.faults.clear();
    this.#world.disk.resize(GIB);
    this.#pass(3_000);
  }

  #end(how: 'process' | 'power' | 'clean' | 'partition' | 'journal'): void {
    this.#collect();
    this.#did(`end: ${how}`);
    if (how === 'partition') this.#world.crashActor(`partition/${P}`);
    else if (how === 'journal') this.#world.crashActor('journal/0');
    else if (how === 'clean') {
      this.#world.disk.faults.clear();
      this.#world.disk.resize(GIB);
      this.#world.stop();
      this.#collect();
      // A partition stopped during its first recovery has not fsynced its data, and the stop ends with a power cut.
      this.#excuse();
      this.#world.start();
    } else {
      if (how === 'power') this.#excuse();
      this.#world.restart(how);
    }
    if (how === 'partition' || how === 'journal') return;
    this.#open = [];
    this.#trims = [];
  }

  #excuse(): void {
    for (const acked of this.#acked.values())
      if (acked.withinMs > 0 && this.#now - acked.at < acked.withinMs + SLACK_MS) acked.excused = true;
  }

  // ---- verification

  #compare(): void {
    this.#did('compare');
    // Let the retention check at partition startup finish first.
    this.#world.described(P);
    this.#pass(100);
    const { begin, damaged } = this.#world.described(P);
    if (damaged.length > 0) throw new Error(`damaged: ${JSON.stringify(damaged)}`);
    if (begin < this.#trimmed) throw new Error(`begins at ${begin}, was trimmed to ${this.#trimmed}`);
    if (begin > this.#trimAsked && !this.#mayExpire)
      throw new Error(`the log start offset advanced to ${begin} without a request`);
    const found = this.#world.readAll(P, begin);
    if (typeof found === 'string') throw new Error(`cannot be read: ${found}`);
    const values = new Map(found.map(([offset, value]) => [offset, value.trimEnd()]));
    this.#compareOffsets(begin, [...values.keys()]);
    const newest = new Map([...values].map(([offset, value]) => [keyOf(value), offset]));
    for (const [offset, { value, excused }] of this.#acked) {
      const there = values.get(offset);
      const isReplaced = this.#mayCompact && (newest.get(keyOf(value)) ?? -1) > offset;
      if (there === value) this.#acked.set(offset, { ...(this.#acked.get(offset) as Acked), excused: false });
      else if (offset < begin || excused || (there === undefined && isReplaced)) this.#acked.delete(offset);
      else throw new Error(`${value} was acked at ${offset}, there is ${there}; the log ends at ${found.at(-1)?.[0]}`);
    }
  }

  #compareOffsets(begin: number, offsets: readonly number[]): void {
    if (this.#mayCompact) return;
    for (const [index, offset] of offsets.entries())
      if (offset !== begin + index) throw new Error(`a hole before ${offset}`);
  }
}

const keyOf = (value: string): string => `${Number(value) % KEYS}`;

test('a partition keeps its guarantees under random operations and faults', (t) => {
  runSeeds(t, {
    variable: 'PARTITION_SEEDS',
    seeds: seedsUpTo(sized(3, 5_000)),
    file: 'test/simulation/actors/partition/fuzz.test.ts',
    acksLeast: 5,
    make: (seed) => new Run(seed),
  });
});
