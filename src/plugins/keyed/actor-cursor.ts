/** Runs the actors of one partition of the repartition topic. Batches of messages and of alarms take turns, each in a transaction. */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import type { ReceivedMessage } from '../../client/received-message.ts';
import type { Offset } from '../../model/ids.ts';
import { PARTITION_KEY, type PartitionRecord } from '../../model/keyed-actors.ts';
import type { Stalls } from '../worker/consumer.ts';
import type { Ledger } from '../worker/ledger.ts';
import type { Progress } from '../worker/progress.ts';
import type { Output } from '../worker/publisher.ts';
import type { StoreChanges, StoredValues } from '../worker/store.ts';
import type { Cursor } from '../worker/tailer.ts';
import { Alarms } from './alarms.ts';
import { Batch } from './batch.ts';
import type { CrashFinder } from './crash-finder.ts';
import { type ActorMemory, actorBytes } from './memory.ts';
import { Outputs } from './outputs.ts';
import { PartitionClock } from './partition-clock.ts';
import { newerVersion } from './setup.ts';
import type { KeyedTools } from './tools.ts';
import type { Watermark } from './watermark.ts';

/** Alarms within the shorter time share a transaction. The longer one bounds how late a step of the clock is noticed. */
const IDLE_MS = { min: 40, max: 1_000 };
const SEARCHED_OFFSETS_MIN = 100;

export interface PartitionServices {
  readonly stalls: Stalls;
  readonly finder: CrashFinder;
  readonly memory: ActorMemory;
  readonly watermark: Watermark;
  committed(): void;
}

export class ActorCursor implements Cursor {
  offset: Offset;
  obstacle: string | undefined;
  progress: Progress | undefined;
  readonly #tools: KeyedTools;
  readonly #services: PartitionServices;
  readonly #partition: LedPartition;
  readonly #ledger: Ledger;
  readonly #store: StoredValues;
  readonly #time: PartitionClock;
  readonly #alarms: Alarms;
  #storedStepsMs: number;
  #isLoaded = false;
  #hasMoreAlarms = false;
  #lastBatchOffsets = 0;

  /** @throws if newer code has written to the partition. */
  constructor(tools: KeyedTools, services: PartitionServices, partition: LedPartition, ledger: Ledger) {
    this.#tools = tools;
    this.#services = services;
    this.#partition = partition;
    this.#ledger = ledger;
    this.offset = ledger.offset;
    this.#store = ledger.store as StoredValues;
    const text = this.#store.get(PARTITION_KEY);
    const stored: PartitionRecord | undefined = text === undefined ? undefined : JSON.parse(text);
    if (stored !== undefined && stored.version > tools.version) throw newerVersion(stored.version, tools.version);
    this.#storedStepsMs = stored?.steppedMs ?? 0;
    this.#time = new PartitionClock(tools.clock, stored);
    this.#alarms = new Alarms(tools, this.#time, services.watermark, this.#store);
  }

  get dueInMs(): number {
    return this.#isLoaded ? this.#alarms.dueInMs : 0;
  }

  get idleMs(): number | undefined {
    const { dueInMs } = this;
    if (this.#hasMoreAlarms) return 0;
    if (dueInMs === Number.POSITIVE_INFINITY) return undefined;
    // The watermark costs a request for each source partition, so it is polled less often if there are many.
    return Math.min(IDLE_MS.max, Math.max(IDLE_MS.min, this.#services.watermark.sourceCount, dueInMs));
  }

  async advance(messages: Iterable<ReceivedMessage>, next: Offset): Promise<number> {
    const { stalls } = this.#services;
    const { id } = this.#partition;
    await this.#ledger.exclusively(async () => {
      if (!this.#isLoaded) await this.#alarms.load();
      this.#isLoaded = true;
      if (next > this.offset) await this.#run((batch) => this.#deliver(batch, messages, next), false);
      this.#hasMoreAlarms = false;
      const wakes = await this.#alarms.release(id, this.offset);
      if (wakes) await this.#run((batch) => this.#wake(batch), true);
      this.obstacle = wakes || this.dueInMs > 0 ? undefined : this.#describeLateAlarms();
      if (this.#time.steppedMs !== this.#storedStepsMs) await this.#commit(new Map(), []);
      // The search for a crash's cause ends with the batch that crashed. A batch of alarms has no offsets.
      const until = stalls.get(id)?.aloneUntil ?? 0;
      if (until === 0 ? wakes || this.dueInMs > 0 : this.offset >= Math.min(next, until)) stalls.end(id);
    });
    return 0;
  }

  #describeLateAlarms(): string {
    const { obstacle } = this.#services.watermark;
    return `the messages that precede its due alarms${obstacle === undefined ? '' : `: ${obstacle}`}`;
  }

  async #deliver(batch: Batch, messages: Iterable<ReceivedMessage>, next: Offset): Promise<void> {
    let end = next;
    for (const message of messages) {
      const room = batch.deliver(message);
      if (room !== undefined) await room;
      if (!batch.isFull) continue;
      end = (message.offset + 1) as Offset;
      break;
    }
    this.#lastBatchOffsets = end - this.offset;
    this.offset = end;
  }

  async #wake(batch: Batch): Promise<void> {
    for (const key of this.#alarms.take()) {
      const room = batch.wake(key);
      if (room !== undefined) await room;
      this.#hasMoreAlarms = batch.isFull;
      if (this.#hasMoreAlarms) return;
    }
  }

  async #run(fill: (batch: Batch) => Promise<void>, isWaking: boolean): Promise<void> {
    const { finder, stalls } = this.#services;
    const [tools, partition] = [this.#tools, this.#partition];
    const until = isWaking ? 0 : this.offset + SEARCHED_OFFSETS_MIN + this.#lastBatchOffsets;
    const stall = finder.stallOf(partition, this.offset, until);
    const search = finder.isSearching ? { finder, stall } : undefined;
    const work = async () => {
      const outputs = new Outputs(tools, partition.topic, partition.index);
      const batch = new Batch({ tools, time: this.#time, outputs, search, progress: this.progress }, this.#store);
      await fill(batch);
      return {
        outputs: await batch.finish(),
        changes: this.#takeChanges(batch, isWaking),
        deadLetters: batch.failures.length,
      };
    };
    this.progress?.awaits("its actors' handlers");
    const { changes, outputs, deadLetters } = await tools.failures.within('an actor', () =>
      search === undefined ? stalls.during(stall, work) : work(),
    );
    await this.#commit(changes, outputs);
    this.progress?.advanced();
    this.#alarms.compact();
    tools.api.count('dead_letters', deadLetters);
  }

  /** The index may change ahead of the commit, because a failed commit ends the cursor. */
  #takeChanges({ activations }: Batch, wereWoken: boolean): StoreChanges {
    const changes: StoreChanges = new Map();
    let grownBytes = 0;
    for (const activation of activations.values()) {
      const { key, stored = null, before } = activation;
      const text = activation.finish();
      this.#alarms.update(key, activation.record, wereWoken ? undefined : before);
      if (text === stored) continue;
      changes.set(key, text);
      if (text?.length !== stored?.length) grownBytes += actorBytes(key, text) - actorBytes(key, stored);
    }
    activations.clear();
    this.#services.memory.checkGrowth(grownBytes);
    return changes;
  }

  /** The transaction is fenced like any other, also if it has only alarms and leaves the offset as it is. */
  async #commit(changes: StoreChanges, outputs: readonly Output[]): Promise<void> {
    const { clock, version } = this.#tools;
    const { steppedMs } = this.#time;
    if (changes.size > 0 || steppedMs !== this.#storedStepsMs)
      changes.set(PARTITION_KEY, JSON.stringify({ steppedMs, at: clock.now(), version } satisfies PartitionRecord));
    this.progress?.awaits('the commit');
    await this.#ledger.commit(this.offset, changes, outputs);
    this.#storedStepsMs = steppedMs;
    this.#services.committed();
  }
}
