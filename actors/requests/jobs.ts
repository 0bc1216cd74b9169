/** Tracks a connection's jobs in the worker pool. Each completes once, with a result or a fault. */
import type { Context, Message } from '../../runtime/actor.ts';
import { type Fault, fault } from '../../src/model/faults.ts';

/** A job's outcome, which the actor passes to {@link Jobs.receive}. */
export interface JobDone extends Message {
  readonly type: 'jobDone';
  readonly job: number;
  readonly error: string | null;
  readonly result: unknown;
}
type Then = (failure: Fault | null, result: unknown) => void;

export class Jobs {
  readonly #context: Context<JobDone>;
  readonly #waiting = new Map<number, Then>();
  #last = 0;

  constructor(context: Context<JobDone>) {
    this.#context = context;
  }

  get idle(): boolean {
    return this.#waiting.size === 0;
  }

  run(name: string, argument: unknown, then: Then): void {
    const job = ++this.#last;
    this.#waiting.set(job, then);
    this.#context.run(name, argument, (error, result) => ({ type: 'jobDone', job, error, result }));
  }

  /** Pool errors, such as a full job queue, are reported as OVERLOADED. */
  receive({ job, error, result }: JobDone): void {
    const then = this.#waiting.get(job);
    this.#waiting.delete(job);
    then?.(error === null ? null : fault('OVERLOADED', `no thread was free: ${error}`), result);
  }
}
