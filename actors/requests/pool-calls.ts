/** Counts an actor's calls to the thread pool. Each completes once, with a result or a fault. */
import type { Context } from '../../runtime/actor.ts';
import { type Fault, fault } from '../../src/model/faults.ts';
import { type Continuation, resume } from '../messaging/continuation.ts';

export class PoolCalls {
  readonly #context: Context<Continuation>;
  #running = 0;

  constructor(context: Context<Continuation>) {
    this.#context = context;
  }

  get idle(): boolean {
    return this.#running === 0;
  }

  /** Pool errors, such as a full pool queue, are reported as OVERLOADED. */
  run(name: string, argument: unknown, then: (failure: Fault | null, result: unknown) => void): void {
    this.#running++;
    this.#context.run(name, argument, (error, result) =>
      resume(() => {
        this.#running--;
        then(error === null ? null : fault('OVERLOADED', `no thread was free: ${error}`), result);
      }),
    );
  }
}
