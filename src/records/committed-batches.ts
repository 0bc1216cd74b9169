/** Applies read_committed isolation to fetched batches. */

import { batchesIn, readBaseOffset, readProducerId } from './batch.ts';
import { isControl, isTransactional } from './control.ts';

/**
 * Yields the fetched batches except control batches and those of aborted transactions.
 * @param aborted producer id and first offset of each aborted transaction, which ends at that producer's next control
 * batch
 */
export function* committedIn(
  bytes: Uint8Array,
  aborted: readonly (readonly [number, number])[],
): Generator<Uint8Array> {
  const waiting = [...aborted].sort(([, one], [, other]) => one - other);
  const abortedProducers = new Set<number>();
  for (const batch of batchesIn(bytes)) {
    const producer = readProducerId(batch);
    for (let next = waiting[0]; next !== undefined && next[1] <= readBaseOffset(batch); next = waiting[0]) {
      abortedProducers.add(next[0]);
      waiting.shift();
    }
    if (isControl(batch)) abortedProducers.delete(producer);
    else if (!abortedProducers.has(producer) || !isTransactional(batch)) yield batch;
  }
}
