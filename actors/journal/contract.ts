/** The messages that the journal actor accepts and sends. `→` names the reply. */

import type { Address, ArenaRef } from '../../runtime/actor.ts';
import type { Crc32c } from '../../src/base/crc.ts';
import type { UnindexedBudget } from '../../src/core/log/budgets.ts';
import type { Extent } from '../../src/core/log/format/pack.ts';
import type { Store } from '../../src/core/log/journal/effect.ts';
import type { ExtentEnds, ExtentQuery } from '../../src/core/log/journal/pack-set.ts';
import type { FlushPace } from '../../src/core/log/partition/flush-pace.ts';
import type { TailBatch } from '../../src/core/log/partition/replay.ts';
import type { PartitionMemory } from '../../src/core/log/partition-memory.ts';
import type { ShardProducers } from '../../src/core/log/producers/shard-producers.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { Epoch, Offset, PartitionId } from '../../src/model/ids.ts';
import type { ShardMetadata } from '../../src/model/metadata/shared-metadata.ts';
import type { RemotePort } from '../../src/model/topics/remote.ts';
import type { PendingAppendBudget } from '../partition/held-requests.ts';
import type { CompactionLock } from '../partition/maintenance/compaction-lock.ts';
import type { PageCachePolicy } from '../partition/read/page-cache-policy.ts';
import type { ReadAheadBudget } from '../partition/read/read-ahead.ts';
import type { ShardPacks } from './packs/shard-packs.ts';

export type PackRequest =
  /** Responds to `offerPack` with committed batches → `packed`, once they and the partition's earlier ones are durable. */
  | {
      readonly type: 'extent';
      readonly isFirst: boolean;
      readonly extent: Extent;
      readonly entries: Uint8Array;
      readonly bytes: Uint8Array;
      readonly arenaRef: ArenaRef;
      readonly isLast: boolean;
    }
  /** Responds to `offerPack` or `packed`: the partition needs an ordinary `flush`. */
  | { readonly type: 'notPacked'; readonly partition: PartitionId }
  /** Reads extents → `unpacked` or `notUnpacked`. */
  | { readonly type: 'unpack'; readonly request: number; readonly query: ExtentQuery; readonly isStarting: boolean }
  | { readonly type: 'merged'; readonly partition: PartitionId; readonly merge: number };

/** Sent by the shard's partitions, except `refuse` (by the janitor) and `released` (by other shards' journals). */
export type JournalRequest =
  | PackRequest
  /** Journals a batch → `stored`, or `storeFailed` for the whole write epoch. */
  | ({ readonly type: 'store' } & Store<Address>)
  /** Replays the partition's batches → any number of `tail`, each acknowledged by `tailTaken`, then `recovered`. */
  | { readonly type: 'recover'; readonly partition: PartitionId }
  | { readonly type: 'tailTaken'; readonly partition: PartitionId }
  /** Discards the batches of this write epoch that were not yet reported durable → `storeFailed`. */
  | { readonly type: 'abandon'; readonly partition: PartitionId; readonly era: number; readonly fault: Fault }
  /**
   * After `storeFailed` or a crash: the partition will resend acknowledged batches below `upTo`, or none if it is 0.
   */
  | { readonly type: 'owes'; readonly partition: PartitionId; readonly upTo: number }
  /** Reports the log end offset after a start or `storeFailed`. Journaled batches beyond it were truncated. */
  | { readonly type: 'ends'; readonly partition: PartitionId; readonly at: Offset }
  /** The partition's batches below `upTo` may be discarded. `upTo` is infinite if the partition was deleted. */
  | { readonly type: 'flushed'; readonly partition: PartitionId; readonly upTo: number }
  /** Memory is low: forces all partitions to flush their journaled batches to segments. */
  | { readonly type: 'hurry' }
  /** The node is stopping, so `interval` batches no longer wait for their fsync. */
  | { readonly type: 'stopping' }
  /** Starts within this time to delete, instead of recycling, all files and packs that have batches by then. */
  | { readonly type: 'erase'; readonly withinMs: number }
  /** Like `hurry`, from a partition that needs memory to start. It is repeated until there is some. */
  | { readonly type: 'starved' }
  /** `shard` no longer needs the file `name`, which was written with a different shard count. */
  | { readonly type: 'released'; readonly name: string; readonly shard: number };

export type JournalResponse =
  | { readonly type: 'stored'; readonly era: number; readonly upTo: Offset; readonly durable: boolean }
  | { readonly type: 'storeFailed'; readonly era: number; readonly fault: Fault }
  /** Replayed batches, backed by `arenaRef`. `durable` is the partition's highest durable offset known to the journal. */
  | {
      readonly type: 'tail';
      /** Name of the journal file. */
      readonly file: string;
      readonly batches: readonly TailBatch[];
      readonly durable: Offset;
      /** Acknowledged write groups were found corrupt or missing, so there may be gaps. */
      readonly hasDamage?: boolean;
      readonly arenaRef: ArenaRef;
    }
  /** `era` is the partition's new write epoch. Replayed batches from `lostFrom` onward must be journaled again. */
  | {
      readonly type: 'recovered';
      readonly era: number;
      readonly lostFrom?: Offset | undefined;
      /** The partition's last batches may have been in a write that is lost with its entries. */
      readonly mayLackTail?: boolean;
    }
  /** Asks a partition to flush to its segments → `flushed`. Up to `keepBytes` of flushed data may stay cached. */
  | { readonly type: 'flush'; readonly upTo: Offset; readonly keepBytes: number }
  /** → `extent`, `notPacked`, or `flushed` if the partition has nothing new. */
  | { readonly type: 'offerPack' }
  /** → `flushed` or `notPacked` */
  | { readonly type: 'packed'; readonly upTo: Offset; readonly keepBytes: number }
  /** The extents lie back to back in `bytes`, unverified. See `ExtentsFound` for the other fields. */
  | {
      readonly type: 'unpacked';
      readonly request: number;
      readonly extents: readonly Extent[];
      readonly isComplete: boolean;
      readonly contiguousTo: number;
      readonly bytes: Uint8Array;
      readonly arenaRef?: ArenaRef;
    }
  | { readonly type: 'notUnpacked'; readonly request: number; readonly fault: Fault }
  /** Asks a partition to index its extents up to `ends`, so that their packs can be deleted → `merged`. */
  | { readonly type: 'merge'; readonly merge: number; readonly ends: ExtentEnds };

/** Settings and budgets shared by a shard's journal, partitions and janitor. */
export interface StorageInit {
  readonly metadata: ShardMetadata;
  readonly remote?: RemotePort | undefined;
  readonly crc32c: Crc32c;
  /** Epoch of in-memory partitions; changes on every node start. */
  readonly memoryEpoch: Epoch;
  /** Log end offsets of crashed in-memory partitions, so that a restart does not reuse offsets. */
  readonly memoryEnds: Map<PartitionId, Offset>;
  /** Size of a journal file and maximum number of unflushed files. Their product must be well below the arena size. */
  readonly journalFileBytes: number;
  /** Largest batch that the shard's memory can handle, whatever a topic allows. */
  readonly batchBytesLimit?: number;
  readonly journalFilesMax: number;
  /** Minimum pending bytes to start a write while another is in flight. */
  readonly journalBesideBytesMin: number;
  /** Writes are rejected when free disk space falls below these limits: in bytes, and as a fraction of the disk. */
  readonly freeBytesMin: number;
  readonly freeRatioMin: number;
  readonly partitionMemory: PartitionMemory;
  readonly packs: ShardPacks;
  readonly compactions: CompactionLock;
  readonly unindexed: UnindexedBudget;
  /** Throttles background flushes from the journal to segments. */
  readonly pace: FlushPace;
  readonly pendingAppends: PendingAppendBudget;
  readonly producers: ShardProducers;
  readonly readAhead: ReadAheadBudget;
  readonly rereads: PageCachePolicy;
}

export const journalAddress = (node: Address['node'], shard: number): Address<JournalRequest> => ({
  node,
  name: `journal/${shard}`,
  incarnation: 0,
});

export const journalClient = (node: Address['node'], partition: PartitionId): Address<JournalResponse> => ({
  node,
  name: `partition/${partition}`,
  incarnation: 0,
});
