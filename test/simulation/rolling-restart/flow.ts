/** Numbered messages from one producer. Checks that each arrives once, in order, and without a long pause. */
import type { Task } from '../../../src/testing/simulation/cluster.ts';
import { type Run, Tally } from '../cluster/run.ts';

const PAUSE_MS_MAX = 1_000;
/** A lease that outlasts the run. */
export const LONG_MS = 600_000;

/** Sleeps only briefly around a step of maintenance. */
export function* pause(run: Run, idleMsMax: number): Task {
  const end = run.now + run.random.below(idleMsMax);
  do yield* run.cluster.sleep(0, 30);
  while (!run.isBusy && !run.stopping && run.now < end);
}

export class Flow {
  readonly name: string;
  readonly #run: Run;
  readonly #sentAt = new Map<string, number>();
  readonly #received = new Tally();
  #last = -1;
  #longestMs = 0;

  constructor(run: Run, name: string) {
    this.#run = run;
    this.name = name;
  }

  /** Sends until the run stops, and waits until all has arrived. `send` returns whether it has succeeded. */
  *produce(send: (bodies: string[]) => Task<boolean>, burstMax = 3): Task {
    const run = this.#run;
    for (; !run.stopping; yield* pause(run, 3_000)) {
      const bodies = Array.from(
        { length: 1 + run.random.below(burstMax) },
        (_, index) => `${this.#sentAt.size + index}`,
      );
      for (const body of bodies) this.#sentAt.set(body, run.now);
      this.check(yield* send(bodies), `sending ${bodies} failed`);
    }
    yield* run.expectAll(`${this.name} has lost`, () => this.#received.lacking(this.#sentAt.keys()));
    run.cluster.trace(`longest pause of ${this.name}: ${this.#longestMs} ms`);
    run.mark(`rolling restart: ${this.name.split('-')[0]} message`, this.#sentAt.size);
  }

  /** Returns true for the first message, which is a long job: its worker settles it when the run stops. */
  received(body: string, isMarked: boolean): boolean {
    const delayMs = this.#run.now - (this.#sentAt.get(body) ?? 0);
    this.check(this.#received.add(body) === 1, `${body} was repeated`);
    this.check(Number(body) === this.#last + 1, `${body} followed ${this.#last}`);
    this.check(!isMarked, `${body} is marked as redelivered`);
    this.check(delayMs <= PAUSE_MS_MAX, `${body} took ${delayMs} ms`);
    this.#last = Number(body);
    this.#longestMs = Math.max(this.#longestMs, delayMs);
    return body === '0';
  }

  check(holds: unknown, violation: string): void {
    this.#run.check(Boolean(holds), `${this.name}: ${violation}`);
  }
}
