/** Maps one side's references to records to this cluster's logs. Relocated records are copied when they are first needed. */

import { withOriginTopic } from '../../../src/core/delivery/record-decoding.ts';
import type { PartitionId, TopicId } from '../../../src/model/ids.ts';
import type { RecordLocation } from '../../../src/model/message.ts';
import { RELOCATION_LOG } from '../../../src/model/queues/queue.ts';
import { BatchBuilder } from '../../../src/records/batch-builder.ts';
import type { Task } from '../../messaging/task.ts';
import type { Locations } from '../../queue-coordinator/translation.ts';
import { append, NOT_COPIED, type Side } from './side.ts';

/** Many queues may share a relocated record. */
const REMEMBERED_MAX = 20_000;

export class Entries implements Locations {
  readonly side: Side;
  readonly #ends: ReadonlyMap<PartitionId, number>;
  readonly #relocated = new Map<number, number>();

  /** @param ends of the local copies. After a forced promotion, other records take the offsets from there on. */
  constructor(side: Side, ends: ReadonlyMap<PartitionId, number>) {
    this.side = side;
    this.#ends = ends;
  }

  readonly topicOf = (topic: TopicId): TopicId | undefined => this.side.topicOf(topic)?.id;

  readonly logOf = (log: PartitionId): PartitionId | undefined => this.side.logOf(log);

  readonly endOf = (log: PartitionId): number => {
    const local = this.logOf(log);
    return local === undefined ? 0 : (this.#ends.get(local) ?? Number.POSITIVE_INFINITY);
  };

  *locate<T extends RecordLocation>(all: readonly T[]): Task<T[]> {
    const relocated = this.#relocated;
    if (relocated.size > REMEMBERED_MAX) relocated.clear();
    const unknown = all.filter(({ log, logOffset }) => log === RELOCATION_LOG && !relocated.has(logOffset));
    if (unknown.length > 0) {
      const offsets = Float64Array.from(new Set(unknown.map(({ logOffset }) => logOffset))).sort();
      const copies = yield* this.side.copyRecords(RELOCATION_LOG, offsets, RELOCATION_LOG, (headers) =>
        withOriginTopic(headers, this.topicOf),
      );
      for (const [index, offset] of offsets.entries()) relocated.set(offset, copies[index] as number);
    }
    return all.flatMap((one) => {
      const { log, logOffset } = one;
      if (log !== RELOCATION_LOG) return logOffset < this.endOf(log) ? { ...one, log: this.logOf(log) } : [];
      return relocated.get(logOffset) === NOT_COPIED ? [] : { ...one, logOffset: relocated.get(logOffset) };
    });
  }

  *readPage(offset: number): Task<Uint8Array | undefined> {
    let found: Uint8Array | undefined;
    // biome-ignore lint/correctness/useYield: the visitor has nothing to wait for.
    yield* this.side.records(RELOCATION_LOG, [offset], function* ({ value }) {
      if (value !== null) found = new Uint8Array(value);
    });
    return found;
  }

  appendPage(value: Uint8Array): Task<number> {
    const { host } = this.side;
    const builder = new BatchBuilder();
    builder.add(Math.floor(host.context.now()), null, value);
    return append(host, RELOCATION_LOG, builder.finish(host.crc32c));
  }
}
