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
export interface Decoded extends Gap {
  readonly log: PartitionId;
  readonly first: number;
  readonly messages: readonly StoredMessage[];
  readonly memoryBytes: number;
}

export interface Span extends Decoded {
  /** The cache's count of reads, including this one. */
  readonly readAt: number;
}

/** The number of leading items whose `bound` is at most `offset`. */
function countUpTo<T>(items: readonly T[], bound: (item: T) => number, offset: number): number {
  let low = 0;
  for (let high = items.length; low < high; ) {
    const middle = (low + high) >> 1;
    if (bound(items[middle] as T) <= offset) low = middle + 1;
    else high = middle;
  }
  return low;
}

const offsetOf = ({ logOffset }: StoredMessage): number => logOffset;
const nextOf = ({ next }: Span): number => next;

/** The index of the span's first message at or after an offset. */
export function indexIn({ first, messages }: Span, offset: number): number {
  const guess = offset - first;
  return messages[guess]?.logOffset === offset ? guess : countUpTo(messages, offsetOf, offset - 1);
}

export class RecordCache {
  readonly bytesMax: number;
  /** Counts the added spans. It tells whether a request was sent before or after a span was read. */
  reads = 0;
  /** Sorted, and without overlaps. */
  readonly #byLog = new Map<PartitionId, Span[]>();
  #byAge: Span[] = [];
  #bytes = 0;

  constructor(bytesMax: number) {
    this.bytesMax = bytesMax;
  }

  get(log: PartitionId, offset: number): StoredMessage | Gap | undefined {
    const span = this.spanAt(log, offset);
    if (span === undefined) return undefined;
    const message = span.messages[indexIn(span, offset)];
    return message?.logOffset === offset ? message : { next: message?.logOffset ?? span.next, lost: span.lost };
  }

  spanAt(log: PartitionId, offset: number): Span | undefined {
    const spans = this.#byLog.get(log);
    const span = spans?.[spanIndex(spans, offset)];
    return span !== undefined && span.first <= offset ? span : undefined;
  }

  /** The new span is kept even if it alone exceeds the limit. */
  add({ log, first, next, lost, messages, memoryBytes }: Decoded): void {
    if (this.spanAt(log, first) !== undefined) return;
    while (this.#byAge.length > 0 && this.#bytes + memoryBytes > this.bytesMax) this.#evict();
    const spans = this.#byLog.get(log) ?? [];
    const at = spanIndex(spans, first);
    const end = Math.min(next, spans[at]?.first ?? next);
    const span = { log, first, next: end, lost, messages, memoryBytes, readAt: ++this.reads };
    if (at === spans.length) spans.push(span);
    else spans.splice(at, 0, span);
    this.#byLog.set(log, spans);
    this.#byAge.push(span);
    this.#bytes += memoryBytes;
  }

  forget(log: PartitionId): void {
    for (const { memoryBytes } of this.#byLog.get(log) ?? []) this.#bytes -= memoryBytes;
    if (this.#byLog.delete(log)) this.#byAge = this.#byAge.filter((span) => span.log !== log);
  }

  #evict(): void {
    const span = this.#byAge.shift() as Span;
    const spans = this.#byLog.get(span.log) as Span[];
    if (spans[0] === span) spans.shift();
    else spans.splice(spanIndex(spans, span.first), 1);
    if (spans.length === 0) this.#byLog.delete(span.log);
    this.#bytes -= span.memoryBytes;
  }
}

/** The index of the first span that ends after an offset. Most readers are at the end of the log. */
function spanIndex(spans: readonly Span[], offset: number): number {
  const last = spans[spans.length - 1];
  if (last === undefined || last.next <= offset) return spans.length;
  return last.first <= offset ? spans.length - 1 : countUpTo(spans, nextOf, offset);
}
