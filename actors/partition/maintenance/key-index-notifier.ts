/** Tells the lookup actor, at most once a second, that the log of a topic with `keyIndex` has changed. */

import type { Context } from '../../../runtime/actor.ts';
import type { PartitionLog } from '../../../src/core/log/partition/partition-log.ts';
import { lookupAddress } from '../../lookup/contract.ts';
import type { Continuation } from '../../messaging/continuation.ts';

const INTERVAL_MS = 1_000;

export class KeyIndexNotifier {
  readonly #context: Context<Continuation>;
  readonly #log: PartitionLog;
  #notified = -1;
  #cleanedTo: number;
  #isPending = false;

  constructor(context: Context<Continuation>, log: PartitionLog) {
    this.#context = context;
    this.#log = log;
    this.#cleanedTo = log.cleanedTo;
  }

  /** Runs after each turn. */
  advance(): void {
    if (this.#isPending || this.#version === this.#notified) return;
    this.#isPending = true;
    this.#context.after(INTERVAL_MS, () => this.#notify());
  }

  /** Grows with every commit, flush, deletion and compaction; -1 while the index is off. */
  get #version(): number {
    const { settings, highWatermark, logStartOffset, cleanedTo, segments } = this.#log;
    return settings.keyIndex ? highWatermark + logStartOffset + cleanedTo + (segments[0]?.indexedTo ?? 0) : -1;
  }

  #notify(): void {
    const { partition: log, logStartOffset: begin, cleanedTo, settings } = this.#log;
    const change = cleanedTo === this.#cleanedTo ? 'extend' : 'rebuild';
    const action = settings.keyIndex ? change : 'delete';
    this.#isPending = false;
    if (
      this.#context.send(lookupAddress(this.#context.node, log), { type: 'updateIndex', log, begin, action }) === 'full'
    )
      return;
    this.#notified = this.#version;
    this.#cleanedTo = cleanedTo;
  }
}
