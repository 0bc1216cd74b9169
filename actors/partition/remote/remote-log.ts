/** A partition's handle on its tier or its archive: the latest head, and one change at a time. */
import type { Context } from '../../../runtime/actor.ts';
import type { Fault, Result } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { RESTORED_FROM } from '../../../src/model/operations/restored-topics.ts';
import {
  ARCHIVE_EDITS,
  edited,
  endOf,
  INHERITED_ARCHIVES,
  isInherited,
  storedArchive,
} from '../../../src/model/topics/archive.ts';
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

  get head(): RemoteHead {
    const { kind, partition, version } = this.#head;
    const document = this.#init.metadata.documents.get(REMOTE_NAMESPACES[kind], String(partition));
    if (document !== undefined && document.version > version) this.#head = parseHead(document);
    return this.#head;
  }

  /** Like {@link head}, but ready for the first commit. A restored or replacing topic has a hidden name until its archive begins. */
  get namedHead(): RemoteHead {
    const { head } = this;
    const { metadata } = this.#init;
    const topic = head.version === 0 && head.kind === 'archive' ? metadata.storedTopic(head.topic) : undefined;
    if (topic === undefined) return head;
    const isCopy = (topic.origin ?? topic.mirror ?? topic.configText?.[RESTORED_FROM]) !== undefined;
    const earlier = storedArchive(metadata.documents, topic.name)
      .filter((other) => other.index === head.index && (isCopy || isInherited(other)))
      .map(({ partition }) => partition);
    const { name: topicName, createdBy: owner } = topic;
    return { ...head, topicName, ...(owner && { owner }), ...(earlier.length > 0 && { earlier }) };
  }

  /** The earlier logs that may reach beyond this one. Records whose deletion can be undone still count. */
  overlapping({ earlier = [], end }: RemoteHead): RemoteHead[] {
    const { documents } = this.#init.metadata;
    return earlier
      .flatMap((log) => documents.get(log < 0 ? INHERITED_ARCHIVES : REMOTE_NAMESPACES.archive, String(log)) ?? [])
      .map(parseHead)
      .map((head) => ({ ...edited(head, documents.list(ARCHIVE_EDITS)), begin: head.begin }))
      .filter((head) => head.sequence === 0 || endOf(head) > end);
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
