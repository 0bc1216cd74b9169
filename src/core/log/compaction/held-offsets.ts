/** The offsets in a range of one log that queues and groups still need, as a bitmap. */

/** A range lies within one aligned window of this many offsets, so its bitmap has at most 512 KiB. */
const WINDOW_OFFSETS = 2 ** 22;

export interface OffsetRange {
  readonly log: number;
  readonly from: number;
  readonly before: number;
}

export interface HeldOffsets extends OffsetRange {
  readonly bits: Uint8Array;
}

export const windowOf = (log: number, offset: number): string => `${log}/${Math.floor(offset / WINDOW_OFFSETS)}`;

/** Extends the range of its window. `range` must not cross the end of that window. */
export function cover(ranges: Map<string, OffsetRange>, range: OffsetRange): void {
  const { log, from, before } = range;
  const known = ranges.get(windowOf(log, from)) ?? range;
  ranges.set(windowOf(log, from), { log, from: Math.min(from, known.from), before: Math.max(before, known.before) });
}

export function* byWindow({ log, from, before }: OffsetRange): Generator<OffsetRange> {
  for (let start = from; start < before; ) {
    const end = Math.min(before, (Math.floor(start / WINDOW_OFFSETS) + 1) * WINDOW_OFFSETS);
    yield { log, from: start, before: end };
    start = end;
  }
}

export const noneHeld = ({ log, from, before }: OffsetRange): HeldOffsets => ({
  log,
  from,
  before,
  bits: new Uint8Array(Math.ceil((before - from) / 8)),
});

/** Marks the offsets from `from` up to `before`, as far as they are in the range. */
export function hold(held: HeldOffsets, from: number, before = from + 1): void {
  const { bits } = held;
  const end = Math.min(before, held.before) - held.from;
  for (let at = Math.max(0, from - held.from); at < end; ) {
    const bytes = at % 8 === 0 ? Math.floor((end - at) / 8) : 0;
    if (bytes > 0) bits.fill(0xff, at / 8, at / 8 + bytes);
    else bits[at >> 3] = (bits[at >> 3] as number) | (1 << (at % 8));
    at += Math.max(1, 8 * bytes);
  }
}

export function holdAll({ bits }: HeldOffsets, others: Uint8Array): void {
  for (let at = 0; at < others.length; at++) bits[at] = (bits[at] as number) | (others[at] as number);
}

/** Nothing is known of an offset outside the range, so it counts as held. */
export function isHeld(held: HeldOffsets, log: number, offset: number): boolean {
  if (log !== held.log || offset < held.from || offset >= held.before) return true;
  const at = offset - held.from;
  return ((held.bits[at >> 3] as number) & (1 << (at % 8))) !== 0;
}

/** The bytes that cover a part of the range, without the bits of other offsets. */
export function bitsOf(held: HeldOffsets, { from, before }: OffsetRange): Uint8Array {
  const [first, last] = [from - held.from, before - 1 - held.from];
  const bits = new Uint8Array(held.bits.subarray(first >> 3, (last >> 3) + 1));
  bits[0] = (bits[0] as number) & (0xff << (first % 8));
  bits[bits.length - 1] = (bits.at(-1) as number) & (0xff >> (7 - (last % 8)));
  return bits;
}

export function holdsAll(held: HeldOffsets): boolean {
  const whole = Math.floor((held.before - held.from) / 8);
  const rest = (held.before - held.from) % 8;
  return held.bits.every((byte, at) => byte === (at < whole ? 0xff : (1 << rest) - 1));
}
