/** A set of offsets as ascending, disjoint ranges. A partition queue keeps the messages that an undo has returned in one. */
import { partitionPoint } from '../../base/collections.ts';

export type Range = [first: number, last: number];

export class RangeSet {
  readonly ranges: Range[] = [];
  /** The number of offsets. */
  size = 0;

  /** The range that has the offset. */
  at(offset: number): Range | undefined {
    const range = this.ranges[this.#placeOf(offset)];
    return range !== undefined && range[0] <= offset ? range : undefined;
  }

  add(first: number, last: number): void {
    if (first > last) return;
    const joined: Range = [this.at(first - 1)?.[0] ?? first, this.at(last + 1)?.[1] ?? last];
    this.remove(...joined);
    this.ranges.splice(this.#placeOf(first), 0, joined);
    this.size += joined[1] - joined[0] + 1;
  }

  remove(first: number, last: number): void {
    const from = this.#placeOf(first);
    let end = from;
    while (end < this.ranges.length && (this.ranges[end] as Range)[0] <= last) end++;
    if (end === from || first > last) return;
    const sides: Range[] = [
      [(this.ranges[from] as Range)[0], first - 1],
      [last + 1, (this.ranges[end - 1] as Range)[1]],
    ];
    const rest = sides.filter(([low, high]) => low <= high);
    for (const [low, high] of this.ranges.splice(from, end - from, ...rest)) this.size -= high - low + 1;
    for (const [low, high] of rest) this.size += high - low + 1;
  }

  *from(offset: number): Generator<number, undefined> {
    for (let next = offset; ; next++) {
      const range = this.ranges[this.#placeOf(next)];
      if (range === undefined) return;
      next = Math.max(next, range[0]);
      yield next;
    }
  }

  /** The number of ranges that end before an offset. */
  #placeOf(offset: number): number {
    return partitionPoint(this.ranges.length, (index) => (this.ranges[index] as Range)[1] < offset);
  }
}
