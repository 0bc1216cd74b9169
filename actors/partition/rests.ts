/** Rests of a partition between pieces that nobody waits for; how long they are, src/log/partition/flush-pace.ts says. Writes nothing itself. */
import type { Context } from '../../runtime/actor.ts';
import type { FlushPace } from '../../src/log/partition/flush-pace.ts';
import { type Continuation, resume } from '../continuation.ts';

export class Rests {
  readonly #context: Context<Continuation>;
  readonly #pace: FlushPace;
  readonly #over: () => void;
  #resting = false;
  #ended = false;

  /** @param over a rest is over. */
  constructor(context: Context<Continuation>, pace: FlushPace, over: () => void) {
    this.#context = context;
    this.#pace = pace;
    this.#over = over;
  }

  get now(): boolean {
    return this.#resting && !this.#ended;
  }

  begin(): void {
    const ms = this.#pace.restMs;
    if (ms === 0 || this.#resting) return;
    this.#resting = true;
    this.#context.after(
      ms,
      resume(() => {
        this.#resting = false;
        this.#over();
      }),
    );
  }

  /** The partition ends: there are no more. */
  end(): void {
    this.#ended = true;
  }
}
