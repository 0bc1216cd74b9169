/**
 * Keeps the intercepted form of the records that remain of a batch with failures, until their producer sends them again.
 * Otherwise an interceptor that fails now and then would fail on more of them in every round.
 */
import { createHash } from 'node:crypto';
import type { InterceptCall, Rejection } from '../../../actors/plugins/contract.ts';
import { MIB, PRODUCER_BATCHES_KEPT } from '../../model/limits.ts';
import { readRecordCount } from '../../records/batch.ts';
import { contentsOf, rebuildBatch, type TimedContent } from '../worker/records.ts';

const KEPT_MS = 30_000;
const KEPT_MAX = 1_000;
const KEPT_BYTES_MAX = 16 * MIB;

interface Remainder {
  readonly sender: string;
  readonly digest: string;
  readonly intercepted: Uint8Array;
  readonly expiresAt: number;
  /** Each earlier batch in flight can leave a gap in the sequences, which makes the producer send this one again. */
  usesLeft: number;
}

const senderOf = ({ topic, origins, registryVersion }: InterceptCall, count: number): string =>
  JSON.stringify([topic, origins, registryVersion, count]);

function digestOf(contents: readonly TimedContent[]): string {
  const hash = createHash('sha256');
  for (const { timestamp, key, value, headers } of contents) {
    const parts = [key, value, ...headers.flatMap((one) => [Buffer.from(one.key), one.value])];
    hash.update(`${timestamp} ${parts.map((part) => part?.length)};`);
    for (const part of parts) if (part) hash.update(part);
  }
  return hash.digest('base64');
}

export function remainderOf(batch: Uint8Array, rejected: readonly Rejection[], bytesMax: number): TimedContent[] {
  const indexes = new Set(rejected.map(([index]) => index));
  const contents = contentsOf(batch, bytesMax);
  return contents.ok ? contents.value.filter((_, index) => !indexes.has(index)) : [];
}

export class Remainders {
  readonly #batchBytesMax: number;
  /** Oldest first. */
  readonly #kept: Remainder[] = [];
  #bytes = 0;

  constructor(batchBytesMax: number) {
    this.#batchBytesMax = batchBytesMax;
  }

  keep(call: InterceptCall, sent: readonly TimedContent[], intercepted: Uint8Array): void {
    this.#kept.push({
      sender: senderOf(call, sent.length),
      digest: digestOf(sent),
      intercepted,
      expiresAt: performance.now() + KEPT_MS,
      usesLeft: PRODUCER_BATCHES_KEPT,
    });
    this.#bytes += intercepted.length;
    while (this.#kept.length > KEPT_MAX || this.#bytes > KEPT_BYTES_MAX) this.#dropOldest();
  }

  /** Returns the batch to store, if this one is a remainder. */
  take(call: InterceptCall, batch: Uint8Array): Uint8Array | undefined {
    while (this.#kept[0] !== undefined && this.#kept[0].expiresAt < performance.now()) this.#dropOldest();
    if (this.#kept.length === 0) return undefined;
    const sender = senderOf(call, readRecordCount(batch));
    const candidates = this.#kept.filter((one) => one.sender === sender && one.usesLeft > 0);
    if (candidates.length === 0) return undefined;
    const digest = digestOf(remainderOf(batch, [], this.#batchBytesMax));
    const found = candidates.findLast((one) => one.digest === digest);
    const contents = found && contentsOf(found.intercepted, this.#batchBytesMax);
    if (found === undefined || !contents?.ok) return undefined;
    found.usesLeft--;
    return rebuildBatch(batch, contents.value);
  }

  #dropOldest(): void {
    this.#bytes -= this.#kept.shift()?.intercepted.length ?? 0;
  }
}
