/**
 * Maps a group to one of the 16 coordinators. Part of the disk format: changing it would make stored groups
 * unreachable.
 */

import { fnv1a } from '../../base/text.ts';
import { GROUP_PARTITIONS } from '../../model/ids.ts';

/** Returns 1..GROUP_PARTITIONS, from the FNV-1a hash of the name's UTF-16 code units. */
export function coordinatorOf(group: string): number {
  return 1 + (fnv1a(group) % GROUP_PARTITIONS);
}
