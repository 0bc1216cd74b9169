/** The journal's side of journal-first appends. Its memory belongs to the journal. */
import type { Address, Context } from '../../runtime/actor.ts';
import { BatchRing, type RingBatch } from '../../src/log/journal/batch-ring.ts';
import type { JournalEffect, Store } from '../../src/log/journal/effect.ts';
import { type LogEnd, LogEnds } from '../../src/log/journal/log-ends.ts';
import { isRestoring } from '../../src/model/backup.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { Waiter } from '../messaging/append-waiter.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';
import type { PartitionResponse } from '../partition/contract.ts';
import type { StorageInit } from './contract.ts';
import type { JournalFirst } from './journal-first.ts';

export class ColdAppends implements JournalFirst {
  readonly ends: LogEnds;
  isLost = false;
  readonly #context: Context<Continuation>;
  readonly #metadata: StorageInit['metadata'];
  readonly #ring: BatchRing;
  readonly #store: (request: Store<Address>) => void;
  /** By row. */
  readonly #addresses: Address[] = [];
  readonly #waiters: (Waiter[] | undefined)[] = [];
  /** The batches of a message that is still in the journal's mailbox, if more may join them. */
  #queued: Store<Address>[] | null = null;

  constructor(context: Context<Continuation>, init: StorageInit, store: (request: Store<Address>) => void) {
    const { journalFileBytes, journalFilesMax, packs } = init;
    this.#context = context;
    this.#metadata = init.metadata;
    this.#store = store;
    this.#ring = new BatchRing(journalFileBytes * journalFilesMax, (length) => packs.leaseBeside(context, length));
    this.ends = new LogEnds(this.#ring);
  }

  // ---- for the produce stage

  append(partition: PartitionId, batch: Uint8Array, request: number, from: Address): boolean {
    const { ends } = this;
    const row = ends.rowOf(partition);
    if (row === undefined || this.isLost) return false;
    const now = this.#context.now();
    if (!ends.admits(row, batch, now) || !this.#isWritable(row) || !this.#ring.reserve(batch.length)) return false;
    const queued = this.#queued ?? this.#queueMessage();
    if (queued === null) return false;
    const base = ends.next(row);
    const { entry, body, memory } = ends.append(row, partition, batch, now);
    const client = this.#addresses[row] as Address;
    queued.push({ partition, era: ends.era(row), entry, body, memory: memory.retain(), flushIntervalMs: 0, client });
    const waiter: Waiter = { from, request, base, next: ends.next(row), durably: false };
    const waiters = this.#waiters[row];
    if (waiters === undefined) this.#waiters[row] = [waiter];
    else waiters.push(waiter);
    return true;
  }

  /** A mirror or a restore takes effect without a message to the partition. */
  #isWritable(row: number): boolean {
    if (this.#metadata === undefined) return true;
    const topic = this.#metadata.topic(this.ends.topic(row));
    return topic !== undefined && topic.mirror === undefined && !isRestoring(this.#metadata.documents);
  }

  /** The batches pass through the mailbox like a partition's own, so that neither can overtake the other. */
  #queueMessage(): Store<Address>[] | null {
    const queued: Store<Address>[] = [];
    const store = resume(() => {
      if (this.#queued === queued) this.#queued = null;
      this.#context.count('journal_first_batches', queued.length);
      for (const request of queued) this.#store(request);
    });
    this.#queued = this.#context.send(this.#context.self, store) === 'full' ? null : queued;
    return this.#queued;
  }

  // ---- for partitions

  lend(partition: PartitionId, end: LogEnd, address: Address): number {
    const row = this.ends.add(partition, end);
    this.#addresses[row] = address;
    // Its batches must follow whatever the partition has sent until now.
    this.#queued = null;
    return row;
  }

  giveBack(partition: PartitionId, row: number, batches: readonly RingBatch[]): readonly Waiter[] {
    const waiters = this.#waiters[row] ?? [];
    this.#waiters[row] = undefined;
    this.ends.drop(row, batches);
    this.ends.remove(partition);
    return waiters;
  }

  // ---- for the journal

  /** Acknowledges the appends that a write has made durable. Returns false if the partition must be told of it. */
  stored({ partition, era, upTo, durable }: JournalEffect<Address> & { readonly kind: 'stored' }): boolean {
    const { ends } = this;
    const row = ends.rowOf(partition);
    const waiters = row === undefined ? undefined : this.#waiters[row];
    if (row === undefined || waiters === undefined || era !== ends.era(row) || !durable) return false;
    const begin = ends.begin(row);
    let count = 0;
    for (const { from, request, base, next } of waiters) {
      if (next > upTo) break;
      this.#context.reply(from, { type: 'appended', request, baseOffset: base, begin } satisfies PartitionResponse);
      count++;
    }
    this.#waiters[row] = count === waiters.length ? undefined : waiters.slice(count);
    return !ends.stored(row, upTo);
  }

  /** Called every few seconds. */
  remind(): void {
    this.#ring.releaseIfIdle();
  }

  inspect(): object {
    return { coldLogs: this.ends.size, ringBytes: this.#ring.bytes };
  }

  ended(): void {
    this.isLost = true;
    this.#ring.close();
  }
}
