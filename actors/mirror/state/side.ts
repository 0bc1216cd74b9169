/** Reads one cluster's state logs outside their owners, and maps that cluster's ids to those of this one. */
import { decodeScheduleRecord, Schedule, type ScheduleRecord } from '../../../src/core/delivery/schedule/schedule.ts';
import { TranslationError } from '../../../src/core/delivery/translation.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import { FIRST_SCHEDULER_PARTITION, type PartitionId, type TopicId } from '../../../src/model/ids.ts';
import { KIB } from '../../../src/model/limits.ts';
import type { ExtensionName } from '../../../src/model/metadata/state-kinds.ts';
import type { LogSpan } from '../../../src/model/mirror/state.ts';
import type { Topic } from '../../../src/model/topics/topic.ts';
import { BATCH_HEADER_BYTES, batchesIn, readBaseOffset } from '../../../src/records/batch.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import { type RecordHeader, Records } from '../../../src/records/record.ts';
import { checkAmqpRecord } from '../../amqp/coordinator/translation.ts';
import { actorsInUse } from '../../delivery/in-use.ts';
import { catching, type Task } from '../../messaging/task.ts';
import { checkMqttRecord } from '../../mqtt/coordinator/translation.ts';
import type { CoordinatorRecord, Engine } from '../../queue-coordinator/engine.ts';
import { SCHEDULERS } from '../../scheduler/contract.ts';
import { Replay, type Replayed } from '../../state/record.ts';
import { MirrorError, type MirrorHost } from '../host.ts';
import { leadingBatches, readLocal } from '../local-log.ts';
import { placeOf } from './logs.ts';

export const BATCH_BYTES = 256 * KIB;
/** In place of the offset of a record that was not copied. */
export const NOT_COPIED = -1;

/** A replay skips an extension's unknown records, so the source's are checked first. Null if none of them is adopted. */
const RECORD_CHECKS: Readonly<Record<ExtensionName, ((record: unknown) => void) | null>> = {
  mqtt: checkMqttRecord,
  amqp: checkAmqpRecord,
  rocketmq: null,
  'rocketmq-statistics': null,
};

export const damage = (message: string): MirrorError =>
  new MirrorError({
    ...fault('DATA_DAMAGED', message),
    hint: 'To make the topics writable without the state, run "callboard mirror delete --keep-topics --discard".',
  });

/** Returns the batch's base offset. */
export function* append(host: MirrorHost, log: PartitionId, bytes: Uint8Array, token?: string): Task<number> {
  const appended = yield* host.partition<'appended'>(log, {
    type: 'append',
    acks: 'all',
    bytes,
    ...(token && { mirror: token }),
  });
  return appended.baseOffset;
}

export class Side {
  readonly host: MirrorHost;
  readonly spans: readonly LogSpan[];
  /** A replay has filled the memory for queues or for scheduled messages. */
  hasOverdrawn = false;
  /** Estimates of the memory that all replays have taken. */
  queueBytes = 0;
  scheduleBytes = 0;
  readonly #staged: Topic | undefined;
  readonly #topics = new Map<TopicId, Topic>();
  readonly #logs = new Map<PartitionId, { readonly topic: TopicId; readonly log: PartitionId }>();
  readonly #partitions = new Map<TopicId, readonly PartitionId[]>();

  /** @param ends where to stop reading, instead of at the present end. */
  static *own(host: MirrorHost, ends: ReadonlyMap<PartitionId, number> = new Map()): Task<Side> {
    const logs = new Set([...actorsInUse(host.metadata).map(({ log }) => log), ...ends.keys()]);
    const spans = yield* host.map([...logs], function* (log): Task<LogSpan> {
      const { begin, end } = yield* host.partition<'described'>(log, { type: 'describe' });
      return [log, begin, ends.get(log) ?? end];
    });
    const side = new Side(host, spans, undefined);
    for (const topic of [...host.client.topics.all(), ...host.metadata.keptTopics.values()])
      side.#map(topic.id, topic.partitions, topic);
    return side;
  }

  /** @param staged the topic that has the source's logs. */
  static source(host: MirrorHost, spans: readonly LogSpan[], staged: Topic | undefined, copies: Topic[]): Side {
    const side = new Side(host, spans, staged);
    for (const copy of copies) if (copy.origin) side.#map(copy.origin.topic, copy.origin.partitions, copy);
    return side;
  }

  private constructor(host: MirrorHost, spans: readonly LogSpan[], staged: Topic | undefined) {
    this.host = host;
    this.spans = spans;
    this.#staged = staged;
  }

  #map(topic: TopicId, partitions: readonly PartitionId[], local: Topic): void {
    this.#topics.set(topic, local);
    this.#partitions.set(topic, partitions);
    for (const [index, log] of local.partitions.slice(0, partitions.length).entries())
      this.#logs.set(partitions[index] as PartitionId, { topic, log });
  }

  get queueLogs(): PartitionId[] {
    return this.spans.flatMap(([log]) => (log < FIRST_SCHEDULER_PARTITION ? log : []));
  }

  get schedulerLogs(): PartitionId[] {
    return this.spans.flatMap(([log]) => (SCHEDULERS.includes(log) ? log : []));
  }

  /** The local topic for an id of this side. */
  topicOf(topic: TopicId | undefined): Topic | undefined {
    return topic === undefined ? undefined : this.#topics.get(topic);
  }

  /** The local partition for an id of this side. */
  logOf(log: PartitionId): PartitionId | undefined {
    return this.#logs.get(log)?.log;
  }

  /** These two take and return the ids of this side. */
  ownerOf(log: PartitionId): TopicId | undefined {
    return this.#logs.get(log)?.topic;
  }

  partitionsOf(topic: TopicId): readonly PartitionId[] {
    return this.#partitions.get(topic) ?? [];
  }

  // ---- state

  /** The state takes queue memory until the visit ends. */
  *withQueues(log: PartitionId, visit: (engine: Engine) => Task): Task {
    const { tools, client, init } = this.host;
    const { bytes } = init.queueBudget;
    const create = (): Engine => {
      const created = tools.detachedEngine(client, init, log);
      // The ids of the source's topics may be those of topics that this cluster keeps for undo.
      if (this.#staged) created.state.isKept = () => false;
      return created;
    };
    let engine = create();
    const release = (): void => engine.state.dispose();
    this.host.releases.add(release);
    try {
      yield* this.#replay<CoordinatorRecord>(log, {
        reset() {
          engine.state.dispose();
          engine = create();
        },
        apply: (record) => {
          if (this.#staged && record.type === 'extension') RECORD_CHECKS[record.name as ExtensionName]?.(record.record);
          engine.apply(record);
        },
        decode: tools.decodeQueueRecord,
      });
      this.hasOverdrawn ||= init.queueBudget.full;
      this.queueBytes += Math.max(0, init.queueBudget.bytes - bytes);
      const failure = yield* catching(TranslationError, visit(engine));
      if (failure instanceof TranslationError) throw damage(failure.message);
    } finally {
      this.host.releases.delete(release);
      release();
    }
  }

  /** @param applied is called after each record of the replay. */
  *withSchedule(
    log: PartitionId,
    visit: (schedule: Schedule) => Task,
    applied?: (record: ScheduleRecord, schedule: Schedule) => void,
  ): Task {
    const { schedulerBudget } = this.host.init;
    let schedule = new Schedule(schedulerBudget);
    const release = (): void => schedule.charge.set(0);
    this.host.releases.add(release);
    try {
      yield* this.#replay<ScheduleRecord>(log, {
        reset() {
          schedule.charge.set(0);
          schedule = new Schedule(schedulerBudget);
        },
        apply(record) {
          schedule.apply(record);
          applied?.(record, schedule);
        },
        decode: decodeScheduleRecord,
      });
      this.hasOverdrawn ||= schedulerBudget.full;
      this.scheduleBytes += schedule.charge.bytes;
      yield* visit(schedule);
    } finally {
      this.host.releases.delete(release);
      release();
    }
  }

  *#replay<Entry>(log: PartitionId, machine: Replayed<Entry>): Task {
    const [, begin = 0, end = 0] = this.spans.find(([one]) => one === log) ?? [];
    const replay = new Replay(this.host.init.codec, machine, begin > 0);
    const damaged = (reason: string) => damage(`state log ${log}: ${reason}`);
    for (let offset = begin; offset < end; ) {
      const { bytes, next } = yield* this.#read(log, offset);
      if (next <= offset) throw new MirrorError(fault('UNAVAILABLE', `state log ${log} lacks offset ${offset}`));
      const batches = leadingBatches(bytes, (batch) => readBaseOffset(batch) < end);
      const steps = replay.addInSteps(batches, offset);
      for (let step = nextOf(steps); step !== null; step = nextOf(steps)) {
        if (step !== undefined) throw damaged(step.message);
        yield* this.host.sleep(1);
      }
      offset = next;
    }
    if (!replay.complete) throw damaged('it has no complete snapshot');
  }

  // ---- payloads and pages

  #read(log: PartitionId, offset: number, bytesMax = BATCH_BYTES) {
    return readLocal(this.host, this.#staged ? placeOf(this.#staged, log) : log, offset, bytesMax);
  }

  /** Visits those of the records at the ascending offsets that exist. */
  *records(log: PartitionId, offsets: ArrayLike<number>, visit: (record: Records, index: number) => Task): Task {
    for (let index = 0; index < offsets.length; ) {
      const first = index;
      const { bytes } = yield* this.#read(log, offsets[index] as number, offsets.length > 2 ? BATCH_BYTES : 1);
      for (const batch of batchesIn(bytes))
        for (const record = new Records(batch, batch.subarray(BATCH_HEADER_BYTES)); record.next(); )
          if (record.offset === offsets[index]) yield* visit(record, index++);
      if (index === first) index++;
    }
  }

  /**
   * Appends records to a local log, and returns their new offsets.
   * @param headersOf returns null to leave a record out.
   */
  *copyRecords(
    log: PartitionId,
    offsets: ArrayLike<number>,
    target: PartitionId,
    headersOf = (headers: readonly RecordHeader[]): readonly RecordHeader[] | null => headers,
  ): Task<Float64Array> {
    const { host } = this;
    const copies = new Float64Array(offsets.length).fill(NOT_COPIED);
    const builder = new BatchBuilder();
    const batched: number[] = [];
    function* flush(): Task {
      const base = batched.length > 0 ? yield* append(host, target, builder.finish(host.crc32c)) : 0;
      for (const [at, index] of batched.splice(0).entries()) copies[index] = base + at;
    }
    yield* this.records(log, offsets, function* ({ key, value, headers }, index) {
      const kept = headersOf(headers);
      if (kept === null) return;
      if (builder.bytes + (value?.length ?? 0) > BATCH_BYTES) yield* flush();
      builder.add(Math.floor(host.context.now()), key, value, kept);
      batched.push(index);
    });
    yield* flush();
    return copies;
  }
}

/** Another cluster's record must not crash this actor. Undefined while the steps go on. */
function nextOf(steps: Generator<void, Fault | null>): { readonly message: string } | null | undefined {
  try {
    const step = steps.next();
    return step.done ? step.value : undefined;
  } catch (error) {
    return error as Error;
  }
}
