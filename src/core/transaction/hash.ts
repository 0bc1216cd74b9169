/**
 * Maps a transactional id to one of the 16 coordinators. Part of the disk format: changing it would make stored
 * transactions unreachable.
 */

import { fnv1a } from '../../base/text.ts';
import { FIRST_TRANSACTION_PARTITION, TRANSACTION_PARTITIONS } from '../../model/ids.ts';

/** Returns the coordinator's internal partition id, from the FNV-1a hash of the id's UTF-16 code units. */
export function transactionsOf(transaction: string): number {
  return FIRST_TRANSACTION_PARTITION + (fnv1a(transaction) % TRANSACTION_PARTITIONS);
}
