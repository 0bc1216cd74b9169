/** Compares recursive schemas in time that depends on their size, not on the number of paths through them. */

/** Alternatives multiply, so the number of comparisons is limited. */
const STEPS_MAX = 1_000_000;
const PROBLEMS_MAX = 10;

export class TooComplex extends Error {
  constructor() {
    super('the schemas are too complex to compare');
  }
}

/** A reason for an incompatibility, at the path of a field. */
export interface Problem {
  readonly path: readonly string[];
  readonly text: string;
}

export const problem = (text: string): Problem[] => [{ path: [], text }];

export const within = (name: string, problems: readonly Problem[]): Problem[] =>
  problems.map(({ path, text }) => ({ path: [name, ...path], text }));

export class Proof {
  readonly #ids = new Map<unknown, number>();
  readonly #results = new Map<string, readonly Problem[]>();
  /** The claims that count as true, in the order in which they were assumed. */
  readonly #assumed: string[] = [];
  #steps = 0;

  /** @throws TooComplex */
  spend(steps: number): void {
    this.#steps += steps;
    if (this.#steps > STEPS_MAX) throw new TooComplex();
  }

  /**
   * Examines a claim once. A claim that is reached again while it is being examined counts as true, so if it then fails,
   * everything that was concluded meanwhile is forgotten.
   * @param claim its parts are compared by identity.
   */
  examine(claim: readonly unknown[], findProblems: () => readonly Problem[]): readonly Problem[] {
    this.spend(1);
    const key = claim.map((part) => this.#idOf(part)).join();
    const known = this.#results.get(key);
    if (known !== undefined) return known;
    const position = this.#assumed.push(key) - 1;
    this.#results.set(key, []);
    const problems = findProblems().slice(0, PROBLEMS_MAX);
    if (problems.length > 0) for (const assumed of this.#assumed.splice(position)) this.#results.delete(assumed);
    this.#results.set(key, problems);
    return problems;
  }

  #idOf(part: unknown): number {
    if (!this.#ids.has(part)) this.#ids.set(part, this.#ids.size);
    return this.#ids.get(part) as number;
  }
}
