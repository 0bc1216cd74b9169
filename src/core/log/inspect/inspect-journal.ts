/**
 * Read-only journal checks for `log dump` and `log verify`. Finds write groups, including those after a damaged one,
 * and verifies headers, entries, batches and padding.
 */

import { appendTo } from '../../../base/collections.ts';
import type { Crc32c } from '../../../base/crc.ts';
import type { Offset, PartitionId } from '../../../model/ids.ts';
import { DIRECT_FLAG, type Entry, mismatch, readEntry } from '../format/entry.ts';
import {
  GROUP_ALIGNMENT,
  GROUP_HEADER_BYTES,
  type GroupEntry,
  type GroupHeader,
  headersAgree,
  paddingIsZero,
  readEntries,
  readHeader,
  sizeOf,
  startOf,
} from '../format/write-group.ts';
import { ceilBlock } from '../partition/chunk.ts';
import type { Range } from './inspect.ts';

/** A write group, possibly damaged. */
export interface GroupView {
  /** File position of the group; `end` is exclusive. */
  readonly at: number;
  readonly end: number;
  readonly header: GroupHeader;
  readonly entries: readonly GroupEntry[];
}

/** Corruption in a write group. `entry` identifies the affected batch, if known. */
export interface GroupFault {
  readonly position: number;
  readonly entry?: Entry;
  readonly what: string;
}

/** A region of a journal file: a write group, unreadable bytes between groups, or the unused remainder. */
export type Region =
  | { readonly kind: 'group'; readonly group: GroupView }
  | { readonly kind: 'lost'; readonly at: number; readonly end: number }
  | { readonly kind: 'rest'; readonly at: number };

/** Yields the regions of a journal file in order. The last is the remainder, which holds zeros or recycled data. */
export function* regionsOf(bytes: Uint8Array, sequence: number, crc32c: Crc32c): Generator<Region, void, undefined> {
  let at = 0;
  for (;;) {
    const group = nextGroup(bytes, at, sequence, crc32c);
    if (group === null) break;
    const isPadding = group.at === ceilBlock(at) && bytes.subarray(at, group.at).every((byte) => byte === 0);
    if (group.at > at && !isPadding) yield { kind: 'lost', at, end: group.at };
    yield { kind: 'group', group };
    at = group.end;
  }
  yield { kind: 'rest', at };
}

/** Finds the first whole group at or after `from`, by either copy of its header. */
function nextGroup(bytes: Uint8Array, from: number, sequence: number, crc32c: Crc32c): GroupView | null {
  for (let copy = from; copy < bytes.length; copy += GROUP_ALIGNMENT) {
    const header = readHeader(bytes, copy, crc32c);
    if (header?.sequence !== sequence) continue;
    const at = startOf(header, copy);
    const end = at + sizeOf(header);
    if (at >= from && end <= bytes.length) return { at, end, header, entries: readEntries(bytes, at, header, crc32c) };
  }
  return null;
}

/** Lists all corruption in a write group, in file order. */
export function inspectGroup(bytes: Uint8Array, group: GroupView, crc32c: Crc32c): GroupFault[] {
  const faults: GroupFault[] = [];
  const { at, end, header } = group;
  if (!headersAgree(bytes, at, header)) faults.push({ position: at, what: 'the two copies of its header differ' });
  for (const { entryAt, bodyAt, clean } of group.entries) {
    if (entryAt < 0) {
      faults.push({ position: at, what: 'both copies of an entry are damaged' });
      continue;
    }
    const entry = readEntry(bytes, entryAt);
    if (!clean) faults.push({ position: entryAt, entry, what: 'the two copies of an entry differ' });
    const wrong = bodyAt < 0 ? null : mismatch(entry, bytes, bodyAt, crc32c);
    if (wrong !== null) faults.push({ position: bodyAt, entry, what: `batch of ${entry.length} bytes: ${wrong}` });
  }
  if (!paddingIsZero(bytes, at, header))
    faults.push({ position: end - GROUP_HEADER_BYTES, what: 'the padding before its last header is not zero' });
  return faults;
}

/** Summarizes the journal's contents per partition, for use when verifying segments. */
export class Journaled {
  readonly #ranges = new Map<PartitionId, [Offset, Offset][]>();
  readonly #direct = new Map<PartitionId, Entry[]>();
  readonly #durable = new Map<PartitionId, Offset>();

  note(entry: Entry): void {
    const { partition, base, next, flags, durable } = entry;
    const ranges = this.#ranges.get(partition) ?? [];
    this.#ranges.set(partition, ranges);
    const last = ranges.at(-1);
    // A partition's entries are in order, so most just extend the last range.
    if (last !== undefined && last[0] <= base && base <= last[1]) last[1] = Math.max(last[1], next) as Offset;
    else ranges.push([base, next]);
    this.#durable.set(partition, Math.max(durable, this.durable(partition)) as Offset);
    if ((flags & DIRECT_FLAG) === 0) return;
    appendTo(this.#direct, partition, entry);
  }

  get partitions(): readonly PartitionId[] {
    return [...this.#ranges.keys()];
  }

  /** Offset ranges that the journal has entries for. */
  ranges(partition: PartitionId): readonly Range[] {
    return this.#ranges.get(partition) ?? [];
  }

  /** Entries of batches whose bytes are in the segments. */
  direct(partition: PartitionId): readonly Entry[] {
    return this.#direct.get(partition) ?? [];
  }

  /** Highest durable offset recorded in the partition's entries. */
  durable(partition: PartitionId): Offset {
    return this.#durable.get(partition) ?? (0 as Offset);
  }
}
