/**
 * A cell holds the state of an actor that survives restarts (name, mailbox, children, watchers) and applies
 * supervision. A crash discards the queued messages. Later messages wait for the next incarnation, which starts after
 * the previous one's resources have been released (`settling`) and the backoff has passed (`resting`).
 *
 *     fresh ─▶ running ─▶ settling ─▶ resting ─▶ fresh …
 *                             └────▶ gone
 */

import { assert, FatalError } from '../../src/base/assert.ts';
import type { Actor, ActorSummary, ActorVisitor, Address, Down, Drain, Kind, Message } from '../actor.ts';
import { asKernelRef } from '../memory/arena-ref.ts';
import type { TimerHandle } from '../ports.ts';
import { ActorContext } from './context.ts';
import type { Host, KernelCell, KernelContext } from './host.ts';
import { LocalAddress } from './local-address.ts';
import { Mailbox } from './mailbox.ts';
import type { ResourceCounts } from './resource-tracker.ts';
import { CrashHistory } from './supervision.ts';
import type { Watchers } from './watchers.ts';

type State = 'fresh' | 'running' | 'settling' | 'resting' | 'gone';

export interface CellView {
  readonly name: string;
  readonly incarnation: number;
  readonly state: State;
  readonly mailbox: number;
  readonly crashes: number;
  readonly held: ResourceCounts;
  readonly view: unknown;
}

const DRAIN: Drain = { type: 'drain' };
const DRAIN_AFTER_CRASH: Drain = { type: 'drain', afterCrash: true };
const NOTHING_HELD: ResourceCounts = { leases: 0, timers: 0, files: 0, sockets: 0, operations: 0 };

export class Cell implements KernelCell {
  readonly name: string;
  readonly kind: Kind;
  readonly mailbox: Mailbox;
  /** The address of the current incarnation, or of the next one during a restart. */
  address: Address;
  /** See `Router.bind`. */
  anyIncarnation: Address | null = null;
  parent: Cell | null;
  children: Set<Cell> | null = null;
  watchers: Watchers | null = null;
  /** Senders to notify when the full mailbox has space again. */
  blockedSenders: { readonly context: KernelContext; readonly message: Message }[] | null = null;
  /** True while the cell is in the shard's run queue. */
  queued = false;
  readonly #host: Host;
  #state: State = 'fresh';
  #context: ActorContext | null = null;
  #actor: Actor<never> | null = null;
  /** The actor's method, which would be slow to look up among the many kinds of actors. */
  #takeCall: Actor['takeCall'] = undefined;
  #callTypes: Actor['callTypes'] = undefined;
  #stopReason: Down['reason'] | null = null;
  /** See `Context.inSteps`. */
  #work: Iterator<void> | null = null;
  /** The actor's code is on the stack. */
  #isRunning = false;
  /** `afterTurn` is due, even without a message. */
  #isWoken = false;
  readonly #key: string;
  #init: unknown;
  #loading = false;
  #crashes: CrashHistory | null = null;
  /** Earliest restart time (monotonic, ms), or null if no restart is planned. */
  #restartAt: number | null = null;
  #backoffTimer: TimerHandle | null = null;
  /** Restarts still allowed in the shutdown phase; 0 outside it. */
  #drainRestarts = 0;
  /** Whether the most recently ended incarnation crashed. */
  #endedByCrash = false;

  constructor(host: Host, name: string, key: string, kind: Kind, parent: Cell | null, init: unknown) {
    this.#host = host;
    this.name = name;
    this.#key = key;
    this.kind = kind;
    this.parent = parent;
    this.#init = init;
    this.mailbox = new Mailbox(kind.mailboxMax);
    this.address = new LocalAddress(host.node, name, host.nextIncarnation());
  }

  get context(): ActorContext | null {
    return this.#context;
  }

  /** True if the current or the next incarnation will handle a message sent now. */
  get expected(): boolean {
    if (this.#state === 'settling')
      return this.#restartAt !== null || (this.kind.begins === 'demand' && this.#host.starts(this.kind));
    return this.#state !== 'gone';
  }

  /** True if the mailbox is being processed; false while the actor stops or waits to restart. */
  get active(): boolean {
    return this.#state === 'running' || this.#state === 'fresh';
  }

  get isGone(): boolean {
    return this.#state === 'gone';
  }

  /** For a cell that is gone: true if the actor had to finish draining but crashed instead. */
  get failedToDrain(): boolean {
    return this.#endedByCrash && this.kind.drainRestarts !== undefined;
  }

  get #mayStart(): boolean {
    return this.#drainRestarts > 0 || this.#host.starts(this.kind);
  }

  // ---- messages

  enqueueRequest(message: Message, from: Address): void {
    this.mailbox.pushRequest(message, from);
    if (this.active) this.#host.ready(this);
  }

  enqueueReply(message: Message, from: Address): void {
    this.mailbox.pushReply(message, from);
    if (this.active) this.#host.ready(this);
  }

  wake(): void {
    this.#isWoken = true;
    this.#host.ready(this);
  }

  /** See `Context.call`. Returns false if the message has to take the mailbox. */
  call(message: Message, from: Address, isReply: boolean): boolean {
    const takeCall = this.#takeCall;
    if (takeCall === undefined || this.#isRunning || this.#work !== null || this.#host.dead) return false;
    if (this.#callTypes?.includes(message.type) === false) return false;
    // An actor that has messages is in the run queue.
    if (this.queued && (this.kind.gathers ? this.mailbox.hasRequests : this.mailbox.length > 0)) return false;
    const context = this.#context as ActorContext;
    if (message.arenaRef !== undefined) asKernelRef(message.arenaRef).moveTo(context.resources);
    this.#isRunning = true;
    try {
      const taken = isReply ? context.wrapAnswer(message) : message;
      if (takeCall.call(this.#actor, taken, from) || this.#work !== null) this.wake();
    } catch (error) {
      this.crashed(asError(error), message.type);
    }
    if (this.#stopReason !== null) this.#end(this.#stopReason, null);
    this.#isRunning = false;
    return true;
  }

  /** Handles up to `messagesMax` messages and returns how many it handled. A turn without any counts as one. */
  run(messagesMax: number): number {
    this.#isRunning = true;
    if (this.#state === 'fresh') this.#start();
    let handled = this.#work === null ? 0 : this.#step(this.#work);
    while (handled < messagesMax && this.#state === 'running' && this.#work === null && this.mailbox.take()) {
      handled += 1;
      this.#handle(this.mailbox.message as Message, this.mailbox.sender as Address);
    }
    if (this.#isWoken) handled ||= 1;
    this.#isWoken = false;
    if (handled > 0 && this.#state === 'running' && this.#work === null) this.#afterTurn();
    this.#isRunning = false;
    if (this.#state === 'running' && (this.mailbox.length > 0 || this.#work !== null)) this.#host.ready(this);
    if (this.blockedSenders !== null && this.mailbox.halfEmpty) this.#wakeBlockedSenders();
    return handled;
  }

  #handle(message: Message, from: Address): void {
    const context = this.#context as ActorContext;
    if (message.arenaRef !== undefined) asKernelRef(message.arenaRef).moveTo(context.resources);
    try {
      if (this.mailbox.isReply) context.passReply(this.#actor as Actor, message, from);
      else (this.#actor as Actor).receive(message, from);
    } catch (error) {
      this.crashed(asError(error), message.type);
    }
    if (this.#stopReason !== null) this.#end(this.#stopReason, null);
  }

  inSteps(context: KernelContext, work: Iterator<void>): void {
    if (this.#context !== context) return;
    assert(this.#work === null, 'an actor has one piece of work in steps at a time');
    this.#work = work;
  }

  /** A step counts as one message. */
  #step(work: Iterator<void>): number {
    try {
      if (work.next().done) this.#work = null;
    } catch (error) {
      this.crashed(asError(error), 'a step');
    }
    if (this.#stopReason !== null) this.#end(this.#stopReason, null);
    return 1;
  }

  #afterTurn(): void {
    try {
      this.#actor?.afterTurn?.();
      if (this.#host.ports.checksInvariants && this.#stopReason === null && this.#work === null) {
        this.#context?.checkInvariants();
        this.#actor?.checkInvariants?.();
      }
    } catch (error) {
      this.crashed(asError(error), 'after a turn');
    }
    if (this.#stopReason !== null) this.#end(this.#stopReason, null);
  }

  /** Runs actor code from an I/O callback, unless that incarnation has ended. */
  runGuarded<A, B>(context: KernelContext, run: (a: A, b: B) => void, a: A, b: B): void {
    if (this.#context !== context || this.#host.dead) return;
    const wasRunning = this.#isRunning;
    this.#isRunning = true;
    try {
      run(a, b);
    } catch (error) {
      this.crashed(asError(error), 'outside of a message');
    }
    this.#isRunning = wasRunning;
  }

  #wakeBlockedSenders(): void {
    const blockedSenders = this.blockedSenders ?? [];
    this.blockedSenders = null;
    for (const { context, message } of blockedSenders) context.notify(message);
  }

  // ---- starting

  #start(): void {
    if (!this.#mayStart) {
      this.#end('stopped', null);
      return;
    }
    if (this.#waitsForModule()) return;
    this.#state = 'running';
    if (this.#drainRestarts > 0) {
      this.#drainRestarts -= 1;
      this.enqueueReply(DRAIN_AFTER_CRASH, this.address);
    }
    const context = new ActorContext(this.#host, this, this.address);
    this.#context = context;
    try {
      this.#actor = this.kind.make(context as never, this.#key, this.#init);
      this.#takeCall = (this.#actor as Actor).takeCall;
      this.#callTypes = (this.#actor as Actor).callTypes;
    } catch (error) {
      this.crashed(asError(error), 'start');
    }
    if (this.#stopReason !== null) this.#end(this.#stopReason, null);
  }

  #waitsForModule(): boolean {
    if (this.#loading) return true;
    const loading = this.kind.load?.();
    this.#loading = loading !== undefined;
    void loading?.then(() => {
      this.#loading = false;
      if (this.#state === 'fresh' && !this.#host.dead) this.#host.ready(this);
    });
    return this.#loading;
  }

  /** Handles a spawn that arrives while the previous incarnation is still releasing its resources. */
  respawn(parent: Cell | null, init: unknown): void {
    assert(this.#state === 'settling' && this.#restartAt === null, `actor ${this.name} already exists`);
    this.parent = parent;
    this.#init = init;
    this.#restartAt = 0;
  }

  /** Starts an on-demand actor because another actor watches it. */
  demand(): void {
    if (this.#state === 'fresh') this.#host.ready(this);
    if (this.#state === 'settling' && this.#restartAt === null && this.expected) this.#restartAt = 0;
  }

  // ---- stopping

  stopSoon(context: KernelContext, reason: Down['reason']): void {
    if (this.#context === context) this.#stopReason = reason;
  }

  /** Graceful shutdown: asks a running actor to finish. A pending restart needs {@link Kind.drainRestarts}. */
  drain(): void {
    this.#drainRestarts = this.kind.drainRestarts ?? 0;
    if (this.#state === 'running') this.enqueueReply(this.#endedByCrash ? DRAIN_AFTER_CRASH : DRAIN, this.address);
    else if (!this.#endedByCrash || this.#drainRestarts === 0) this.terminate();
  }

  /** Stops the actor immediately, without a restart. */
  terminate(): void {
    this.#drainRestarts = 0;
    this.#restartAt = null;
    if (this.#state === 'running' || this.#state === 'fresh') this.#end('stopped', null);
    else if (this.#state === 'resting') this.#remove();
  }

  /** Applies the supervision policy after the actor threw or one of its children escalated. */
  crashed(error: Error, during: string): void {
    if (this.#state !== 'running') return;
    if (error instanceof FatalError) {
      this.#host.failed(error);
      return;
    }
    const { ports } = this.#host;
    const now = ports.clock.monotonic();
    this.#crashes ??= new CrashHistory();
    const verdict = this.#crashes.record(this.kind.supervision, now);
    const { directive } = verdict;
    ports.counters.add('actor_crashes', 1);
    ports.logger.error(
      { actor: this.name, incarnation: this.address.incarnation, during, directive, error },
      'crashed',
    );
    if (directive === 'resume' && this.#actor !== null) return;
    if (directive === 'elect') {
      const { node, shard, router } = this.#host;
      router.send(
        { node, name: `${this.kind.supervision.elector}/${shard}`, incarnation: 0 },
        { type: 'elect' },
        this.address,
      );
    }
    const restarts = directive === 'restart' || directive === 'elect' || directive === 'resume';
    this.#end('crashed', restarts && this.#mayStart ? now + verdict.waitMs : null);
    if (directive !== 'escalate') return;
    const escalation = new Error(`${this.name} escalated: ${error.message}`, { cause: error });
    if (this.parent === null) this.#host.failed(escalation);
    else this.parent.crashed(escalation, 'escalation');
  }

  #end(reason: Down['reason'], restartAt: number | null): void {
    const context = this.#context;
    const ended = this.address;
    try {
      this.#actor?.stopped?.();
    } catch (error) {
      this.#host.ports.logger.error({ actor: this.name, error: asError(error) }, 'actor threw in its stopped() hook');
    }
    this.#state = 'settling';
    this.#endedByCrash = reason === 'crashed';
    if (!this.#endedByCrash) this.#drainRestarts = 0;
    this.#actor = null;
    this.#takeCall = undefined;
    this.#work = null;
    this.#context = null;
    this.#stopReason = null;
    this.#restartAt = restartAt;
    this.address = new LocalAddress(ended.node, this.name, this.#host.nextIncarnation());
    this.#drop(ended, reason);
    for (const child of this.children ?? []) child.terminate();
    context?.dropAsks();
    if (context !== null) this.#host.router.forget(context);
    this.#host.router.notifyWatchers(this, ended, reason);
    if (context === null) this.#settled();
    else context.resources.end(this.#host.ports, !this.#endedByCrash, () => this.#settled());
  }

  /** Drops the queued messages as undeliverable, since their target incarnation has ended. */
  #drop(to: Address, reason: string): void {
    while (this.mailbox.take())
      this.#host.router.dropUndeliverable(this.mailbox.message as Message, to, this.mailbox.sender as Address, reason);
    this.#wakeBlockedSenders();
  }

  #settled(): void {
    assert(this.#state === 'settling', 'the cell must be in the settling state');
    const wanted = this.mailbox.length > 0 && this.kind.begins === 'demand';
    const { clock } = this.#host.ports;
    const waitMs = this.#restartAt === null ? 0 : this.#restartAt - clock.monotonic();
    if (!this.#mayStart || (this.#restartAt === null && !wanted)) this.#remove();
    else if (waitMs <= 0) this.#restart();
    else {
      this.#state = 'resting';
      this.#backoffTimer = clock.after(waitMs, () => this.#restart());
    }
  }

  #restart(): void {
    this.#state = 'fresh';
    this.#backoffTimer = null;
    this.#restartAt = null;
    this.#host.ports.counters.add('actor_restarts', 1);
    this.#host.ready(this);
  }

  #remove(): void {
    this.#backoffTimer?.cancel();
    this.#state = 'gone';
    // Addresses may keep the cell.
    this.#init = undefined;
    this.#drop(this.address, 'gone');
    this.#host.router.notifyWatchers(this, this.address, 'stopped');
    this.parent?.children?.delete(this);
    this.#host.gone(this);
  }

  // ---- inspection

  holdsArenaRefOn(arena: number): boolean {
    return this.#context?.resources.holdsArenaRefOn(arena) ?? false;
  }

  visit(visit: ActorVisitor): void {
    if (this.#actor !== null) visit(this.address, this.#actor);
  }

  summarize(): ActorSummary {
    return {
      name: this.name,
      parent: this.parent?.name ?? '',
      state: this.#state,
      directive: this.kind.supervision.directive,
      mailbox: this.mailbox.length,
      crashes: this.#crashes?.recent ?? 0,
    };
  }

  inspect(): CellView {
    return {
      name: this.name,
      incarnation: this.address.incarnation,
      state: this.#state,
      mailbox: this.mailbox.length,
      crashes: this.#crashes?.recent ?? 0,
      held: this.#context?.resources.held ?? NOTHING_HELD,
      view: this.#actor?.inspect?.(),
    };
  }
}

function asError(thrown: unknown): Error {
  return thrown instanceof Error ? thrown : new Error(String(thrown));
}
