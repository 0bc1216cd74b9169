/** Implements `Asker` for one incarnation of an actor. */

import { assert } from '../../src/base/assert.ts';
import { NumberMap } from '../../src/base/number-map.ts';
import type { HeapBudget } from '../../src/model/budgets/heap-account.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { Address, ArenaRef, Down, Message, Timer } from '../actor.ts';
import { type Answer, type Continuation, downFault, lateFault, type OpenAsks, type Refused } from '../ask.ts';
import type { KernelContext, KernelRouter } from './host.ts';

/** What an idle target costs while it stays watched, here and in the target's list of watchers. */
export const IDLE_WATCH_BYTES = 384;
/** Up to this many idle targets stay watched, to avoid a watch and an unwatch for every request. */
const IDLE_TARGETS_MAX = 1_024;
/** This many are kept without charging the budget. */
const FREE_TARGETS = 8;
/** After this many targets could not be kept, the kept ones are dropped, in case the client has moved on from them. */
const MISSES_MAX = 16 * IDLE_TARGETS_MAX;
const NEVER = Number.POSITIVE_INFINITY;

interface Held {
  readonly to: Address;
  readonly message: Message;
  /** 0 for a one-way message. */
  readonly request: number;
  readonly left: (() => void) | undefined;
}

interface Target {
  /** The incarnation that is watched. */
  address: Address;
  /** Messages that wait for room in the target's mailbox, in order. */
  readonly held: Held[];
  isWatched: boolean;
  /** Whether the target stays watched while it is idle. */
  isKept: boolean;
  /** The number of pending requests and held one-way messages. */
  open: number;
}

interface Open {
  /** Null for an alarm, and for a request that waits for its retry. */
  target: Target | null;
  /** When the request times out, the alarm fires or the retry starts, in monotonic ms. */
  dueAt: number;
  readonly settle: (answer: Answer) => void;
  readonly retry: Retry | undefined;
}

interface Retry {
  readonly to: Address | (() => Address);
  readonly message: Message;
  readonly deadline: number;
  readonly afterMs: number;
}

/**
 * An actor's pending requests and alarms, and the targets that they concern.
 *
 * A request is *held* while its target's mailbox is full, then *sent*, and then ends with its reply, its deadline or the
 * target's `down`. With a retry, a retryable refusal makes it *wait* without a target, and then start again under its number.
 * Every end passes through {@link Asks.answered}, which removes the request before it calls back. These always hold:
 *
 * - A request is called back at most once, apart from replies that continue, and never after it was forgotten.
 * - Messages reach a target in the order of their calls: while one is held, later ones are held behind it.
 * - A target's `open` counts its requests and held one-way messages. A target without any is kept, within a limit, or dropped.
 * - The timer is due no later than the earliest request or alarm. It may be early, because it is not moved when one ends.
 */
export class Asks implements OpenAsks {
  budget: HeapBudget | undefined;
  regularTargets = 0;
  readonly #context: KernelContext;
  readonly #router: KernelRouter;
  readonly #targets = new Map<string, Target>();
  readonly #open = new NumberMap<Open>();
  #idleTargets = 0;
  #keptTargets = 0;
  #misses = 0;
  #timer: Timer | null = null;
  #timerAt = NEVER;

  constructor(context: KernelContext, router: KernelRouter) {
    this.#context = context;
    this.#router = router;
  }

  get idle(): boolean {
    return this.#open.size === 0 && this.#idleTargets === this.#targets.size;
  }

  ask(to: Retry['to'], message: Message, settle: Open['settle'], deadline: number, retryMs?: number): number {
    const request = ++this.#context.lastRequest;
    const retry = retryMs === undefined ? undefined : { to, message, deadline, afterMs: retryMs };
    assert(
      retry === undefined || message.arenaRef === undefined,
      'a request with an arena reference cannot be repeated',
    );
    const open: Open = { target: null, dueAt: deadline, settle, retry };
    this.#open.set(request, open);
    this.#send(request, open, to, message);
    return request;
  }

  tell(to: Address, message: Message, left?: () => void): void {
    this.#post(this.#enter(to), to, message, 0, left);
  }

  alarm(at: number, run: () => void): number {
    this.#open.set(++this.#context.lastRequest, { target: null, dueAt: at, settle: run, retry: undefined });
    this.#wakeBy(at);
    return this.#context.lastRequest;
  }

  /** Returns the callback, or undefined if the request has ended already. */
  forget(request: number): Open['settle'] | undefined {
    const open = this.#open.take(request);
    if (open?.target) {
      dropHeld(open.target, request);
      this.#leave(open.target);
    }
    return open?.settle;
  }

  fail(request: number, why: Fault): void {
    this.forget(request)?.(refused(request, why));
  }

  /** Completes or repeats a request. Returns false if it has ended already. */
  answered(answer: Answer): boolean {
    const open = this.#open.get(answer.request);
    if (open === undefined) return false;
    if (!answer.continues) {
      if (open.target !== null) this.#leave(open.target);
      if (open.retry !== undefined && this.#awaitRetry(open, open.retry, answer)) return true;
      this.#open.take(answer.request);
    }
    open.settle(answer);
    return true;
  }

  /** Ends the watch at once, so that a request that the actor makes on `down` gets a new one. Returns what refuses the earlier requests. */
  down(message: Down): Continuation | null {
    const target = this.#targets.get(message.address.name);
    if (target === undefined || !target.isWatched) return null;
    target.isWatched = false;
    const dropped = target.held.splice(0);
    const asked = this.#openWhere((open) => open.target === target);
    for (const { message: lost, request } of dropped) {
      lost.arenaRef?.release();
      if (request === 0) this.#leave(target);
    }
    return continuation(() => {
      for (const request of asked) this.answered(refused(request, downFault(message)));
      for (const { left } of dropped) left?.();
      // Most names never return, such as that of a deleted partition.
      if (target.open === 0 && this.#targets.get(message.address.name) === target) this.#dropKept(target);
    });
  }

  isWatching(name: string): boolean {
    return this.#targets.get(name)?.isWatched === true;
  }

  watchHeld(): void {
    for (const target of this.#targets.values()) if (target.held.length > 0) this.#watch(target);
  }

  rest(): void {
    assert(this.idle, 'an actor rests only without pending requests');
    this.#timer?.cancel();
    this.#context.dropAsks();
  }

  /** Unwatches the idle targets, and returns all of the budget. */
  dropIdle(): void {
    this.budget?.release(Math.max(0, this.#keptTargets - FREE_TARGETS) * IDLE_WATCH_BYTES);
    this.#keptTargets = 0;
    this.#idleTargets = 0;
    this.#misses = 0;
    for (const target of this.#targets.values()) {
      target.isKept = false;
      if (target.open === 0) this.#drop(target);
    }
  }

  checkInvariants(): void {
    const targets = [...this.#targets.values()];
    const oneWay = targets.flatMap(({ held }) => held).filter(({ request }) => request === 0);
    const asked = this.#open.values().filter(({ target }) => target !== null);
    assert(
      targets.reduce((sum, { open }) => sum + open, 0) === asked.length + oneWay.length,
      'the targets count every request and held one-way message',
    );
    assert(this.#idleTargets === targets.filter(({ open }) => open === 0).length, 'the idle targets are counted');
    assert(this.#keptTargets === targets.filter(({ isKept }) => isKept).length, 'the kept targets are counted');
    assert(
      this.#open.values().every(({ dueAt }) => dueAt >= this.#timerAt),
      'the timer is due by the earliest deadline',
    );
  }

  // ---- sending

  #send(request: number, open: Open, to: Retry['to'], message: Message): void {
    const address = typeof to === 'function' ? to() : to;
    // A copy would slow every request. It is needed only for a message that has been sent before.
    const numbered: Message & { request?: number } = 'request' in message ? { ...(message as Message) } : message;
    numbered.request = request;
    open.target = this.#enter(address);
    this.#wakeBy(open.dueAt);
    if (open.target.address.incarnation !== address.incarnation && !open.target.isWatched)
      open.target.address = address;
    this.#watch(open.target);
    this.#post(open.target, address, numbered, request, undefined);
  }

  #post(target: Target, given: Address, message: Message, request: number, left: Held['left']): void {
    const to = given.incarnation === target.address.incarnation ? target.address : given;
    if (target.held.length === 0 && this.#context.call(to, message) === 'sent') {
      if (request === 0) this.#leave(target);
      left?.();
    } else if (target.held.push({ to, message, request, left }) === 1) this.#awaitRoom(target);
  }

  #awaitRoom(target: Target): void {
    this.#context.whenWritable(target.address, new HasRoom(target.address, () => this.#flush(target)));
  }

  #flush(target: Target): void {
    let count = 0;
    for (const { to, message, request } of target.held) {
      if (this.#context.send(to, message) === 'full') break;
      count++;
      if (request === 0) this.#leave(target);
    }
    const sent = target.held.splice(0, count);
    if (target.held.length > 0) this.#awaitRoom(target);
    for (const { left } of sent) left?.();
  }

  // ---- deadlines and retries

  #awaitRetry(open: Open, { deadline, afterMs }: Retry, answer: Answer): boolean {
    const retryAt = this.#context.monotonic() + afterMs;
    if (answer.type !== 'refused' || !(answer as Refused).fault.retryable || retryAt >= deadline) return false;
    open.target = null;
    open.dueAt = retryAt;
    this.#wakeBy(retryAt);
    return true;
  }

  #wakeBy(at: number): void {
    if (at >= this.#timerAt) return;
    this.#timer?.cancel();
    this.#timerAt = at;
    // Round up: a tiny fraction may not advance the clock, and the timer would then fire early forever.
    const waitMs = Math.max(1, Math.ceil(at - this.#context.monotonic()));
    this.#timer = this.#context.after(waitMs, () => this.#tick());
  }

  #tick(): void {
    const now = this.#context.monotonic();
    this.#timer?.cancel();
    this.#timerAt = NEVER;
    this.#wakeBy(this.#open.values().reduce((next, { dueAt }) => (dueAt > now ? Math.min(next, dueAt) : next), NEVER));
    for (const request of this.#openWhere(({ dueAt }) => dueAt <= now)) this.#expire(request);
  }

  #expire(request: number): void {
    const open = this.#open.get(request);
    if (open === undefined) return;
    const { target, retry } = open;
    if (target === null && retry !== undefined) {
      open.dueAt = retry.deadline;
      this.#send(request, open, retry.to, retry.message);
    } else this.fail(request, lateFault(target === null || !dropHeld(target, request), target?.address.name ?? ''));
  }

  /** The numbers of the matching requests and alarms, oldest first. */
  #openWhere(matches: (open: Open) => boolean): number[] {
    return this.#open.keys().filter((request) => matches(this.#open.get(request) as Open));
  }

  // ---- targets

  #enter(address: Address): Target {
    let target = this.#targets.get(address.name);
    if (target === undefined) {
      target = { address: this.#router.bind(address), held: [], isWatched: false, isKept: false, open: 0 };
      this.#targets.set(address.name, target);
    } else if (target.open === 0) this.#idleTargets--;
    target.open++;
    return target;
  }

  #watch(target: Target): void {
    if (!target.isWatched) this.#router.watch(this.#context, target.address);
    target.isWatched = true;
  }

  #leave(target: Target): void {
    if (--target.open > 0) return;
    target.isKept ||= this.#reserve();
    if (target.isKept) this.#idleTargets++;
    else {
      this.#drop(target);
      if (++this.#misses >= MISSES_MAX) this.dropIdle();
    }
  }

  #reserve(): boolean {
    if (this.#keptTargets >= IDLE_TARGETS_MAX + this.regularTargets) return false;
    if (this.#keptTargets >= FREE_TARGETS && this.budget?.take(IDLE_WATCH_BYTES) === false) return false;
    this.#keptTargets++;
    return true;
  }

  #dropKept(target: Target): void {
    if (this.#keptTargets-- > FREE_TARGETS) this.budget?.release(IDLE_WATCH_BYTES);
    this.#idleTargets--;
    this.#drop(target);
  }

  /** A watch that the actor has asked for itself stays. */
  #drop({ address: { name }, isWatched }: Target): void {
    if (isWatched && this.#context.watches?.get(name)?.isExplicit === false) this.#router.unwatch(this.#context, name);
    this.#targets.delete(name);
  }
}

/** Reaches the actor as a message from the target, like everything else that concerns a request to it. */
export class HasRoom implements Continuation {
  readonly type = 'resume';
  readonly target: Address;
  readonly run: () => void;

  constructor(target: Address, run: () => void) {
    this.target = target;
    this.run = run;
  }
}

/** A reply, as its actor gets it. The request ends only in `run`, so the actor can still forget it until then. */
export class Answered implements Continuation {
  readonly type = 'resume';
  readonly answer: Answer;
  readonly #asks: Asks | null;

  constructor(answer: Answer, asks: Asks | null) {
    this.answer = answer;
    this.#asks = asks;
  }

  get arenaRef(): ArenaRef | undefined {
    return this.answer.arenaRef;
  }

  run(): void {
    if (!this.#asks?.answered(this.answer)) this.arenaRef?.release();
  }
}

const continuation = (run: () => void): Continuation => ({ type: 'resume', run });
const refused = (request: number, why: Fault): Refused => ({ type: 'refused', request, fault: why });

/** Removes an unsent request from the queue and releases its arena reference. Returns false if it was already sent. */
function dropHeld({ held }: Target, request: number): boolean {
  const at = held.findIndex((one) => one.request === request);
  if (at >= 0) held.splice(at, 1)[0]?.message.arenaRef?.release();
  return at >= 0;
}
