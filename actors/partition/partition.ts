/**
 * The partition actor: owns the segment files, assigns offsets and serves reads. Its messages are defined in
 * partition/contract.ts. Kind `partition`, keyed by partition id, started on demand.
 * Lives on: shard `id % shards`. View: one partition.
 */

import type { Actor, Address, Context, Down, Drain } from '../../runtime/actor.ts';
import { assert, unreachable } from '../../src/base/assert.ts';
import type { Manifest } from '../../src/core/log/format/manifest.ts';
import { partitionFolder } from '../../src/core/log/format/paths.ts';
import { FreeSpace, needsSpace } from '../../src/core/log/free-space.ts';
import { Flushing } from '../../src/core/log/partition/flushing.ts';
import { PartitionLog, type Tools } from '../../src/core/log/partition/partition-log.ts';
import { readableBytes } from '../../src/core/log/partition/reading.ts';
import { finishRecovery } from '../../src/core/log/partition/replay.ts';
import { Producers } from '../../src/core/log/producers/producers.ts';
import type { EmitMetric } from '../../src/model/activity/metrics.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { CATALOG_PARTITION, FIRST_USER_PARTITION, id, type PartitionId } from '../../src/model/ids.ts';
import { isRestoreId } from '../../src/model/mirror/link.ts';
import { isPinned, isRestoring, restoreRefusal } from '../../src/model/operations/backup.ts';
import { isBrokerProducer } from '../../src/model/topics/broker-producer.ts';
import type { Engine, TopicSettings } from '../../src/model/topics/topic.ts';
import { readProducerId } from '../../src/records/batch.ts';
import { type JournalResponse, journalAddress, type StorageInit } from '../journal/contract.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import { metadataCacheAddress } from '../metadata-cache/contract.ts';
import type { RetentionAnswer } from '../queue-coordinator/contract.ts';
import type { TransactionsResponse } from '../transactions/contract.ts';
import {
  internalSettingsOf,
  type PartitionConfiguration,
  type PartitionIdentity,
  type PartitionRequest,
  type PartitionResponse,
  type Reclaim,
} from './contract.ts';
import { HeldRequests } from './held-requests.ts';
import { PartitionMaintenance } from './maintenance/maintenance.ts';
import type { Parts, Replication, RunningReplica } from './parts.ts';
import { PackedRecords } from './read/packed-records.ts';
import { ReadHandler } from './read/read-handler.ts';
import { readTailBlock } from './read/reader.ts';
import { PartitionRecovery } from './recovery/recovery.ts';
import { needsRemote, PartitionRemote } from './remote/remote.ts';
import { type AppendEvents, PartitionAppends } from './write/appends.ts';
import { JournalClaim } from './write/journal-claim.ts';
import { PartitionPacking } from './write/packing.ts';
import { skipOffsets } from './write/skip-offsets.ts';
import { PartitionWriter } from './write/writer.ts';

type Inbox =
  | PartitionRequest
  | PartitionConfiguration
  | Reclaim
  | JournalResponse
  | RetentionAnswer
  | TransactionsResponse
  | Down
  | Drain
  | Continuation;

type State = 'surplus' | 'starting' | 'listing' | 'ready' | 'draining' | 'gone';

/** Maximum requests queued during startup. Further requests get UNAVAILABLE. */
const STARTUP_QUEUE_MAX = 10_000;
/** Retry interval for the partition's metadata lookup. */
const LOOKUP_RETRY_MS = 2_000;
/** How often a partition with remote storage checks whether its restore has finished. */
const RESTORE_CHECK_MS = 500;
/** These open a surplus partition, because they free journal files, packs or a folder. */
const NEEDED_FOR: readonly Inbox['type'][] = ['flush', 'offerPack', 'merge', 'gone'];
const REFUSED_IN_RESTORE: readonly PartitionRequest['type'][] = ['append', 'mark', 'read', 'watch', 'find', 'hold'];
/**
 * A partition that crashes during shutdown is restarted, because only its recovery can save acknowledged batches from a
 * journal file whose fsync failed. The limit keeps a permanently broken partition from using up the shutdown timeout.
 */
export const PARTITION_DRAIN_RESTARTS = 3;
/** After this long, a stopping partition leaves its durable batches in the journal, from which the next start replays them. */
const DRAIN_FLUSH_MS_MAX = 6_000;

/**
 * Opens one partition's log, routes each message to the part that handles it, and drives the parts. Appends belong to
 * `PartitionAppends`, reads to `ReadHandler`, flushes to `Flushing` and `PartitionWriter`, retention and compaction to
 * `PartitionMaintenance`, and leadership to `PartitionReplica`. A request passes `#request` (the actor's state), in a cluster
 * the replica's `admit` (its role), and then `#serve` (refusals that depend on the topic or the node). The parts leave
 * follow-up work to `#advance`, which runs whenever a disk operation ends, and after each turn that did more than send
 * batches to the journal.
 *
 * States:
 * - `surplus`: the shard has no room for another partition. The actor refuses its requests and stops after the turn, unless
 *   a message in `NEEDED_FOR` opens it. Internal logs and replicas skip this state.
 * - `starting`: waits for the topic's settings, and then recovers the log. Requests are queued.
 * - `listing`: the parts exist, and index the batches that recovery left on disk or moved. Requests are still queued.
 * - `ready`: serves the queued requests in order, and then new ones.
 * - `draining`: follows `ready` at shutdown. Refuses writes, flushes the log, marks the manifest clean and stops.
 * - `gone`: the topic was deleted, which can happen in any state. Refuses requests, deletes the directory and stops.
 *
 * The actor never returns to an earlier state. If the journal terminates or a segment fails, it crashes and recovers.
 *
 * Invariants:
 * - The parts exist from `listing` on, and the replica of a cluster node from `ready` on. Each is created once.
 * - No request is served before `ready`, and none stays in the startup queue after that.
 * - `highWatermark <= stored <= logEndOffset` and `durable <= stored`. On a standalone node, `highWatermark` equals `stored`.
 * - The journal is told to discard batches only when they are in segments, packs or a checkpoint, or have been
 *   truncated or deleted. `JournalClaim` sends those reports.
 */
class PartitionActor implements Actor<Inbox>, AppendEvents {
  readonly #context: Context<Inbox>;
  readonly #partition: PartitionId;
  readonly #init: StorageInit;
  readonly #space: FreeSpace;
  #state: State = 'surplus';
  /** Topic and partition index from the metadata cache; null for internal logs. */
  #identity: PartitionIdentity | null = null;
  #log: PartitionLog | null = null;
  #recovery: PartitionRecovery | null = null;
  #parts: Parts | null = null;
  readonly #startupQueue: HeldRequests;
  readonly #claim: JournalClaim;
  /** Null until the partition has to do with packs. */
  #packing: PartitionPacking | null = null;
  #packed: PackedRecords | null = null;
  /** Null on a standalone node. */
  readonly #replication: Replication | null;
  #replica: RunningReplica | null = null;
  #remote: PartitionRemote | null = null;
  /** Every message of this turn was an `append`. */
  #hasOnlyAppended = false;
  /** The topic is deleted, and kept for undo. */
  #isKept = false;
  #drainRequested = false;
  /** `DRAIN_FLUSH_MS_MAX` has passed since the request to drain. */
  #isDrainLate = false;
  /** After a crash, shutdown waits for recovery: acknowledged batches may not be durable yet. */
  #mustRecover = false;

  constructor(context: Context<Inbox>, partition: PartitionId, init: StorageInit, replication: Replication | null) {
    this.#replication = replication;
    this.#context = context;
    this.#partition = partition;
    this.#init = init;
    this.#space = FreeSpace.of(init.metadata);
    this.#startupQueue = new HeldRequests(init.pendingAppends);
    this.#claim = new JournalClaim(context, partition);
    // A replica cannot decline the partitions that the controller has placed on its node.
    if (partition < FIRST_USER_PARTITION || replication !== null || init.partitionMemory.admits(partition))
      this.#open();
  }

  #open(): void {
    this.#state = 'starting';
    if (this.#replication === null) this.#init.partitionMemory.add(this.#partition);
    if (this.#partition < FIRST_USER_PARTITION) this.#configure(internalSettingsOf(this.#partition));
    else this.#lookUpMetadata();
  }

  receive(message: Inbox, from: Address): void {
    if (message.type !== 'append') this.#hasOnlyAppended = false;
    if (this.#state === 'surplus' && NEEDED_FOR.includes(message.type)) this.#open();
    if (this.#replication?.receive(message, from)) return;
    switch (message.type) {
      case 'resume':
        message.run();
        break;
      case 'configure':
        this.#identity ??= { topic: message.topic, index: message.partition };
        this.#configure(message.settings);
        this.#followUndo();
        break;
      case 'gone':
        this.#onDeleted();
        break;
      case 'tail':
        if (this.#recovery === null) message.arenaRef.release();
        else this.#recovery.tail(message);
        break;
      case 'recovered':
        this.#recovery?.recovered(message);
        break;
      case 'stored':
        this.#parts?.appends.stored(message);
        break;
      case 'storeFailed':
        this.#parts?.appends.storeFailed(message);
        if (this.#log !== null) this.#claim.limit(this.#log);
        break;
      case 'transacted':
        this.#parts?.appends.verified(message);
        break;
      case 'retentionAnswer':
        if (this.#state === 'ready') this.#parts?.maintenance.answered(message);
        break;
      case 'reclaim':
        if (this.#state === 'ready') this.#parts?.maintenance.reclaim(message.forApp);
        break;
      case 'flush':
        this.#claim.wanted = message.upTo;
        if (this.#log !== null) this.#log.cacheBytesMax = message.keepBytes;
        if (this.#state === 'gone') this.#claim.release(Number.POSITIVE_INFINITY);
        break;
      case 'offerPack':
      case 'packed':
      case 'merge':
        this.#aboutPacks(message);
        break;
      case 'unpacked':
      case 'notUnpacked':
        this.#packed?.receive(message);
        break;
      case 'down':
        this.#down(message.address);
        break;
      case 'drain':
        this.#drainRequested = true;
        this.#mustRecover = message.afterCrash === true;
        this.#context.after(DRAIN_FLUSH_MS_MAX, () => this.#hurryDrain());
        break;
      default:
        this.#request(message, from);
    }
  }

  /** Appends share a turn, if they need one, so that they are replicated or written together. */
  takeCall(message: Inbox, from: Address): boolean {
    const hadOnlyAppended = this.#hasOnlyAppended;
    this.receive(message, from);
    if (message.type === 'append') return !this.#awaitsJournal;
    const hasOnlyRead = message.type === 'watch' || message.type === 'read';
    if (hasOnlyRead && this.#isReadPlainly) this.#hasOnlyAppended = hadOnlyAppended;
    else this.afterTurn();
    return false;
  }

  /** A read then starts nothing that {@link afterTurn} would have to continue. */
  get #isReadPlainly(): boolean {
    return this.#state === 'ready' && this.#replication === null && this.#remote === null && this.#identity !== null;
  }

  #aboutPacks(message: JournalResponse): void {
    const packing = this.#packingPart();
    if (message.type === 'merge') packing.merge = message;
    else if (message.type === 'packed' && this.#parts !== null && this.#state !== 'gone')
      packing.packed(this.#parts, message);
    else packing.isOffered = true;
    if (this.#state === 'gone') packing.abandon();
  }

  #packingPart(): PartitionPacking {
    this.#packing ??= new PartitionPacking(this.#context, this.#partition);
    return this.#packing;
  }

  /** Batches that have only gone to the journal need nothing more until it replies. */
  get #awaitsJournal(): boolean {
    const log = this.#log;
    return this.#hasOnlyAppended && this.#replication === null && log?.inMemory === false && log.direct.isEmpty;
  }

  afterTurn(): void {
    if (this.#state === 'surplus') this.#context.stop();
    else if (!this.#awaitsJournal) this.#advance();
    this.#hasOnlyAppended = true;
    // The snapshots of many partitions together may hold more producers than the heap.
    if (this.#recovery !== null) this.#init.producers.note(this.#partition, this.#recovery.producers.producers);
  }

  checkInvariants(): void {
    const state = this.#state;
    const isServing = state === 'ready' || state === 'draining';
    const isOpening = state === 'starting' || state === 'listing';
    assert(isOpening || this.#startupQueue.length === 0, 'requests are queued only while the log is being opened');
    if (state === 'gone') return;
    assert((this.#parts !== null) === (isServing || state === 'listing'), 'the parts exist once the log is recovered');
    assert((this.#replica !== null) === (isServing && this.#replication !== null), 'a replica runs once it is ready');
    if (this.#parts === null) return;
    const { log, appends, flushing, writer } = this.#parts;
    assert(log.stored <= log.logEndOffset, 'the stored offset must not pass the log end offset');
    assert(log.durable <= log.stored, 'a durable batch counts as stored');
    assert(log.highWatermark <= log.stored, 'only batches that this node has stored are visible');
    assert(log.replicated || log.highWatermark === log.stored, 'a standalone log commits a batch by storing it');
    appends.checkInvariants();
    flushing.checkInvariants();
    writer.checkInvariants();
    this.#replica?.checkInvariants();
  }

  stopped(): void {
    this.#replication?.stopped(this.#state === 'gone');
    if (this.#log?.inMemory === true && this.#state !== 'gone')
      this.#init.memoryEnds.set(this.#partition, this.#log.logEndOffset);
    this.#log?.tools.claim?.close();
    this.#startupQueue.take();
    this.#init.producers.remove(this.#partition);
    this.#parts?.appends.ended();
    this.#parts?.maintenance.ended();
    this.#parts?.reads.reader.ended();
    this.#parts?.flushing.ended();
    this.#parts?.writer.leave();
  }

  metrics(emit: EmitMetric): void {
    if (this.#identity === null || this.#parts === null || this.#isKept) return;
    const { appends, log } = this.#parts;
    const labels = [this.#identity.topic];
    emit('topic_enqueued_messages', labels, appends.enqueued.messages);
    emit('topic_enqueued_bytes', labels, appends.enqueued.bytes);
    emit('topic_stored_bytes', labels, readableBytes(log));
    this.#parts.maintenance.metrics(emit, this.#identity.topic);
    this.#remote?.metrics(emit);
  }

  inspect(): unknown {
    const log = this.#log;
    if (log === null) return { state: this.#state };
    const { logStartOffset: begin, logEndOffset: end, durable, highWatermark: committed, segments, chunks } = log;
    return {
      state: this.#state,
      begin,
      end,
      durable,
      committed,
      segments: segments.length,
      chunks: chunks.length,
      ...this.#replica?.inspect(),
    };
  }

  // ---- configuration

  #lookUpMetadata(): void {
    const { node, shard } = this.#context;
    const cache = metadataCacheAddress(node, shard);
    this.#context.watch(cache);
    // The timer retries if the metadata cache is restarting or its mailbox is full.
    this.#context.send(cache, { type: 'subscribePartition', partition: this.#partition });
    this.#context.after(LOOKUP_RETRY_MS, () => {
      if (this.#log === null && this.#state === 'starting') this.#lookUpMetadata();
    });
  }

  #down(address: Address): void {
    if (address.name.startsWith('metadata-cache/')) {
      if (this.#state !== 'gone') this.#lookUpMetadata();
    } else if (address.name.startsWith('journal/')) throw new Error('the journal of this partition terminated');
    else this.#parts?.reads.down(address);
  }

  #configure(settings: TopicSettings): void {
    if (this.#state === 'gone') return;
    if (this.#log !== null) {
      const before = this.#log.settings;
      // The storage engine is fixed at creation: data never moves between disk and memory.
      this.#log.settings = { ...settings, engine: this.#log.settings.engine };
      this.#replica?.configure(this.#log.settings);
      this.#attachRemote();
      if (this.#state === 'ready') this.#parts?.maintenance.reconfigured(before);
      return;
    }
    const tools = logTools(this.#context, this.#partition, settings.engine, this.#init);
    this.#log = new PartitionLog(this.#partition, settings, tools);
    this.#log.replicated = this.#replication !== null;
    const packed = new PackedRecords(this.#context, this.#log);
    this.#packed = packed;
    if (this.#log.inMemory) {
      this.#openInMemory(this.#log);
      return;
    }
    this.#context.watch(journalAddress(this.#context.node, this.#context.shard));
    const recovery = new PartitionRecovery(this.#context, this.#log, packed, (manifest) => {
      if (this.#log === null || this.#state !== 'starting') return;
      this.#ready(this.#log, manifest, recovery.producers.producers, recovery.suspectTo);
      if (recovery.rebuilt || recovery.producers.rebuilt) this.#parts?.flushing.manifestDue();
      if (recovery.producers.rebuilt) this.#parts?.writer.snapshot(() => {});
    });
    this.#recovery = recovery;
    const replication = this.#replication;
    if (replication === null) recovery.begin();
    else
      replication.load(this.#log, (batches) =>
        recovery.begin(batches, (...found) => replication.checkFlushed(...found)),
      );
  }

  /** The readers of a topic that is kept for undo learn that it was deleted, and its owner no longer pays for it. */
  #followUndo(): void {
    const isKept = this.#identity !== null && this.#init.metadata.isKept(this.#identity.topic);
    if (isKept === this.#isKept) return;
    this.#isKept = isKept;
    this.#init.partitionMemory.reattribute(this.#partition);
    if (isKept) this.#parts?.reads.refuseWatches(DELETED);
  }

  /** A kept topic takes the markers of open transactions, and what the broker still owes it. */
  #keptRefusal(message: PartitionRequest): Fault | null {
    const isOfClient =
      message.type === 'append' &&
      !isBrokerProducer(readProducerId(message.bytes)) &&
      !message.undo &&
      !message.isDecided;
    return isOfClient || message.type === 'watch' || message.type === 'trim' ? DELETED : null;
  }

  #openInMemory(log: PartitionLog): void {
    if (this.#replication === null) {
      log.epoch = this.#init.memoryEpoch;
      log.logStartOffset = this.#init.memoryEnds.get(this.#partition) ?? log.logStartOffset;
    }
    const producers = this.#replication?.loadInMemory(log) ?? new Producers();
    finishRecovery(log, this.#context.now());
    this.#ready(log, null, producers);
  }

  #ready(log: PartitionLog, manifest: Manifest | null, producers: Producers, flushTo = 0): void {
    assert(this.#parts === null, 'a partition must create its parts only once');
    this.#recovery = null;
    this.#state = 'listing';
    producers.clock = this.#init.producers.clock;
    this.#claim.limit(log);
    const flushing = new Flushing(log, manifest, this.#init.unindexed);
    flushing.want(Math.max(log.mustIndexTo, flushTo));
    if (log.packState !== 'none') this.#packingPart();
    const appends = new PartitionAppends(this.#context, log, this.#identity, producers, this.#init, this);
    const writer = new PartitionWriter(this.#context, log, flushing, () => producers, this.#init.pace, {
      progressed: this.#progressed,
      failed: (error) => appends.abandon(error),
    });
    const packed = this.#packed as PackedRecords;
    const reads = new ReadHandler(this.#context, log, packed, producers.transactions, this.#identity, this.#init);
    const maintenance = new PartitionMaintenance(this.#context, {
      identity: this.#identity,
      log,
      flushing,
      writer,
      reads,
      producers,
      mirror: appends.mirror,
      init: this.#init,
    });
    this.#parts = { log, producers, flushing, appends, writer, reads, maintenance, claim: this.#claim };
    this.#attachRemote();
    this.#advance();
  }

  backlogRefusal(): Fault | null {
    const { maintenance } = this.#parts as Parts;
    return (
      maintenance.appRefusal ??
      maintenance.unconsumed?.refusal ??
      this.#remote?.backlogRefusal ??
      (this.#identity && this.#init.partitionMemory.checkHistory(maintenance.historyItems))
    );
  }

  readable(): void {
    this.#parts?.reads.committed();
  }

  tailBlockNeeded(): void {
    const { log, reads, appends } = this.#parts as Parts;
    readTailBlock(this.#context, log, reads.reader, () => appends.retryPending());
  }

  #attachRemote(): void {
    if (this.#parts === null || this.#identity === null || !needsRemote(this.#parts, this.#init)) return;
    if (isRestoring(this.#init.metadata.documents)) {
      this.#context.after(RESTORE_CHECK_MS, () => this.#attachRemote());
      return;
    }
    const leads = (): boolean =>
      this.#state === 'ready' && (this.#replication === null || this.#replica?.isServing === true);
    this.#remote ??= new PartitionRemote(this.#context, this.#parts, this.#identity, this.#init, leads);
  }

  #serveOnceIndexed(parts: Parts): void {
    if (!parts.flushing.reached(parts.log.mustIndexTo)) return;
    parts.log.dropBare();
    this.#state = 'ready';
    this.#replica =
      this.#replication?.start(
        parts,
        {
          serve: (message, from) => this.#serve(parts, message, from),
          refuse: (message, from, reason) => this.#refuse(message, from, reason),
        },
        this.#identity,
      ) ?? null;
    for (const { message, from } of this.#startupQueue.take()) this.#request(message, from);
    parts.maintenance.begin();
  }

  /** Handles topic deletion: rejects pending requests, releases journaled data and deletes the directory. */
  #onDeleted(): void {
    if (this.#state === 'gone') return;
    this.#state = 'gone';
    this.#init.memoryEnds.delete(this.#partition);
    this.#init.partitionMemory.delete(this.#partition);
    for (const { message, from } of this.#startupQueue.take()) this.#refuse(message, from, DELETED);
    this.#replica?.close(DELETED);
    this.#parts?.appends.refuseAll(DELETED);
    this.#parts?.maintenance.refuseAll(DELETED);
    this.#parts?.maintenance.compaction.stop();
    this.#claim.release(Number.POSITIVE_INFINITY);
    this.#packing?.abandon();
    this.#removeFolder();
  }

  /** Waits for in-flight writes first. If the deletion fails, the janitor finds the directory later. */
  #removeFolder(): void {
    const { writer, maintenance } = this.#parts ?? {};
    if (
      writer?.idle === false ||
      this.#replica?.idle === false ||
      maintenance?.compaction.idle === false ||
      this.#recovery !== null
    ) {
      this.#context.after(50, () => this.#removeFolder());
      this.#recovery = null;
      return;
    }
    this.#context.disk.remove(partitionFolder(this.#partition), () => resume(() => this.#context.stop()));
  }

  // ---- requests

  #request(message: PartitionRequest, from: Address): void {
    this.#parts?.maintenance.used();
    if (this.#state === 'gone') this.#refuse(message, from, DELETED);
    else if (this.#state === 'surplus')
      this.#refuse(message, from, this.#init.partitionMemory.refusal(this.#partition));
    else if (message.type === 'trim' && this.#isPinned)
      this.#refuse(message, from, fault('UNAVAILABLE', 'a backup is reading this log'));
    else if (this.#replica !== null) this.#replica.admit(message, from);
    else if (this.#parts !== null && this.#state !== 'listing') this.#serve(this.#parts, message, from);
    else if (this.#startupQueue.length >= STARTUP_QUEUE_MAX)
      this.#refuse(message, from, fault('UNAVAILABLE', 'the partition is starting'));
    else if (this.#mayWait(message)) this.#startupQueue.add({ message, from });
    else this.#refuse(message, from, fault('OVERLOADED', 'too many batches are queued for starting partitions'));
  }

  /** The owner of an internal log deletes what its present state no longer needs, but a backup has an earlier state. */
  get #isPinned(): boolean {
    // A backup takes the catalog from memory.
    if (this.#partition === CATALOG_PARTITION) return false;
    const documents = this.#init.metadata.documents;
    return (
      this.#partition < FIRST_USER_PARTITION && !isRestoring(documents) && isPinned(documents, this.#context.now())
    );
  }

  #restoreRefusal({ type }: PartitionRequest): Fault | null {
    const documents = this.#init.metadata.documents;
    if (!isRestoring(documents) || this.#partition === CATALOG_PARTITION) return null;
    return REFUSED_IN_RESTORE.includes(type) ? restoreRefusal(documents) : null;
  }

  /** Queued appends must not pin all memory, because partition and journal recovery need some to finish. */
  #mayWait(message: PartitionRequest): boolean {
    return message.type !== 'append' || message.arenaRef === undefined || !this.#init.pendingAppends.isFull;
  }

  /** A log that has lost its files must continue after the hidden offsets, or its new records would be hidden too. */
  #skipHidden(): Fault | null {
    const parts = this.#parts as Parts;
    const { log, appends } = parts;
    if (appends.mirror.isReadOnly) return null;
    if (appends.idle) skipOffsets(this.#context, parts, log.hiddenTo - log.logEndOffset);
    return log.hiddenTo > log.logEndOffset
      ? fault('UNAVAILABLE', 'the log has lost records, and is being advanced')
      : null;
  }

  /** A mirror waits for the uploads, as a producer does, so that its backlog cannot fill the disk. */
  #uploadRefusal(message: PartitionRequest): Fault | null {
    const isMirror = message.type === 'appendAt' && message.mirror !== undefined && !isRestoreId(message.mirror);
    return isMirror ? (this.#remote?.backlogRefusal ?? null) : null;
  }

  #spaceRefusal(log: PartitionLog, message: PartitionRequest): Fault | null {
    if (this.#space.refusal === null || !needsSpace(log)) return null;
    if (message.type === 'append') return this.#space.admit(message.bytes, message.isDecided);
    return message.type === 'appendAt' ? this.#space.refusal : null;
  }

  #serve({ log, producers, appends, reads, maintenance }: Parts, message: PartitionRequest, from: Address): void {
    assert(this.#state !== 'listing', 'no request is served before the recovered batches are indexed');
    const refusal =
      (this.#isKept ? this.#keptRefusal(message) : null) ??
      this.#restoreRefusal(message) ??
      appends.mirror.refusal(message) ??
      this.#remote?.refusal(message) ??
      (log.hiddenTo > log.logEndOffset && message.type === 'append' ? this.#skipHidden() : null) ??
      this.#uploadRefusal(message) ??
      this.#spaceRefusal(log, message);
    if (refusal) this.#refuse(message, from, refusal);
    if (refusal || this.#remote?.serve(message, from)) return;
    switch (message.type) {
      case 'append':
        if (this.#state === 'draining') this.#refuse(message, from, fault('SHUTTING_DOWN', 'the node is stopping'));
        else appends.append(message, from);
        break;
      case 'mark':
        if (this.#state === 'draining') this.#refuse(message, from, fault('SHUTTING_DOWN', 'the node is stopping'));
        else appends.mark(message, from);
        break;
      case 'appendAt':
        if (this.#state === 'draining') this.#refuse(message, from, fault('SHUTTING_DOWN', 'the node is stopping'));
        else appends.appendAt(message, from);
        break;
      case 'hold':
        appends.hold(message.holder, message.ms);
        reads.confirm({ type: 'confirm', request: message.request }, from);
        break;
      case 'release':
        if (appends.holds?.release(message.holder)) reads.confirm({ type: 'confirm', request: message.request }, from);
        else this.#refuse(message, from, fault('UNAVAILABLE', 'the log was not held until the cut was complete'));
        break;
      case 'producers': {
        const { request, settled } = message;
        const unsettled = settled && appends.unsettled(settled.frozenVersion);
        const response = { type: 'producers', request, producers: producers.report(), end: log.logEndOffset } as const;
        if (unsettled) this.#refuse(message, from, unsettled);
        else this.#context.reply(from, response);
        break;
      }
      case 'read':
        appends.holds?.noteRead();
        reads.read(message, from);
        break;
      case 'taken':
        reads.reader.taken();
        break;
      case 'watch':
        reads.watch(message, from);
        break;
      case 'unwatch':
        reads.unwatch(message.request, from);
        break;
      case 'find':
        reads.find(message, from);
        break;
      case 'confirm':
        reads.confirm(message, from);
        break;
      case 'epochEnd':
        reads.epochEnd(message, from);
        break;
      case 'measure':
        reads.measure(message, from);
        break;
      case 'describe':
        reads.describe(message, from);
        break;
      case 'scrub':
        maintenance.scrub(message.request, from);
        break;
      case 'trim':
        maintenance.trim(message, from);
        break;
      default:
        unreachable(message);
    }
  }

  #refuse(message: PartitionRequest, from: Address, reason: Fault): void {
    if (message.type === 'append') message.arenaRef?.release();
    if (message.type === 'unwatch' || message.type === 'taken') return;
    if (message.type === 'append' && message.acks === 'none') return;
    this.#context.reply(from, { type: 'refused', request: message.request, fault: reason } as PartitionResponse);
  }

  // ---- background work

  /** Runs after each turn: completes waiting requests, starts writes and reports flush progress to the journal. */
  #advance(): void {
    const parts = this.#parts;
    if (parts === null || this.#state === 'gone') {
      if (this.#drainRequested && this.#state === 'starting' && !this.#mustRecover) this.#context.stop();
      return;
    }
    this.#claim.releasePacked(parts.log);
    parts.flushing.want(this.#claim.wanted);
    if (this.#state === 'listing') this.#serveOnceIndexed(parts);
    this.#replica?.advance();
    parts.appends.committed();
    const { logStartOffset } = parts.log;
    this.#remote?.advance();
    parts.maintenance.enforceLimits();
    if (parts.log.logStartOffset > logStartOffset) this.#replica?.advance();
    this.#pump(parts);
    parts.maintenance.completeTrims();
    this.#claim.settle(parts.log, parts.flushing, parts.writer, this.#progressed);
    if (this.#drainRequested && this.#state !== 'listing') this.#drain(parts);
  }

  #pump(parts: Parts): void {
    const mayPack = this.#state === 'ready' && this.#replica?.idle !== false;
    this.#packing?.advance(parts, mayPack, this.#progressed);
    parts.writer.pump();
  }

  readonly #progressed = (): void => this.#advance();

  #hurryDrain(): void {
    this.#isDrainLate = true;
    this.#parts?.flushing.syncDue();
    this.#context.send(journalAddress(this.#context.node, this.#context.shard), { type: 'stopping' });
  }

  /** Clean shutdown: flushes all data to segments, then marks the manifest clean. Packed data stays where it is. */
  #drain(parts: Parts): void {
    this.#state = 'draining';
    const { log, flushing, appends, writer, maintenance } = parts;
    writer.stopThrottling();
    this.#replica?.close(fault('NOT_LEADER', 'the node is stopping'));
    appends.refuseHeld(fault('SHUTTING_DOWN', 'the node is stopping'));
    if (log.settings.engine === 'remote')
      appends.refuseAll(fault('TIMED_OUT', 'the node is stopping; the write may still be stored'));
    if (log.inMemory) {
      this.#context.stop();
      return;
    }
    maintenance.compaction.stop();
    if (this.#replica?.saveTail() === false) {
      this.#pump(parts);
      return;
    }
    if (log.replicated && log.highWatermark < log.logEndOffset) this.#context.stop();
    if (this.#isDrainLate && appends.idle && log.durable === log.logEndOffset) {
      this.#context.stop();
      return;
    }
    if (!appends.idle || !writer.idle || !maintenance.compaction.idle || this.#claim.busy) return;
    if (log.packState === 'packed' && flushing.settled && log.durable === log.logEndOffset) this.#context.stop();
    else if (!flushing.reached(log.logEndOffset)) {
      flushing.want(log.logEndOffset);
      this.#pump(parts);
    } else if (log.segments.length > 0 && !flushing.clean) {
      flushing.wantClean();
      writer.pump();
    } else {
      // A first producer snapshot needs another manifest, or its loss would go unnoticed.
      const { keepsProducers } = log;
      this.#claim.leave(writer, log.logEndOffset, () =>
        log.keepsProducers === keepsProducers ? this.#context.stop() : this.#advance(),
      );
    }
  }
}

const DELETED = fault('UNKNOWN_PARTITION', 'the topic was deleted');

export function makePartition(
  context: Context<Inbox>,
  key: string,
  init: StorageInit,
  replication: Replication | null = null,
): Actor<Inbox> {
  return new PartitionActor(context, id(Number(key)), init, replication);
}

/** Gives a log its checksum function and an allocator backed by the shard's arena. */
function logTools(
  context: Pick<Context<never>, 'allocate' | 'shard'>,
  partition: PartitionId,
  engine: Engine,
  { crc32c, journalFileBytes, packs, partitionMemory, batchBytesLimit = Number.POSITIVE_INFINITY }: StorageInit,
): Tools {
  if (engine !== 'memory')
    return { crc32c, batchBytesLimit, allocate: (length) => packs.allocateBeside(context, length) };
  // An in-memory log frees memory only through retention, so it must leave one journal file's worth of the arena free.
  return {
    crc32c,
    batchBytesLimit,
    allocate: (length) => context.allocate(length, journalFileBytes),
    claim: partitionMemory.claim(partition),
  };
}
