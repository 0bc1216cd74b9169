/** Runs the tasks of RocketMQ requests. The outcome of each is its result or a RocketmqError. */
import { RocketmqError } from '../../src/protocols/rocketmq/errors.ts';
import { gatherEach } from '../messaging/gather.ts';
import { catching, runTask, type Task, wait } from '../messaging/task.ts';

/** Returns the task's error instead of throwing it. */
export const attempt = <T>(task: Task<T>): Task<T | RocketmqError> => catching(RocketmqError, task);

export const run = <T>(task: Task<T>, done?: (outcome: T | RocketmqError) => void): void =>
  runTask(attempt(task), done);

/** Runs tasks concurrently, and returns the outcome of each. */
export function allSettled<T>(tasks: readonly Task<T>[]): Task<readonly (T | RocketmqError)[]> {
  return wait((resume) => gatherEach<Task<T>, T | RocketmqError>(tasks, run, resume));
}

/** Like {@link allSettled}, but throws the first error once all tasks have ended. */
export function* all<T>(tasks: readonly Task<T>[]): Task<readonly T[]> {
  const outcomes = yield* allSettled(tasks);
  for (const outcome of outcomes) if (outcome instanceof RocketmqError) throw outcome;
  return outcomes as readonly T[];
}
