/**
 * Tracks the arena references, timers, files, sockets, listeners and pending operations of one actor incarnation. When
 * it ends, timers, sockets and listeners are closed immediately. Memory and files are released after all pending I/O
 * completes.
 */
import { assert } from '../../src/base/assert.ts';
import type { Message, Timer } from '../actor.ts';
import type { KernelArenaRef, RefKeeper } from '../memory/arena-ref.ts';
import type { Clock, DiskFile, Listening, Ports, Socket, TimerHandle } from '../ports.ts';

/** Time a peer gets to read remaining data after a graceful close. Must exceed the socket's own linger time. */
const LINGER_MS = 3_000;

/** Receives a timer's message. */
interface TimerTarget {
  notify(message: Message): void;
}

export interface ResourceCounts {
  /** Arena references. The name is part of the output of `inspect`. */
  readonly leases: number;
  readonly timers: number;
  readonly files: number;
  readonly sockets: number;
  readonly operations: number;
}

export class ResourceTracker implements RefKeeper {
  /** Head of an intrusive linked list, which is cheap to update for every message that carries an arena reference. */
  #arenaRefs: KernelArenaRef | null = null;
  #arenaRefCount = 0;
  // The sets below are created lazily, because most actors never need them.
  readonly #timers = new TimerList();
  #files: Set<DiskFile> | null = null;
  /** A connection actor has one socket, stored here. `#sockets` is used instead when there are several. */
  #socket: Socket | null = null;
  #sockets: Set<Socket> | null = null;
  #listeners: Set<Listening> | null = null;
  #operations = 0;
  #ports: Ports | null = null;
  #settled: (() => void) | null = null;
  #released = false;
  #linger: TimerHandle | null = null;

  get ended(): boolean {
    return this.#ports !== null;
  }

  get held(): ResourceCounts {
    return {
      leases: this.#arenaRefCount,
      timers: this.#timers.size,
      files: this.#files?.size ?? 0,
      sockets: this.#socketCount,
      operations: this.#operations,
    };
  }

  // ---- arena references

  keep(arenaRef: KernelArenaRef): void {
    assert(!this.#released, 'cannot track an arena reference after the actor has ended');
    arenaRef.previous = null;
    arenaRef.next = this.#arenaRefs;
    if (this.#arenaRefs !== null) this.#arenaRefs.previous = arenaRef;
    this.#arenaRefs = arenaRef;
    this.#arenaRefCount += 1;
  }

  /** The arena reference must belong to this tracker. */
  forget(arenaRef: KernelArenaRef): void {
    if (arenaRef.previous === null) this.#arenaRefs = arenaRef.next;
    else arenaRef.previous.next = arenaRef.next;
    if (arenaRef.next !== null) arenaRef.next.previous = arenaRef.previous;
    arenaRef.previous = null;
    arenaRef.next = null;
    this.#arenaRefCount -= 1;
  }

  holdsArenaRefOn(arena: number): boolean {
    for (let arenaRef = this.#arenaRefs; arenaRef !== null; arenaRef = arenaRef.next)
      if (arenaRef.home.index === arena) return true;
    return false;
  }

  // ---- operations

  begin(): void {
    assert(!this.#released, 'cannot start an operation after the actor has ended');
    this.#operations += 1;
  }

  /** Completes an operation. Returns false if the actor has ended and the result must be dropped. */
  finish(): boolean {
    assert(this.#operations > 0, 'no operation is pending');
    this.#operations -= 1;
    if (!this.ended) return true;
    this.#settle();
    return false;
  }

  // ---- timers, files, sockets

  startTimer(clock: Clock, ms: number, to: TimerTarget, message: Message): Timer {
    const timer = new ActorTimer(this.#timers, to, message);
    this.#timers.add(timer);
    timer.handle = clock.after(ms, timer.fire);
    return timer;
  }

  addFile(file: DiskFile): void {
    this.#files ??= new Set();
    this.#files.add(file);
  }

  removeFile(file: DiskFile): void {
    this.#files?.delete(file);
  }

  addSocket(socket: Socket): void {
    if (this.#socketCount === 0) this.#socket = socket;
    else {
      this.#sockets ??= new Set();
      if (this.#socket !== null) this.#sockets.add(this.#socket);
      this.#sockets.add(socket);
      this.#socket = null;
    }
  }

  /** Called when the socket closes or passes to another actor. */
  removeSocket(socket: Socket): void {
    if (this.#socket === socket) this.#socket = null;
    else this.#sockets?.delete(socket);
    if (this.ended) this.#settle();
  }

  addListening(listening: Listening): void {
    this.#listeners ??= new Set();
    this.#listeners.add(listening);
    if (this.ended) this.#closeListeners();
  }

  removeListening(listening: Listening): void {
    this.#listeners?.delete(listening);
  }

  // ---- cleanup

  /**
   * Releases the resources of an actor that has ended.
   * @param orderly if true, sockets flush their pending writes; otherwise they are destroyed.
   * @param settled called once, possibly synchronously, when everything has been released.
   */
  end(ports: Ports, orderly: boolean, settled: () => void): void {
    assert(!this.ended, 'ended twice');
    this.#ports = ports;
    this.#settled = settled;
    this.#timers.cancelAll();
    this.#closeListeners();
    this.#closeSockets(ports.clock, orderly);
    this.#settle();
  }

  get #socketCount(): number {
    return this.#socket === null ? (this.#sockets?.size ?? 0) : 1;
  }

  #closeListeners(): void {
    for (const listening of this.#listeners ?? []) {
      this.begin();
      listening.close(() => this.finish());
    }
    this.#listeners = null;
  }

  #closeSockets(clock: Clock, orderly: boolean): void {
    if (this.#socketCount === 0) return;
    // Copy the set, because destroy() may remove entries synchronously.
    const sockets = this.#socket === null ? [...(this.#sockets ?? [])] : [this.#socket];
    for (const socket of sockets) {
      if (orderly) socket.end();
      else socket.destroy();
    }
    if (!orderly) return;
    this.#linger = clock.after(LINGER_MS, () => {
      for (const socket of sockets) if (this.#socket === socket || this.#sockets?.has(socket)) socket.destroy();
    });
  }

  #settle(): void {
    if (this.#operations > 0 || this.#socketCount > 0) return;
    if (!this.#released) this.#release();
    if (this.#operations > 0) return;
    const settled = this.#settled;
    this.#settled = null;
    settled?.();
  }

  /** Releases memory and files. No I/O may be pending. */
  #release(): void {
    const ports = this.#ports;
    assert(ports !== null, 'cannot release resources before the actor has ended');
    this.#released = true;
    this.#linger?.cancel();
    while (this.#arenaRefs !== null) this.#arenaRefs.release();
    for (const file of this.#files ?? []) {
      this.#operations += 1;
      ports.disk.close(file, (error) => {
        if (error !== null)
          ports.logger.warn({ path: file.path, error }, 'failed to close a file that an actor left open');
        this.finish();
      });
    }
    this.#files = null;
  }
}

/** An intrusive list of pending timers. Most actors have one timer, for which a Set would waste memory. */
class TimerList {
  #first: ActorTimer | null = null;
  size = 0;

  add(timer: ActorTimer): void {
    timer.next = this.#first;
    if (this.#first !== null) this.#first.previous = timer;
    this.#first = timer;
    this.size += 1;
  }

  remove(timer: ActorTimer): void {
    if (timer.previous === null) this.#first = timer.next;
    else timer.previous.next = timer.next;
    if (timer.next !== null) timer.next.previous = timer.previous;
    timer.previous = null;
    timer.next = null;
    this.size -= 1;
  }

  cancelAll(): void {
    while (this.#first !== null) this.#first.cancel();
  }
}

class ActorTimer implements Timer {
  readonly #list: TimerList;
  readonly #to: TimerTarget;
  readonly #message: Message;
  #running = true;
  handle: TimerHandle | null = null;
  previous: ActorTimer | null = null;
  next: ActorTimer | null = null;

  constructor(list: TimerList, to: TimerTarget, message: Message) {
    this.#list = list;
    this.#to = to;
    this.#message = message;
  }

  readonly fire = (): void => {
    this.#unlink();
    this.#to.notify(this.#message);
  };

  cancel(): void {
    if (this.#unlink()) this.handle?.cancel();
  }

  /** Removes the timer from its list. Returns false if it has already fired or been cancelled. */
  #unlink(): boolean {
    if (!this.#running) return false;
    this.#running = false;
    this.#list.remove(this);
    return true;
  }
}
