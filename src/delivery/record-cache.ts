/** Recently read records, decoded once for all queue coordinators of a shard. The oldest reads are evicted first. */

import type { PartitionId } from '../model/ids.ts';
import { MIB } from '../model/limits.ts';
import type { StoredMessage } from '../model/message.ts';

/** A larger cache would mostly hold delivered messages and slow down garbage collection. */
export const RECORD_CACHE_BYTES_MAX = 16 * MIB;

/** There is no message from the requested offset up to `next`. */
export interface Gap {
  readonly next: number;
  /** The records were deleted or are unreadable, as opposed to markers and aborted or compacted records. */
  readonly lost: boolean;
}

/** `loading` and `end` (of the log) mean that the caller is woken when it should look again. */
export type Lookup = StoredMessage | Gap | 'loading' | 'end';

/** All messages from offset `first` up to `next`. */
export interface Span extends Gap {
  readonly log: PartitionId;
  readonly first: number;
  readonly messages: readonly StoredMessage[];
  readonly memoryBytes: number;
}

/** The number of leading items for which `isBefore` holds. */
function partitionPoint<T>(items: readonly T[], isBefore: (item: T) => boolean): number {
  let low = 0;
  for (let high = items.length; low < high; ) {
    const middle = (low + high) >> 1;
    if (isBefore(items[middle] as T)) low = middle + 1;
    else high = middle;
  }
  return low;
}

export class RecordCache {
  readonly #bytesMax: number;
  /** Sorted, and without overlaps. */
  readonly #byLog = new Map<PartitionId, Span[]>();
  readonly #byAge = new Set<Span>();
  #bytes = 0;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
  }

  get(log: PartitionId, offset: number): StoredMessage | Gap | undefined {
    const spans = this.#byLog.get(log);
    const span = spans?.[partitionPoint(spans, ({ next }) => next <= offset)];
    if (span === undefined || span.first > offset) return undefined;
    const { messages } = span;
    let message = messages[offset - span.first];
    if (message?.logOffset !== offset)
      message = messages[partitionPoint(messages, ({ logOffset }) => logOffset < offset)];
    return message?.logOffset === offset ? message : { next: message?.logOffset ?? span.next, lost: span.lost };
  }

  /** A cached message and those that were read with it, up to `countMax`. Saves a lookup for each. */
  runFrom({ log, logOffset: offset }: StoredMessage, countMax: number): readonly StoredMessage[] {
    const spans = this.#byLog.get(log) as Span[];
    const { messages } = spans[partitionPoint(spans, ({ next }) => next <= offset)] as Span;
    const at = partitionPoint(messages, ({ logOffset }) => logOffset < offset);
    return messages.slice(at, at + countMax);
  }

  /** The new span is kept even if it alone exceeds the limit. */
  add(read: Span): void {
    if (this.get(read.log, read.first) !== undefined) return;
    for (const oldest of this.#byAge) {
      if (this.#bytes + read.memoryBytes <= this.#bytesMax) break;
      this.#remove(oldest);
    }
    const spans = this.#byLog.get(read.log) ?? [];
    const at = partitionPoint(spans, ({ first }) => first < read.first);
    const span = { ...read, next: Math.min(read.next, spans[at]?.first ?? read.next) };
    spans.splice(at, 0, span);
    this.#byLog.set(span.log, spans);
    this.#byAge.add(span);
    this.#bytes += span.memoryBytes;
  }

  forget(log: PartitionId): void {
    for (const span of [...(this.#byLog.get(log) ?? [])]) this.#remove(span);
  }

  #remove(span: Span): void {
    const spans = this.#byLog.get(span.log) as Span[];
    spans.splice(spans.indexOf(span), 1);
    if (spans.length === 0) this.#byLog.delete(span.log);
    this.#byAge.delete(span);
    this.#bytes -= span.memoryBytes;
  }
}
