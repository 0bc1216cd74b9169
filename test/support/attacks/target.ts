/**
 * Harness for the abuse tests: a real node in a child process, a well-behaved canary client, and the checks that follow
 * every test. No thread may die or block for long, the canary must keep working, nothing may be stored, and memory and
 * file descriptors must return to their bounds.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import type { ExecutionContext, TestFn } from 'ava';
import { type Client, connect } from '../../../src/client/index.ts';
import { FIRST_USER_PARTITION } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import { STATE_SIZE_FILE } from '../../../src/settings/state-size.ts';
import { LONG, sized } from '../long.ts';
import { TestNode } from '../node.ts';
import { type Fields, RawClient } from './raw-client.ts';

const CANARY_TOPIC = 'honest';
/** A tight memory setting for two shards. RSS must always stay below it. */
const MEMORY_MIB = 384;
/** Round trips that the canary must complete during each test, and again after it. */
const ROUNDS = 5;
/** Sizes that exercise the inter-shard ring, the journal, and arena buffers. */
const VALUE_BYTES = [20, 8 * KIB, 100 * KIB];
/** Warm-up round trips, so that JIT compilation and first use of memory are not charged to a test. */
const WARM_ROUNDS = sized(90, 1_500);
/** Pause between round trips. The canary would otherwise use most of a short test's CPU time. */
const ROUND_PAUSE_MS = sized(40, 5);
/** Timeout for one canary round trip. It is generous because these tests do not measure speed. */
const ROUND_MS_MAX = 60_000;
/**
 * An event loop delay above this indicates unbounded work. Checked only in long runs, because a busy machine causes
 * such delays too.
 */
const LOOP_MS_MAX = 2_000;
/** Timeout for the node to clean up after the test's connections close. */
const SETTLE_MS_MAX = 60_000;
/** Allows for journal and segment files opened during a test. */
const DESCRIPTORS_MARGIN = 12;

/** A well-behaved client that continuously produces one message and reads it back. */
export class Canary {
  readonly #client: Client;
  readonly #done: Promise<void>;
  #stopping = false;
  rounds = 0;
  /** The slowest round trip of the current test. */
  slowestMs = 0;
  failure: Error | null = null;

  private constructor(client: Client) {
    this.#client = client;
    this.#done = this.#work().catch((error: unknown) => {
      this.failure = error instanceof Error ? error : new Error(String(error));
    });
  }

  static async start(server: string): Promise<Canary> {
    const client = await connect({ server, clientId: 'honest' });
    await client.admin().createTopic(CANARY_TOPIC, { partitions: 1 });
    return new Canary(client);
  }

  /** Waits for `by` more round trips. */
  async advance(by: number): Promise<void> {
    const target = this.rounds + by;
    // After a failed test the canary may be stopped before it reaches the target.
    while (this.rounds < target && this.failure === null && !this.#stopping) await pause(5);
    if (this.failure !== null) throw this.failure;
  }

  async stop(): Promise<void> {
    this.#stopping = true;
    await this.#done;
    await this.#client.close();
  }

  async #work(): Promise<void> {
    const producer = this.#client.producer({ lingerMs: 0, deliveryTimeoutMs: ROUND_MS_MAX });
    const reader = this.#client.reader({ topic: CANARY_TOPIC, from: 'begin' });
    for (; !this.#stopping; this.rounds++) {
      const began = performance.now();
      const value = `message ${this.rounds} `.padEnd(VALUE_BYTES[this.rounds % VALUE_BYTES.length] ?? 0, 'x');
      await producer.send({ topic: CANARY_TOPIC, value });
      const [message] = await reader.poll({ max: 1, waitMs: ROUND_MS_MAX });
      const read = Buffer.from(message?.value ?? []).toString();
      if (read !== value) throw new Error(`read ${read.slice(0, 40)}…, sent ${value.slice(0, 40)}…`);
      this.slowestMs = Math.max(this.slowestMs, performance.now() - began);
      if (this.rounds >= WARM_ROUNDS) await pause(ROUND_PAUSE_MS);
    }
    await reader.close();
    await producer.close();
  }
}

/** Node state that a test must leave unchanged. */
interface State {
  readonly shards: unknown;
  readonly topics: readonly unknown[];
  readonly groups: readonly unknown[];
  /** Entries of the data folder, without internal partitions. */
  readonly folder: readonly string[];
}

export class Target {
  readonly node: TestNode;
  readonly canary: Canary;
  /** The node's memory setting. */
  readonly memoryMib: number;

  /** Connection count between tests. */
  ownConnections = 0;
  /** Folder in which the node's threads record their event loop delays. */
  readonly #delayFolder: string;

  private constructor(node: TestNode, canary: Canary, memoryMib: number, loops: string) {
    this.memoryMib = memoryMib;
    this.#delayFolder = loops;
    this.node = node;
    this.canary = canary;
  }

  static async start(flags: readonly string[] = [], memoryMib = MEMORY_MIB): Promise<Target> {
    const loops = mkdtempSync(join(tmpdir(), 'callboard-loops-'));
    const preload = new URL('loops.ts', import.meta.url);
    // Not a URL parameter: a unique URL misses the compile cache, so every thread would load the TypeScript compiler.
    process.env.TEST_DELAY_FOLDER = loops;
    const node = await TestNode.start({
      shards: 2,
      preload: preload.href,
      flags: ['--memory', `${memoryMib}MiB`, '--log-level', 'error', '--log-format', 'json', ...flags],
    });
    const canary = await Canary.start(node.server);
    await canary.advance(WARM_ROUNDS);
    const target = new Target(node, canary, memoryMib, loops);
    target.ownConnections = await target.metric('connections');
    return target;
  }

  get port(): number {
    return this.node.port;
  }

  async dispose(): Promise<void> {
    await this.canary.stop();
    await this.node.dispose();
    rmSync(this.#delayFolder, { recursive: true, force: true });
  }

  /** Current RSS and peak RSS since the last reset, in bytes. Both are 0 without /proc. */
  memory(): { readonly now: number; readonly peak: number } {
    const status = this.#proc('status');
    const of = (name: string): number =>
      Number(new RegExp(`^${name}:\\s+(\\d+) kB`, 'm').exec(status)?.[1] ?? 0) * 1024;
    return { now: of('VmRSS'), peak: of('VmHWM') };
  }

  /** The longest event loop delay of any serving thread since the previous call, in ms. */
  maxEventLoopDelay(): number {
    const files = readdirSync(this.#delayFolder).map((name) => join(this.#delayFolder, name));
    const reported = files.flatMap((file) => readFileSync(file, 'utf8').split('\n').map(Number));
    for (const file of files) truncateSync(file);
    return Math.max(...reported);
  }

  resetPeak(): void {
    if (process.platform === 'linux') writeFileSync(`/proc/${this.node.pid}/clear_refs`, '5');
  }

  /** CPU that all threads have used so far, in ticks of 10 ms. */
  cpuTicks(): number {
    const [, fields = ''] = /\) (.*)/.exec(this.#proc('stat')) ?? [];
    const [user = '0', system = '0'] = fields.split(' ').slice(11, 13);
    return Number(user) + Number(system);
  }

  descriptors(): number {
    return process.platform === 'linux' ? readdirSync(`/proc/${this.node.pid}/fd`).length : 0;
  }

  /** Polls, because descriptors close shortly after the connection metric drops. */
  async untilDescriptors(most: number): Promise<boolean> {
    const deadline = Date.now() + SETTLE_MS_MAX;
    while (this.descriptors() > most && Date.now() < deadline) await pause(20);
    return this.descriptors() <= most;
  }

  async metric(name: string): Promise<number> {
    const response = await fetch(`http://127.0.0.1:${this.node.adminPort}/metrics`);
    const values = [...(await response.text()).matchAll(new RegExp(`^callboard_${name}\\{[^}]*\\} (\\d+)$`, 'gm'))];
    return values.reduce((sum, [, value]) => sum + Number(value), 0);
  }

  async state(): Promise<State> {
    const connection = await RawClient.greeted(this.port);
    const [node, topics, groups] = await Promise.all([
      connection.request('node', {}),
      connection.request('topics', {}),
      connection.request('groups', {}),
    ]);
    await connection.close();
    const names = (list: unknown, by: string): unknown[] => (list as readonly Fields[]).map((one) => one[by]).sort();
    return {
      shards: node.fields.shards,
      topics: names(topics.fields.topics, 'name'),
      groups: names(groups.fields.groups, 'group'),
      folder: this.#folder(),
    };
  }

  /** Waits until the test's connections are gone. */
  async untilAlone(): Promise<void> {
    const deadline = Date.now() + SETTLE_MS_MAX;
    for (;;) {
      const open = await this.metric('connections');
      if (open <= this.ownConnections) return;
      if (Date.now() > deadline) throw new Error(`${open} connections are open after the attack`);
      await pause(20);
    }
  }

  /** Makes the test's deletions final, so that their files must go. */
  async forgetUndo(): Promise<void> {
    const connection = await RawClient.greeted(this.port);
    const { fields } = await connection.request('undo', { action: 'list' });
    for (const { id } of fields.entries as readonly Fields[])
      await connection.request('undo', { action: 'forget', id });
    await connection.close();
  }

  /** Polls until the state matches or the timeout expires, since files are deleted asynchronously. */
  async untilState(expected: State): Promise<State> {
    const deadline = Date.now() + SETTLE_MS_MAX;
    for (;;) {
      const state = await this.state();
      if (isDeepStrictEqual(state, expected) || Date.now() > deadline) return state;
      await pause(20);
    }
  }

  #folder(): string[] {
    const { data } = this.node;
    const partitions = readdirSync(join(data, 'partitions')).filter((name) => !(Number(name) < FIRST_USER_PARTITION));
    // Timers write the node's size and its time, so those files may not exist yet.
    const isTimed = (name: string): boolean =>
      [STATE_SIZE_FILE, 'clock.json', 'app-traffic.json'].some((one) => name.startsWith(one));
    return [...readdirSync(data).filter((name) => !isTimed(name)), ...partitions].sort();
  }

  #proc(file: string): string {
    return process.platform === 'linux' ? readFileSync(`/proc/${this.node.pid}/${file}`, 'utf8') : '';
  }
}

export interface Bounds {
  /** Allowed growth of peak RSS during the test. */
  readonly peakMib: number;
  /** Allowed growth of RSS after the test, from grown heaps and touched arena pages. */
  readonly leftMib: number;
  /** Allowed excess of peak RSS over the memory setting, for memory that the setting is documented not to cover. */
  readonly unbudgetedBytes?: number;
}

/** Default bounds, which allow only for uncollected garbage. */
export const SMALL: Bounds = { peakMib: 64, leftMib: 64 };

/** Wraps a test with the canary's round trips and the checks on state, memory and descriptors. */
export function attacks(
  target: () => Target,
  bounds: Bounds,
  attack: (t: ExecutionContext, target: Target) => Promise<void>,
): (t: ExecutionContext) => Promise<void> {
  return async (t) => {
    const on = target();
    const before = await on.state();
    const [memory, descriptors] = [on.memory().now, on.descriptors()];
    on.resetPeak();
    on.maxEventLoopDelay();
    on.canary.slowestMs = 0;
    const rounds = on.canary.rounds;
    await Promise.all([attack(t, on), on.canary.advance(ROUNDS)]).finally(() => RawClient.closeAll());
    await on.canary.advance(ROUNDS);
    await on.untilAlone();
    await on.forgetUndo();
    const after = await on.untilState(before);
    t.deepEqual(after, before, 'no thread died, nothing is stored');
    let held = on.maxEventLoopDelay();
    // A short test can end before the next delay sample is written.
    for (let polls = 0; held === 0 && polls < 1_000; polls++) held = await pause(20).then(() => on.maxEventLoopDelay());
    const grown = (bytes: number): number => Math.round((bytes - memory) / MIB);
    const { now, peak } = on.memory();
    t.log(
      `${on.canary.rounds - rounds} canary rounds, slowest ${on.canary.slowestMs.toFixed(0)} ms; event loop delay ${held} ms; ` +
        `memory ${Math.round(memory / MIB)} MiB, peak +${grown(peak)}, left +${grown(now)}`,
    );
    t.true(held > 0 && (!LONG || held < LOOP_MS_MAX), `an event loop was blocked for ${held} ms`);
    t.true(peak < on.memoryMib * MIB + (bounds.unbudgetedBytes ?? 0), `${Math.round(peak / MIB)} MiB are resident`);
    t.true(grown(peak) <= bounds.peakMib, `memory rose by ${grown(peak)} MiB`);
    t.true(grown(now) <= bounds.leftMib, `memory is still ${grown(now)} MiB higher`);
    t.true(await on.untilDescriptors(descriptors + DESCRIPTORS_MARGIN), 'no file descriptors leaked');
  };
}

/** Starts one node that the serial tests of a file share. */
export function targetOf(test: TestFn, flags?: readonly string[], memoryMib?: number): () => Target {
  let target: Target | undefined;
  test.before(async () => {
    target = await Target.start(flags, memoryMib);
  });
  test.after.always(async () => {
    await target?.dispose();
  });
  return () => {
    if (target === undefined) throw new Error('the node has not started');
    return target;
  };
}
