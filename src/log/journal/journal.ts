/**
 * A shard's journal as a machine: everything that arrives while a write is in flight forms the next group, one write and
 * one fsync for all partitions of the shard; where much has come by then, it goes without waiting for the one before.
 * Decides when to write, sync, change files, what to answer and whom to ask to flush; never touches a disk and never looks
 * into a batch. `Client` is whatever the answers are sent to.
 */
import { assert } from '../../model/assert.ts';
import { type Fault, fault } from '../../model/faults.ts';
import { FIRST_USER_PARTITION, type Offset, type PartitionId } from '../../model/ids.ts';
import { MIB } from '../../model/limits.ts';
import { readEntryDurable, readEntryLength, readEntryNext } from '../format/entry.ts';
import {
  type JournalEffect,
  type JournalError,
  type JournalOptions,
  release,
  type Store,
  storageFault,
} from './effect.ts';
import { WriteEpochs } from './eras.ts';
import { JournalFiles } from './files.ts';
import { type Flight, GroupsInFlight, type SyncMode } from './groups-in-flight.ts';
import { JournalQueue } from './queue.ts';
import { JournalReuse } from './reuse.ts';
import { JournalUnsynced, type Whose } from './unsynced.ts';

/** One write. Larger ones would keep the small ones of other partitions waiting. */
export const GROUP_BYTES_MAX = MIB / 2;

export class Journal<Client> {
  readonly outbox: JournalEffect<Client>[] = [];
  readonly files: JournalFiles;
  readonly #options: JournalOptions;
  readonly #queue = new JournalQueue<Client>();
  /** What is in the file but not fsynced; groups in flight come to it once they were written, in their order. */
  readonly #unsynced = new JournalUnsynced<Client>();
  /** Of what counts together some is written, and the rest is not. */
  #isContinued = false;
  readonly #flying: GroupsInFlight<Client>;
  /** Of the oldest group in flight, or the next. */
  #number: number;
  #durableNumber: number;
  #syncing = false;
  /** The next file could not be made ready ahead of time: that is tried again when it is needed. */
  #isLate = false;
  #syncWanted = false;
  #holding = false;
  readonly #eras = new WriteEpochs();
  /** Highest durable offset that a partition has told with a batch. */
  readonly durable: Map<PartitionId, Offset>;
  readonly #reuse: JournalReuse<Client>;
  /** The current file is to be retired as soon as it can be. */
  #hurrying = false;
  #refusing: Fault | null = null;
  /** To be told once all that is on its way is settled, see {@link #refuse}. */
  #refused: [Whose<Client>, Fault][] = [];

  constructor(options: JournalOptions) {
    this.#options = options;
    this.#flying = new GroupsInFlight(options.memories, options.crc32c);
    this.durable = new Map(options.durable);
    this.#number = options.nextNumber;
    this.#durableNumber = options.nextNumber - 1;
    this.files = new JournalFiles(options.shard, options.fileBytes, options.filesMax, options.nextSequence);
    this.#reuse = new JournalReuse(this.files, this.outbox);
  }

  get idle(): boolean {
    const isStill = !this.#syncing && this.#flying.count === 0 && !this.files.isPreparing;
    return isStill && this.#queue.length === 0 && this.#unsynced.size === 0;
  }

  /** No file has anything that is needed, or that is still to be in the next one. */
  get empty(): boolean {
    return this.files.empty && !this.#unsynced.isOwed;
  }

  /** Disk watermark: user partitions are refused while set; the node's own logs may still write, to make room. */
  refuse(reason: Fault | null): void {
    this.#refusing = reason;
  }

  /** Takes a batch for the next group, which {@link goOn} begins. It is answered by `stored`, or by `failed` for its era. */
  store(request: Store<Client>): void {
    if (this.#eras.isBroken(request.partition, request.era)) {
      release(request);
      return;
    }
    this.#eras.note(request.partition, request.era);
    this.durable.set(request.partition, readEntryDurable(request.entry, 0));
    const refusal = this.#refusal(request.partition);
    if (refusal === null) this.#queue.add(request, this.#unsynced.returned(request));
    else {
      this.#refuse([request], refusal);
      release(request);
    }
  }

  /**
   * Nothing of the partition's era is stored from here on but what is on its way. That is settled before the partition hears
   * of it: what it takes for refused and gives others the offsets of would be found again by a start.
   */
  #refuse(all: readonly Whose<Client>[], reason: Fault): void {
    for (const whose of all) {
      this.#eras.break(whose.partition, whose.era);
      this.#unsynced.demand(whose.partition);
      this.#refused.push([whose, reason]);
    }
    this.#dropBroken();
  }

  #refusal(partition: PartitionId): Fault | null {
    if (this.#unsynced.owes(partition)) return null;
    if (this.#refusing !== null && partition >= FIRST_USER_PARTITION) return this.#refusing;
    if (!this.#queue.isFull) return null;
    return fault('OVERLOADED', 'the journal has too many batches waiting');
  }

  /** The same where nothing of it is on its way any more. */
  #fail({ client, partition, era }: Whose<Client>, reason: Fault): void {
    this.#eras.break(partition, era);
    this.outbox.push({ kind: 'failed', client, partition, era, fault: reason });
  }

  #failAll(requests: readonly Store<Client>[], reason: Fault): void {
    for (const request of requests) {
      this.#fail(request, reason);
      release(request);
    }
  }

  // ---- groups are written, or the file is synced; files are made ready meanwhile

  /**
   * Does what is next, once all was taken that came together: a group that began with the first of it would make two
   * writes of one request's batches.
   */
  goOn(): void {
    if (this.#syncing) return;
    if (this.#flying.count > 0 || this.#isContinued) {
      if (this.#flying.count === 0 || this.#mayGoBeside()) this.#writeGroup();
      return;
    }
    if (this.#hurrying && this.#unsynced.size === 0) {
      this.#hurrying = false;
      this.#retire();
    }
    const isToSettle = this.#syncWanted || this.#holding || this.#refused.length > 0;
    if (isToSettle && this.#unsynced.size > 0) {
      this.#sync();
      return;
    }
    if (this.files.isSpoilt) this.#retire();
    for (const [whose, reason] of this.#refused.splice(0)) this.#fail(whose, reason);
    if (this.#holding) this.outbox.push({ kind: 'held' });
    else if (this.#queue.length === 0) return;
    else if (this.files.full(this.#queue.nextGroupBytes)) this.#changeFile();
    else if (!this.#unsynced.isAwaiting) this.#writeGroup();
  }

  #mayGoBeside(): boolean {
    if (this.#queue.bytes < this.#options.besideBytesMin || !this.#flying.admits) return false;
    if (this.#syncWanted || this.#holding || this.#hurrying || this.#refused.length > 0) return false;
    return this.files.room - this.#flying.bytes >= this.#queue.nextGroupBytes;
  }

  #changeFile(): void {
    // The first group of the next file says that everything before it is durable.
    if (this.#unsynced.size > 0) {
      this.#sync();
      return;
    }
    this.#retire();
    if (this.files.isReady) {
      this.files.use();
      this.#isLate = false;
      this.outbox.push({ kind: 'use' });
      this.goOn();
    } else if (!this.files.isPreparing) this.#prepare();
  }

  #prepare(): void {
    const plan = this.files.prepare();
    if (plan !== null) this.outbox.push({ kind: 'prepare', ...plan });
  }

  #retire(): void {
    const retired = this.files.retire(this.#number);
    if (retired === false) return;
    this.outbox.push({ kind: 'retire', ...retired });
    this.#reuse.goOn();
  }

  #writeGroup(): void {
    const { files } = this;
    const ahead = this.#flying.bytes;
    // What counts together is in one file, however long that gets.
    const room = this.#isContinued || this.#queue.together > 0 ? GROUP_BYTES_MAX : files.room - ahead;
    const count = this.#queue.fitting(Math.min(GROUP_BYTES_MAX, room));
    assert(count > 0 || this.#isContinued, 'a group has something, or ends those that count together');
    const proof = this.#proofOf(count);
    if (!this.#flying.suits(proof)) return;
    const { shard, shards } = this.#options;
    const number = this.#number + this.#flying.count;
    const place = { shard, shards, sequence: files.sequence, number, durable: this.#durableNumber };
    this.#isContinued ||= proof === 'next';
    const bytes = this.#flying.begin(this.#queue.take(count), proof, place);
    this.outbox.push({ kind: 'write', number, bytes, position: files.position + ahead, durable: proof === 'write' });
  }

  /** A durable write says nothing about what was written before it: what still waits for an fsync needs a real one. */
  #proofOf(count: number): SyncMode {
    if (this.#queue.together > count) return 'next';
    if (this.#isContinued) return 'sync';
    if (!this.#queue.isUrgent(count)) return 'later';
    return this.#durableNumber === this.#number - 1 ? 'write' : 'sync';
  }

  /** The write of the group `number` is over; {@link goOn} begins the next. */
  written(error: JournalError | null, number: number): void {
    this.#flying.over(number - this.#number, error);
    for (let next = this.#flying.takeWritten(); next !== undefined; next = this.#flying.takeWritten())
      this.#groupWritten(next);
    const { failure } = this.#flying;
    if (failure?.full === true && !this.#isContinued) this.#refuseGroups(failure);
    else if (failure !== null) this.#failFile(failure);
  }

  #groupWritten({ requests, bytes, proof }: Flight<Client>): void {
    this.#number++;
    let intervalMs = Number.POSITIVE_INFINITY;
    for (const request of requests) {
      const directBytes = request.body === null ? readEntryLength(request.entry, 0) : 0;
      this.files.wrote(request.partition, readEntryNext(request.entry, 0), directBytes);
      this.#unsynced.wrote(request);
      intervalMs = Math.min(intervalMs, request.flushIntervalMs);
    }
    this.#isContinued = proof === 'next';
    if (this.files.advance(bytes, this.#number, this.#isContinued)) this.outbox.push({ kind: 'replaced' });
    if (this.files.wantsNext && !this.#isLate) this.#prepare();
    if (proof === 'write') this.#settle();
    else if (proof === 'sync') this.#sync();
    else if (proof === 'later') this.#answerWritten(requests, intervalMs);
    for (const request of requests) release(request);
  }

  #answerWritten(requests: readonly Store<Client>[], intervalMs: number): void {
    for (const { client, partition, era, upTo } of this.#unsynced.ack(requests))
      this.outbox.push({ kind: 'stored', client, partition, era, upTo, durable: false });
    this.outbox.push({ kind: 'syncLater', ms: intervalMs });
  }

  /** The time of the first `syncLater` has come. */
  syncDue(): void {
    this.#syncWanted = true;
    this.goOn();
  }

  #sync(): void {
    this.#syncing = true;
    this.#syncWanted = false;
    this.outbox.push({ kind: 'sync' });
  }

  synced(error: JournalError | null): void {
    assert(this.#syncing, 'nothing was being synced');
    this.#syncing = false;
    if (error !== null) this.#failFile(error);
    else this.#settle();
  }

  /** Everything written is durable. */
  #settle(): void {
    this.#durableNumber = this.#number - 1;
    for (const { client, partition, era, upTo } of this.#unsynced.settle())
      this.outbox.push({ kind: 'stored', client, partition, era, upTo, durable: true });
    this.files.synced();
  }

  prepared(error: JournalError | null): void {
    assert(this.files.isPreparing, 'nothing was being prepared');
    this.files.prepared(error === null);
    this.#isLate = error !== null;
    if (error !== null && !this.files.isOpen) this.#failQueue(storageFault(error));
    this.goOn();
  }

  // ---- failures

  /**
   * There is no room for them; what was written before is as good as it was. Where it was one alone, the next goes to its
   * place. What was written behind it would be found there again: the next goes to another file.
   */
  #refuseGroups(error: JournalError): void {
    this.files.giveUp(this.#flying.count);
    const requests = this.#flying.giveUp();
    this.#refuse(requests, storageFault(error));
    for (const request of requests) release(request);
  }

  /** Final for the file: nothing since the last fsync counts, and the numbers of those groups are given again. */
  #failFile(error: JournalError): void {
    const reason = storageFault(error);
    for (const written of this.#unsynced.lose()) this.#fail(written, reason);
    this.#isContinued = false;
    this.#number = this.#durableNumber + 1;
    this.files.giveUp(this.#flying.count);
    this.#failAll(this.#flying.giveUp(), reason);
    this.#failQueue(reason);
    this.files.failed();
    this.#retire();
  }

  #failQueue(reason: Fault): void {
    this.#failAll(this.#queue.take(this.#queue.length), reason);
    this.#unsynced.demandAll();
  }

  /** Batches behind a refused one of the same partition would leave a hole. */
  #dropBroken(): void {
    this.#queue.dropIf(({ partition, era }) => this.#eras.isBroken(partition, era));
  }

  // ---- partitions that come back

  /** Is there, or may there be on its way, anything of the partition? */
  knows(partition: PartitionId): boolean {
    return this.#eras.knows(partition) || this.files.holding(partition).size > 0;
  }

  /** Waits until nothing is in flight → `held`. */
  hold(): void {
    this.#holding = true;
    this.goOn();
  }

  /** Goes on writing. */
  release(): void {
    this.#holding = false;
    this.goOn();
  }

  /** The partition itself gives up what it has on its way: a segment has failed. → `failed` */
  abandon(partition: PartitionId, era: number, reason: Fault, client: Client): void {
    if (this.#eras.isBroken(partition, era)) return;
    this.#refuse([{ client, partition, era }], reason);
  }

  /** What the partition's last life had on its way is given up. @returns the era of its next one, which stores again what was acked below `owed`. */
  forget(partition: PartitionId): { readonly era: number; readonly owed: Offset } {
    const era = this.#eras.renew(partition);
    const owed = this.#unsynced.demand(partition);
    this.#dropBroken();
    return { era, owed };
  }

  /** The partition stores again what ends at `upTo` or before, and had acked no more of what was lost; 0: nothing. */
  owes(partition: PartitionId, upTo: number): void {
    this.#unsynced.limit(partition, upTo);
  }

  // ---- files that are no longer written

  /** Sorts out files that nobody needs, such as one that a full disk has left empty: there may be only so many. */
  collect(): void {
    this.#reuse.collect();
  }

  /** The partition has everything below `upTo` in its segments; `Infinity` when it is gone for good. */
  flushed(partition: PartitionId, upTo: number): void {
    this.files.flushed(partition, upTo);
    this.#unsynced.forgive(partition, upTo);
    if (upTo === Number.POSITIVE_INFINITY) {
      this.#eras.delete(partition);
      this.durable.delete(partition);
    }
    this.#reuse.goOn();
    this.goOn();
  }

  /** Memory is short: what is journaled is to get to its segments soon. */
  hurry(): void {
    this.#hurrying = this.files.old === 0;
    this.#reuse.hurry();
    this.goOn();
  }

  /** Asks again: an answer may have been lost with its partition. */
  remind(): void {
    this.#reuse.remind();
    this.#unsynced.remind();
    this.goOn();
  }
}
