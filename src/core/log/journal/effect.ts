/** Inputs, effects and options of the journal state machine in journal.ts. */
import type { Crc32c } from '../../../base/crc.ts';
import { type Fault, fault } from '../../../model/faults.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import type { Memory } from '../partition/chunk.ts';
import type { Ending, Preparation } from './files.ts';

export interface Store<Client> {
  readonly partition: PartitionId;
  /** The partition's write epoch, incremented whenever it discards appended batches. */
  readonly era: number;
  /** The batch's index entry, checksummed for the segment index. */
  readonly entry: Uint8Array;
  /** Null for a batch that goes to its segment directly. */
  readonly body: Uint8Array | null;
  /** The arena reference that keeps `body` valid. */
  readonly arenaRef: Memory | undefined;
  /** Maximum delay before the fsync; 0 syncs with the write. */
  readonly flushIntervalMs: number;
  /** No client waits for the batch. */
  readonly isBackground?: boolean;
  readonly client: Client;
}

export function release<Client>(request: Store<Client>): void {
  request.arenaRef?.release();
}

export type JournalEffect<Client> =
  /**
   * Write a group to the current file, synchronously if `durable`, then call `written`. Several writes may be in
   * flight.
   */
  | {
      readonly kind: 'write';
      readonly number: number;
      readonly bytes: Uint8Array;
      readonly position: number;
      readonly durable: boolean;
    }
  /** Fsync the current file, then call `synced`. Further writes may begin meanwhile. */
  | { readonly kind: 'sync' }
  /** Call `syncDue` after `ms`, unless an earlier call is scheduled. */
  | { readonly kind: 'syncLater'; readonly ms: number }
  /** Prepare the next file, possibly while the current one is in use, then call `prepared`. */
  | ({ readonly kind: 'prepare' } & Preparation)
  /** Switch to the prepared file. */
  | { readonly kind: 'use' }
  /** Stop writing to the current file. */
  | ({ readonly kind: 'retire' } & Ending)
  /** The failed file's successor has its first group. Truncate the failed file as its `retire` effect specified. */
  | { readonly kind: 'replaced' }
  /** Ask the partition to flush to its segments up to `upTo` and cache at most `keepBytes`, then call `flushed`. */
  | { readonly kind: 'flush'; readonly partition: PartitionId; readonly upTo: Offset; readonly keepBytes: number }
  /** Offer these partitions a pack instead of a flush, then call `packEnded`. */
  | { readonly kind: 'pack'; readonly partitions: readonly PartitionId[] }
  /** All writes are durable, and the journal is paused until `release`. */
  | { readonly kind: 'held' }
  /** Delete a file that is neither needed nor reusable. */
  | { readonly kind: 'remove'; readonly name: string }
  /** Tell the partition that its batches below `upTo` in this write epoch are stored. */
  | {
      readonly kind: 'stored';
      readonly client: Client;
      readonly partition: PartitionId;
      readonly era: number;
      readonly upTo: Offset;
      readonly durable: boolean;
    }
  /** Tell the partition that its unconfirmed batches in this write epoch will never be stored. */
  | {
      readonly kind: 'failed';
      readonly client: Client;
      readonly partition: PartitionId;
      readonly era: number;
      readonly fault: Fault;
    };

/** An I/O error. `full` means that the disk is out of space. */
export type JournalError = { readonly full: boolean; readonly message: string };

/** Converts an I/O error to the fault that producers receive. */
export function storageFault(error: JournalError): Fault {
  return error.full
    ? fault('DISK_FULL', `the journal could not be written: ${error.message}`)
    : fault('STORAGE_FAILED', `the journal could not be written: ${error.message}`);
}

export interface JournalOptions {
  readonly shard: number;
  readonly shards: number;
  /** Size at which the journal switches files. */
  readonly fileBytes: number;
  readonly filesMax: number;
  /** Queued bytes needed to start a second concurrent write. Smaller writes cost more than they save. */
  readonly concurrentBytesMin: number;
  readonly crc32c: Crc32c;
  /** The monotonic clock, in ms. */
  now(): number;
  /** One page-aligned buffer of GROUP_BYTES_MAX per concurrent write. */
  readonly memories: readonly Uint8Array[];
  /** Number of the next write group. */
  readonly nextNumber: number;
  readonly nextSequence: number;
  /** Highest durable offset known of each partition. */
  readonly durable: ReadonlyMap<PartitionId, Offset>;
}
