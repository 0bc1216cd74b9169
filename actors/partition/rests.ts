/** Rests of a partition between pieces that nobody waits for; how long they are, src/log/partition/flush-pace.ts says. Writes nothing itself. */
import type { Context } from '../../runtime/actor.ts';
import type { FlushPace } from '../../src/log/partition/flush-pace.ts';
import { type Continuation, resume } from '../continuation.ts';

export class Rests {
  readonly #context: Context<Continuation>;
  readonly #pace: FlushPace;
  readonly #onResume: () => void;
  #paused = false;
  #ended = false;

  /** @param onResume called when a pause ends. */
  constructor(context: Context<Continuation>, pace: FlushPace, onResume: () => void) {
    this.#context = context;
    this.#pace = pace;
    this.#onResume = onResume;
  }

  get now(): boolean {
    return this.#paused && !this.#ended;
  }

  begin(): void {
    const ms = this.#pace.restMs;
    if (ms === 0 || this.#paused) return;
    this.#paused = true;
    this.#context.after(
      ms,
      resume(() => {
        this.#paused = false;
        this.#onResume();
      }),
    );
  }

  /** Disables pauses for shutdown. */
  end(): void {
    this.#ended = true;
  }
}
