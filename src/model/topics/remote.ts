/** What partitions, the remote storage service and the admin API share about records in the object store. */
import { type Fault, fault, type Result } from '../faults.ts';
import type { Offset, PartitionId, TopicId } from '../ids.ts';
import { MIB } from '../limits.ts';
import type { MetadataDocument } from '../metadata/documents.ts';

/** A partition can have two independent copies in the store. */
export type RemoteKind = 'tier' | 'archive';

/** The documents of a namespace are keyed by partition id. */
export const REMOTE_NAMESPACES = { tier: 'remote-tier', archive: 'remote-archive' } as const;

/** An object is closed at this size. */
export const OBJECT_BYTES = 8 * MIB;
/** How long a consumer's other topics wait for the store. This is the default of Kafka's `remote.fetch.max.wait.ms`. */
export const REMOTE_WAIT_MS = 500;

/** The codes' general hints are about the local disk. */
const HINTS = {
  STORAGE_FAILED: 'Check that the node can reach the store at remote.url, and may read and write its objects.',
  DATA_DAMAGED: 'An object in the store at remote.url is damaged: restore it in the store, or skip its offsets.',
};

export const remoteFault = (code: keyof typeof HINTS, message: string): Fault => ({
  ...fault(code, message),
  hint: HINTS[code],
});

export interface Retention {
  readonly retentionMs: number;
  readonly retentionBytes: number;
}

/** The commit record of a remote log, kept as a metadata document. Part of the storage format. */
export interface RemoteHead extends Retention {
  readonly kind: RemoteKind;
  readonly partition: PartitionId;
  readonly topic: TopicId;
  readonly topicName: string;
  readonly index: number;
  readonly folder: string;
  /** Counts commits. An object's name starts with the sequence of the only commit that can add it. */
  readonly sequence: number;
  /** Name of the index's root object; null while the log is empty. */
  readonly root: string | null;
  readonly begin: number;
  readonly end: number;
  readonly bytes: number;
  readonly maxTimestamp: number;
  /** The local log lost uploaded records, and continues at this offset. An archive has left out the records before it. */
  readonly resumeAt: number;
  /** While a shortened retention can be taken back: the objects that it would delete end at `before`. */
  readonly hidden?: Retention & { readonly before: number };
  /** The topic's `createdBy`. */
  readonly owner?: string;
  /** An archive's records from this offset on were taken back, or are archived under another topic's id. */
  readonly cutAt?: number;
  /** An archive's records before this offset are older than the app that has the name. */
  readonly appFrom?: number;
  /** Of an archive: the logs of earlier topics that may have some of this partition's records. */
  readonly earlier?: readonly PartitionId[];
  /** The document's version; 0 before the first commit. */
  readonly version: number;
}

export const parseHead = ({ json, version }: MetadataDocument): RemoteHead => ({ ...JSON.parse(json), version });

export const headJson = (head: RemoteHead): string => JSON.stringify({ ...head, version: undefined });

export interface SyncCall {
  readonly type: 'sync';
  readonly head: RemoteHead;
  readonly retention: Retention;
  /** A shorter retention, which only hides objects. */
  readonly hides?: Retention;
  /** The partition's first offset. A tier drops everything before it. */
  readonly begin: number;
  readonly localBegin: number;
  readonly logEnd: number;
  readonly uploadTo: number;
  /** Retention keeps the records from this offset on. */
  readonly keepFrom: number;
  /** The age limit spares the records from this offset on. */
  readonly neededFrom?: number;
  readonly backlogBytes: number;
  /** Records that one of these logs has are not uploaded again. */
  readonly earlier?: readonly RemoteHead[];
  /** For each local segment that is not fully uploaded: its end offset, and a time that none of its appends is after. */
  readonly appended: readonly (readonly [end: number, at: number])[];
}

export type RemoteCall =
  | SyncCall
  | { readonly type: 'expiry'; readonly head: RemoteHead; readonly retention: Retention }
  | { readonly type: 'trim'; readonly head: RemoteHead; readonly offset: number }
  | { readonly type: 'read'; readonly head: RemoteHead; readonly offset: number; readonly bytesMax: number }
  | { readonly type: 'find'; readonly head: RemoteHead; readonly time: number };

export interface RemoteRecords {
  readonly bytes: Uint8Array;
  readonly aborted: readonly (readonly [producerId: number, first: number])[];
  readonly next: Offset;
}

/** Counts the borrowers of a piece of shared memory. The owner sets it to 0 before it reuses the memory. */
export type Loan = Int32Array;

export interface RemoteResults {
  sync: RemoteHead;
  trim: RemoteHead;
  /** The number of offsets that the retention would delete now. */
  expiry: number;
  /** With a loan, the bytes are a view of the service's memory. */
  read: RemoteRecords & { readonly loan?: Loan };
  find: { readonly offset: Offset; readonly timestamp: number } | null;
}

/** A shard's access to the remote storage service. */
export interface RemotePort {
  readonly intervalMs: number;
  readonly backlogBytesMax: number;
  call(call: RemoteCall, done: (result: Result<unknown>) => void): void;
  /** Returns false if the memory was taken back, in which case everything that was read from it must be discarded. */
  returnLoan(loan: Loan | undefined): boolean;
}

/** All bounds are inclusive. */
export interface ArchiveQuery {
  /** The key and the id mean the same as in a lookup in the topic. */
  readonly key?: Uint8Array | undefined;
  readonly messageId?: Uint8Array | undefined;
  readonly from?: number | undefined;
  readonly to?: number | undefined;
  readonly partition?: number | undefined;
  readonly offset?: number | undefined;
  /** `partition id:offset`, from the previous page. */
  readonly cursor?: string | undefined;
  readonly limit: number;
}

export interface ArchivePage<Message> {
  readonly items: readonly { readonly topicId: TopicId; readonly message: Message }[];
  /** Null once the search is complete. */
  readonly cursor: string | null;
}
