/**
 * The shard's write-ahead journal. Combines the pending appends of all its partitions into one write and one fsync.
 * Owns the journal files and treats batches as opaque bytes. Kind `journal`, keyed by shard, started with the node.
 * Lives on: its shard. View: the partitions of its shard.
 */

import type { Actor, Address, Context, Down, Drain } from '../../runtime/actor.ts';
import type { DiskError } from '../../runtime/ports.ts';
import { unreachable } from '../../src/base/assert.ts';
import { JOURNAL_FOLDER, parsePackName } from '../../src/core/log/format/paths.ts';
import type { JournalEffect, JournalError } from '../../src/core/log/journal/effect.ts';
import { GROUPS_IN_FLIGHT } from '../../src/core/log/journal/groups-in-flight.ts';
import { GROUP_BYTES_MAX, Journal } from '../../src/core/log/journal/journal.ts';
import { partitionsIn } from '../../src/core/log/journal/pack-set.ts';
import { fault } from '../../src/model/faults.ts';
import { CATALOG_PARTITION, type Offset, type PartitionId } from '../../src/model/ids.ts';
import { KIB, MIB } from '../../src/model/limits.ts';
import { type Continuation, IGNORE_RESULT, resume, sendOrRetry } from '../messaging/continuation.ts';
import { FirstDeadline } from '../messaging/first-deadline.ts';
import { type ReserveShare, withReserves } from '../reserves.ts';
import {
  type JournalRequest,
  type JournalResponse,
  journalAddress,
  journalClient,
  type PackRequest,
  type StorageInit,
} from './contract.ts';
import { JournalFile } from './file.ts';
import { deletePack } from './packs/directory-copy.ts';
import { Packs } from './packs/packs.ts';
import type { PacksStart } from './packs/start.ts';
import { JournalRecovery } from './recovery.ts';
import { Relief } from './relief.ts';
import { removeFile } from './removal.ts';
import { type JournalStart, readJournals } from './start.ts';
import { WriteTimer } from './write-timer.ts';

type Inbox = JournalRequest | Down | Drain | Continuation;

/** Interval for resending flush requests, which are lost when a partition crashes. */
const REMIND_MS = 2_000;
/**
 * Bounds of the time for which small batches leave a slow disk free after a write.
 *
 * The pause counts from the end of the previous write, and lasts an eighth as long as that write took, or half as long for
 * batches that no client is waiting for.
 */
const YIELD_MS = { min: 1, max: 10 };

class JournalActor implements Actor<Inbox> {
  readonly #context: Context<Inbox>;
  readonly #init: StorageInit;
  readonly #recovery: JournalRecovery;
  /** Null until the existing journal files have been scanned. */
  #journal: Journal<Address> | null = null;
  #start: JournalStart | null = null;
  #packs: Packs | null = null;
  #relief: Relief | null = null;
  /** Requests that arrived before the packs were read. */
  readonly #early: (readonly [PackRequest, Address])[] = [];
  readonly #file: JournalFile;
  readonly #timer: WriteTimer;
  readonly #wake: FirstDeadline;
  #isStopping = false;
  /** A batch of the catalog waits to be written. It may be a deletion, so it may use the reserves of a full disk. */
  #hasCatalogBatch = false;
  readonly #reserveShare = (): ReserveShare => (this.#hasCatalogBatch ? 'all' : 'none');
  /** Small batches were waiting when the last durable write ended. */
  #isContended = false;
  #draining = false;
  /** Deadline of the next fsync for topics with `interval` durability. */
  readonly #sync: FirstDeadline;
  readonly #erasure: FirstDeadline;
  /** The files of an erasure may still go into packs. */
  #isErasing = false;
  /** Corrupt files, which are renamed for inspection instead of deleted. */
  #damaged: ReadonlySet<string> = new Set();
  /** Shard 0 only: for each file written with a different shard count, the shards that no longer need it. */
  readonly #released = new Map<string, Set<number>>();
  /** The other shards: the files that they have released, and whether shard 0 has forgotten that in a crash. */
  readonly #notified = new Set<string>();
  #mustNotifyAgain = false;

  constructor(context: Context<Inbox>, init: StorageInit) {
    this.#context = context;
    this.#init = init;
    this.#file = new JournalFile(context);
    this.#timer = new WriteTimer(context as Context<never>);
    this.#wake = new FirstDeadline(context, () => this.#journal?.advance());
    this.#sync = new FirstDeadline(context, () => this.#journal?.syncDue());
    this.#erasure = new FirstDeadline(context, () => this.#erase());
    this.#recovery = new JournalRecovery(context, init.crc32c, init.journalFileBytes * init.journalFilesMax);
    readJournals(context, init.crc32c, (start, packs) => this.#begin(start, packs));
  }

  receive(message: Inbox, from: Address): void {
    switch (message.type) {
      case 'resume':
        message.run();
        break;
      case 'store':
        this.#recovery.knownTails?.add(message.partition);
        this.#store(message, from);
        break;
      case 'recover':
        this.#recover(message.partition, from);
        break;
      case 'tailTaken':
        this.#recovery.taken(message.partition);
        break;
      case 'abandon':
        this.#journal?.abandon(message.partition, message.era, message.fault, from);
        break;
      case 'owes':
        this.#journal?.limitResubmission(message.partition, message.upTo);
        break;
      case 'ends':
        this.#journal?.files.endsAt(message.partition, message.at);
        this.#journal?.collect();
        break;
      case 'flushed':
        this.#journal?.flushed(message.partition, message.upTo);
        this.#packs?.flushed(message.partition);
        this.#relief?.flushed(message.partition);
        break;
      case 'extent':
      case 'notPacked':
      case 'unpack':
      case 'merged':
        if (this.#packs === null) this.#early.push([message, from]);
        else this.#packs.receive(message, from);
        break;
      case 'stopping':
        this.#isStopping = true;
        break;
      case 'hurry':
        this.#hurry();
        break;
      case 'erase':
        this.#erasure.within(message.withinMs);
        break;
      case 'starved':
        this.#starved();
        break;
      case 'released':
        this.#release(message.name, message.shard);
        break;
      case 'down':
        if (message.address.name === journalAddress(this.#context.node, 0).name) this.#mustNotifyAgain = true;
        else if (!message.address.name.startsWith('metadata-cache/')) this.#recovery.down(message.address);
        break;
      case 'drain':
        this.#drainLater();
        break;
      default:
        unreachable(message);
    }
    this.#perform();
  }

  takeCall(message: Inbox, from: Address): boolean {
    this.receive(message, from);
    return true;
  }

  /** The batches received during one turn form one write group. */
  afterTurn(): void {
    if (this.#isStopping || this.#draining) this.#journal?.syncDue();
    else this.#journal?.advance(this.#yieldsToClients());
    this.#perform();
  }

  /**
   * A client that has just got its acknowledgement often sends again at once. On a slow disk, the batches that have been waiting
   * give it a moment to share their write, instead of making it wait for that. Background batches give it longer.
   */
  #yieldsToClients(): boolean {
    const journal = this.#journal;
    if (journal === null || this.#timer.lastMs < YIELD_MS.min) return false;
    const isSmall = this.#isContended && journal.hasSmallQueue;
    const share = journal.hasOnlyBackground ? 1 / 2 : isSmall ? 1 / 8 : 0;
    const ms = Math.min(YIELD_MS.max, share * this.#timer.lastMs);
    if (ms < YIELD_MS.min) return false;
    const leftMs = this.#timer.endedAt + ms - this.#context.monotonic();
    if (leftMs > 0) this.#wake.within(Math.ceil(leftMs));
    return leftMs > 0;
  }

  checkInvariants(): void {
    this.#journal?.checkInvariants();
  }

  inspect(): unknown {
    return {
      files: this.#journal?.files.names ?? [],
      packs: this.#packs?.names ?? [],
      idle: this.#journal?.idle ?? false,
    };
  }

  #erase(): void {
    if (this.#journal === null) this.#erasure.within(REMIND_MS);
    else if (!this.#draining) {
      this.#journal.erase();
      this.#isErasing = true;
    }
  }

  /** A pack that is written after the files are gone has only later batches. */
  #erasePacks({ files }: Journal<Address>): void {
    this.#packs?.mergeAll();
    this.#isErasing = files.isErasing || files.isPacking;
  }

  #hurry(): void {
    this.#init.pace.disablePause();
    this.#journal?.forceFlush();
  }

  #starved(): void {
    this.#hurry();
    this.#relief?.starved();
  }

  /** Skips the file scan if the journal holds no data for the partition. */
  #recover(partition: PartitionId, from: Address): void {
    if (this.#journal?.knows(partition) === false) {
      const mayLackTail = this.#recovery.mayLackTail(partition);
      this.#context.reply(from, { type: 'recovered', era: 1, mayLackTail } as JournalResponse);
      return;
    }
    this.#recovery.enqueue(partition, from);
    this.#journal?.hold();
  }

  /** `drain` can overtake stores that are still in the mailbox, so it is queued again behind them. */
  #drainLater(): void {
    const drain = resume(() => {
      this.#draining = true;
    });
    const self: Address<Inbox> = this.#context.self;
    if (this.#context.send(self, drain) === 'full') this.#context.whenWritable(self, drain);
  }

  #begin(start: JournalStart, packs: PacksStart): void {
    const memory = this.#context.allocate(GROUPS_IN_FLIGHT * GROUP_BYTES_MAX);
    if (memory === null) {
      this.#context.whenAllocatable(resume(() => this.#begin(start, packs)));
      return;
    }
    this.#start = start;
    this.#damaged = start.damaged;
    this.#recovery.hasDamage = start.damaged.size > 0;
    this.#recovery.knownTails = start.knownTails;
    this.#journal = new Journal<Address>({
      shard: this.#context.shard,
      shards: this.#context.shards,
      fileBytes: this.#init.journalFileBytes,
      filesMax: this.#init.journalFilesMax,
      concurrentBytesMin: this.#init.journalBesideBytesMin,
      crc32c: this.#init.crc32c,
      now: () => this.#context.monotonic(),
      memories: Array.from({ length: GROUPS_IN_FLIGHT }, (_, index) =>
        memory.bytes.subarray(index * GROUP_BYTES_MAX, (index + 1) * GROUP_BYTES_MAX),
      ),
      nextNumber: start.nextNumber,
      nextSequence: start.nextSequence,
      durable: start.durable,
    });
    this.#journal.files.packPartitionsMin = this.#init.packs.limits.partitionsMin;
    this.#packs = new Packs(this.#context, this.#init, packs, {
      keepBytes: () => this.#cacheBytes(this.#journal?.keepBytes ?? 0),
      starved: () => this.#starved(),
      remove: ({ name, isShared }) => this.#remove(name, isShared),
    });
    const isRunning = (partition: PartitionId): boolean =>
      this.#journal?.hasMet(partition) === true && !this.#recovery.has(partition);
    this.#relief = new Relief(this.#context, this.#journal.files, this.#packs, isRunning);
    for (const [message, from] of this.#early.splice(0)) this.#packs.receive(message, from);
    for (const { name, needs, behind, recycle } of start.files)
      this.#journal.files.adopt(name, needs, behind, recycle ? 'recycle' : 'remove');
    if (!this.#init.metadata.clustered)
      for (const partition of [...this.#journal.files.partitions, ...partitionsIn(packs.packs)])
        if (partition % this.#context.shards === this.#context.shard) this.#init.partitionMemory.add(partition);
    this.#journal.collect();
    this.#journal.remind();
    // The flush request starts the partition, whose recovery fsyncs these batches. Waiting for a regular flush could
    // exceed the topic's flush interval.
    for (const [partition, upTo] of start.unsynced) this.#requestFlush(partition, upTo, this.#journal.files.keepBytes);
    if (this.#recovery.hasWaiting) this.#journal.hold();
    this.#remindLater();
  }

  #remindLater(): void {
    this.#context.after(REMIND_MS, () => {
      this.#journal?.remind();
      this.#relief?.remind();
      this.#timer.report();
      if (this.#isErasing && this.#journal !== null) this.#erasePacks(this.#journal);
      if (!this.#draining) this.#packs?.remind();
      if (this.#mustNotifyAgain && !this.#draining) this.#notifyAgain();
      this.#remindLater();
    });
  }

  #store(message: JournalRequest & { type: 'store' }, from: Address): void {
    const { era, arenaRef } = message;
    if (this.#journal === null) {
      // Partitions only store after `recovered`, so this request was meant for a previous incarnation.
      arenaRef?.release();
      const reason = fault('UNAVAILABLE', 'the journal is starting');
      this.#context.reply(from, { type: 'storeFailed', era, fault: reason } as JournalResponse);
      return;
    }
    this.#hasCatalogBatch ||= message.partition === CATALOG_PARTITION;
    this.#journal.store(message);
  }

  // ---- effects

  #perform(): void {
    const journal = this.#journal;
    if (journal === null) return;
    const { effects } = journal;
    if (effects.length === 0 && !this.#draining) return;
    // An effect can append further effects.
    for (let next = 0; next < effects.length; next++) this.#effect(journal, effects[next] as JournalEffect<Address>);
    effects.length = 0;
    if (this.#draining && journal.idle) this.#close(journal);
  }

  #effect(journal: Journal<Address>, effect: JournalEffect<Address>): void {
    switch (effect.kind) {
      case 'write':
        this.#write(journal, effect);
        break;
      case 'sync':
        this.#syncNow(journal);
        break;
      case 'syncLater':
        this.#sync.within(effect.ms);
        journal.isDense ||= journal.writesInBulk;
        break;
      case 'prepare':
        this.#prepare(journal, effect);
        break;
      case 'use':
        this.#file.use();
        this.#init.pace.began(this.#context.monotonic(), journal.files.old, journal.files.retiredBytes);
        break;
      case 'retire':
        this.#file.close(effect);
        break;
      case 'replaced':
        this.#file.truncateFailed();
        break;
      case 'flush':
        this.#requestFlush(effect.partition, effect.upTo, this.#cacheBytes(effect.keepBytes));
        break;
      case 'pack':
        this.#packs?.pack(effect.partitions, (isComplete) => journal.packEnded(isComplete));
        break;
      case 'remove':
        this.#remove(effect.name, this.#start?.shared.has(effect.name) === true);
        break;
      case 'stored': {
        const { era, upTo, durable } = effect;
        if (effect.partition === CATALOG_PARTITION) this.#hasCatalogBatch = false;
        this.#context.callBack(effect.client, { type: 'stored', era, upTo, durable } as JournalResponse);
        break;
      }
      case 'failed':
        if (effect.partition === CATALOG_PARTITION) this.#hasCatalogBatch = false;
        this.#context.reply(effect.client, {
          type: 'storeFailed',
          era: effect.era,
          fault: effect.fault,
        } as JournalResponse);
        break;
      case 'held':
        this.#recovery.run(journal);
        break;
      default:
        unreachable(effect);
    }
  }

  /** Preallocation takes long on any disk, and runs in the background, so it is not timed. */
  #prepare(journal: Journal<Address>, effect: JournalEffect<Address> & { kind: 'prepare' }): void {
    const startedAt = effect.fillBytes === 0 ? this.#timer.begin() : null;
    const prepared = (error: DiskError | null): void => {
      if (startedAt !== null) this.#timer.end(startedAt, false);
      journal.prepared(this.#reportError(error));
    };
    // A failed attempt deletes a recycled file, and no reserve suffices for a preallocated one.
    const share = (): ReserveShare =>
      effect.recycle === null && effect.fillBytes === 0 ? this.#reserveShare() : 'none';
    withReserves(this.#context, (done) => this.#file.prepare(effect, done), prepared, share);
  }

  /** While partitions wait to replay their batches, the others keep no cache. */
  #cacheBytes(usual: number): number {
    return this.#recovery.hasWaiting ? 0 : usual;
  }

  /** Best effort: the next reminder repeats an undelivered request. */
  #requestFlush(partition: PartitionId, upTo: Offset, keepBytes: number): void {
    this.#context.send(journalClient(this.#context.node, partition), { type: 'flush', upTo, keepBytes });
  }

  #write(journal: Journal<Address>, effect: JournalEffect<Address> & { kind: 'write' }): void {
    const { number, bytes, position, durable } = effect;
    this.#context.count('journal_writes', 1);
    this.#context.count('journal_bytes', bytes.length);
    if (durable) this.#context.count('journal_syncs', 1);
    const startedAt = this.#timer.begin();
    const written = (error: DiskError | null): void => {
      this.#timer.end(startedAt, durable);
      if (durable) this.#isContended = journal.hasSmallQueue;
      journal.written(this.#reportError(error), number);
    };
    withReserves(
      this.#context,
      (done) => this.#file.write(bytes, position, durable, done),
      written,
      this.#reserveShare,
    );
  }

  #syncNow(journal: Journal<Address>): void {
    this.#context.count('journal_syncs', 1);
    const startedAt = this.#timer.begin();
    this.#file.sync((error) => {
      this.#timer.end(startedAt, true);
      this.#isContended = journal.hasSmallQueue;
      journal.synced(this.#reportError(error));
    });
  }

  #reportError(error: DiskError | null): JournalError | null {
    if (error === null) return null;
    this.#context.log.error({ code: error.code, error: error.message }, 'failed to write the journal');
    return { full: error.code === 'ENOSPC', message: error.message };
  }

  // ---- obsolete files

  #remove(name: string, isShared: boolean): void {
    const { disk } = this.#context;
    const path = `${JOURNAL_FOLDER}/${name}`;
    if (isShared) {
      if (this.#context.shard === 0) this.#release(name, 0);
      else this.#notifyReleased(name);
    } else if (this.#damaged.has(name)) {
      this.#context.log.warn({ file: path }, 'renaming a damaged journal file for inspection');
      disk.rename(path, `${path}.damaged`, IGNORE_RESULT);
    } else this.#delete(name);
  }

  #delete(name: string): void {
    if (parsePackName(name) !== null) deletePack(this.#context, name);
    else removeFile(this.#context, `${JOURNAL_FOLDER}/${name}`);
  }

  /** Retries if the mailbox is full: a lost notification would leave the file on disk until the next start. */
  #notifyReleased(name: string): void {
    const { node, shard } = this.#context;
    const first = journalAddress(node, 0);
    if (this.#notified.size === 0) this.#context.watch(first);
    this.#notified.add(name);
    sendOrRetry(this.#context, first, { type: 'released', name, shard }, () => this.#notifyReleased(name));
  }

  #notifyAgain(): void {
    const names = [...this.#notified];
    this.#mustNotifyAgain = false;
    this.#notified.clear();
    for (const name of names) this.#notifyReleased(name);
  }

  #release(name: string, shard: number): void {
    const released = this.#released.get(name) ?? new Set();
    this.#released.set(name, released.add(shard));
    if (released.size < this.#context.shards) return;
    this.#released.delete(name);
    const path = `${JOURNAL_FOLDER}/${name}`;
    if (this.#damaged.has(name)) this.#context.disk.rename(path, `${path}.damaged`, IGNORE_RESULT);
    else this.#delete(name);
  }

  /**
   * Stops the actor. If all data is in segments, deletes the files, leaving one empty file to preserve the sequence
   * number.
   */
  #close(journal: Journal<Address>): void {
    this.#draining = false;
    const [first, ...rest] = journal.empty ? journal.files.names.toReversed() : [];
    if (first === undefined) {
      this.#context.stop();
      return;
    }
    let left = rest.length + 1;
    const done = (): void => {
      left--;
      if (left === 0) this.#context.stop();
    };
    for (const name of rest) this.#context.disk.remove(`${JOURNAL_FOLDER}/${name}`, () => resume(done));
    this.#context.disk.replace(`${JOURNAL_FOLDER}/${first}`, new Uint8Array(0), () => resume(done));
  }
}

/**
 * Sizes the journal for an arena. Journaled batches stay pinned in the arena, which also has to hold requests and
 * reads.
 */
export function journalSize(
  arenaBytes: number,
): Pick<StorageInit, 'journalFileBytes' | 'journalFilesMax' | 'journalBesideBytesMin'> {
  const filesMax = 4;
  const fileBytes = Math.floor(arenaBytes / 4 / filesMax / MIB) * MIB;
  return {
    journalFileBytes: Math.max(4 * MIB, Math.min(64 * MIB, fileBytes)),
    journalFilesMax: filesMax,
    journalBesideBytesMin: 128 * KIB,
  };
}

export function makeJournal(context: Context<Inbox>, _key: string, init: StorageInit): Actor<Inbox> {
  return new JournalActor(context, init);
}
