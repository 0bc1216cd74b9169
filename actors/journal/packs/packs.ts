/** The packs of a shard's journal: starts the rounds that write them, reads them for partitions, and has them merged. */

import type { Address, ArenaRef, Context } from '../../../runtime/actor.ts';
import { extentBytes } from '../../../src/core/log/format/pack.ts';
import { endsIn, type Pack, PackSet, partitionsIn } from '../../../src/core/log/journal/pack-set.ts';
import { floorBlock } from '../../../src/core/log/partition/chunk.ts';
import { fault } from '../../../src/model/faults.ts';
import type { PartitionId } from '../../../src/model/ids.ts';
import { MIB } from '../../../src/model/limits.ts';
import { type Continuation, resume } from '../../messaging/continuation.ts';
import { type JournalResponse, journalClient, type PackRequest, type StorageInit } from '../contract.ts';
import { PackReader } from './reader.ts';
import { PackRound } from './round.ts';
import { ScatterGather } from './scatter-gather.ts';
import type { PacksStart } from './start.ts';

/** A round waits this long, so that the last batches of the retired file are committed. */
const COMMIT_WAIT_MS = 30;
const BUFFER_BYTES_MAX = 4 * MIB;
/** Requests that are read at a time. Each holds its memory until the partition has taken it. */
const UNPACKING_MAX = 32;
const MEMORY_RETRY_MS = 20;

export interface PacksOwner {
  keepBytes(): number;
  /** A partition's start waits for memory. */
  starved(): void;
  /** Deletes a pack, once all shards that need it have asked for that. */
  remove(pack: Pack): void;
}

type Unpack = readonly [message: PackRequest & { readonly type: 'unpack' }, from: Address];

export class Packs {
  readonly #context: Context<Continuation>;
  readonly #init: StorageInit;
  readonly #owner: PacksOwner;
  readonly #set: PackSet;
  readonly #reader: PackReader;
  #sequence: number;
  /** Kept while there are packs, because the next one is needed most when memory is short. */
  #buffer: ArenaRef | null = null;
  #round: PackRound | null = null;
  #merge: ScatterGather | null = null;
  #mergeNumber = 0;
  /** The partitions that wait for their extents to start. They yield to reads and merges. */
  readonly #starting: Unpack[] = [];
  readonly #waiting: Unpack[] = [];
  #unpacking = 0;
  #awaitsMemory = false;

  constructor(context: Context<Continuation>, init: StorageInit, start: PacksStart, owner: PacksOwner) {
    this.#context = context;
    this.#init = init;
    this.#owner = owner;
    this.#set = new PackSet(init.packs.limits, init.journalFileBytes);
    this.#reader = new PackReader(context);
    this.#sequence = start.nextSequence;
    for (const pack of start.packs) this.#set.add(pack);
    this.#changed();
  }

  get names(): readonly string[] {
    return this.#set.all.map(({ name }) => name);
  }

  receive(message: PackRequest, from: Address): void {
    if (message.type === 'unpack') this.#enqueue([message, from]);
    else if (message.type === 'notPacked') this.#round?.responded(message.partition);
    else if (message.type === 'merged') this.#merged(message);
    else if (this.#round?.add(message, from) !== true) message.arenaRef.release();
  }

  flushed(partition: PartitionId): void {
    this.#round?.responded(partition);
  }

  /** Called every few seconds. */
  remind(): void {
    this.#round?.remind();
    this.#merge?.repeat();
    this.#reader.releaseIfIdle();
    if (this.#set.all.length > 0) this.#checkSpace(() => this.#mergeIfDue());
  }

  // ---- writing

  /** Packs what these partitions have in the journal. Calls `done` also if that is not possible. */
  pack(partitions: readonly PartitionId[], done: (isComplete: boolean) => void): void {
    const begin = (): void => this.#checkSpace(() => this.#begin(partitions, done));
    if (this.#owner.keepBytes() === 0) begin();
    else this.#context.after(COMMIT_WAIT_MS, begin);
  }

  /** See {@link PackRound.narrow}. */
  narrow(partitions: readonly PartitionId[], then: (left: readonly PartitionId[]) => void): boolean {
    return this.#round?.narrow(partitions, then) ?? false;
  }

  #checkSpace(then: () => void): void {
    this.#context.disk.space((_error, space) =>
      resume(() => {
        if (space !== undefined) this.#set.noteSpace(space.freeBytes / this.#context.shards);
        then();
      }),
    );
  }

  #begin(partitions: readonly PartitionId[], done: (isComplete: boolean) => void): void {
    const { journalFileBytes, crc32c } = this.#init;
    if (this.#set.hasRoom)
      this.#buffer ??= this.#context.allocate(floorBlock(Math.min(BUFFER_BYTES_MAX, journalFileBytes / 8)));
    if (!this.#set.hasRoom || this.#buffer === null) {
      done(true);
      return;
    }
    this.#round = new PackRound(this.#context, {
      partitions,
      sequence: this.#sequence++,
      buffer: this.#buffer.bytes,
      crc32c,
      keepBytes: () => this.#owner.keepBytes(),
      written: (pack) => {
        this.#set.add(pack);
        this.#context.count('pack_bytes', pack.bytes);
        this.#changed();
      },
      done: (isComplete) => {
        this.#round = null;
        this.#changed();
        this.#mergeIfDue();
        done(isComplete);
      },
    });
    this.#round.begin();
  }

  #changed(): void {
    const { all, bytes } = this.#set;
    this.#init.packs.exist[this.#context.shard] = all.length > 0;
    this.#context.gauge('packs', all.length);
    this.#context.gauge('packs_size_bytes', bytes);
    if (all.length > 0 || this.#round !== null) return;
    this.#buffer?.release();
    this.#buffer = null;
  }

  // ---- merging

  /** The present packs are merged and deleted from the next reminder on, whatever their age. */
  mergeAll(): void {
    this.#set.expire();
  }

  #mergeIfDue(): void {
    const { node, shard, shards } = this.#context;
    if (this.#merge === null && this.#set.isMergeDue(this.#context.now())) {
      const packs = this.#set.all;
      const merge = ++this.#mergeNumber;
      this.#merge = new ScatterGather({
        partitions: partitionsIn(packs).filter((partition) => partition % shards === shard),
        window: () => this.#set.mergesMax(packs),
        ask: (partition) =>
          this.#context.send(journalClient(node, partition), { type: 'merge', merge, ends: endsIn(packs, partition) }),
        done: () => this.#remove(packs),
      });
    }
    this.#merge?.advance();
  }

  /** A repeated request can be answered twice, and the second response must not count for the next merge. */
  #merged({ partition, merge }: PackRequest & { readonly type: 'merged' }): void {
    if (merge === this.#mergeNumber) this.#merge?.responded(partition);
  }

  #remove(packs: readonly Pack[]): void {
    this.#merge = null;
    this.#set.remove(packs);
    this.#context.count('pack_merges', 1);
    this.#changed();
    this.#reader.close(packs, () => {
      for (const pack of packs) this.#owner.remove(pack);
    });
  }

  // ---- reading

  #enqueue(unpack: Unpack): void {
    const [{ query, isStarting }] = unpack;
    if (!this.#set.has(query.partition)) this.#unpack(unpack);
    else (isStarting ? this.#starting : this.#waiting).push(unpack);
    this.#serve();
  }

  #serve(): void {
    while (this.#unpacking < UNPACKING_MAX && !this.#awaitsMemory) {
      const queue = this.#waiting.length > 0 ? this.#waiting : this.#starting;
      const next = queue[0];
      if (next === undefined) return;
      if (this.#unpack(next)) queue.shift();
      else this.#serveLater();
    }
  }

  #serveLater(): void {
    this.#awaitsMemory = true;
    this.#context.after(MEMORY_RETRY_MS, () => {
      this.#awaitsMemory = false;
      if (this.#starting.length > 0) this.#owner.starved();
      this.#serve();
    });
  }

  /** Returns false if the request must wait for memory. */
  #unpack([{ request, query, isStarting }, from]: Unpack): boolean {
    const { found, isComplete, contiguousTo } = this.#set.find(query);
    const extents = found.map(({ extent }) => extent);
    const length = extents.reduce((sum, extent) => sum + extentBytes(extent), 0);
    const reply = (response: JournalResponse): void => this.#context.reply(from, response);
    if (length === 0) {
      reply({ type: 'unpacked', request, extents, isComplete, contiguousTo, bytes: new Uint8Array(0) });
      return true;
    }
    // A starting partition holds the response while it waits for the memory to replay it into.
    const arenaRef = isStarting
      ? this.#init.packs.allocateBeside(this.#context, length, 2)
      : this.#context.allocate(length);
    if (arenaRef === null) return false;
    let isReading = false;
    this.#unpacking++;
    this.#reader.read(found, arenaRef.bytes, (error) => {
      this.#unpacking--;
      if (error === null)
        reply({ type: 'unpacked', request, extents, isComplete, contiguousTo, bytes: arenaRef.bytes, arenaRef });
      else {
        arenaRef.release();
        reply({
          type: 'notUnpacked',
          request,
          fault: fault('STORAGE_FAILED', `a pack could not be read: ${error.message}`),
        });
      }
      if (isReading) this.#serve();
    });
    isReading = true;
    return true;
  }
}
