/** A plugin actor: a mailbox whose asynchronous handlers run one at a time, with timers and supervised children. */

import { setTimeout as sleep, setImmediate as turn } from 'node:timers/promises';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { PLUGIN_NAME, PLUGIN_NAME_HELP } from '../../model/components/plugins.ts';
import type { ActorAddress, ActorContext, Behavior, Delivery, Timer } from '../index.ts';
import { expect } from './definition.ts';
import type { HandlerFailures } from './handler-failures.ts';

/** The name of all children in the failure log. */
export const CHILD = 'a child actor';
const MAILBOX_MAX = 10_000;
const CRASHES_MAX = 5;
const CRASH_WINDOW_MS = 60_000;
const BACKOFF_MS_MIN = 50;
const TIMER_MS_MAX = 2 ** 31 - 1;

type Context = ActorContext<unknown, unknown>;

/** The time of a plugin's timers and retries. Deadlines always use real time. */
export interface PluginClock {
  /** Unix ms. */
  now(): number;
  /** For durations. */
  monotonic(): number;
  /** Default: those of the broker's time. */
  readonly steps?: { readonly steppedMs: number; readonly dateLagMs: number; steppedSince(at: number): number };
  after(ms: number, run: () => void): Timer;
}

export const SYSTEM_CLOCK: PluginClock = {
  now: brokerNow,
  monotonic: () => performance.now(),
  after(ms, run) {
    const timeout = setTimeout(run, ms);
    return { cancel: () => clearTimeout(timeout) };
  },
};

/** What all actors of a plugin share. */
export interface ActorServices {
  readonly deadlineMs: number;
  readonly clock: PluginClock;
  readonly failures: HandlerFailures;
  readonly api: Omit<Context, 'self' | 'send' | 'after' | 'every' | 'spawn' | 'stop'>;
  send(from: ActorAddress, to: ActorAddress<never>, message: unknown): Promise<Delivery>;
  /** Ends the plugin's process. */
  crash(reason: unknown): void;
}

export class PluginActor {
  readonly context: Context;
  readonly #services: ActorServices;
  readonly #create: () => Behavior<unknown, unknown>;
  readonly #parent: PluginActor | null;
  readonly #deadlines = new Set<NodeJS.Timeout>();
  readonly #children = new Map<string, PluginActor>();
  readonly #timers = new Set<Timer>();
  #behavior: Behavior<unknown, unknown> | null = null;
  #tail: Promise<unknown> = Promise.resolve();
  #started: Promise<boolean> | undefined;
  #queued = 0;
  #unfinished = 0;
  #crashedAt: number[] = [];
  #ended = false;

  constructor(
    services: ActorServices,
    self: Context['self'],
    create: () => Behavior<unknown, unknown>,
    parent: PluginActor | null = null,
  ) {
    this.#services = services;
    this.#create = create;
    this.#parent = parent;
    this.context = {
      ...services.api,
      self,
      send: (to, message) => services.send(self, to, message),
      after: (ms, message) => this.#startTimer(ms, message, false),
      every: (ms, message) => this.#startTimer(ms, message, true),
      spawn: (name, createChild) => this.#spawn(name, createChild as () => Behavior<unknown, unknown>),
      stop: (child) => this.#stopChild(child),
    };
  }

  get isFull(): boolean {
    return this.#queued >= MAILBOX_MAX;
  }

  /** True while this actor or a descendant has a handler to run. */
  get isBusy(): boolean {
    return this.#unfinished > 0 || [...this.#children.values()].some(({ isBusy }) => isBusy);
  }

  /** Finds a descendant by the names on the way to it. */
  find([name, ...rest]: readonly string[]): PluginActor | undefined {
    return name ? this.#children.get(name)?.find(rest) : this;
  }

  /** Queues a handler, and resolves with whether it ran and succeeded. `onLate` is called before its deadline ends the process. */
  run(handler: (context: Context) => unknown, onLate?: () => void): Promise<boolean> {
    this.#queued++;
    this.#unfinished++;
    const result = this.#tail.then(async () => {
      // Lets the process answer pings between handlers.
      await turn();
      this.#queued--;
      const succeeded = await this.#attempt(handler, onLate);
      while (this.#behavior === null && !this.#ended) {
        await sleep(BACKOFF_MS_MIN * 2 ** this.#crashedAt.length);
        await this.#attempt(() => this.#incarnate());
      }
      this.#unfinished--;
      return succeeded;
    });
    this.#tail = result;
    return result;
  }

  /** Runs a handler under the deadline, but outside the mailbox. Its error is the caller's to handle. */
  async beside<T>(handler: (context: Context) => T | Promise<T>, onLate?: () => void): Promise<T> {
    const { deadlineMs, crash } = this.#services;
    // A running handler cannot be cancelled, so even a child's late handler ends the process.
    const deadline = setTimeout(() => {
      onLate?.();
      crash(`a handler did not finish within its deadline of ${deadlineMs} ms`);
    }, deadlineMs);
    this.#deadlines.add(deadline);
    try {
      return await handler(this.context);
    } finally {
      clearTimeout(deadline);
      this.#deadlines.delete(deadline);
    }
  }

  /** Starts the deadlines of all running handlers again. */
  renewDeadlines(): void {
    for (const deadline of this.#deadlines) deadline.refresh();
  }

  /** Further calls return the result of the first. */
  start(): Promise<boolean> {
    this.#started ??= this.run(() => this.#incarnate());
    return this.#started;
  }

  deliver(message: unknown, from: ActorAddress): Delivery {
    if (this.isFull) return 'full';
    void this.run(() => this.#receive(message, from));
    return 'sent';
  }

  /** Handles the queued messages first. Children stop before their parent. */
  async stop(): Promise<void> {
    await this.run(async (context) => {
      this.#ended = true;
      await Promise.all([...this.#children.values()].map((child) => child.stop()));
      await this.#services.failures.contain('stop', () => this.#behavior?.stop?.(context));
      this.#release();
    });
  }

  /** Ends the actor as a crash does, without its `stop` handler. */
  kill(): void {
    this.#ended = true;
    this.#release();
  }

  /** An error costs only the message. A child also starts again, with fresh state. */
  async #receive(message: unknown, from: ActorAddress): Promise<void> {
    const { failures } = this.#services;
    const handle = (): unknown => this.#behavior?.receive?.(message, this.context, from);
    if (this.#parent === null) return void (await failures.contain('receive', handle));
    try {
      await failures.within(CHILD, handle);
    } catch (error) {
      failures.report(CHILD, error, `(${this.context.self.actor})`);
      this.#release();
    }
  }

  #incarnate(): unknown {
    this.#behavior = this.#create();
    return this.#behavior.start?.(this.context);
  }

  async #attempt(handler: (context: Context) => unknown, onLate?: () => void): Promise<boolean> {
    if (this.#ended) return false;
    try {
      await this.beside(handler, onLate);
      return true;
    } catch (error) {
      this.#crashed(error);
      return false;
    }
  }

  #crashed(error: unknown): void {
    const now = performance.now();
    this.#crashedAt = [...this.#crashedAt.filter((at) => now - at < CRASH_WINDOW_MS), now];
    this.#release();
    if (this.#parent !== null && this.#crashedAt.length <= CRASHES_MAX) {
      this.#services.failures.report(CHILD, error, `(${this.context.self.actor})`);
      return;
    }
    this.#ended = true;
    if (this.#parent === null) this.#services.crash(error);
    else void this.#parent.run(() => Promise.reject(error));
  }

  #release(): void {
    this.#behavior = null;
    for (const timer of this.#timers) timer.cancel();
    for (const child of this.#children.values()) child.kill();
    this.#children.clear();
  }

  #spawn(name: string, create: () => Behavior<unknown, unknown>): ActorAddress {
    expect(
      PLUGIN_NAME.test(name) && !this.#children.has(name),
      "the child's name",
      name,
      `an unused name of ${PLUGIN_NAME_HELP}`,
    );
    const { self } = this.context;
    const address = { ...self, actor: self.actor === undefined ? name : `${self.actor}/${name}` };
    const child = new PluginActor(this.#services, address, create, this);
    this.#children.set(name, child);
    void child.start();
    return address;
  }

  async #stopChild({ actor = '' }: ActorAddress<never>): Promise<void> {
    const name = actor.slice(actor.lastIndexOf('/') + 1);
    const child = this.#children.get(name);
    if (child === undefined || child.context.self.actor !== actor) return;
    this.#children.delete(name);
    await child.stop();
  }

  #startTimer(ms: number, message: unknown, repeats: boolean): Timer {
    expect(ms >= 0 && ms <= TIMER_MS_MAX, 'the delay', ms, `0 to ${TIMER_MS_MAX} ms`);
    const fire = async (context: Context): Promise<void> => {
      if (!this.#timers.has(timer)) return;
      await this.#receive(message, context.self);
      if (repeats && this.#timers.has(timer)) timeout = arm();
      else timer.cancel();
    };
    const arm = (): Timer => this.#services.clock.after(ms, () => this.run(fire));
    let timeout = arm();
    const timer: Timer = {
      cancel: () => {
        timeout.cancel();
        this.#timers.delete(timer);
      },
    };
    this.#timers.add(timer);
    return timer;
  }
}
