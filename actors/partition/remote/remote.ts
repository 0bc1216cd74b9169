/**
 * Adds remote storage to a partition. The leader schedules uploads of committed offset ranges, which are independent of any
 * replica's segments. The log's start offset stays that of the local data, so replication never sees tiered records.
 */

import type { Address, Context } from '../../../runtime/actor.ts';
import type { RemoteBounds } from '../../../src/core/log/partition/partition-log.ts';
import { bytesFrom } from '../../../src/core/log/partition/reading.ts';
import type { EmitMetric } from '../../../src/model/activity/metrics.ts';
import { type Fault, fault } from '../../../src/model/faults.ts';
import { id, type Offset } from '../../../src/model/ids.ts';
import { archiveRetentionOf } from '../../../src/model/topics/archive.ts';
import { OBJECT_BYTES, REMOTE_NAMESPACES, type Retention, remoteFault } from '../../../src/model/topics/remote.ts';
import { isTiered, mayExpire, type TopicSettings, usesRemoteStore } from '../../../src/model/topics/topic.ts';
import { isTransactional } from '../../../src/records/control.ts';
import type { StorageInit } from '../../journal/contract.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import type { PartitionIdentity, PartitionRequest } from '../contract.ts';
import type { Parts } from '../parts.ts';
import { skipOffsets } from '../write/skip-offsets.ts';
import { RemoteLog } from './remote-log.ts';
import { TierRequests } from './tier-requests.ts';

const RETRY_MS = 1_000;
const UNLIMITED = Number.POSITIVE_INFINITY;

/** An archive that was switched off still needs its retention. */
export const needsRemote = ({ log }: Parts, { metadata }: StorageInit): boolean =>
  usesRemoteStore(log.settings) ||
  metadata.documents.get(REMOTE_NAMESPACES.archive, String(log.partition)) !== undefined;

const NO_RETENTION: Retention = { retentionMs: -1, retentionBytes: -1 };

const retentionOf = (settings: TopicSettings): Retention =>
  mayExpire(settings) ? { retentionMs: settings.retentionMs, retentionBytes: settings.retentionBytes } : NO_RETENTION;

export class PartitionRemote implements RemoteBounds {
  readonly #context: Context<Continuation>;
  readonly #parts: Parts;
  readonly #leads: () => boolean;
  readonly #tier: RemoteLog;
  readonly #archive: RemoteLog;
  readonly #requests: TierRequests;
  readonly #intervalMs: number;
  readonly #backlogBytesMax: number;
  /** What the log held when remote storage was switched on. It does not count against the backlog limit. */
  #initialBacklog = 0;

  /** @param leads whether this replica is the leader and has recovered its log. */
  constructor(
    context: Context<Continuation>,
    parts: Parts,
    identity: PartitionIdentity,
    init: StorageInit,
    leads: () => boolean,
  ) {
    this.#context = context;
    this.#parts = parts;
    this.#leads = leads;
    this.#tier = new RemoteLog(context, init, 'tier', parts.log.partition, identity);
    this.#archive = new RemoteLog(context, init, 'archive', parts.log.partition, identity);
    this.#requests = new TierRequests(context, parts, this.#tier);
    this.#intervalMs = init.remote?.intervalMs ?? RETRY_MS;
    this.#backlogBytesMax = init.remote?.backlogBytesMax ?? 0;
    parts.log.remote = this;
    parts.reads.readRemote = (message, from) => isTiered(parts.log.settings) && this.#requests.read(message, from);
    this.#tick();
  }

  get begin(): Offset {
    const { logStartOffset, settings } = this.#parts.log;
    if (!isTiered(settings)) return logStartOffset;
    const { begin, end, root } = this.#tier.head;
    // A gap between the tier and the local log never discards objects. A follower may just have an outdated head.
    return root === null && end < logStartOffset && this.#leads()
      ? logStartOffset
      : id(Math.min(begin, logStartOffset));
  }

  get uploadedTo(): number {
    return Math.min(isTiered(this.#parts.log.settings) ? this.#tier.head.end : UNLIMITED, this.#archivedTo);
  }

  get acknowledgedTo(): number {
    return this.#parts.log.settings.engine === 'remote' ? this.#tier.head.end : UNLIMITED;
  }

  expiredTo({ retentionMs, retentionBytes }: TopicSettings): number {
    const { hidden } = this.#tier.head;
    return hidden?.retentionMs === retentionMs && hidden.retentionBytes === retentionBytes ? hidden.before : 0;
  }

  get #archivedTo(): number {
    return this.#parts.log.settings.archive ? this.#archive.head.end : UNLIMITED;
  }

  /** Returns why the leader cannot serve the request now. */
  refusal(message: PartitionRequest): Fault | null {
    const { log } = this.#parts;
    if (!['append', 'mark', 'read', 'find'].includes(message.type) || !this.#leads()) return null;
    if (log.highWatermark < Math.max(this.#tier.head.end, this.#archive.head.end))
      return fault('UNAVAILABLE', 'the local log is behind the remote store, and is being advanced');
    if (message.type !== 'append') return null;
    if (log.settings.engine === 'remote' && isTransactional(message.bytes))
      return fault('INVALID_REQUEST', 'engine remote does not support transactions; use tiered=true');
    return null;
  }

  /** Set while new records must be refused. */
  get backlogRefusal(): Fault | null {
    const failure = this.#tier.failure ?? this.#archive.failure;
    if (this.#parts.log.settings.engine === 'remote' && this.#tier.failure !== null)
      return remoteFault('STORAGE_FAILED', this.#tier.failure.message);
    const backlog = this.#bytesFrom(this.uploadedTo);
    this.#initialBacklog = Math.min(this.#initialBacklog, backlog);
    if (backlog - this.#initialBacklog <= this.#backlogBytesMax) return null;
    return remoteFault(
      'STORAGE_FAILED',
      `${backlog} bytes are waiting for upload, and remote.backlogBytesMax is ${this.#backlogBytesMax}${failure ? `; ${failure.message}` : ''}`,
    );
  }

  /** Returns true if the tier takes over the request. Reads arrive through the read handler. */
  serve(message: PartitionRequest, from: Address): boolean {
    if (!isTiered(this.#parts.log.settings)) return false;
    if (message.type === 'find') return this.#requests.find(message, from);
    if (message.type !== 'trim') return false;
    this.#parts.maintenance.noteTrim(message.offset);
    return this.#requests.trim(message, from);
  }

  /** Runs after each turn. */
  advance(): void {
    this.#requests.commitTrims();
    if (!this.#leads()) return;
    const { log, producers } = this.#parts;
    const { settings } = log;
    this.#alignLocalLog();
    const stable = producers.transactions.stable(log.highWatermark);
    const uploadTo = settings.engine === 'remote' ? stable : Math.min(stable, log.durable);
    if (isTiered(settings)) {
      const keepFrom = Math.min(log.logStartOffset, this.#archivedTo);
      // A copy starts where its source does.
      const { isKept, isReadOnly } = this.#parts.appends.mirror;
      const retention = isKept || isReadOnly ? NO_RETENTION : retentionOf(log.retention);
      this.#sync(this.#tier, uploadTo, keepFrom, retention, log.keptSettings && retentionOf(settings));
    }
    if (settings.archive || this.#archive.head.version > 0)
      this.#sync(this.#archive, settings.archive ? uploadTo : 0, UNLIMITED, archiveRetentionOf(settings));
  }

  metrics(emit: EmitMetric): void {
    if (!this.#leads()) return;
    for (const { head } of [this.#tier, this.#archive])
      if (head.version > 0) emit('topic_remote_bytes', [head.topic, head.kind], head.bytes);
    emit('topic_remote_backlog_bytes', [this.#tier.head.topic], this.#bytesFrom(this.uploadedTo));
  }

  #sync(
    target: RemoteLog,
    uploadTo: number,
    keepFrom: number,
    retention: Retention,
    hides: Retention | null = null,
  ): void {
    if (target.busy || !this.#isDue(target, uploadTo)) return;
    const { log, appends, maintenance } = this.#parts;
    const head = target.namedHead;
    const { logStartOffset, logEndOffset: logEnd } = log;
    // No upload may merge deleted records into a new object.
    const localBegin = Math.max(logStartOffset, target === this.#archive ? target.deletedTo : 0);
    const released = target === this.#tier ? Math.min(log.releasedTo, log.highWatermark, this.#archivedTo) : 0;
    const begin = Math.max(this.begin, released);
    const backlogBytes = head.end < localBegin ? OBJECT_BYTES : this.#bytesFrom(head.end);
    const now = this.#context.now();
    const appended = log.segments
      .filter(({ end }) => end > head.end)
      .map(({ end, agesFrom }) => [end, Math.min(now, agesFrom ?? now)] as const);
    if (head.version === 0 && target.failure === null) this.#initialBacklog = log.sizeBytes;
    target.change(
      {
        type: 'sync',
        head,
        retention,
        begin,
        localBegin,
        logEnd,
        uploadTo,
        keepFrom,
        ...(target === this.#tier && { neededFrom: maintenance.neededFrom }),
        backlogBytes,
        appended,
        earlier: target.overlapping(head),
        ...(hides && { hides }),
      },
      (failure) => {
        if (!this.#leads()) return;
        if (failure === null) maintenance.retain();
        else if (this.#delaysAcks(target))
          appends.refuseAll(fault('TIMED_OUT', `the write may still be stored; ${failure.message}`));
      },
    );
  }

  #isDue(target: RemoteLog, uploadTo: number): boolean {
    const { end } = target.head;
    const elapsed = this.#context.monotonic() - target.changedAt;
    if (elapsed >= this.#intervalMs) return true;
    if (target.failure !== null) return elapsed >= RETRY_MS;
    if (uploadTo <= Math.max(end, target === this.#tier ? this.#parts.log.logStartOffset : this.begin)) return false;
    if (this.#delaysAcks(target) || end < this.#parts.log.logStartOffset) return true;
    return this.#bytesFrom(end) - this.#bytesFrom(uploadTo) >= Math.min(OBJECT_BYTES, this.#backlogBytesMax / 2);
  }

  #delaysAcks(target: RemoteLog): boolean {
    return target === this.#tier && this.#parts.log.settings.engine === 'remote';
  }

  /** If the local log has lost uploaded records, a control batch takes up their offsets, so that none is used twice. */
  #alignLocalLog(): void {
    const { log, appends, maintenance } = this.#parts;
    const { begin, end, resumeAt } = this.#tier.head;
    const start = Math.max(begin, resumeAt);
    if (log.logStartOffset < start && start <= log.highWatermark) maintenance.advanceLogStart(id(start));
    // The tier must first record that reads of these offsets go to the store.
    const missing = (log.logEndOffset < end ? resumeAt : this.#archive.head.end) - log.logEndOffset;
    if (missing <= 0 || !appends.idle) return;
    this.#context.log.warn(
      { partition: log.partition, from: log.logEndOffset, missing },
      'the local log lost uploaded records; continuing after them',
    );
    skipOffsets(this.#context, this.#parts, missing);
  }

  #bytesFrom(offset: number): number {
    return offset >= this.#parts.log.logEndOffset ? 0 : bytesFrom(this.#parts.log, id(offset));
  }

  /** Gives an idle partition the turns in which {@link advance} runs. */
  #tick(): void {
    this.#context.after(Math.min(RETRY_MS, this.#intervalMs), () => this.#tick());
  }
}
