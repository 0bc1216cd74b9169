/** Lets an actor continue after I/O, a timer or a full mailbox. */
import type { Address, Context, Message } from '../../runtime/actor.ts';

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

/** Sends a message. If the mailbox is full, calls `retry` once it has room. */
export function sendOrRetry<To extends Message>(
  context: Context<Continuation>,
  to: Address<To>,
  message: To,
  retry: () => void,
): void {
  if (context.send(to, message) === 'full') context.whenWritable(to, resume(retry));
}
