/**
 * Runs a connection's fetch sessions and turns their effects into partition requests. Records pass from partition
 * memory to the socket without a copy.
 */

import type { ArenaRef } from '../../runtime/actor.ts';
import { assert, unreachable } from '../../src/base/assert.ts';
import { NumberMap } from '../../src/base/number-map.ts';
import { compileFilter } from '../../src/filter/filter.ts';
import { type Fault, type FaultCode, fault } from '../../src/model/faults.ts';
import { FETCH_SESSIONS_MAX, PARTITIONS_PER_REQUEST_MAX, UNSENT_BYTES_MAX } from '../../src/model/limits.ts';
import { epochRefusal } from '../../src/model/topics/epoch-history.ts';
import { OFFSETS_TOPIC } from '../../src/model/topics/offsets-topic.ts';
import { REMOTE_WAIT_MS } from '../../src/model/topics/remote.ts';
import { type FetchEffect, type FetchPartition, FetchSession } from '../../src/requests/fetching.ts';
import type { RequestOf } from '../../src/requests/request.ts';
import { FETCH_PARTITION_BYTES } from '../connection-costs.ts';
import type { PartitionRequest, PartitionResponse } from '../partition/contract.ts';
import { partitionAddress } from '../partition/contract.ts';
import { FetchFilter, filtering } from './fetch-filter.ts';
import { leaderOfReadable, locateReadable } from './readable.ts';
import { type Done, NO_HOLDS, RESPONSE_MS_MAX, type RequestContext, refuse } from './request-context.ts';

type Records = Extract<PartitionResponse, { readonly type: 'records' }>;
type Refused = Extract<PartitionResponse, { readonly type: 'refused' }>;
type Ready = Extract<PartitionResponse, { readonly type: 'ready' }>;

/** Limit on pending `taken` hints, which accumulate while a client is not reading. */
const HINTS_MAX = 1_024;
/** A read-ahead hint; it has no reply. */
const TAKEN: PartitionRequest = { type: 'taken', request: 0 };

const POLL_REPORT_MS = 5_000;
const REMOTE_RETRY_MS = 1_000;
const STORE_FAULTS: readonly FaultCode[] = ['STORAGE_FAILED', 'TIMED_OUT', 'OVERLOADED'];

const filterBytes = (filter = ''): number => 2 * filter.length;

interface Waiting {
  readonly done: Done;
  readonly alarm: number;
}

/** A fetch session and its pending requests. */
class OpenSession {
  readonly number: number;
  readonly machine: FetchSession<ArenaRef>;
  /** Keyed by token: the active fetch and at most one queued behind it. */
  readonly waiting = new NumberMap<Waiting>();
  busy = false;
  /** Heap budget reserved for the session's partitions, including those being added. */
  reservedBytes = 0;
  filter: FetchFilter | null = null;
  /** The version of the access rules at the start of the latest fetch. */
  rightsVersion: number | undefined = undefined;
  /** The version of the cluster's metadata at that time. */
  clusterVersion = 0;
  /** See `fetch`. */
  flushed = false;
  /** A native client has named this node's rack. */
  isNearby = false;
  /** When its topics were last reported as polled, in monotonic ms. */
  polledAt = Number.NEGATIVE_INFINITY;

  constructor(number: number, context: RequestContext) {
    this.number = number;
    this.machine = new FetchSession((of) => recheck(context, of));
  }
}

/** The partition fences each read itself. This covers the time from a read to the response. */
function recheck(context: RequestContext, { topic, id, leaderEpoch }: FetchPartition): Fault | null {
  const epoch = leaderEpoch === undefined || id === undefined ? undefined : context.metadata.cluster.epochOf(id);
  return context.denyRead?.(topic) ?? epochRefusal(leaderEpoch, epoch);
}

type Read = Extract<FetchEffect<ArenaRef>, { readonly type: 'read' }>;
type Watch = Extract<FetchEffect<ArenaRef>, { readonly type: 'watch' }>;

export class Fetches {
  readonly #context: RequestContext;
  /** Reads delayed until the client consumes earlier responses. */
  readonly #readsWaiting: { readonly session: OpenSession; readonly read: Read }[] = [];
  /** Bytes reserved for in-flight reads, plus records that are not yet part of a response. */
  #bytesHeld = 0;
  /** Partitions that returned records, and have more, since the output queue was last empty. By id. */
  readonly #pendingHints = new NumberMap<FetchPartition>();
  readonly #sessions = new Map<number, OpenSession>();
  #lastSession = 0;
  #token = 0;

  constructor(context: RequestContext) {
    this.#context = context;
  }

  get idle(): boolean {
    return this.#sessions.size === 0;
  }

  start(request: RequestOf<'fetch'>, done: Done): void {
    const session = this.#session(request);
    if (!(session instanceof OpenSession)) return void refuse(done, session);
    session.reservedBytes += request.add.length * FETCH_PARTITION_BYTES;
    if (request.close === true) {
      this.#close(session);
      done({ call: 'fetch', session: session.number, parts: [] }, NO_HOLDS);
      return;
    }
    this.#context.actor.asks.regularTargets = session.machine.size;
    const token = ++this.#token;
    const until = this.#context.monotonic() + request.waitMs;
    const alarm = this.#context.actor.alarm(until, () => this.#step(session, () => session.machine.expire(token)));
    session.waiting.set(token, { done, alarm });
    this.#step(session, () => {
      const rightsVersion = this.#context.security.version;
      if (rightsVersion !== session.rightsVersion) session.machine.recheckWatched();
      session.rightsVersion = rightsVersion;
      if (session.isNearby) this.#leaveLaggingFollowers(session);
      if (session.machine.fetch(token, request)) return;
      this.#context.actor.forget(alarm);
      session.waiting.take(token);
      refuse(done, fault('TOO_MANY_REQUESTS', `fetch session ${session.number} already has two pending fetches`));
    });
  }

  #leaveLaggingFollowers(session: OpenSession): void {
    const { version } = this.#context.metadata.cluster.info;
    if (version !== session.clusterVersion)
      session.machine.rereadWatched((of) => of.atFollower && !this.#readsFollower(session, of));
    session.clusterVersion = version;
  }

  /** Completes pending fetches with the data read so far and closes all sessions. */
  closeAll(): void {
    for (const session of this.#sessions.values()) this.#close(session);
  }

  /** Finds or creates the session, and reserves the budget for what the request adds to it. */
  #session(request: RequestOf<'fetch'>): OpenSession | Fault {
    const session = this.#sessions.get(request.session);
    if (session === undefined && request.session !== 0)
      return fault('INVALID_REQUEST', `session: there is no session ${request.session}`);
    if ((session?.machine.size ?? 0) + request.add.length - request.drop.length > PARTITIONS_PER_REQUEST_MAX)
      return fault('INVALID_REQUEST', `add: a session can hold at most ${PARTITIONS_PER_REQUEST_MAX} partitions`);
    if (session !== undefined) return this.#reserveBudget(request) ?? session;
    if (this.#sessions.size >= FETCH_SESSIONS_MAX)
      return fault('TOO_MANY_REQUESTS', `this connection has ${FETCH_SESSIONS_MAX} fetch sessions; close one`);
    const { filter = '', rack } = request;
    const compiled = compileFilter(filter);
    if (!compiled.ok) return compiled.fault;
    const refusal = this.#reserveBudget(request);
    if (refusal !== null) return refusal;
    const opened = new OpenSession(++this.#lastSession, this.#context);
    if (filter !== '') opened.filter = new FetchFilter(this.#context, filter, compiled.value.readsValue === true);
    opened.reservedBytes = filterBytes(filter);
    opened.flushed = request.flushed === true;
    opened.isNearby = rack !== undefined && rack === this.#context.metadata.cluster.nodes.get(this.#context.node)?.rack;
    this.#sessions.set(opened.number, opened);
    return opened;
  }

  #reserveBudget({ add, session, filter = '' }: RequestOf<'fetch'>): Fault | null {
    const { memory, allowance } = this.#context;
    const bytes = add.length * FETCH_PARTITION_BYTES + (session === 0 ? filterBytes(filter) : 0);
    if (bytes === 0 || memory.take(bytes, allowance?.())) return null;
    return memory.refusal(`${add.length} more partitions in fetch sessions`);
  }

  /** Releases the budget reserved for duplicate, dropped or failed partitions. */
  #releaseBudget(session: OpenSession): void {
    const bytes = session.machine.wanted * FETCH_PARTITION_BYTES + filterBytes(session.filter?.expression);
    if (bytes >= session.reservedBytes) return;
    this.#context.memory.release(session.reservedBytes - bytes);
    session.reservedBytes = bytes;
  }

  /** Discards all sessions without responding, and releases their budget. */
  forfeit(): void {
    for (const session of this.#sessions.values()) this.#context.memory.release(session.reservedBytes);
    this.#sessions.clear();
  }

  #close(session: OpenSession): void {
    this.#sessions.delete(session.number);
    session.filter = null;
    this.#step(session, () => session.machine.close());
  }

  /** Applies an input to the state machine and runs its effects. Reentrant calls only queue their effects. */
  #step(session: OpenSession, input: () => void): void {
    input();
    if (session.busy) return;
    session.busy = true;
    const effects = session.machine.effects;
    for (let next = 0; next < effects.length; next++) {
      const effect = effects[next];
      assert(effect !== undefined, 'the effect list must have no holes');
      this.#perform(session, effect);
    }
    effects.length = 0;
    session.busy = false;
    this.#releaseBudget(session);
  }

  #perform(session: OpenSession, effect: FetchEffect<ArenaRef>): void {
    switch (effect.type) {
      case 'locate':
        this.#locate(session, effect.of);
        break;
      case 'read':
        this.#readsWaiting.push({ session, read: effect });
        this.readOn();
        break;
      case 'timeRemoteReads':
        this.#after(REMOTE_WAIT_MS, session, () => session.machine.leaveRemoteReads(effect.token));
        break;
      case 'watch':
        this.#watch(session, effect);
        break;
      case 'unwatch':
        this.#unwatch(effect.of);
        break;
      case 'release':
        effect.hold.release();
        break;
      case 'answer':
        this.#respond(session, effect);
        break;
      default:
        unreachable(effect);
    }
  }

  #after(ms: number, session: OpenSession, input: () => void): void {
    this.#context.actor.alarm(this.#context.monotonic() + ms, () => {
      if (this.#sessions.get(session.number) === session) this.#step(session, input);
    });
  }

  #locate(session: OpenSession, of: FetchPartition): void {
    locateReadable(this.#context, of, (where) => {
      this.#step(session, () => {
        const denied = where.ok && this.#context.denyRead?.(of.topic);
        if (denied) session.machine.failed(of, denied);
        else if (where.ok) session.machine.located(of, where.value);
        else session.machine.failed(of, where.fault);
      });
    });
  }

  /** Called after a socket write: sends read-ahead hints and resumes delayed reads. */
  written(): void {
    if (this.#pendingHints.size > 0 && this.#context.unsentBytes() === 0) {
      for (const of of this.#pendingHints.values())
        this.#context.actor.tell<PartitionRequest>(this.#address(of), TAKEN);
      this.#pendingHints.clear();
    }
    this.readOn();
  }

  /**
   * Starts queued reads, in order, up to the response memory limit. At the limit, fetches respond early with partial
   * data; otherwise they could each hold memory while waiting for the others to free it.
   */
  readOn(): void {
    for (let first = this.#readsWaiting[0]; first !== undefined; first = this.#readsWaiting[0]) {
      const bytes = this.#bytesHeld + this.#context.unsentBytes();
      if (bytes > 0 && bytes + first.read.bytesMax > UNSENT_BYTES_MAX) break;
      this.#readsWaiting.shift();
      this.#read(first.session, first.read);
    }
    if (this.#readsWaiting.length > 0) this.#respondEarly();
  }

  #respondEarly(): void {
    for (const waiting of [...this.#readsWaiting]) {
      this.#step(waiting.session, () => {
        const at = this.#readsWaiting.indexOf(waiting);
        if (at >= 0 && waiting.session.machine.deferRead(waiting.read.of)) this.#readsWaiting.splice(at, 1);
      });
    }
  }

  #read(session: OpenSession, effect: Read, follower = this.#readsFollower(session, effect.of)): void {
    const { of, offset, bytesMax, uncommitted, localOnly } = effect;
    of.atFollower = follower;
    const principal = of.topic === OFFSETS_TOPIC.id ? this.#context.principal?.() : undefined;
    // A remote read may hang, and returns only one block of its object.
    const heldBytes = of.isRemote ? 0 : bytesMax;
    this.#bytesHeld += heldBytes;
    const { flushed } = session;
    const { leaderEpoch } = of;
    const read = { type: 'read', offset, bytesMax, uncommitted, flushed, follower, leaderEpoch, localOnly } as const;
    this.#context.actor.ask<PartitionRequest, Records>(
      this.#address(of),
      principal === undefined ? read : { ...read, principal },
      filtering(session.filter, (response) => {
        this.#bytesHeld -= heldBytes;
        // The leader has the last word on errors, and only it knows whether a new position is beyond the end.
        if (follower && session.isNearby && (response.type === 'refused' || (!of.hasOffsets && offset > response.end)))
          return this.#read(session, effect, false);
        this.#step(session, () => {
          const denied = this.#context.denyRead?.(of.topic);
          if (response.type === 'refused') this.#readRefused(session, of, response);
          else if (denied) {
            response.arenaRef?.release();
            session.machine.failed(of, denied);
          } else if (session.machine.records(of, response, response.arenaRef)) {
            this.#bytesHeld += response.bytes.length;
            if (response.next < response.end) this.#queueHint(of);
          }
        });
        this.readOn();
      }),
      this.#context.monotonic() + RESPONSE_MS_MAX,
    );
  }

  /**
   * Some clients discard a whole response or back off if one partition has an error. So while a session has other topics,
   * it repeats a failed remote read itself. The node's status and an alert report the failure.
   */
  #readRefused(session: OpenSession, of: FetchPartition, { fault: cause, isInTier }: Refused): void {
    const { machine } = session;
    if (isInTier) machine.needsRemoteRead(of);
    else if (of.isRemote && STORE_FAULTS.includes(cause.code) && machine.hasOtherTopicThan(of))
      this.#after(REMOTE_RETRY_MS, session, () => machine.needsRemoteRead(of));
    else machine.failed(of, cause);
  }

  #queueHint(of: FetchPartition): void {
    if (of.id !== undefined && this.#pendingHints.size < HINTS_MAX) this.#pendingHints.set(of.id, of);
  }

  #watch(session: OpenSession, { of, offset, uncommitted, end }: Watch): void {
    const { leaderEpoch } = of;
    // A nearby client waits where it has read, since the follower may have refused it.
    of.atFollower = this.#readsFollower(session, of) && (of.atFollower || !session.isNearby);
    const { flushed } = session;
    const watch = { type: 'watch', offset, uncommitted, flushed, follower: of.atFollower, leaderEpoch } as const;
    of.watch = this.#context.actor.ask<PartitionRequest, Ready>(
      this.#address(of),
      end === undefined ? watch : { ...watch, end },
      (response) => {
        of.watch = undefined;
        const batchBytes = response.type === 'ready' ? response.batchBytes : undefined;
        // If the partition terminated or its leader changed, read again: that either finds it or returns the error.
        if (
          response.type === 'ready' ||
          (session.isNearby && of.atFollower) ||
          response.fault.code === 'UNAVAILABLE' ||
          (response.fault.code === 'NOT_LEADER' && !this.#context.redirects)
        )
          this.#step(session, () => session.machine.ready(of, batchBytes));
        else this.#step(session, () => session.machine.failed(of, response.fault));
      },
      Number.POSITIVE_INFINITY,
    );
  }

  #unwatch(of: FetchPartition): void {
    const number = of.watch;
    if (number === undefined) return;
    of.watch = undefined;
    this.#context.actor.forget(number);
    this.#context.actor.tell<PartitionRequest>(this.#address(of), { type: 'unwatch', request: number });
  }

  #respond(session: OpenSession, effect: Extract<FetchEffect<ArenaRef>, { readonly type: 'answer' }>): void {
    const waiting = session.waiting.take(effect.token);
    assert(waiting !== undefined, 'a fetch must get exactly one response');
    this.#context.actor.forget(waiting.alarm);
    this.#bytesHeld -= effect.heldBytes;
    this.#reportPolls(session);
    waiting.done({ call: 'fetch', session: session.number, parts: effect.parts }, effect.holds);
  }

  #reportPolls(session: OpenSession): void {
    const now = this.#context.monotonic();
    if (now - session.polledAt < POLL_REPORT_MS) return;
    session.polledAt = now;
    for (const { id, topic } of session.machine.partitions) if (id !== undefined) this.#context.polls?.(topic);
  }

  /** A protocol that redirects has already checked that the client may read this node's replica. */
  #readsFollower({ isNearby }: OpenSession, { id, topic }: FetchPartition): boolean {
    const { redirects, metadata, node } = this.#context;
    if (!(redirects || isNearby) || topic === OFFSETS_TOPIC.id || id === undefined || metadata.leads(id)) return false;
    return redirects === true || metadata.cluster.groupOf(id)?.inSync.includes(node) === true;
  }

  #address(of: FetchPartition) {
    assert(of.id !== undefined, 'the partition id must be resolved before use');
    return of.atFollower ? partitionAddress(this.#context.node, of.id) : leaderOfReadable(this.#context, of, of.id);
  }
}
