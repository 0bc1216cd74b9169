/**
 * Request-reply messaging between actors. Numbers each request, queues it in order while the target's mailbox is full,
 * and completes it exactly once: with the reply, or with `refused` on timeout or when the target terminates.
 */

import type { Address, Context, Down, Message } from '../../runtime/actor.ts';
import { type Fault, fault, MOVED } from '../../src/model/faults.ts';
import type { HeapBudget } from '../../src/model/heap-account.ts';
import { NumberMap } from '../../src/model/number-map.ts';
import { IDLE_WATCH_BYTES } from '../connection-costs.ts';

/** Carries the correlation number shared by a request and its reply. */
export interface Numbered {
  readonly request: number;
}
/** A request before the tracker has given it a number. */
export type Unnumbered<Request> = Request extends Numbered ? Omit<Request, 'request'> : never;
export interface Refused {
  readonly type: 'refused';
  readonly request: number;
  readonly fault: Fault;
}
/** Any reply message. */
export interface Answer extends Message, Numbered {
  /** The request stays open for further replies. See credit.ts. */
  readonly continues?: boolean;
}

/** Messages that the owning actor must pass to {@link RequestTracker.receive}. */
export type RequestTrackerMessage = { readonly type: 'writable'; readonly name: string } | Down;

/** State kept for one target actor. */
interface Peer {
  readonly address: Address;
  /** Messages waiting for mailbox capacity, in order. */
  readonly held: { readonly message: Message; readonly answered: boolean; readonly left?: (() => void) | undefined }[];
  watched: boolean;
  /** Whether the peer stays watched while it is idle. */
  kept: boolean;
  /** Number of pending requests and queued one-way messages. */
  open: number;
}

interface Open {
  readonly peer: Peer | null;
  /** On the monotonic clock, ms. */
  readonly deadline: number;
  readonly settle: (response: Answer) => void;
}

/** Up to this many idle peers stay watched, to avoid a watch and unwatch for every request. */
const IDLE_PEERS_MAX = 1_024;
/** This many are kept without charging the budget. */
const FREE_PEERS = 8;
/** After this many peers could not be kept, the kept ones are dropped, in case the client has moved on from them. */
const MISSES_MAX = 16 * IDLE_PEERS_MAX;

export class RequestTracker {
  /** Raises the limit on idle peers, for an owner that keeps returning to this many. */
  regularPeers = 0;
  readonly #context: Context<RequestTrackerMessage>;
  readonly #peers = new Map<string, Peer>();
  readonly #open = new NumberMap<Open>();
  #number: number;
  #idlePeers = 0;
  readonly #budget: HeapBudget | undefined;
  #keptPeers = 0;
  #misses = 0;
  #next = Number.POSITIVE_INFINITY;

  /**
   * @param number the last request number used by this actor's previous tracker.
   * @param budget limits the idle peers of all trackers that share it, until {@link RequestTracker.end}.
   */
  constructor(context: Context<RequestTrackerMessage>, number = 0, budget?: HeapBudget) {
    this.#budget = budget;
    this.#context = context;
    this.#number = number;
  }

  /** True if no request, alarm or queued message is pending. */
  get idle(): boolean {
    return this.#open.size === 0 && this.#idlePeers === this.#peers.size;
  }

  /** Unwatches idle peers and returns the last request number. */
  end(): number {
    this.#forgetIdle();
    return this.#number;
  }

  /** When {@link RequestTracker.tick} is next due, in monotonic ms. May be early, never late. */
  get nextDeadline(): number {
    return this.#next;
  }

  /**
   * @param make builds the request from its number.
   * @param settle called asynchronously with the reply or `refused`; once, unless the reply `continues`.
   * @param deadline in monotonic ms.
   * @returns the request number, for {@link RequestTracker.forget}.
   */
  ask<To extends Message, A extends Answer>(
    to: Address<To>,
    make: (request: number) => To & Numbered,
    settle: (response: A | Refused) => void,
    deadline: number,
  ): number {
    const request = ++this.#number;
    const peer = this.#peer(to as unknown as Address);
    this.#open.set(request, { peer, deadline, settle: settle as (response: Answer) => void });
    this.#noteDeadline(deadline);
    this.#watch(peer);
    this.#post(peer, make(request), true);
    return request;
  }

  /**
   * Sends a one-way message. It is queued if the mailbox is full, and dropped if a watched target terminates.
   * @param left called once the message is sent or dropped.
   */
  tell<To extends Message>(to: Address<To>, message: To, left?: () => void): void {
    this.#post(this.#peer(to as unknown as Address), message, false, left);
  }

  /** Calls `run` at the deadline unless cancelled with {@link RequestTracker.forget}. */
  alarm(deadline: number, run: () => void): number {
    const request = ++this.#number;
    this.#open.set(request, { peer: null, deadline, settle: run });
    this.#noteDeadline(deadline);
    return request;
  }

  /** Cancels a request or alarm without calling back. A late reply is ignored. */
  forget(request: number): void {
    this.#take(request);
  }

  /** Delivers a reply. Returns false if the request is no longer pending; the caller must then release any lease. */
  answered(response: Answer): boolean {
    const open = response.continues ? this.#open.get(response.request) : this.#take(response.request);
    open?.settle(response);
    return open !== undefined;
  }

  receive(message: RequestTrackerMessage): void {
    if (message.type === 'down') this.#down(message);
    else {
      const peer = this.#peers.get(message.name);
      if (peer !== undefined) this.#flush(peer);
    }
  }

  /** Times out overdue requests and fires due alarms. */
  tick(now: number): void {
    if (now < this.#next) return;
    this.#next = Number.POSITIVE_INFINITY;
    const late = this.#pendingWhere(({ deadline }) => {
      if (deadline > now) this.#noteDeadline(deadline);
      return deadline <= now;
    });
    for (const request of late) this.#refuse(request, null);
  }

  /** Watches the targets of queued one-way messages, so that those are dropped if the target is or goes down. */
  watchHeld(): void {
    for (const peer of this.#peers.values()) if (peer.held.length > 0) this.#watch(peer);
  }

  /** Fails a pending request immediately. A late reply is ignored. */
  fail(request: number, why: Fault): void {
    this.#refuse(request, why);
  }

  #refuse(request: number, why: Fault | null): void {
    const open = this.#open.get(request);
    if (open === undefined) return;
    const sent = open.peer === null || !dropHeld(open.peer, request);
    this.#take(request);
    open.settle(refused(request, why ?? lateFault(sent, open.peer?.address.name ?? '')));
  }

  #down(message: Down): void {
    const peer = this.#peers.get(message.address.name);
    if (peer === undefined || !peer.watched) return;
    peer.watched = false;
    const dropped = peer.held.splice(0);
    for (const { message: lost, answered } of dropped) {
      lost.lease?.release();
      if (!answered) this.#leave(peer);
    }
    const asked = this.#pendingWhere((open) => open.peer === peer);
    const settles = asked.map((request) => this.#take(request)?.settle);
    const why = downFault(message);
    for (let i = 0; i < asked.length; i++) settles[i]?.(refused(asked[i] ?? 0, why));
    for (const { left } of dropped) left?.();
    // Most names never return, such as that of a deleted partition.
    if (peer.open > 0 || this.#peers.get(message.address.name) !== peer) return;
    if (this.#keptPeers-- > FREE_PEERS) this.#budget?.release(IDLE_WATCH_BYTES);
    this.#idlePeers--;
    this.#drop(peer);
  }

  #post(peer: Peer, message: Message, answered: boolean, left?: () => void): void {
    if (peer.held.length === 0 && this.#context.call(peer.address, message) === 'sent') {
      if (!answered) this.#leave(peer);
      left?.();
      return;
    }
    peer.held.push({ message, answered, left });
    if (peer.held.length === 1) this.#awaitWritable(peer);
  }

  #flush(peer: Peer): void {
    let sent = 0;
    for (const { message, answered } of peer.held) {
      if (this.#context.send(peer.address, message) === 'full') break;
      sent++;
      if (!answered) this.#leave(peer);
    }
    const gone = peer.held.splice(0, sent);
    if (peer.held.length > 0) this.#awaitWritable(peer);
    for (const { left } of gone) left?.();
  }

  #watch(peer: Peer): void {
    if (peer.watched) return;
    peer.watched = true;
    this.#context.watch(peer.address);
  }

  #awaitWritable(peer: Peer): void {
    this.#context.whenWritable(peer.address, { type: 'writable', name: peer.address.name });
  }

  #noteDeadline(deadline: number): void {
    if (deadline < this.#next) this.#next = deadline;
  }

  /** Numbers of the matching pending requests, oldest first. */
  #pendingWhere(matches: (open: Open) => boolean): number[] {
    return this.#open.keys().filter((request) => matches(this.#open.get(request) as Open));
  }

  #take(request: number): Open | undefined {
    const open = this.#open.take(request);
    if (open !== undefined && open.peer !== null) this.#leave(open.peer);
    return open;
  }

  #peer(address: Address): Peer {
    let peer = this.#peers.get(address.name);
    if (peer === undefined) {
      peer = { address: this.#context.bind(address), held: [], watched: false, kept: false, open: 0 };
      this.#peers.set(address.name, peer);
    } else if (peer.open === 0) this.#idlePeers--;
    peer.open++;
    return peer;
  }

  #leave(peer: Peer): void {
    if (--peer.open > 0) return;
    peer.kept ||= this.#reserve();
    if (peer.kept) this.#idlePeers++;
    else {
      this.#drop(peer);
      if (++this.#misses >= MISSES_MAX) this.#forgetIdle();
    }
  }

  #reserve(): boolean {
    if (this.#keptPeers >= IDLE_PEERS_MAX + this.regularPeers) return false;
    if (this.#keptPeers >= FREE_PEERS && this.#budget?.take(IDLE_WATCH_BYTES) === false) return false;
    this.#keptPeers++;
    return true;
  }

  #drop({ address, watched }: Peer): void {
    if (watched) this.#context.unwatch(address);
    this.#peers.delete(address.name);
  }

  #forgetIdle(): void {
    this.#budget?.release(Math.max(0, this.#keptPeers - FREE_PEERS) * IDLE_WATCH_BYTES);
    this.#keptPeers = 0;
    this.#idlePeers = 0;
    this.#misses = 0;
    for (const peer of this.#peers.values()) {
      peer.kept = false;
      if (peer.open === 0) this.#drop(peer);
    }
  }
}

/** The `make` argument of {@link RequestTracker.ask}. It copies the message, so hot paths write their own. */
export function numbered<To extends Message>(message: Unnumbered<To>): (request: number) => To & Numbered {
  const { type, ...fields } = message as unknown as Message;
  return (request) => ({ type, request, ...fields }) as To & Numbered;
}

function refused(request: number, why: Fault): Refused {
  return { type: 'refused', request, fault: why };
}

/** The fault of a request whose target has terminated. */
export function downFault({ address, reason }: Down): Fault {
  if (reason === 'moved') return MOVED;
  const what = reason === 'unreachable' ? `node ${address.node} is unreachable` : reason;
  return fault('UNAVAILABLE', `${address.name}: ${what}`);
}

/** The fault of a request that has timed out, before or after it was sent. */
export function lateFault(sent: boolean, name: string): Fault {
  return sent
    ? fault('TIMED_OUT', `${name} did not respond in time`)
    : fault('OVERLOADED', `the mailbox of ${name} stayed full until the request timed out`);
}

/** Removes an unsent request from the queue and releases its lease. Returns false if it was already sent. */
function dropHeld(peer: Peer, request: number): boolean {
  const at = peer.held.findIndex(
    ({ message, answered }) => answered && (message as Message & Numbered).request === request,
  );
  if (at < 0) return false;
  const [dropped] = peer.held.splice(at, 1);
  dropped?.message.lease?.release();
  return true;
}
