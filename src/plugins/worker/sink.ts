/**
 * Delivers one partition to the writer that a plugin's `sink` opens for it. A failure is never blamed on a message: the
 * writer is closed, and after a backoff a new one continues at the committed offset.
 */

import { setImmediate } from 'node:timers/promises';
import { partitionAddress } from '../../../actors/partition/contract.ts';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import type { OutgoingMessage } from '../../client/message.ts';
import { errorText } from '../../client/queue/content.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset } from '../../model/ids.ts';
import { KIB, MIB } from '../../model/limits.ts';
import { contentBytes } from '../../model/message.ts';
import { retryDelayMs } from '../../model/queues/queue-settings.ts';
import type { SinkContext, SinkWriter } from '../index.ts';
import { shrunk } from './batch-limit.ts';
import { ClaimLog, type Targets, type Version } from './claims/log.ts';
import { type ConsumerTools, RECOMMIT_MS } from './consumer.ts';
import { deadLettersOf } from './dead-letters.ts';
import { type AnyPlugin, expect } from './definition.ts';
import { HELD_MS, Holds } from './holds.ts';
import type { KeyOrder } from './key-order.ts';
import type { OffsetStore } from './offset-store.ts';
import type { Progress } from './progress.ts';
import { type Draft, draftOf, type Output } from './publisher.ts';
import { committedMessages, inBatches, offsetAfter, toBuffer } from './records.ts';
import { asOriginal, contextForOriginal } from './redrive.ts';
import { StoreView } from './store.ts';
import type { Cursor } from './tailer.ts';

export type { Version };
export type Sink = NonNullable<AnyPlugin['sink']>;

const IDLE_MS = 1_000;
const KEY_WAIT_MS = { min: 20, max: 500 };
const TARGET_WAIT_MS = 200;
const LOOK_BYTES_MAX = 64 * KIB;
const RETRY_AFTER_MS_MAX = 3_600_000;
/** Beyond this, dead letters do not wait for the commit that passes their messages, and so may be repeated. */
const REJECTED_BYTES_MAX = 4 * MIB;
const REJECTED_OVERHEAD_BYTES = 512;

/** What the built-in connectors get beside the public context. */
export interface SinkInternals {
  renewDeadlines(): void;
  /** Fails unless a quorum confirms that this node still leads the partition. */
  confirmLeader(): Promise<void>;
  /** Stages the outputs and tombstones. `postpone` must stop at the offset, or else at the call's first message. */
  stageVersions(targets: Targets, versions: readonly Version[], postpone: (offset?: number) => void): Promise<void>;
}

/** What the built-in connectors add to the opened partition and to their writer. */
export interface OpenedInternals {
  /** When an operator set the committed offset, unless the connector has committed since. */
  readonly resetAt: number | undefined;
}
export interface WriterInternals {
  /** For a target that stores offsets itself: those of all partitions of the topic, by index. */
  storedOffsets?(): Promise<ReadonlyMap<number, number>>;
}

/** The partitions of a sink share them. */
const claimLogs = new WeakMap<Sink, ClaimLog>();

/** What one writer has done since its last commit. */
interface Session {
  readonly writer: SinkWriter<unknown, unknown> & WriterInternals;
  readonly store: StoreView | undefined;
  readonly drafts: Draft[];
  /** The first error of a timer or promise that the writer did not await. It may have lost uncommitted messages. */
  readonly strays: unknown[];
  /** The message that each draft was published for. */
  readonly sources: (ReceivedMessage | undefined)[];
  readonly rejected: Map<ReceivedMessage, string>;
  /** The outputs of versions depend on each other, so none may be refused once they are staged. */
  planned?: { readonly outputs: Output[]; confirm(): Promise<void> } | undefined;
}

export class SinkCursor implements Cursor {
  readonly bytesMax = MIB;
  readonly #tools: ConsumerTools;
  readonly #sink: Sink;
  readonly #partition: LedPartition;
  readonly #offsetStore: OffsetStore;
  readonly #holds: Holds;
  readonly #keyOrder: KeyOrder;
  readonly #missed: (from: Offset, to: Offset) => void;
  #session: Session | undefined;
  #retryAt = 0;
  #keyWaitMs = 0;
  /** Describes the writer's present call, which goes on after a commit that it asks for. */
  #step = '';
  #committedAt: number;
  #failedToOpen = false;
  #isLocked = false;
  /** The offset store cannot be used after a failed commit, whatever the writer makes of the error. */
  #offsetStoreFailure: { readonly error: unknown } | undefined;
  offset: Offset;
  obstacle: string | undefined;
  progress: Progress | undefined;

  constructor(
    tools: ConsumerTools,
    sink: Sink,
    partition: LedPartition,
    offsetStore: OffsetStore,
    keyOrder: KeyOrder,
    missed: (from: Offset, to: Offset) => void,
  ) {
    this.#missed = missed;
    this.#keyOrder = keyOrder;
    this.#tools = tools;
    this.#sink = sink;
    this.#partition = partition;
    this.#offsetStore = offsetStore;
    this.#holds = new Holds(tools.broker, tools.plan.group, partition.index);
    this.offset = offsetStore.offset;
    this.#committedAt = tools.clock.monotonic();
  }

  get idleMs(): number | undefined {
    if (this.#session === undefined) return 0;
    return this.#session.writer.idle && IDLE_MS;
  }

  async advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<number> {
    const { clock } = this.#tools;
    if (next > this.offset && (await this.#holds.isHeld(this.#partition.topic.name, clock.now()))) {
      this.obstacle = 'a redrive, which holds the topic back';
      return HELD_MS;
    }
    if (clock.monotonic() >= this.#retryAt)
      await this.#offsetStore.exclusively(async () => {
        this.obstacle = undefined;
        const session = this.#session;
        try {
          // A new writer may choose another offset, so the messages are read again.
          await (session === undefined ? this.#open() : this.#deliver(session, messages, next));
        } catch (error) {
          // Other partitions wait for the lock, which only a new offset store frees.
          if (this.#isLocked) this.#offsetStoreFailure ??= { error };
          if (this.#offsetStoreFailure === undefined) await this.#backOff(error, session === undefined);
        }
        if (this.#offsetStoreFailure !== undefined) throw this.#offsetStoreFailure.error;
        await this.#holds.release();
      });
    return Math.max(0, this.#retryAt - clock.monotonic());
  }

  async close(): Promise<void> {
    const { actor, failures } = this.#tools;
    const writer = this.#session?.writer;
    this.#session = undefined;
    await actor
      .beside(() => this.#contain([], () => writer?.close?.()))
      .catch((error) => failures.report('close', error));
  }

  #contain<T>(strays: unknown[], run: () => T): T {
    const { worker, failures } = this.#tools;
    return worker.isBuiltIn ? run() : failures.within('sink', run, (error) => strays.length > 0 || strays.push(error));
  }

  async #open(): Promise<void> {
    const { broker, actor, stalls } = this.#tools;
    const { id, topic, index } = this.#partition;
    const { offset, resetAt, store: committed } = this.#offsetStore;
    if (topic.name === this.#tools.plan.retryTopic) await this.#holds.takeOver();
    const [begin, end] = await Promise.all([broker.offsetAt(id, 'begin'), broker.offsetAt(id, 'end')]);
    const store = committed && new StoreView(committed, new Map(), () => undefined);
    const opened = {
      ...{ topic: topic.name, partition: index, topicId: `${topic.id}-${topic.createdAt}`, offset, begin, end },
      resetAt,
      confirmEnd: () => broker.confirmedEnd(id),
      isCompacted: topic.settings.cleanup.includes('compact'),
      firstMessage: (from: number, until: number) => this.#firstMessage(from as Offset, until),
      get store() {
        if (store === undefined) throw new TypeError('the store needs sink.commit: transaction or manual');
        return store;
      },
    };
    const strays: unknown[] = [];
    this.progress?.awaits('its writer to open');
    const writer = await actor.beside((context) => this.#contain(strays, () => this.#sink.open(opened, context)));
    expect(typeof writer?.write === 'function', 'the result of sink.open', writer, 'an object with write');
    this.#session = { writer, store, strays, drafts: [], sources: [], rejected: new Map() };
    const start = writer.offset ?? offset;
    const isValid = writer.offset === undefined || (Number.isSafeInteger(start) && start <= Math.max(end, offset));
    expect(isValid, "the writer's offset", start, `a whole number up to the partition's end, ${end}`);
    this.offset = (start === offset ? offset : Math.max(begin, start)) as Offset;
    if (start < offset) this.#keyOrder.forget();
    if (start < this.offset) this.#missed(start as Offset, this.offset);
    const stall = stalls.get(id);
    if (this.#failedToOpen || this.offset >= end) stalls.end(id);
    // A writer that has gone back may never pass the offset at which its predecessor failed.
    else if (stall !== undefined && this.offset < stall.offset) stalls.set({ ...stall, offset: this.offset });
  }

  async #firstMessage(from: Offset, until: number): Promise<ReceivedMessage | undefined> {
    const { broker } = this.#tools;
    const { id, topic, index } = this.#partition;
    const begin = await broker.offsetAt(id, 'begin');
    for (let offset = Math.max(from, begin) as Offset; offset < until; ) {
      const read = await broker.partition<'records'>(id, { type: 'read', offset, bytesMax: LOOK_BYTES_MAX });
      const [message] = committedMessages(read, topic.name, index, offset);
      if (message !== undefined) return message.offset < until ? message : undefined;
      if (read.next <= offset) throw new Error(`offset ${offset} of ${topic.name}/${index} is not committed yet`);
      offset = read.next;
    }
    return undefined;
  }

  async #deliver(session: Session, messages: Iterable<ReceivedMessage>, readEnd: Offset): Promise<void> {
    const { limit, clock, plan, worker } = this.#tools;
    const isManual = this.#sink.commit === 'manual';
    const { writer, strays } = session;
    // A writer that keeps track of offsets needs those of the partition that it has opened.
    const showsOriginals =
      this.#partition.topic.name === plan.retryTopic && !worker.isBuiltIn && !isManual && writer.offset === undefined;
    const from = this.offset;
    // A writer that holds uncommitted messages must go on, because other partitions may wait for those.
    const isOrdered = writer.keepsKeyOrder === true && readEnd > from && from <= this.#offsetStore.offset;
    const awaitedBy = isOrdered
      ? await this.#keyOrder.awaited(this.#partition, clock.now(), writer.storedOffsets)
      : undefined;
    let next: number = readEnd;
    let awaited: number | undefined;
    function* due(): Generator<ReceivedMessage> {
      for (const message of messages) {
        awaited = awaitedBy?.(message);
        if (awaited !== undefined) {
          next = message.offset;
          return;
        }
        yield message;
      }
    }
    // Looks one batch ahead, so that the last one also covers the transaction markers after it.
    const batches = inBatches(awaitedBy ? due() : messages, () => (showsOriginals ? 1 : limit.messages));
    let batch: readonly ReceivedMessage[] = batches.next().value ?? [];
    if (this.#keyWaitMs > 0 && batch.length > 0) this.progress?.rest();
    do {
      if (strays.length > 0) throw strays[0];
      const following = batches.next().value;
      this.offset = following ? offsetAfter(batch) : (Math.max(from, next) as Offset);
      const [given, end] = [batch, this.offset];
      this.#step = given[0] ? `the write of offset ${given[0].offset}` : 'its writer';
      this.progress?.awaits(this.#step);
      await this.#call(given.length, (context) => {
        const extended = this.#contextOf(context, session, from);
        return this.#contain(strays, () => {
          if (this.offset <= from) return writer.idle?.(extended);
          if (!showsOriginals || given[0] === undefined) return writer.write(given, extended);
          const original = asOriginal(plan, given[0]);
          return writer.write([original], contextForOriginal(extended, original, given[0]));
        });
      });
      await this.#commit(session, isManual ? this.#offsetStore.offset : this.offset, !isManual);
      if (this.offset > (given[0]?.offset ?? from)) this.progress?.renew();
      batch = (this.offset === end && following) || [];
    } while (batch.length > 0);
    const isWaiting = next === from && readEnd > from;
    this.#keyWaitMs = isWaiting ? Math.min(2 * this.#keyWaitMs || KEY_WAIT_MS.min, KEY_WAIT_MS.max) : 0;
    if (!isWaiting) return;
    this.#retryAt = clock.monotonic() + this.#keyWaitMs;
    if (awaited !== undefined)
      this.obstacle = `${this.#partition.topic.name}/${awaited}, which may have an earlier message with the key of offset ${from}`;
  }

  /** The built-in connectors renew their deadlines instead of taking smaller batches. */
  async #call(messages: number, handler: (context: Parameters<Sink['open']>[1]) => unknown): Promise<unknown> {
    const { actor, limit, worker, stalls } = this.#tools;
    if (worker.isBuiltIn || messages === 0) return actor.beside(handler);
    const { id, topic, index } = this.#partition;
    const place = { partition: id, place: `${topic.name}/${index}`, offset: this.#offsetStore.offset };
    const timed = async (): Promise<void> => {
      const startedAt = performance.now();
      await actor.beside(handler);
      limit.succeeded(messages, performance.now() - startedAt);
    };
    // Lets the process answer pings between calls that only compute.
    await setImmediate();
    // One message cannot be split, so the whole plugin backs off if it ends the process.
    if (messages === 1) return timed();
    return stalls.during({ ...place, aloneUntil: 0, attempts: 0, error: '', batchMax: shrunk(messages) }, timed);
  }

  #contextOf(
    context: Parameters<Sink['open']>[1],
    session: Session,
    from: Offset,
  ): SinkContext<unknown, unknown> & { readonly internals: SinkInternals } {
    const { isTransactional } = this.#offsetStore;
    const next = this.offset;
    const now = context.now();
    const checkOpen = (): void => {
      if (this.#session !== session) throw new Error('the writer has been closed');
    };
    return {
      ...context,
      next,
      internals: {
        renewDeadlines: () => {
          this.#tools.actor.renewDeadlines();
          this.progress?.renew();
        },
        confirmLeader: async () => {
          const { broker } = this.#tools;
          await broker.ask(partitionAddress(broker.node, this.#partition.id), { type: 'confirm', barrier: true });
        },
        stageVersions: (...given) => this.#stageVersions(session, ...given),
      },
      reject(message, error = '') {
        checkOpen();
        if (!session.rejected.has(message)) session.rejected.set(message, errorText(error));
      },
      stage(message: OutgoingMessage, source?: ReceivedMessage) {
        checkOpen();
        if (!isTransactional) throw new TypeError('context.stage needs sink.commit: transaction or manual');
        session.drafts.push(draftOf(message, now, toBuffer));
        session.sources.push(source);
      },
      stopAt: (offset) => {
        checkOpen();
        expect(Number.isSafeInteger(offset) && offset >= from, 'the offset', offset, `a whole number from ${from}`);
        this.offset = Math.min(this.offset, offset) as Offset;
        for (const message of session.rejected.keys()) if (message.offset >= offset) session.rejected.delete(message);
      },
      holdBack: async (topic) => {
        checkOpen();
        const { name } = this.#partition.topic;
        if (name !== this.#tools.plan.retryTopic || topic === name)
          throw new TypeError('context.holdBack is for the retry topic, and takes another topic');
        await this.#holds.take(topic, context.now(), this.#tools.plan.hasSingleton === true);
      },
      commit: async (offset) => {
        checkOpen();
        if (this.#sink.commit !== 'manual') throw new TypeError('context.commit needs sink.commit: manual');
        expect(
          Number.isSafeInteger(offset) && offset >= 0 && offset <= this.offset,
          'the offset',
          offset,
          `0 to ${this.offset}`,
        );
        if (session.strays.length > 0) throw session.strays[0];
        return this.#commit(session, offset as Offset, true);
      },
    };
  }

  async #stageVersions(
    session: Session,
    targets: Targets,
    versions: readonly Version[],
    postpone: (offset?: number) => void,
  ): Promise<void> {
    const { broker, plan, publisher, clock } = this.#tools;
    const claims = claimLogs.get(this.#sink) ?? new ClaimLog(broker, plan.group, targets);
    claimLogs.set(this.#sink, claims);
    const drafted = versions.map((version) => ({
      ...version,
      outputs: version.outputs.map((message) => draftOf(message, clock.now(), toBuffer)),
    }));
    const all = drafted.flatMap(({ outputs }) => outputs);
    const sources = drafted.flatMap(({ source, outputs }) => outputs.map(() => source));
    for (const [index, result] of (await publisher.prepareEach(all, this.#partition.index)).entries())
      if ('code' in result) session.rejected.set(sources[index] as ReceivedMessage, errorText(result.message));
      else Object.assign(all[index] as Draft, { partition: result.partition });
    // A version that its topic refuses must not count for the later ones.
    const accepted = drafted.filter(({ source }) => !session.rejected.has(source));
    if (accepted.length === 0) return;
    const planned = await claims.plan(accepted, async (topic, log) => {
      this.#isLocked = true;
      await this.#offsetStore.lock?.(topic, log);
    });
    if (planned === undefined) {
      if (this.#isLocked) this.#retryAt = clock.monotonic() + TARGET_WAIT_MS;
      this.obstacle = 'the other writers of its target topic, which may have an open transaction';
      return postpone();
    }
    const results = await publisher.prepareEach(
      planned.versions.flatMap(({ drafts }) => drafts),
      this.#partition.index,
    );
    session.planned = { outputs: [], confirm: planned.confirm };
    const refused = new Set<string>();
    let taken = 0;
    for (const [index, { drafts, subjects, changesTargets }] of planned.versions.entries()) {
      const { source, onEmpty } = accepted[index] as Version<Draft>;
      // It was planned on top of a version that is refused, so the next call plans it again.
      if (subjects.some((subject) => refused.has(subject))) return postpone(source.offset);
      const own = results.slice(taken, taken + drafts.length);
      taken += drafts.length;
      const fault = own.find((result) => 'code' in result);
      if (fault === undefined) {
        for (const output of own) session.planned.outputs.push(output as Output);
        if (!changesTargets) onEmpty(drafts.length > 0);
      } else {
        session.rejected.set(source, errorText(fault.message));
        for (const subject of subjects) refused.add(subject);
      }
    }
  }

  /** @param takesChanges false if the writer has not asked for this commit, which then only does what cannot wait. */
  async #commit(session: Session, offset: Offset, takesChanges: boolean): Promise<ReceivedMessage[]> {
    const { broker, plan, publisher, clock, api, stalls } = this.#tools;
    const { rejected, store, planned } = session;
    session.planned = undefined;
    const offsetStore = this.#offsetStore;
    const outputs = takesChanges ? (await this.#takeOutputs(session)).concat(planned?.outputs ?? []) : [];
    const changes = new Map(takesChanges ? store?.changes : []);
    let heldBytes = 0;
    for (const message of rejected.keys()) heldBytes += REJECTED_OVERHEAD_BYTES + contentBytes(message);
    const dead = [...rejected]
      .filter(([message]) => heldBytes > REJECTED_BYTES_MAX || (takesChanges && message.offset < offset))
      .sort(([one], [other]) => one.offset - other.offset);
    const isUnchanged = offset === offsetStore.offset && outputs.length + changes.size + dead.length === 0;
    if (isUnchanged && !this.#isLocked && clock.monotonic() - this.#committedAt <= RECOMMIT_MS) {
      if (takesChanges) stalls.endBefore(this.#partition.id, offset);
      return [];
    }
    const hasMoved = offset > offsetStore.offset;
    this.progress?.awaits('the commit');
    const letters = dead.length === 0 ? [] : await deadLettersOf(broker, plan, dead);
    if (offsetStore.isTransactional)
      for (const output of await publisher.prepare(letters.map((letter) => draftOf(letter, clock.now()))))
        outputs.push(output);
    else await Promise.all(letters.map((letter) => publisher.publish(letter)));
    await offsetStore.commit(offset, changes, outputs, planned?.confirm).catch((error) => {
      this.#offsetStoreFailure = { error };
      throw error;
    });
    this.#isLocked = false;
    this.#committedAt = clock.monotonic();
    if (takesChanges) store?.changes.clear();
    for (const [message] of dead) rejected.delete(message);
    api.count('dead_letters', letters.length);
    if (hasMoved) this.progress?.advanced();
    this.progress?.awaits(this.#step);
    stalls.endBefore(this.#partition.id, offset);
    return dead.map(([message]) => message);
  }

  /** A source is rejected if a topic refuses one of its messages, and then none of them is stored. */
  async #takeOutputs({ drafts, sources: staged, rejected }: Session): Promise<Output[]> {
    const sources = staged.splice(0);
    const results = await this.#tools.publisher.prepareEach(drafts.splice(0), this.#partition.index);
    results.forEach((result, index) => {
      if (!('code' in result)) return;
      const source = sources[index];
      if (source === undefined) throw new Error(`cannot publish: ${result.message}`);
      if (!rejected.has(source)) rejected.set(source, errorText(result.message));
    });
    if (rejected.size === 0) return results as Output[];
    return results.filter((_, index) => !rejected.has(sources[index] as ReceivedMessage)) as Output[];
  }

  async #backOff(error: unknown, isOpening: boolean): Promise<void> {
    const { plan, clock, api, worker, failures, stalls } = this.#tools;
    const { id, topic, index } = this.#partition;
    await this.close();
    this.offset = this.#offsetStore.offset;
    this.#failedToOpen = isOpening;
    const attempts = (stalls.get(id)?.attempts ?? 0) + 1;
    const stall = { partition: id, place: `${topic.name}/${index}`, offset: this.offset, aloneUntil: 0, attempts };
    const askedMs = Math.min(Number((error as { retryAfterMs?: number })?.retryAfterMs) || 0, RETRY_AFTER_MS_MAX);
    const waitMs = Math.max(retryDelayMs(plan.backoff, attempts, 0), askedMs);
    this.#retryAt = clock.monotonic() + waitMs;
    stalls.set({ ...stall, error: errorText(error), since: this.progress?.wait?.since });
    api.count('consume_failures');
    const retry = `(retrying ${stall.place} offset ${stall.offset} in ${waitMs} ms)`;
    if (worker.isBuiltIn) api.log.warn(`${errorText(error)} ${retry}`);
    else failures.report('sink', error, retry);
  }
}
