/** The public types of keyed actors. See docs/guides/actors.md. */
import type { ActorCalls, ActorTypes, UntypedHandlers } from '../../client/actors/calls.ts';
import type { JobData, JobName, JobOptions, JobResult, JobTypes, UntypedJobs } from '../../client/jobs/types.ts';
import type { OutgoingMessage } from '../../client/message.ts';
import type { Duration } from '../../client/options.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { ActorAlarm } from '../../model/components/keyed-actors.ts';
import type { Backoff } from '../../model/queues/queue.ts';

export interface AlarmOptions {
  /** An actor has one alarm without a name, and up to 100 with one. A name has up to 128 characters. */
  readonly name?: string;
  /** Makes the alarm repeat at this interval until it is cleared, also if its handler fails. Missed ticks are not made up. */
  readonly every?: Duration;
}

/** The options of a job that an actor adds. It has no id of its own, because a duplicate would get no answer. */
export interface ActorJobOptions<Handler extends string = string> extends Omit<JobOptions, 'id' | 'replace'> {
  /** The handler of `on` that gets the job's {@link JobAnswer}, exactly once. The queue must be in the plugin's `jobs`. */
  readonly replyTo?: Handler | undefined;
  /** After this time, plus `delayMs`, the answer is `timedOut`, and no further attempt starts. Default: `7d`. */
  readonly timeoutMs?: Duration | undefined;
}

/** The input of the handler that `replyTo` names. A job that has `timedOut` may have been running, and may still take effect. */
export type JobAnswer<Result = unknown> =
  | { readonly id: string; readonly state: 'completed'; readonly result: Result }
  | { readonly id: string; readonly state: 'failed' | 'cancelled' | 'timedOut'; readonly error: string };

/** The names of the handlers that take the answer of this kind of job. */
export type HandlersFor<On, Job> = keyof {
  [Name in keyof On as On[Name] extends (self: never, answer: JobAnswer<JobResult<Job>>) => unknown ? Name : never]: 1;
};

/** The result of `self.actors`. Without a type argument, only the names of the actor's own handlers are checked. */
export interface ActorsToSendTo<Plugin extends ActorTypes> {
  sendTo(key: string): ActorCalls<Plugin['~actors']['on'], Pick<OutgoingMessage, 'headers'>, void>;
}

/** The actor of one key. All that a handler does through it is committed together, or not at all if the handler throws. */
export interface KeyedActor<State, Options = Readonly<Record<string, unknown>>, Name extends string = string> {
  readonly key: string;
  /** Change it in place, or assign to it. It must be JSON data of up to 256 KiB, without `Date`, `Map` or other classes. */
  state: State;
  /** When the alarm without a name is due, in Unix ms. Null if it is not set, as in its own handler unless it repeats. */
  readonly alarmAt: number | null;
  /** All alarms that are set, the earliest first. */
  readonly alarms: readonly ActorAlarm[];
  /** 1 when the message or the alarm is first handled, and one more after each failure. */
  readonly attempt: number;
  /** The plugin's options. */
  readonly options: Options;
  readonly log: Readonly<Record<'debug' | 'info' | 'warn' | 'error', (message: string) => void>>;
  /** The broker's time, in Unix ms. Unlike `Date.now`, it follows the manual clock of `testPlugin`. */
  now(): number;
  /**
   * Sets an alarm, and replaces the one with the same name. It takes a delay of up to ten years, in ms or as text such as
   * `5min`, or a `Date`. With a negative delay or a past date, the alarm is due at once.
   */
  setAlarm(when: Duration | Date, options?: AlarmOptions): void;
  /** Clears the alarm with this name, or the one without a name. */
  clearAlarm(name?: string): void;
  /**
   * Sends typed calls to the actors of the plugin with this name, by default the actor's own. It does not wait for them.
   * @example self.actors<typeof stock>('stock').sendTo(item).reserve({ order: self.key });
   */
  actors<
    Plugin extends ActorTypes = ActorTypes<State, Record<Name, UntypedHandlers[string]>>,
  >(): ActorsToSendTo<Plugin>;
  actors<Plugin extends ActorTypes = ActorTypes<unknown, UntypedHandlers>>(name: string): ActorsToSendTo<Plugin>;
  /**
   * A job queue. `add` adds a job exactly once, and returns its id. With the actors' own type as the second type argument,
   * `replyTo` must name a handler that takes the job's result.
   * @example self.jobs<Payments>('charges').add('charge', { cents: 500 }, { replyTo: 'paid', timeoutMs: '1min' });
   */
  jobs<
    Types extends JobTypes<Types> = UntypedJobs,
    Plugin extends ActorTypes = ActorTypes<State, Record<Name, () => void>>,
  >(
    queue: string,
  ): {
    add<Job extends JobName<Types>>(
      name: Job,
      data: JobData<Types[Job]>,
      options?: ActorJobOptions<HandlersFor<Plugin['~actors']['on'], Types[Job]> & string>,
    ): string;
  };
  /** Sends to the actor of another key, or with `actors` to one of another plugin. Values other than text and bytes are sent as JSON. */
  send(key: string, value?: unknown, options?: Pick<OutgoingMessage, 'headers'> & { readonly actors?: string }): void;
  /** Publishes to a topic. If the topic refuses the message, the handler counts as failed. */
  publish(message: OutgoingMessage): void;
  /** Answers the message in `receive`, if its sender has asked. Values other than text and bytes are sent as JSON. */
  reply(value?: unknown): void;
  /** Removes the state and all alarms when the handler returns, and stops awaiting jobs. The key's next message starts again from `initial`. */
  delete(): void;
}

/** The handlers of typed calls, by name. Each takes at most one input. The input and the result are JSON data, or undefined. */
export type ActorHandlers<State, Options = Readonly<Record<string, unknown>>, Name extends string = string> = {
  readonly [Handler in Name]: (self: KeyedActor<NoInfer<State>, Options, NoInfer<Name>>, input: never) => unknown;
};

/** What the actors of a plugin do. They need `on`, `receive`, or both. */
export interface KeyedBehavior<State, Options = Readonly<Record<string, unknown>>, Name extends string = string> {
  /** Topics whose messages go to the actors too, beside those that clients send to the inbox. */
  readonly from?: {
    /** A topic name, a prefix followed by `*`, or a list of up to 100 of those. */
    readonly topics: string | readonly string[];
    /** Chooses the actor, or returns null to skip the message. Default: the message's key. */
    key?(message: ReceivedMessage): string | null;
    /** With `end`, the messages from before the plugin's first start are skipped. Default: `begin`. */
    readonly start?: 'begin' | 'end';
  };
  /** Up to 20 job queues whose jobs may have `replyTo`. The plugin reads their results and dead letters, and creates a missing queue. */
  readonly jobs?: readonly string[];
  /** Over how many partitions, and so at most how many nodes, the actors are spread. It can be raised to a multiple. Default: 6. */
  readonly partitions?: number;
  /** How many async handlers of different keys may run at once in each partition. Default: 32. */
  readonly concurrency?: number;
  /** Only the failing key waits. By default, an ask has 5 attempts and any other message no limit, with pauses from 100 ms to 30 s. */
  readonly retry?: { readonly deliveriesMax?: number; readonly backoff?: Backoff | string };
  /** For how long a repeat of a request id gets the first reply, from 1 s to 30 days. Default: `1h`. */
  readonly keepRepliesFor?: Duration;
  /** Default: `plugin.NAME.dlq`. */
  readonly deadLetterTopic?: string;
  /** The version of the state's shape. Raising it needs `migrate`. Once such a state is stored, lower ones are refused. Default: 1. */
  readonly version?: number;
  /** The name of a mirror whose forced promotion the actors go on from, although its last moments may be lost or repeated. */
  readonly acceptForcedPromotion?: string;
  /** Returns the state of an actor that does not exist yet. */
  initial(key: string): State;
  /** Converts the state that an older `version` has stored, when its key is next used. */
  migrate?(state: unknown, version: number): NoInfer<State>;
  /** The handlers of one key run one at a time. Throw an `UnrecoverableError` to refuse a call without retries. */
  readonly on?: ActorHandlers<State, Options, Name>;
  /** Handles each message that is not a typed call, which includes all messages of `from`. */
  receive?(message: ReceivedMessage, self: KeyedActor<NoInfer<State>, Options, NoInfer<Name>>): unknown;
  /** Runs when an alarm is due, and after the messages that were stored before that time. The name is empty if it has none. */
  alarm?(self: KeyedActor<NoInfer<State>, Options, NoInfer<Name>>, name: string): unknown;
}
