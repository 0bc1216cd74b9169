/**
 * Supervises the shards from the main thread: starts them, replaces any that die, and shuts them down in phases. It
 * owns the shared memory but handles no actor messages.
 *
 * When a shard's thread exits or hangs, the node recovers in these steps (see also runtime/kernel/shard.ts):
 *
 * 1. Each other shard reads the dead shard's last messages, and discards its own unsent replies to that shard. It then
 *    sends `down` to the watchers of the dead shard's actors.
 * 2. Actors may still hold references to the dead shard's arena, from messages that they received earlier. An actor
 *    that keeps such a reference for too long is crashed, which releases it.
 * 3. Now that nothing refers to the dead shard's rings and arena, the main thread resets them and starts a new thread.
 */

import { setTimeout } from 'node:timers/promises';
import { assert } from '../../src/base/assert.ts';
import type { NodeId } from '../../src/model/ids.ts';
import type { Address, Message, Supervision } from '../actor.ts';
import { refusal } from '../bridge.ts';
import { CounterBoard, type CounterDefinition, createCounterMemory, kernelCounters } from '../kernel/counters.ts';
import type { ShardView } from '../kernel/shard.ts';
import { CrashHistory } from '../kernel/supervision.ts';
import { type CreatedMemory, createNodeMemory, memoryOf, resetShardMemory } from '../memory/node-memory.ts';
import type { CounterRows, PortSettings } from '../platform/node-ports.ts';
import type { Logger } from '../ports.ts';
import type { ShardStart } from './shard-host.ts';
import { type HeapBounds, type ShardThread, startHere, startWatchdog, startWorker } from './thread.ts';

export interface SystemOptions {
  readonly node: NodeId;
  readonly shards: number;
  /** Runs the single shard in the caller's thread instead of a worker. Heap limits then do not apply. */
  readonly here?: boolean;
  /** URL of a module that exports `compose` (see shard-host.ts). */
  readonly treeUrl: string;
  /** Arena size per shard. */
  readonly arenaBytes: number;
  /** Capacity of each ring, a power of two. */
  readonly ringBytes: number;
  /** Heap limits per worker, or null for Node's defaults. */
  readonly heap: HeapBounds | null;
  readonly ports: PortSettings;
  /** Counters in addition to `kernelCounters`. */
  readonly counters: readonly CounterDefinition[];
  readonly logger: Logger;
  /** Restart policy for shards; the directive must be `restart`. Default: {@link shardSupervision}. */
  readonly supervision?: Supervision;
  /** A worker that is unresponsive for this long is replaced. Default: {@link SILENT_MS_MAX}. */
  readonly silentMsMax?: number;
  /** Called when a shard has run out of heap. An error stops the system; with null, the shard is replaced. */
  readonly outOfHeap?: (shard: number) => Error | null;
  /** Called after the system has stopped because shards exceeded their restart limit. */
  readonly failed: (error: Error) => void;
}

export interface SystemShardView {
  readonly shard: number;
  /** Starts at 1 and increases with each replacement. */
  readonly incarnation: number;
  readonly state: 'running' | 'starting';
  /** Null while it is starting. */
  readonly view: ShardView | null;
}

/** If shards die more often than this, the node stops instead of restarting them in a loop. */
export const shardSupervision: Supervision = {
  directive: 'restart',
  crashesMax: 10,
  windowMs: 60_000,
  backoffMs: [50, 5_000],
};

/** A turn takes milliseconds and a GC under a second, so a shard that is unresponsive for this long has hung. */
const SILENT_MS_MAX = 30_000;
/** Extra time for a thread to respond after the shutdown deadline, before it is terminated. */
const RESPONSE_GRACE_MS = 1_000;

interface Slot {
  incarnation: number;
  /** Null while the shard is dead. */
  thread: ShardThread | null;
  /** True once the shard has started and accepts control calls. */
  running: boolean;
}

/** The constructor spawns the workers, so that they load their modules while the caller prepares for `start`. */
export class System {
  readonly counters: CounterBoard;
  readonly #options: SystemOptions;
  readonly #created: CreatedMemory;
  readonly #counterRows: CounterRows;
  readonly #slots: readonly Slot[];
  readonly #crashes = new CrashHistory();
  /** Serializes shard replacements. */
  #replacing: Promise<void> = Promise.resolve();
  #stopping = false;
  #isAfterPhases = false;
  readonly #pendingAsks = new Set<() => void>();
  #stopped: Promise<string[]> | null = null;
  #requestStop: () => void = () => {};
  readonly #stopRequested = new Promise<void>((resolve) => {
    this.#requestStop = resolve;
  });
  #phases: readonly number[] = [];
  #init: unknown;

  constructor(options: SystemOptions) {
    assert(options.here !== true || options.shards === 1, 'only one shard can run in the calling thread');
    this.#options = options;
    this.#created = createNodeMemory(options.node, options.shards, options.arenaBytes, options.ringBytes);
    const definitions = [...kernelCounters, ...options.counters];
    const memory = createCounterMemory(definitions, options.shards);
    this.#counterRows = { definitions, memory };
    this.counters = new CounterBoard(definitions, memory, options.shards);
    const slots: Slot[] = [];
    this.#slots = slots;
    try {
      for (let shard = 0; shard < options.shards; shard++)
        slots.push({ incarnation: 0, thread: this.#isHere ? null : this.#worker(shard), running: false });
    } catch (error) {
      // Workers that did start would keep the process alive.
      void this.#endAll();
      throw error;
    }
  }

  /** True if all shards are running. */
  get ready(): boolean {
    return !this.#stopping && this.#slots.every(({ running }) => running);
  }

  /**
   * @param init passed to `compose` in every shard; must be structured-cloneable.
   * @throws if a shard fails to start, after terminating all shards.
   */
  async start(init: unknown): Promise<void> {
    this.#init = init;
    try {
      await Promise.all(this.#slots.map((_, shard) => this.#startShard(shard)));
    } catch (error) {
      this.#stopping = true;
      await this.#endAll();
      throw error;
    }
    for (const shard of this.#slots.keys()) this.#supervise(shard);
  }

  /** The state of each shard. Cheap, because it makes no call to the workers. */
  get states(): { readonly shard: number; readonly incarnation: number; readonly state: 'running' | 'starting' }[] {
    return this.#slots.map(({ incarnation, running }, shard) => ({
      shard,
      incarnation,
      state: running ? 'running' : 'starting',
    }));
  }

  /** Returns a diagnostic snapshot of every actor. */
  async inspect(): Promise<SystemShardView[]> {
    return Promise.all(
      this.#slots.map(async ({ incarnation, thread, running }, shard) => {
        const view = thread === null || !running ? null : await resultOrExit(thread, thread.control.inspect());
        return { shard, incarnation, state: view === null ? 'starting' : 'running', view };
      }),
    );
  }

  /**
   * Shuts down gracefully within `deadlineMs`. Each phase completes on all shards before the next begins.
   * @param afterPhases runs after the last phase, and may {@link ask} the actors that belong to no phase.
   * @returns the names of the actors that missed the deadline.
   */
  stop(deadlineMs: number, afterPhases?: () => Promise<unknown>): Promise<string[]> {
    this.#stopped ??= this.#stop(deadlineMs, afterPhases);
    return this.#stopped;
  }

  /**
   * Sends a request to an actor on any node and resolves with its response, or with `refused` if the actor is down or
   * too slow. The `request` number is filled in. This costs a comlink call and a copy, so keep it off the hot path.
   */
  async ask<Response extends Message, Request extends Message = Message>(
    to: Address<Request>,
    message: NoInfer<Request>,
    timeoutMs = 30_000,
  ): Promise<Response> {
    const { thread, running } = this.#slots[0] as Slot;
    const unavailable = refusal(0, 'UNAVAILABLE', 'the node is starting or stopping') as Response;
    if (thread === null || !running || (this.#stopping && !this.#isAfterPhases)) return unavailable;
    // Racing with `thread.ended` would retain every response until the thread ends.
    return new Promise((resolve, reject) => {
      const abandon = (): void => resolve(unavailable);
      this.#pendingAsks.add(abandon);
      const response = thread.control.ask(to as Address, message, timeoutMs) as Promise<Response>;
      response.then(resolve, reject).finally(() => this.#pendingAsks.delete(abandon));
    });
  }

  #abandonAsks(): void {
    for (const abandon of this.#pendingAsks) abandon();
    this.#pendingAsks.clear();
  }

  async #stop(deadlineMs: number, afterPhases?: () => Promise<unknown>): Promise<string[]> {
    this.#stopping = true;
    this.#requestStop();
    const tooLate = setTimeout(deadlineMs + RESPONSE_GRACE_MS, ['an unresponsive shard'], { ref: false });
    const left = await Promise.race([this.#stopInOrder(performance.now() + deadlineMs, afterPhases), tooLate]);
    await this.#endAll();
    if (left.length > 0)
      this.#options.logger.warn(
        { actors: left.slice(0, 20), count: left.length },
        'stopped before these actors were done',
      );
    return left;
  }

  async #stopInOrder(deadline: number, afterPhases?: () => Promise<unknown>): Promise<string[]> {
    const remaining = (): number => Math.max(0, deadline - performance.now());
    await this.#replacing;
    const left: string[] = [];
    for (const phase of this.#phases) {
      left.push(...(await this.#callAll((thread) => thread.control.drain(phase, remaining()))).flat());
      this.#options.logger.debug({ phase, remainingMs: remaining() }, 'shutdown phase completed');
    }
    this.#isAfterPhases = true;
    await afterPhases?.();
    left.push(...(await this.#callAll((thread) => thread.control.stop(remaining()))).flat());
    return left;
  }

  async #startShard(shard: number): Promise<void> {
    const { treeUrl, ports } = this.#options;
    const init = this.#init;
    const slot = this.#slots[shard] as Slot;
    slot.thread ??= this.#isHere ? await startHere(this.#created.lendable) : this.#worker(shard);
    slot.incarnation += 1;
    const { thread } = slot;
    const away = this.#slots.flatMap((other, index) => (other.incarnation > 0 && other.thread === null ? [index] : []));
    const memory = memoryOf(this.#created.memory, shard);
    const start: ShardStart = { shard, memory, treeUrl, init, ports, counters: this.#counterRows, away };
    const failure = (reason: unknown): Error => (reason instanceof Error ? reason : new Error(String(reason)));
    const phases = await Promise.race([thread.control.start(start).catch(failure), thread.ended]);
    if (!(phases instanceof Error)) {
      this.#phases = phases;
      slot.running = true;
      return;
    }
    await thread.end();
    throw new Error(`shard ${shard} did not start: ${phases.message}`, { cause: phases });
  }

  get #isHere(): boolean {
    return this.#options.here === true;
  }

  #worker(shard: number): ShardThread {
    try {
      return startWorker(shard, this.#options.heap, this.#options.treeUrl, this.#created.lendable);
    } catch (error) {
      const why = `cannot create a thread for shard ${shard} (${(error as Error).message})`;
      throw new Error(`${why}: raise the process's thread limit, or configure fewer shards`, { cause: error });
    }
  }

  /** Arranges for the shard to be replaced if it dies or hangs. */
  #supervise(shard: number): void {
    const thread = this.#slots[shard]?.thread as ShardThread;
    void thread.ended.then((reason) => this.#died(shard, reason));
    const { logger, silentMsMax = SILENT_MS_MAX } = this.#options;
    if (!this.#isHere)
      startWatchdog(thread, silentMsMax, () =>
        logger.error({ shard, silentMsMax }, 'a shard is unresponsive and will be terminated'),
      );
  }

  #died(shard: number, reason: Error): void {
    const slot = this.#slots[shard] as Slot;
    slot.thread = null;
    slot.running = false;
    if (shard === 0) this.#abandonAsks();
    if (this.#stopping) {
      // There is no replacement during shutdown, but other shards must stop waiting for its replies.
      void this.#callAll((other) => other.control.shardDied(shard));
      return;
    }
    // The error has crossed a thread, so only its name tells its class.
    const fatal = reason.name === 'FatalError' ? reason : isOutOfHeap(reason) && this.#options.outOfHeap?.(shard);
    if (fatal) {
      void this.stop(0).then(() => this.#options.failed(fatal));
      return;
    }
    const verdict = this.#crashes.record(this.#options.supervision ?? shardSupervision, performance.now());
    this.#options.logger.error({ shard, incarnation: slot.incarnation, error: reason }, 'a shard died');
    if (verdict.directive === 'restart') {
      this.#replacing = this.#replacing.then(() => this.#replace(shard, verdict.waitMs));
      return;
    }
    const error = new Error(`shards died too often; last error: ${reason.message}`, { cause: reason });
    void this.stop(0).then(() => this.#options.failed(error));
  }

  async #replace(shard: number, waitMs: number): Promise<void> {
    await this.#callAll((thread) => thread.control.shardDied(shard));
    await Promise.race([setTimeout(waitMs, undefined, { ref: false }), this.#stopRequested]);
    if (this.#stopping) return;
    resetShardMemory(this.#created.memory, shard);
    await this.#callAll((thread) => thread.control.shardCameBack(shard));
    try {
      await this.#startShard(shard);
      this.#options.logger.info({ shard }, 'the shard was replaced');
    } catch (error) {
      this.#options.logger.error({ shard, error }, 'a replacement did not start');
      // No thread could be created, so no exit event will trigger the next attempt.
      if (this.#slots[shard]?.thread === null) return this.#died(shard, error as Error);
    }
    this.#supervise(shard);
  }

  /** Calls every running shard. Shards that die during the call are omitted from the result. */
  async #callAll<T>(call: (thread: ShardThread) => Promise<T>): Promise<T[]> {
    const threads = this.#slots.flatMap(({ thread, running }) => (thread === null || !running ? [] : [thread]));
    const results = await Promise.all(threads.map((thread) => resultOrExit(thread, call(thread))));
    return results.filter((given) => given !== null);
  }

  async #endAll(): Promise<void> {
    for (const slot of this.#slots) slot.running = false;
    this.#abandonAsks();
    await Promise.all(this.#slots.map(({ thread }) => thread?.end()));
  }
}

const isOutOfHeap = (reason: NodeJS.ErrnoException): boolean => reason.code === 'ERR_WORKER_OUT_OF_MEMORY';

/** Returns null if the thread exits before it responds. */
function resultOrExit<T>(thread: ShardThread, pending: Promise<T>): Promise<T | null> {
  return Promise.race([pending, thread.ended.then(() => null)]);
}
