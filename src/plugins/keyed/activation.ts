/**
 * One actor during one batch. It handles its messages in order. After a failure, the failed message and those behind it wait
 * in the actor's own record, so the partition's other actors go on.
 */
import { errorText } from '../../client/queue/content.ts';
import { ReceivedMessage } from '../../client/received-message.ts';
import { type ActorRecord, decodeActor, encodeActor } from '../../model/keyed-actors.ts';
import { KIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import { retryDelayMs } from '../../model/queue-settings.ts';
import { quoteShort } from '../../model/text.ts';
import type { Progress } from '../worker/progress.ts';
import type { Draft } from '../worker/publisher.ts';
import type { Stall } from '../worker-protocol.ts';
import type { CrashFinder } from './crash-finder.ts';
import { type Queued, queuedOf, storedOf } from './envelope.ts';
import { awaitsReply, type Failure, type Outputs, type Reply } from './outputs.ts';
import type { PartitionClock } from './partition-clock.ts';
import type { KeyedTools } from './tools.ts';
import { Turn } from './turn.ts';

const WAITING_BYTES_MAX = 256 * KIB;
const MESSAGE_OVERHEAD_BYTES = 256;
const HEADER_OVERHEAD_BYTES = 16;

/** What the actors of one batch share. */
export interface BatchScope {
  readonly tools: KeyedTools;
  readonly time: PartitionClock;
  readonly outputs: Outputs;
  /** Set while the cause of a crash is being searched. */
  readonly search: { readonly finder: CrashFinder; readonly stall: Stall } | undefined;
  readonly progress?: Progress | undefined;
  /** Whether the batch should be committed before more work starts. */
  readonly isFull: boolean;
  /** Counts bytes towards the size of the batch. */
  charge(bytes: number): void;
}

const bytesOf = ({ message }: Queued): number =>
  MESSAGE_OVERHEAD_BYTES + HEADER_OVERHEAD_BYTES * message.headers.length + contentBytes(message);

const isPromise = (value: unknown): value is PromiseLike<unknown> =>
  typeof (value as PromiseLike<unknown> | undefined)?.then === 'function';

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
  /** The committed record, and its text. */
  readonly before: ActorRecord;
  readonly stored: string | undefined;
  readonly outgoing: (Draft | Reply)[] = [];
  readonly failures: Failure[] = [];
  record: ActorRecord;
  readonly #scope: BatchScope;
  /** The stored messages and then those of this batch. Those before `#next` are finished. */
  readonly #queue: Queued[];
  #next = 0;
  #waitingBytes = 0;
  #attempts: number;
  #error: string;
  /** In steady time, or 0 if the actor does not wait. */
  #retryAt: number;
  #checksOutputs = false;
  #running: Promise<void> | undefined;

  constructor(scope: BatchScope, key: string, stored: string | undefined) {
    this.#scope = scope;
    this.key = key;
    this.stored = stored;
    this.before = { ...decodeActor(stored) };
    this.record = this.before;
    const { retry } = this.before;
    this.#queue = retry?.messages.map(queuedOf) ?? [];
    for (const queued of this.#queue) this.#waitingBytes += bytesOf(queued);
    this.#attempts = retry?.attempts ?? 0;
    this.#error = retry?.error ?? '';
    this.#retryAt = retry?.at ?? 0;
  }

  add(queued: Queued): void {
    this.#queue.push(queued);
    this.#waitingBytes += bytesOf(queued);
  }

  /** Replaces the alarm by a message, which is retried like any other. It must be the actor's first work in the batch. */
  addAlarm(now: number): void {
    const { topics, clock } = this.#scope.tools;
    const place = { topic: topics.repartition, partition: -1, offset: -1, timestamp: clock.now() };
    const message = new ReceivedMessage({ ...place, key: Buffer.from(this.key), value: null, headers: [] });
    this.add({ message, id: this.record.alarm, arrivedAt: now });
    Object.assign(this.before, { alarm: 0 });
  }

  /** Handles the messages that need not wait. Synchronous handlers cost no promise. */
  run(): Promise<void> | undefined {
    while (this.#running === undefined && this.#mayContinue())
      this.#running = this.#attempt(this.#queue[this.#next] as Queued)?.then(() => {
        this.#running = undefined;
        return this.run();
      });
    return this.#running;
  }

  /** Starts again from the committed record, and checks the outputs of each turn, to find the one whose output is refused. */
  repeated(): Activation {
    const again = new Activation(this.#scope, this.key, this.stored);
    for (const queued of this.#queue.slice(again.#queue.length)) again.add(queued);
    Object.assign(again.before, { alarm: this.before.alarm });
    again.#checksOutputs = true;
    return again;
  }

  /** Returns the text to store, or null to delete the actor. */
  finish(): string | null {
    if (this.#next < this.#queue.length) {
      const messages = this.#queue.slice(this.#next).map(storedOf);
      const at = this.#retryAt || this.#scope.time.steadyNow();
      this.record = { ...this.record, retry: { at, attempts: this.#attempts, error: this.#error, messages } };
    } else if (this.record.retry !== undefined) this.record = { ...this.record, retry: undefined };
    return this.record.version === 0 && this.record.retry === undefined ? null : encodeActor(this.record);
  }

  #mayContinue(): boolean {
    if (this.#next === this.#queue.length) return false;
    if (this.#waitingBytes > WAITING_BYTES_MAX) return true;
    if (this.#retryAt !== 0) return this.#retryAt <= this.#scope.time.steadyNow() && !this.#hasFailed;
    // A long queue of slow messages takes turns with the partition's other actors.
    return this.before.retry === undefined || !this.#scope.isFull;
  }

  /** Whether the first waiting message has already failed in this batch. */
  get #hasFailed(): boolean {
    return this.#attempts > (this.#next === 0 ? (this.before.retry?.attempts ?? 0) : 0);
  }

  #attempt(queued: Queued): Promise<void> | undefined {
    const { search } = this.#scope;
    if (search === undefined) return this.#call(queued);
    const suspect = `${queued.id} ${this.key}`;
    const crash = search.finder.verdictOn(search.stall, suspect);
    if (crash === undefined)
      return search.finder.alone(search.stall, suspect, () => this.#call(queued)) as Promise<void>;
    this.#failed(queued, `the handler ended the plugin's process: ${crash}`, true);
    // The dead letter is committed at once, before another message can end the process.
    this.#scope.charge(Number.POSITIVE_INFINITY);
    return undefined;
  }

  #call(queued: Queued): Promise<void> | undefined {
    const { tools, time } = this.#scope;
    const { behavior, topics } = tools;
    const isAlarm = queued.message.topic === topics.repartition;
    let turn: Turn | undefined;
    try {
      if (isAlarm && behavior.alarm === undefined)
        throw new TypeError('an alarm is due, but there is no alarm handler');
      turn = new Turn(tools, time, this.key, this.record, isAlarm);
      const result = isAlarm ? behavior.alarm?.(turn) : behavior.receive(queued.message, turn);
      if (this.#checksOutputs || isPromise(result)) return this.#await(queued, turn, result);
      this.#succeeded(queued, turn.finish(), this.#outgoingOf(queued, turn));
    } catch (error) {
      turn?.abandon();
      this.#failed(queued, error);
    }
    return undefined;
  }

  async #await(queued: Queued, turn: Turn, result: unknown): Promise<void> {
    const { tools, outputs } = this.#scope;
    let record: ActorRecord;
    try {
      await within(tools.deadlineMs, result);
      this.#scope.progress?.renew();
      record = turn.finish();
    } catch (error) {
      turn.abandon();
      return this.#failed(queued, error);
    }
    const outgoing = this.#outgoingOf(queued, turn);
    for (const output of this.#checksOutputs ? await outputs.prepare(outgoing) : [])
      if (output !== null && 'code' in output) return this.#failed(queued, `cannot publish: ${output.message}`);
    this.#succeeded(queued, record, outgoing);
  }

  #outgoingOf({ message }: Queued, { drafts, replied }: Turn): (Draft | Reply)[] {
    if (replied === undefined && !awaitsReply(this.#scope.tools, message)) return drafts;
    return [...drafts, { request: message, key: this.key, value: replied ?? null }];
  }

  #succeeded(queued: Queued, record: ActorRecord, outgoing: readonly (Draft | Reply)[]): void {
    this.#scope.charge(record.state.length - this.record.state.length);
    this.record = record;
    for (const message of outgoing) {
      this.outgoing.push(message);
      this.#scope.charge(MESSAGE_OVERHEAD_BYTES + (message.value?.length ?? 0));
    }
    this.#pass(queued);
  }

  #failed(queued: Queued, error: unknown, isFinal = false): void {
    const { plan, api, failures, topics } = this.#scope.tools;
    const { message, arrivedAt } = queued;
    api.count('consume_failures');
    failures.report(
      message.topic === topics.repartition ? 'alarm' : 'receive',
      error,
      `for the key ${quoteShort(this.key)}`,
    );
    this.#error = errorText(error);
    if (++this.#attempts >= plan.deliveriesMax || isFinal) {
      this.failures.push({ message, key: this.key, error: this.#error, attempts: this.#attempts });
      this.#pass(queued);
      return;
    }
    // Pauses count from the message's arrival, so a steady stream of bad messages does not fall ever further behind.
    const from = this.#attempts === 1 ? arrivedAt : this.#retryAt;
    this.#retryAt = Math.max(1, from + retryDelayMs(plan.backoff, this.#attempts, 0));
  }

  #pass(queued: Queued): void {
    this.#next++;
    this.#waitingBytes -= bytesOf(queued);
    this.#attempts = 0;
    this.#retryAt = 0;
  }
}
