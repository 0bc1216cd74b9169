/**
 * Measures for how long a partition or a source has had work without advancing, and keeps the best known reason. The
 * host reports a failure at once, and any other wait once it has lasted for `plugin.stallMs`.
 */
import { machineMs, type Wait } from '../worker-protocol.ts';

/** When any of the partitions that take turns with each other last advanced. */
export interface Turns {
  advancedAt: number;
}

export class Progress {
  readonly #turns: Turns;
  /** Undefined while there is no work. */
  #since: number | undefined;
  #step = '';
  #isQueued = false;
  #obstacle: string | undefined;
  #failure: string | undefined;

  /** @param since continues a wait that began in the plugin's previous process. */
  constructor(turns: Turns = { advancedAt: 0 }, since?: number) {
    this.#turns = turns;
    this.#since = since;
  }

  get wait(): Wait | undefined {
    if (this.#since === undefined) return undefined;
    if (this.#failure !== undefined) return { since: this.#since, text: this.#failure, isFailure: true };
    return {
      since: this.#countedSince(this.#since),
      text: `waiting for ${this.#obstacle ?? this.#step}`,
      isFailure: false,
    };
  }

  /** Names the step that begins now, such as `the commit`. */
  awaits(step: string): void {
    this.#since = this.#since === undefined ? machineMs() : this.#countedSince(this.#since);
    this.#step = step;
    this.#isQueued = false;
  }

  /** Like {@link awaits}, for a step that waits its turn. The time only counts while no other partition advances either. */
  queuesFor(step: string): void {
    this.awaits(step);
    this.#isQueued = true;
  }

  /** Names what keeps the work from being done. It hides the steps of the further attempts, until one makes progress. */
  blockedBy(obstacle: string): void {
    this.#since ??= machineMs();
    this.#obstacle = obstacle;
  }

  failed(reason: string): void {
    this.#since ??= machineMs();
    this.#failure = reason;
  }

  recovered(): void {
    this.#failure = undefined;
  }

  /** A part of the work is done, but not committed. A failure stays, because the commit may be what fails. */
  renew(): void {
    this.#turns.advancedAt = machineMs();
    this.#obstacle = undefined;
    if (this.#failure === undefined) this.#since &&= this.#turns.advancedAt;
  }

  /** A part of the work is committed. */
  advanced(): void {
    this.recovered();
    this.renew();
  }

  /** No work is left, or it is not known yet whether there is more. */
  rest(): void {
    this.#since = undefined;
    this.#obstacle = undefined;
    this.#failure = undefined;
  }

  /** A partition that is blocked or failing is not merely waiting for its turn. */
  #countedSince(since: number): number {
    const takesTurns = this.#isQueued && this.#obstacle === undefined && this.#failure === undefined;
    return takesTurns ? Math.max(since, this.#turns.advancedAt) : since;
  }
}
