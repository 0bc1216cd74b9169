/** Chooses the coordinators of a virtual host, and the one that holds a new queue. */

import { id, type PartitionId } from '../../../src/model/ids.ts';
import type { Documents } from '../../../src/model/metadata/documents.ts';
import { type QueueUndo, undoEntries } from '../../../src/model/operations/undo.ts';
import { FIRST_QUEUE_PARTITION, QUEUE_PARTITIONS } from '../../../src/model/queues/queue.ts';
import { rejectsPublishes } from '../../../src/protocols/amqp/arguments.ts';
import { REPLY_TO } from '../contract.ts';
import type { Environment } from './environment.ts';
import type { QueueDefinition } from './virtual-host.ts';

/** A coordinator beside the declaring connection is preferred while it has less than this many times the fewest queues. */
const IMBALANCE_MAX = 1.25;

/** Returns the coordinators to add so that there are `count`, each where the fewest share its shard and node. */
export function furtherCoordinators(
  { host, metadata }: Environment,
  present: readonly PartitionId[],
  count: number,
): PartitionId[] {
  const chosen = [...present];
  const { shards } = host.context;
  const crowding = (log: PartitionId): number => {
    const onNode = chosen.filter((other) => metadata.leaderOf(other) === metadata.leaderOf(log));
    return QUEUE_PARTITIONS * onNode.filter((other) => other % shards === log % shards).length + onNode.length;
  };
  const free = Array.from({ length: QUEUE_PARTITIONS }, (_, index): PartitionId => {
    return id(FIRST_QUEUE_PARTITION + ((host.log + index) % QUEUE_PARTITIONS));
  }).filter((log) => !present.includes(log));
  while (chosen.length < count && free.length > 0)
    chosen.push(free.sort((a, b) => crowding(a) - crowding(b)).shift() as PartitionId);
  return chosen.slice(present.length);
}

/**
 * Returns the secondary with the fewest queues, or undefined for the primary. A queue that refuses messages stays with
 * the primary, whose routing decides the confirm. So does one for direct reply-to, which a consumer creates in passing.
 * @param sizes the number of queues of each coordinator.
 * @param isNear whether a coordinator is on the shard of the likely consumer, whose deliveries and acks then cross no ring.
 */
export function placeQueue(
  { name, args }: QueueDefinition,
  primary: PartitionId,
  secondaries: readonly PartitionId[],
  sizes: ReadonlyMap<PartitionId, number>,
  isNear: (log: PartitionId) => boolean,
): PartitionId | undefined {
  if (rejectsPublishes(args) || name.startsWith(REPLY_TO)) return undefined;
  const sizeOf = (log: PartitionId): number => sizes.get(log) ?? 0;
  const all = [primary, ...secondaries].sort((a, b) => sizeOf(a) - sizeOf(b));
  const least = all[0] as PartitionId;
  const chosen = all.find((log) => sizeOf(log) < IMBALANCE_MAX * sizeOf(least) && isNear(log)) ?? least;
  return chosen === primary ? undefined : chosen;
}

export const coordinatorIn = ({ shares }: QueueUndo): PartitionId => Number(Object.keys(shares)[0]) as PartitionId;

/** A queue's entries mean something only to their coordinator, so a new queue of the name has to go there too. */
export function coordinatorKeeping(documents: Documents, vhost: string, name: string): PartitionId | undefined {
  for (const entry of undoEntries(documents).values())
    if (entry.kind === 'queue' && entry.amqp?.queue === name && entry.amqp.vhost === vhost) return coordinatorIn(entry);
  return undefined;
}
