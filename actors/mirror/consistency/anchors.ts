/** Checks that a Callboard source has a copy's last batch by its checksum, because the batch itself may be large. */
import type { Anchor } from '../../../src/core/mirror/batches.ts';
import { KIB } from '../../../src/model/limits.ts';
import type { Task } from '../../messaging/task.ts';
import { attempt, MirrorError } from '../host.ts';
import { kafkaIdOf } from '../kafka/administration.ts';
import { batchSummary } from '../kafka/callboard.ts';
import type { Source, SourcePartition } from '../kafka/source.ts';

/** A smaller batch is not worth a request of its own. */
const BYTES_MIN = 2 * KIB;

/**
 * True if the source has the anchor, and only batches without records from there up to `end`. False proves nothing: the
 * caller then fetches the batch, which also works with Kafka, earlier releases and compacted batches.
 */
export function* hasAnchor(
  source: Source,
  topicPartition: SourcePartition,
  anchor: Anchor,
  end: number,
): Task<boolean> {
  if (anchor.bytes < BYTES_MIN) return false;
  let offset = anchor.base;
  while (offset < end) {
    const found = yield* attempt(batchSummary(source, topicPartition, offset));
    if (found === null || found instanceof MirrorError) return false;
    if (kafkaIdOf(source.cluster ?? '', found.topic) !== topicPartition.topicId || found.base !== offset) return false;
    const isExpected =
      offset === anchor.base ? found.crc === anchor.crc && found.next === anchor.next : found.count === 0;
    if (!isExpected) return false;
    offset = found.next;
  }
  return offset === end;
}
