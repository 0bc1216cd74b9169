/**
 * Commits a consumer's offset, the changes to its store and its output in one transaction.
 *
 * A task is one partition, or all partitions of a singleton. It has one transactional id and one partition of a state
 * topic. Opening the id fences the task's previous owner and ends its transaction, so the state and the offsets that are
 * read afterwards belong together, and stay current until this owner commits or is fenced in turn.
 */

import { setTimeout } from 'node:timers/promises';
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { brokerNow } from '../../../runtime/platform/broker-now.ts';
import { oneAtATime } from '../../../runtime/platform/promises.ts';
import { appendTo } from '../../base/collections.ts';
import { crc32c } from '../../client/checksum.ts';
import { CallboardError } from '../../client/errors.ts';
import type { Writer } from '../../core/transaction/decide.ts';
import { STORE_SOURCE } from '../../model/components/plugins.ts';
import type { Offset, PartitionId, ProducerEpoch, ProducerId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import { TRANSACTIONAL_FLAG } from '../../records/batch.ts';
import { stampTime } from '../../records/batch-policy.ts';
import type { Broker } from '../broker.ts';
import { type ConsumePlan, stateTopicOf } from './consume-plan.ts';
import { findStart, type OffsetStore, type StartAt } from './offset-store.ts';
import type { Output, Publisher } from './publisher.ts';
import { buildBatch, committedMessages, runsOf, type TimedContent } from './records.ts';
import { applyChanges, type StoreChanges, type StoredValues } from './store.ts';

/** Only closed segments are compacted, so small ones keep the log short that a new owner must read. */
export const STATE_SETTINGS: Partial<TopicSettings> = {
  cleanup: 'compact',
  engine: 'local',
  durability: 'fsync',
  segmentBytes: 16 * MIB,
  batchBytesMax: MIB,
};
export const OPEN_TRANSACTION_WAIT_MS = 5;
const LOCK_WAIT_MS_MAX = 100;
const NO_WRITER: Writer = { producer: -1, epoch: -1 };

/** The time from opening the transactional id to the first error. */
interface Session {
  writer: Writer;
  /** The latest offset store of each partition. An earlier one may hold messages that the latest has committed. */
  readonly offsetStores: Map<PartitionId, OffsetStore>;
}

interface State {
  readonly topic: Topic;
  readonly log: PartitionId;
  readonly values: StoredValues;
  /** `values` has every committed record before this offset, so a new session reads only the rest. */
  readTo: Offset;
}

/** Keeps a store that is being loaded from filling the heap. */
export interface StoreMeter {
  create(): StoredValues;
  /** @throws if the stores are too large. */
  check(): void;
}

export interface TaskTools {
  readonly meter: StoreMeter | undefined;
  readonly broker: Broker;
  readonly publisher: Publisher;
  readonly plan: ConsumePlan;
  readonly timeoutMs: number;
}

const transactionOf = ({ group, isSingleton }: ConsumePlan, { topic, index }: LedPartition): string =>
  isSingleton ? group : `${group}/${topic.name}/${index}`;

/** Opens the transactional id of a partition's task. Its previous owner can then commit no more. */
export function fence(
  { broker, plan, timeoutMs }: Pick<TaskTools, 'broker' | 'plan' | 'timeoutMs'>,
  source: LedPartition,
): Promise<Writer> {
  return broker.transact({ call: 'open', transaction: transactionOf(plan, source), timeoutMs, before: NO_WRITER });
}

export class Task {
  readonly #tools: TaskTools;
  readonly #transaction: string;
  readonly #source: LedPartition;
  #session: Session | null = null;
  #state: State | undefined;
  readonly #inTurn = oneAtATime();

  constructor(tools: TaskTools, source: LedPartition) {
    this.#tools = tools;
    this.#source = source;
    this.#transaction = transactionOf(tools.plan, source);
  }

  get store(): StoredValues | undefined {
    return this.#state?.values;
  }

  open(partition: LedPartition, from: StartAt, restartAt: Offset | null): Promise<OffsetStore> {
    const { broker, plan } = this.#tools;
    return this.#inTurn(async () => {
      // While keyed actors gain partitions, other tasks fence this one and write to its store.
      if (plan.actors !== undefined) this.#session = null;
      const session = this.#session ?? (await this.#openSession(this.#source));
      const start = await findStart(broker, { ...plan, from }, partition, restartAt);
      const offsetStore = {
        offset: start.offset,
        resetAt: start.resetAt,
        store: this.#state?.values,
        isTransactional: true,
        exclusively: (work: () => Promise<void>): Promise<void> =>
          this.#inTurn(async () => {
            if (this.#session !== session || session.offsetStores.get(partition.id) !== offsetStore)
              throw new CallboardError('UNAVAILABLE', 'its transactional id was opened again');
            await work();
          }),
        lock: (topic: Topic, log: PartitionId): Promise<void> => {
          // Unless a commit follows, a new session must abort the transaction.
          this.#session = null;
          return this.#lock(session.writer, topic, log);
        },
        commit: async (
          offset: Offset,
          changes: StoreChanges,
          outputs: readonly Output[],
          confirm?: () => Promise<void>,
        ): Promise<void> => {
          // The outcome of a failed commit is unknown until a new session has read it.
          this.#session = null;
          await this.#commit(session, partition, offset, changes, outputs, confirm);
          this.#session = session;
          offsetStore.offset = offset;
          offsetStore.resetAt = undefined;
        },
      };
      session.offsetStores.set(partition.id, offsetStore);
      if (!start.isCommitted) await offsetStore.commit(start.offset, new Map(), []);
      return offsetStore;
    });
  }

  async #openSession(partition: LedPartition): Promise<Session> {
    const topic = await this.#stateTopicOf(partition);
    if (topic !== null && topic.settings.cleanup !== 'compact')
      throw new Error(`the cleanup of ${topic.name} is ${topic.settings.cleanup}; a store needs compact`);
    const writer = await fence(this.#tools, partition);
    const index = this.#tools.plan.isSingleton ? 0 : partition.index;
    if (topic !== null) await this.#restore(topic, topic.partitions[index] as PartitionId);
    this.#session = { writer, offsetStores: new Map() };
    return this.#session;
  }

  async #stateTopicOf(partition: LedPartition): Promise<Topic | null> {
    const { broker, plan } = this.#tools;
    const name = stateTopicOf(plan, partition.topic.name);
    if (name === null) return null;
    // Keyed actors create and grow their topics themselves.
    if (plan.actors !== undefined) return broker.topic(name, false);
    // A sink's store describes its progress in a partition, so its topic may grow.
    const mark = plan.isSingleton || plan.sink !== undefined ? {} : { [STORE_SOURCE]: partition.topic.name };
    if (STORE_SOURCE in mark) await checkPartitions(broker, partition.topic, name);
    return broker.ensureTopic(name, plan.isSingleton ? 1 : partition.topic.partitions.length, STATE_SETTINGS, mark);
  }

  async #restore(topic: Topic, log: PartitionId): Promise<void> {
    const { broker } = this.#tools;
    if (this.#state?.log !== log) {
      const offset = await broker.offsetAt(log, 'begin');
      this.#state = { topic, log, values: this.#tools.meter?.create() ?? new Map(), readTo: offset };
    }
    const state = this.#state;
    // A deposed or new leader could report an end that lacks the last transaction.
    const end = await broker.confirmedEnd(log);
    while (state.readTo < end) {
      const read = await broker.partition<'records'>(log, { type: 'read', offset: state.readTo, bytesMax: MIB });
      if (read.next <= state.readTo) throw new CallboardError('UNAVAILABLE', `${topic.name} has an open transaction`);
      for (const { key, value } of committedMessages(read, topic.name, 0, state.readTo))
        if (value === null) state.values.delete(String(key));
        else state.values.set(String(key), value.toString());
      state.readTo = read.next;
      this.#checkSize();
    }
  }

  #checkSize(): void {
    try {
      this.#tools.meter?.check();
    } catch (error) {
      // The other partitions need the memory.
      this.#state?.values.clear();
      this.#state = undefined;
      throw error;
    }
  }

  async #commit(
    session: Session,
    { topic, index }: LedPartition,
    offset: Offset,
    changes: StoreChanges,
    outputs: readonly Output[],
    confirm?: () => Promise<void>,
  ): Promise<void> {
    const { broker, plan } = this.#tools;
    const { writer } = session;
    const transaction = this.#transaction;
    const state = this.#state;
    const byLog = new Map<PartitionId, Output[]>();
    for (const output of outputs) {
      if (output.log === state?.log) throw new Error(`a plugin cannot publish to its state topic, ${state.topic.name}`);
      appendTo(byLog, output.log, output);
    }
    const stageOffset = async (): Promise<void> => {
      const { parts } = await broker.group({
        ...{ call: 'commitInTransaction', group: plan.group, member: '', generation: -1 },
        ...{ transaction, ...writer, joins: true },
        offsets: [{ topic: topic.id, partition: index, offset, leaderEpoch: -1, metadata: '' }],
      } as const);
      if (parts[0]?.fault) throw CallboardError.from(parts[0].fault);
    };
    const [stateEnd] = await Promise.all([
      state && this.#append(writer, state.topic, state.log, recordsOf(changes)),
      stageOffset(),
      ...[...byLog].map(([log, records]) => this.#append(writer, (records[0] as Output).target, log, records)),
    ]);
    await confirm?.();
    session.writer = await broker.transact({ call: 'end', transaction, ...writer, commit: true, protocol: 2 });
    if (state === undefined || stateEnd === undefined) return;
    applyChanges(state.values, changes);
    state.readTo = stateEnd;
  }

  /** The last stable offset stops at the oldest open transaction, so the log is a fair queue that a failover also clears. */
  async #lock(writer: Writer, topic: Topic, log: PartitionId): Promise<void> {
    const own = ((await this.#append(writer, topic, log, recordsOf(new Map([['lock', '']])))) as Offset) - 1;
    for (;;) {
      const stable = await this.#tools.broker.offsetAt(log, 'end');
      if (stable >= own) return;
      await setTimeout(Math.min(LOCK_WAIT_MS_MAX, OPEN_TRANSACTION_WAIT_MS + own - stable));
    }
  }

  /** Each transaction has its own epoch (KIP-890), so its sequences start at 0. Returns the offset after the records. */
  async #append(
    { producer, epoch }: Writer,
    { name, settings }: Topic,
    log: PartitionId,
    records: readonly TimedContent[],
  ): Promise<Offset | undefined> {
    const identity = { producerId: producer as ProducerId, producerEpoch: epoch as ProducerEpoch };
    const transaction = { id: this.#transaction, joins: true };
    let baseSequence = 0;
    let end: Offset | undefined;
    for (const run of runsOf(records, Math.min(settings.batchBytesMax, MIB))) {
      const bytes = buildBatch(run, { ...identity, baseSequence }, TRANSACTIONAL_FLAG);
      if (settings.timestamps === 'append') stampTime(bytes, brokerNow(), crc32c);
      const request = { type: 'append', acks: 'all', bytes, transaction } as const;
      this.#tools.publisher.charge(name, bytes.length);
      end = ((await this.#tools.broker.partition<'appended'>(log, request)).baseOffset + run.length) as Offset;
      baseSequence += run.length;
    }
    return end;
  }
}

/** The catalog keeps a source from growing, but it may be deleted and created again with another number of partitions. */
async function checkPartitions(broker: Broker, source: LedPartition['topic'], stateName: string): Promise<void> {
  const state = await broker.findTopic(stateName);
  if (state === null || source.id < state.id) return;
  // The source may have grown since the task was made.
  const { partitions } = (await broker.findTopic(source.name)) ?? source;
  const [now, before] = [partitions.length, state.partitions.length];
  if (now !== before)
    throw new CallboardError(
      'INVALID_PLUGIN',
      `${source.name} has ${now} partitions, but its store has ${before}, so keys would lose their values; ${now < before ? 'give it' : 'create it again with'} ${before}, or disable the plugin and delete ${stateName} to start with an empty store`,
    );
}

function recordsOf(changes: StoreChanges): TimedContent[] {
  const timestamp = brokerNow();
  return Array.from(changes, ([key, json]) => ({
    key: Buffer.from(key),
    value: json === null ? null : Buffer.from(json),
    headers: [],
    timestamp,
  }));
}
