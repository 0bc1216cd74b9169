/** Appends the records of the topic that has taken a kept topic's name to the kept one. It can be repeated, also at once. */

import { groupBy } from '../../../src/base/collections.ts';
import { needsSequencer } from '../../../src/core/delivery/order.ts';
import { type BatchBodies, decodeSpan, hasCompressedBatch } from '../../../src/core/delivery/record-decoding.ts';
import { failed, ok, type Result } from '../../../src/model/faults.ts';
import { id, type Offset, type PartitionId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import type { StoredMessage } from '../../../src/model/message.ts';
import {
  absorbedPartition,
  copiedTo,
  copierFields,
  copierOf,
  PARTITIONERS,
} from '../../../src/model/operations/absorption.ts';
import type { CopiedRange } from '../../../src/model/operations/undo.ts';
import { isOrdered } from '../../../src/model/topics/ordered-topics.ts';
import type { Partitioner, Topic } from '../../../src/model/topics/topic.ts';
import { BatchBuilder, recordBytesMax } from '../../../src/records/batch-builder.ts';
import type { ProducerReport } from '../../../src/requests/calls/transactions.ts';
import { sumOf } from '../../../src/requests/shapes/messages.ts';
import { type Task, wait } from '../../messaging/task.ts';
import type { Measured } from '../dependents/survey.ts';
import { lengthOf } from '../dependents/survey.ts';
import { allOk, askPartition, pause, type RequestContext, together } from '../request-context.ts';
import { awaitCommits } from '../transactions.ts';

const READ_BYTES = 512 * KIB;
const BATCH_BYTES = 256 * KIB;
/** Records that spread over many partitions are gathered up to these limits, so that each append has several. */
const GATHERED_BYTES_MAX = 16 * MIB;
const GATHERED_RECORDS_MAX = 100_000;
export const REQUESTS_AT_ONCE = 256;
const SOURCES_AT_ONCE = 8;
/** What a record takes in a batch beside its contents. */
const RECORD_BYTES = 8;
const SAMPLE_BYTES = 16 * KIB;
const SAMPLES = 16;
const SAMPLED_PARTITIONS = 16;
const ANSWER_MS_MAX = 10_000;
/** How long a partition may take to commit its log, and a frozen one to end its transactions. */
const SETTLE_MS_MAX = 2_000;
const SETTLE_POLL_MS = 10;

/** Runs some of the tasks at a time. After a failure, it starts no further one, and waits for those that run. */
export function* atMost<T>(width: number, tasks: readonly Task<Result<T>>[]): Task<Result<T[]>> {
  const results: Result<T>[] = [];
  const waiting = tasks.entries();
  let hasFailed = false;
  function* runSome(): Task {
    for (const [at, task] of waiting) {
      if (hasFailed) return;
      results[at] = yield* task;
      hasFailed ||= !results[at].ok;
    }
  }
  yield* together(tasks.slice(0, width).map(runSome));
  return allOk(results);
}

interface Settled {
  readonly end: number;
  readonly producers: readonly ProducerReport[];
}

export const settledAll = (context: RequestContext, { partitions }: Topic): Task<Result<Settled[]>> =>
  atMost(
    REQUESTS_AT_ONCE,
    partitions.map((log) => settled(context, log)),
  );

/** Waits until the partition has committed all of its log. With `frozenVersion`, it can then get no further record. */
function* settled(context: RequestContext, log: PartitionId, frozenVersion?: number): Task<Result<Settled>> {
  const deadline = context.monotonic() + SETTLE_MS_MAX;
  for (;;) {
    const request = { type: 'producers', settled: { frozenVersion } } as const;
    const state = yield* askPartition<'producers'>(context, log, request, ANSWER_MS_MAX);
    if (state.ok) return ok({ end: state.value.end as number, producers: state.value.producers });
    if (!state.fault.retryable || context.monotonic() > deadline) return state;
    yield* pause(context, SETTLE_POLL_MS);
  }
}

/** A logged commit that the partitions have accepted before the freeze still writes to them. */
function* awaitLastCommits(
  context: RequestContext,
  { partitions: logs }: Topic,
  frozenVersion: number,
): Task<Result<unknown>> {
  const frozen = yield* atMost(
    REQUESTS_AT_ONCE,
    logs.map((log) => settled(context, log, frozenVersion)),
  );
  if (!frozen.ok) return frozen;
  const fault = yield* awaitCommits(context, { logs, isFinal: true }, context.monotonic() + SETTLE_MS_MAX);
  return fault === null ? frozen : { ok: false, fault };
}

interface Page {
  readonly messages: readonly StoredMessage[];
  /** After the offset that was asked for, if retention has passed that. */
  readonly start: number;
  readonly next: number;
  readonly stable: number;
}

/** Reads committed records from an offset, or from the beginning if retention has passed it. */
function* read(
  context: RequestContext,
  topic: Topic,
  index: number,
  from: number,
  bytesMax: number,
): Task<Result<Page>> {
  const log = topic.partitions[index] as PartitionId;
  const request = { type: 'read', offset: id<Offset>(from), bytesMax } as const;
  const reply = yield* askPartition<'records'>(context, log, request, ANSWER_MS_MAX);
  if (!reply.ok) {
    if (reply.fault.code !== 'OFFSET_OUT_OF_RANGE') return reply;
    const begin = yield* askPartition<'found'>(context, log, { type: 'find', at: 'begin' }, ANSWER_MS_MAX);
    if (!begin.ok) return begin;
    return begin.value.offset > from ? yield* read(context, topic, index, begin.value.offset, bytesMax) : reply;
  }
  const { next, stable, aborted = [], arenaRef } = reply.value;
  const bytes = new Uint8Array(reply.value.bytes);
  arenaRef?.release();
  if (bytes.length === 0) return ok({ messages: [], start: from, next, stable });
  const bodies = !hasCompressedBatch(bytes)
    ? ok(undefined)
    : yield* wait<Result<BatchBodies>>((resume) =>
        context.poolCalls.run('decompressBatches', bytes, (fault, result) =>
          resume(fault === null ? ok(result as BatchBodies) : { ok: false, fault }),
        ),
      );
  if (!bodies.ok) return bodies;
  const topicPartition = {
    log,
    topic: topic.id,
    partition: id<never>(index),
    isSequenced: needsSequencer(topic, index),
  };
  const span = decodeSpan({ ...topicPartition, first: from, bytes, aborted }, bodies.value);
  if (span.lost) return failed('DATA_DAMAGED', `partition ${index} of ${topic.name} is unreadable at offset ${from}`);
  return ok({ messages: span.messages, start: from, next: span.next, stable });
}

const bytesOf = (messages: readonly StoredMessage[]): number =>
  sumOf(messages, ({ key, value, headers }) => {
    const ofHeaders = sumOf(headers, (header) => header.key.length + (header.value?.length ?? 0));
    return RECORD_BYTES + (key?.length ?? 0) + (value?.length ?? 0) + ofHeaders;
  });

/** Estimates the disk space of a copy from evenly spread samples, because it is neither compressed nor tiered. */
export function* copyBytesOf(context: RequestContext, topic: Topic, spans: readonly Measured[]): Task<number> {
  const length = lengthOf(spans);
  const samples: Task<number>[] = [];
  const nextAt = (): number => Math.floor(((samples.length + 0.5) * length) / SAMPLES);
  let passed = 0;
  for (const { partition, begin, before } of spans) {
    while (nextAt() < passed + before - begin)
      samples.push(bytesPerOffset(context, topic, partition, begin + nextAt() - passed));
    passed += before - begin;
  }
  const sampled = (sumOf(yield* together(samples), (bytes) => bytes) * length) / SAMPLES;
  return Math.max(
    sampled,
    sumOf(spans, ({ sizeBytes }) => sizeBytes),
  );
}

function* bytesPerOffset(context: RequestContext, topic: Topic, index: number, offset: number): Task<number> {
  const page = yield* read(context, topic, index, offset, 1);
  return page.ok ? bytesOf(page.value.messages) / Math.max(1, page.value.next - page.value.start) : 0;
}

/** The partitioner that explains most keys in a sample of the topic's records. */
export function* partitionerOf(context: RequestContext, topic: Topic): Task<Result<Partitioner>> {
  const { length } = topic.partitions;
  const matches = new Map(Object.keys(PARTITIONERS).map((name) => [name as Partitioner, 0]));
  for (let index = 0, sampled = 0; index < length && sampled < SAMPLED_PARTITIONS; index++) {
    const page = yield* read(context, topic, index, 0, SAMPLE_BYTES);
    if (!page.ok && page.fault.retryable) return page;
    const keys = page.ok ? page.value.messages.flatMap(({ key }) => (key === null ? [] : [key])) : [];
    sampled += Math.sign(keys.length);
    for (const [name, count] of matches)
      matches.set(name, count + keys.filter((key) => PARTITIONERS[name](key, length) === index).length);
  }
  return ok([...matches].reduce((best, one) => (one[1] > best[1] ? one : best))[0]);
}

type OnProgress = () => Task;

export class TopicCopy {
  /** For each partition of the newer topic. */
  readonly ranges: CopiedRange[];
  readonly #context: RequestContext;
  readonly #from: Topic;
  readonly #to: Topic;
  /** For each partition of the kept topic: the last offset that it has of each copier. */
  readonly #copied: Map<number, number>[];
  /** Over how many partitions the records of one partition spread. */
  readonly #spread: number;

  /**
   * @param targets the state of the kept topic's partitions.
   * @param ranges where an earlier attempt has been, at least.
   */
  constructor(
    context: RequestContext,
    from: Topic,
    to: Topic,
    targets: readonly Settled[],
    ranges: readonly CopiedRange[],
  ) {
    this.#context = context;
    this.#from = from;
    this.#to = to;
    this.ranges = from.partitions.map((_, index) => ranges[index] ?? [0, 0]);
    this.#copied = targets.map(({ producers }) => new Map(producers.map((one) => [one.producer, copiedTo(one)])));
    this.#spread = to.absorbed?.partitioner === undefined ? 1 : to.partitions.length;
  }

  /** Copies what the newer topic has now, or with `frozenVersion` all that it will ever have. */
  *run(frozenVersion: number | undefined, onProgress: OnProgress): Task<Result<unknown>> {
    const last =
      frozenVersion === undefined ? ok(null) : yield* awaitLastCommits(this.#context, this.#from, frozenVersion);
    if (!last.ok) return last;
    const width = isOrdered(this.#to.settings) ? 1 : Math.ceil(SOURCES_AT_ONCE / this.#spread);
    return yield* atMost(
      width,
      this.#from.partitions.map((log, index) => this.#copyPartition(log, index, frozenVersion, onProgress)),
    );
  }

  *#copyPartition(
    log: PartitionId,
    index: number,
    frozenVersion: number | undefined,
    onProgress: OnProgress,
  ): Task<Result<unknown>> {
    const frozen = frozenVersion === undefined ? undefined : yield* settled(this.#context, log, frozenVersion);
    if (frozen?.ok === false) return frozen;
    const gatheredMax = Math.min(GATHERED_BYTES_MAX, this.#spread * BATCH_BYTES);
    let end = frozen?.value.end ?? Number.POSITIVE_INFINITY;
    for (let [first, from] = this.ranges[index] as CopiedRange; from < end; ) {
      const pages: (readonly StoredMessage[])[] = [];
      for (let bytes = 0, records = 0; from < end && bytes < gatheredMax && records < GATHERED_RECORDS_MAX; ) {
        const page = yield* read(this.#context, this.#from, index, from, READ_BYTES);
        if (!page.ok) return page;
        const { messages, start, next, stable } = page.value;
        if (start > from) first = start;
        if (frozen === undefined) end = Math.min(end, stable);
        if (next <= from && from < end)
          return failed('UNAVAILABLE', `partition ${index} of ${this.#from.name} is behind`);
        pages.push(messages);
        bytes += bytesOf(messages);
        records += messages.length;
        from = next;
      }
      const byTarget = groupBy(pages.flat(), ({ key }) => absorbedPartition(this.#to, index, key));
      const appended = yield* atMost(
        REQUESTS_AT_ONCE,
        [...byTarget].map(([target, part]) => this.#append(log, target, part)),
      );
      if (!appended.ok) return appended;
      this.ranges[index] = [first, from];
      yield* onProgress();
    }
    return ok(null);
  }

  /** The partition refuses a batch unless it has got exactly as far as this attempt believes. */
  *#append(source: PartitionId, target: number, messages: readonly StoredMessage[]): Task<Result<unknown>> {
    const context = this.#context;
    const log = this.#to.partitions[target] as PartitionId;
    const copied = this.#copied[target] as Map<number, number>;
    const copier = copierOf(source);
    const builder = new BatchBuilder();
    const missing = messages.filter(({ offset }) => offset > (copied.get(copier) ?? -1));
    const bytesMax = Math.min(BATCH_BYTES, this.#to.settings.batchBytesMax);
    for (const [at, { timestamp, key, value, headers, offset }] of missing.entries()) {
      builder.add(Math.max(0, timestamp), key, value, headers);
      const next = missing[at + 1];
      if (next !== undefined && builder.bytes + recordBytesMax(next.key, next.value, next.headers) <= bytesMax)
        continue;
      const bytes = builder.finish(context.crc32c, { producer: copierFields(source, offset, builder.count) });
      const undo = { after: copied.get(copier) ?? -1 };
      const appended = yield* askPartition(context, log, { type: 'append', acks: 'all', bytes, undo }, ANSWER_MS_MAX);
      if (!appended.ok) return appended;
      copied.set(copier, offset);
    }
    return ok(null);
  }
}
