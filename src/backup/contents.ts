/** Reads a backup's topics, and replays its state logs to find who consumed them and how far. */

import { appendTo } from '../base/collections.ts';
import type { PortableRecord } from '../core/catalog/restore-checks.ts';
import { PartitionBacklog } from '../core/delivery/backlog.ts';
import { isQueueId } from '../core/delivery/following.ts';
import { Page, type Piece } from '../core/delivery/index/page.ts';
import type { MoveRecord } from '../core/delivery/move.ts';
import type { Queue, QueueEnvironment } from '../core/delivery/queue.ts';
import { QUEUE_RECORD_TYPES, type QueueRecord, QueueState } from '../core/delivery/queue-state.ts';
import { decodeScheduleRecord, Schedule } from '../core/delivery/schedule/schedule.ts';
import { Groups } from '../core/group/groups.ts';
import { partitionOf, topicOf } from '../core/group/partition-sets.ts';
import { decodeGroupRecord } from '../core/group/record.ts';
import { HeapBudget } from '../model/budgets/heap-account.ts';
import { id, type PartitionId, type TopicId } from '../model/ids.ts';
import type { Documents } from '../model/metadata/documents.ts';
import type { Dependent } from '../model/operations/dependents.ts';
import { resultsTopicOf } from '../model/queues/job.ts';
import { hasOutcomeName } from '../model/queues/kept-jobs.ts';
import { type IndexedQueueRef, RELOCATION_LOG } from '../model/queues/queue.ts';
import { isInternal, type Topic } from '../model/topics/topic.ts';
import type { BackedUpLog, Manifest } from './manifest.ts';
import { isGroupLog, isQueueLog, isSchedulerLog } from './state-logs.ts';
import type { Target } from './target.ts';
import { bytesOf, type UnfinishedCommits, unfinishedCommits } from './topic-copy.ts';
import { documentsIn, readMetadata, readState, topicsOf } from './verify.ts';

export interface Position {
  readonly offset: number;
  readonly metadata: string;
}

/** A native queue, job queue, share group or POP group. */
export interface BackedUpQueue {
  readonly name: string;
  readonly isIndexed: boolean;
  /** It only lists a job queue's outcomes, and has no consumers. */
  readonly isOutcomeList: boolean;
  /** The topics to which it writes results and dead letters. */
  readonly outputs: readonly string[];
  /** The number of its unfinished messages in each topic that it consumes. */
  readonly unfinished: Map<TopicId, number>;
  /** The lowest offset that it needs in each partition. */
  readonly lowest: Map<PartitionId, number>;
}

const never = (): boolean => false;
const nothing = (): undefined => undefined;

/** For queues that only replay their records. */
const IDLE: QueueEnvironment = {
  ...{ now: 0, dateLagMs: 0, deadPerQueue: 0, isSpillFailing: false, replaying: true, rerouting: false },
  ...{ isFullFor: never, lose() {}, mayShelve: never, isCrowding: never, deadLetterRefused: never },
  ...{ recordForExpiry: nothing, count: nothing, stalled: nothing, change: nothing, loadHead: nothing },
  ...{ touch: nothing, untouch: nothing, random: () => 0, restated: (expiresAt: number) => expiresAt },
};

function add<K>(counts: Map<K, number>, key: K, count: number): void {
  counts.set(key, (counts.get(key) ?? 0) + count);
}

export class Contents {
  readonly manifest: Manifest;
  readonly documents: Documents;
  readonly namespaces: readonly string[];
  readonly topics: ReadonlyMap<TopicId, Topic>;
  /** By group, topic and partition. */
  readonly groups = new Map<string, Map<TopicId, Map<number, Position>>>();
  readonly queues = new Map<string, BackedUpQueue>();
  /** The unfinished messages of AMQP queues and MQTT sessions, for each topic that was routed to such consumers. */
  readonly mapped = new Map<TopicId, Dependent[]>();
  /** The topics for which the schedulers have any state. */
  readonly schedules = new Map<TopicId, { delayed: number; repeats: number }>();
  /** The topics to which dead letters were on their way, and those that had their values. */
  readonly moveTargets = new Set<TopicId | undefined>();
  readonly moveSources = new Set<TopicId | undefined>();
  readonly #owners: ReadonlyMap<PartitionId | undefined, TopicId>;
  readonly #logs: ReadonlyMap<PartitionId, BackedUpLog>;

  /** @throws BackupDamaged */
  static async read(target: Target, manifest: Manifest): Promise<Contents> {
    const metadata = await readMetadata(target, manifest);
    const contents = new Contents(manifest, metadata);
    const commits = await unfinishedCommits(target, manifest);
    for (const log of manifest.logs) {
      if (isGroupLog(log.log)) contents.#addGroups(await readState(target, log), commits);
      else if (isQueueLog(log.log)) contents.#addQueues(await readState(target, log));
      else if (isSchedulerLog(log.log)) contents.#addSchedule(await readState(target, log));
    }
    return contents;
  }

  private constructor(manifest: Manifest, metadata: readonly PortableRecord[]) {
    const topics = topicsOf(metadata);
    this.manifest = manifest;
    this.documents = documentsIn(metadata);
    this.namespaces = metadata.flatMap((record) => (record.type === 'documents' ? record.namespace : []));
    this.topics = new Map(topics.flatMap((topic) => (isInternal(topic.name) ? [] : [[topic.id, topic] as const])));
    this.#owners = new Map(topics.flatMap(({ id, partitions }) => partitions.map((log) => [log, id] as const)));
    this.#logs = new Map(manifest.logs.map((log) => [log.log, log]));
  }

  spanOf(log: PartitionId | undefined): { readonly begin: number; readonly end: number } {
    return this.#logs.get(log as PartitionId) ?? { begin: 0, end: 0 };
  }

  offsetsIn({ partitions }: Topic): number {
    return partitions.reduce((sum, log) => sum + this.spanOf(log).end - this.spanOf(log).begin, 0);
  }

  listing() {
    const byName = (one: { name: string }, other: { name: string }): number => (one.name < other.name ? -1 : 1);
    const topics = Array.from(this.topics.values(), (topic) => ({
      name: topic.name,
      partitions: topic.partitions.length,
      offsets: this.offsetsIn(topic),
      delayed: this.schedules.get(topic.id)?.delayed ?? 0,
      bytes: bytesOf(topic.partitions.flatMap((log) => this.#logs.get(log) ?? [])),
    }));
    const queues = [...this.queues.values()]
      .filter(({ isOutcomeList }) => !isOutcomeList)
      .map(({ name, unfinished }) => ({
        name,
        topics: [...unfinished.keys()].flatMap((topic) => this.topics.get(topic)?.name ?? []),
        unfinished: [...unfinished.values()].reduce((sum, count) => sum + count, 0),
      }));
    return { topics: topics.sort(byName), queues: queues.sort(byName) };
  }

  /** The offsets of a transaction count exactly if its records do. */
  #addGroups(records: readonly unknown[], { committing, owed }: UnfinishedCommits): void {
    const groups = new Groups();
    for (const record of records.map(decodeGroupRecord)) if (record !== null) groups.apply(record);
    for (const group of [...groups.all()]) {
      for (const producer of committing) groups.apply({ group: group.name, type: 'settled', producer, commit: true });
      for (const [topic, index, offset] of owed.flatMap((one) => (one.group === group.name ? one.offsets : [])))
        groups.apply({ group: group.name, type: 'offsets', offsets: [[topic, index, offset, '', -1, 0]] });
      const topics = new Map<TopicId, Map<number, Position>>();
      for (const [key, { offset, metadata }] of group.offsets)
        if (offset >= 0)
          topics.set(topicOf(key), (topics.get(topicOf(key)) ?? new Map()).set(partitionOf(key), { offset, metadata }));
      this.groups.set(group.name, topics);
    }
  }

  #addQueues(records: readonly unknown[]): void {
    const state = new QueueState(IDLE, new HeapBudget(), new HeapBudget());
    for (const record of records as (QueueRecord | MoveRecord)[]) {
      if (QUEUE_RECORD_TYPES.has(record.type)) state.apply(record as QueueRecord);
      if (record.type !== 'moveQueued') continue;
      this.moveTargets.add(this.#topicOf(record.target));
      this.moveSources.add(this.#topicOf(record.message.valueFrom?.log));
    }
    for (const [topic, followers] of state.followers)
      if (!this.mapped.has(topic) && ![...followers].every(isQueueId)) this.mapped.set(topic, []);
    for (const queue of state.visible()) {
      const { ref } = queue;
      if ('topic' in ref || ref.extension === undefined) this.#addNative(state, queue);
      else if (ref.name !== 'retained' || ref.extension === 'amqp') this.#addMapped(queue, ref);
    }
  }

  #topicOf(log: PartitionId | undefined): TopicId | undefined {
    return this.#owners.get(log);
  }

  #addNative(state: QueueState, queue: Queue): void {
    const { ref, settings, window } = queue;
    const { backlog } = window;
    const isOutcomeList = 'topic' in ref && hasOutcomeName(ref, this.topics.get(ref.topic)?.name);
    const found: BackedUpQueue = this.queues.get(ref.name) ?? {
      ...{ name: ref.name, isIndexed: backlog.indexed, isOutcomeList },
      outputs: [settings.deadLetterTopic, ...(settings.jobs ? [resultsTopicOf(ref.name)] : [])],
      ...{ unfinished: new Map(), lowest: new Map() },
    };
    this.queues.set(ref.name, found);
    const need = (log: PartitionId, offset: number): void =>
      void found.lowest.set(log, Math.min(offset, found.lowest.get(log) ?? offset));
    if (backlog instanceof PartitionBacklog && 'topic' in ref) {
      const { end } = this.spanOf(backlog.log);
      add(found.unfinished, ref.topic, window.length + backlog.lengthUpTo(end));
      need(backlog.log, queue.report(end, []).start);
      return;
    }
    const bindings = state.bindingsOf(queue);
    for (const topic of bindings)
      for (const log of this.topics.get(topic)?.partitions ?? []) {
        const { end } = this.spanOf(log);
        const routed = Math.max(
          state.routed.get(log) ?? 0,
          state.following.starts.get(topic)?.get(queue.id)?.get(log) ?? 0,
        );
        add(found.unfinished, topic, Math.max(0, end - routed));
        need(log, routed);
      }
    for (const { log, lowest, count } of entriesOf(queue)) {
      const topic = log === RELOCATION_LOG ? bindings[0] : this.#topicOf(log);
      if (topic !== undefined) add(found.unfinished, topic, count);
      need(log, lowest);
    }
  }

  #addMapped(queue: Queue, { name, extension, scope = '' }: IndexedQueueRef): void {
    const counts = new Map<TopicId, number>();
    for (const { log, count } of entriesOf(queue)) add(counts, this.#topicOf(log) ?? id(0), count);
    const consumer =
      extension === 'amqp' ? ({ kind: 'amqp queue', name } as const) : ({ kind: 'mqtt session', name: scope } as const);
    for (const [topic, unconsumed] of counts) appendTo(this.mapped, topic, { ...consumer, unconsumed });
  }

  #addSchedule(records: readonly unknown[]): void {
    const schedule = new Schedule();
    for (const record of records.map(decodeScheduleRecord)) if (record !== null) schedule.apply(record);
    const countsOf = (topic: TopicId) => {
      const counts = this.schedules.get(topic) ?? { delayed: 0, repeats: 0 };
      this.schedules.set(topic, counts);
      return counts;
    };
    for (const { id, waiting, moving } of schedule.targets())
      countsOf(id.topic).delayed += waiting.count + moving.length;
    for (const { topic } of schedule.repeats.all()) countsOf(topic).repeats++;
    for (const seen of schedule.seen.snapshot()) if (seen.type === 'idsSeen') countsOf(seen.topic);
  }
}

/** Counts an indexed queue's entries by log. Those of a spilled page are divided among its logs by their bytes. */
function* entriesOf({ window }: Queue): Generator<{ log: PartitionId; lowest: number; count: number }> {
  const pieces: Piece[] = window.indexes.flatMap((index) => index.pieces);
  const entries = [...window.slots].map(({ entry }) => entry);
  for (const { log, logOffset } of entries) yield { log, lowest: logOffset, count: 1 };
  for (const piece of pieces) {
    if (!(piece instanceof Page)) {
      for (const { log, logOffset } of piece.entries()) yield { log, lowest: logOffset, count: 1 };
      continue;
    }
    const extents = piece.extents.filter(({ log }) => log !== RELOCATION_LOG);
    const total = extents.reduce((sum, { bytes }) => sum + bytes, 0);
    if (extents.length === 0) yield { log: RELOCATION_LOG, lowest: 0, count: piece.length };
    for (const { log, lowest, bytes } of extents)
      yield { log, lowest, count: Math.round((piece.length * bytes) / total) };
  }
}
