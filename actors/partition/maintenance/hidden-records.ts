/**
 * Hides the records that a shortened retention would delete, for as long as it can be taken back. Each replica does that
 * for itself. Replication sees only the log start offset, which follows the former retention and so never goes back.
 */

import type { Context } from '../../../runtime/actor.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { expiryWith, uploadedTo } from '../../../src/core/log/partition/retention.ts';
import type { ShardMetadata } from '../../../src/model/metadata/shared-metadata.ts';
import { isReadOnly } from '../../../src/model/mirror/link.ts';
import { keptRetention, RETENTION_SETTINGS, shorteningsOf } from '../../../src/model/operations/shortened-retention.ts';
import { UNDO_DOCUMENTS, undoEntries } from '../../../src/model/operations/undo.ts';
import { eraseWithinMsOf } from '../../../src/model/topics/erasure.ts';
import { isTiered, type Topic, type TopicSettings } from '../../../src/model/topics/topic.ts';
import { waitsNowFor } from '../../delivery/work.ts';
import type { Continuation } from '../../messaging/continuation.ts';
import { runTask, type Task } from '../../messaging/task.ts';
import type { PartitionIdentity } from '../contract.ts';

interface Owner {
  readonly log: PartitionLog;
  readonly identity: PartitionIdentity | null;
  readonly metadata: ShardMetadata;
  /** Called when entries have come or gone. */
  check(): void;
  routedTo(): Task<number>;
}

/** Partitions are not told when an entry is given up. */
const POLL_MS = 1_000;
const ROUTING_POLL_MS = 200;

export class HiddenRecords {
  /** Whether an undo can bring records back. */
  isKeeping = false;
  readonly #context: Context<Continuation>;
  readonly #owner: Owner;
  #topic: Topic | undefined;
  #isPolling = false;
  /** The records before this offset have expired under the present rules, and are hidden once they are routed. */
  #dueTo = 0;
  #isAsking = false;

  constructor(context: Context<Continuation>, owner: Owner) {
    this.#context = context;
    this.#owner = owner;
  }

  /**
   * Takes the topic and its entries from one state of the metadata, which the log's settings may lag behind. Returns false
   * while a topic that may keep records is unknown, and then nothing may expire.
   */
  follow(): boolean {
    const { log, identity, metadata } = this.#owner;
    if (identity === null) return true;
    const topic = metadata.topic(identity.topic);
    if (topic === undefined) return this.#topic === undefined && undoEntries(metadata.documents).size === 0;
    const known = this.#topic;
    this.#topic = topic;
    if (known !== topic) this.#dueTo = 0;
    const start = topic.hiddenBefore?.[identity.index] ?? 0;
    const isUndone = known?.shortened?.some(({ undo }) => !topic.shortened?.some((one) => one.undo === undo));
    const hasOtherRules = known !== topic && (isUndone || isReadOnly(topic.mirror));
    if (hasOtherRules) log.hiddenTo = 0;
    // A log that has lost its files must continue after the start, whatever its archive has.
    if (start > log.logEndOffset) log.hiddenTo = Math.max(log.hiddenTo, start);
    else this.#hideTo(start);

    const mayKeep = topic.shortened !== undefined && eraseWithinMsOf(metadata, topic) === undefined;
    const shortenings = mayKeep ? shorteningsOf(metadata.documents, topic) : [];
    const [oldest] = shortenings;
    const isAhead = RETENTION_SETTINGS.some((name) => topic.settings[name] !== log.settings[name]);
    this.isKeeping = oldest !== undefined;
    log.keptSettings = this.isKeeping || isAhead ? keptRetention(topic.settings, shortenings) : null;
    log.releasedTo = oldest === undefined ? log.hiddenTo : (oldest.hiddenBefore?.[identity.index] ?? 0);
    if (this.isKeeping && !this.#isPolling) this.#poll(metadata.documents.version(UNDO_DOCUMENTS));
    return true;
  }

  #poll(version: number): void {
    this.#isPolling = true;
    this.#context.after(POLL_MS, () => {
      const { documents } = this.#owner.metadata;
      if (documents.version(UNDO_DOCUMENTS) !== version) this.#owner.check();
      if (this.isKeeping)
        this.#poll(this.#owner.metadata.topic(this.#topic?.id ?? '') ? documents.version(UNDO_DOCUMENTS) : version);
      else this.#isPolling = false;
    });
  }

  /** The offset below which the topic's present retention would delete. */
  get expiredTo(): number {
    return this.isKeeping && this.#topic !== undefined ? this.#expiredWith(this.#topic.settings) : 0;
  }

  #expiredWith(settings: TopicSettings): number {
    const { log } = this.#owner;
    const { segmentEnds } = expiryWith(log, settings, (ms) => this.#context.time.retentionTime(ms));
    return segmentEnds.findLast((end) => end <= log.highWatermark && end > log.logStartOffset) ?? 0;
  }

  /** Hides what no consumer may keep. */
  hideExpired(): void {
    const { log, identity, metadata } = this.#owner;
    if (!this.isKeeping || this.#topic === undefined || isReadOnly(this.#topic.mirror)) return;
    const { settings } = this.#topic;
    const inTier = log.remote?.expiredTo(settings) ?? 0;
    const consumers = waitsNowFor(metadata, identity, settings);
    const limits = consumers === 'work' ? { ...settings, retentionMs: -1 } : settings;
    this.#hideOnceRouted(Math.max(inTier, consumers === 'all' ? 0 : this.#expiredWith(limits)));
  }

  /** Hides the whole segments below an offset that no consumer needs. A tier would still have those that have not expired. */
  hideBefore(offset: number): void {
    const { log } = this.#owner;
    const to = isTiered(log.settings) ? Math.min(offset, this.expiredTo) : offset;
    const last = log.segments.findLast(
      (segment) => segment.end <= to && (segment !== log.active || to <= this.expiredTo),
    );
    this.#hideOnceRouted(last?.end ?? 0);
  }

  /** Routing skips hidden records, and an undo could not bring them to the indexed queues that have never had them. */
  #hideOnceRouted(offset: number): void {
    const { log } = this.#owner;
    this.#dueTo = Math.max(this.#dueTo, offset);
    if (this.#isAsking || !this.isKeeping || this.#dueTo <= log.hiddenTo) return;
    this.#isAsking = true;
    runTask(this.#owner.routedTo(), (routedTo) => {
      if (this.isKeeping) this.#hideTo(Math.min(this.#dueTo, routedTo));
      this.#isAsking = this.#dueTo > routedTo;
      if (!this.#isAsking) return;
      this.#context.after(ROUTING_POLL_MS, () => {
        this.#isAsking = false;
        this.#hideOnceRouted(0);
      });
    });
  }

  /** Like a deletion, this waits for the archive, so that a record is always found in one of the two. */
  #hideTo(offset: number): void {
    const { log } = this.#owner;
    log.hiddenTo = Math.max(log.hiddenTo, log.settings.archive ? Math.min(offset, uploadedTo(log)) : offset);
  }
}
