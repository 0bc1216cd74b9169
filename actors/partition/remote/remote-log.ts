/** A partition's handle on its tier or its archive: the latest head, and one change at a time. */
import type { Context } from '../../../runtime/actor.ts';
import type { Fault, Result } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { ARCHIVE_EDITS, edited } from '../../../src/model/topics/archive.ts';
import {
  type Loan,
  parseHead,
  REMOTE_NAMESPACES,
  type RemoteCall,
  type RemoteHead,
  type RemoteKind,
  type RemoteResults,
  remoteFault,
} from '../../../src/model/topics/remote.ts';
import type { StorageInit } from '../../journal/contract.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import type { PartitionIdentity } from '../contract.ts';

const EMPTY = {
  folder: '',
  sequence: 0,
  root: null,
  begin: 0,
  end: 0,
  bytes: 0,
  maxTimestamp: -1,
  resumeAt: 0,
  version: 0,
  retentionMs: -1,
  retentionBytes: -1,
};

export class RemoteLog {
  busy = false;
  /** Why the last change failed, and when it ended on the monotonic clock. */
  failure: Fault | null = null;
  changedAt = Number.NEGATIVE_INFINITY;
  readonly #context: Context<Continuation>;
  readonly #init: StorageInit;
  #head: RemoteHead;

  constructor(
    context: Context<Continuation>,
    init: StorageInit,
    kind: RemoteKind,
    partition: PartitionId,
    identity: PartitionIdentity,
  ) {
    this.#context = context;
    this.#init = init;
    this.#head = {
      ...EMPTY,
      ...identity,
      kind,
      partition,
      topicName: init.metadata.storedTopic(identity.topic)?.name ?? '',
    };
  }

  /** Like {@link head}, but ready for the first commit. A restored or replacing topic has a hidden name until its archive begins. */
  get namedHead(): RemoteHead {
    const { head } = this;
    const topic = head.version === 0 ? this.#init.metadata.storedTopic(head.topic) : undefined;
    return topic ? { ...head, topicName: topic.name, ...(topic.createdBy && { owner: topic.createdBy }) } : head;
  }

  get head(): RemoteHead {
    const { kind, partition, version } = this.#head;
    const document = this.#init.metadata.documents.get(REMOTE_NAMESPACES[kind], String(partition));
    if (document !== undefined && document.version > version) this.#head = parseHead(document);
    return this.#head;
  }

  /** The records before this offset were deleted from the archive, although an undo may still bring them back. */
  get deletedTo(): number {
    return edited(this.head, this.#init.metadata.documents.list(ARCHIVE_EDITS)).begin;
  }

  call<Call extends RemoteCall>(call: Call, then: (result: Result<RemoteResults[Call['type']]>) => void): void {
    const { remote } = this.#init;
    this.#context.when<Result<unknown>>(
      (done) =>
        remote
          ? remote.call(call, done)
          : done({
              ok: false,
              fault: remoteFault('STORAGE_FAILED', 'the topic uses remote storage, but this node has no remote.url'),
            }),
      (result) => resume(() => then(result as Result<never>)),
    );
  }

  returnLoan(loan: Loan | undefined): boolean {
    return this.#init.remote?.returnLoan(loan) === true;
  }

  change(call: Extract<RemoteCall, { type: 'sync' | 'trim' }>, then: (failure: Fault | null) => void): void {
    const { kind, partition } = this.#head;
    this.busy = true;
    this.call(call, (result) => {
      if (!result.ok && result.fault.code !== 'SHUTTING_DOWN' && this.failure === null)
        this.#context.log.warn({ partition, kind, error: result.fault.message }, 'upload failed; retrying');
      if (result.ok && this.failure !== null) this.#context.log.info({ partition, kind }, 'uploads have resumed');
      if (result.ok && result.value.version > this.head.version) this.#head = result.value;
      this.busy = false;
      this.changedAt = this.#context.monotonic();
      this.failure = result.ok ? null : result.fault;
      then(this.failure);
    });
  }
}
