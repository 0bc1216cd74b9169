/**
 * Frees memory for partitions that are starting. A journal that was written by 0.2.0, or with more memory, can hold batches
 * of more partitions than the arena has chunks for. Its ordinary packs and flushes would wait for the very partitions that
 * lack memory, so this packs or flushes those that are running.
 */
import type { Context } from '../../runtime/actor.ts';
import type { JournalFiles } from '../../src/core/log/journal/files.ts';
import type { PartitionId } from '../../src/model/ids.ts';
import type { Continuation } from '../messaging/continuation.ts';
import { journalClient } from './contract.ts';
import type { Packs } from './packs/packs.ts';
import { ScatterGather } from './packs/scatter-gather.ts';

/** Each search visits all partitions in the journal. */
const SEARCH_MS_MIN = 100;
const FLUSHES_MAX = 32;

export class Relief {
  readonly #context: Context<Continuation>;
  readonly #files: JournalFiles;
  readonly #packs: Packs;
  readonly #isRunning: (partition: PartitionId) => boolean;
  #isPacking = false;
  #flushes: ScatterGather | null = null;
  #searchedAt = Number.NEGATIVE_INFINITY;

  constructor(
    context: Context<Continuation>,
    files: JournalFiles,
    packs: Packs,
    isRunning: (partition: PartitionId) => boolean,
  ) {
    this.#context = context;
    this.#files = files;
    this.#packs = packs;
    this.#isRunning = isRunning;
  }

  /** Called again and again while a start waits for memory. */
  starved(): void {
    const now = this.#context.monotonic();
    if (this.#isPacking || this.#flushes !== null || now - this.#searchedAt < SEARCH_MS_MIN) return;
    this.#searchedAt = now;
    const running = this.#files.partitions.filter(this.#isRunning);
    if (running.length === 0) return;
    if (!this.#files.isPacking) this.#flush(running);
    else this.#pack(running);
  }

  #pack(partitions: readonly PartitionId[]): void {
    this.#isPacking = true;
    if (!this.#packs.narrow(partitions, (left) => this.#flush(left))) this.#isPacking = false;
  }

  #flush(partitions: readonly PartitionId[]): void {
    const context = this.#context;
    this.#isPacking = false;
    this.#flushes = new ScatterGather({
      partitions,
      window: () => FLUSHES_MAX,
      ask: (partition) => {
        const upTo = [...this.#files.holding(partition).values()].at(-1)?.upTo;
        if (upTo !== undefined)
          context.send(journalClient(context.node, partition), { type: 'flush', upTo, keepBytes: 0 });
        return upTo !== undefined;
      },
      done: () => {
        this.#flushes = null;
      },
    });
    this.#flushes.advance();
  }

  flushed(partition: PartitionId): void {
    this.#flushes?.responded(partition);
  }

  /** Called every few seconds. */
  remind(): void {
    this.#flushes?.skipIfStalled();
  }
}
