/** Work on all partitions can outlast the failure timeout, so it is done in steps, between which heartbeats go on. */
export type Steps<Result = void> = Generator<void, Result, void>;

const PARTITIONS_PER_STEP = 4_096;

/** Visits each item, and pauses after a step's worth of partitions. Returns whether any visit has returned true. */
export function* visitInSteps<Item>(
  items: Iterable<Item>,
  partitionsOf: (item: Item) => number,
  visit: (item: Item) => unknown,
): Steps<boolean> {
  let [partitions, hasFound] = [0, false];
  for (const item of items) {
    if (visit(item) === true) hasFound = true;
    partitions += partitionsOf(item);
    if (partitions < PARTITIONS_PER_STEP) continue;
    partitions = 0;
    yield;
  }
  return hasFound;
}

/** Does the work without a pause. */
export function atOnce<Result>(steps: Steps<Result>): Result {
  for (;;) {
    const { done, value } = steps.next();
    if (done) return value;
  }
}
