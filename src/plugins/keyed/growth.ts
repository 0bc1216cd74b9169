/**
 * Raises the number of the actors' partitions to a multiple of itself. Each new partition then has one parent, from which
 * it gets all its actors and messages.
 *
 * The record of partition 0 in the state topic says how far the growth has come, so a restart, a restore and a planned
 * promotion all continue it. The owner of partition 0 takes these steps, and opens the partition again after each:
 *
 * 1. It records the present number, and adds partitions to both topics.
 * 2. It records `pausing`, and then fences all other transactional ids. Each owner reads the record after it has opened
 *    its id, so it is either fenced or has seen the record. No message is routed by the old number from here on.
 * 3. It records `moving`. Each old partition now splits itself in its own transactions, and records `moved`.
 * 4. When all have, it records `done`, and the partitions and sources continue with the new number.
 */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { PARTITION_KEY, type PartitionGrowth, type PartitionRecord } from '../../model/components/keyed-actors.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { Topic } from '../../model/topics/topic.ts';
import { faultOf } from '../broker.ts';
import type { OffsetStore } from '../worker/offset-store.ts';
import { committedMessages } from '../worker/records.ts';
import type { Cursor } from '../worker/tailer.ts';
import { fence } from '../worker/transactional-offset-store.ts';
import { commitGrowth, partitionRecordOf, SplitCursor } from './split-cursor.ts';
import type { KeyedTools } from './tools.ts';

const POLL_MS = 100;
const FENCED_AT_ONCE = 50;
/** The search for a partition's record starts with this many offsets at the end of its log, and widens by the factor. */
const [SEARCH_OFFSETS, SEARCH_FACTOR] = [4, 8];

interface Layout {
  readonly repartition: Topic;
  readonly state: Topic;
  /** That of partition 0. Absent if the number has never been raised. */
  readonly growth: PartitionGrowth | undefined;
}

const isSettled = ({ repartition, growth }: Layout): boolean =>
  growth === undefined || (growth.step === 'done' && growth.to === repartition.partitions.length);

const isSplitting = ({ growth }: Layout): boolean => growth?.step === 'moving' || growth?.step === 'moved';

/** Takes no messages. It repeats a step until that returns true, and the partition is then opened again. */
class PausedCursor implements Cursor {
  readonly offset: Offset;
  readonly bytesMax = 1;
  readonly idleMs = 0;
  obstacle: string;
  isEnded = false;
  readonly #step: () => Promise<boolean>;

  constructor({ offset }: OffsetStore, obstacle: string, step: () => Promise<boolean>) {
    this.offset = offset;
    this.obstacle = obstacle;
    this.#step = step;
  }

  async advance(): Promise<number> {
    this.isEnded = await this.#step();
    return this.isEnded ? 0 : POLL_MS;
  }
}

export class Growth {
  readonly #tools: KeyedTools;
  /** The latest read of the layout, which may still run, and the next one, which all callers until its start share. */
  #latest: { readonly startedAt: number; readonly layout: Promise<Layout> } | undefined;
  #next: Promise<Layout> | undefined;

  constructor(tools: KeyedTools) {
    this.#tools = tools;
  }

  /**
   * Returns the cursor for a partition whose offset store has just been opened.
   * @param run makes the ordinary cursor, which must route by the partitions of the given topic until it ends.
   */
  async cursorOn(
    partition: LedPartition,
    offsetStore: OffsetStore,
    run: (repartition: Topic) => Cursor,
  ): Promise<Cursor> {
    const layout = await this.#read();
    const { repartition, state, growth } = layout;
    const hasActors = partition.topic.name === repartition.name;
    const directs = hasActors && partition.index === 0;
    const count = growth?.step === 'done' ? repartition.partitions.length : growth?.to;
    const waitFor = (step: () => Promise<boolean>): Cursor =>
      new PausedCursor(offsetStore, `the actors to move to ${count ?? 'more'} partitions`, step);
    const waitUntil = (isOver: (now: Layout) => boolean): Cursor => waitFor(async () => isOver(await this.#poll()));

    if (growth === undefined || isSettled(layout))
      return directs && (await this.#begin(layout, offsetStore)) ? waitFor(async () => true) : run(repartition);
    if (!hasActors) return waitUntil(isSettled);
    if (!isSplitting(layout))
      return directs
        ? waitFor(() => this.#pause(layout, growth, offsetStore))
        : waitUntil((now) => isSettled(now) || isSplitting(now));
    const own = partitionRecordOf(this.#tools, offsetStore).growth;
    if (partition.index < growth.from && (own?.to !== growth.to || own.step === 'moving')) {
      // This node's metadata may lag behind the record.
      if (Math.min(repartition.partitions.length, state.partitions.length) < growth.to)
        return waitUntil((now) => now.repartition.partitions.length >= growth.to);
      return new SplitCursor(this.#tools, { ...partition, topic: repartition }, state, offsetStore, growth);
    }
    if (directs) return this.#finishing(state, growth, offsetStore);
    return waitUntil((now) => now.growth?.step === 'done' || now.growth?.to !== growth.to);
  }

  /** Returns false if the actors keep their number of partitions. */
  async #begin({ repartition, state, growth }: Layout, offsetStore: OffsetStore): Promise<boolean> {
    const { broker, behavior, api } = this.#tools;
    const from = repartition.partitions.length;
    const to = behavior.partitions ?? from;
    if (to < from) api.log.warn(`partitions is ${to}, but the actors keep their ${from}, which cannot be lowered`);
    if (to <= from || to % from !== 0) return false;
    if (growth === undefined) {
      await commitGrowth(this.#tools, offsetStore, { from, to: from, step: 'done', end: 0 });
      return true;
    }
    try {
      // Spare partitions of the state topic do no harm, so the actors can go on if the second change is refused.
      if (state.partitions.length < to) await broker.growOwnTopic(state, to);
      await broker.growOwnTopic(repartition, to);
      return true;
    } catch (error) {
      const { retryable, message } = faultOf(error);
      if (retryable) throw error;
      api.log.error(`the actors keep ${from} partitions instead of ${to} until the plugin is reloaded: ${message}`);
      return false;
    }
  }

  /** Takes the next of the steps that end all routing by the old number. */
  async #pause({ repartition }: Layout, growth: PartitionGrowth, offsetStore: OffsetStore): Promise<boolean> {
    const { broker, api } = this.#tools;
    if (growth.step === 'done') {
      const [from, to] = [growth.to, repartition.partitions.length];
      // This node's metadata lags behind the record.
      if (to < from) return isSettled(await this.#poll());
      api.log.info(`the actors pause to move from ${from} to ${to} partitions`);
      await commitGrowth(this.#tools, offsetStore, { ...growth, from, to, step: 'pausing' });
      return true;
    }
    if (repartition.partitions.length < growth.to)
      return (await this.#poll()).repartition.version !== repartition.version;
    await this.#fenceOthers(repartition);
    const end = await broker.confirmedEnd(repartition.partitions[0] as PartitionId);
    await commitGrowth(this.#tools, offsetStore, { ...growth, step: 'moving', end });
    return true;
  }

  /** The group's offsets also show the sources that only another node's code reads. */
  async #fenceOthers(repartition: Topic): Promise<void> {
    const { broker, plan, worker } = this.#tools;
    const { parts } = await broker.group({ call: 'committed', group: plan.group });
    const committed = new Set(parts.map(({ topic }) => topic));
    const others = (await broker.topics())
      .filter(({ id, name }) => committed.has(id) || plan.reads(name))
      .flatMap((topic) => topic.partitions.map((id, index) => ({ id, index, topic }) as LedPartition))
      .filter(({ id }) => id !== repartition.partitions[0]);
    const tools = { broker, plan, timeoutMs: worker.transactionMs };
    for (let at = 0; at < others.length; at += FENCED_AT_ONCE)
      await Promise.all(others.slice(at, at + FENCED_AT_ONCE).map((other) => fence(tools, other)));
  }

  /** Waits for the other old partitions, and then ends the pause. */
  #finishing(state: Topic, growth: PartitionGrowth, offsetStore: OffsetStore): Cursor {
    const { topics, api } = this.#tools;
    let next = 1;
    const cursor: PausedCursor = new PausedCursor(offsetStore, '', async () => {
      for (; next < growth.from; next++) {
        cursor.obstacle = `the actors of ${topics.repartition}/${next} to move to ${growth.to} partitions`;
        const other = await this.#growthOf(state, next);
        if (other?.to !== growth.to || other.step !== 'moved') return false;
      }
      await commitGrowth(this.#tools, offsetStore, { ...growth, step: 'done' });
      api.log.info(`the actors continue on ${growth.to} partitions`);
      return true;
    });
    return cursor;
  }

  /** The result is not older than the call. */
  #read(): Promise<Layout> {
    this.#next ??= Promise.allSettled([this.#latest?.layout]).then(() => {
      this.#next = undefined;
      this.#latest = { startedAt: this.#tools.clock.monotonic(), layout: this.#readNow() };
      return this.#latest.layout;
    });
    return this.#next;
  }

  /** The waiting partitions of a node share one read in each interval. */
  #poll(): Promise<Layout> {
    const latest = this.#latest;
    return latest && this.#tools.clock.monotonic() - latest.startedAt < POLL_MS ? latest.layout : this.#read();
  }

  /** The topics come first, because the record exists before they grow. */
  async #readNow(): Promise<Layout> {
    const { broker, topics } = this.#tools;
    const repartition = await broker.topic(topics.repartition, false);
    const state = await broker.topic(topics.state, false);
    return { repartition, state, growth: await this.#growthOf(state, 0) };
  }

  /** Each transaction that changes a partition's state also writes its record, so that is near the end of the log. */
  async #growthOf(state: Topic, index: number): Promise<PartitionGrowth | undefined> {
    const { broker } = this.#tools;
    const log = state.partitions[index] as PartitionId;
    // A deposed or new leader could report an end that lacks the last transaction.
    await broker.confirmedEnd(log);
    const begin = await broker.offsetAt(log, 'begin');
    for (let [end, count] = [await broker.offsetAt(log, 'end'), SEARCH_OFFSETS]; end > begin; count *= SEARCH_FACTOR) {
      const start = Math.max(begin, end - count) as Offset;
      let latest: Buffer | null | undefined;
      for (let offset = start; offset < end; ) {
        const read = await broker.partition<'records'>(log, { type: 'read', offset, bytesMax: MIB });
        if (read.next <= offset) throw new Error(`the leader of ${state.name}/${index} has changed`);
        for (const { key, value } of committedMessages(read, state.name, index, offset))
          if (String(key) === PARTITION_KEY) latest = value;
        offset = read.next;
      }
      if (latest !== undefined) return (JSON.parse(String(latest ?? '{}')) as Partial<PartitionRecord>).growth;
      end = start;
    }
    return undefined;
  }
}
