/** Serves the queues that changed during a turn: ends leases, delivers, expires, dead-letters, and sets their timers. */
import type { Timer } from '../../runtime/actor.ts';
import { declarersOf } from '../../src/core/access/indirect.ts';
import { deferWaiting, releaseDue, unshelve } from '../../src/core/delivery/deferring.ts';
import { Dispatch } from '../../src/core/delivery/dispatch.ts';
import type { Queue } from '../../src/core/delivery/queue.ts';
import { shelveStalled, tendShelves } from '../../src/core/delivery/shelving.ts';
import { PAUSE_MS } from '../../src/core/delivery/suspects.ts';
import type { Slot } from '../../src/core/delivery/window.ts';
import { APP_DOCUMENTS } from '../../src/model/budgets/app.ts';
import type { Engine } from './engine.ts';
import { JobKeeper } from './messages/job-keeper.ts';

const DEAD_LETTER_RETRY_MS = 20;
/** How often a queue with parked messages looks for a change of rights. */
const RIGHTS_POLL_MS = 1_000;
/** Timers stop while the machine sleeps, so long ones are checked against the clock now and then. */
const TIMER_MS_MAX = 60_000;
/** Each queue may trim half of what the others have left of this in a turn, and a few messages in any case. */
const TRIMMED_PER_TURN = 12_000;
const TRIMMED_MIN = 32;
/** More dead letters would hold back routing, which waits for the same log and has to route them too. */
const MOVES_PER_COMMIT = 128;
/** The result of a job counts as this much of a move, because nothing routes it. */
const RESULT_SHARE = 0.25;
const QUEUES_PER_STEP = 1_000;
const TIMER_BYTES = 700;
/** No event tells a queue that memory allows a larger window again. */
const MEMORY_POLL_MS = 1_000;
const NEVER = Number.POSITIVE_INFINITY;

export class Dispatcher {
  readonly #engine: Engine;
  readonly #keeper: JobKeeper;
  readonly #timers = new Map<Queue, { readonly at: number; readonly timer: Timer }>();

  /** What the refusal of each queue's parked dead letters depended on. */
  readonly #refusedUnder = new WeakMap<Queue, string>();
  readonly #steps = { left: 0 };
  #trimmed = 0;
  #moves = 0;
  /** The queues whose dead letters wait for a commit. */
  readonly #pausedMoves = new Set<Queue>();

  constructor(engine: Engine) {
    this.#engine = engine;
    this.#keeper = new JobKeeper(engine);
  }

  /** Whether so many queues have changed that {@link runInSteps} should serve them. */
  get needsSteps(): boolean {
    return this.#engine.touched.size > QUEUES_PER_STEP;
  }

  run(): void {
    if (this.#engine.touched.size > 0) for (const queue of this.#begin()) this.#visit(queue);
  }

  *runInSteps(): Generator<void> {
    let visited = 0;
    for (const queue of this.#begin()) {
      this.#visit(queue);
      if (++visited % QUEUES_PER_STEP === 0) yield;
    }
  }

  #begin(): ReadonlySet<Queue> {
    const { touched } = this.#engine;
    if (this.#moves < MOVES_PER_COMMIT && this.#engine.mover.state.bytes === 0) this.#moves = 0;
    this.#engine.touched = new Set();
    this.#trimmed = 0;
    return touched;
  }

  #visit(queue: Queue): void {
    this.#engine.hidden.tend(queue);
    if (queue.kept) return void this.#engine.state.recharge(queue);
    if (this.#engine.state.has(queue) && !queue.isDormant) this.#serve(queue);
    else {
      this.#cancelTimer(queue);
      this.#engine.turns.leave(queue);
      if (queue.settings.jobs) this.#engine.jobs?.deleted(queue);
    }
    this.#keeper.tend(queue);
  }

  #serve(queue: Queue): void {
    const { init, state } = this.#engine;
    const { window } = queue;
    // A consumer may propose a record, whose checkpoint must include this queue.
    if (!queue.transient) state.changedQueues.add(queue);
    queue.endDue();
    for (const consumer of queue.consumers) {
      const denied = consumer.denial?.();
      if (denied) consumer.cancelled(denied);
    }
    let wakeAt = releaseDue(queue, this.#engine);
    let passed: ReadonlySet<Slot> | null = null;
    // A request that does not wait must find the messages whose turn has come.
    if (window.shelves?.due.size || window.keyLimit?.due.size) {
      tendShelves(queue, this.#engine);
    }
    if (queue.consumers.length > 0 && !queue.isTrimming) {
      const dispatch = new Dispatch(queue, this.#engine);
      const end = dispatch.run();
      if (end !== 'drained' && (queue.ready > 0 || !window.backlog.indexed)) init.recordCache.keepTail();
      if (end === 'yield') queue.wake();
      else if (end === 'throttled') wakeAt = Math.min(wakeAt, Math.ceil(queue.resumesAt));
      else if (end === 'drained' && window.size > 0 && this.#engine.isOverdrawn) {
        wakeAt = Math.min(wakeAt, this.#engine.now + MEMORY_POLL_MS);
        init.queueBudget.refusal('QUEUE_FULL', 'more unacknowledged messages');
      }
      if (!state.has(queue)) return;
      if (dispatch.busy !== null) wakeAt = Math.min(wakeAt, this.#engine.now + PAUSE_MS);
      if (dispatch.wanted !== null) unshelve(queue, dispatch.wanted.shelf, dispatch.wanted.count, this.#engine);
      if (dispatch.hidden !== null) this.#engine.hidden.hide(queue, dispatch.hidden.log, dispatch.hidden.before);
      if (dispatch.stalled !== null) shelveStalled(queue, dispatch.stalled, this.#engine);
      passed = dispatch.passed;
    }
    const size = window.size;
    deferWaiting(queue, passed, this.#engine);
    wakeAt = Math.min(wakeAt, this.#trim(queue));
    tendShelves(queue, this.#engine);
    if (queue.settings.jobs) wakeAt = Math.min(wakeAt, this.#engine.jobs?.tend(queue) ?? NEVER);
    wakeAt = Math.min(wakeAt, this.#moveDead(queue), window.nextDeadline);
    if (window.counts.parked > 0 && queue.settings.deadLetterTopic !== '')
      wakeAt = Math.min(wakeAt, this.#retryRefused(queue));
    if (window.size < size) queue.wake();
    if (!queue.transient && (queue.changed || window.hasChanges)) state.changedQueues.add(queue);
    else state.changedQueues.delete(queue);
    this.#engine.checkpoints.noteChanges(queue);
    if (queue.consumers.length === 0) window.shrink();
    this.#engine.turns.served(queue);
    state.recharge(queue);
    if (wakeAt - this.#steppedMs < (this.#timers.get(queue)?.at ?? NEVER)) this.#setTimer(queue, wakeAt);
    if (queue.remains !== undefined && !queue.owesDeadLetters) this.#engine.delete(queue);
  }

  /** Returns when to trim again. */
  #trim(queue: Queue): number {
    if (!this.#engine.turns.mayTrim(queue)) {
      queue.deferTrim();
      return NEVER;
    }
    const allowed = Math.max(TRIMMED_MIN, (TRIMMED_PER_TURN - this.#trimmed) >> 1);
    this.#steps.left = allowed;
    const next = queue.trimHead(this.#steps);
    this.#trimmed += allowed - this.#steps.left;
    return next;
  }

  /** Tries the parked dead letters again after a change of the rules, the user, a topic, an app or a plugin. Returns when to look next. */
  #retryRefused(queue: Queue): number {
    const { now, deadLetters } = this.#engine;
    deadLetters.retryCreation(queue);
    const conditions = this.#conditionsOf(queue);
    if (this.#refusedUnder.get(queue) === conditions) return now + RIGHTS_POLL_MS;
    this.#refusedUnder.set(queue, conditions);
    queue.retryRefused();
    return now;
  }

  #conditionsOf(queue: Queue): string {
    const { security, deadLetters, topicsVersion, client, guard } = this.#engine;
    const runAs = deadLetters.runAsOf(queue);
    // A ban can end without a change of the rules.
    const revoked = runAs && declarersOf(runAs).map((user) => security.revoked(user));
    const target = queue.settings.deadLetterTopic;
    const versions = [security.version, topicsVersion, client.metadata.documents.version(APP_DOCUMENTS)];
    return JSON.stringify([
      versions,
      runAs,
      revoked,
      target,
      queue.traits.deadLetterConditions,
      guard.interceptors,
      guard.guarding,
    ]);
  }

  /** Returns when to try again. */
  #moveDead(queue: Queue): number {
    const { reader, deadLetters, now } = this.#engine;
    // They would overtake the shelved ones, or fill the window if they are refused.
    if (this.#engine.waitsToShelve(queue)) return NEVER;
    for (const slot of queue.window.dead) {
      if (this.#moves >= MOVES_PER_COMMIT) {
        this.#pausedMoves.add(queue);
        break;
      }
      if (!this.#engine.hasRoomForMoves) return now + DEAD_LETTER_RETRY_MS;
      const message = reader.lookup(slot.entry.log, slot.entry.logOffset, queue);
      if (typeof message === 'string') break;
      const { error, history, report, deliveries: deliveryCount } = slot;
      const reason = slot.reason || 'rejected';
      if ('next' in message && message.isKept && reason !== 'completed' && reason !== 'cancelled') {
        this.#engine.hidden.hide(queue, slot.entry.log, message.next);
        break;
      }
      const outcome =
        'next' in message
          ? 'discarded'
          : deadLetters.write(queue, { message, reason, error, history, report, deliveryCount });
      if (outcome === 'later') return now + DEAD_LETTER_RETRY_MS;
      if (outcome === 'moved') this.#moves += reason === 'completed' ? RESULT_SHARE : 1;
      if (this.#moves >= MOVES_PER_COMMIT) this.#engine.whenLogged(() => this.#resumeMoves());
      if (outcome === 'refused' && queue.window.counts.parked === 0)
        this.#refusedUnder.set(queue, this.#conditionsOf(queue));
      if (outcome !== 'refused' && queue.settings.jobs && !('next' in message))
        this.#engine.jobs?.ended(queue, message, null);
      if (outcome === 'refused') queue.window.transition(slot, 'parked');
      else if (reason === 'completed') queue.window.finish(slot);
      else queue.finish(slot, outcome === 'moved' && reason !== 'cancelled' ? 'deadLettered' : 'dropped');
      queue.wake();
    }
    return NEVER;
  }

  /** The queue that was first goes last. */
  #resumeMoves(): void {
    const [first, ...others] = this.#pausedMoves;
    this.#moves = 0;
    this.#pausedMoves.clear();
    for (const queue of [...others, first]) queue?.wake();
  }

  /** The timers' times leave this out, so that they can be compared across a step of the clock. */
  get #steppedMs(): number {
    return this.#engine.client.context.time.steppedMs;
  }

  #setTimer(queue: Queue, at: number): void {
    this.#cancelTimer(queue);
    const timer = this.#engine.client.after(Math.min(TIMER_MS_MAX, Math.max(1, at - this.#engine.now)), () => {
      this.#cancelTimer(queue);
      queue.wake();
    });
    this.#timers.set(queue, { at: at - this.#steppedMs, timer });
    this.#engine.state.charge(TIMER_BYTES);
  }

  #cancelTimer(queue: Queue): void {
    this.#timers.get(queue)?.timer.cancel();
    if (this.#timers.delete(queue)) this.#engine.state.charge(-TIMER_BYTES);
  }
}
