/** Counts the records of small partitions by reading them, since offsets include markers, aborted and compacted records. */
import { CallboardError } from '../../client/errors.ts';
import type { Offset, TopicId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { batchesIn, readBaseOffset, readNextOffset, readRecordCount } from '../../records/batch.ts';
import { committedIn } from '../../records/committed-batches.ts';
import type { PartitionReport } from '../../requests/calls/topics.ts';
import type { TopicIdPartition } from '../../requests/topic-id-partition.ts';
import { type Broker, nullIfRefused } from '../broker.ts';

const TOPIC_BYTES_MAX = MIB;
/** Also bounds the reads from a remote store, whose bytes a partition does not report. */
const TOPIC_OFFSETS_MAX = 10_000;
const COUNTS_KEPT = 10_000;

/** Reads up to 1 MiB. Returns how many offsets from `from` up to `next` have no committed record. */
export async function gapsIn(
  broker: Broker,
  topicPartition: TopicIdPartition,
  from: Offset,
  end: Offset,
): Promise<{ gaps: number; next: Offset }> {
  const request = { call: 'fetch', session: 0, add: [], drop: [], bytesMin: 0, bytesMax: MIB, waitMs: 0 } as const;
  const add = [{ ...topicPartition, offset: from, bytesMax: MIB }];
  const { session, parts } = await broker.call({ ...request, add, bytesMin: 1, waitMs: 500 });
  await broker.call({ ...request, session, close: true });
  const { bytes = new Uint8Array(), aborted = [] } = parts[0] ?? {};
  let [next, records] = [from, 0];
  for (const batch of batchesIn(bytes)) next = Math.min(end, readNextOffset(batch)) as Offset;
  for (const batch of committedIn(bytes, aborted))
    if (readBaseOffset(batch) < end) records += Math.min(readRecordCount(batch), readNextOffset(batch) - from);
  return { gaps: next - from - records, next };
}

export class RecordCounts {
  readonly #broker: Broker;
  readonly #known = new Map<number, { readonly state: string; readonly count: number }>();
  /** Topics are read one at a time, because all reads share the monitor's few fetch sessions. */
  #latest: Promise<unknown> = Promise.resolve();

  constructor(broker: Broker) {
    this.#broker = broker;
  }

  /** Null for a large or unreadable topic, and if it would need a read after `deadline`, a time of `performance.now()`. */
  async of(topic: TopicId, reports: readonly PartitionReport[], deadline: number): Promise<number | null> {
    const used = reports.filter(({ begin, end }) => begin < end);
    if (used.reduce((sum, { bytes }) => sum + bytes, 0) > TOPIC_BYTES_MAX) return null;
    if (used.reduce((sum, { begin, end }) => sum + end - begin, 0) > TOPIC_OFFSETS_MAX) return null;
    const counting = this.#latest.then(async () => {
      let count = 0;
      for (const report of used) count += await this.#count(topic, report, deadline);
      return count;
    });
    this.#latest = Promise.allSettled([counting]);
    return counting.catch(nullIfRefused);
  }

  async #count(
    topic: TopicId,
    { id, partition, begin, end, bytes }: PartitionReport,
    deadline: number,
  ): Promise<number> {
    const state = [begin, end, bytes].join();
    const known = this.#known.get(id);
    if (known?.state === state) return known.count;
    let count = end - begin;
    for (let from = begin; from < end; ) {
      const read = performance.now() < deadline && (await gapsIn(this.#broker, { topic, partition }, from, end));
      if (!read || read.next === from) throw new CallboardError('TIMED_OUT', `partition ${id} was not read in time`);
      count -= read.gaps;
      from = read.next;
    }
    if (this.#known.size >= COUNTS_KEPT) this.#known.clear();
    this.#known.set(id, { state, count });
    return count;
  }
}
