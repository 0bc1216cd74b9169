/** What goes into a shard's journal and what it asks for: values only, see journal.ts. */
import type { Crc32c } from '../../model/crc.ts';
import { type Fault, fault } from '../../model/faults.ts';
import type { Offset, PartitionId } from '../../model/ids.ts';
import type { Memory } from '../partition/chunk.ts';
import type { Ending, Preparation } from './files.ts';

export interface Store<Client> {
  readonly partition: PartitionId;
  /** Of the partition's log: rises when it gave appended batches up. */
  readonly era: number;
  /** 64 bytes, sealed for the sidecar. */
  readonly entry: Uint8Array;
  /** Null for a batch that goes to its segment directly. */
  readonly body: Uint8Array | null;
  /** What `body` and `entry` lie in. */
  readonly memory: Memory | null;
  /** 0: fsync with the write. Else ms within which it is to be fsynced. */
  readonly flushIntervalMs: number;
  readonly client: Client;
}

export function release<Client>(request: Store<Client>): void {
  request.memory?.release();
}

export type JournalEffect<Client> =
  /**
   * Write the group `number`, `bytes`, at `position` of the current file; `durable`: so that it is, once it is answered.
   * Several may be asked for at a time. → `written`
   */
  | {
      readonly kind: 'write';
      readonly number: number;
      readonly bytes: Uint8Array;
      readonly position: number;
      readonly durable: boolean;
    }
  /** Fsync the current file. → `synced` */
  | { readonly kind: 'sync' }
  /** Call `syncDue` after so many ms, if it is not to be called before. */
  | { readonly kind: 'syncLater'; readonly ms: number }
  /** Make a file ready to be written, while the current one may still be. → `prepared` */
  | ({ readonly kind: 'prepare' } & Preparation)
  /** The file that was made ready is the current one. */
  | { readonly kind: 'use' }
  /** The current file is not written any more. */
  | ({ readonly kind: 'retire' } & Ending)
  /** The next file has its first group: the one that had failed is cut off as its `retire` said. */
  | { readonly kind: 'replaced' }
  /** Everything of the partition below `upTo` is to get to its segments, and at most `keepBytes` of it to stay in memory. → `flushed` */
  | { readonly kind: 'flush'; readonly partition: PartitionId; readonly upTo: Offset; readonly keepBytes: number }
  /** Everything written is durable, and nothing is written until `release`. */
  | { readonly kind: 'held' }
  /** The file has nothing that is needed; it is not kept for use again. */
  | { readonly kind: 'remove'; readonly name: string }
  /** The journal has everything of the client's era below `upTo`. */
  | {
      readonly kind: 'stored';
      readonly client: Client;
      readonly partition: PartitionId;
      readonly era: number;
      readonly upTo: Offset;
      readonly durable: boolean;
    }
  /** Nothing of the client's era that was not answered is stored, nor will be. */
  | {
      readonly kind: 'failed';
      readonly client: Client;
      readonly partition: PartitionId;
      readonly era: number;
      readonly fault: Fault;
    };

/** `full`: the disk has no room; else the disk's own error. */
export type JournalError = { readonly full: boolean; readonly message: string };

/** What those hear of it whose batches it hit. */
export function storageFault(error: JournalError): Fault {
  return error.full
    ? fault('DISK_FULL', `the journal could not be written: ${error.message}`)
    : fault('STORAGE_FAILED', `the journal could not be written: ${error.message}`);
}

export interface JournalOptions {
  readonly shard: number;
  readonly shards: number;
  /** A file is changed when it has grown to this. */
  readonly fileBytes: number;
  readonly filesMax: number;
  /** Where so many bytes wait their group goes beside the one before: smaller ones cost more than the time that they save. */
  readonly besideBytesMin: number;
  readonly crc32c: Crc32c;
  /** GROUP_BYTES_MAX bytes each, page-aligned: one for each group that may be on its way to disk. */
  readonly memories: readonly Uint8Array[];
  /** Number that the next group gets, and sequence that the next file gets. */
  readonly nextNumber: number;
  readonly nextSequence: number;
  /** Highest durable offset known of each partition. */
  readonly durable: ReadonlyMap<PartitionId, Offset>;
}
