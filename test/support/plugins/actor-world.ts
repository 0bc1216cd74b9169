/** Keyed actors on a broker in memory. The test moves the clock, chooses which partition runs next, and fails commits. */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { BrokerTime } from '../../../runtime/broker-time.ts';
import type { OutgoingMessage } from '../../../src/client/message.ts';
import {
  type ActorSnapshot,
  holdsActor,
  PARTITION_KEY,
  snapshotOf,
} from '../../../src/model/components/keyed-actors.ts';
import { type Fault, ok } from '../../../src/model/faults.ts';
import { id, type NodeId, type Offset, type PartitionId } from '../../../src/model/ids.ts';
import { type Ask, Broker } from '../../../src/plugins/broker.ts';
import { MeteredValues } from '../../../src/plugins/keyed/memory.ts';
import type { Consumption } from '../../../src/plugins/worker/consumption.ts';
import { checkDefinition } from '../../../src/plugins/worker/definition.ts';
import type { OffsetStore } from '../../../src/plugins/worker/offset-store.ts';
import { draftOf } from '../../../src/plugins/worker/publisher.ts';
import { RunningPlugin } from '../../../src/plugins/worker/running-plugin.ts';
import { applyChanges, type StoredValues } from '../../../src/plugins/worker/store.ts';
import type { Cursor } from '../../../src/plugins/worker/tailer.ts';
import { MemoryBroker } from '../../../src/testing/plugin-broker.ts';

export const EPOCH = 1_800_000_000_000;
const NODE = id<NodeId>(1);
const INJECTED = new Error('injected');

export class ActorWorld {
  elapsedMs = 0;
  readonly time = new BrokerTime({ now: () => EPOCH + this.elapsedMs, monotonic: () => this.elapsedMs });
  readonly broker = new MemoryBroker(3, () => this.time.now());
  /** Decides whether a commit fails, before or after it has taken effect. */
  fault: () => 'before' | 'after' | undefined = () => undefined;
  /** How often actors have read messages that they hold by position. */
  reads = 0;
  /** The topics that refuse all writes. */
  readonly refusals = new Map<string, Fault>();
  readonly #plugin: unknown;
  readonly #memoryBytes: number;
  readonly #stores = new Map<PartitionId, StoredValues>();
  readonly #cursors = new Map<PartitionId, Cursor>();
  /** Those that cannot read on for now. */
  readonly #blocked = new Set<PartitionId>();
  #consumption!: Consumption;

  constructor(plugin: unknown, memoryBytes = 2 ** 29) {
    this.#memoryBytes = memoryBytes;
    this.#plugin = plugin;
    this.time.start(null);
  }

  get partitions(): LedPartition[] {
    return this.broker.topics
      .filter((topic) => this.#consumption.reads(topic))
      .flatMap((topic) => topic.partitions.map((log, index): LedPartition => ({ id: log, index: id(index), topic })));
  }

  /** Starts a new process on what is committed. */
  async start(): Promise<this> {
    const { time } = this;
    const limits = { deadlineMs: 600_000, memoryBytes: this.#memoryBytes, transactionMs: 600_000 };
    const running = new RunningPlugin(
      { definition: checkDefinition(this.#plugin), options: {} },
      {
        broker: new Broker(NODE, this.#ask),
        log: { debug: String, info: String, warn: String, error: String },
        clock: {
          now: () => time.now(),
          monotonic: () => this.elapsedMs,
          steps: time,
          after: () => ({ cancel: String }),
        },
        keeper: { attempt: async () => undefined, keep: String },
        options: { file: '', options: {}, node: NODE, onFailure: 'closed', ...limits },
        crash: (error) => void Promise.reject(error),
      },
    );
    await running.start([]);
    this.#consumption = running.consumption as Consumption;
    Object.defineProperty(this.#consumption, 'stores', { get: () => [...this.#stores.values()] });
    this.#cursors.clear();
    return this;
  }

  /** Retention may delete any record before the group's offset. */
  readonly #ask: Ask = (to, request) => {
    const { offset } = request as { offset?: number };
    if (request.type === 'read' && Number(offset) < (this.broker.offsets.get(id(Number(to.name.split('/')[1]))) ?? 0))
      throw new Error(`offset ${offset} is read after it was committed`);
    if (request.type === 'read') this.reads++;
    if (request.type !== 'checkLogs') return this.broker.ask(to, request);
    const refused = [...this.refusals].flatMap(([name, fault]) =>
      this.broker.topic(name).partitions.map((log) => [log, fault]),
    );
    return Promise.resolve({ type: 'pluginResult', result: ok(refused) });
  };

  get stuck() {
    return this.#consumption.stuckActors;
  }

  get storedBytes(): number {
    return [...this.#stores.values()].reduce((sum, store) => sum + (store as MeteredValues).bytes, 0);
  }

  named(suffix: string): LedPartition {
    return this.partitions.find(({ topic }) => topic.name.endsWith(suffix)) as LedPartition;
  }

  /** The keys of the state topic. */
  get storedKeys(): string[] {
    return [...this.#stores.values()].flatMap((store) => [...store.keys()]);
  }

  get storedTexts(): string[] {
    return [...this.#stores.values()].flatMap((store) => [...store.values()]);
  }

  append(message: OutgoingMessage): void {
    this.broker.append({ ...draftOf(message, this.time.now()), topic: this.broker.topic(message.topic).id });
  }

  texts(topic: string): string[] {
    return this.broker.published.flatMap((message) => (message.topic === topic ? String(message.text()) : []));
  }

  actors<State>(): ActorSnapshot<State>[] {
    return [...this.#stores.values()].flatMap((store) =>
      [...store].flatMap(([key, text]) =>
        holdsActor(key) ? snapshotOf<State>(key, text, store.get(PARTITION_KEY)) : [],
      ),
    );
  }

  /** Lets a partition read up to this many messages. */
  async run(partition: LedPartition, count = 1_000_000): Promise<void> {
    const cursor =
      this.#cursors.get(partition.id) ?? this.#consumption.cursorOn(partition, this.#offsetStoreOf(partition));
    this.#cursors.set(partition.id, cursor);
    const messages = this.broker.log(partition.id).slice(cursor.offset, cursor.offset + count);
    const waitMs = await cursor.advance(messages, id(cursor.offset + messages.length)).catch((error) => {
      if (error !== INJECTED) throw error;
      void cursor.close?.();
      this.#cursors.delete(partition.id);
    });
    if (waitMs) this.#blocked.add(partition.id);
    else this.#blocked.delete(partition.id);
  }

  /** Moves the clock, and runs until nothing is left to do but to wait for handlers. */
  async settle(ms = 0): Promise<void> {
    this.elapsedMs += ms;
    const hasWork = ({ id }: LedPartition): boolean => {
      const { offset = -1, dueInMs = 1 } = this.#cursors.get(id) ?? {};
      return !this.#blocked.has(id) && (offset < this.broker.log(id).length || dueInMs <= 0);
    };
    do for (const partition of this.partitions) await this.run(partition);
    while (this.partitions.some(hasWork));
  }

  #offsetStoreOf({ id: log }: LedPartition): OffsetStore {
    const store = this.#stores.get(log) ?? new MeteredValues();
    this.#stores.set(log, store);
    return {
      offset: this.broker.offsets.get(log) ?? id<Offset>(0),
      store,
      isTransactional: true,
      exclusively: (work) => work(),
      commit: async (offset, changes, outputs) => {
        const fault = this.fault();
        if (fault === 'before') throw INJECTED;
        if (outputs.some((output) => 'target' in output && this.refusals.has(output.target.name))) throw INJECTED;
        this.broker.offsets.set(log, offset);
        applyChanges(store, changes);
        for (const output of outputs)
          if ('target' in output) this.broker.publish({ ...output, topic: output.target.id });
        if (fault === 'after') throw INJECTED;
      },
    };
  }
}
