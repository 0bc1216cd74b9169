/**
 * Delivers the messages of partitions to a plugin's `consume` handler. A failure holds back only its own partition, which
 * is retried with backoff until the handler succeeds or the message becomes a dead letter.
 */
import { CallboardError } from '../../client/errors.ts';
import type { OutgoingMessage, Sent } from '../../client/message.ts';
import { errorText } from '../../client/queue/content.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import type { DeadLetterReason } from '../../model/queues/queue.ts';
import { retryDelayMs } from '../../model/queues/queue-settings.ts';
import type { Broker } from '../broker.ts';
import type { ActorContext, ConsumeContext } from '../index.ts';
import { machineMs, type Stall, type WorkerOptions } from '../worker-protocol.ts';
import type { PluginActor, PluginClock } from './actor.ts';
import { type BatchLimit, shrunk } from './batch-limit.ts';
import type { ConsumePlan } from './consume-plan.ts';
import { deadLettersOf } from './dead-letters.ts';
import { expect } from './definition.ts';
import type { HandlerFailures } from './handler-failures.ts';
import type { OffsetStore } from './offset-store.ts';
import type { Progress } from './progress.ts';
import { type Draft, draftOf, type Output, type Publisher } from './publisher.ts';
import { type Batch, inBatches, offsetAfter } from './records.ts';
import { asOriginal, type ReadPartition } from './redrive.ts';
import { type StoreChanges, StoreView } from './store.ts';
import type { Cursor } from './tailer.ts';

/** An unchanged offset is committed again this often, so that it does not expire. */
export const RECOMMIT_MS = 600_000;
/** The calls for one read share a transaction, up to this age and size. */
const TRANSACTION_MS = 100;
const TRANSACTION_BYTES = 4 * MIB;

/** The host keeps the stalls, so that attempts also count if the handler ends the process. */
export interface StallKeeper {
  /** Announces the stall that applies if the process ends now; null for none. Resolves once the host will get it. */
  attempt(stall: Stall | null): Promise<void>;
  keep(stalls: readonly Stall[]): void;
}

export interface PluginTools {
  readonly worker: WorkerOptions;
  readonly deadlineMs: number;
  readonly plan: ConsumePlan;
  readonly broker: Broker;
  readonly actor: PluginActor;
  readonly publisher: Publisher;
  readonly clock: PluginClock;
  readonly keeper: StallKeeper;
  readonly api: Pick<ActorContext, 'log' | 'count'>;
}

export interface ConsumerTools extends PluginTools {
  readonly failures: HandlerFailures;
  readonly limit: BatchLimit;
  readonly stalls: Stalls;
}

export const KEYED_ACTORS_HINT = 'for a timer that uses stored state, use keyed actors: defineActors and self.setAlarm';

export class Stalls {
  /** The announced stalls of the calls that are running, oldest first. */
  readonly #running = new Set<Stall>();
  readonly #keeper: StallKeeper;
  readonly #byPartition = new Map<PartitionId, Stall>();
  #assigned: ReadonlySet<PartitionId> | undefined;

  constructor(keeper: StallKeeper) {
    this.#keeper = keeper;
  }

  get all(): Stall[] {
    return [...this.#byPartition.values()];
  }

  get(partition: PartitionId): Stall | undefined {
    return this.#byPartition.get(partition);
  }

  restore(stalls: readonly Stall[]): void {
    for (const stall of stalls) this.#byPartition.set(stall.partition, stall);
  }

  /** Ends the stalls of the partitions that this node no longer reads. */
  assign(partitions: ReadonlySet<PartitionId>): void {
    this.#assigned = partitions;
    for (const { partition } of this.all) if (!partitions.has(partition)) this.end(partition);
  }

  /** Ignores a call that fails after its partition has moved away, because nothing here would end that stall. */
  set(stall: Stall): void {
    const { partition } = stall;
    if (this.#assigned?.has(partition) === false) return;
    this.#byPartition.set(partition, { ...stall, since: this.get(partition)?.since ?? stall.since ?? machineMs() });
    this.#keeper.keep(this.all);
  }

  /**
   * For calls that may overlap. If the process ends, the host keeps the stall of the latest one that is still running.
   * @returns the function that withdraws the announcement.
   */
  async announce(stall: Stall): Promise<() => void> {
    this.#running.add(stall);
    await this.#keeper.attempt(stall);
    return () => {
      const wasLatest = [...this.#running].at(-1) === stall;
      if (this.#running.delete(stall) && wasLatest) void this.#keeper.attempt([...this.#running].at(-1) ?? null);
    };
  }

  async during<T>(stall: Stall, call: () => Promise<T>): Promise<T> {
    const withdraw = await this.announce(stall);
    try {
      return await call();
    } finally {
      withdraw();
    }
  }

  /** Ends a stall that the partition has passed. */
  endBefore(partition: PartitionId, offset: Offset): void {
    if ((this.get(partition)?.offset ?? offset) < offset) this.end(partition);
  }

  end(partition: PartitionId): void {
    if (this.#byPartition.delete(partition)) this.#keeper.keep(this.all);
  }
}

/** What one call of the handler has done. None of it takes effect if the call fails. */
interface Call {
  readonly drafts: Draft[];
  readonly rejected: Map<ReceivedMessage, string>;
  store?: StoreView;
  isOpen: boolean;
}

export class ConsumerCursor implements Cursor {
  readonly #tools: ConsumerTools;
  readonly #partition: ReadPartition;
  readonly #isRedriven: boolean;
  readonly #offsetStore: OffsetStore;
  /** After a batch has failed, its messages are delivered one by one, to find the one that fails. */
  #aloneUntil = 0;
  #retryAt = 0;
  #committedAt: number;
  #changes: StoreChanges = new Map();
  #outputs: Output[] = [];
  #uncommittedBytes = 0;
  offset: Offset;
  progress: Progress | undefined;

  constructor(tools: ConsumerTools, partition: ReadPartition, offsetStore: OffsetStore) {
    this.#isRedriven = partition.source !== undefined || partition.topic.name === tools.plan.retryTopic;
    this.#tools = tools;
    this.#partition = partition;
    this.#offsetStore = offsetStore;
    this.offset = offsetStore.offset;
    this.#committedAt = tools.clock.monotonic();
    tools.stalls.endBefore(partition.id, this.offset);
    const stall = tools.stalls.get(partition.id);
    if (stall !== undefined) this.#holdBack(stall);
  }

  async advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<number> {
    const { limit, clock } = this.#tools;
    // Redriven messages are not consecutive in their original partitions.
    const countMax = ({ offset }: ReceivedMessage): number =>
      this.#isRedriven || offset < this.#aloneUntil ? 1 : limit.messages;
    this.progress?.queuesFor('the other partitions of its store');
    if (clock.monotonic() >= this.#retryAt)
      await this.#offsetStore.exclusively(async () => {
        let startedAt = clock.monotonic();
        let isFinished = true;
        for (const batch of inBatches(messages, countMax)) {
          isFinished = await this.#deliver(batch);
          if (!isFinished) break;
          const isDue = clock.monotonic() - startedAt >= TRANSACTION_MS || this.#uncommittedBytes >= TRANSACTION_BYTES;
          if (this.#offsetStore.isTransactional && !isDue) continue;
          await this.#commit();
          startedAt = clock.monotonic();
        }
        if (isFinished && next > this.offset) this.offset = next;
        await this.#commit();
      });
    return Math.max(0, this.#retryAt - clock.monotonic());
  }

  async #commit(): Promise<void> {
    const now = this.#tools.clock.monotonic();
    if (this.offset === this.#offsetStore.offset && now - this.#committedAt <= RECOMMIT_MS) return;
    const hasMoved = this.offset > this.#offsetStore.offset;
    this.progress?.awaits('the commit');
    await this.#offsetStore.commit(this.offset, this.#changes, this.#outputs);
    if (hasMoved) this.progress?.advanced();
    this.#changes = new Map();
    this.#outputs = [];
    this.#uncommittedBytes = 0;
    this.#committedAt = now;
    this.#tools.stalls.endBefore(this.#partition.id, this.offset);
  }

  /** Returns false if the batch must be delivered again. */
  async #deliver(batch: Batch): Promise<boolean> {
    const { plan, api, failures, stalls } = this.#tools;
    const { id, topic, index } = this.#partition;
    const [first] = batch;
    const shown: Batch = this.#isRedriven ? [asOriginal(plan, first)] : batch;
    const known = stalls.get(id);
    const { attempts = 0, error = '' } = known?.offset === first.offset ? known : {};
    if (batch.length === 1 && attempts >= plan.deliveriesMax) {
      await this.#deadLetter(new Map([[shown[0], error]]), 'delivery-limit', attempts);
      this.offset = offsetAfter(batch);
      // Committed at once, because the attempts are forgotten when a later message fails.
      await this.#commit();
      return true;
    }
    const isolates = plan.deliveriesMax !== Number.POSITIVE_INFINITY;
    const stall: Stall = {
      partition: id,
      place: `${topic.name}/${index}`,
      offset: first.offset,
      aloneUntil: isolates ? Math.max(this.#aloneUntil, offsetAfter(batch)) : 0,
      attempts: isolates && batch.length > 1 ? 0 : attempts + 1,
      error: '',
    };
    const failure = await this.#call(shown, stall);
    if (failure === null) {
      this.offset = offsetAfter(batch);
      return true;
    }
    api.count('consume_failures');
    failures.report('consume', failure.error, `at ${stall.place} offset ${stall.offset}`);
    stalls.set({ ...stall, error: errorText(failure.error), since: this.progress?.wait?.since });
    this.#holdBack(stall);
    return false;
  }

  #holdBack({ aloneUntil, attempts }: Stall): void {
    const { plan, clock } = this.#tools;
    const waits = attempts > 0 && attempts < plan.deliveriesMax;
    this.#aloneUntil = aloneUntil;
    this.#retryAt = waits ? clock.monotonic() + retryDelayMs(plan.backoff, attempts, 0) : 0;
  }

  /** Returns why the call failed, or null. */
  async #call(batch: Batch, stall: Stall): Promise<{ error: unknown } | null> {
    const { plan, actor, keeper, publisher, limit, failures } = this.#tools;
    const call: Call = { drafts: [], rejected: new Map(), isOpen: true };
    let failure: { error: unknown } | null = null;
    // Without a limit on the attempts, a failing timer would make its message run for ever.
    const onStray = (error: unknown): void => {
      if (call.isOpen && Number.isFinite(plan.deliveriesMax)) failure ??= { error };
    };
    this.progress?.queuesFor("the plugin's other handlers");
    const hasRun = await actor.run(async (context) => {
      this.progress?.awaits(`the handler, which got offset ${stall.offset}`);
      await keeper.attempt({ ...stall, batchMax: shrunk(batch.length) });
      try {
        const startedAt = performance.now();
        await failures.within('consume', () => plan.handle(batch, this.#contextOf(context, call, batch)), onStray);
        limit.succeeded(batch.length, performance.now() - startedAt);
      } catch (error) {
        if (plan.restartsOnFailure) throw error;
        failure = { error };
      } finally {
        call.isOpen = false;
      }
      void keeper.attempt(null);
    });
    if (!hasRun) throw new Error('the handler failed');
    if (failure !== null) return failure;
    this.progress?.awaits('the topics that the handler publishes to');
    const outputs = await publisher.prepare(call.drafts).catch((error: Error) => {
      if (error instanceof CallboardError && error.retryable) throw error;
      return `cannot publish: ${errorText(error)}`;
    });
    if (typeof outputs === 'string') return { error: outputs };
    this.#stage(outputs);
    for (const [key, json] of call.store?.changes ?? []) {
      this.#changes.set(key, json);
      this.#uncommittedBytes += key.length + (json?.length ?? 0);
    }
    await this.#deadLetter(call.rejected, 'rejected', Math.max(1, stall.attempts));
    return null;
  }

  #contextOf(context: ActorContext<unknown, unknown>, call: Call, batch: Batch): ConsumeContext<unknown, unknown> {
    const { store: committed, isTransactional } = this.#offsetStore;
    const earlier = this.#changes;
    const checkOpen = (): void => {
      if (!call.isOpen)
        throw new Error(`the consume handler has returned, so its transaction has ended; ${KEYED_ACTORS_HINT}`);
    };
    const buffer = (message: OutgoingMessage): Promise<Sent> => {
      checkOpen();
      const draft = draftOf(message, context.now());
      call.drafts.push(draft);
      const { topic, partition = -1, timestamp } = draft;
      return Promise.resolve({ topic, partition, offset: -1, timestamp });
    };
    let members: Set<ReceivedMessage> | undefined;
    return {
      ...context,
      ...(isTransactional && { publish: buffer }),
      get store() {
        if (committed === undefined) throw new TypeError('context.store needs consume.store: true');
        call.store ??= new StoreView(committed, earlier, checkOpen);
        return call.store;
      },
      reject(message, error = '') {
        checkOpen();
        members ??= new Set(batch);
        expect(members.has(message), 'the rejected message', message, 'one of the messages of this call');
        call.rejected.set(message, errorText(error));
      },
    };
  }

  #stage(outputs: readonly Output[]): void {
    for (const output of outputs) {
      this.#outputs.push(output);
      this.#uncommittedBytes += contentBytes(output);
    }
  }

  async #deadLetter(errors: Map<ReceivedMessage, string>, reason: DeadLetterReason, deliveries: number): Promise<void> {
    if (errors.size === 0) return;
    const { plan, broker, publisher, clock, api } = this.#tools;
    const letters = await deadLettersOf(broker, plan, errors, reason, deliveries);
    if (this.#offsetStore.isTransactional)
      this.#stage(await publisher.prepare(letters.map((letter) => draftOf(letter, clock.now()))));
    else await Promise.all(letters.map((letter) => publisher.publish(letter)));
    api.count('dead_letters', letters.length);
  }
}
