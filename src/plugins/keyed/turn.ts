/** One call of a handler: the `self` that it gets, and what it has done through that. */

import { payloadOf, strictJson } from '../../base/strict-json.ts';
import { callsOf, callValueOf } from '../../client/actors/calls.ts';
import type { OutgoingMessage } from '../../client/message.ts';
import { type Duration, duration } from '../../client/options.ts';
import {
  ACTOR_KEY_HELP,
  type ActorAlarm,
  type ActorRecord,
  actorTopicsOf,
  alarmsOf,
  describeAlarms,
  isActorKey,
  NO_ACTOR,
  STATE_BYTES_MAX,
} from '../../model/components/keyed-actors.ts';
import { PLUGIN_NAME } from '../../model/components/plugins.ts';
import { expect } from '../worker/definition.ts';
import { type Draft, draftOf } from '../worker/publisher.ts';
import { checkAlarmName, withAlarm } from './alarm-set.ts';
import type { ActorJobOptions, AlarmOptions, KeyedActor } from './api.ts';
import { awaitedJobOf, newJob } from './jobs.ts';
import type { PartitionClock } from './partition-clock.ts';
import type { KeyedTools } from './tools.ts';

export interface TurnScope {
  readonly tools: KeyedTools;
  readonly time: PartitionClock;
}

/** A larger number is probably a time in Unix ms. */
const DELAY_MS_MAX = 3_653 * 24 * 3_600_000;

type Self = KeyedActor<unknown, unknown>;

const PARSED_DELAYS_MAX = 100;
/** Parsing the text would take a fifth of a simple handler's time. */
const parsedDelays = new Map<Duration, number>();

function delayMsOf(delay: Duration): number {
  const known = parsedDelays.get(delay);
  if (known !== undefined) return known;
  const ms = duration('the alarm', delay);
  if (typeof delay === 'string' && parsedDelays.size < PARSED_DELAYS_MAX) parsedDelays.set(delay, ms);
  return ms;
}

/** @throws if the state cannot be stored faithfully. */
export function stateTextOf(state: unknown): string {
  const text = strictJson(state, 'state');
  const bytes = 3 * text.length > STATE_BYTES_MAX ? Buffer.byteLength(text) : 0;
  if (bytes > STATE_BYTES_MAX) throw new RangeError(`the state has ${bytes} bytes; the limit is ${STATE_BYTES_MAX}`);
  return text;
}

export class Turn implements Self {
  readonly key: string;
  readonly attempt: number;
  readonly drafts: (Draft & { readonly isJob?: true })[] = [];
  /** Undefined unless the handler has replied. */
  replied: Buffer | null | undefined;
  readonly #tools: KeyedTools;
  readonly #time: PartitionClock;
  readonly #isAlarm: boolean;
  #state: unknown;
  /** Has the alarms as the handler has left them so far. */
  #record: ActorRecord;
  #isDeleted = false;
  #isOpen = true;

  /** @throws if `initial` or `migrate` does. */
  constructor({ tools, time }: TurnScope, key: string, record: ActorRecord, isAlarm: boolean, attempt: number) {
    const { behavior, version } = tools;
    this.key = key;
    this.#tools = tools;
    this.#time = time;
    this.#isAlarm = isAlarm;
    this.attempt = attempt;
    this.#record = record;
    // These results are copied, because the code may return one object for all keys.
    let json = record.state;
    if (record.version === 0) json = strictJson(behavior.initial(key), 'initial()');
    else if (record.version < version)
      json = strictJson(behavior.migrate?.(JSON.parse(json), record.version), 'migrate()');
    this.#state = JSON.parse(json);
  }

  get state(): unknown {
    this.#checkOpen();
    return this.#state;
  }

  set state(state: unknown) {
    this.#checkExists('set its state');
    this.#state = state;
  }

  get alarmAt(): number | null {
    return this.alarms.find(({ name }) => name === '')?.at ?? null;
  }

  get alarms(): readonly ActorAlarm[] {
    return describeAlarms(alarmsOf(this.#record), this.#time.steppedMs).filter(({ name }) => !awaitedJobOf(name));
  }

  get options(): unknown {
    return this.#tools.actor.context.options;
  }

  get log(): Self['log'] {
    return this.#tools.api.log;
  }

  now(): number {
    return this.#tools.clock.now();
  }

  setAlarm(when: Duration | Date, options?: AlarmOptions): void {
    this.#checkExists('set an alarm');
    if (this.#tools.behavior.alarm === undefined) throw new TypeError('setAlarm needs an alarm handler');
    const time = this.#timeOf(when);
    if (options === undefined) {
      this.#record = withAlarm(this.#record, '', time);
      return;
    }
    expect(typeof options === 'object' && options !== null, 'the options of setAlarm', options, '{ name, every }');
    const { name = '', every, ...unknown } = options;
    const [misplaced] = Object.keys(unknown);
    expect(misplaced === undefined, 'an option of setAlarm', misplaced, 'name or every');
    checkAlarmName(name);
    expect(awaitedJobOf(name) === undefined, "the alarm's name", name, 'one that is not reserved for jobs');
    const everyMs = every === undefined ? 0 : duration('every', every);
    expect(every === undefined || (everyMs >= 1 && everyMs <= DELAY_MS_MAX), 'every', every, '1 ms to ten years');
    this.#record = withAlarm(this.#record, name, time, everyMs);
  }

  clearAlarm(name = ''): void {
    this.#checkOpen();
    checkAlarmName(name);
    this.#record = withAlarm(this.#record, name, 0);
  }

  actors(actors = this.#tools.name) {
    const sendTo = (key: string): never =>
      callsOf((input, options) => this.send(key, callValueOf(input, 'input'), { ...options, actors }));
    return { sendTo };
  }

  jobs(queue: string) {
    const add = (name: string, data: unknown, options: ActorJobOptions = {}): string => {
      this.#checkOpen();
      const { id, message, alarm } = newJob(this.#tools, this.key, queue, name, data, options);
      const draft = draftOf(message, this.now());
      if (alarm !== undefined) {
        this.#checkExists('await a job');
        this.#record = withAlarm(this.#record, alarm.name, this.#timeOf(alarm.waitMs));
      }
      this.drafts.push({ ...draft, isJob: true });
      return id;
    };
    return { add };
  }

  awaitsJobFor(handler: string): boolean {
    return this.#record.extra?.alarms?.some(([name]) => awaitedJobOf(name)?.handler === handler) === true;
  }

  /** Stops awaiting a job, and returns the handler for its answer. An answer that is not awaited creates no actor. */
  takeAwaitedJob(id: string): string | undefined {
    const [alarm] = alarmsOf(this.#record).find(([name]) => awaitedJobOf(name)?.id === id) ?? [];
    if (alarm !== undefined) this.#record = withAlarm(this.#record, alarm, 0);
    if (this.#record.version === 0) this.delete();
    return alarm && awaitedJobOf(alarm)?.handler;
  }

  send(key: string, value?: unknown, options: Parameters<Self['send']>[2] = {}): void {
    const { actors = this.#tools.name, headers = [], ...unknown } = options;
    const [misplaced] = Object.keys(unknown);
    expect(misplaced === undefined, 'an option of send', misplaced, 'actors or headers');
    expect(isActorKey(key), 'the key', key, ACTOR_KEY_HELP);
    expect(typeof actors === 'string' && PLUGIN_NAME.test(actors), 'actors', actors, "a plugin's name");
    this.publish({ topic: actorTopicsOf(actors).inbox, key, value: payloadOf(value, 'value'), headers });
  }

  publish(message: OutgoingMessage): void {
    this.#checkOpen();
    const draft = draftOf(message, this.now());
    const { state, repartition, inbox } = this.#tools.topics;
    expect(draft.topic !== state && draft.topic !== repartition, 'topic', draft.topic, "none of the actors' own");
    if (draft.topic === inbox) expect(isActorKey(message.key), 'the key', message.key, ACTOR_KEY_HELP);
    this.drafts.push(draft);
  }

  reply(value?: unknown): void {
    this.#checkOpen();
    if (this.#isAlarm) throw new TypeError('an alarm has no message to reply to');
    if (this.replied !== undefined) throw new TypeError('the message already has a reply');
    const payload = payloadOf(value, 'the reply');
    this.replied = payload === null ? null : Buffer.from(payload);
  }

  delete(): void {
    this.#checkOpen();
    this.#record = { ...NO_ACTOR, retry: this.#record.retry };
    this.#isDeleted = true;
  }

  /** Returns the actor's new record. @throws if the state cannot be stored faithfully. */
  finish(): ActorRecord {
    this.#isOpen = false;
    if (this.#isDeleted) return this.#record;
    const { alarm, retry, extra } = this.#record;
    return { alarm, version: this.#tools.version, state: stateTextOf(this.#state), retry, extra };
  }

  abandon(): void {
    this.#isOpen = false;
  }

  /** An alarm that sets itself again must let time pass, or a manual clock could never advance. */
  #timeOf(when: Duration | Date): number {
    if (when instanceof Date) {
      expect(!Number.isNaN(when.getTime()), 'the alarm', when, 'a valid date');
      return -Math.max(when.getTime(), this.#isAlarm ? this.#time.dateNow() + 1 : 1);
    }
    // A delay that was computed from a deadline is negative if its message was handled late.
    const delayMs = Number.isFinite(when) && (when as number) < 0 ? 0 : delayMsOf(when);
    expect(delayMs <= DELAY_MS_MAX, 'the alarm', when, 'a delay of up to ten years, or a Date');
    return Math.max(1, this.#time.steadyNow() + Math.max(delayMs, this.#isAlarm ? 1 : 0));
  }

  #checkOpen(): void {
    if (!this.#isOpen)
      throw new Error('self was used after its handler had ended; await the work, or use self.setAlarm for later work');
  }

  #checkExists(action: string): void {
    this.#checkOpen();
    if (this.#isDeleted) throw new TypeError(`the actor cannot ${action} after self.delete()`);
  }
}
