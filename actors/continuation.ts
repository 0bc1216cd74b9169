/**
 * A disk answer as a message to self that says itself how to go on: long sequences of small operations (open, write,
 * fsync, …) would otherwise need a message type for each. Never sent to another actor.
 */
export interface Continuation {
  readonly type: 'resume';
  run(): void;
}

export const resume = (run: () => void): Continuation => ({ type: 'resume', run });

/** Completion callback for best-effort I/O, such as closing a file, whose outcome does not matter. */
export const IGNORE_RESULT = (): Continuation => resume(() => {});
