/**
 * The scheduler for one shard's actors. Each turn reads the links from other shards, runs the actors that have messages
 * and flushes the links. The shard then sleeps until it has local work or another shard rings its doorbell. The same
 * code runs in a worker thread, the caller's thread and the simulator.
 *
 * `receive` always runs inside a turn. A socket's callback may make calls, and other I/O callbacks only enqueue messages.
 */

import { assert } from '../../src/base/assert.ts';
import type { NodeId, ShardId } from '../../src/model/ids.ts';
import type { ActorSummary, ActorVisitor, Address, Kind, Message, Tree } from '../actor.ts';
import { nameOf, type Placement, Placements } from '../address.ts';
import { BrokerTime } from '../broker-time.ts';
import type { Arena } from '../memory/arena.ts';
import type { ArenaMap } from '../memory/arena-map.ts';
import type { Ports, TimerHandle } from '../ports.ts';
import { Layouts } from '../transport/layouts.ts';
import { Link, type LinkEnds } from '../transport/link.ts';
import { Cell, type CellView } from './cell.ts';
import type { Host, KernelContext } from './host.ts';
import { Fifo } from './mailbox.ts';
import type { CreateRemote, Remote } from './remote.ts';
import { Router } from './router.ts';

/** Message and time limits per turn. They bound the delay for I/O callbacks and other shards. */
const MESSAGES_PER_TURN = 1_024;
const TURN_MS_MAX = 4;
/** An actor yields to the next one after this many messages. */
const MESSAGES_PER_ACTOR = 64;
/** An actor that holds a dead shard's memory for longer than this is crashed, so that the shard can be replaced. */
const FOREIGN_REFS_WAIT_MS = 2_000;
const FOREIGN_REFS_POLL_MS = 5;

/** Lets other shards wake this one. */
export interface ShardDoorbell {
  arm(wake: () => void): void;
  disarm(): void;
}

export interface ShardParts {
  readonly node: NodeId;
  readonly shard: ShardId;
  readonly shards: number;
  readonly tree: Tree;
  /** Passed to actors that are created at startup or on demand. */
  readonly init: unknown;
  readonly ports: Ports;
  /** Returns a number that is unique on this shard, even across replacements of its thread. */
  readonly nextIncarnation: () => number;
  readonly arena: Arena;
  readonly arenas: ArenaMap;
  /** Indexed by shard; null for this shard. */
  readonly links: readonly (LinkEnds | null)[];
  readonly bell: ShardDoorbell;
  /** Absent on a standalone node. */
  readonly remote?: CreateRemote | undefined;
  /** Called on a fatal error. The shard must be replaced. */
  readonly failed: (error: Error) => void;
  readonly afterTurn?: (() => void) | undefined;
}

export interface ShardView {
  readonly shard: number;
  readonly actors: readonly CellView[];
  /** The allocated bytes of the arena. The name is part of the output of `inspect`. */
  readonly bytesLeased: number;
}

/** The actors that the current shutdown phase is waiting for, and its deadline timer. */
interface PendingShutdown {
  readonly cells: Set<Cell>;
  /** Actors that are gone without having finished their drain. */
  readonly failed: Cell[];
  readonly timer: TimerHandle;
  readonly done: (left: string[]) => void;
}

export class Shard implements Host {
  readonly node: NodeId;
  readonly shard: ShardId;
  readonly shards: number;
  readonly time: BrokerTime;
  readonly ports: Ports;
  readonly arena: Arena;
  readonly router: Router;
  readonly remote: Remote | null;
  readonly #parts: ShardParts;
  readonly #placements: Placements;
  readonly #links: readonly (Link | null)[];
  readonly #ready = new Fifo<Cell>();
  /** Run queue for kinds with `gathers` set, which run last in a turn. */
  readonly #gathering = new Fifo<Cell>();
  #memoryWaiters: { readonly context: KernelContext; readonly message: Message }[] = [];
  #scheduled = false;
  /** Messages from other shards that are not counted yet. */
  #accepted = 0;
  #inTurn = false;
  #asleep = false;
  /** Set when the shard fails or is abandoned. No handler runs afterwards. */
  #dead = false;
  /** The current shutdown phase. Kinds that stop in this or an earlier phase are no longer started. */
  #phase = -1;
  #shutdown: PendingShutdown | null = null;

  constructor(parts: ShardParts) {
    this.#parts = parts;
    this.node = parts.node;
    this.shard = parts.shard;
    this.shards = parts.shards;
    this.ports = parts.ports;
    this.time = parts.ports.time ?? new BrokerTime(parts.ports.clock);
    this.arena = parts.arena;
    this.#placements = new Placements(parts.tree, parts.shards);
    const layouts = new Layouts();
    this.#links = parts.links.map((ends, to) =>
      ends === null ? null : new Link(to, ends, parts.arenas, layouts, this.#published),
    );
    const { node, shard } = parts;
    const begin = (name: string, placement: Placement) => this.#demand(name, placement);
    this.remote =
      parts.remote?.({
        node,
        shard,
        shards: parts.shards,
        tree: parts.tree,
        ports: parts.ports,
        accept: this.#accept,
        linkLost: (matches) => this.router.endWatches(matches, 'unreachable'),
        remoteWatches: () => this.router.remoteWatches(),
        scheduleFlush: this.#published,
        peersChanged: () => {
          for (const [name, { control }] of this.#placements.kinds)
            if (control) this.router.cells.get(name)?.context?.notify({ type: 'peersChanged' });
        },
      }) ?? null;
    this.router = new Router({
      remote: this.remote,
      node,
      shard,
      places: this.#placements,
      links: this.#links,
      counters: parts.ports.counters,
      begin,
      starts: (kind) => this.starts(kind),
    });
    parts.arena.onSpace = () => {
      this.#wakeMemoryWaiters();
      for (const link of this.#links) if (link?.onMemoryFreed()) this.#schedule();
    };
  }

  /** Creates the actors whose kind has `begins: 'start'`. */
  start(): void {
    for (const name of this.#placements.atStart(this.shard)) this.ready(this.#make(name, null, this.#parts.init));
    this.#schedule();
  }

  /** The shutdown phases used in the tree, in ascending order. */
  get phases(): number[] {
    const phases = new Set<number>();
    for (const { stops } of this.#placements.kinds.values()) if (stops !== undefined) phases.add(stops);
    return [...phases].sort((a, b) => a - b);
  }

  // ---- turns

  /** Schedules a turn, unless one is already scheduled. */
  #schedule(): void {
    if (this.#scheduled || this.#dead) return;
    this.#scheduled = true;
    if (this.#asleep) {
      this.#asleep = false;
      this.#parts.bell.disarm();
    }
    this.ports.clock.soon(this.#turn);
  }

  readonly #turn = (): void => {
    this.#scheduled = false;
    if (this.#dead) return;
    this.#inTurn = true;
    try {
      this.#readLinks();
      const handled = this.#runReady();
      for (const link of this.#links) link?.flush();
      this.remote?.flush();
      if (handled > 0) this.ports.counters.add('actor_messages', handled);
    } catch (error) {
      this.failed(error instanceof Error ? error : new Error(String(error)));
      return;
    } finally {
      this.#inTurn = false;
    }
    this.#parts.afterTurn?.();
    this.#sleep();
  };

  /** A message sent from an I/O callback needs a turn to flush its link. */
  readonly #published = (): void => {
    if (!this.#inTurn) this.#schedule();
  };

  #readLinks(): void {
    this.arena.collect();
    for (const link of this.#links) link?.receive(this.#accept);
    if (this.#accepted > 0) this.ports.counters.add('shard_messages', this.#accepted);
    this.#accepted = 0;
    this.router.wakeBlockedSenders();
  }

  readonly #accept = (envelope: Parameters<Router['accept']>[0]): boolean => {
    const isAccepted = this.router.accept(envelope);
    if (isAccepted) this.#accepted++;
    return isAccepted;
  };

  #runReady(): number {
    let handled = 0;
    const end = this.ports.clock.monotonic() + TURN_MS_MAX;
    while (handled < MESSAGES_PER_TURN && this.ports.clock.monotonic() < end) {
      const cell = this.#ready.shift();
      if (cell !== undefined) handled += this.#run(cell, MESSAGES_PER_ACTOR);
      else if (this.#gathering.length > 0) handled += this.#runGathering();
      else return handled;
    }
    // Batching actors run even if the others used up the turn, so that they cannot starve.
    return handled + this.#runGathering();
  }

  #runGathering(): number {
    let handled = 0;
    for (let left = this.#gathering.length; left > 0; left--)
      handled += this.#run(this.#gathering.shift() as Cell, MESSAGES_PER_TURN);
    return handled;
  }

  #run(cell: Cell, messagesMax: number): number {
    cell.queued = false;
    return cell.run(messagesMax);
  }

  /** Arms the doorbell before the final check for work, so that no wake-up is lost. */
  #sleep(): void {
    if (this.#ready.length + this.#gathering.length > 0) this.#schedule();
    if (this.#scheduled) return;
    this.#asleep = true;
    this.#parts.bell.arm(this.#wake);
    this.arena.collect();
    this.router.wakeBlockedSenders();
    if (this.#links.some((link) => link?.busy)) this.#schedule();
  }

  /** The doorbell callback is already asynchronous, so it runs the turn directly. */
  readonly #wake = (): void => {
    if (this.#scheduled || this.#dead) return;
    this.#asleep = false;
    this.#parts.bell.disarm();
    this.#turn();
  };

  // ---- Host implementation

  nextIncarnation(): number {
    return (this.remote?.incarnationBase ?? 0) + this.#parts.nextIncarnation();
  }

  ready(cell: Cell): void {
    if (cell.queued) return;
    cell.queued = true;
    if (cell.kind.gathers === true) this.#gathering.push(cell);
    else this.#ready.push(cell);
    if (!this.#inTurn) this.#schedule();
  }

  starts(kind: Kind): boolean {
    return kind.stops === undefined ? this.#phase !== Number.POSITIVE_INFINITY : kind.stops > this.#phase;
  }

  spawn(parent: Cell, kindName: string, key: string, init: unknown): Address {
    const name = nameOf(kindName, key);
    const placement = this.#placements.find(name);
    assert(placement !== null && placement.shard === this.shard, `${name} does not belong on shard ${this.shard}`);
    const isChild = parent.kind.children !== undefined && Object.hasOwn(parent.kind.children, kindName);
    assert(isChild || this.#parts.tree[kindName]?.begins === 'spawn', `${parent.name} may not spawn ${name}`);
    const known = this.router.cells.get(name);
    if (known === undefined) {
      const cell = this.#make(name, isChild ? parent : null, init);
      this.ready(cell);
      return cell.address;
    }
    known.respawn(isChild ? parent : null, init);
    return known.address;
  }

  whenAllocatable(context: KernelContext, message: Message): void {
    this.#memoryWaiters.push({ context, message });
    if (this.#memoryWaiters.length === 1) this.arena.awaitSpace();
  }

  gone(cell: Cell): void {
    this.router.cells.delete(cell.name);
    const shutdown = this.#shutdown;
    if (!shutdown?.cells.delete(cell)) return;
    if (cell.failedToDrain) shutdown.failed.push(cell);
    if (shutdown.cells.size === 0) this.#finishPhase(shutdown);
  }

  failed(error: Error): void {
    if (this.#dead) return;
    this.#dead = true;
    this.remote?.close();
    this.#parts.failed(error);
  }

  get dead(): boolean {
    return this.#dead;
  }

  /** Stops all processing immediately, as if the thread had died. */
  abandon(): void {
    this.#dead = true;
    this.remote?.close();
    this.#parts.bell.disarm();
  }

  #wakeMemoryWaiters(): void {
    const waiters = this.#memoryWaiters;
    this.#memoryWaiters = [];
    for (const { context, message } of waiters) context.notify(message);
  }

  #demand(name: string, placement: Placement): Cell | null {
    if (placement.kind.begins !== 'demand' || !this.starts(placement.kind)) return null;
    const cell = this.#make(name, null, this.#parts.init);
    this.ready(cell);
    return cell;
  }

  #make(name: string, parent: Cell | null, init: unknown): Cell {
    const placement = this.#placements.find(name) as Placement;
    const cell = new Cell(this, name, placement.key, placement.kind, parent, init);
    this.router.cells.set(name, cell);
    if (parent !== null) {
      parent.children ??= new Set();
      parent.children.add(cell);
    }
    return cell;
  }

  // ---- graceful shutdown

  /**
   * Asks the actors of one shutdown phase to finish, and prevents new ones from starting.
   * @param done receives the names of the actors that were terminated because they missed `deadlineMs`.
   */
  drain(phase: number, deadlineMs: number, done: (left: string[]) => void): void {
    assert(phase > this.#phase, 'shutdown phases must increase');
    this.#phase = phase;
    const cells = [...this.router.cells.values()].filter((cell) => cell.kind.stops === phase);
    this.#whenGone(cells, deadlineMs, done);
    for (const cell of cells) cell.drain();
  }

  /** Terminates all remaining actors. */
  stop(deadlineMs: number, done: (left: string[]) => void): void {
    this.#phase = Number.POSITIVE_INFINITY;
    const cells = [...this.router.cells.values()];
    this.#whenGone(cells, deadlineMs, done);
    for (const cell of cells) cell.terminate();
  }

  #whenGone(cells: readonly Cell[], deadlineMs: number, done: (left: string[]) => void): void {
    // If the shard fails during a phase, that phase is cut short.
    if (this.#shutdown !== null) this.#finishPhase(this.#shutdown);
    if (cells.length === 0) {
      this.ports.clock.soon(() => done([]));
      return;
    }
    const timer = this.ports.clock.after(deadlineMs, () => this.#finishPhase(shutdown));
    const shutdown: PendingShutdown = { cells: new Set(cells), failed: [], timer, done };
    this.#shutdown = shutdown;
  }

  /** Ends the shutdown phase and terminates the actors that have not finished. */
  #finishPhase({ cells, failed, timer, done }: PendingShutdown): void {
    this.#shutdown = null;
    timer.cancel();
    const left = [...cells];
    for (const cell of left) cell.terminate();
    done([...failed, ...left].map((cell) => cell.name));
  }

  // ---- failure of another shard

  /**
   * Reads the dead shard's remaining messages, notifies watchers, and waits for local references to its arena to be
   * released.
   * @param done called when this shard no longer uses the dead shard's rings and arena.
   */
  shardDied(shard: number, done: () => void): void {
    const link = this.#links[shard];
    assert(link, `no link to shard ${shard}`);
    for (const { message } of link.disconnect(this.#accept)) message.arenaRef?.release();
    this.router.shardDied(shard);
    this.#schedule();
    this.#awaitForeignArenaRefs(shard, this.ports.clock.monotonic() + FOREIGN_REFS_WAIT_MS, done);
  }

  /**
   * Reconnects to a replaced shard and frees the local memory that it held. This is safe because every shard has seen
   * the failure by now, so no arena reference is still in transit to it.
   */
  shardCameBack(shard: number, ends: LinkEnds): void {
    this.arena.reclaimFrom(shard);
    this.#links[shard]?.reconnect(ends);
    this.#schedule();
  }

  #awaitForeignArenaRefs(shard: number, deadline: number, done: () => void): void {
    if (this.#parts.arenas.foreignHolds(shard) === 0) {
      done();
      return;
    }
    if (this.ports.clock.monotonic() > deadline) {
      for (const cell of [...this.router.cells.values()])
        if (cell.holdsArenaRefOn(shard))
          cell.crashed(new Error(`holds memory of shard ${shard}, which died`), 'shard died');
    }
    this.ports.clock.after(FOREIGN_REFS_POLL_MS, () => this.#awaitForeignArenaRefs(shard, deadline, done));
  }

  // ---- inspection

  visitActors(visit: ActorVisitor): void {
    for (const cell of this.router.cells.values()) cell.visit(visit);
  }

  listActors(): ActorSummary[] {
    return [...this.router.cells.values()].map((cell) => cell.summarize());
  }

  inspect(): ShardView {
    this.arena.collect();
    const actors = [...this.router.cells.values()].map((cell) => cell.inspect());
    return { shard: this.shard, actors, bytesLeased: this.arena.bytesAllocated };
  }
}
