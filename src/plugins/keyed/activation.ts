/**
 * One actor while it is in memory. It runs one handler at a time, on the result of the previous one, whether or not that
 * is committed yet. A failed commit ends all activations of the partition.
 *
 * What has happened since the last commit, beyond changes of the state, is its {@link Work}. A commit stores the results, and everything that is not
 * finished as waiting, including the message whose handler is running. So no commit has to wait for a handler.
 *
 * The order of an actor's steps is: operators' changes, then alarms whose earlier messages are finished, then messages.
 * After a failure, only changes pass the failed message, unless that is the tick of a repeating alarm.
 */

import { quoteShort } from '../../base/text.ts';
import { crc32c } from '../../client/checksum.ts';
import { isUnrecoverable } from '../../client/jobs/unrecoverable.ts';
import { errorText } from '../../client/queue/content.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import {
  type ActorChange,
  type ActorChanged,
  CALL,
  CHANGE_VALID_MS,
  type KeptReply,
  NOTHING_TO_SKIP,
  REQUEST_ID_CHARS_MAX,
  replyKeyOf,
} from '../../model/components/actor-requests.ts';
import { type ActorRecord, decodeActor, STATE_BYTES_MAX } from '../../model/components/keyed-actors.ts';
import type { Fault } from '../../model/faults.ts';
import { KIB } from '../../model/limits.ts';
import { retryDelayMs } from '../../model/queues/queue-settings.ts';
import { isThenable } from '../worker/definition.ts';
import type { Draft } from '../worker/publisher.ts';
import type { Stall } from '../worker-protocol.ts';
import {
  afterFiring,
  alarmMessage,
  alarmNameOf,
  type DueLimits,
  firstDue,
  tickFailuresOf,
  withRetry,
} from './alarm-set.ts';
import { applyChange } from './changes.ts';
import type { CrashFinder } from './crash-finder.ts';
import { dispatch } from './dispatch.ts';
import { type Queued, queuedOf, storedOf } from './envelope.ts';
import { bytesOf, Mailbox, MESSAGE_OVERHEAD_BYTES } from './mailbox.ts';
import { type ActorMemory, EXISTING_MARGIN_BYTES, NO_MEMORY } from './memory.ts';
import { type Outcome, outcomeOf, requestIdOf } from './outcome.ts';
import { awaitsReply, type Failure, type Outputs, type Reply } from './outputs.ts';
import { attemptsMaxOf, mayBeGivenUp } from './retry-policy.ts';
import { startTrace, type Trace } from './trace.ts';
import { Turn, type TurnScope } from './turn.ts';

const CHANGES_BYTES_MAX = 2 * STATE_BYTES_MAX + 64 * KIB;
const CANNOT_PUBLISH = 'cannot publish: ';
const NO_BYTES = new Uint8Array(0);
/** An estimate of what a waiting message adds to its actor's record. */
const WAITING_BYTES = 256;

/** An actor's due alarms fire once it has finished its messages before the offset. */
export interface AlarmRelease extends DueLimits {
  readonly offset: number;
}

/** What the activations of one partition share. */
export interface ActivationScope extends TurnScope {
  /** Set while the cause of a crash is being searched. */
  readonly search: { readonly finder: CrashFinder; readonly stall: Stall } | undefined;
  /** By key. An entry outlasts the activation while the actor waits for a retry. */
  readonly releases: Map<string, AlarmRelease>;
  readonly replies: { readonly until: number };
  readonly memory: ActorMemory;
  /** The store's text for a key. */
  stored(key: string): string | undefined;
  newOutputs(): Outputs;
  /** Counts bytes towards the size of the next commit. */
  charge(bytes: number): void;
  /** Counts bytes as taken from the memory, until the next commit has measured them. */
  reserve(bytes: number): void;
}

/** The failures of the first waiting message. */
interface Attempts {
  readonly count: number;
  readonly error: string;
  /** In steady time. */
  readonly nextAt: number;
  /** Set if the next attempt also waits until this much memory is free. */
  readonly needsBytes?: number | undefined;
}

export interface Work {
  /** The actor before the work. */
  readonly record: ActorRecord;
  readonly attempts: Attempts | undefined;
  readonly copies: number;
  readonly finished: Queued[];
  /** If a topic refuses one of these, the work is undone. */
  readonly outgoing: (Draft | Reply)[];
  /** Replies that no handler has made. One that is refused is dropped. */
  notices?: Reply[];
  failures?: Failure[];
  release?: AlarmRelease;
  fired?: Queued[];
  changes?: Queued[];
  /** By their keys in the store. */
  replies?: Map<string, string>;
}

export type Status = 'running' | 'ready' | 'needsRead' | 'resting';

const checksumOf = (message: ReceivedMessage): number =>
  crc32c(message.value ?? NO_BYTES, crc32c(Buffer.from(message.header(CALL) ?? ''), 0));

/** A late handler cannot be cancelled, but its turn is abandoned, so nothing that it does is stored. */
function within(deadlineMs: number, result: unknown): Promise<unknown> {
  return new Promise((resolve, reject) => {
    const timer = setTimeout(
      () => reject(`the handler did not finish within its deadline of ${deadlineMs} ms`),
      deadlineMs,
    );
    Promise.resolve(result)
      .then(resolve, reject)
      .finally(() => clearTimeout(timer));
  });
}

export class Activation {
  readonly key: string;
  readonly mailbox: Mailbox;
  /** The record that the store has, and its text. */
  stored: ActorRecord;
  storedText: string | null;
  work: Work | undefined;
  readonly #scope: ActivationScope;
  /** Its `retry`, `extra.held` and `extra.changes` are outdated; {@link toStore} derives them. */
  #record: ActorRecord;
  #attempts: Attempts | undefined;
  #changes: Queued[] | undefined;
  /** The work of the latest commit, which may be under way. */
  #committing: Work | undefined;
  #isRunning = false;
  /** Counts the calls of {@link undo}. The result of a handler that has run across one is dropped. */
  #undos = 0;
  #followsDeadLetter = false;
  /** Why the last dead letter could not be written. Its message then waits instead. */
  #letterRefusal: string | undefined;

  constructor(scope: ActivationScope, key: string, text: string | undefined) {
    const record = decodeActor(text);
    const { retry } = record;
    this.#scope = scope;
    this.key = key;
    this.stored = record;
    this.storedText = text ?? null;
    this.#record = record;
    this.mailbox = new Mailbox(record);
    if (retry?.attempts && this.mailbox.length > 0)
      this.#attempts = { count: retry.attempts, error: retry.error, nextAt: retry.at, needsBytes: retry.needsBytes };
    this.#changes = record.extra?.changes?.map(queuedOf);
  }

  get status(): Status {
    if (this.#isRunning) return 'running';
    const { releases } = this.#scope;
    const hasChanges = Boolean(this.#changes?.length);
    if (!hasChanges && this.#isPausing) return 'resting';
    if (this.mailbox.head !== undefined) return 'ready';
    if (this.mailbox.unread > 0) return 'needsRead';
    return hasChanges || (releases.size > 0 && releases.has(this.key)) ? 'ready' : 'resting';
  }

  get #isPausing(): boolean {
    if (this.#attempts === undefined) return false;
    const { nextAt, needsBytes } = this.#attempts;
    return needsBytes === undefined ? nextAt > this.#scope.time.steadyNow() : needsBytes > this.#scope.memory.freeBytes;
  }

  /** Returns the reason if the change is refused. */
  addChange(change: Queued): string | undefined {
    if (this.#scope.tools.clock.now() - change.message.timestamp > CHANGE_VALID_MS)
      return `the change has not reached the actor within ${CHANGE_VALID_MS / 1_000} s`;
    const changes = [...(this.#changes ?? []), change];
    if (changes.reduce((sum, one) => sum + bytesOf(one), 0) > CHANGES_BYTES_MAX)
      return 'the change is too large, or too many changes wait for the handler that is running';
    this.#changes = changes;
    return undefined;
  }

  /** Gives up unread messages that the log no longer has. */
  dropUnread(): void {
    this.mailbox.unread = 0;
    if (this.mailbox.length === 0) this.#attempts = undefined;
  }

  /** Takes the next step of an activation that is `ready`. Synchronous handlers cost no promise. */
  step(): Promise<void> | undefined {
    const change = this.#changes?.shift();
    if (change !== undefined) return void this.#change(change);
    if (this.#scope.releases.size > 0) this.#fireAlarm();
    const queued = this.mailbox.head;
    const running = queued && this.#attempt(queued);
    this.#isRunning = running !== undefined;
    return running?.finally(() => {
      this.#isRunning = false;
    });
  }

  /** Hands the work over to a commit. */
  takeWork(): Work | undefined {
    this.#committing = this.work;
    this.work = undefined;
    return this.#committing;
  }

  /** Returns the record to commit with the work that was just taken. Its version is 0 and it has no `retry` if there is none. */
  toStore(copyBytesMax: number): ActorRecord {
    const record = this.#record;
    const hasChanges = Boolean(this.#changes?.length);
    const waits = this.mailbox.length > 0 || hasChanges;
    if (!waits && record.retry === undefined) return record;
    const { copies, held } = this.mailbox.store(copyBytesMax, this.#attempts !== undefined);
    const { count = 0, error = '', nextAt } = this.#attempts ?? {};
    const needsBytes = hasChanges ? undefined : this.#attempts?.needsBytes;
    const at = (!hasChanges && nextAt) || this.#scope.time.steadyNow();
    return {
      ...record,
      retry: waits ? { at, attempts: count, error, needsBytes, messages: copies.map(storedOf) } : undefined,
      extra: { ...record.extra, held, changes: hasChanges ? this.#changes?.map(storedOf) : undefined },
    };
  }

  /**
   * Goes back to before the work that was taken, because a topic has refused a part of it. From then on, the outputs of
   * each handler are checked, to find the one that fails.
   * @param letterRefusal set if that part is a dead letter.
   */
  undo(letterRefusal?: string): void {
    this.#letterRefusal = letterRefusal;
    const first = this.#committing as Work;
    const both = this.work === undefined ? [first] : [first, this.work];
    const all = (name: 'finished' | 'fired' | 'changes'): Queued[] => both.flatMap((work) => work[name] ?? []);
    this.mailbox.restore(all('finished'), all('fired'), first.copies);
    this.#changes = [...all('changes'), ...(this.#changes ?? [])];
    const release = first.release ?? this.work?.release;
    if (release !== undefined) this.#scope.releases.set(this.key, release);
    [this.#record, this.#attempts] = [first.record, first.attempts];
    [this.#committing, this.work] = [undefined, undefined];
    this.#undos++;
  }

  /** Call it before the actor changes. */
  #begin(): Work {
    this.work ??= {
      record: this.#record,
      attempts: this.#attempts,
      copies: this.mailbox.copies,
      finished: [],
      outgoing: [],
    };
    return this.work;
  }

  #notify(request: ReceivedMessage, reply: Omit<Reply, 'request' | 'key'>): void {
    if (!awaitsReply(this.#scope.tools, request)) return;
    const work = this.#begin();
    work.notices ??= [];
    work.notices.push({ request, key: this.key, ...reply });
    this.#scope.charge(MESSAGE_OVERHEAD_BYTES + (reply.value?.length ?? 0));
  }

  #change(queued: Queued): void {
    const { tools } = this.#scope;
    const work = this.#begin();
    work.changes = [...(work.changes ?? []), queued];
    try {
      const change = queued.message.json() as ActorChange;
      const existed = this.#record.version > 0;
      if (change?.op === 'skip') this.#skip();
      this.#record = { ...applyChange(this.#scope, this.key, this.#record, change), retry: this.#record.retry };
      const retried = this.#attempts && this.mailbox.head && alarmNameOf(tools, this.mailbox.head.message);
      const cleared = change.op === 'set' && change.alarm ? (change.alarm.name ?? '') : undefined;
      if (retried !== undefined && (change.op === 'delete' || retried === cleared)) this.#pass();
      if (change.op !== 'migrate') this.#attempts = undefined;
      const changed: ActorChanged = { existed, waiting: this.mailbox.length };
      this.#notify(queued.message, { value: Buffer.from(JSON.stringify(changed)) });
    } catch (error) {
      this.#notify(queued.message, { value: null, error: errorText(error), isRefused: true });
    }
  }

  #skip(): void {
    const { head } = this.mailbox;
    if (this.#attempts === undefined || head === undefined) throw new Error(NOTHING_TO_SKIP);
    const refusal = this.#takeLetterRefusal();
    if (refusal !== undefined) throw new Error(refusal);
    this.#giveUp(head.message, `skipped after: ${this.#attempts.error}`, this.#attempts.count, true);
  }

  /** Puts a due alarm at the head of the mailbox, if its earlier messages are finished. */
  #fireAlarm(): void {
    const { tools, time, releases } = this.#scope;
    const release = releases.get(this.key);
    const { head } = this.mailbox;
    if (release === undefined || this.#attempts !== undefined) return;
    if (head !== undefined && (head.id < release.offset || alarmNameOf(tools, head.message) !== undefined)) return;
    const work = this.#begin();
    work.release ??= release;
    const alarm = firstDue(this.#record, release);
    if (alarm !== undefined) {
      const fired = {
        message: alarmMessage(tools, this.key, this.#record, alarm),
        id: alarm[1],
        arrivedAt: time.steadyNow(),
      };
      this.#record = afterFiring(this.#record, alarm, time);
      this.mailbox.addAlarm(fired);
      work.fired ??= [];
      work.fired.push(fired);
    }
    if (firstDue(this.#record, release) === undefined) releases.delete(this.key);
  }

  #attempt(queued: Queued): Promise<void> | undefined {
    const { search } = this.#scope;
    const undos = this.#undos;
    const requestId = requestIdOf(queued.message);
    if (requestId !== undefined && this.#answersFromMemory(queued.message, requestId)) return undefined;
    if (search === undefined) return this.#call(queued);
    const suspect = `${queued.id} ${this.key}`;
    const crash = search.finder.verdictOn(search.stall, suspect);
    if (crash === undefined)
      return search.finder.alone(search.stall, suspect, () => (undos === this.#undos ? this.#call(queued) : undefined));
    this.#failed(queued, `the handler ended the plugin's process: ${crash}`, 1);
    // The dead letter is committed at once, before another message can end the process.
    this.#scope.charge(Number.POSITIVE_INFINITY);
    return undefined;
  }

  /** Finishes a message whose request id is known, or is invalid. */
  #answersFromMemory(message: ReceivedMessage, requestId: string): boolean {
    if (requestId.length > REQUEST_ID_CHARS_MAX) {
      this.#refuse(message, `a request id can have up to ${REQUEST_ID_CHARS_MAX} characters`);
      return true;
    }
    const key = replyKeyOf(this.key, requestId);
    const text = this.work?.replies?.get(key) ?? this.#committing?.replies?.get(key) ?? this.#scope.stored(key);
    if (text === undefined) return false;
    const { checksum, value, error }: KeptReply = JSON.parse(text);
    if (checksum !== checksumOf(message)) {
      this.#refuse(message, `the request id ${quoteShort(requestId)} was used with another value or handler`);
      return true;
    }
    const bytes = value === null ? null : Buffer.from(value, 'base64');
    this.#notify(message, { value: bytes, error, isRefused: error !== undefined, isRepeated: true });
    this.#pass();
    return true;
  }

  #call(queued: Queued): Promise<void> | undefined {
    const { tools } = this.#scope;
    const alarm = alarmNameOf(tools, queued.message);
    const trace = startTrace(tools.name, this.key, queued.message);
    let turn: Turn | undefined;
    try {
      turn = new Turn(this.#scope, this.key, this.#record, alarm !== undefined, this.#attemptOf(queued.message));
      const handle = dispatch.bind(null, tools, turn, queued.message, alarm);
      const result = trace === undefined ? handle() : trace.run(handle);
      if (this.#checksOutputs || isThenable(result)) return this.#await(queued, turn, result, trace);
      this.#succeeded(queued, outcomeOf(tools, queued.message, this.#record, turn, trace));
      trace?.end();
    } catch (error) {
      turn?.abandon();
      trace?.end({ error });
      this.#failed(queued, error);
    }
    return undefined;
  }

  /** A retry is checked too, or a topic that stays full would make each one run twice. */
  get #checksOutputs(): boolean {
    return this.#undos > 0 || this.#attempts?.error.startsWith(CANNOT_PUBLISH) === true;
  }

  async #await(queued: Queued, turn: Turn, result: unknown, trace: Trace | undefined): Promise<void> {
    const { tools } = this.#scope;
    const [undos, before] = [this.#undos, this.#record];
    let outcome: Outcome;
    try {
      await within(tools.deadlineMs, result);
      outcome = outcomeOf(tools, queued.message, before, turn, trace);
      trace?.end();
    } catch (error) {
      turn.abandon();
      trace?.end({ error });
      if (undos === this.#undos) this.#failed(queued, error);
      return;
    }
    const checked = this.#checksOutputs ? await this.#scope.newOutputs().prepare(outcome.outgoing) : [];
    if (undos !== this.#undos) return;
    const refusal = checked.find((output): output is Fault => output !== null && 'code' in output);
    if (refusal === undefined) this.#succeeded(queued, outcome);
    else this.#failed(queued, CANNOT_PUBLISH + refusal.message, attemptsMaxOf(tools, queued.message, refusal));
  }

  /** Takes the memory for a handler's result. If there is none, it makes the message wait, and returns false. */
  #reserve(queued: Queued, { grownBytes: bytes }: Outcome): boolean {
    const { tools, time, memory } = this.#scope;
    const { message } = queued;
    if (bytes <= 0) return true;
    const needsBytes = this.#record.version === 0 ? bytes : bytes - EXISTING_MARGIN_BYTES;
    const fits = needsBytes <= memory.freeBytes;
    if (fits) this.#scope.reserve(bytes);
    else if (mayBeGivenUp(tools, message)) this.#failed(queued, NO_MEMORY);
    else this.#wait({ count: this.#attemptOf(message), error: NO_MEMORY, nextAt: time.steadyNow(), needsBytes });
    return fits;
  }

  #succeeded(queued: Queued, outcome: Outcome): void {
    if (!this.#reserve(queued, outcome)) return;
    const { record, outgoing, replied } = outcome;
    this.#scope.charge(record.state.length - this.#record.state.length);
    for (const output of outgoing) {
      this.#begin().outgoing.push(output);
      this.#scope.charge(MESSAGE_OVERHEAD_BYTES + (output.value?.length ?? 0));
    }
    this.#keepReply(queued.message, replied);
    this.#pass();
    this.#record = record;
  }

  #keepReply(message: ReceivedMessage, value: Buffer | null, error?: string): void {
    const requestId = requestIdOf(message);
    if (requestId === undefined) return;
    const { until } = this.#scope.replies;
    const kept: KeptReply = { until, checksum: checksumOf(message), value: value?.toString('base64') ?? null, error };
    const [work, text] = [this.#begin(), JSON.stringify(kept)];
    work.replies ??= new Map();
    work.replies.set(replyKeyOf(this.key, requestId), text);
    this.#scope.charge(MESSAGE_OVERHEAD_BYTES + text.length);
  }

  #failed(queued: Queued, thrown: unknown, attemptsMax = attemptsMaxOf(this.#scope.tools, queued.message)): void {
    const { tools } = this.#scope;
    const { message } = queued;
    const error = errorText(thrown);
    const isFinal = isUnrecoverable(thrown);
    if (isFinal && awaitsReply(tools, message)) {
      this.#keepReply(message, null, error);
      this.#refuse(message, error);
      return;
    }
    tools.api.count('consume_failures');
    const handler = alarmNameOf(tools, message) !== undefined ? 'alarm' : tools.behavior.on ? 'a handler' : 'receive';
    tools.failures.report(handler, thrown, `for the key ${quoteShort(this.key)}`);
    const count = this.#attemptOf(message);
    const isOver = count >= attemptsMax || isFinal;
    this.#followsDeadLetter &&= attemptsMax !== Number.POSITIVE_INFINITY;
    if (tickFailuresOf(tools, message) !== undefined) this.#tickFailed(message, error, count, isOver);
    else if (isOver) this.#giveUpOrPause(queued, error, count, isFinal);
    else this.#pause(queued, error, count);
  }

  #attemptOf(message: ReceivedMessage): number {
    return (this.#attempts?.count ?? tickFailuresOf(this.#scope.tools, message) ?? 0) + 1;
  }

  /**
   * A repeating alarm may fail through a whole outage. So it waits for its retry outside the mailbox, where it would hold
   * back the message or the deadline that ends it. It leaves no dead letter, because its next tick does the same work.
   */
  #tickFailed(message: ReceivedMessage, error: string, count: number, isOver: boolean): void {
    const { tools, time } = this.#scope;
    const name = alarmNameOf(tools, message) as string;
    this.#noteFailure(message, error, count);
    if (!isOver) this.#record = withRetry(this.#record, name, count, retryDelayMs(tools.plan.backoff, count, 0), time);
    this.#pass();
  }

  /**
   * Behind a dead letter, the time that a message has already waited counts towards its pauses. Otherwise a steady stream
   * of bad messages would fall ever further behind.
   */
  #pause({ arrivedAt }: Queued, error: string, count: number): void {
    const { tools, time } = this.#scope;
    const from = this.#followsDeadLetter ? (this.#attempts?.nextAt ?? arrivedAt) : time.steadyNow();
    this.#wait({ count, error, nextAt: Math.max(1, from + retryDelayMs(tools.plan.backoff, count, 0)) });
  }

  #wait(attempts: Attempts): void {
    this.#begin();
    if (this.#attempts === undefined) this.#scope.reserve(WAITING_BYTES + attempts.error.length);
    this.#attempts = attempts;
  }

  /** Tells the caller. A message without one becomes a dead letter, so that it is not lost unseen. */
  #refuse(message: ReceivedMessage, error: string): void {
    const { tools } = this.#scope;
    if (awaitsReply(tools, message)) {
      tools.api.count('requests_refused');
      this.#notify(message, { value: null, error, isRefused: true });
      this.#pass();
    } else this.#giveUpOrPause(this.mailbox.head as Queued, error, this.#attemptOf(message), true);
  }

  #giveUpOrPause(queued: Queued, error: string, attempts: number, isRefused: boolean): void {
    const refusal = this.#takeLetterRefusal();
    if (refusal === undefined) this.#giveUp(queued.message, error, attempts, isRefused);
    else this.#pause(queued, `${refusal}, after: ${error}`, attempts);
  }

  #takeLetterRefusal(): string | undefined {
    const refusal = this.#letterRefusal;
    this.#letterRefusal = undefined;
    return refusal && `cannot write the dead letter: ${refusal}`;
  }

  #giveUp(message: ReceivedMessage, error: string, attempts: number, isRefused: boolean): void {
    const work = this.#begin();
    work.failures ??= [];
    work.failures.push({ message, key: this.key, error, attempts, isRefused });
    this.#noteFailure(message, error, attempts);
    this.#pass();
    this.#followsDeadLetter = !isRefused;
  }

  #noteFailure(message: ReceivedMessage, error: string, attempts: number): void {
    const { tools } = this.#scope;
    const alarm = alarmNameOf(tools, message);
    const failure = { at: tools.clock.now(), error, attempts, ...(alarm !== undefined && { alarm }) };
    this.#begin();
    this.#record = { ...this.#record, extra: { ...this.#record.extra, failure } };
  }

  /** Finishes the first message. It stays in memory only if earlier work may still be undone. */
  #pass(): void {
    const work = this.#committing?.outgoing.length || this.#committing?.failures ? this.#begin() : this.work;
    const queued = this.mailbox.shift();
    work?.finished.push(queued);
    this.#scope.charge(bytesOf(queued) - MESSAGE_OVERHEAD_BYTES);
    this.#attempts = undefined;
    this.#followsDeadLetter = false;
  }
}
