/** Reclaims retired journal files: asks partitions to flush their data, then recycles or deletes the files. */
import type { JournalEffect } from './effect.ts';
import type { JournalFiles } from './files.ts';

export class JournalReuse<Client> {
  readonly #files: JournalFiles;
  readonly #outbox: JournalEffect<Client>[];
  /** Under memory pressure, partitions drop their tail cache when they flush. */
  #isShort = false;

  constructor(files: JournalFiles, outbox: JournalEffect<Client>[]) {
    this.#files = files;
    this.#outbox = outbox;
  }

  /** Call after a file is retired or a partition has flushed. */
  goOn(): void {
    this.collect();
    this.#askToFlush();
  }

  collect(): void {
    for (const name of this.#files.collect()) this.#outbox.push({ kind: 'remove', name });
  }

  hurry(): void {
    this.#isShort = true;
  }

  /** Repeats all outstanding flush requests. */
  remind(): void {
    this.#files.forgetAsked();
    this.#askToFlush();
  }

  #askToFlush(): void {
    if (this.#files.old === 0) this.#isShort = false;
    const keepBytes = this.#isShort ? 0 : this.#files.keepBytes;
    for (const [partition, upTo] of this.#files.toFlush(this.#isShort))
      this.#outbox.push({ kind: 'flush', partition, upTo, keepBytes });
  }
}
