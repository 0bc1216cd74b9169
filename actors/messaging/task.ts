/**
 * Most RocketMQ requests are a sequence of internal ones. A task writes that sequence as a generator. Unlike an async
 * function, it resumes inside the actor turn that delivers the reply, so the actor stays synchronous.
 */
import { RocketmqError } from '../../src/protocols/rocketmq/errors.ts';
import { gather } from '../requests/request-context.ts';

type Step<T = unknown> = (resume: (value: T) => void) => void;
export type Task<T = void> = Generator<Step, T, unknown>;

/** Suspends the task until `begin` calls back, which it must do once and may do synchronously. */
export function* wait<T = void>(begin: Step<T>): Task<T> {
  return (yield begin) as T;
}

/** Returns the task's error instead of throwing it. */
export function* attempt<T>(task: Task<T>): Task<T | RocketmqError> {
  try {
    return yield* task;
  } catch (error) {
    if (error instanceof RocketmqError) return error;
    throw error;
  }
}

export function run<T>(task: Task<T>, done?: (outcome: T | RocketmqError) => void): void {
  const guarded = attempt(task);
  const inputs: unknown[] = [];
  // Synchronous callbacks are queued, so that a long run of them does not grow the stack.
  const resume = (input: unknown): void => {
    if (inputs.push(input) > 1) return;
    for (; inputs.length > 0; inputs.shift()) {
      const next = guarded.next(inputs[0]);
      if (next.done) done?.(next.value);
      else next.value(resume);
    }
  };
  resume(undefined);
}

/** Runs tasks concurrently, and returns the outcome of each. */
export function allSettled<T>(tasks: readonly Task<T>[]): Task<readonly (T | RocketmqError)[]> {
  return wait((resume) => {
    const settle = gather(tasks.length, resume);
    for (const [index, task] of tasks.entries()) run(task, (outcome) => settle(index, outcome));
  });
}
