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
import { CallboardError } from '../../client/errors.ts';
import type { Writer } from '../../core/transaction/decide.ts';
import { STORE_SOURCE, taskIdOf } from '../../model/components/plugins.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import type { DirectReply } from '../../model/replies.ts';
import type { Topic, TopicSettings } from '../../model/topics/topic.ts';
import type { Broker } from '../broker.ts';
import { Commit } from './commit.ts';
import { type ConsumePlan, stateTopicOf } from './consume-plan.ts';
import { findStart, type OffsetStore, type StartAt } from './offset-store.ts';
import type { Output, Publisher } from './publisher.ts';
import { committedMessages, type TimedContent } from './records.ts';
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
  /** Its open transaction holds a lock. */
  isLocked: boolean;
  /** The latest offset store of each partition. An earlier one may hold messages that the latest has committed. */
  readonly offsetStores: Map<PartitionId, OffsetStore>;
}

interface Work {
  readonly offset: Offset;
  readonly changes: StoreChanges;
  readonly outputs: readonly (Output | DirectReply)[];
  readonly confirm?: (() => Promise<void>) | undefined;
  readonly isFirst: boolean;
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
  isSingleton ? group : taskIdOf(group, topic.name, index);

/** Opens the transactional id of a partition's task. Its previous owner can then commit no more, and the group has its offsets. */
export async function fence(
  { broker, plan, timeoutMs }: Pick<TaskTools, 'broker' | 'plan' | 'timeoutMs'>,
  source: LedPartition,
): Promise<Writer> {
  return (
    await broker.transact({ call: 'open', transaction: transactionOf(plan, source), timeoutMs, before: NO_WRITER })
  ).writer;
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
      // The group may not have this session's latest offset yet.
      const earlier = session.offsetStores.get(partition.id);
      const start =
        earlier === undefined || restartAt !== null
          ? await findStart(broker, { ...plan, from }, partition, restartAt)
          : { offset: earlier.offset, resetAt: earlier.resetAt, isCommitted: true };
      let isFirst = !start.isCommitted;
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
          session.isLocked = true;
          return this.#lock(session.writer, topic, log);
        },
        commit: async (
          offset: Offset,
          changes: StoreChanges,
          outputs: Work['outputs'],
          confirm?: () => Promise<void>,
        ): Promise<void> => {
          // The outcome of a failed commit is unknown until a new session has read it.
          this.#session = null;
          await this.#commit(session, partition, { offset, changes, outputs, confirm, isFirst });
          isFirst = false;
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
    this.#session = { writer, isLocked: false, offsetStores: new Map() };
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

  async #commit(session: Session, source: LedPartition, work: Work): Promise<void> {
    const { offset, changes, outputs, confirm } = work;
    const state = this.#state;
    const commit = new Commit(this.#tools, this.#transaction, session.writer);
    if (state !== undefined) commit.add(state.topic, state.log, recordsOf(changes));
    for (const output of outputs) {
      if (!('target' in output)) commit.reply(output);
      else if (output.log !== state?.log) commit.add(output.target, output.log, [output]);
      else throw new Error(`a plugin cannot publish to its state topic, ${state.topic.name}`);
    }
    // Others rely on seeing an open transaction: the writers that wait for a lock, and the actors' new partitions.
    const mustOpen =
      session.isLocked || confirm !== undefined || commit.hasOtherPartitionOf(state?.topic.id, state?.log);
    // The group checks its limits at a partition's first commit.
    const isLogged = (await this.#tools.broker.mayLogCommits()) && !work.isFirst;
    const ended = await commit.run([source.topic.id, source.index, offset], { isLogged, mustOpen, confirm });
    [session.writer, session.isLocked] = [ended.writer, false];
    if (state === undefined) return;
    applyChanges(state.values, changes);
    state.readTo = ended.ends.get(state.log) ?? state.readTo;
  }

  /** The last stable offset stops at the oldest open transaction, so the log is a fair queue that a failover also clears. */
  async #lock(writer: Writer, topic: Topic, log: PartitionId): Promise<void> {
    const commit = new Commit(this.#tools, this.#transaction, writer);
    const own = (await commit.append(topic, log, recordsOf(new Map([['lock', '']])))) - 1;
    for (;;) {
      const stable = await this.#tools.broker.offsetAt(log, 'end');
      if (stable >= own) return;
      await setTimeout(Math.min(LOCK_WAIT_MS_MAX, OPEN_TRANSACTION_WAIT_MS + own - stable));
    }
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
