/** Compares mirrored topics with their source. */
import { toCopyable } from '../../../src/core/mirror/batches.ts';
import type { RecordDigests } from '../../../src/core/mirror/digests.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { KIB, MIB } from '../../../src/model/limits.ts';
import type { VerifiedTopic } from '../../../src/model/mirror/reports.ts';
import { mayHaveGaps } from '../../../src/model/topics/erasure.ts';
import { isCompacted, type Topic } from '../../../src/model/topics/topic.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError, type MirrorHost, sourceError } from '../host.ts';
import { isOutOfRange, isSameTopic, type Source, type SourcePartition } from '../kafka/source.ts';
import { type LogRead, measure, NO_BYTES, readLocal } from '../local-log.ts';
import { type Comparison, type ComparisonRules, compareLogs } from './comparison.ts';

export interface Inspection {
  readonly host: MirrorHost;
  readonly source: Source;
  /** Called before each read. Throws if the work is no longer wanted. */
  proceed(doing: string): void;
}

/** A read from another node must fit one frame of its link. */
export const LOCAL_READ_BYTES = 512 * KIB;
const FETCH_WAIT_MS = 100;
const PARTITIONS_AT_ONCE = 4;
/** Enough to outlast a failover on either side. */
const ATTEMPTS_MAX = 20;
const RETRY_MS = 500;

export function* retrying<T>(host: MirrorHost, make: () => Task<T>, mayRetry = isRetryable): Task<T> {
  for (let attempts = 1; ; attempts++) {
    const outcome = yield* attempt(make());
    if (!(outcome instanceof MirrorError)) return outcome;
    if (attempts === ATTEMPTS_MAX || !mayRetry(outcome)) throw outcome;
    yield* host.sleep(RETRY_MS);
  }
}

export const isRetryable = ({ fault }: MirrorError): boolean => fault.retryable;

export class SourceLog {
  readonly name = 'the source';
  readonly #inspection: Inspection;
  #topicPartition: SourcePartition;

  constructor(inspection: Inspection, topicPartition: SourcePartition) {
    this.#inspection = inspection;
    this.#topicPartition = topicPartition;
  }

  offset(at: 'begin' | 'end'): Task<number> {
    return this.#retrying(() => this.#offset(at));
  }

  read(offset: number, bytesMax = MIB): Task<LogRead> {
    this.#inspection.proceed(
      `comparing ${this.#topicPartition.topic}/${this.#topicPartition.partition} at offset ${offset}`,
    );
    return this.#retrying(() => this.#read(offset, bytesMax));
  }

  #retrying<T>(make: () => Task<T>): Task<T> {
    let isRetry = false;
    const log = this;
    const { host, source } = this.#inspection;
    function* again(): Task<T> {
      if (isRetry) yield* log.#findLeader();
      isRetry = true;
      return yield* make();
    }
    return retrying(host, again, () => !source.isClosed);
  }

  *#findLeader(): Task {
    const { topic, topicId, partition } = this.#topicPartition;
    const found = (yield* this.#inspection.source.topics([topic])).get(topic);
    if (found?.id === topicId) this.#topicPartition = found.partitions[partition] ?? this.#topicPartition;
  }

  *#offset(at: 'begin' | 'end'): Task<number> {
    const [offset] = yield* this.#inspection.source.offsets([this.#topicPartition], at);
    if (typeof offset === 'number') return offset;
    throw sourceError(`cannot read the offsets of ${this.#topicPartition.topic} at the source: ${offset}`);
  }

  *#read(from: number, bytesMax: number): Task<LogRead> {
    const { host, source } = this.#inspection;
    const place = { ...this.#topicPartition, offset: from };
    const [part] = yield* source.fetch(place.leader, [place], {
      waitMs: FETCH_WAIT_MS,
      bytesMax,
      partitionBytesMax: bytesMax,
    });
    const where = `${place.topic}/${place.partition} at the source`;
    if (part !== undefined && isOutOfRange(part))
      return { bytes: NO_BYTES, next: from, begin: yield* this.#offset('begin'), end: yield* this.#offset('end') };
    if (part === undefined || part.error !== null) throw sourceError(`cannot read ${where}: ${part?.error}`);
    const limits = { from, batchBytesMax: Number.POSITIVE_INFINITY };
    const { bytes, next, obstacle } = toCopyable(part.bytes, part.aborted, limits, host.crc32c);
    // An empty response below the last stable offset is a throttled one, and no end of the log.
    if (bytes.length === 0 && (obstacle !== null || part.end < 0 || from < part.end))
      throw sourceError(`cannot read ${where}: ${obstacle?.message ?? `no records came for offset ${from}`}`);
    return { bytes, next, begin: part.begin, end: part.end };
  }
}

/** Either side may have removed records from a compacted or erased topic, so it is compared record by record. */
export function rulesOf(host: MirrorHost, topic: Topic, limit: number): ComparisonRules {
  const isErased = mayHaveGaps(host.metadata, topic);
  return {
    digestRecords:
      isCompacted(topic.settings) || isErased
        ? (bytes) => retrying(host, () => host.callPool<RecordDigests>('digestRecords', new Uint8Array(bytes)))
        : null,
    limit,
    isErased,
    isPromoted: topic.mirror?.state === 'promoted',
  };
}

function* comparePartition(
  inspection: Inspection,
  topic: Topic,
  topicPartition: SourcePartition,
): Task<Comparison & { readonly begin: number; readonly end: number; readonly sourceEnd: number }> {
  const { host } = inspection;
  const log = topic.partitions[topicPartition.partition] as PartitionId;
  const source = new SourceLog(inspection, topicPartition);
  const local = {
    name: 'this cluster',
    read: (offset: number) => retrying(host, () => readLocal(host, log, offset, LOCAL_READ_BYTES)),
  };
  const { begin, end } = yield* retrying(host, () => measure(host, log));
  const sourceEnd = yield* source.offset('end');
  const comparison = yield* compareLogs(local, source, rulesOf(host, topic, Math.min(end, sourceEnd)));
  return { ...comparison, begin, end, sourceEnd };
}

export function* verifyTopic(inspection: Inspection, topic: Topic): Task<VerifiedTopic> {
  const { name, mirror } = topic;
  const found = (yield* inspection.source.topics([name])).get(name);
  const isSame = found !== undefined && found.partitions.length > 0 && isSameTopic(found.id, topic);
  if (!isSame) {
    const message = found?.error
      ? `the source does not have the topic (${found.error})`
      : 'the source has recreated the topic';
    return { topic: name, records: 0, behind: 0, differences: [{ partition: 0, offset: 0, message }] };
  }
  const verified = { topic: name, records: 0, behind: 0, differences: [] as VerifiedTopic['differences'][number][] };
  yield* inspection.host.map(
    found.partitions,
    function* (topicPartition) {
      const { partition } = topicPartition;
      const differs = (offset: number, message: string) =>
        void verified.differences.push({ partition, offset, message });
      if (partition >= topic.partitions.length) return differs(0, 'only the source has the partition');
      const { records, difference, begin, end, sourceEnd } = yield* comparePartition(inspection, topic, topicPartition);
      verified.records += records;
      verified.behind += Math.max(0, sourceEnd - end);
      // Until its promotion, a copy loses its first records only after the source has, or by compaction.
      const followsStart = end > 0 && mirror?.state !== 'promoted';
      const sourceBegin = followsStart ? yield* new SourceLog(inspection, topicPartition).offset('begin') : begin;
      verified.behind += Math.max(0, Math.min(sourceBegin, end) - begin);
      if (sourceBegin < begin && !isCompacted(topic.settings))
        differs(sourceBegin, `the source starts here, and the copy at ${begin}`);
      else if (difference !== null) differs(difference.offset, difference.message);
      else if (end > sourceEnd && mirror?.state !== 'promoted')
        differs(sourceEnd, `the source ends here, and the copy at ${end}`);
    },
    PARTITIONS_AT_ONCE,
  );
  verified.differences.sort((one, other) => one.partition - other.partition);
  return verified;
}
