/** Shortens a failing sequence by leaving out steps, as in delta debugging. */

/**
 * Returns the shortest sequence that was seen to fail. `guesses` are tried first, and no attempt begins once
 * `isOutOfTime`.
 */
export async function shrink<Step>(
  failing: readonly Step[],
  fails: (steps: readonly Step[]) => Promise<boolean>,
  isOutOfTime: () => boolean,
  guesses: readonly ((step: Step) => boolean)[] = [],
): Promise<readonly Step[]> {
  let shortest = failing;
  async function tryOnly(steps: readonly Step[]): Promise<boolean> {
    if (steps.length === shortest.length || isOutOfTime() || !(await fails(steps))) return false;
    shortest = steps;
    return true;
  }
  for (const guess of guesses) await tryOnly(shortest.filter(guess));
  for (let size = shortest.length; size > 1; ) {
    size = Math.ceil(Math.min(size, shortest.length) / 2);
    for (let from = 0; from < shortest.length; ) if (!(await tryOnly(shortest.toSpliced(from, size)))) from += size;
  }
  return shortest;
}
