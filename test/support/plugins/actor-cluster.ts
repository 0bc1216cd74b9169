/**
 * Keyed actors in several processes, on a broker in memory that has transactions and fences their ids. Unlike in
 * ActorWorld, a step is one request, so a process can fail, freeze or end between any two, and its metadata can lag.
 */
import { setImmediate } from 'node:timers/promises';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import type { Address, Message } from '../../../runtime/actor.ts';
import { BrokerTime } from '../../../runtime/broker-time.ts';
import type { SeededRandom } from '../../../runtime/simulated/random.ts';
import { writeInt64 } from '../../../src/base/bytes.ts';
import { CallboardError } from '../../../src/client/errors.ts';
import type { ReceivedMessage } from '../../../src/client/received-message.ts';
import type { End } from '../../../src/core/transaction/decide.ts';
import { type FaultCode, fault } from '../../../src/model/faults.ts';
import { id, type NodeId, type PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { TOPIC_DEFAULTS, type Topic } from '../../../src/model/topics/topic.ts';
import { Broker } from '../../../src/plugins/broker.ts';
import type { Consumption } from '../../../src/plugins/worker/consumption.ts';
import { checkDefinition } from '../../../src/plugins/worker/definition.ts';
import { buildBatch, committedMessages, contentsOf, type TimedContent } from '../../../src/plugins/worker/records.ts';
import { RunningPlugin } from '../../../src/plugins/worker/running-plugin.ts';
import { readProducerEpoch } from '../../../src/records/batch.ts';
import { partitionOfKey } from '../../../src/records/key-hash.ts';
import { MemoryBroker } from '../../../src/testing/plugin-broker.ts';

const EPOCH = 1_800_000_000_000;
const NO_PRODUCER = { producerId: -1, producerEpoch: -1, baseSequence: -1 } as Parameters<typeof buildBatch>[1];
const RECORDS_PER_READ_MAX = 30;

interface Offsets {
  readonly topic: number;
  readonly partition: number;
  readonly offset: number;
}

/** The members of all requests that the cluster answers itself. */
interface Request extends Pick<Topic, 'name' | 'settings' | 'configText'> {
  readonly type: string;
  readonly topic: string;
  readonly create: boolean;
  readonly partitions: number;
  readonly growsFrom?: number;
  readonly offset: number;
  readonly at?: string;
  readonly bytes: Uint8Array;
  readonly transaction: { readonly id: string };
  readonly ask: {
    readonly call: string;
    readonly transaction: string;
    readonly epoch: number;
    readonly offsets: Offsets[];
    readonly logged?: End['logged'];
    readonly places?: Omit<Offsets, 'offset'>[];
  };
}

interface Transaction {
  readonly epoch: number;
  readonly records: Map<number, TimedContent[]>;
  readonly offsets: Offsets[];
}

export interface Process {
  /** Its requests wait. */
  isFrozen: boolean;
  /** It learns of no new partitions. */
  isLagging?: boolean;
  consumption?: Consumption;
  /** The index of the catalog's version that it knows. */
  metadata: number;
  /** Its partitions, as it believes. */
  readonly tailed: Map<PartitionId, LedPartition>;
  readonly pending: (() => void)[];
}

const refused = (code: FaultCode, text: string) => ({
  type: 'refused',
  fault: fault(code, text),
});
const FENCED = refused('UNAVAILABLE', 'fenced');

export class ActorCluster {
  elapsedMs = 0;
  readonly time = new BrokerTime({ now: () => EPOCH + this.elapsedMs, monotonic: () => this.elapsedMs });
  /** By node. */
  readonly processes: Process[] = [];
  /** The share of the requests that fail, before or after they have taken effect. */
  failureRate = 0;
  /** The name of a topic that cannot gain partitions. */
  fullTopic = '';
  /** The errors that no injected fault explains. */
  readonly errors: unknown[] = [];
  readonly #random: SeededRandom;
  /** It keeps the documents and the feature level. */
  readonly memory = new MemoryBroker(1, () => this.time.now());
  readonly #catalog: (readonly Topic[])[] = [[]];
  readonly #logs: TimedContent[][] = [];
  readonly #offsets = new Map<string, Offsets>();
  readonly #transactions = new Map<string, Transaction>();
  /** The node of each partition. */
  readonly #owners = new Map<PartitionId, number>();

  constructor(random: SeededRandom) {
    this.#random = random;
    this.time.start(null);
  }

  topic(name: string, partitions = 1): Topic {
    return this.#find(name) ?? this.#store({ name, partitions });
  }

  append(
    { topic, key, value }: { topic: string; key: string; value: string },
    headers: TimedContent['headers'] = [],
  ): void {
    const { partitions } = this.topic(topic);
    const record = { key: Buffer.from(key), value: Buffer.from(value), headers, timestamp: this.time.now() };
    this.#logs[partitions[partitionOfKey(record.key, partitions.length)] as number]?.push(record);
  }

  records(topic: string): { partition: number; key: string; value: string | null }[] {
    return (this.#find(topic)?.partitions ?? []).flatMap((log, partition) =>
      (this.#logs[log] ?? []).map(({ key, value }) => ({ partition, key: String(key), value: value && String(value) })),
    );
  }

  /** Ends the node's process, if it has one, and starts another. */
  start(node: number, plugin: unknown): void {
    const process: Process = { isFrozen: false, metadata: this.#catalog.length - 1, tailed: new Map(), pending: [] };
    this.processes[node] = process;
    const ask = (to: Address, request: Message): Promise<Message> =>
      new Promise((resolve) => process.pending.push(() => resolve(this.#answerOrFail(process, to, request))));
    const limits = { deadlineMs: 600_000, memoryBytes: 2 ** 29, transactionMs: 600_000 };
    const { time } = this;
    const running = new RunningPlugin(
      { definition: checkDefinition(plugin), options: {} },
      {
        broker: new Broker(id<NodeId>(1), ask),
        log: { debug: String, info: String, warn: String, error: String },
        clock: {
          now: () => time.now(),
          monotonic: () => this.elapsedMs,
          steps: time,
          after: () => ({ cancel: String }),
        },
        keeper: { attempt: async () => undefined, keep: String },
        options: { file: '', options: {}, node: id(1), onFailure: 'closed', ...limits },
        crash: (error) => this.errors.push(error),
      },
    );
    running.start([]).then(
      () => Object.assign(process, { consumption: running.consumption }),
      (error) => this.errors.push(error),
    );
  }

  /** Gives a node's partitions to another one. The first does not notice that while it is frozen. */
  failOver(from: number, to: number): void {
    for (const [partition, node] of this.#owners) if (node === from) this.#owners.set(partition, to);
  }

  assign({ partitions }: Topic, node: number): void {
    for (const partition of partitions) this.#owners.set(partition, node);
  }

  /** Lets each process that is not frozen take a step. */
  async step(): Promise<void> {
    const random = this.#random;
    for (const [node, process] of this.processes.entries()) {
      if (process.isFrozen) continue;
      if (random.below(10) === 0) this.#refresh(node, process);
      for (let count = random.below(4); count > 0; count--)
        process.pending.splice(random.below(process.pending.length || 1), 1)[0]?.();
    }
    await setImmediate();
  }

  /** Does what the tailer does when partitions or their leaders have changed. */
  #refresh(node: number, process: Process): void {
    const { consumption, tailed } = process;
    if (!process.isLagging && this.#random.below(5) === 0) process.metadata = this.#catalog.length - 1;
    if (consumption === undefined) return;
    const own = (this.#catalog[process.metadata] as Topic[])
      .filter((topic) => consumption.reads(topic))
      .flatMap((topic) => topic.partitions.map((log, index): LedPartition => ({ id: log, index: id(index), topic })))
      .filter((partition) => this.#ownerOf(partition.id) === node);
    const lost = [...tailed.values()].filter((old) => !own.some((one) => one.id === old.id && one.topic === old.topic));
    const gained = own.filter((one) => tailed.get(one.id)?.topic !== one.topic);
    if (lost.length + gained.length === 0) return;
    for (const partition of lost) tailed.delete(partition.id);
    consumption.assigned(new Set(own.map((partition) => partition.id)));
    for (const partition of gained) {
      tailed.set(partition.id, partition);
      void this.#tail(process, consumption, partition);
    }
  }

  #ownerOf(partition: PartitionId): number {
    if (!this.#owners.has(partition)) this.#owners.set(partition, this.#random.below(this.processes.length));
    return this.#owners.get(partition) as number;
  }

  async #tail({ tailed, pending }: Process, consumption: Consumption, partition: LedPartition): Promise<void> {
    const isTailed = async (): Promise<boolean> => {
      await new Promise<void>((resolve) => pending.push(resolve));
      return tailed.get(partition.id) === partition;
    };
    while (await isTailed())
      try {
        const cursor = await consumption.open(partition, null);
        try {
          while (!cursor.isEnded && (await isTailed())) {
            const read = this.#read(partition.id, cursor.offset);
            const { topic, index } = partition;
            const messages: Iterable<ReceivedMessage> = committedMessages(read, topic.name, index, cursor.offset);
            await cursor.advance(messages, id(read.next));
          }
        } finally {
          await cursor.close?.();
        }
      } catch (error) {
        if (!(error instanceof CallboardError && ['UNAVAILABLE', 'UNKNOWN_TOPIC'].includes(error.code)))
          this.errors.push(error);
      }
  }

  async #answerOrFail(process: Process, to: Address, request: Message): Promise<Message> {
    const isFailing = process.consumption !== undefined && this.#random.chance(this.failureRate);
    const response =
      isFailing && this.#random.chance(0.5)
        ? undefined
        : (this.#answer(process, Number(to.name.split('/')[1]), request as unknown as Request) ??
          (await this.memory.ask(to, request)));
    return (isFailing ? refused('UNAVAILABLE', 'injected') : response) as Message;
  }

  #answer(process: Process, log: number, request: Request): object | undefined {
    const known = this.#catalog[process.metadata] as Topic[];
    switch (request.type) {
      case 'resolve': {
        const topic = known.find(({ name }) => name === request.topic) ?? (request.create && this.topic(request.topic));
        return topic ? { type: 'resolved', topic } : refused('UNKNOWN_TOPIC', request.topic);
      }
      case 'list':
        return { type: 'topics', topics: known };
      case 'create':
      case 'alter': {
        const before = this.#find(request.name);
        if (request.growsFrom !== undefined && request.growsFrom !== before?.partitions.length)
          return refused('UNAVAILABLE', 'it has grown');
        if (request.name === this.fullTopic) return refused('INVALID_SETTING', 'too many partitions');
        const topic = before !== undefined && request.growsFrom === undefined ? before : this.#store(request);
        process.metadata = this.#catalog.length - 1;
        return { type: 'changed', topic };
      }
      case 'confirm':
      case 'find':
        return { type: 'found', offset: request.at === 'begin' ? 0 : this.#logs[log]?.length };
      case 'read':
        return this.#read(log, request.offset);
      case 'append':
        return this.#stage(log, request);
      case 'checkLogs':
        return { type: 'pluginResult', result: { ok: true, value: [] } };
      case 'chargeApp':
        return { type: 'pluginResult', result: { ok: true, value: null } };
      case 'denyActors':
        return { type: 'pluginResult', result: { ok: true, value: [] } };
      case 'mayLogCommits':
        return { type: 'pluginResult', result: { ok: true, value: true } };
      case 'ask':
      case 'transact':
        return this.#coordinate(request.ask);
      default:
        return undefined;
    }
  }

  #read(log: number, offset: number) {
    const all = this.#logs[log] as TimedContent[];
    const records = all.slice(offset, offset + 1 + this.#random.below(RECORDS_PER_READ_MAX));
    const bytes = records.length === 0 ? new Uint8Array() : buildBatch(records, NO_PRODUCER);
    if (records.length > 0) writeInt64(bytes, 0, offset);
    return { type: 'records', bytes, next: offset + records.length, stable: all.length, end: all.length };
  }

  /** The records enter their log at the commit. */
  #stage(log: number, { transaction, bytes }: Pick<Request, 'transaction' | 'bytes'>): object {
    const open = this.#transactions.get(transaction.id);
    const contents = contentsOf(bytes, 16 * MIB);
    if (open?.epoch !== readProducerEpoch(bytes) || !contents.ok) return FENCED;
    const staged = open.records.get(log) ?? [];
    open.records.set(log, [...staged, ...contents.value]);
    return { type: 'appended', baseOffset: Number(this.#logs[log]?.length) + staged.length };
  }

  #coordinate(ask: Request['ask']): object {
    const { call, transaction, epoch, offsets, logged, places = [...this.#offsets.values()] } = ask;
    const open = this.#transactions.get(transaction);
    const keyOf = ({ topic, partition }: Omit<Offsets, 'offset'>): string => `${topic}/${partition}`;
    if (call === 'committed')
      return { reply: { parts: places.map((place) => this.#offsets.get(keyOf(place)) ?? { ...place, offset: -1 }) } };
    if (call !== 'open' && open?.epoch !== epoch) return FENCED;
    if (call === 'join') return { type: 'pluginResult', result: { ok: true, value: { all: true, missing: [] } } };
    if (call === 'commitInTransaction') {
      open?.offsets.push(...offsets);
      return { reply: { parts: [] } };
    }
    const ends = logged?.batches.length ? logged.batches.map(([log]) => this.#logs[log]?.length) : undefined;
    if (call === 'end' && open !== undefined) {
      for (const [log, bytes] of logged?.batches ?? []) this.#stage(log, { transaction: { id: transaction }, bytes });
      for (const [topic, partition, offset] of logged?.offsets ?? []) open.offsets.push({ topic, partition, offset });
      for (const [log, records] of open.records) this.#logs[log]?.push(...records);
      for (const offset of open.offsets) this.#offsets.set(keyOf(offset), offset);
    }
    const next = (open?.epoch ?? 0) + 1;
    this.#transactions.set(transaction, { epoch: next, records: new Map(), offsets: [] });
    return { result: { ok: true, value: { producer: 1, epoch: next, ends } } };
  }

  #find(name: string): Topic | undefined {
    return this.#catalog.at(-1)?.find((topic) => topic.name === name);
  }

  /** Creates or grows a topic. */
  #store({ name, partitions, settings, configText }: Pick<Request, 'name' | 'partitions'> & Partial<Request>): Topic {
    const topics = this.#catalog.at(-1) as Topic[];
    const before = this.#find(name);
    const logs = [...(before?.partitions ?? [])];
    while (logs.length < partitions) logs.push(id(this.#logs.push([]) - 1));
    const topic: Topic = before
      ? { ...before, partitions: logs, version: before.version + 1, grownAt: id(this.time.now()) }
      : {
          ...{ id: id(topics.length), name, createdAt: id(this.time.now()), partitions: logs, version: 0 },
          ...{ settings: { ...TOPIC_DEFAULTS, ...settings }, ...(configText && { configText }) },
        };
    this.#catalog.push(before ? topics.with(topic.id, topic) : [...topics, topic]);
    return topic;
  }
}
