/** Runs a plugin's `singleton` while this node leads the log of the plugin's group, and again after each failure. */
import { setTimeout } from 'node:timers/promises';
import { errorText } from '../../client/queue/content.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import { coordinatorOf } from '../../core/group/hash.ts';
import type { PartitionId } from '../../model/ids.ts';
import type { Backoff } from '../../model/queues/queue.ts';
import { retryDelayMs } from '../../model/queues/queue-settings.ts';
import type { OutgoingMessage, SingletonContext, Timer } from '../index.ts';
import type { Wait } from '../worker-protocol.ts';
import { BACKOFF_DEFAULT, namesOf } from './consume-plan.ts';
import type { PluginTools } from './consumer.ts';
import { type DeadLetterPlan, deadLettersOf } from './dead-letters.ts';
import { type AnyPlugin, backoffOf } from './definition.ts';
import { stackOf } from './handler-failures.ts';
import { HELD_MS, Holds } from './holds.ts';
import { Progress } from './progress.ts';
import { draftOf } from './publisher.ts';
import { messageAt } from './records.ts';

type Declaration = NonNullable<AnyPlugin['singleton']>;
type Tools = Omit<PluginTools, 'plan' | 'keeper'>;

/** What the built-in connectors get beside the public context. */
export interface SingletonInternals extends Pick<Tools, 'broker' | 'publisher'> {
  /** Writes once the apps' produce rates allow it and no redrive holds the topic back. A redrive that begins meanwhile waits for the write. */
  whenReleased(topic: string, write: () => Promise<unknown>): Promise<void>;
  /** Builds dead letters without storing them. */
  lettersOf(errors: readonly (readonly [ReceivedMessage, string])[]): Promise<OutgoingMessage[]>;
  /** Reports a problem without ending the run, until the next `healthy`. */
  stall(reason: string): void;
  /** For a source that knows whether the other side has work for it. */
  readonly backlog: Progress;
}

const CHECK_MS = 250;

export class Singleton {
  readonly #declaration: Declaration;
  readonly #plan: DeadLetterPlan;
  readonly #tools: Tools;
  readonly #holds: Holds;
  #run: { readonly stopping: AbortController; readonly ended: Promise<void> } | undefined;
  #timer: Timer | undefined;
  #failures = 0;
  #retryAt = 0;
  #stopped = false;
  /** Has the failure of the last run, until a later one reports that it is healthy. */
  readonly #health = new Progress();
  /** The backlog and the unfinished writes of the present run. */
  readonly #work = new Set<Progress>();

  constructor(name: string, declaration: Declaration, tools: Tools) {
    this.#declaration = declaration;
    this.#plan = namesOf(name, declaration.deadLetterTopic);
    this.#tools = tools;
    this.#holds = new Holds(tools.broker, this.#plan.group, -1);
  }

  get isRunning(): boolean {
    return this.#run !== undefined;
  }

  get waits(): Wait[] {
    return [this.#health, ...this.#work].flatMap(({ wait }) => wait ?? []);
  }

  /** Keeps checking until {@link stop}. */
  async follow(): Promise<void> {
    const { broker, clock } = this.#tools;
    const partition = coordinatorOf(this.#plan.group) as PartitionId;
    // The gateway does not answer while its shard restarts.
    const leads = await broker.gateway<boolean>({ type: 'leads', partition }).catch(() => false);
    if (this.#stopped) return;
    if (!leads) {
      this.#run?.stopping.abort();
      this.#work.clear();
      this.#recover();
    } else if (this.#run === undefined && clock.monotonic() >= this.#retryAt) {
      const stopping = new AbortController();
      this.#run = { stopping, ended: this.#runOnce(stopping).finally(() => (this.#run = undefined)) };
    } else if (this.#run?.stopping.signal.aborted) this.#health.awaits('the previous run of its singleton to return');
    // After a failure, the next check tries again.
    if (leads) void Promise.allSettled([this.#holds.confirm()]);
    this.#timer = clock.after(CHECK_MS, () => void this.follow());
  }

  async stop(): Promise<void> {
    this.#stopped = true;
    this.#timer?.cancel();
    this.#run?.stopping.abort();
    await this.#run?.ended;
  }

  #recover(): void {
    this.#health.rest();
    this.#failures = 0;
    this.#retryAt = 0;
  }

  async #runOnce(stopping: AbortController): Promise<void> {
    const { clock, api, worker } = this.#tools;
    const { signal } = stopping;
    let reason = 'it returned before it was stopped';
    let stack = '';
    try {
      await this.#declaration.run(this.#contextOf(signal));
    } catch (error) {
      reason = errorText(error);
      if (!worker.isBuiltIn) stack = `\n${stackOf(error)}`;
    }
    this.#work.clear();
    if (signal.aborted) return this.#health.rest();
    stopping.abort();
    const waitMs = retryDelayMs(
      backoffOf(this.#declaration.backoff ?? BACKOFF_DEFAULT) as Backoff,
      ++this.#failures,
      0,
    );
    this.#retryAt = clock.monotonic() + waitMs;
    this.#health.failed(reason);
    api.log.warn(`${reason} (retrying in ${waitMs} ms)${stack}`);
  }

  async #whenReleased(topic: string, write: () => Promise<unknown>, signal: AbortSignal): Promise<void> {
    const { publisher, clock } = this.#tools;
    await publisher.whenCharged(signal);
    const progress = new Progress();
    this.#work.add(progress);
    try {
      progress.awaits(`a write to ${topic}`);
      while (!(await this.#holds.tryWrite(topic, clock.now(), write))) {
        progress.awaits(`a redrive, which holds ${topic} back`);
        await setTimeout(HELD_MS, undefined, { signal });
      }
    } finally {
      this.#work.delete(progress);
    }
  }

  #contextOf(signal: AbortSignal): SingletonContext<unknown, unknown> & { readonly internals: SingletonInternals } {
    const { actor, broker, publisher, clock, api } = this.#tools;
    const backlog = new Progress();
    this.#work.add(backlog);
    return {
      ...actor.context,
      signal,
      internals: {
        broker,
        publisher,
        backlog,
        whenReleased: (topic, write) => this.#whenReleased(topic, write, signal),
        lettersOf: (errors) => deadLettersOf(broker, this.#plan, errors),
        stall: (reason) => {
          if (!signal.aborted) this.#health.failed(reason);
        },
      },
      healthy: () => void (signal.aborted || this.#recover()),
      deadLetter: async (message, error = '') => {
        const draft = draftOf(message, clock.now());
        const dead = messageAt({ ...draft, offset: -1 }, draft.topic, -1);
        for (const letter of await deadLettersOf(broker, this.#plan, [[dead, errorText(error)]]))
          await publisher.publish(letter);
        api.count('dead_letters');
      },
    };
  }
}
