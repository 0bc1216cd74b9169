/**
 * Builds a shard with its ports and executes the main thread's control calls, in a worker or in the caller's thread.
 * The supervision tree is imported by URL because functions cannot be posted to a worker.
 */

import { assert } from '../../src/base/assert.ts';
import { id, type NodeId, type ShardId } from '../../src/model/ids.ts';
import type { Address, Message, Tree } from '../actor.ts';
import { BRIDGE, type BridgeCall, refusal } from '../bridge.ts';
import type { CreateRemote } from '../kernel/remote.ts';
import { Shard, type ShardDoorbell, type ShardView } from '../kernel/shard.ts';
import { Arena } from '../memory/arena.ts';
import { ArenaMap } from '../memory/arena-map.ts';
import type { ArenaMemory, SharedMemory } from '../memory/arena-memory.ts';
import { linkEnds, type NodeMemory, nextIncarnation } from '../memory/node-memory.ts';
import { type CounterRows, createPorts, type NodePorts, type PortSettings } from '../platform/node-ports.ts';
import type { Disk } from '../ports.ts';
import { Doorbell } from '../transport/doorbell.ts';
import type { LinkEnds } from '../transport/link.ts';

/** The `compose` export of the module at `treeUrl`. Called once per shard with the argument of `System.start`. */
export type Compose = (
  init: unknown,
  where: {
    readonly node: NodeId;
    readonly shard: ShardId;
    readonly shards: number;
    /** Indexed by shard. */
    readonly arenas: readonly ArenaMemory[];
    /** Call at most once, and as late as possible: see {@link Borrow}. */
    readonly borrow: Borrow;
    /** Absent if the shard shares its heap with an application. */
    readonly watchHeap?: WatchHeap | undefined;
  },
) => Composition;
/**
 * Returns the arenas' WebAssembly memories. V8 counts a received memory as a new allocation and runs a full GC (20 to
 * 60 ms), so this is deferred until they are needed.
 */
export type Borrow = () => readonly SharedMemory[];
type WatchHeap = (measured: (freeBytes: number) => void) => void;
/** The care for a heap that the shard does not share with an application. */
interface OwnHeap {
  readonly watch: WatchHeap;
  collectBuffers(): void;
}
export interface Composition {
  readonly tree: Tree;
  /** Passed to actors that are created at startup or on demand. */
  readonly init: unknown;
  /** Wraps the disk port, for tests that record writes or inject faults. */
  readonly disk?: (disk: Disk) => Disk;
  readonly remote?: CreateRemote;
}

/** Structured-cloneable. */
export interface ShardStart {
  readonly shard: number;
  readonly memory: NodeMemory;
  readonly treeUrl: string;
  readonly init: unknown;
  readonly ports: PortSettings;
  readonly counters: CounterRows;
  /** Shards that are dead and not replaced yet. */
  readonly away: readonly number[];
}

/** The calls that the main thread makes to a shard. */
export interface ShardControl {
  /** Returns the tree's shutdown phases. */
  start(start: ShardStart): Promise<number[]>;
  /** Returns the names of the actors that missed the deadline. */
  drain(phase: number, deadlineMs: number): Promise<string[]>;
  stop(deadlineMs: number): Promise<string[]>;
  inspect(): Promise<ShardView>;
  ask(to: Address, message: Message, timeoutMs: number): Promise<Message>;
  /** Resolves if the shard's event loop is responsive. */
  ping(): Promise<void>;
  /** Resolves when this shard no longer uses the dead shard's memory. */
  shardDied(shard: number): Promise<void>;
  /** Reconnects to a shard whose rings have been reset and whose replacement is about to start. */
  shardCameBack(shard: number): Promise<void>;
}

export class ShardHost implements ShardControl {
  readonly #failed: (error: Error) => void;
  readonly #borrow: Borrow;
  readonly #heap: OwnHeap | undefined;
  #shard: Shard | null = null;
  #ports: NodePorts | null = null;
  #start: ShardStart | null = null;
  #isStopping = false;

  /** @param failed called when the shard stops with a fatal error. */
  constructor(failed: (error: Error) => void, borrow: Borrow, heap?: OwnHeap) {
    this.#heap = heap;
    this.#failed = failed;
    this.#borrow = borrow;
  }

  /** Preloads the tree module to speed up {@link ShardHost.start}. */
  async load(treeUrl: string): Promise<void> {
    await import(treeUrl);
  }

  async start(start: ShardStart): Promise<number[]> {
    assert(this.#shard === null, 'the shard has already been started');
    const { compose } = (await import(start.treeUrl)) as { readonly compose: Compose };
    const { node, shards, arenas } = start.memory;
    const where = {
      node,
      shard: id<ShardId>(start.shard),
      shards,
      arenas,
      borrow: this.#borrow,
      watchHeap: this.#heap?.watch,
    };
    const { disk, ...composition } = compose(start.init, where);
    const ports = createPorts(start.ports, start.counters, start.shard);
    this.#ports = disk === undefined ? ports : { ...ports, disk: disk(ports.disk) };
    this.#start = start;
    this.#shard = this.#create(start, composition, this.#ports);
    for (const other of start.away) this.#shard.shardDied(other, () => {});
    this.#shard.start();
    return this.#shard.phases;
  }

  drain(phase: number, deadlineMs: number): Promise<string[]> {
    return new Promise((resolve) => this.#running.drain(phase, deadlineMs, resolve));
  }

  /** Stops the actors at once, unless they never started or are stopping already. */
  async end(): Promise<void> {
    if (this.#shard !== null && !this.#isStopping) await this.stop(0);
  }

  async stop(deadlineMs: number): Promise<string[]> {
    this.#isStopping = true;
    const left = await new Promise<string[]>((resolve) => this.#running.stop(deadlineMs, resolve));
    this.#running.abandon();
    await new Promise<void>((resolve) => this.#ports?.pool.close(resolve));
    return left;
  }

  async inspect(): Promise<ShardView> {
    return this.#running.inspect();
  }

  ask(to: Address, message: Message, timeoutMs: number): Promise<Message> {
    const { node, router } = this.#running;
    const bridge = { node, name: BRIDGE, incarnation: 0 };
    return new Promise((done) => {
      const call: BridgeCall = { type: 'bridgeCall', to, message, timeoutMs, done };
      if (router.send(bridge, call, bridge) === 'full') done(refusal(0, 'OVERLOADED', 'too many requests are pending'));
    });
  }

  async ping(): Promise<void> {}

  shardDied(shard: number): Promise<void> {
    return new Promise((resolve) => this.#running.shardDied(shard, resolve));
  }

  async shardCameBack(shard: number): Promise<void> {
    const start = this.#start as ShardStart;
    this.#running.shardCameBack(shard, linkEnds(start.memory, start.shard, shard) as LinkEnds);
  }

  get #running(): Shard {
    assert(this.#shard !== null, 'the shard has not been started');
    return this.#shard;
  }

  #create({ shard, memory }: ShardStart, { tree, init, remote }: Composition, ports: NodePorts): Shard {
    const arena = new Arena(shard, memory.arenas[shard] as ArenaMemory);
    const bells = memory.arenas.map((_, other) => new Doorbell(memory.bells, other));
    return new Shard({
      node: memory.node,
      shard: id<ShardId>(shard),
      shards: memory.shards,
      tree,
      init,
      ports,
      remote,
      nextIncarnation: () => nextIncarnation(memory, shard),
      arena,
      arenas: new ArenaMap(arena, memory.arenas, (owner) => bells[owner]?.ring()),
      links: memory.arenas.map((_, other) => linkEnds(memory, shard, other)),
      bell: memory.shards === 1 ? noopDoorbell : (bells[shard] as Doorbell),
      failed: this.#failed,
      afterTurn: this.#heap?.collectBuffers,
    });
  }
}

const noopDoorbell: ShardDoorbell = { arm() {}, disarm() {} };
