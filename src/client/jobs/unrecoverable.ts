/** The error with which a handler of jobs or of keyed actors says that another attempt would not help. */

/**
 * Thrown by the handler of a job, it fails the job without further attempts. Thrown by a keyed actor, it answers the caller
 * at once, and a message without a caller becomes a dead letter.
 */
export class UnrecoverableError extends Error {
  override readonly name = 'UnrecoverableError';
}

/** By name, so that the classes of both module formats, and BullMQ's, count. */
export function isUnrecoverable(error: unknown): boolean {
  try {
    return Object(error).name === 'UnrecoverableError';
  } catch {
    return false;
  }
}
