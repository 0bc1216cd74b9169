/**
 * Sends validated batches to their partitions and completes each exactly once: with the partition's reply, or with a fault
 * when it times out or its recipient terminates. Batches for another shard go through that shard's stage, many per message.
 */

import type { Address, ArenaRef, Context, Down } from '../../runtime/actor.ts';
import { onNode } from '../../runtime/address.ts';
import { downFault, lateFault } from '../../runtime/ask.ts';
import { NumberMap } from '../../src/base/number-map.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { NodeId, Offset, PartitionId } from '../../src/model/ids.ts';
import { readRecordCount } from '../../src/records/batch.ts';
import type { Acks, ProduceRequest } from '../../src/requests/calls/produce.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import { type PartitionRequest, partitionAddress } from '../partition/contract.ts';
import { produceAddress, type Relay, type RelayRow } from './contract.ts';

export interface Append {
  readonly log: PartitionId;
  readonly bytes: Uint8Array;
  /** The dispatcher takes ownership. */
  readonly arenaRef: ArenaRef | undefined;
  readonly acks: Acks;
  readonly transaction: ProduceRequest['transaction'];
  readonly follows: boolean;
  /** Monotonic ms. */
  readonly deadline: number;
  /** Set by the dispatcher. */
  route: Route | null;
  appended(baseOffset: Offset, begin: Offset): void;
  refused(reason: Fault): void;
}

/** A partition on this shard or another node, or the stage of another shard. */
export interface Route {
  readonly address: Address;
  readonly isRelay: boolean;
  /** The partition that the route was made for. */
  readonly log: PartitionId;
  /** Batches that wait for the end of the turn or for room in the mailbox, in order. */
  queue: Append[];
  /** Number of batches that were sent and have no reply. */
  sent: number;
  isWatched: boolean;
  /** The recipient's mailbox was full, and `writable` is awaited. */
  isBlocked: boolean;
}

/** These keep a relay message within a ring record. A larger one needs arena memory, and all batches behind it would wait. */
const ROWS_MAX = 512;
const ID_CHARS_MAX = 8_192;
/** Minimum interval between searches for overdue batches, each of which visits all of them. */
const SWEEP_MS_MIN = 10;
/** Deleted partitions of other shards stay in the route cache, so it is cleared at this size. */
const CACHED_LOGS_MAX = 131_072;
const NEVER = Number.POSITIVE_INFINITY;

export class Dispatcher {
  readonly #context: Context<Continuation>;
  /** By actor name. A route is kept until its recipient terminates, or, to another node, until the stage is idle. */
  readonly #routes = new Map<string, Route>();
  /** The route that each partition's last batch took. */
  readonly #routeOfLog = new Map<PartitionId, Route>();
  /** The routes whose queue is not empty. */
  readonly #queued = new Set<Route>();
  readonly #sent = new NumberMap<Append>();
  readonly #sweeper: FirstDeadline;
  #sweepAt = NEVER;
  #number = 0;

  constructor(context: Context<Continuation>) {
    this.#context = context;
    this.#sweeper = new FirstDeadline(context, () => this.#sweep());
  }

  get inFlight(): number {
    return [...this.#queued].reduce((sum, { queue }) => sum + queue.length, this.#sent.size);
  }

  send(append: Append, node: NodeId): void {
    const route = this.#route(append.log, node);
    append.route = route;
    this.#watch(route);
    this.#sweepBy(append.deadline);
    if (!route.isRelay && route.queue.length === 0 && this.#sendOne(route, append)) return;
    if (route.queue.push(append) === 1) this.#queued.add(route);
  }

  /** Sends the queued batches. Call at the end of each turn. */
  flush(): void {
    if (this.#queued.size > 0) for (const route of this.#queued) if (!route.isBlocked) this.#flush(route);
  }

  /** Sends the queued batches unless others are in flight. Returns true if none is left. */
  flushIfAlone(): boolean {
    if (this.#sent.size === 0) this.flush();
    return this.#queued.size === 0;
  }

  /** Whether the request is the only batch in flight, and has one record. */
  isLone(request: number): boolean {
    const bytes = this.#sent.size === 1 && this.#queued.size === 0 ? this.#sent.get(request)?.bytes : undefined;
    return bytes !== undefined && readRecordCount(bytes) === 1;
  }

  /** Returns the batch that a reply is for, or undefined if it has been given up. */
  take(request: number): Append | undefined {
    const append = this.#sent.take(request);
    if (append !== undefined) (append.route as Route).sent--;
    return append;
  }

  /** Batches without acks that were never sent wait for the recipient's successor, because no client would retry them. */
  down(message: Down): void {
    const route = this.#routes.get(message.address.name);
    if (route === undefined || !route.isWatched) return;
    route.isWatched = false;
    const reason = downFault(message);
    if (route.sent > 0)
      this.#failSent(
        (append) => append.route === route,
        () => reason,
      );
    this.#failQueued(
      route,
      ({ acks }) => acks !== 'none',
      () => reason,
    );
    if (route.isRelay || route.queue.length > 0) return;
    this.#routes.delete(route.address.name);
    this.#routeOfLog.delete(route.log);
  }

  #route(log: PartitionId, node: NodeId): Route {
    const last = this.#routeOfLog.get(log);
    if (last?.address.node === node) return last;
    const { node: self, shard, shards } = this.#context;
    const isRelay = node === self && log % shards !== shard;
    const address = (
      isRelay ? produceAddress(node, log % shards) : onNode(self, partitionAddress(node, log))
    ) as Address;
    const route = this.#routes.get(address.name) ?? {
      address: this.#context.bind(address),
      isRelay,
      log,
      queue: [],
      sent: 0,
      isWatched: false,
      isBlocked: false,
    };
    this.#routes.set(address.name, route);
    if (this.#routeOfLog.size >= CACHED_LOGS_MAX) this.#routeOfLog.clear();
    this.#routeOfLog.set(log, route);
    return route;
  }

  #watch(route: Route): void {
    if (route.isWatched) return;
    route.isWatched = true;
    this.#context.watch(route.address);
  }

  #flush(route: Route): void {
    const { queue } = route;
    let next = 0;
    while (next < queue.length) {
      const count = route.isRelay ? this.#relay(route, next) : Number(this.#sendOne(route, queue[next] as Append));
      if (count === 0) break;
      next += count;
      this.#watch(route);
    }
    route.queue = queue.slice(next);
    if (route.queue.length === 0) {
      this.#queued.delete(route);
      return;
    }
    route.isBlocked = true;
    this.#context.whenWritable(
      route.address,
      resume(() => {
        route.isBlocked = false;
      }),
    );
  }

  #sendOne(route: Route, append: Append): boolean {
    const { bytes, arenaRef, transaction } = append;
    // A partition does not reply to `none`. On a standalone node, `leader` means the same as `all`.
    const acks = append.acks === 'all' || this.#context.peers === null ? 'all' : 'leader';
    const follows = append.follows || undefined;
    const message: PartitionRequest = {
      type: 'append',
      // The positive numbers are those of `context.ask`.
      request: -(this.#number + 1),
      acks,
      bytes,
      arenaRef,
      transaction,
      follows,
    };
    if (this.#context.call(route.address, message) === 'full') return false;
    this.#track(route, append);
    return true;
  }

  /** Sends the queued batches from `from` on that one arena reference covers, and returns their number. */
  #relay(route: Route, from: number): number {
    const { bytes: first, arenaRef } = route.queue[from] as Append;
    const now = this.#context.monotonic();
    const rows: RelayRow[] = [];
    let end = 0;
    let idChars = 0;
    for (let index = from; index < route.queue.length && rows.length < ROWS_MAX; index++) {
      const { log, bytes, arenaRef: own, acks, deadline, follows, transaction } = route.queue[index] as Append;
      const at = bytes.byteOffset - first.byteOffset;
      idChars += transaction?.id.length ?? 0;
      if (index > from && (idChars > ID_CHARS_MAX || own === undefined || !arenaRef?.sharesSlot?.(own) || at < end))
        break;
      const timeoutMs = Math.ceil(deadline - now);
      rows.push([this.#number + 1 + rows.length, log, at, bytes.length, acks, timeoutMs, follows, transaction ?? null]);
      end = at + bytes.length;
    }
    const message: Relay = {
      type: 'relay',
      rows,
      bytes: new Uint8Array(first.buffer, first.byteOffset, end),
      arenaRef,
    };
    if (this.#context.send(route.address, message) === 'full') return 0;
    for (let index = from; index < from + rows.length; index++) {
      const append = route.queue[index] as Append;
      if (index > from) append.arenaRef?.release();
      this.#track(route, append);
    }
    return rows.length;
  }

  #track(route: Route, append: Append): void {
    route.sent++;
    this.#sent.set(++this.#number, append);
  }

  // ---- failures

  #sweepBy(deadline: number): void {
    if (deadline >= this.#sweepAt) return;
    const now = this.#context.monotonic();
    this.#sweepAt = deadline;
    this.#sweeper.within(Math.max(SWEEP_MS_MIN, Math.ceil(deadline - now)));
  }

  #sweep(): void {
    const now = this.#context.monotonic();
    let next = NEVER;
    const isLate = ({ deadline }: Append): boolean => {
      if (deadline > now) next = Math.min(next, deadline);
      return deadline <= now;
    };
    this.#failSent(isLate, ({ log }) => lateFault(true, `partition/${log}`));
    for (const route of this.#queued)
      this.#failQueued(route, isLate, ({ log }) => lateFault(false, `partition/${log}`));
    this.#sweepAt = NEVER;
    this.#sweepBy(next);
    if (this.inFlight === 0) this.#forgetRemoteRoutes();
  }

  /** Their watches would keep the links to other nodes' shards from resting. No batch may be pending. */
  #forgetRemoteRoutes(): void {
    for (const [name, { address, log }] of this.#routes) {
      if (address.node === this.#context.node) continue;
      this.#context.unwatch(address);
      this.#routes.delete(name);
      this.#routeOfLog.delete(log);
    }
  }

  #failSent(matches: (append: Append) => boolean, reasonOf: (append: Append) => Fault): void {
    for (const request of this.#sent.keys()) {
      const append = this.#sent.get(request) as Append;
      if (matches(append)) this.take(request)?.refused(reasonOf(append));
    }
  }

  #failQueued(route: Route, matches: (append: Append) => boolean, reasonOf: (append: Append) => Fault): void {
    route.queue = route.queue.filter((append) => {
      if (!matches(append)) return true;
      append.arenaRef?.release();
      append.refused(reasonOf(append));
      return false;
    });
    if (route.queue.length === 0) this.#queued.delete(route);
  }
}
