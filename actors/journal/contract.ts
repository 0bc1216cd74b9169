/** What everybody may ask of a shard's journal, and what it answers: the contract between actors/journal.ts and the rest. */
import type { Address, Lease } from '../../runtime/actor.ts';
import type { FlushPace } from '../../src/log/partition/flush-pace.ts';
import type { TailBatch } from '../../src/log/partition/replay.ts';
import type { ProducerBudget } from '../../src/log/producers-room.ts';
import type { UnindexedBudget } from '../../src/log/unlisted.ts';
import type { Crc32c } from '../../src/model/crc.ts';
import type { Fault } from '../../src/model/faults.ts';
import type { Epoch, Offset, PartitionId } from '../../src/model/ids.ts';
import type { CompactionLock } from '../partition/maintenance/compaction-lock.ts';
import type { PageCachePolicy } from '../partition/read/page-cache-policy.ts';
import type { ReadAheadBudget } from '../partition/read/read-ahead.ts';
import type { PendingAppendBudget } from '../partition/starving-room.ts';

/** From partitions of the same shard; from its janitor `refuse`; from the journals of other shards `released`. */
export type JournalRequest =
  /** `bytes` is the batch, null where it goes to its segment directly → `stored`, or `storeFailed` for the whole era. */
  | {
      readonly type: 'store';
      readonly partition: PartitionId;
      readonly era: number;
      readonly entry: Uint8Array;
      readonly bytes?: Uint8Array;
      readonly lease?: Lease;
      readonly flushIntervalMs: number;
    }
  /** What is there of the partition → `tail` …, each answered by `tailTaken`, then `recovered` */
  | { readonly type: 'recover'; readonly partition: PartitionId }
  | { readonly type: 'tailTaken'; readonly partition: PartitionId }
  /** The partition cannot keep what it stored in this era and was not told to be durable → `storeFailed` */
  | { readonly type: 'abandon'; readonly partition: PartitionId; readonly era: number; readonly fault: Fault }
  /** After `storeFailed` or a crash: what the partition had acked and stores again ends there; 0: there is nothing. Nobody waits for more. */
  | { readonly type: 'owes'; readonly partition: PartitionId; readonly upTo: number }
  /** After a start and `storeFailed`: the partition ends there, and what the journal has of it behind that was given up. */
  | { readonly type: 'ends'; readonly partition: PartitionId; readonly at: Offset }
  /** The journal may forget what it has of the partition below `upTo`; infinite when the partition is gone. */
  | { readonly type: 'flushed'; readonly partition: PartitionId; readonly upTo: number }
  /** Memory is short: everybody is to move to segments what the journal has. */
  | { readonly type: 'hurry' }
  /** User partitions are refused with this until the next `refuse`; null: no longer. */
  | { readonly type: 'refuse'; readonly fault: Fault | null }
  /** That shard needs nothing more of the journal file `name`, which was written by another number of shards. */
  | { readonly type: 'released'; readonly name: string; readonly shard: number };

export type JournalAnswer =
  | { readonly type: 'stored'; readonly era: number; readonly upTo: Offset; readonly durable: boolean }
  | { readonly type: 'storeFailed'; readonly era: number; readonly fault: Fault }
  /** `durable`: the highest durable offset that the journal knows of the partition. The batches lie in `lease`. */
  | {
      readonly type: 'tail';
      /** The journal's. */
      readonly file: string;
      readonly batches: readonly TailBatch[];
      readonly durable: Offset;
      readonly lease: Lease;
    }
  /** `era`: what the partition's log goes on with. `lostFrom`: what it was given from there on is to be stored again. */
  | { readonly type: 'recovered'; readonly era: number; readonly lostFrom?: Offset | undefined }
  /** → `flushed`. `keepBytes`: what may stay in memory of what is on disk. */
  | { readonly type: 'flush'; readonly upTo: Offset; readonly keepBytes: number };

/** What actors of the log get from whoever composes the shard. */
export interface StorageInit {
  readonly crc32c: Crc32c;
  /** Of partitions in memory: another one with each start of the node. */
  readonly memoryEpoch: Epoch;
  /** Where partitions in memory of a shard ended whose actors have crashed: their offsets are not given again. */
  readonly memoryEnds: Map<PartitionId, Offset>;
  /** Bytes of a journal file, and how many of them may wait for partitions; together well below the shard's arena. */
  readonly journalFileBytes: number;
  readonly journalFilesMax: number;
  /** Bytes that are worth a write beside another one. */
  readonly journalBesideBytesMin: number;
  /** Writes are refused below: bytes free, and part of the disk. */
  readonly freeBytesMin: number;
  readonly freeRatioMin: number;
  /** For the partitions of a shard. */
  readonly compactions: CompactionLock;
  readonly unlisted: UnindexedBudget;
  /** At which partitions move what the journal has to their segments. */
  readonly pace: FlushPace;
  readonly starving: PendingAppendBudget;
  readonly producers: ProducerBudget;
  /** What partitions may hold that they have read ahead. */
  readonly readAhead: ReadAheadBudget;
  /** What of theirs is read by way of the operating system's cache. */
  readonly rereads: PageCachePolicy;
}

export const journalAddress = (node: Address['node'], shard: number): Address<JournalRequest> => ({
  node,
  name: `journal/${shard}`,
  incarnation: 0,
});
