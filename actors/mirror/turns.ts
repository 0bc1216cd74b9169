/** Runs tasks one after the other. */
import { type Task, wait } from '../messaging/task.ts';

export class Turns {
  /** The first one has its turn. */
  readonly #waiting: (() => void)[] = [];

  *run<T>(task: Task<T>): Task<T> {
    yield* wait((proceed) => this.#waiting.push(() => proceed()) === 1 && proceed());
    try {
      return yield* task;
    } finally {
      this.#waiting.shift();
      this.#waiting[0]?.();
    }
  }
}
