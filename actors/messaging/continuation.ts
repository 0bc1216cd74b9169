/**
 * A callback that an actor sends to itself to continue after I/O or a timer. It saves a message type for each step of a
 * sequence such as open, write, fsync. Never sent to another actor.
 */
export interface Continuation {
  readonly type: 'resume';
  run(): void;
}

export const resume = (run: () => void): Continuation => ({ type: 'resume', run });

/** Completion callback for best-effort I/O, such as closing a file, whose outcome does not matter. */
export const IGNORE_RESULT = (): Continuation => resume(() => {});
