/**
 * Has journal files that are no longer written used again: asks for what they hold to be flushed to its segments, and sorts
 * out those that nobody needs. A part of the journal's machine, whose effects it adds to; never touches a disk.
 */
import type { JournalEffect } from './effect.ts';
import type { JournalFiles } from './files.ts';

export class JournalReuse<Client> {
  readonly #files: JournalFiles;
  readonly #outbox: JournalEffect<Client>[];
  /** Memory is short: who flushes keeps nothing. */
  #isShort = false;

  constructor(files: JournalFiles, outbox: JournalEffect<Client>[]) {
    this.#files = files;
    this.#outbox = outbox;
  }

  /** A file was retired, or something of one was flushed. */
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

  /** Asks everybody again. */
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
