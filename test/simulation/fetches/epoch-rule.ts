/** The rule that the simulated Kafka clients check on each Fetch response. */
import { batchesIn, readBaseOffset, readEpoch } from '../../../src/records/batch.ts';

/** Describes a batch of a later leader epoch than the request named, which clients would take for a truncation. */
export function breachOfEpoch(named: number, records: Uint8Array | null | undefined): string | null {
  if (named < 0) return null;
  const batch = [...batchesIn(records ?? new Uint8Array(0))].find((each) => readEpoch(each) > named);
  return batch ? `a fetch in epoch ${named} got offset ${readBaseOffset(batch)} of epoch ${readEpoch(batch)}` : null;
}
