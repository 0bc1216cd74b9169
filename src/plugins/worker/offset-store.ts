/** Where a consumer's progress in a partition is committed. This file has the plain form: an offset in the plugin's group. */
import type { LedPartition } from '../../../actors/plugins/contract.ts';
import { CallboardError } from '../../client/errors.ts';
import { resetTimeOf } from '../../model/components/ownership.ts';
import type { Offset, PartitionId, Timestamp } from '../../model/ids.ts';
import type { DirectReply } from '../../model/replies.ts';
import type { Topic } from '../../model/topics/topic.ts';
import type { Broker } from '../broker.ts';
import type { Output } from './publisher.ts';
import type { StoreChanges, StoredValues } from './store.ts';

/** After an error, a new offset store must be opened. */
export interface OffsetStore {
  /** The committed offset. */
  readonly offset: Offset;
  /** When an operator set that offset, unless the consumer has committed since. */
  readonly resetAt?: number | undefined;
  /** The committed values, if the consumer has a store. */
  readonly store: StoredValues | undefined;
  /** Only a transactional offset store takes changes and outputs. */
  readonly isTransactional: boolean;
  /** Partitions that share a store take turns. */
  exclusively(work: () => Promise<void>): Promise<void>;
  /** Of a transactional offset store: waits for the transactions that have locked the log earlier. The next commit unlocks it. */
  lock?(topic: Topic, log: PartitionId): Promise<void>;
  /** @param confirm called when the outputs are in their logs. If it throws, they are not committed. */
  commit(
    offset: Offset,
    changes: StoreChanges,
    outputs: readonly (Output | DirectReply)[],
    confirm?: () => Promise<void>,
  ): Promise<void>;
}

/** Where to start in a partition that has no committed offset. */
export type StartAt = 'begin' | 'end' | Offset | { readonly since: Timestamp };
type Reading = { readonly group: string; readonly from: StartAt };

/** Returns the offset at which to continue, and whether it is committed. */
export async function findStart(
  broker: Broker,
  { group, from }: Reading,
  { id, topic, index }: LedPartition,
  restartAt: Offset | null,
): Promise<{ offset: Offset; isCommitted: boolean; resetAt?: number | undefined }> {
  const { parts } = await broker.group({ call: 'committed', group, places: [{ topic: topic.id, partition: index }] });
  if (parts[0]?.unstable) throw new CallboardError('UNAVAILABLE', 'a transaction is committing its offset');
  const offset = restartAt ?? ((parts[0]?.offset ?? -1) as Offset);
  if (offset >= 0) return { offset, isCommitted: true, resetAt: resetTimeOf(parts[0]?.metadata) };
  if (typeof from === 'number') return { offset: from, isCommitted: false };
  const at = typeof from === 'string' ? from : from.since;
  return { offset: await broker.offsetAt(id, at), isCommitted: false };
}

export async function openGroupOffsetStore(
  broker: Broker,
  plan: Reading,
  partition: LedPartition,
  restartAt: Offset | null,
): Promise<OffsetStore> {
  const start = await findStart(broker, plan, partition, restartAt);
  const offsetStore = {
    offset: start.offset,
    store: undefined,
    isTransactional: false,
    exclusively: (work: () => Promise<void>) => work(),
    async commit(offset: Offset): Promise<void> {
      const offsets = [{ topic: partition.topic.id, partition: partition.index, offset }];
      const { parts } = await broker.group({ call: 'commit', group: plan.group, member: '', epoch: -1, offsets });
      if (parts[0]?.fault) throw CallboardError.from(parts[0].fault);
      offsetStore.offset = offset;
    },
  };
  if (!start.isCommitted) await offsetStore.commit(start.offset);
  return offsetStore;
}
