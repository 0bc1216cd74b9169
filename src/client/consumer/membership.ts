/**
 * The group heartbeat loop: joins, sends long-polling heartbeats, reports owned partitions, rejoins after fencing, and
 * leaves. New assignments are passed on to assignment.ts.
 */
import type { FaultCode } from '../../model/faults.ts';
import type { TopicPartitions as GroupPartitions } from '../../model/groups/group.ts';
import { WAIT_MS_MAX } from '../../model/limits.ts';
import type { ReplyOf, RequestOf } from '../../requests/request.ts';
import { crc32c } from '../checksum.ts';
import { type CallboardError, toError } from '../errors.ts';
import { Backoff } from '../network/backoff.ts';
import type { ReconnectingConnection } from '../network/reconnecting-connection.ts';
import { Gate, ignore, pause } from '../wait.ts';

export interface MembershipOptions {
  readonly group: string;
  readonly topics: readonly string[];
  readonly instance: string | undefined;
  readonly assignor: 'range' | 'roundrobin' | 'sticky';
  readonly sessionMs: number;
  readonly rebalanceMs: number;
  readonly filter?: string;
}

export interface MembershipEvents {
  /** A new target assignment arrived. The receiver reports progress through {@link Membership.holds}. */
  assigned(places: readonly GroupPartitions[]): void;
  /** The member was removed from the group and has lost all its partitions. */
  fenced(error: CallboardError): void;
  /** Called after each heartbeat with the group's limits, if it has any. */
  limited(limits: ReplyOf<'heartbeat'>['limits']): void;
  /** A fatal error stopped the heartbeat loop. */
  failed(error: CallboardError): void;
  /** A transient error occurred and will be retried. */
  transientError(error: CallboardError): void;
}

const REJOIN: ReadonlySet<CallboardError['code']> = new Set<FaultCode>(['FENCED_MEMBER', 'UNKNOWN_MEMBER']);
/** Maximum heartbeat interval during a rebalance, so that a newer assignment is noticed quickly. */
const BUSY_MS_MAX = 500;
/** Timeout for the leave request. If it fails, the node expires the session instead. */
const LEAVE_MS_MAX = 5_000;

export class Membership {
  readonly member: string;
  readonly #connection: ReconnectingConnection;
  readonly #options: MembershipOptions;
  readonly #events: MembershipEvents;
  readonly #backoff: Backoff;
  readonly #stop = new AbortController();
  readonly #ownedChanged = new Gate();
  #epoch = 0;
  #owned: readonly GroupPartitions[] | null = null;
  #busy = false;
  #heartbeatMs = BUSY_MS_MAX;
  /** Monotonic time at which another member was first found using this instance id. */
  #conflictSinceMs: number | null = null;
  #running: Promise<void> | null = null;

  constructor(connection: ReconnectingConnection, options: MembershipOptions, events: MembershipEvents) {
    this.#connection = connection;
    this.#options = options;
    this.#events = events;
    this.#backoff = new Backoff(connection.options.world.random, connection.options.backoff);
    this.member = connection.options.world.random.uuid();
  }

  /** The member epoch, or 0 while not in the group. */
  get epoch(): number {
    return this.#epoch;
  }

  start(): void {
    this.#running ??= this.#run();
  }

  /** Sets the owned partitions for the next heartbeat. `settled` means that they match the target assignment. */
  holds(places: readonly GroupPartitions[], settled: boolean): void {
    this.#owned = places;
    this.#busy = !settled;
    this.#ownedChanged.open();
  }

  /** Gives up all partitions. The next heartbeat joins the group again. */
  rejoin(reason: CallboardError): void {
    this.#epoch = 0;
    this.#owned = null;
    this.#busy = false;
    this.#events.fenced(reason);
  }

  /** Stops heartbeating without leaving the group. */
  stop(): void {
    this.#stop.abort();
  }

  /** Stops heartbeating and leaves the group. A static member leaves temporarily and keeps its assignment. */
  async leave(permanently: boolean, signal?: AbortSignal): Promise<void> {
    const epoch = this.#epoch;
    this.#stop.abort();
    await this.#running;
    this.#epoch = 0;
    // At epoch 0 a join may have succeeded with its response still in flight, so leave unless never started or
    // disconnected.
    if (epoch === 0 && (this.#running === null || !this.#connection.isReady)) return;
    const request = { call: 'heartbeat', group: this.#options.group, member: this.member, waitMs: 0 } as const;
    try {
      await this.#connection.call({ ...request, epoch: permanently ? -1 : -2 }, { timeoutMs: LEAVE_MS_MAX, signal });
    } catch (error) {
      if (epoch !== 0 || toError(error).code !== 'UNKNOWN_MEMBER') throw error;
    }
  }

  async #run(): Promise<void> {
    const { clock } = this.#connection.options.world;
    while (!this.#stop.signal.aborted) {
      try {
        await this.#heartbeat();
        if (this.#busy) {
          const timeoutMs = Math.min(this.#heartbeatMs, BUSY_MS_MAX);
          await this.#ownedChanged.wait({ clock, timeoutMs, signal: this.#stop.signal });
        }
      } catch (thrown) {
        if (this.#stop.signal.aborted || !this.#handleError(toError(thrown))) return;
        await pause(clock, this.#backoff.nextMs(), this.#stop.signal).catch(ignore);
      }
    }
  }

  async #heartbeat(): Promise<void> {
    const owned = this.#owned;
    const request = this.#request(owned);
    const stallMs = request.waitMs + this.#options.sessionMs;
    const reply = await this.#connection.call(request, { stallMs, signal: this.#stop.signal });
    if (owned !== null && this.#owned === owned) this.#owned = null;
    this.#onResponse(reply);
  }

  #onResponse(reply: ReplyOf<'heartbeat'>): void {
    this.#backoff.reset();
    this.#conflictSinceMs = null;
    this.#epoch = reply.epoch;
    this.#heartbeatMs = reply.heartbeatMs;
    this.#events.limited(reply.limits);
    if (reply.assignment === undefined) return;
    this.#busy = true;
    this.#events.assigned(reply.assignment);
  }

  #request(owned: readonly GroupPartitions[] | null): RequestOf<'heartbeat'> {
    const { group, topics, instance, assignor, sessionMs, rebalanceMs, filter } = this.#options;
    const who = { call: 'heartbeat', group, member: this.member, epoch: this.#epoch } as const;
    const named = instance === undefined ? who : { ...who, instance };
    if (this.#epoch === 0)
      return {
        ...named,
        topics,
        assignor,
        sessionMs,
        rebalanceMs,
        waitMs: 0,
        ...(filter && { filterHash: crc32c(Buffer.from(filter)) }),
      };
    const waitMs = this.#busy ? 0 : Math.min(this.#heartbeatMs, WAIT_MS_MAX);
    return owned === null ? { ...named, waitMs } : { ...named, owned, waitMs };
  }

  /** Handles a heartbeat error. Returns false if it is fatal. */
  #handleError(error: CallboardError): boolean {
    if (REJOIN.has(error.code)) this.rejoin(error);
    else if (error.code === 'MEMBER_EXISTS' && this.#conflictMayExpire()) this.#events.transientError(error);
    else if (error.retryable) this.#events.transientError(error);
    else {
      this.#events.failed(error);
      return false;
    }
    return true;
  }

  /** True while the other holder of this instance id could be a crashed predecessor whose session has yet to expire. */
  #conflictMayExpire(): boolean {
    const now = this.#connection.options.world.clock.monotonicMs();
    this.#conflictSinceMs ??= now;
    return now - this.#conflictSinceMs <= 1.5 * this.#options.sessionMs;
  }
}
