/** Sequences of I/O written as generators. Unlike an async function, a task resumes inside its actor's turn. */

import { type Fault, ok, type Result } from '../../src/model/faults.ts';

type Operation<T> = (then: (result: T) => void) => void;

export type Task<T> = Generator<Operation<unknown>, T, unknown>;

/** Ends a task with an expected failure. Any other exception crashes the actor. */
export class TaskFailure extends Error {
  readonly fault: Fault;

  constructor(fault: Fault) {
    super(fault.message);
    this.fault = fault;
  }
}

export function* wait<T>(operation: Operation<T>): Task<T> {
  return (yield operation) as T;
}

export function runTask<T>(task: Task<T>, done: (result: Result<T>) => void, input?: unknown): void {
  let step: ReturnType<Task<T>['next']>;
  try {
    step = task.next(input);
  } catch (error) {
    if (!(error instanceof TaskFailure)) throw error;
    done({ ok: false, fault: error.fault });
    return;
  }
  if (step.done) done(ok(step.value));
  else step.value((result) => runTask(task, done, result));
}
