/**
 * A sequence of requests or I/O, written as a generator. Unlike an async function, a task resumes inside the actor turn
 * that delivers the reply, so the actor stays synchronous.
 */

import type { Address, Message } from '../../runtime/actor.ts';
import type { Answer, Asker, Refused, Unnumbered } from '../../runtime/ask.ts';
import type { Fault } from '../../src/model/faults.ts';

type Step<T = unknown> = (resume: (value: T) => void) => void;
export type Task<T = void> = Generator<Step, T, unknown>;

/** Suspends the task until `begin` calls back, which it must do once and may do synchronously. */
export function* wait<T = void>(begin: Step<T>): Task<T> {
  return (yield begin) as T;
}

/** A task that has its outcome at once. */
export const done = <T>(outcome: T): Task<T> => wait((resume) => resume(outcome));

/** {@link Asker.ask} as a step of a task. */
export const ask = <To extends Message, Reply extends Answer>(
  actor: Asker,
  to: Address<To> | (() => Address<To>),
  message: Unnumbered<To>,
  deadline: number,
): Task<Reply | Refused> => wait((resume) => void actor.ask<To, Reply>(to, message, resume, deadline));

/** Ends a task with an expected failure. Each kind of task has its own subclass, and catches only that. */
export abstract class TaskFailure extends Error {
  readonly fault: Fault;

  constructor(fault: Fault) {
    super(fault.message);
    this.fault = fault;
  }
}

/** Returns the task's error if it is an `expected` one. Any other exception crashes the actor. */
export function* catching<T, Failure>(expected: new (...args: never[]) => Failure, task: Task<T>): Task<T | Failure> {
  try {
    return yield* task;
  } catch (error) {
    if (error instanceof expected) return error;
    throw error;
  }
}

export function runTask<T>(task: Task<T>, done?: (outcome: T) => void): void {
  const inputs: unknown[] = [];
  // Synchronous callbacks are queued, so that a long run of them does not grow the stack.
  const resume = (input: unknown): void => {
    if (inputs.push(input) > 1) return;
    for (; inputs.length > 0; inputs.shift()) {
      const next = task.next(inputs[0]);
      if (next.done) done?.(next.value);
      else next.value(resume);
    }
  };
  resume(undefined);
}
