/** Finds the records that a local topic shares with the source's, and fills its replacement with them. */
import { batchDigests } from '../../../src/core/mirror/digests.ts';
import { fault } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { isCompacted, type Topic } from '../../../src/model/topics/topic.ts';
import { readNextOffset } from '../../../src/records/batch.ts';
import type { Task } from '../../messaging/task.ts';
import { hasAnchor } from '../consistency/anchors.ts';
import { attempt, MirrorError, type MirrorHost } from '../host.ts';
import type { SourcePartition, SourceTopic } from '../kafka/source.ts';
import {
  appendRange,
  type LogRead,
  lastAnchorOf,
  leadingBatches,
  measure,
  NO_BYTES,
  readLocal,
  trimTo,
} from '../local-log.ts';
import { sharedEnd } from '../manager/comparison.ts';
import type { TopicPlan } from '../manager/topics.ts';
import { type Inspection, LOCAL_READ_BYTES, retrying, rulesOf, SourceLog } from '../manager/verification.ts';

/** A partition's local records from `from` up to `to`, which the source lacks. If none is shared, that is the whole log. */
export interface Tail {
  readonly partition: number;
  readonly from: number;
  readonly to: number;
  /** The replacement takes the local records before this. It is below `from` if the source has removed copied records. */
  readonly sharedTo: number;
  /** The source may have had the tail's records before this offset, and removed them. */
  readonly uncertainTo?: number;
  /** Where the local log and the source's begin. */
  readonly begin: number;
  readonly sourceBegin: number;
}

const PARTITIONS_AT_ONCE = 4;
/** A read of this size returns one batch. */
const ONE_BATCH = 1;

/** The last argument says where a promotion has ended the copying, if that is known. */
export function tailsOf(
  inspection: Inspection,
  topic: Topic,
  { partitions: topicPartitions }: SourceTopic,
  { copiedTo, lastChecksums }: Pick<TopicPlan['reversals'][number], 'copiedTo' | 'lastChecksums'>,
): Task<Tail[]> {
  const { host } = inspection;
  function* tailOf([partition, log]: [number, PartitionId]): Task<Tail> {
    const { begin, end } = yield* retrying(host, () => measure(host, log));
    const topicPartition = topicPartitions[partition];
    if (topicPartition === undefined || begin === end)
      return { partition, from: begin, to: end, sharedTo: begin, begin, sourceBegin: 0 };
    const theirs = new SourceLog(inspection, topicPartition);
    const sourceBegin = yield* theirs.offset('begin');
    // A promotion records 0 for a partition that did not respond.
    const copied = copiedTo?.[partition] || undefined;
    const limit = Math.min(end, yield* theirs.offset('end'), copied ?? end);
    const rules = rulesOf(host, topic, limit);
    const { anchor } = yield* retrying(host, () => lastAnchorOf(host, log, limit));
    // This log still has the last batch that was copied, so it has not gone back in time.
    const wasCopied = limit === copied && anchor !== null && anchor.crc === lastChecksums?.[partition];
    const bounds = { partition, to: end, begin, sourceBegin };
    // The source has later values for the keys that it has compacted. Erased records must not return with the replacement.
    if (wasCopied && isCompacted(topic.settings) && !rules.isErased) return { ...bounds, from: limit, sharedTo: limit };
    if (anchor !== null && (yield* hasAnchor(inspection.source, topicPartition, anchor, limit)))
      return { ...bounds, from: limit, sharedTo: limit };
    const read = (offset: number) => retrying(host, () => readLocal(host, log, offset, ONE_BATCH));
    const source = { name: theirs.name, read: (offset: number) => theirs.read(offset, ONE_BATCH) };
    const shared = yield* sharedEnd({ name: 'this cluster', read }, source, Math.max(begin, sourceBegin), rules);
    const sharedTo = shared ?? begin;
    const from = wasCopied ? limit : sharedTo;
    const removedTo = Math.min(end, copied ?? end, rules.digestRecords === null ? sourceBegin : limit);
    return { ...bounds, from, sharedTo, ...(from < removedTo && { uncertainTo: removedTo }) };
  }
  return host.map([...topic.partitions.entries()], tailOf, PARTITIONS_AT_ONCE);
}

/** Appends to the target from where it ends, but at least from `begin`. `read` returns null to stop early. */
function* fill(
  host: MirrorHost,
  { partitions, mirror }: Topic,
  partition: number,
  [begin, end]: readonly [number, number],
  read: (offset: number) => Task<Pick<LogRead, 'bytes' | 'next'> | null>,
): Task {
  const [target, owner] = [partitions[partition] as PartitionId, mirror?.id ?? ''];
  let start: number = (yield* retrying(host, () => measure(host, target))).end;
  while (start < end) {
    const from = Math.max(start, begin);
    const found = from < end ? yield* read(from) : { bytes: NO_BYTES, next: end };
    if (found === null || found.next <= start || (found.next <= from && from < end)) break;
    const bytes = leadingBatches(found.bytes, (batch) => readNextOffset(batch) <= end);
    const range = { start, end: Math.min(found.next, end), bytes };
    yield* retrying(host, () => appendRange(host, target, owner, range));
    start = range.end;
  }
  if (start > 0) yield* retrying(host, () => trimTo(host, target, owner, Math.min(begin, start)));
}

/** Copies all records of a topic that takes no appends. */
export function* duplicateRecords(
  host: MirrorHost,
  topic: Topic,
  replacement: Topic,
  proceed: Inspection['proceed'],
): Task {
  function* duplicate([partition, log]: [number, PartitionId]): Task {
    const { begin, end } = yield* retrying(host, () => measure(host, log));
    yield* fill(host, replacement, partition, [begin, end], function* (offset) {
      proceed(`duplicating ${topic.name}/${partition} at offset ${offset}`);
      const read = yield* retrying(host, () => readLocal(host, log, offset, LOCAL_READ_BYTES));
      if (read.next <= offset)
        throw new MirrorError(fault('UNAVAILABLE', `offset ${offset} of ${topic.name} cannot be read`));
      return read;
    });
  }
  yield* host.map([...topic.partitions.entries()], duplicate, PARTITIONS_AT_ONCE);
}

/**
 * Copies the shared records from the local topic. Those that only the source still has before them come from there. It
 * may stop at any offset, because the fetchers continue where the replacement ends.
 */
export function* copySharedRecords(
  inspection: Inspection,
  { topic, promoted }: { readonly topic: Topic; readonly promoted: SourceTopic },
  replacement: Topic,
  tails: readonly Tail[],
  bytesPerSecond = 0,
): Task {
  const { host } = inspection;
  function* copy(tail: Tail): Task {
    const { partition, begin, sourceBegin, sharedTo } = tail;
    if (sharedTo <= Math.max(begin, sourceBegin)) return;
    const log = topic.partitions[partition] as PartitionId;
    const theirs = new SourceLog(inspection, promoted.partitions[partition] as SourcePartition);
    yield* fill(host, replacement, partition, [sourceBegin, sharedTo], function* (offset) {
      if (offset < begin) {
        const head = yield* theirs.read(offset, Math.min(MIB, bytesPerSecond || MIB));
        if (bytesPerSecond > 0) yield* host.sleep((1_000 * PARTITIONS_AT_ONCE * head.bytes.length) / bytesPerSecond);
        return head;
      }
      inspection.proceed(`copying the shared records of ${topic.name}/${partition} at offset ${offset}`);
      const read = yield* attempt(readLocal(host, log, offset, LOCAL_READ_BYTES));
      if (read instanceof MirrorError && read.fault.retryable) throw read;
      if (read instanceof MirrorError) return null;
      return (yield* mayLackRecords(host, topic, tail, offset, read)) ? null : read;
    });
  }
  yield* host.map(tails, copy, PARTITIONS_AT_ONCE);
}

/** Compaction may have removed a shared record in favour of one in the tail. For the source, that key has no later value. */
function* mayLackRecords(host: MirrorHost, topic: Topic, tail: Tail, offset: number, read: LogRead): Task<boolean> {
  if (!isCompacted(topic.settings) || tail.from === tail.to) return false;
  const records = batchDigests(read.bytes).reduce((sum, { count }) => sum + count, 0);
  if (records >= read.next - offset) return false;
  const log = topic.partitions[tail.partition] as PartitionId;
  const { activeFrom = tail.to } = yield* host.partition<'described'>(log, { type: 'describe' });
  return activeFrom > tail.from;
}
