/**
 * The requests of a plugin's process, as src/plugins/broker.ts and src/plugins/worker/commit.ts send them. Those classes
 * use promises and the real clock, which a seeded simulation cannot wait for.
 */
import { catalogAddress } from '../../../actors/catalog/contract.ts';
import { type CoordinatorResponse, coordinatorAddress } from '../../../actors/coordinator/contract.ts';
import { leaderAddress } from '../../../actors/messaging/leaders.ts';
import { type PartitionRequest, type PartitionResponse, partitionAddress } from '../../../actors/partition/contract.ts';
import { type PluginResult, pluginGatewayAddress } from '../../../actors/plugins/contract.ts';
import { type RepliesPolled, repliesAddress, replyLogOf } from '../../../actors/replies/contract.ts';
import type { TransactionsReply } from '../../../actors/transactions/contract.ts';
import type { Address, Message } from '../../../runtime/actor.ts';
import type { Refused, Unnumbered } from '../../../runtime/ask.ts';
import { coordinatorOf } from '../../../src/core/group/hash.ts';
import type { Writer } from '../../../src/core/transaction/decide.ts';
import { actorTopicsOf } from '../../../src/model/components/keyed-actors.ts';
import { STORE_SOURCE, taskIdOf } from '../../../src/model/components/plugins.ts';
import { id, type NodeId, type PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import type { DirectReply } from '../../../src/model/replies.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { buildBatch, committedMessages } from '../../../src/plugins/worker/records.ts';
import { STATE_SETTINGS } from '../../../src/plugins/worker/transactional-offset-store.ts';
import { type BatchProducer, TRANSACTIONAL_FLAG } from '../../../src/records/batch.ts';
import type { GroupRequest } from '../../../src/requests/calls/groups.ts';
import type { ReplyOf } from '../../../src/requests/request.ts';
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import type { SimulatedNode } from '../../../src/testing/simulation/node.ts';
import type { Run } from '../cluster/run.ts';

type Response<Type> = Extract<PartitionResponse, { readonly type: Type }>;

export interface Entry {
  readonly key: string;
  readonly value: string;
}
export type StoredEntry = Entry & { readonly offset: number };

export interface Page {
  readonly entries: readonly StoredEntry[];
  readonly next: number;
}

/** A partition that a task reads. */
export interface Source {
  readonly topic: Topic;
  readonly index: number;
}

/**
 * `logged`: the decision holds everything. `opened`: the batches are written first, as those of a large commit are.
 * `staged`: a Kafka transaction, like a partition's first commit.
 */
export type Form = 'logged' | 'opened' | 'staged';

export interface Work {
  readonly form: Form;
  readonly offset: number;
  readonly writes: ReadonlyMap<PartitionId, readonly Entry[]>;
  readonly replies: readonly DirectReply[];
}

/** The outcome of the request is unknown, or it was refused. */
export class RequestFailed extends Error {}

/** Like the timeout of the plugin's own requests, it outlasts a wait in the coordinator. */
const TIMEOUT_MS = 11_000;
const WAIT_MS = 5_000;
const NO_WRITER: Writer = { producer: -1, epoch: -1 };

export const logOf = ({ topic, index }: Source): PartitionId => topic.partitions[index] as PartitionId;
export const sourcesOf = (topic: Topic): Source[] => topic.partitions.map((_, index) => ({ topic, index }));

export function pageOf(read: Pick<Response<'records'>, 'bytes' | 'aborted' | 'next'>, from: number): Page {
  const entries = Array.from(committedMessages(read, '', 0, id(from)), ({ offset, key, value }) => ({
    offset,
    key: String(key),
    value: String(value),
  }));
  return { entries, next: read.next };
}

/** Null if a request has failed. */
export function* attempt<T>(run: Run, task: Task<T>): Task<T | null> {
  try {
    return yield* task;
  } catch (error) {
    if (!(error instanceof RequestFailed)) throw error;
    run.cluster.trace(error.message);
    return null;
  }
}

/** Runs the tasks side by side, and fails once all have ended if one of them has failed. */
function* together<T>(run: Run, tasks: readonly Task<T>[]): Task<T[]> {
  const results: (T | null)[] = [];
  let pending = tasks.length;
  function* keep(task: Task<T>, index: number, resume: () => void): Task {
    results[index] = yield* attempt(run, task);
    if (--pending === 0) run.cluster.world.clock.soon(resume);
  }
  if (pending > 0)
    yield (resume) => {
      for (const [index, task] of tasks.entries()) run.cluster.spawn(keep(task, index, resume));
    };
  if (results.includes(null)) throw new RequestFailed('a part of the commit has failed');
  return results as T[];
}

export function* createActorTopics(run: Run, plugin: string, partitions: number) {
  const names = actorTopicsOf(plugin);
  const repartition = yield* run.createTopic(names.repartition, partitions, { durability: 'fsync' });
  const create = { type: 'create', name: names.state, partitions, settings: STATE_SETTINGS, onDemand: false };
  const node = run.pickNode();
  const { topic: state } = yield* new Process(run, node).ask<{ readonly topic: Topic }>(catalogAddress(node.id), {
    ...create,
    configText: { [STORE_SOURCE]: names.repartition },
  });
  return { repartition, state };
}

/** A plugin's process on one node. Each method throws {@link RequestFailed}. */
export class Process {
  readonly run: Run;
  readonly #node: SimulatedNode;

  constructor(run: Run, node = run.pickNode()) {
    this.run = run;
    this.#node = node;
  }

  *ask<Reply>(to: Address<never>, message: Message & Record<string, unknown>): Task<Reply> {
    const { clock } = this.run.cluster.world;
    const node = this.#node;
    const responses: (Message | null)[] = [];
    yield (resume) => {
      const finish = (response: Message | null): void => {
        if (responses.push(response) === 1) clock.soon(resume);
      };
      // The process ends with its node.
      const { inits } = node;
      const watch = (leftMs: number): void => {
        if (responses.length > 0) return;
        if (leftMs <= 0 || !node.up || node.inits !== inits) finish(null);
        else clock.after(500, () => watch(leftMs - 500));
      };
      node.ask(to as Address, message, finish);
      watch(TIMEOUT_MS);
    };
    const [response] = responses;
    if (!response) throw new RequestFailed(`${to.name} has not responded to ${message.type}`);
    if (response.type === 'refused') throw new RequestFailed(`${to.name}: ${(response as Refused).fault.message}`);
    return response as Reply;
  }

  leaderOf<In extends Message>(log: number, addressOf: (node: NodeId, log: PartitionId) => Address<In>): Address<In> {
    const { metadata } = this.#node;
    if (metadata === undefined) throw new RequestFailed(`${this.#node.name} is starting`);
    return leaderAddress(metadata, log, addressOf);
  }

  *gateway<T>(message: Message & Record<string, unknown>): Task<T> {
    const { result } = yield* this.ask<PluginResult<T>>(pluginGatewayAddress(this.#node.id), message);
    if (!result.ok) throw new RequestFailed(`${message.type}: ${result.fault.message}`);
    return result.value;
  }

  *partition<Type extends PartitionResponse['type']>(
    log: PartitionId,
    message: Unnumbered<PartitionRequest>,
  ): Task<Response<Type>> {
    return yield* this.ask(this.leaderOf(log, partitionAddress), message);
  }

  *group<R extends GroupRequest & { readonly group: string }>(ask: R): Task<ReplyOf<R['call']>> {
    const to = this.leaderOf(coordinatorOf(ask.group), coordinatorAddress);
    const message = { type: 'ask', client: '', host: '', openedAt: this.run.now, ask };
    const { reply } = yield* this.ask<Extract<CoordinatorResponse, { type: 'answered' }>>(to, message);
    return reply as ReplyOf<R['call']>;
  }

  /** -1 if the group has none. */
  *offsetOf(group: string, { topic, index }: Source): Task<number> {
    const { parts } = yield* this.group({
      call: 'committed',
      group,
      places: [{ topic: topic.id, partition: id(index) }],
    });
    if (parts[0]?.unstable) throw new RequestFailed('a transaction is committing its offset');
    return parts[0]?.offset ?? -1;
  }

  *confirmedEnd(log: PartitionId): Task<number> {
    return (yield* this.partition<'found'>(log, { type: 'confirm', barrier: true })).offset;
  }

  *read(log: PartitionId, offset: number, bytesMax = MIB): Task<Page> {
    return pageOf(yield* this.partition<'records'>(log, { type: 'read', offset: id(offset), bytesMax }), offset);
  }

  /** The committed records up to the confirmed end. */
  *readToEnd(log: PartitionId, from = 0): Task<Page> {
    const end = yield* this.confirmedEnd(log);
    const entries: StoredEntry[] = [];
    let next = from;
    while (next < end) {
      const page = yield* this.read(log, next);
      if (page.next <= next) throw new RequestFailed(`partition ${log} has an open transaction at ${next}`);
      entries.push(...page.entries);
      ({ next } = page);
    }
    return { entries, next };
  }

  /** Waits for records from this offset on. The page is empty if none have arrived in time. */
  *tail(log: PartitionId, offset: number, waitMs = WAIT_MS): Task<Page> {
    const wait = { type: 'awaitOffset', partition: log, offset, uncommitted: false, waitMs };
    const arrived = yield* this.gateway<boolean | Response<'records'>>(wait);
    if (arrived === false) return { entries: [], next: offset };
    return arrived === true ? yield* this.read(log, offset) : pageOf(arrived, offset);
  }

  *poll({ mailbox, topic }: Pick<DirectReply, 'mailbox' | 'topic'>, receipt: number): Task<RepliesPolled> {
    const to = this.leaderOf(replyLogOf(mailbox), repliesAddress);
    return yield* this.ask(to, { type: 'pollReplies', mailbox, topic, receipt, waitMs: WAIT_MS });
  }
}

/** The owner of a task's transactional id, from its opening to the first error. */
export class Session {
  readonly process: Process;
  readonly #group: string;
  readonly #source: Source;
  #writer = NO_WRITER;

  constructor(process: Process, group: string, source: Source) {
    this.process = process;
    this.#group = group;
    this.#source = source;
  }

  get writer(): Writer {
    return this.#writer;
  }

  get transaction(): string {
    return taskIdOf(this.#group, this.#source.topic.name, this.#source.index);
  }

  *open(): Task<Session> {
    yield* this.#transact({ call: 'open', timeoutMs: 10_000, before: NO_WRITER });
    return this;
  }

  /** Returns for each partition an offset that follows the task's earlier commits. */
  *commit({ form, offset, writes, replies }: Work): Task<Map<PartitionId, number | undefined>> {
    const { process } = this;
    const opened = form === 'logged' ? [] : [...writes];
    const appended = yield* together(process.run, [
      ...opened.map(([log, entries]) => this.#append(log, entries)),
      ...(form === 'staged' ? [this.#stage(offset)] : []),
    ]);
    const batches = form === 'logged' ? Array.from(writes, ([log, entries]) => [log, this.#build(entries, 0)]) : [];
    const offsets = [[this.#source.topic.id, this.#source.index, offset]];
    const logged = form !== 'staged' && { logged: { batches, replies, group: this.#group, offsets } };
    const end = { call: 'end', ...this.#writer, commit: true, protocol: 2, ...logged };
    const { ends = appended } = yield* this.#transact(end);
    for (const reply of logged ? [] : replies) yield* attempt(process.run, this.#deliver(reply));
    return new Map(Array.from(writes.keys(), (log, index) => [log, ends[index]]));
  }

  *#transact(call: object): Task<Extract<TransactionsReply, { readonly call: 'end' }>> {
    const ask = { ...call, transaction: this.transaction, openedAt: this.process.run.now };
    const reply = yield* this.process.gateway<Extract<TransactionsReply, { readonly call: 'end' }>>({
      type: 'transact',
      ask,
    });
    this.#writer = { producer: reply.producer, epoch: reply.epoch };
    return reply;
  }

  *#append(log: PartitionId, entries: readonly Entry[]): Task<number> {
    const bytes = this.#build(entries, TRANSACTIONAL_FLAG);
    const append = { type: 'append', acks: 'all', bytes, transaction: { id: this.transaction, joins: true } } as const;
    return (yield* this.process.partition<'appended'>(log, append)).baseOffset + entries.length;
  }

  *#stage(offset: number): Task<number> {
    const { topic, index } = this.#source;
    const { parts } = yield* this.process.group({
      ...{ call: 'commitInTransaction', group: this.#group, member: '', generation: -1 },
      ...{ transaction: this.transaction, ...this.#writer, joins: true },
      offsets: [{ topic: topic.id, partition: id(index), offset: id(offset), leaderEpoch: -1, metadata: '' }],
    } as const);
    if (parts[0]?.fault) throw new RequestFailed(parts[0].fault.message);
    return offset;
  }

  *#deliver(reply: DirectReply): Task {
    const to = this.process.leaderOf(replyLogOf(reply.mailbox), repliesAddress);
    yield* this.process.ask(to, { type: 'deliverReplies', replies: [reply] });
  }

  #build(entries: readonly Entry[], flags: number): Uint8Array {
    const { producer, epoch } = this.#writer;
    return batchOf(this.process.run, entries, producer, epoch, flags);
  }
}

export function batchOf({ now }: Run, entries: readonly Entry[], producer = -1, epoch = -1, flags = 0): Uint8Array {
  const records = entries.map(({ key, value }) => ({
    key: Buffer.from(key),
    value: Buffer.from(value),
    headers: [],
    timestamp: Math.floor(now),
  }));
  const baseSequence = producer < 0 ? -1 : 0;
  return buildBatch(records, { producerId: producer, producerEpoch: epoch, baseSequence } as BatchProducer, flags);
}
